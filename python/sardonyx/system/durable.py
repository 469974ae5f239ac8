"""Files that are there whole or not at all, also after a power cut, on a local or mounted file system."""

from __future__ import annotations

import contextlib
import json
import os
import sys
import uuid
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import IO, Any

__all__ = ["file_lock", "fsync_path", "read_json", "replacing", "write_bytes", "write_json"]


def fsync_path(path: Path) -> None:
    """Force a file's content, or a directory's entries, to the disk. Windows can do that only for a file."""
    is_windows = sys.platform == "win32"
    if is_windows and path.is_dir():
        return
    descriptor = os.open(path, os.O_RDWR if is_windows else os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


@contextlib.contextmanager
def replacing(path: Path, mode: int = 0o666) -> Iterator[IO[bytes]]:
    """A file that replaces `path` at the end of the block: written aside, forced to the disk, renamed.

    It has the permissions `mode`, less the umask, from the start.
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    aside = path.with_name(f".{path.name}-{uuid.uuid4().hex}")
    try:
        with open(aside, "wb", opener=lambda name, flags: os.open(name, flags, mode)) as file:
            yield file
            file.flush()
            os.fsync(file.fileno())
        os.replace(aside, path)
    except BaseException:
        aside.unlink(missing_ok=True)
        raise
    fsync_path(path.parent)


def write_bytes(path: Path, data: bytes) -> None:
    """Write or replace a file."""
    with replacing(path) as file:
        file.write(data)


def write_json(path: Path, value: Mapping[str, Any]) -> None:
    """Write or replace a small JSON file."""
    write_bytes(path, json.dumps(value, ensure_ascii=True, sort_keys=True).encode())


def read_json(path: Path) -> dict[str, Any] | None:
    """The content of a JSON file; None where there is none."""
    try:
        value: dict[str, Any] = json.loads(path.read_text(encoding="utf-8"))
    except FileNotFoundError:
        return None
    return value


@contextlib.contextmanager
def file_lock(path: Path) -> Iterator[None]:
    """Hold an exclusive lock, which ends with the process; waits for others that hold it."""
    from filelock import FileLock  # imports asyncio, which Spark's workers do not need

    path.parent.mkdir(parents=True, exist_ok=True)
    with FileLock(path):
        yield
