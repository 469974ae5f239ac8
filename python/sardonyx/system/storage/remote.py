"""A `Folder` on a file system without locks, atomic renames or atomic writes.

Each write creates a new file `<name>.v<version>-<size>-<hash>`, and then deletes the older versions. A file counts only
if it has the size in its name, so a listing alone tells an interrupted write; reading checks the hash. A file with a
plain name is version 0, so a local folder can be copied here. Listings must show completed writes, as those of HDFS,
S3, GCS and ADLS do.

A marker file would cost another request. Spark's `CheckpointFileManager` is internal, and relies on
renaming. fsspec and `pyarrow.fs` would need credentials of their own.
"""

from __future__ import annotations

import copy
import errno
import hashlib
import re
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple, Protocol, TypeVar

from sardonyx.system.locations import redacted
from sardonyx.system.storage.copies import TemporaryPath, cached_copy
from sardonyx.system.storage.folder import Folder

__all__ = ["SMALL_BYTES", "Entry", "FileSystem", "RemoteFolder", "child"]

SMALL_BYTES = 64 * 1024
"""Files up to this size are cached in memory. Larger ones are transferred through a local file."""
_VERSIONED = re.compile(r"(.+)\.v([0-9]+)-([0-9]+)-([0-9a-f]{16})")
_READ_ATTEMPTS = 10
_T = TypeVar("_T")


class Entry(NamedTuple):
    """A file or directory in a listing."""

    name: str
    size: int
    is_directory: bool = False
    modified_ms: int = 0
    etag: str | None = None


class FileSystem(Protocol):
    """The remote operations. All raise `OSError`, and those that read raise `FileNotFoundError`."""

    def status(self, uri: str) -> Entry:
        """Describe a file or directory."""

    def entries(self, uri: str) -> list[Entry]:
        """List a directory; empty if it does not exist."""

    def read(self, uri: str) -> bytes:
        """Read a small file."""

    def download(self, uri: str, target: Path) -> None:
        """Copy a file to the local disk."""

    def create(self, uri: str, content: bytes | Path) -> None:
        """Write a file and create its parents. A failure may leave any prefix of it."""

    def delete(self, uri: str, *, recursive: bool = False) -> None:
        """Delete a file or directory, if it exists."""


def child(uri: str, name: str) -> str:
    """The URI of an entry of a directory."""
    return f"{uri.removesuffix('/')}/{name}"


@dataclass(slots=True)
class _File:
    """One version of a name."""

    entry: Entry
    name: str
    version: int = 0
    is_complete: bool = True
    digest: str | None = None
    content: bytes | None = None

    @classmethod
    def of(cls, entry: Entry) -> _File:
        found = _VERSIONED.fullmatch(entry.name)
        if found is None:
            return cls(entry, entry.name)
        return cls(Entry(entry.name, entry.size), found[1], int(found[2]), int(found[3]) == entry.size, found[4])


