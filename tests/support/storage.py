"""Remote file systems for tests: one of Hadoop, and one in memory with fault injection."""

from __future__ import annotations

import itertools
import uuid
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import pytest

from sardonyx.system.storage import copies, hadoop
from sardonyx.system.storage.remote import Entry


def mount(folder: Path) -> tuple[str, dict[str, str]]:
    """A `viewfs` URI for a folder, and Hadoop's settings for it. Hadoop caches mount tables by name."""
    name = f"lake{uuid.uuid4().hex}"
    return f"viewfs://{name}/d", {f"fs.viewfs.mounttable.{name}.link./d": folder.as_uri()}


class Crash(BaseException):
    """The process dies."""


def crash() -> None:
    raise Crash


class MemoryFileSystem:
    """Serves every URI once it is constructed, with the weakest guarantees: writes are visible half done."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.files: dict[str, bytes] = {}
        self.requests: Counter[str] = Counter()
        self.action: Callable[[], object] | None = None
        """What `interrupt` was given, until it has run."""
        self._modified: dict[str, int] = {}
        self._clock = itertools.count()
        monkeypatch.setattr(hadoop, "file_system", lambda *_: self)

    def interrupt(self, step: int, action: Callable[[], object]) -> None:
        """Run `action` after so many steps. A write has steps before, during and after it; a deletion has two."""
        self._countdown, self.action = step, action

    def status(self, uri: str) -> Entry:
        if uri not in self.files and not self.entries(uri):
            raise FileNotFoundError(f"{uri}: no such file")
        return self._entry(uri)

    def entries(self, uri: str) -> list[Entry]:
        self.requests["list"] += 1
        prefix = uri.removesuffix("/") + "/"
        names = {path.removeprefix(prefix).partition("/")[0] for path in self.files if path.startswith(prefix)}
        return [self._entry(prefix + name) for name in sorted(names)]

    def read(self, uri: str) -> bytes:
        self.requests["read"] += 1
        if uri not in self.files:
            raise FileNotFoundError(f"{uri}: no such file")
        return self.files[uri]

    def download(self, uri: str, target: Path) -> None:
        target.write_bytes(self.read(uri))

    def create(self, uri: str, content: bytes | Path) -> None:
        self.requests["create"] += 1
        assert uri not in self.files, "files are written once"
        data = content if isinstance(content, bytes) else content.read_bytes()
        for part in (data[: len(data) // 2], data):
            self.step()
            self.put(uri, part)
        self.step()

    def delete(self, uri: str, *, recursive: bool = False) -> None:
        self.requests["delete"] += 1
        for path in [path for path in self.files if path == uri or (recursive and path.startswith(f"{uri}/"))]:
            self.step()
            self.files.pop(path, None)
        self.step()

    def put(self, uri: str, content: bytes) -> None:
        """Write as another program does."""
        self.files[uri], self._modified[uri] = content, next(self._clock)

    def step(self) -> None:
        if self.action is not None:
            self._countdown -= 1
            if self._countdown < 0:
                action, self.action = self.action, None
                action()

    def _entry(self, uri: str) -> Entry:
        size = len(self.files.get(uri, b""))
        return Entry(uri.rpartition("/")[2], size, uri not in self.files, self._modified.get(uri, 0))


def lose_local_disk() -> None:
    """Forget all local copies of remote files, as a new driver has none."""
    copies._COPIES.clear()
    copies._RECENT.clear()
