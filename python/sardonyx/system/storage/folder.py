"""The interface of a folder whose files are replaced atomically, and its local implementation."""

from __future__ import annotations

import json
import os
import shutil
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

from sardonyx.system import durable

__all__ = ["Folder", "LocalFolder"]


class Folder(ABC):
    """Named files. After a crash at any point, a file has its old content or its new one.

    Names have no slashes: `folder / "name"` is a subfolder, which its first write creates. `str` gives the location
    for messages, without credentials. Methods raise `OSError`. Not thread-safe.
    """

    uri: str
    """The location as Spark takes it."""

    @abstractmethod
    def __truediv__(self, name: str) -> Folder: ...

    @abstractmethod
    def names(self) -> list[str]:
        """The files and subfolders; none if the folder does not exist."""

    @abstractmethod
    def read(self, name: str) -> bytes | None:
        """The content of a file; `None` if there is none."""

    @abstractmethod
    def write(self, name: str, content: bytes) -> None:
        """Write or replace a file, durably."""

    @abstractmethod
    def delete(self, name: str) -> None:
        """Delete a file, if it exists."""

    @abstractmethod
    def delete_tree(self) -> None:
        """Delete the folder with everything in it, if it exists. Not atomic."""

    @abstractmethod
    def sweep(self, is_abandoned: Callable[[str], object]) -> None:
        """Delete what interrupted writes left behind, for the names that `is_abandoned` accepts."""

    @abstractmethod
    def staged(self) -> AbstractContextManager[Path]:
        """A temporary local path at which to write a large file for `put`."""

    @abstractmethod
    def put(self, name: str, staged: Path) -> None:
        """Like `write`, with the content of a file from `staged`, which is moved."""

    @abstractmethod
    def local_file(self, name: str) -> str | None:
        """A local path with the content of a file, valid while the returned object is referenced; `None` if missing."""

    @abstractmethod
    def lock(self) -> AbstractContextManager[object]:
        """Exclude other processes, where the file system has locks; otherwise do nothing."""

    def plain_names(self) -> list[str]:
        """`names` of a folder that another program writes, such as Spark; never cached."""
        return self.names()

    def read_plain(self, name: str) -> bytes | None:
        """`read` of a small file that another program writes; never cached."""
        return self.read(name)

    def invalidate(self) -> None:  # noqa: B027
        """Drop cached listings, because another process may have written."""

    def read_json(self, name: str) -> dict[str, Any] | None:
        """The content of a JSON file; `None` if there is none. Raises `ValueError` for other content."""
        content = self.read(name)
        return None if content is None else json.loads(content)

    def write_json(self, name: str, value: Mapping[str, Any]) -> None:
        """Write or replace a JSON file."""
        self.write(name, json.dumps(value, sort_keys=True).encode())

    def numbers(self, prefix: str, suffix: str) -> list[int]:
        """The numbers of the files named exactly `<prefix><number><suffix>`, ascending."""
        middles = {name: name.removeprefix(prefix).removesuffix(suffix) for name in self.names()}
        return sorted(int(n) for name, n in middles.items() if n.isdecimal() and name == f"{prefix}{int(n)}{suffix}")


class LocalFolder(Folder):
    """Plain files on a local or mounted file system, replaced by renaming."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.uri = f"file:{path}"

    def __str__(self) -> str:
        return str(self.path)

    def __fspath__(self) -> str:
        return str(self.path)

    def __truediv__(self, name: str) -> LocalFolder:
        return LocalFolder(self.path / name)

    def names(self) -> list[str]:
        try:
            return os.listdir(self.path)
        except FileNotFoundError, NotADirectoryError:
            return []

    def read(self, name: str) -> bytes | None:
        try:
            return (self.path / name).read_bytes()
        except FileNotFoundError, NotADirectoryError, IsADirectoryError:
            return None
        except PermissionError:
            if (self.path / name).is_dir():  # Windows has no error of its own for a folder
                return None
            raise

    def write(self, name: str, content: bytes) -> None:
        durable.write_bytes(self.path / name, content)

    def delete(self, name: str) -> None:
        (self.path / name).unlink(missing_ok=True)

    def delete_tree(self) -> None:
        if self.path.exists():
            shutil.rmtree(self.path)

    def sweep(self, is_abandoned: Callable[[str], object]) -> None:
        for name in self.names():
            if name.startswith(".") and is_abandoned(name[1:].rpartition("-")[0]):
                self.delete(name)

    def staged(self) -> AbstractContextManager[Path]:
        durable.delete_leftovers(self.path, lambda name: name == "new")
        return durable.temporary_beside(self.path / "new")

    def put(self, name: str, staged: Path) -> None:
        durable.fsync_path(staged)
        staged.replace(self.path / name)
        durable.fsync_path(self.path)

    def local_file(self, name: str) -> str | None:
        return str(self.path / name) if (self.path / name).exists() else None

    def lock(self) -> AbstractContextManager[object]:
        return durable.file_lock(self.path / ".lock")
