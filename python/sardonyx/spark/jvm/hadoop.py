"""Paths as Spark resolves them: through Hadoop's `FileSystem`, with the configuration and credentials of a session."""

from __future__ import annotations

import posixpath
import re
import uuid
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

from pyspark.errors import PySparkException

from sardonyx.spark.jvm.access import java_class, private
from sardonyx.spark.portability import Py4JError
from sardonyx.system.locations import redacted
from sardonyx.system.storage.copies import TemporaryPath
from sardonyx.system.storage.remote import SMALL_BYTES, Entry, FileSystem, child

__all__ = [
    "AUTHORITY",
    "HadoopFileSystem",
    "HadoopPath",
    "configuration",
    "default_file_system",
    "escaped",
    "given_settings",
    "is_glob",
    "without_authority",
]

AUTHORITY = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*:(?://[^/]*)?")
_GLOB_SIGNS = "\\*?[]{}"
_BUFFER_BYTES = 1024 * 1024
_PURPOSE = "using Hadoop's file systems"


@private(_PURPOSE)
def configuration(spark: Any, options: Mapping[str, str] | None = None) -> Any:
    """A session's Hadoop configuration, with the options of a reader or writer, which may hold credentials."""
    made = spark._jsparkSession.sessionState().newHadoopConf()
    for name, value in (options or {}).items():
        made.set(name, value)
    return made


@private(_PURPOSE)
def default_file_system(spark: Any, options: Mapping[str, str]) -> str:
    """The URI of the file system that Spark uses for a path without a scheme."""
    return str(configuration(spark, options).get("fs.defaultFS", "file:///"))


@private(_PURPOSE)
def given_settings(spark: Any, options: Mapping[str, str], prefix: str) -> dict[str, str]:
    """The settings of `configuration` that are not Hadoop's defaults and have a prefix, without that prefix."""
    given = configuration(spark, options).getPropsWithPrefix(prefix)
    if given.isEmpty():  # parsing the defaults costs nearly as much as a small job
        return {}
    defaults = java_class(spark, "org.apache.hadoop.conf.Configuration")(False)
    defaults.addResource("core-default.xml")
    given.entrySet().removeAll(defaults.getPropsWithPrefix(prefix).entrySet())
    return dict(given)


class HadoopFileSystem(FileSystem):
    """The file system that Spark uses for a location. Thread-safe."""

    @private(_PURPOSE)
    def __init__(self, spark: Any, location: str, options: Mapping[str, str] | None = None) -> None:
        """`options` are those of `configuration`. Raises `OSError`."""
        self._class = partial(java_class, spark)
        self._has_etags = True
        self.path = self._class("org.apache.hadoop.fs.Path")
        """Hadoop's class `Path`."""
        with self._errors(location):
            self.java = self.path(location).getFileSystem(configuration(spark, options))
            """The JVM's object."""

    def status(self, uri: str) -> Entry:
        with self._errors(uri):
            return self._entry(self.java.getFileStatus(self.path(uri)))

    def entries(self, uri: str) -> list[Entry]:
        with suppress(FileNotFoundError), self._errors(uri):
            return [self._entry(status) for status in self.java.listStatus(self.path(uri))]
        return []

    def read(self, uri: str) -> bytes:
        with self._errors(uri), closing(self.java.open(self.path(uri))) as source:
            target = self._class("java.io.ByteArrayOutputStream")()
            self._copy(source, target)
            return bytes(target.toByteArray())

    def download(self, uri: str, target: Path) -> None:
        with (
            self._errors(uri),
            closing(self.java.open(self.path(uri))) as source,
            closing(self._class("java.io.FileOutputStream")(str(target))) as file,
        ):
            self._copy(source, file)

    def create(self, uri: str, content: bytes | Path) -> None:
        if isinstance(content, bytes) and len(content) > SMALL_BYTES:  # Py4J would send it as one line of Base64
            spool = TemporaryPath.named("upload")
            Path(spool).write_bytes(content)
            content = Path(spool)
        with self._errors(uri), closing(self.java.create(self.path(uri), True)) as target:
            if isinstance(content, bytes):
                target.write(content)
            else:
                with closing(self._class("java.io.FileInputStream")(str(content))) as source:
                    self._copy(source, target)

    def delete(self, uri: str, *, recursive: bool = False) -> None:
        with self._errors(uri):
            if not self.java.delete(self.path(uri), recursive) and self.java.exists(self.path(uri)):
                raise OSError(f"{redacted(uri)} cannot be deleted")

    @private(_PURPOSE)
    def rename(self, source: str, target: str) -> None:
        """Give a file or directory a path that is free."""
        if not self.java.rename(self.path(source), self.path(target)):
            raise OSError(f"cannot rename {source} to {target}")

    def _copy(self, source: Any, target: Any) -> None:
        self._class("org.apache.hadoop.io.IOUtils").copyBytes(source, target, _BUFFER_BYTES)

    def _entry(self, status: Any) -> Entry:
        entry = Entry(status.getPath().getName(), status.getLen(), status.isDirectory(), status.getModificationTime())
        try:
            return entry._replace(etag=status.getEtag()) if self._has_etags else entry
        except Py4JError:  # only object stores have the method
            self._has_etags = False
            return entry

    @contextmanager
    def _errors(self, uri: str) -> Iterator[None]:
        """Raise the JVM's exceptions as `OSError`."""
        from py4j.protocol import Py4JJavaError

        with private(_PURPOSE):
            try:
                yield
            except (Py4JJavaError, PySparkException) as error:
                cause = getattr(error, "java_exception", None)
                is_missing = self._class("java.io.FileNotFoundException")._java_lang_class.isInstance(cause)
                reason = (str(error) if cause is None else cause.toString()).replace(uri, redacted(uri))
                raise (FileNotFoundError if is_missing else OSError)(f"{redacted(uri)}: {reason}") from None


class HadoopPath:
    """A source or sink, whose files have plain names. Needs classic Spark; raises `OSError` and the JVM's errors."""

    @private(_PURPOSE)
    def __init__(self, spark: Any, path: str, options: Mapping[str, str] | None = None) -> None:
        """`options` are those of a reader or writer, which may hold the file system's credentials."""
        self._files = HadoopFileSystem(spark, path, options)
        self._java, self._path = self._files.java, self._files.path
        self._uri = str(self._java.makeQualified(self._path(path)).toString())

    def __str__(self) -> str:
        """The absolute path with its scheme."""
        return self._uri

    @property
    def is_local(self) -> bool:
        """Whether it is on the local file system, which includes mounts."""
        return str(self).startswith("file:")

    @private(_PURPOSE)
    def exists(self, name: str | None = None) -> bool:
        """Whether there is a file or directory of exactly this path, or of a name in this directory."""
        return bool(self._java.exists(self._path(self._uri if name is None else child(self._uri, name))))

    def names(self, below: str | None = None) -> list[str]:
        """The entries of the directory, or of a subdirectory; none if it does not exist."""
        return [entry.name for entry in self._files.entries(str(self) if below is None else child(str(self), below))]

    @private(_PURPOSE)
    def has(self, pattern: str) -> bool:
        """Whether anything in the directory matches a glob pattern."""
        return bool(self._java.globStatus(self._path(child(escaped(self._uri), pattern))))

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
        uri = child(self._uri, name)
        if not self.is_local:
            self._files.create(uri, b"")
            return
        # Without its native library, Hadoop starts two processes of `chmod` for each local file.
        with self._files._errors(uri):
            path = self._path(uri)
            self._java.mkdirs(path.getParent())
            self._files._class("java.io.FileOutputStream")(path.toUri().getPath()).close()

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
    return uri[found.end() :] if (found := AUTHORITY.match(uri)) else uri


def is_glob(path: str) -> bool:
    """Whether Spark takes a path for a glob pattern."""
    return any(sign in _GLOB_SIGNS for sign in path)


def escaped(path: str) -> str:
    """A glob pattern that matches only this path."""
    return "".join(f"\\{sign}" if sign in _GLOB_SIGNS else sign for sign in path)
