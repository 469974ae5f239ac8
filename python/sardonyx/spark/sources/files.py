"""The one source of files, for `read`, `record_rows` and pipelines, in batch jobs and streams.

Its input is a *listing*: a DataFrame with a row for each file, such as Spark's format `binaryFile` gives. Spark's log
of that listing is the checkpoint of a stream. A batch job may instead give splits that Python has listed.
"""

from __future__ import annotations

import io
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain, repeat
from typing import Literal, NamedTuple

import pyarrow as pa
from pyspark.sql import DataFrame
from pyspark.sql.types import StructType

from sardonyx.inputs.file_batches import escaped, row_count
from sardonyx.inputs.files import Run
from sardonyx.spark.sources.chunks import chunk_rows, reassembled
from sardonyx.spark.sources.frames import SplitFunction, map_in_workers, over_splits, size_hint
from sardonyx.spark.sources.reader import Split, SplitReader, WholeFiles
from sardonyx.spark.sources.storage import without_scheme
from sardonyx.system.growing import wait_for_writer

__all__ = ["IS_REPLACED", "FileSource", "TaskInput", "Work"]

IS_REPLACED = "sardonyx_is_replaced"
"""An optional column of a listing: whether the row reports new content under a name that the stream has taken."""


class TaskInput(NamedTuple):
    """The documents of one task."""

    runs: Iterable[Run]
    paths: list[str] | None = None
    """If they are needed, the path of each document's file. Reading a run appends its paths."""
    now_us: int | None = None
    """In a stream's plan, the time of the micro-batch, which a replay keeps."""
    whole_files: WholeFiles | None = None
    """The files that may yet turn out to hold several documents; see `TaskBatches`."""

    def take_paths(self, count: int) -> pa.Array:
        """Remove the paths of the next documents."""
        assert self.paths is not None
        taken = pa.array(self.paths[:count], pa.string())
        del self.paths[:count]
        return taken


type Work = Callable[[TaskInput], Iterator[pa.RecordBatch]]


@dataclass(frozen=True, slots=True)
class FileSource:
    """Divides files among tasks, and gives each task its documents. Thread-safe and picklable."""

    reader: SplitReader
    transport: Literal["direct", "chunks", "content"] = "direct"
    """How a worker gets a file: it opens it, or the JVM sends its `chunk_rows`, or its whole content in one row."""
    options: Mapping[str, str] = field(default_factory=dict, repr=False)
    """Hadoop's settings for `chunk_rows`."""
    path: str = "path"
    name: str = "path"
    """The listing's column with which the ids of a file's documents begin."""
    rename: Callable[[str], str | None] = str
    """Is applied to these names. None leaves a file out."""
    cuts: bool = False
    """Whether the driver collects the listing to cut large files. Otherwise Spark packs whole files into tasks."""
    has_paths: bool = False
    unwrap: Callable[[Iterator[Run]], Iterator[Run]] = iter
    """Takes documents out of their envelopes."""
    growth: int = 1
    """The assumed ratio of the result's size to that of the files, by which Spark chooses joins."""
    splits_late: bool = True
    """Whether the work parses each document, and can then split a concatenated file."""

    def map(self, listing: DataFrame, work: Work, schema: StructType) -> DataFrame:
        """The rows that `work` makes of the documents of each task."""
        columns = [*sorted({self.path, self.name, "length"}), size_hint(self.growth)]
        if self.transport == "content":
            columns.append("content")
        if IS_REPLACED in listing.columns:
            columns.append(IS_REPLACED)
        if listing.isStreaming:
            columns.append("unix_micros(current_timestamp()) AS now_us")
        return self.map_splits(listing.selectExpr(*columns), partial(self.run, work), schema)

    def map_splits(self, listing: DataFrame, function: SplitFunction, schema: StructType) -> DataFrame:
        """The rows that a function makes of the splits of each task. If the source `cuts`, this call runs jobs."""
        if self.transport == "chunks":
            listing = chunk_rows(listing, self.path, self.options)
        elif self.cuts and (files := listing.toArrow().sort_by(self.path).combine_chunks().to_batches()):
            splits = [split._replace(listing=None) for split in self.splits(files)]
            for split in splits if self.reader.waits else ():
                with suppress(OSError, ValueError):  # the file is remote, or its task reports it
                    wait_for_writer(without_scheme(split.path))
            with_listing = partial(_in_listing, files[0], function)
            return over_splits(listing.sparkSession, splits, self.reader, with_listing, schema, self.growth)
        return map_in_workers(listing, lambda batches: function(self.splits(batches)), schema)

    def splits(self, listing: Iterable[pa.RecordBatch]) -> Iterator[Split]:
        """The whole files in a task's part of the listing."""
        found = reassembled(listing, self.path, self.name) if self.transport == "chunks" else self._listed(listing)
        for split in found:
            if (name := self.rename(split.name)) is not None:
                yield split._replace(name=name, is_replaced=_is_replaced(split))

    def _listed(self, listing: Iterable[pa.RecordBatch]) -> Iterator[Split]:
        for files in listing:
            sizes = files["length"].to_pylist() if "length" in files.schema.names else [0] * len(files)
            columns = zip(files[self.path].to_pylist(), files[self.name].to_pylist(), sizes, strict=True)
            for row, (path, name, size) in enumerate(columns):
                content = io.BytesIO(files["content"][row].as_py()) if self.transport == "content" else None
                yield Split(path, name, size, content=content, listing=files, row=row)

    def run(self, work: Work, splits: Iterator[Split]) -> Iterator[pa.RecordBatch]:
        """The rows of one task."""
        if (first := next(splits, None)) is None:
            return
        splits, paths = chain([first], splits), list[str]() if self.has_paths else None
        read: Callable[[Iterable[Split]], Iterator[Run]] = self.reader.runs
        whole_files = None
        if self.splits_late and self.unwrap is iter and self.reader.reader.can_split_late:
            whole_files = WholeFiles(replace(self.reader.reader, splits_late=True), set())
            read = partial(replace(self.reader, reader=whole_files.reader).runs, whole_files=whole_files.names)
        runs = self.unwrap(read(splits)) if paths is None else self._runs_by_file(read, splits, paths)
        now_us = None
        if first.listing is not None and "now_us" in first.listing.schema.names:
            now_us = first.listing["now_us"][0].as_py()
        yield from work(TaskInput(runs, paths, now_us, whole_files))

    def _runs_by_file(
        self, read: Callable[[Iterable[Split]], Iterator[Run]], splits: Iterable[Split], paths: list[str]
    ) -> Iterator[Run]:
        for split in splits:
            for run in self.unwrap(read([split])):
                paths.extend(repeat(escaped(split.path), row_count(run)))
                yield run


def _is_replaced(split: Split) -> bool:
    listing = split.listing
    return (
        listing is not None
        and listing.schema.get_field_index(IS_REPLACED) >= 0
        and listing[IS_REPLACED][split.row].as_py()
    )


def _in_listing(listing: pa.RecordBatch, function: SplitFunction, splits: Iterator[Split]) -> Iterator[pa.RecordBatch]:
    return function(split._replace(listing=listing) for split in splits)
