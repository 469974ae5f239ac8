"""Local copies of users' remote files, for readers that need a path."""

from __future__ import annotations

import posixpath
import re
import shutil
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from urllib.parse import unquote

from sardonyx.system.storage.copies import TemporaryPath
from sardonyx.system.storage.remote import Entry, FileSystem, child
from sardonyx.system.table_logs import table_folder

__all__ = ["Mirror", "copy_dtd"]

_ROOT = re.compile(r"[^:]+:(?://[^/]*)?")
_MODULE = re.compile(rb"""<!ENTITY\s+%\s+\S+\s+(?:SYSTEM|PUBLIC\s+(?:"[^"]*"|'[^']*'))\s+(["'])([^:/][^:]*?)\1""")
"""An external parameter entity with a relative system identifier."""


class Mirror:
    """A copy of a file, or of a directory tree without its hidden files. Methods raise `OSError`; not thread-safe."""

    def __init__(self, system: FileSystem, uri: str, is_needed: Callable[[Path], object] = bool) -> None:
        """Files of a directory that `is_needed` rejects by name have an empty copy, which never changes."""
        self._system, self._uri, self._is_needed = system, uri, is_needed
        self._copied: dict[str, Entry] = {}
        folder, name = posixpath.split(_split(uri)[1])
        partitions = folder.removeprefix(table_folder(folder))
        self.path = TemporaryPath.named(f"{partitions}/{name or 'root'}".lstrip("/"))
        """The copy, which has the original's name, below the partitions in which the original lies."""

    def listing(self) -> dict[str, Entry]:
        """The remote entries by relative path, parents first; the root's is empty."""
        return dict(self._walk("", self._system.status(self._uri)))

    def update(self, listing: Mapping[str, Entry]) -> None:
        """Make the copy agree with a listing, by fetching what has changed."""
        for name, entry in reversed(list(self._copied.items())):
            if listing.get(name) != entry:
                local = Path(self.path, name)
                if self._copied.pop(name).is_directory:
                    shutil.rmtree(local, ignore_errors=True)
                else:
                    local.unlink(missing_ok=True)
        for name, entry in listing.items():
            local = Path(self.path, name)
            if name not in self._copied or not local.exists():
                self._copied[name] = entry._replace(size=-1)  # so that a partial download is removed
                if entry.is_directory:
                    local.mkdir(parents=True)
                elif self._is_placeholder(name):
                    local.touch()
                else:
                    local.parent.mkdir(parents=True, exist_ok=True)
                    self._system.download(self._remote(name), local)
                self._copied[name] = entry

    def _walk(self, name: str, entry: Entry) -> Iterator[tuple[str, Entry]]:
        # Object stores report the current time for directories.
        is_constant = entry.is_directory or self._is_placeholder(name)
        yield name, Entry(entry.name, 0, entry.is_directory) if is_constant else entry
        for below in self._system.entries(self._remote(name)) if entry.is_directory else ():
            if below.name and not below.name.startswith("."):
                yield from self._walk(posixpath.join(name, below.name), below)

    def _is_placeholder(self, name: str) -> bool:
        return bool(name) and not self._is_needed(Path(name))

    def _remote(self, name: str) -> str:
        return child(self._uri, name) if name else self._uri


def copy_dtd(system: FileSystem, uri: str) -> TemporaryPath:
    """Copy a DTD, and the modules that it includes by relative path. Raises `OSError`."""
    root, main = _split(uri)
    copy = TemporaryPath.named(main[1:])
    pending, seen = [main], {main}
    while pending:
        path = pending.pop()
        local = Path(copy.removesuffix(main) + path)
        local.parent.mkdir(parents=True, exist_ok=True)
        try:
            system.download(root + path, local)
        except FileNotFoundError:
            if path == main:
                raise
            continue  # a module may be declared and never used
        names = (unquote(name) for _, name in _MODULE.findall(local.read_bytes()))
        modules = {_normal(f"{posixpath.dirname(path)}/{name}") for name in names} - seen
        pending += modules
        seen |= modules
    return copy


def _split(uri: str) -> tuple[str, str]:
    """Scheme with authority, and absolute path."""
    path = _ROOT.sub("", uri, count=1)
    return uri.removesuffix(path), _normal(path)


def _normal(path: str) -> str:
    return posixpath.normpath("/" + path.lstrip("/"))
