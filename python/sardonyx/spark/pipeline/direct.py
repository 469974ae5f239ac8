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
from pyspark import Accumulator
from pyspark.sql import DataFrame
from pyspark.sql.types import BinaryType, IntegralType, StringType, StructType

from sardonyx.inputs.files import Run
from sardonyx.inputs.rows import is_parquet
from sardonyx.inputs.streams import unreadable
from sardonyx.spark.inputs.local_files import without_scheme
from sardonyx.spark.pipeline.settings import SourceSettings
from sardonyx.spark.portability import to_arrow
from sardonyx.spark.reading.documents import SplitReader
from sardonyx.spark.reading.frames import map_in_workers, over_splits, plan, run_lookups
from sardonyx.spark.reading.splits import Split
from sardonyx.spark.reading.storage import LocalStorage, Storage
from sardonyx.system.growing import wait_for_writer

__all__ = ["DirectSource", "ListedFileReader", "ListedFiles", "ParquetFiles", "Work", "note_opened", "plain_parquet"]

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

    def map(self, listing: DataFrame, work: Work, schema: StructType) -> DataFrame:
        """The rows that `work` makes of all documents. To cut dumps, this call runs Spark jobs."""
        files, reader = listing.selectExpr("path", "document_id", "length"), self.reader
        if reader.reader.record is None or not reader.reader.by_offset:  # Spark has packed whole files into tasks
            return map_in_workers(files, partial(_read_listed, reader, work), schema)
        splits = sorted(_splits(to_arrow(files).to_batches()))
        for split in splits if isinstance(reader.storage, LocalStorage) else ():
            with suppress(OSError):  # the task reports it
                wait_for_writer(without_scheme(split.path))
        return _planned(listing, splits, reader, work, schema)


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


def _planned(rows: DataFrame, splits: list[Split], reader: SplitReader, work: Work, schema: StructType) -> DataFrame:
    spark = rows.sparkSession
    return over_splits(spark, plan(spark, splits, reader), partial(_read_planned, reader, work), schema)


def _read_listed(reader: SplitReader, work: Work, listing: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    return work(reader.runs(_splits(listing)))


def _read_planned(reader: SplitReader, work: Work, splits: list[Split], _now_us: int) -> Iterator[pa.RecordBatch]:
    return work(reader.runs(splits))
