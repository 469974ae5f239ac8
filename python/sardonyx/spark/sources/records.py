"""Unpacking files and splitting them into records, in the workers and in flat memory.

Spark lists the files (once, in a stream's checkpoint) and hands their paths to this task; the payloads never pass
through the driver, and a file is read as a stream whose batches are bounded in bytes. A Python data source would need
a durable log of its own, and the column `content` of `binaryFile` holds a whole file in memory.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import groupby, starmap
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
from pyspark import Accumulator
from pyspark.sql import DataFrame
from pyspark.sql.types import BinaryType, LongType, StringType, StructField, StructType

from sardonyx.errors import DocumentError, MissingPayloadError
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.encoding import as_bytes
from sardonyx.inputs.entities import Entities
from sardonyx.inputs.items import Item, Records
from sardonyx.inputs.schema_registry import without_prefix
from sardonyx.inputs.streams import unreadable
from sardonyx.settings import Limits
from sardonyx.spark.accumulators import logging_on_driver
from sardonyx.spark.column.population import local_dtd
from sardonyx.spark.interpreters import for_workers
from sardonyx.spark.portability import Py4JError, is_connect
from sardonyx.spark.schemas import REASON, arrow_type
from sardonyx.spark.sources.chunks import ListedFile, chunk_rows, reassembled
from sardonyx.spark.sources.local_files import is_about_file, settled_times, without_scheme
from sardonyx.spark.task_overhead import reduce_task_overhead

__all__ = ["SplitTask", "document_rows", "record_rows"]

BATCH_BYTES = 4 * 1024 * 1024
"""Bytes of records that a worker gathers before it hands them on."""
_ROW_BYTES = 256
"""What a row weighs beside its payload."""
_RUN_ROWS = 1024
_LOG = logging.getLogger("sardonyx")


def record_rows(
    files: DataFrame,
    record: str | None,
    *,
    path: str = "path",
    limits: Limits | None = None,
    dtd: str | os.PathLike[str] | None = None,
    extract: str | None = None,
    options: Mapping[str, str] | None = None,
) -> DataFrame:
    """Unpack files and split them into a row for each record element, in a batch or a stream.

    `files` has the column `path` with paths or URIs, as Spark's format `binaryFile` gives it. (Leave out its
    `content`; then Spark does not read it.) `record`, `dtd` and `extract` are those of `sardonyx.read_documents`; with
    `record` None, each file or member of an archive is one row. Raises `SettingsError` if one of them is wrong.

    Executors read a URI through Hadoop, with the session's configuration and `options`: those of the reader, if they
    hold credentials. On Spark Connect, files must be local or mounted.

    The rows have the columns of their file, and `record` (the number in the file or member, from 0), `payload` (binary)
    and `error`. The `path` of a member ends with `!/` and its path in the archive. A record that cannot be extracted
    has an error and no payload. An error between records ends its file or member with one such row. The driver's
    logger `sardonyx` names files without records and members that are not XML; on Spark Connect, the executors' does.

        files = spark.read.format("binaryFile").load("dumps").select("path")
        record_rows(files, "article").select("path", "record", "payload")
    """
    spark, chunks = files.sparkSession, None
    reader = FileReader.of(record, local_dtd(dtd, spark), limits, extract)
    if not is_connect(spark):
        try:
            chunks = chunk_rows(files, path, options or {})
        except Py4JError as error:  # platforms may restrict calls to the JVM
            _LOG.warning("record_rows can read only local or mounted files in this session: %s", error)
    return document_rows(files, reader, path, chunks)


def document_rows(
    files: DataFrame, reader: FileReader, path: str = "path", chunks: DataFrame | None = None, **options: Any
) -> DataFrame:
    """`record_rows` with the options of `SplitTask`. Remote files need `chunks`, their `chunk_rows`."""
    options |= {"extract": reader.extract, "trims": reader.trims, "needs_all_values": reader.needs_all_values}
    options |= {"by_offset": reader.by_offset, "needs_records": reader.needs_records}
    task = SplitTask(reader.record, path, reader.limits.model_dump(), reader.entities, chunks is not None, **options)
    return (files if chunks is None else chunks).mapInArrow(
        for_workers(logging_on_driver(task, files.sparkSession)), task.schema(files.schema)
    )


@dataclass(frozen=True, slots=True)
class SplitTask:
    """The function for `mapInArrow` behind `record_rows`."""

    record: str | None
    path: str
    limits: Mapping[str, Any]
    entities: Entities | None = None
    is_chunked: bool = False
    """Whether the input is that of `chunk_rows`."""
    suffix: str | None = None
    """A column to add for `Item.suffix`; `path` then stays as it is."""
    waits: bool = True
    """Whether to wait for local files that are still being written."""
    opened: Accumulator[Any] | None = None
    """Gets the path of each file, and if the task waited for it, its `st_mtime` in milliseconds and `st_ctime_ns`."""
    extract: str | None = None
    content: str | None = None
    """A column that holds the files themselves, and is left out of the result. `path` then only names them."""
    trims: bool = True
    content_type: str | None = None
    """A column that has the content type of `content`."""
    needs_all_values: bool = False
    """Whether values outside the records, and files without records, are dead letters."""
    needs_records: bool = False
    by_offset: bool = False

    def schema(self, files: StructType) -> StructType:
        """The type of the rows, given the type of the files' rows."""
        # Spark compares nullability, and the task's columns are all nullable, also those of literals.
        fields = [StructField(field.name, field.dataType, True, field.metadata) for field in files.fields]
        kept = StructType([field for field in fields if field.name != self.content])
        schema = kept.add("record", LongType()).add("payload", BinaryType()).add("error", REASON)
        return schema if self.suffix is None else schema.add(self.suffix, StringType())

    def __call__(self, batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        """The documents of all files of one task, in order."""
        reduce_task_overhead()
        reader = FileReader(self.record, self.entities, Limits(**self.limits), self.extract, self.trims)
        reader = replace(reader, by_offset=self.by_offset, needs_all_values=self.needs_all_values)
        reader = replace(reader, needs_records=self.needs_records or self.needs_all_values)
        listed = (ListedFile(files, row) for files in batches for row in range(files.num_rows))
        given = reassembled(batches) if self.is_chunked else listed
        yield from self.rows((file, self._runs(reader, file)) for file in given)

    def rows(self, contents: Iterable[tuple[ListedFile, Iterable[Item | Records]]]) -> Iterator[pa.RecordBatch]:
        """The rows for the documents of some files, in batches of bounded size."""
        runs: list[tuple[int, Item | Records]] = []
        files, size = None, 0
        for file, content in contents:
            for run in _bounded(content):
                if runs and (size >= BATCH_BYTES or file.files is not files):
                    yield self._batch(files, runs)
                    runs, size = [], 0
                files = file.files
                runs.append((file.row, run))
                if isinstance(run, Records):
                    size += _ROW_BYTES * len(run.payloads) + run.payloads.nbytes
                else:
                    size += _ROW_BYTES + (len(run.payload) if isinstance(run.payload, bytes) else 0)
        if runs:
            yield self._batch(files, runs)

    def _runs(self, reader: FileReader, file: ListedFile) -> Iterable[Item | Records]:
        path = file.files[self.path][file.row].as_py()
        if self.content is not None:
            if (content := file.files[self.content][file.row].as_py()) is None:
                return [Item("", None, MissingPayloadError("the payload is null"))]
            content_type = self.content_type and file.files[self.content_type][file.row].as_py()
            if isinstance(body := without_prefix(as_bytes(content)), DocumentError):
                return [reader.failure(body)]
            return reader.runs(body, path or "", content_type=content_type)
        self._note_opened(path, None)
        if file.error is not None:
            return [reader.failure(unreadable(file.error))]
        return self._local_runs(reader, path) if file.content is None else reader.runs(file.content, path)

    def _note_opened(self, path: str, times: tuple[int, int] | None) -> None:
        if self.opened is not None:
            self.opened.add([(path, times)])

    def _local_runs(self, reader: FileReader, path: str) -> Iterator[Item | Records]:
        try:
            path = without_scheme(path)
            if self.waits:
                self._note_opened(path, settled_times(path))
            file = open(path, "rb")  # noqa: SIM115
        except (OSError, ValueError) as error:  # a path can be no path at all
            if self.record is None and isinstance(error, OSError) and not is_about_file(error, path):
                raise
            yield reader.failure(unreadable(str(error)))
            return
        with file:
            yield from reader.runs(file, path)  # an I/O error fails the task, which Spark retries

    def _batch(self, files: pa.RecordBatch, runs: list[tuple[int, Item | Records]]) -> pa.RecordBatch:
        """The documents of some runs, each given with the row of its file."""
        parts: list[list[pa.Array]] = []
        for are_items, group in groupby(runs, lambda each: isinstance(each[1], Item)):
            own = list(group)
            parts += [_item_columns(*zip(*own, strict=True))] if are_items else starmap(_record_columns, own)
        rows, members, records, offsets, payloads, errors = map(pa.concat_arrays, zip(*parts, strict=True))
        columns = {name: files[name].take(rows) for name in files.schema.names if name != self.content}
        columns |= {"record": records, "payload": payloads, "error": errors}
        if self.suffix is not None:
            numbered = pc.binary_join_element_wise(members, records.cast(pa.string()), "#")
            located = pc.binary_join_element_wise(members, offsets.cast(pa.string()), "@")
            columns[self.suffix] = pc.coalesce(located, numbered, members)
        elif any(run.member for _, run in runs):
            text = columns[self.path].type
            columns[self.path] = pc.binary_join_element_wise(
                columns[self.path], members.cast(text), pa.scalar("", text)
            )
        return pa.record_batch(columns)


def _bounded(runs: Iterable[Item | Records]) -> Iterator[Item | Records]:
    """Runs of tiny records are cut, because each row gets the columns of its file."""
    for run in runs:
        if isinstance(run, Item):
            yield run
        else:
            yield from (run.slice(start, _RUN_ROWS) for start in range(0, len(run.payloads), _RUN_ROWS))


def _item_columns(rows: Sequence[int], items: Sequence[Item]) -> list[pa.Array]:
    """The file's row, the member, the record, the offset, the payload and the error of each item."""
    members, records, payloads, offsets = zip(*items, strict=True)
    return [
        pa.array(rows, pa.int64()),
        pa.array(members, pa.string()),
        pa.array(records, pa.int64()),
        pa.array(offsets, pa.int64()),
        pa.array([each if isinstance(each, bytes) else None for each in payloads], pa.binary()),
        pa.array([None if isinstance(each, bytes) else _reason(each) for each in payloads], arrow_type(REASON)),
    ]


def _record_columns(row: int, run: Records) -> list[pa.Array]:
    """The same for a run of records."""
    count = len(run.payloads)
    same = [pa.repeat(pa.scalar(row, pa.int64()), count), pa.repeat(pa.scalar(run.member, pa.string()), count)]
    offsets = pa.nulls(count, pa.int64()) if run.offsets is None else run.offsets.cast(pa.int64())
    return [*same, run.numbers(), offsets, run.payloads, pa.nulls(count, arrow_type(REASON))]


def _reason(error: DocumentError) -> dict[str, Any]:
    return {"kind": error.kind, "message": error.message, "line": error.line, "column": error.column}
