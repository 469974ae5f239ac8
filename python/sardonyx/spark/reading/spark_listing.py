"""Reading the files that Spark lists: for streams, whose checkpoint logs them, and for storage that needs Hadoop."""

from __future__ import annotations

import io
import posixpath
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain
from typing import Any, Literal, TypeAlias

import pyarrow as pa
from pyspark.sql import DataFrame, SparkSession

from sardonyx.inputs.file_batches import batches
from sardonyx.inputs.files import Run
from sardonyx.spark.hadoop import escaped
from sardonyx.spark.sources.chunks import chunk_rows, reassembled
from sardonyx.spark.sources.frames import map_in_workers
from sardonyx.spark.sources.hadoop_listing import ANY_FILE_AGE, WITHOUT_CHECKSUMS, without_authority
from sardonyx.spark.sources.locations import Location
from sardonyx.spark.sources.splits import Split
from sardonyx.spark.tasks.read import ReadTask
from sardonyx.system.locations import is_remote, uri_scheme

__all__ = ["ListedTask", "Transport", "listed_files", "listed_rows"]

Transport: TypeAlias = Literal["direct", "chunks", "content"]
"""How a worker gets a file: it opens it, or the JVM sends its `chunk_rows`, or its whole content in one row."""

_BINARY_FILE = "path string, modificationTime timestamp, length long, content binary"


def listed_files(
    spark: SparkSession, locations: Sequence[Location], options: Mapping[str, str], *, streaming: bool
) -> DataFrame:
    """Spark's `binaryFile` source for locations in one file system. A stream has one location."""
    defaults = {"recursiveFileLookup": "true", **ANY_FILE_AGE}
    defaults |= {} if is_remote(locations[0].root) else WITHOUT_CHECKSUMS
    patterns = [
        "/".join([escaped(place.root if uri_scheme(place.root) else f"file:{place.root}"), *place.leading_steps])
        for place in locations
    ]
    reader: Any = spark.readStream if streaming else spark.read
    given = {name.lower() for name in options}
    reader = reader.options(**{name: value for name, value in defaults.items() if name.lower() not in given}, **options)
    files: DataFrame = reader.format("binaryFile").schema(_BINARY_FILE).load(patterns[0] if streaming else patterns)
    return files


def listed_rows(files: DataFrame, task: ListedTask, options: Mapping[str, str]) -> DataFrame:
    """The rows of `read` for `listed_files`."""
    # Unlike a worker's clock, these times stay the same when Spark retries a task or replays a micro-batch.
    now_us = "unix_micros(current_timestamp())" if files.isStreaming else time.time_ns() // 1000
    files = files.selectExpr("path", f"{now_us} AS now_us", *["content"] * (task.transport == "content"))
    given = chunk_rows(files, "path", options) if task.transport == "chunks" else files
    return map_in_workers(given, task, task.read.layout.schema)


@dataclass(frozen=True, slots=True)
class ListedTask:
    """The function for `mapInArrow` over the columns `path` and `now_us`, and the content as `transport` says."""

    read: ReadTask
    locations: Sequence[Location]
    transport: Transport

    def __call__(self, given: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        """The rows of all files of one task."""
        rest = (batch for batch in given if batch.num_rows)
        if (first := next(rest, None)) is not None:
            times = first["file"].field("now_us") if self.transport == "chunks" else first["now_us"]
            yield from self.read.rows(batches(self._runs(chain([first], rest))), times[0].as_py())

    def _runs(self, given: Iterable[pa.RecordBatch]) -> Iterator[Run]:
        source, names = self.read.source, _Names(self.locations)
        if self.transport == "direct":
            paths = (path for batch in given for path in batch["path"].to_pylist())
            yield from source.runs(filter(None, map(names.split, paths)))
        elif self.transport == "content":
            for batch in given:
                for path, content in zip(batch["path"].to_pylist(), batch["content"], strict=True):
                    if split := names.split(path):
                        yield from source.file_runs(split, io.BytesIO(content.as_py()))
        else:
            for file in reassembled(given):
                if (split := names.split(file.files["path"][file.row].as_py())) and file.content is not None:
                    if source.on_open is not None:
                        source.on_open(split.path, None)
                    yield from source.file_runs(split, file.content)
                elif split:
                    yield from source.runs([split._replace(error=file.error)])


class _Names:
    """Gives the files that Spark lists the names that `find_splits` would give them."""

    def __init__(self, locations: Sequence[Location]) -> None:
        self._by_root: dict[str, list[tuple[int, Location]]] = {}
        for position, location in enumerate(locations):
            root = posixpath.normpath(without_authority(location.root) or "/").rstrip("/")
            self._by_root.setdefault(root, []).append((position, location))

    def split(self, uri: str) -> Split | None:
        """None for a file that no pattern selects, since Spark applies only the steps before `**`."""
        path = without_authority(uri)
        end, candidates = len(path), []
        while end >= 0:
            candidates += [(*numbered, path[end + 1 :]) for numbered in self._by_root.get(path[:end], ())]
            end = path.rfind("/", 0, end)
        for _, location, relative in sorted(candidates):
            if location.selects(relative):
                return Split(uri, location.name_of(relative))
        return None if candidates else Split(uri, uri)  # a checkpoint or the log of a sink may name any file
