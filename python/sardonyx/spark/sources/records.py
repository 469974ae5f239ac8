"""The documents of files and payloads as rows in the JVM, for `record_rows`, joins and SQL expressions."""

from __future__ import annotations

import logging
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import groupby, repeat, starmap
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql import DataFrame
from pyspark.sql.types import StructField, StructType

from sardonyx.errors import MissingPayloadError
from sardonyx.inputs.cells import cell_runs
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.encoding import as_bytes
from sardonyx.inputs.files import Run
from sardonyx.inputs.items import Item, Records, each_document
from sardonyx.model import DeadLetter, Document
from sardonyx.settings import Limits
from sardonyx.spark.column.population import local_dtd
from sardonyx.spark.portability import Py4JError, is_connect
from sardonyx.spark.schemas import REASON, arrow_type
from sardonyx.spark.sources.files import FileSource
from sardonyx.spark.sources.frames import map_in_workers
from sardonyx.spark.sources.reader import Split, SplitReader
from sardonyx.spark.sources.storage import LocalStorage
from sardonyx.spark.worker import ROW_BYTES

__all__ = ["document_rows", "payload_rows", "record_rows"]

BATCH_BYTES = 4 * 1024 * 1024
"""Bytes of records that a worker gathers before it hands them on."""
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
    reader = FileReader.of(record, local_dtd(dtd, files.sparkSession), limits, extract)
    splits = SplitReader(LocalStorage(() if record is None else ("/",)), reader, waits=True)
    source = FileSource(splits, options=options or {}, path=path, name=path)
    if not is_connect(files.sparkSession):
        try:
            return document_rows(files, replace(source, transport="chunks"), member_column=path)
        except Py4JError as error:  # platforms may restrict calls to the JVM
            _LOG.warning("record_rows can read only local or mounted files in this session: %s", error)
    return document_rows(files, source, member_column=path)


def document_rows(listing: DataFrame, source: FileSource, member_column: str | None = None) -> DataFrame:
    """For each document, the columns of its file, `record`, `payload` and `error`.

    The member of an archive is appended to `member_column`. Without that column, the rows also have `suffix`, which
    the id adds to the name of the file. If `is_row`, the document comes from a table, and `suffix` is its whole id.
    """
    return source.map_splits(listing, partial(_of_files, source.reader, member_column), _schema(listing, member_column))


def payload_rows(messages: DataFrame, reader: FileReader) -> DataFrame:
    """`document_rows` for the column `payload`, with its `document_id` and perhaps its `content_type`."""
    return map_in_workers(messages, partial(_of_payloads, reader), _schema(messages.drop("payload"), None))


def _schema(parents: DataFrame, member_column: str | None) -> StructType:
    # Spark compares nullability, and the task's columns are all nullable, also those of literals.
    schema = StructType([StructField(field.name, field.dataType, True, field.metadata) for field in parents.schema])
    schema.add("record", "long").add("payload", "binary").add("error", REASON)
    return schema if member_column else schema.add("suffix", "string").add("is_row", "boolean")


def _of_files(reader: SplitReader, member_column: str | None, splits: Iterator[Split]) -> Iterator[pa.RecordBatch]:
    return _rows(((split.listing, split.row, reader.parts(split)) for split in splits), member_column)


