"""The file systems that Python opens without the JVM."""

from __future__ import annotations

import errno
import io
import os
import stat
from dataclasses import dataclass, field
from typing import IO, Any, NamedTuple
from urllib.parse import urlsplit

from pyarrow import fs

from sardonyx.inputs.files import Warn, reported
from sardonyx.system.folders import Found, below
from sardonyx.system.locations import uri_scheme

__all__ = ["REQUEST_BYTES", "ArrowStorage", "Entry", "LocalStorage", "Storage", "Version", "without_scheme"]

REQUEST_BYTES = 4 * 1024 * 1024
"""The bytes that one request to an object store asks for."""

type Version = tuple[int, int | None]
"""The size and the modification time of a file."""


class Entry(NamedTuple):
    """A file or a folder."""

    path: str
    size: int = 0
    is_folder: bool = False
    error: str | None = None
    """Why it cannot be read, as for a broken link or a device."""
    modified_ns: int = 0


@dataclass(frozen=True, slots=True)
class LocalStorage:
    """Local and mounted files. Methods raise `OSError`. Thread-safe and picklable."""

    roots: tuple[str, ...] = ()
    """The folders that were listed. An executor that lacks such a folder lacks the mount."""

    def open(self, path: str) -> IO[bytes]:
        """A seekable file."""
        return open(without_scheme(path), "rb")

    def is_about_file(self, error: OSError, path: str) -> bool:
        """Whether an error of `open` is a dead letter. Otherwise another attempt of the task may succeed."""
        path = os.path.abspath(without_scheme(path))
        folders = [os.path.dirname(path), *(root for root in self.roots if path.startswith(os.path.join(root, "")))]
        is_lasting = isinstance(error, FileNotFoundError | PermissionError | IsADirectoryError | NotADirectoryError)
        return is_lasting and any(os.access(folder, os.X_OK) for folder in folders)

    def version(self, path: str) -> Version:
        """The current version of a file."""
        status = os.stat(without_scheme(path))
        return status.st_size, status.st_mtime_ns

    def entry(self, path: str) -> Entry | None:
        """The entry of a path, if it exists."""
        return _local_entry(path) if os.path.lexists(path) else None

    def children(self, folder: str) -> list[Entry]:
        """The entries directly in a folder."""
        return [_local_entry(os.path.join(folder, name)) for name in os.listdir(folder)]

    def below(self, folder: str, warn: Warn) -> list[Entry]:
        """The files at any depth, without names that start with a dot."""
        found = reported(folder, below(folder), warn)
        return [*map(_local_entry, found.files), *(Entry(fault.filename, error=str(fault)) for fault in found.faults)]

    def arrow(self, path: str) -> tuple[fs.FileSystem, str]:
        """PyArrow's file system, and the path in it."""
        return fs.LocalFileSystem(), without_scheme(path)


def without_scheme(path: str) -> str:
    """A path or a `file:` URI of Spark, which is not percent-encoded, as a path. Raises `ValueError` for other URIs."""
    if path[:1] == "/":
        return path
    if path.startswith("file:/") and not path.startswith("file://"):  # parsing costs as much as reading
        return path.removeprefix("file:")
    parts = urlsplit(path)
    if parts.scheme not in ("", "file") or (parts.scheme and parts.netloc):
        raise ValueError(f"{path}: this session reads local or mounted files only; other URIs need classic Spark")
    return path.removeprefix("file:")


def _local_entry(path: str) -> Entry:
    try:
        status = os.stat(path)
    except OSError as error:
        return Entry(path, error=str(error))
    if stat.S_ISREG(status.st_mode):
        return Entry(path, status.st_size, False, None, status.st_mtime_ns)
    is_folder = stat.S_ISDIR(status.st_mode)
    return Entry(path, 0, is_folder, None if is_folder else "it is neither a file nor a folder")


@dataclass(frozen=True, slots=True)
class ArrowStorage:
    """A file system of PyArrow, with the methods of `LocalStorage`. Paths are URIs, or that file system's own."""

    filesystem: fs.FileSystem = field(repr=False)

    def open(self, path: str) -> IO[bytes]:
        """A seekable file."""
        file = self.filesystem.open_input_file(_inner_path(path))
        return io.BufferedReader(_RemoteFile(file, path), min(file.size() + 1, REQUEST_BYTES))

    def is_about_file(self, error: OSError, _path: str) -> bool:
        """Whether an error of `open` is a dead letter. An outage or expired credentials are no fault of the file."""
        return isinstance(error, FileNotFoundError)

    def version(self, path: str) -> Version:
        """The current version of a file."""
        info = self.filesystem.get_file_info(_inner_path(path))
        if not info.is_file:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
        return info.size, info.mtime_ns

    def entry(self, path: str) -> Entry | None:
        """The entry of a path, if it exists."""
        info = self.filesystem.get_file_info(_inner_path(path))
        return None if info.type == fs.FileType.NotFound else _remote_entry(path, info)

    def children(self, folder: str, *, recursive: bool = False) -> list[Entry]:
        """The entries directly in a folder, or at any depth."""
        inner = _inner_path(folder)
        found = self.filesystem.get_file_info(fs.FileSelector(inner, recursive=recursive))
        return sorted(_remote_entry(folder + info.path.removeprefix(inner), info) for info in found)

    def below(self, folder: str, warn: Warn) -> list[Entry]:
        """The files at any depth, without names that start with a dot."""
        files = {entry.path: entry for entry in self.children(folder, recursive=True) if not entry.is_folder}
        hidden = [files.pop(path).path for path in list(files) if "/." in f"/{path[len(folder) :]}"]
        reported(folder, Found(list(files), hidden=hidden), warn)
        return list(files.values())

    def arrow(self, path: str) -> tuple[fs.FileSystem, str]:
        """PyArrow's file system, and the path in it."""
        return self.filesystem, _inner_path(path)


type Storage = LocalStorage | ArrowStorage


def _remote_entry(path: str, info: fs.FileInfo) -> Entry:
    return Entry(path, info.size or 0, info.type == fs.FileType.Directory, None, info.mtime_ns or 0)


def _inner_path(path: str) -> str:
    """A URI as PyArrow names it. The path of an object starts with its bucket or container.

    >>> [_inner_path(uri) for uri in ("s3a://lake/a%20b", "abfss://lake@shop.example/a", "hdfs://host:8020/a")]
    ['lake/a%20b', 'lake/a', '/a']
    """
    if (scheme := uri_scheme(path)) is None:
        return path
    if not (rest := path.partition(":")[2]).startswith("//"):
        return rest
    authority, slash, key = rest[2:].partition("/")
    return f"/{key}" if scheme in ("hdfs", "viewfs") else f"{authority.partition('@')[0]}{slash}{key}"


class _RemoteFile(io.RawIOBase):
    """Gives the errors of a file an `errno`, without which the readers of formats take them for corrupt data."""

    def __init__(self, file: Any, path: str) -> None:
        self._file, self._path, self._position = file, path, 0
        self._size: int = file.size()

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        position = offset + (0, self._position, self._size)[whence]
        if position < 0:
            raise OSError(errno.EINVAL, os.strerror(errno.EINVAL))
        self._position = position
        return position

    def readinto(self, target: Any) -> int:
        if self._position >= self._size:
            return 0
        try:
            self._file.seek(self._position)
            count: int = self._file.readinto(target)
        except OSError as error:
            raise OSError(errno.EIO, f"cannot read {self._path}: {error}") from error
        self._position += count
        return count

    def close(self) -> None:
        self._file.close()
        super().close()
