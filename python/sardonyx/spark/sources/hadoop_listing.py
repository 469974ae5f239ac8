"""Listing a source of files with the entries that Spark's own listing leaves out.

The driver's JVM lists the tree (`jvm/FileListing.java`), because asking it for each file would take minutes.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from typing import NamedTuple
from urllib.parse import unquote

from pyspark.sql import SparkSession

from sardonyx.inputs.files import MARKERS
from sardonyx.spark.jvm.files import write_listing
from sardonyx.spark.jvm.hadoop import HadoopFileSystem, is_glob, without_authority
from sardonyx.spark.sources.storage import Entry
from sardonyx.system.storage.copies import TemporaryPath

__all__ = [
    "ANY_FILE_AGE",
    "BOOKKEEPING",
    "FILE_SOURCES",
    "MARK",
    "REPLACEMENT",
    "Listed",
    "SourceFiles",
    "listing",
    "walk",
]

FILE_SOURCES = ("avro", "binaryfile", "csv", "json", "orc", "parquet", "text", "xml")
"""The formats, in lower case, whose files Spark finds by listing folders."""

ANY_FILE_AGE = {"maxFileAge": "36500000d"}
"""By default, a stream ignores files that are seven days older than its newest one.

Spark's log in the checkpoint keeps every file whatever its age, and a restart loads all of it. So an existing stream
repeats nothing under this option, and takes up the files that it has ignored.
"""

BOOKKEEPING = re.compile(
    rf"{MARKERS}|\..*\.crc|\.DS_Store|\.(git)?keep|(_temporary|_spark_metadata|_delta_log|\.spark-staging-.*)/"
)
"""Names that Spark skips and that hold no finished documents. The name of a folder ends with a slash."""

MARK = "=sardonyx="
"""The text that `jvm/AllFiles.java` inserts into file names. Checkpoints store it, so it must not change."""

REPLACEMENT = re.compile(f"_{MARK}=replaced=[0-9]+=")
"""The prefix with which that view shows the name of a replaced file again. It holds the new modification time."""


class SourceFiles(NamedTuple):
    """A source as Spark's reader takes it."""

    path: str | None
    """`SourceSettings.path`: absolute, and escaped where it only looks like a glob pattern. For `binaryFile`, it is the
    `root`, and the option `sardonyx.patterns` selects the files."""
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
    files, lines = HadoopFileSystem(spark, source, options), TemporaryPath.named("listing")
    folders: dict[str, list[Entry]] = {}

    def entries(path: str, *, is_glob: bool = False) -> list[Entry]:
        if path not in folders:
            write_listing(spark, files, path, str(lines), is_glob=is_glob)
            folder = folders[path] = []
            with open(lines, encoding="utf-8", newline="\n") as file:
                for kind, size, time_ms, name in (line[:-1].split(" ", 3) for line in file):
                    if kind == "in":
                        folder = folders[unquote(name)] = []
                    else:
                        error = kind * (kind == "unreadable")
                        folder.append(Entry(unquote(name), int(size), kind == "folder", error, int(time_ms) * 10**6))
        return folders.pop(path)

    return walk(entries(source, is_glob=True) if is_glob(source) else [Entry(source, is_folder=True)], entries)


def walk(entries: Iterable[Entry], children: Callable[[str], list[Entry]], depth: int = -1) -> Iterator[Listed]:
    """The given entries and all files below them, each marked as hidden if Spark skips its name."""
    for entry in entries:
        name, path = entry.path.rpartition("/")[2], without_authority(entry.path).replace(MARK, "")
        if REPLACEMENT.match(name):  # a listener of a query lists in that query's thread
            continue
        is_hidden = name.startswith(".") or name.endswith("._COPYING_") or (name.startswith("_") and "=" not in name)
        if not entry.is_folder:
            kind = "hidden" if is_hidden else "unreadable" if entry.error else "file"
            yield Listed(kind, max(depth, 0), entry.size, entry.modified_ns // 10**6, path)
        elif is_hidden and depth >= 0 and not re.fullmatch("_(common_)?metadata", name):
            yield Listed("hidden_folder", depth, 0, 0, path)
        else:
            with suppress(FileNotFoundError):  # removed since its parent was listed
                yield from walk(children(entry.path), children, depth + 1)
