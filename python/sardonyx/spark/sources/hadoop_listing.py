"""Listing a source of files with the entries that Spark's own listing leaves out.

The driver's JVM walks the folders (`jvm/FileListing.java`), because asking it for each file would take minutes.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple
from urllib.parse import unquote

from pyspark.sql import SparkSession

from sardonyx.spark.hadoop import is_glob
from sardonyx.spark.jvm.files import write_listing
from sardonyx.system.storage.copies import TemporaryPath

__all__ = ["ANY_FILE_AGE", "FILE_SOURCES", "WITHOUT_CHECKSUMS", "Listed", "SourceFiles", "listing", "without_authority"]

FILE_SOURCES = ("avro", "binaryfile", "csv", "json", "orc", "parquet", "text", "xml")
"""The formats, in lower case, whose files Spark finds by listing folders."""

ANY_FILE_AGE = {"maxFileAge": "36500000d"}
"""By default, a stream ignores files that are seven days older than its newest one.

Spark's log in the checkpoint keeps every file whatever its age, and a restart loads all of it. So an existing stream
repeats nothing under this option, and takes up the files that it has ignored.
"""

WITHOUT_CHECKSUMS = {"fs.file.impl": "org.apache.hadoop.fs.RawLocalFileSystem", "fs.file.impl.disable.cache": "true"}
"""Hadoop fails on a local file with a colon in its name when it looks for that file's checksum."""

_AUTHORITY = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*:(?://[^/]*)?")


class SourceFiles(NamedTuple):
    """A source as Spark's reader takes it."""

    path: str | None
    """`SourceSettings.path`: absolute, and escaped where it only looks like a glob pattern."""
    root: str | None
    """The part of the path before its first wildcard, to which the ids of documents are relative."""
    options: dict[str, str]
    is_local: bool
    """Whether the source is of the format `binaryFile` and on the local file system."""

    def option(self, name: str) -> str | None:
        """The value of an option. As in Spark, case does not matter, and the last spelling counts."""
        return {key.lower(): value for key, value in self.options.items()}.get(name.lower())


class Listed(NamedTuple):
    """An entry below a source."""

    kind: str
    """`file`; `hidden` or `hidden_folder` if Spark skips the name; `unreadable` if Hadoop cannot get its status."""
    depth: int
    """How many folders lie between the entry and the source, or what the source's glob pattern matches."""
    size: int
    modified_ms: int
    path: str
    """Absolute, without scheme and authority."""


def listing(spark: SparkSession, source: str, options: Mapping[str, str]) -> Iterator[Listed]:
    """The entries of a file, folder or glob pattern. Needs classic Spark; raises `OSError` and the JVM's errors."""
    lines = TemporaryPath.named("listing")
    write_listing(spark, source, options, str(lines), is_glob=is_glob(source))
    with open(lines, encoding="utf-8", newline="\n") as file:
        for line in file:
            kind, depth, size, modified_ms, encoded = line[:-1].split(" ", 4)
            yield Listed(kind, int(depth), int(size), int(modified_ms), unquote(encoded))


def without_authority(uri: str) -> str:
    """A path of Hadoop in the form of `Listed.path`.

    >>> without_authority("s3a://bucket/in/a b.xml"), without_authority("file:/in/a.xml")
    ('/in/a b.xml', '/in/a.xml')
    """
    return uri[found.end() :] if (found := _AUTHORITY.match(uri)) else uri
