"""Sources whose files the Python workers read themselves, so that no payload passes through the JVM.

Spark still lists the files, so its options, the ids and the log in a checkpoint are those of any other pipeline.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeAlias
from urllib.parse import unquote

import pyarrow as pa
import pyarrow.compute as pc
from pyspark import Accumulator
from pyspark.sql import DataFrame
from pyspark.sql.types import BinaryType, IntegralType, StringType, StructType

from sardonyx.inputs.files import Run
from sardonyx.inputs.rows import is_parquet
from sardonyx.inputs.streams import unreadable
from sardonyx.spark.portability import to_arrow
from sardonyx.spark.settings import SourceSettings
from sardonyx.spark.sources.chunks import ListedFile
from sardonyx.spark.sources.frames import map_in_workers, over_splits, plan, run_lookups
from sardonyx.spark.sources.local_files import without_scheme
from sardonyx.spark.sources.reader import SplitReader
from sardonyx.spark.sources.records import SplitTask
from sardonyx.spark.sources.splits import Split
from sardonyx.spark.sources.storage import LocalStorage, Storage
from sardonyx.system.growing import wait_for_writer

__all__ = [
    "DirectSource",
    "ListedFileReader",
    "ListedFiles",
    "ParquetFiles",
    "Work",
    "cut_dumps",
    "note_opened",
    "plain_parquet",
]

Work: TypeAlias = Callable[[Iterator[Run]], Iterator[pa.RecordBatch]]
"""The function by which a task turns its documents into rows."""

_LISTING_OPTIONS = ("fs.", "pathglobfilter", "recursivefilelookup", "modifiedbefore", "modifiedafter")


class ListedFileReader(SplitReader):
    """Gives a file that cannot be opened the same dead letter as when the JVM opens it."""

    def unreadable(self, split: Split, reason: str) -> Run:
        """A dead letter of the kind `source`."""
        return self.reader.failure(unreadable(reason)).document(split.name, self.stream)


def note_opened(opened: Accumulator[Any], path: str, times: tuple[int, int] | None) -> None:
    """`SplitReader.on_open`, for the accumulator of `OpenedFiles`."""
    opened.add([(path, times)])


@dataclass(frozen=True, slots=True)
class ListedFiles:
    """Reads a listing, which has the `path`, `length` and `document_id` of each file."""

    reader: SplitReader
    documents: Callable[[DataFrame], DataFrame]
    """Turns a listing into the rows of `source_documents`, which joins need."""
    unwrap: Callable[[Iterator[Run]], Iterator[Run]] | None = None
    """Takes documents out of their envelopes."""

    def map(self, listing: DataFrame, work: Work, schema: StructType) -> DataFrame:
        """The rows that `work` makes of all documents. To cut dumps, this call runs Spark jobs."""
        files, reader = listing.selectExpr("path", "document_id", "length"), self.reader
        if self.unwrap is not None:
            work = partial(_unwrapping, self.unwrap, work)
        if reader.reader.record is None or not reader.reader.by_offset:  # Spark has packed whole files into tasks
            return map_in_workers(files, partial(_read_listed, reader, work), schema)
        return _planned(listing, _settled_splits(to_arrow(files), reader.storage), reader, work, schema)


@dataclass(frozen=True, slots=True)
class ParquetFiles:
    """Reads a table of documents, with the methods of `ListedFiles`."""

    reader: SplitReader
    names: dict[str, str]
    """The name of each file below the source, by its URI."""

    def map(self, table: DataFrame, work: Work, schema: StructType) -> DataFrame:
        """The rows that `work` makes of all documents. To cut many files, this call runs Spark jobs."""
        lookups = [partial(_whole_file, self.reader.storage, *file) for file in self.names.items()]
        return _planned(table, list(run_lookups(table.sparkSession, lookups)), self.reader, work, schema)


DirectSource: TypeAlias = ListedFiles | ParquetFiles


def cut_dumps(listing: DataFrame, reader: SplitReader) -> DataFrame:
    """`document_rows` with `suffix`, in many tasks for each dump. The listing has `path` and `length`.

    This call runs Spark jobs, so the listing must not be a stream.
    """
    spark, files = listing.sparkSession, to_arrow(listing)
    task = SplitTask(reader.reader.record, "path", reader.reader.limits.model_dump(), suffix="suffix")
    tasks = plan(spark, _settled_splits(files.select(["path", "path", "length"]), reader.storage), reader)
    return over_splits(spark, tasks, partial(_record_rows, files, reader, task), task.schema(listing.schema))


def plain_parquet(table: DataFrame, source: SourceSettings) -> list[str] | None:
    """The URIs of a Parquet source, or None if only Spark can compute its payloads and ids."""
    types = {field.name: field.dataType for field in table.schema}
    if not (
        isinstance(types.get(source.payload), BinaryType | StringType)
        and isinstance(types.get(source.document_id), IntegralType | StringType)
        and (source.record, source.extract, source.columns) == (None, None, None)
        and all(name.lower().startswith(_LISTING_OPTIONS) for name in source.options)
    ):
        return None
    uris = sorted(map(unquote, table.inputFiles()))
    is_partitioned_by_id = any(f"/{source.document_id}=" in uri for uri in uris)
    return uris if all(map(is_parquet, uris)) and not is_partitioned_by_id else None


def _whole_file(storage: Storage, path: str, name: str) -> Split:
    return Split(path, name, storage.version(path)[0])


def _splits(listing: Iterable[pa.RecordBatch]) -> Iterator[Split]:
    for files in listing:
        yield from map(Split, *(column.to_pylist() for column in files.columns))


def _settled_splits(listing: pa.Table, storage: Storage) -> list[Split]:
    """The files of a listing, once they are no longer written."""
    splits = sorted(_splits(listing.to_batches()))
    for split in splits if isinstance(storage, LocalStorage) else ():
        with suppress(OSError):  # the task reports it
            wait_for_writer(without_scheme(split.path))
    return splits


def _unwrapping(
    unwrap: Callable[[Iterator[Run]], Iterator[Run]], work: Work, runs: Iterator[Run]
) -> Iterator[pa.RecordBatch]:
    return work(unwrap(runs))


def _record_rows(
    listing: pa.Table, reader: SplitReader, task: SplitTask, splits: list[Split], _now_us: int
) -> Iterator[pa.RecordBatch]:
    paths = pa.array([split.path for split in splits], listing["path"].type)
    (files,) = listing.take(pc.index_in(paths, listing["path"])).combine_chunks().to_batches()
    return task.rows((ListedFile(files, row), reader.items(split)) for row, split in enumerate(splits))


def _planned(rows: DataFrame, splits: list[Split], reader: SplitReader, work: Work, schema: StructType) -> DataFrame:
    spark = rows.sparkSession
    return over_splits(spark, plan(spark, splits, reader), partial(_read_planned, reader, work), schema)


def _read_listed(reader: SplitReader, work: Work, listing: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    return work(reader.runs(_splits(listing)))


def _read_planned(reader: SplitReader, work: Work, splits: list[Split], _now_us: int) -> Iterator[pa.RecordBatch]:
    return work(reader.runs(splits))