class RemoteFolder(Folder):
    """Write-once files. A name has one writer at a time, and any number of readers."""

    def __init__(self, system: FileSystem, uri: str, *, exclusive: bool = False) -> None:
        """With `exclusive`, this folder and its subfolders are each listed once, until `invalidate`."""
        self.uri = uri
        self._system = system
        self._exclusive = exclusive
        self._listings: dict[str, list[_File]] = {}
        """By URI, shared with subfolders; older versions come first."""

    def __str__(self) -> str:
        return redacted(self.uri).removesuffix("/")

    def __truediv__(self, name: str) -> RemoteFolder:
        folder = copy.copy(self)
        folder.uri = child(self.uri, name)
        return folder

    def names(self) -> list[str]:
        names = {file.name for file in self._files() if file.is_complete}
        if self._exclusive:  # subfolders that were created since the listing
            prefix = child(self.uri, "")
            below = (uri for uri, files in self._listings.items() if files and uri.startswith(prefix))
            names.update(uri.removeprefix(prefix).partition("/")[0] for uri in below if uri != self.uri)
        return sorted(names)

    def read(self, name: str) -> bytes | None:
        return self._fetch(name, self._content)

    def write(self, name: str, content: bytes) -> None:
        self._create(name, content, len(content)).content = content if len(content) <= SMALL_BYTES else None

    def delete(self, name: str) -> None:
        self._delete([file for file in self._files() if file.name == name])

    def delete_tree(self) -> None:
        self.invalidate()
        self._system.delete(self.uri, recursive=True)

    def sweep(self, is_abandoned: Callable[[str], object]) -> None:
        self._delete([file for file in self._files() if not file.is_complete and is_abandoned(file.name)])

    @contextmanager
    def staged(self) -> Iterator[Path]:
        path = TemporaryPath.named("staged")
        yield Path(path)

    def put(self, name: str, staged: Path) -> None:
        cached_copy(self._key(self._create(name, staged, staged.stat().st_size)), name, staged.replace)

    def local_file(self, name: str) -> str | None:
        return self._fetch(name, lambda file: cached_copy(self._key(file), name, lambda to: self._download(file, to)))

    def lock(self) -> AbstractContextManager[object]:
        return nullcontext()

    def plain_names(self) -> list[str]:
        return [entry.name for entry in self._system.entries(self.uri)]

    def read_plain(self, name: str) -> bytes | None:
        try:
            return self._system.read(child(self.uri, name))
        except FileNotFoundError:
            return None

    def invalidate(self) -> None:
        self._listings.clear()

    def _files(self) -> list[_File]:
        if not self._exclusive or self.uri not in self._listings:
            known = {file.entry: file for file in self._listings.get(self.uri, ()) if file.version}
            files = (known.get(file.entry, file) for file in map(_File.of, self._system.entries(self.uri)))
            self._listings[self.uri] = sorted(files, key=lambda file: (file.version, file.entry.name))
        return self._listings[self.uri]

    def _fetch(self, name: str, get: Callable[[_File], _T]) -> _T | None:
        """Apply `get` to the newest complete version, again if a writer has replaced that since the listing."""
        for _ in range(_READ_ATTEMPTS):
            versions = [file for file in self._files() if file.name == name and file.is_complete]
            if not versions or versions[-1].entry.is_directory:
                return None
            try:
                return get(versions[-1])
            except FileNotFoundError:
                self.invalidate()
        raise OSError(errno.EIO, "the file is listed, but cannot be opened", f"{self}/{name}")

    def _content(self, file: _File) -> bytes:
        if file.entry.size > SMALL_BYTES:
            with self.staged() as path:
                self._download(file, path)
                return path.read_bytes()
        if file.content is None:
            content = self._system.read(child(self.uri, file.entry.name))
            self._verify(file, content)
            file.content = content
        return file.content

    def _download(self, file: _File, target: Path) -> None:
        self._system.download(child(self.uri, file.entry.name), target)
        self._verify(file, target)

    def _verify(self, file: _File, content: bytes | Path) -> None:
        if file.digest is not None and file.digest != _digest(content):
            message = "the file is damaged: its content does not match the hash in its name; restore it"
            raise OSError(errno.EIO, message, f"{self}/{file.entry.name}")

    def _key(self, file: _File) -> tuple[str, str, object]:
        return str(self), file.name, file.digest or file.entry

    def _create(self, name: str, content: bytes | Path, size: int) -> _File:
        older = [file for file in self._files() if file.name == name]
        version = older[-1].version + 1 if older else 1
        new = _File.of(Entry(f"{name}.v{version}-{size}-{_digest(content)}", size))
        with self._changing() as files:
            self._system.create(child(self.uri, new.entry.name), content)
            files.append(new)
        self._delete(older)
        return new

    def _delete(self, doomed: list[_File]) -> None:
        """Oldest first, so that a crash never brings back an earlier version."""
        with self._changing() as files:
            for file in doomed:
                self._system.delete(child(self.uri, file.entry.name))
                files.remove(file)

    @contextmanager
    def _changing(self) -> Iterator[list[_File]]:
        """The cached listing, to update. It is dropped on failure, since a failed request may have taken effect."""
        files = self._listings.pop(self.uri)
        yield files
        self._listings[self.uri] = files


def _digest(content: bytes | Path) -> str:
    if isinstance(content, bytes):
        return hashlib.sha256(content).hexdigest()[:16]
    with open(content, "rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()[:16]
