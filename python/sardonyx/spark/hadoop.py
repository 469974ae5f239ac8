"""Paths as Spark resolves them: through Hadoop's `FileSystem`, with `fs.defaultFS` for those without a scheme."""

from __future__ import annotations

import posixpath
import re
import uuid
from collections.abc import Mapping

from pyspark.sql import SparkSession

from sardonyx.spark.jvm.hadoop import HadoopFileSystem
from sardonyx.system.storage.remote import child

__all__ = ["HadoopPath", "escaped", "is_glob", "without_authority"]

_AUTHORITY = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*:(?://[^/]*)?")
_GLOB_SIGNS = "\\*?[]{}"


class HadoopPath:
    """A source or sink, whose files have plain names. Needs classic Spark; raises `OSError` and the JVM's errors."""

    def __init__(self, spark: SparkSession, path: str, options: Mapping[str, str] | None = None) -> None:
        """`options` are those of a reader or writer, which may hold the file system's credentials."""
        self._files = HadoopFileSystem(spark, path, options)
        self._uri = self._files.qualified(path)

    def __str__(self) -> str:
        """The absolute path with its scheme."""
        return self._uri

    @property
    def is_local(self) -> bool:
        """Whether it is on the local file system, which includes mounts."""
        return str(self).startswith("file:")

    def exists(self, name: str | None = None) -> bool:
        """Whether there is a file or directory of exactly this path, or of a name in this directory."""
        return self._files.is_present(self._uri if name is None else child(self._uri, name))

    def names(self, below: str | None = None) -> list[str]:
        """The entries of the directory, or of a subdirectory; none if it does not exist."""
        return [entry.name for entry in self._files.entries(str(self) if below is None else child(str(self), below))]

    def has(self, pattern: str) -> bool:
        """Whether anything in the directory matches a glob pattern."""
        return self._files.has_match(child(escaped(self._uri), pattern))

    def read(self, name: str) -> bytes | None:
        """The content of a small file; `None` if there is none."""
        try:  # asking first is cheaper than an exception of the JVM
            return self._files.read(child(str(self), name)) if self.exists(name) else None
        except FileNotFoundError:
            return None

    def write(self, name: str, content: str) -> None:
        """Write or replace a small file. After a crash it is whole or absent."""
        file = child(self._uri, name)
        temporary = child(self._uri, posixpath.join(posixpath.dirname(name), f".sardonyx-{uuid.uuid4().hex}"))
        self._files.create(temporary, content.encode())
        self._files.delete(file)
        self._files.rename(temporary, file)

    def touch(self, name: str) -> None:
        """Create an empty file, and the directories above it."""
        self._files.touch(child(self._uri, name))

    def delete(self, name: str) -> None:
        """Delete a file or subdirectory, if it exists."""
        self._files.delete(child(self._uri, name), recursive=True)

    def move(self, source: str, target: str) -> None:
        """Give a file or subdirectory a name that is free. Not atomic on an object store."""
        self._files.rename(child(self._uri, source), child(self._uri, target))


def without_authority(uri: str) -> str:
    """A path of Hadoop without its scheme and authority.

    >>> without_authority("s3a://bucket/in/a b.xml"), without_authority("file:/in/a.xml")
    ('/in/a b.xml', '/in/a.xml')
    """
    return uri[found.end() :] if (found := _AUTHORITY.match(uri)) else uri


def is_glob(path: str) -> bool:
    """Whether Spark takes a path for a glob pattern."""
    return any(sign in _GLOB_SIGNS for sign in path)


def escaped(path: str) -> str:
    """A glob pattern that matches only this path."""
    return "".join(f"\\{sign}" if sign in _GLOB_SIGNS else sign for sign in path)