def _of_payloads(reader: FileReader, batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    for batch in batches:
        parents, names = batch.drop_columns("payload"), batch["document_id"].fill_null("").to_pylist()
        labels = batch["content_type"].to_pylist() if "content_type" in batch.schema.names else repeat(None)
        contents = map(
            partial(cell_runs, reader), (payload.as_py() for payload in batch["payload"]), names, labels, strict=False
        )
        yield from _rows(((parents, row, content) for row, content in enumerate(contents)), None)


def _rows(
    contents: Iterable[tuple[pa.RecordBatch, int, Iterable[Item | Records | Run]]], member_column: str | None
) -> Iterator[pa.RecordBatch]:
    """Batches of bounded size, given the documents for each row of the input."""
    runs: list[tuple[int, Item | Records]] = []
    current, size = None, 0
    for parents, row, content in contents:
        for run in _bounded(content):
            if runs and (size >= BATCH_BYTES or parents is not current):
                yield _batch(current, runs, member_column)
                runs, size = [], 0
            current = parents
            runs.append((row, run))
            if isinstance(run, Records):
                size += ROW_BYTES * len(run.payloads) + run.payloads.nbytes
            else:
                size += ROW_BYTES + (len(run.payload) if isinstance(run.payload, bytes) else 0)
    if runs:
        yield _batch(current, runs, member_column)


def _batch(
    parents: pa.RecordBatch, runs: list[tuple[int, Item | Records]], member_column: str | None
) -> pa.RecordBatch:
    parts: list[list[pa.Array]] = []
    for are_items, group in groupby(runs, lambda numbered: isinstance(numbered[1], Item)):
        alike = list(group)
        parts += [_item_columns(*zip(*alike, strict=True))] if are_items else starmap(_record_columns, alike)
    rows, members, records, offsets, payloads, errors, is_row = map(pa.concat_arrays, zip(*parts, strict=True))
    columns = {name: parents[name].take(rows) for name in parents.schema.names}
    columns |= {"record": records, "payload": payloads, "error": errors}
    if member_column is None:
        numbered = pc.binary_join_element_wise(members, records.cast(pa.string()), "#")
        located = pc.binary_join_element_wise(members, offsets.cast(pa.string()), "@")
        columns |= {"suffix": pc.coalesce(located, numbered, members), "is_row": is_row}
    elif any(run.member for _, run in runs):
        paths = columns[member_column]
        columns[member_column] = pc.binary_join_element_wise(paths, members.cast(paths.type), pa.scalar("", paths.type))
    return pa.record_batch(columns)


class _TableRow(Item):
    """A document of a table, with its id as `member`. A dead letter stands for its error."""


def _bounded(runs: Iterable[Item | Records | Run]) -> Iterator[Item | Records]:
    """Runs of tiny records are cut, because each row gets the columns of its file."""
    for run in runs:
        if isinstance(run, Item):
            yield run
        elif isinstance(run, Records):
            yield from (run.slice(start, _RUN_ROWS) for start in range(0, len(run.payloads), _RUN_ROWS))
        else:
            for row in each_document([run]):
                content: Any = row
                if isinstance(row, Document):
                    content = (
                        MissingPayloadError("the payload is null") if row.payload is None else as_bytes(row.payload)
                    )
                yield _TableRow(row.document_id or "", None, content)


def _item_columns(rows: Sequence[int], items: Sequence[Item]) -> list[pa.Array]:
    """The file's row, the member, the record, the offset, the payload, the error and `is_row` of each item."""
    members, records, payloads, offsets = zip(*items, strict=True)
    errors = [None if isinstance(each, bytes) else DeadLetter.of(each).error() for each in payloads]
    return [
        pa.array(rows, pa.int64()),
        pa.array(members, pa.string()),
        pa.array(records, pa.int64()),
        pa.array(offsets, pa.int64()),
        pa.array([each if isinstance(each, bytes) else None for each in payloads], pa.binary()),
        pa.array(errors, arrow_type(REASON)),
        pa.array([isinstance(item, _TableRow) for item in items]),
    ]


def _record_columns(row: int, run: Records) -> list[pa.Array]:
    """The same for a run of records."""
    count = len(run.payloads)
    same = [pa.repeat(pa.scalar(row, pa.int64()), count), pa.repeat(pa.scalar(run.member, pa.string()), count)]
    offsets = pa.nulls(count, pa.int64()) if run.offsets is None else run.offsets.cast(pa.int64())
    return [*same, run.numbers(), offsets, run.payloads, pa.nulls(count, arrow_type(REASON)), pa.repeat(False, count)]
