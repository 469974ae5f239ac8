"""Files that are there whole or not at all, also after a power cut, on a local or mounted file system."""

from __future__ import annotations

import contextlib
import json
import os
import platform
import re
import secrets
import sys
import time
import zlib
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

__all__ = [
    "delete_leftovers",
    "file_lock",
    "fsync_path",
    "read_json",
    "replacing",
    "temporary_beside",
    "write_bytes",
    "write_json",
]

_TEMPORARY = re.compile(r"\.(?P<name>.+)-(?P<host>[0-9a-f]{8})(?P<process>[0-9a-f]{8})[0-9a-f]{16}")
_ABANDONED_SECONDS = 3600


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
def temporary_beside(path: Path, mode: int = 0o666) -> Iterator[Path]:
    """An empty, hidden file beside `path`. It is deleted at the end of the block, unless it has been renamed.

    It has the permissions `mode`, less the umask. Its name tells `delete_leftovers` which process writes it.
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    temporary = path.parent / f".{path.name}-{_host()}{os.getpid():08x}{secrets.token_hex(8)}"
    try:
        temporary.touch(mode, exist_ok=False)
        yield temporary
    except OSError as error:
        if error.filename != str(temporary):
            raise
        raise OSError(error.errno, error.strerror, str(path)) from None
    finally:
        with contextlib.suppress(OSError):
            temporary.unlink()


def delete_leftovers(folder: Path, is_own: Callable[[str], bool]) -> None:
    """Delete the temporary files that killed processes have left beside the names that `is_own` accepts.

    Another host's files are deleted once they are old. Locks would not help, since on many mounts they are local.
    """
    for temporary in folder.glob(".*-*"):
        if (found := _TEMPORARY.fullmatch(temporary.name)) and is_own(found["name"]):
            with contextlib.suppress(OSError, OverflowError):
                is_old = temporary.stat().st_mtime < time.time() - _ABANDONED_SECONDS
                if is_old or (found["host"] == _host() and _has_ended(int(found["process"], 16))):
                    temporary.unlink()


def _host() -> str:
    """Eight hex digits that processes have in common if they see each other's ids."""
    namespace = os.path.realpath("/proc/self/ns/pid").rpartition("/")[2]  # containers may share a host's name
    return f"{zlib.crc32(f'{platform.node()} {namespace}'.encode()):08x}"


def _has_ended(process_id: int) -> bool:
    if sys.platform == "win32":  # where `os.kill` cannot ask
        return False
    try:
        os.kill(process_id, 0)
    except ProcessLookupError:
        return True
    return False


@contextlib.contextmanager
def replacing(path: Path, mode: int = 0o666) -> Iterator[Path]:
    """A file to write, which replaces `path` at the end of the block: it is forced to the disk, and renamed."""
    with temporary_beside(path, mode) as temporary:
        yield temporary
        fsync_path(temporary)
        os.replace(temporary, path)
    fsync_path(path.parent)


def write_bytes(path: Path, data: bytes) -> None:
    """Write or replace a file."""
    with replacing(path) as file:
        file.write_bytes(data)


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
