"""Paths as Spark resolves them: through Hadoop's `FileSystem`, with `fs.defaultFS` for those without a scheme."""

from __future__ import annotations

import uuid
from collections.abc import Mapping
from typing import Any

from pyspark.sql import SparkSession

from sardonyx.system.storage.hadoop import HadoopFileSystem
from sardonyx.system.storage.remote import child

__all__ = ["HadoopPath", "escaped", "is_glob"]

_GLOB_SIGNS = "\\*?[]{}"


class HadoopPath:
    """A source or sink, whose files have plain names. Needs classic Spark; raises `OSError` and the JVM's errors."""

    def __init__(self, spark: SparkSession, path: str, options: Mapping[str, str] | None = None) -> None:
        """`options` are those of a reader or writer, which may hold the file system's credentials."""
        self._files = HadoopFileSystem(spark, path, options)
        self._make, self._system = self._files.path, self._files.java
        self._path = self._system.makeQualified(self._make(path))
        self._uri = str(self._path.toString())

    def __str__(self) -> str:
        """The absolute path with its scheme."""
        return self._uri

    @property
    def is_local(self) -> bool:
        """Whether it is on the local file system, which includes mounts."""
        return str(self).startswith("file:")

    def exists(self, name: str | None = None) -> bool:
        """Whether there is a file or directory of exactly this path, or of a name in this directory."""
        return bool(self._system.exists(self._path if name is None else self._make(self._path, name)))

    def names(self, below: str | None = None) -> list[str]:
        """The entries of the directory, or of a subdirectory; none if it does not exist."""
        return [entry.name for entry in self._files.entries(str(self) if below is None else child(str(self), below))]

    def has(self, pattern: str) -> bool:
        """Whether anything in the directory matches a glob pattern."""
        return bool(self._statuses(pattern))

    def matching(self, pattern: str) -> list[str]:
        """What matches a glob pattern, as paths for a reader. Given the pattern itself, Spark logs a stack trace."""
        return [escaped(status.getPath().toString()) for status in self._statuses(pattern) or ()]

    def _statuses(self, pattern: str) -> Any:
        return self._system.globStatus(self._make(f"{escaped(str(self))}/{pattern}"))

    def read(self, name: str) -> bytes | None:
        """The content of a small file; `None` if there is none."""
        try:  # asking first is cheaper than an exception of the JVM
            return self._files.read(child(str(self), name)) if self.exists(name) else None
        except FileNotFoundError:
            return None

    def write(self, name: str, content: str) -> None:
        """Write or replace a small file. After a crash it is whole or absent."""
        file = self._make(self._path, name)
        temporary = self._make(file.getParent(), f".sardonyx-{uuid.uuid4().hex}")
        self._files.create(temporary.toString(), content.encode())
        self._system.delete(file, False)
        self._rename(temporary, file)

    def delete(self, name: str) -> None:
        """Delete a file or subdirectory, if it exists."""
        self._files.delete(self._make(self._path, name).toString(), recursive=True)

    def replace(self, source: str, target: str) -> None:
        """Rename the file or subdirectory `source` to `target`, which is deleted first. Not atomic."""
        self.delete(target)
        self._rename(self._make(self._path, source), self._make(self._path, target))

    def _rename(self, source: Any, target: Any) -> None:
        if not self._system.rename(source, target):
            raise OSError(f"cannot rename {source} to {target}")


def is_glob(path: str) -> bool:
    """Whether Spark takes a path for a glob pattern."""
    return any(sign in _GLOB_SIGNS for sign in path)


def escaped(path: str) -> str:
    """A glob pattern that matches only this path."""
    return "".join(f"\\{sign}" if sign in _GLOB_SIGNS else sign for sign in path)
