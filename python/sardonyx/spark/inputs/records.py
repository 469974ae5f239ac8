"""Unpacking files and splitting them into records, in the workers and in flat memory.

Spark lists the files (once, in a stream's checkpoint) and hands their paths to this task; the payloads never pass
through the driver, and a file is read as a stream whose batches are bounded in bytes.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql import DataFrame
from pyspark.sql.types import BinaryType, LongType, StringType, StructField, StructType

from sardonyx.errors import DocumentError, LimitError
from sardonyx.inputs.documents import FileReader, Item, too_large
from sardonyx.inputs.entities import Entities
from sardonyx.inputs.streams import unreadable
from sardonyx.settings import Limits
from sardonyx.spark.column.population import local_dtd
from sardonyx.spark.inputs.growing import wait_for_writer
from sardonyx.spark.schemas import REASON, arrow_type

__all__ = ["SplitTask", "document_rows", "record_rows"]

BATCH_BYTES = 4 * 1024 * 1024
"""Bytes of records that a worker gathers before it hands them on."""
_ROW_BYTES = 256
"""What a row weighs beside its payload."""


def record_rows(
    files: DataFrame,
    record: str | None,
    *,
    path: str = "path",
    limits: Limits | None = None,
    dtd: str | os.PathLike[str] | None = None,
) -> DataFrame:
    """Unpack files and cut them into a row for each record element, in a batch or a stream.

    `files` has the column `path` with local or mounted files, as Spark's format `binaryFile` gives it. (Leave out its
    `content`; then Spark does not read it.) `record` and `dtd` are those of `sardonyx.read_documents`; with `record`
    None, each file or member of an archive is one row. Raises `SettingsError` if one of them is wrong.

    The rows have the columns of their file, and `record` (the number in the file or member, from 0), `payload` (binary)
    and `error`. The `path` of a member ends with `!/` and its path in the archive. A record that cannot be cut out has
    an error and no payload. An error between records ends its file or member with one such row.

        files = spark.read.format("binaryFile").load("dumps").select("path")
        record_rows(files, "article").select("path", "record", "payload")
    """
    return document_rows(files, FileReader.of(record, local_dtd(dtd), limits), path)


def document_rows(files: DataFrame, reader: FileReader, path: str = "path", **options: Any) -> DataFrame:
    """`record_rows` with the options of `SplitTask`."""
    task = SplitTask(reader.record, path, reader.limits.model_dump(), reader.entities, **options)
    kept = (field for field in files.schema.fields if field.name != task.content)
    # Spark compares nullability, and the task's columns are all nullable, also those of literals.
    fields = [StructField(field.name, field.dataType, True, field.metadata) for field in kept]
    fields += [StructField("record", LongType()), StructField("payload", BinaryType()), StructField("error", REASON)]
    fields += [] if task.suffix is None else [StructField(task.suffix, StringType())]
    return files.mapInArrow(task, StructType(fields))


@dataclass(frozen=True, slots=True)
class SplitTask:
    """The function for `mapInArrow` behind `record_rows`."""

    record: str | None
    path: str
    limits: Mapping[str, Any]
    entities: Entities | None = None
    content: str | None = None
    """The column with the bytes of files that Spark has read, null where one is too large. It is dropped."""
    suffix: str | None = None
    """A column to add for `Item.suffix`; `path` then stays as it is."""
    waits: bool = True
    """Whether to wait for files that are still being written."""

    def __call__(self, batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        """The documents of all files of one task, in order."""
        reader = FileReader(self.record, self.entities, Limits(**self.limits))
        for files in batches:
            rows, items, size = [], [], 0
            for row, path in enumerate(files[self.path].to_pylist()):
                for item in self._items(reader, files, row, path):
                    rows.append(row)
                    items.append(item)
                    size += _ROW_BYTES + (len(item.payload) if isinstance(item.payload, bytes) else 0)
                    if size >= BATCH_BYTES:
                        yield self._batch(files, rows, items)
                        rows, items, size = [], [], 0
            if items:
                yield self._batch(files, rows, items)

    def _items(self, reader: FileReader, files: pa.RecordBatch, row: int, path: str) -> Iterable[Item]:
        if self.content is None:
            return self._local_items(reader, path)
        content = files[self.content][row].as_py()
        if content is None:
            return [reader.failure(LimitError(too_large(reader.limits.document_bytes)))]
        return reader.items(content, path)

    def _local_items(self, reader: FileReader, path: str) -> Iterator[Item]:
        try:
            path = _local(path)
            if self.waits:
                wait_for_writer(path)
            file = open(path, "rb")  # noqa: SIM115
        except (OSError, ValueError) as error:  # a path can be no path at all
            if self.record is None and isinstance(error, OSError) and not _is_about_file(error, path):
                raise
            yield reader.failure(unreadable(str(error)))
            return
        with file:
            yield from reader.items(file, path)  # an I/O error fails the task, which Spark retries

    def _batch(self, files: pa.RecordBatch, rows: list[int], items: list[Item]) -> pa.RecordBatch:
        indices = pa.array(rows)
        columns = {name: files[name].take(indices) for name in files.schema.names if name != self.content}
        members, records, payloads = zip(*items, strict=True)
        columns["record"] = pa.array(records, pa.int64())
        columns["payload"] = pa.array([each if isinstance(each, bytes) else None for each in payloads], pa.binary())
        reasons = [None if isinstance(each, bytes) else _reason(each) for each in payloads]
        columns["error"] = pa.array(reasons, arrow_type(REASON))
        if self.suffix is not None:
            columns[self.suffix] = pa.array([item.suffix for item in items], pa.string())
        elif any(members):
            text = columns[self.path].type
            parts = (columns[self.path], pa.array(members, text), pa.scalar("", text))
            columns[self.path] = pc.binary_join_element_wise(*parts)
        return pa.record_batch(columns)


def _local(path: str) -> str:
    parts = urlsplit(path)
    if parts.scheme not in ("", "file") or (parts.scheme and parts.netloc):
        raise ValueError(f"{path}: records are split from local or mounted files only")
    return path.removeprefix("file:")


def _is_about_file(error: OSError, path: str) -> bool:
    """False if this executor lacks the mount, which is no fault of the document."""
    return isinstance(error, FileNotFoundError | PermissionError) and os.access(os.path.dirname(path), os.X_OK)


def _reason(error: DocumentError) -> dict[str, Any]:
    return {"kind": error.kind, "message": error.message, "line": error.line, "column": error.column}
