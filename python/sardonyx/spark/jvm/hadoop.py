"""Hadoop's `FileSystem` in the driver's JVM, with the configuration and credentials of a Spark session."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any

from pyspark.errors import PySparkException

from sardonyx.spark.jvm.access import java_class, private
from sardonyx.spark.portability import Py4JError
from sardonyx.system.locations import redacted
from sardonyx.system.storage.copies import TemporaryPath
from sardonyx.system.storage.remote import SMALL_BYTES, Entry, FileSystem

__all__ = ["HadoopFileSystem", "configuration", "default_file_system", "given_settings"]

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
        self._spark = spark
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

    def touch(self, uri: str) -> None:
        """Create an empty file, and its parents."""
        if not uri.startswith("file:"):
            self.create(uri, b"")
            return
        # Without its native library, Hadoop starts two processes of `chmod` for each local file.
        with self._errors(uri):
            path = self.path(uri)
            self.java.mkdirs(path.getParent())
            self._class("java.io.FileOutputStream")(path.toUri().getPath()).close()

    def delete(self, uri: str, *, recursive: bool = False) -> None:
        with self._errors(uri):
            if not self.java.delete(self.path(uri), recursive) and self.java.exists(self.path(uri)):
                raise OSError(f"{redacted(uri)} cannot be deleted")

    @private(_PURPOSE)
    def qualified(self, path: str) -> str:
        """The absolute path with its scheme."""
        return str(self.java.makeQualified(self.path(path)).toString())

    @private(_PURPOSE)
    def is_present(self, uri: str) -> bool:
        """Whether there is a file or directory of exactly this path."""
        return bool(self.java.exists(self.path(uri)))

    @private(_PURPOSE)
    def has_match(self, pattern: str) -> bool:
        """Whether anything matches a glob pattern."""
        return bool(self.java.globStatus(self.path(pattern)))

    @private(_PURPOSE)
    def rename(self, source: str, target: str) -> None:
        """Give a file or directory a path that is free."""
        if not self.java.rename(self.path(source), self.path(target)):
            raise OSError(f"cannot rename {source} to {target}")

    def _class(self, name: str) -> Any:
        return java_class(self._spark, name)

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
