"""Splitting large files into one document for each record element, in the workers and in flat memory.

Spark lists the files (once, in a stream's checkpoint) and hands their paths to this task; the payloads never pass
through the driver, and a file is read as a stream whose batches are bounded in bytes.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql import DataFrame
from pyspark.sql.types import BinaryType, LongType, StructField, StructType

from sardonyx import _core
from sardonyx.errors import SardonyxError
from sardonyx.settings import Limits
from sardonyx.spark.inputs.growing import wait_for_writer
from sardonyx.spark.schemas import REASON
from sardonyx.spark.worker import structs

__all__ = ["SplitTask", "record_rows"]

BATCH_BYTES = 4 * 1024 * 1024
"""Bytes of records that a worker gathers before it hands them on."""


def record_rows(files: DataFrame, record: str, *, path: str = "path", limits: Limits | None = None) -> DataFrame:
    """Cut large files into a row for each record element, in a batch or a stream.

    `files` has the column `path` with local or mounted files, as Spark's format `binaryFile` gives it. (Leave out its
    `content`; then Spark does not read it.) `record` is the name of the elements, with the prefix that they have in the
    file, or without one. The rows have the columns of their file, and `record` (the number in the file, from 0),
    `payload` (binary) and `error`. A record that cannot be cut out has an error and no payload. An error between
    records ends its file with one such row.

        files = spark.read.format("binaryFile").load("dumps").select("path")
        record_rows(files, "article").select("path", "record", "payload")
    """
    fields = [StructField("record", LongType()), StructField("payload", BinaryType()), StructField("error", REASON)]
    schema = StructType([*files.schema.fields, *fields])
    return files.mapInArrow(SplitTask(record, path, (limits or Limits()).for_core()), schema)


@dataclass(frozen=True, slots=True)
class SplitTask:
    """The function for `mapInArrow` behind `record_rows`."""

    record: str
    path: str
    limits: Mapping[str, int | str]

    def __call__(self, batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        """The records of all files of one task, in order."""
        for batch in batches:
            for row in range(batch.num_rows):
                yield from self._file(batch.slice(row, 1))

    def _file(self, file: pa.RecordBatch) -> Iterator[pa.RecordBatch]:
        count = 0
        try:
            path = _local(file.column(self.path)[0].as_py())
            wait_for_writer(path)
            for item in _core.Splitter(pa.OSFile(path), self.record, batch_bytes=BATCH_BYTES, limits=self.limits):
                records = pa.record_batch(item)
                failed = pc.is_valid(records.column("kind"))
                reasons = structs(records, REASON)
                nothing = pa.nulls(records.num_rows, reasons.type)
                yield _rows(file, records["record"], records["payload"], pc.if_else(failed, reasons, nothing))
                count += records.num_rows
        except (SardonyxError, OSError, ValueError) as error:  # a path can be no path at all
            reason = pa.array([_reason(error)], structs(pa.record_batch({"line": pa.nulls(1)}), REASON).type)
            yield _rows(file, pa.array([count]), pa.nulls(1), reason)


def _local(path: str) -> str:
    parts = urlsplit(path)
    if parts.scheme not in ("", "file") or (parts.scheme and parts.netloc):
        raise OSError(f"{path}: records are split from local or mounted files only")
    return path.removeprefix("file:")


def _rows(file: pa.RecordBatch, number: pa.Array, payload: pa.Array, error: pa.Array) -> pa.RecordBatch:
    columns = {name: pa.repeat(file.column(name)[0], len(number)) for name in file.schema.names}
    added = {"record": number.cast(pa.int64()), "payload": payload.cast(pa.binary()), "error": error}
    return pa.record_batch({**columns, **added})


def _reason(error: Exception) -> dict[str, Any]:
    if isinstance(error, SardonyxError):
        return {"kind": error.kind, "message": error.message, "line": error.line, "column": error.column}
    return {"kind": "source", "message": str(error)}
