"""Files that are there whole or not at all, also after a power cut, on a local or mounted file system."""

from __future__ import annotations

import contextlib
import errno
import json
import os
import re
import sys
import uuid
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

__all__ = [
    "file_lock",
    "fsync_path",
    "read_json",
    "replacing",
    "sweep",
    "temporary_beside",
    "write_bytes",
    "write_json",
]

_TEMPORARY = re.compile(r"\.(.+)-[0-9a-f]{32}")
_WITHOUT_LOCKS = {errno.ENOLCK, errno.ENOSYS, errno.ENOTSUP, errno.EINVAL}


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

    It has the permissions `mode`, less the umask. A lock protects it from `sweep` while this process lives.
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    with contextlib.ExitStack() as held:
        while True:
            temporary = path.with_name(f".{path.name}-{uuid.uuid4().hex}")
            held.callback(temporary.unlink, missing_ok=True)
            temporary.touch(mode, exist_ok=False)
            if held.enter_context(_claimed(temporary)):  # otherwise a sweep came between the two
                yield temporary
                return


def sweep(folder: Path, is_abandoned: Callable[[str], object]) -> None:
    """Delete the temporary files that killed processes have left, beside the names that `is_abandoned` accepts."""
    for temporary in folder.glob(".*-*"):
        if (found := _TEMPORARY.fullmatch(temporary.name)) and is_abandoned(found[1]):
            with contextlib.suppress(PermissionError), _claimed(temporary) as is_unused:
                if is_unused:
                    temporary.unlink(missing_ok=True)


@contextlib.contextmanager
def _claimed(path: Path) -> Iterator[bool]:
    """Whether a file exists, and nobody else has claimed it. Without locks, as on some mounts, every claim succeeds."""
    if sys.platform == "win32":  # an open file could be neither renamed nor deleted
        yield path.exists()
        return
    import fcntl

    with contextlib.ExitStack() as held:
        is_free = True
        try:
            fcntl.flock(held.enter_context(open(path, "r+b")), fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError, FileNotFoundError:
            is_free = False
        except OSError as error:
            if error.errno not in _WITHOUT_LOCKS:
                raise
        yield is_free and path.exists()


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
