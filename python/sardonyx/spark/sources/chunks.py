"""Streaming remote files to Python workers, which cannot call Hadoop themselves.

The executor's JVM opens each file (`jvm/FileChunks.java`) and emits it as consecutive rows, which the worker of the
same task reads as a file again. The first row of a file has its columns in the struct `file`, and either `error` or
the first `chunk`; for a local file it has neither. Later rows have only `chunk`.
"""

from __future__ import annotations

import io
from collections.abc import Iterable, Iterator, Mapping
from itertools import groupby, pairwise
from typing import Any, NamedTuple

import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql import DataFrame
from pyspark.sql import functions as sf
from pyspark.sql.types import StructField, StructType

from sardonyx.inputs.items import joined_bytes
from sardonyx.spark.jvm.files import read_chunks
from sardonyx.spark.sources.reader import Split

__all__ = ["chunk_rows", "reassembled"]

_REMOTE = r"^(?!(?i)file:)[A-Za-z][A-Za-z0-9+.-]+:/"


def chunk_rows(files: DataFrame, path: str, options: Mapping[str, str]) -> DataFrame:
    """The files in the column `path` as chunks; `options` are Hadoop settings. Needs classic Spark; thread-safe."""
    uri = sf.col("file")[path]
    given = files.select(sf.struct("*").alias("file")).select("file", sf.when(uri.rlike(_REMOTE), uri).alias("uri"))
    # Nested types keep their nullability, which Spark compares with that of the worker's output.
    file = StructType([StructField(field.name, field.dataType) for field in files.schema.fields])
    schema = StructType().add("file", file).add("error", "string").add("chunk", "binary")
    return read_chunks(given, schema, options)


def reassembled(batches: Iterable[pa.RecordBatch], path: str, name: str) -> Iterator[Split]:
    """The files of a task's `chunk_rows`, in order. `path` and `name` are columns of the files."""
    for _, runs in groupby(_runs(batches, path, name), key=lambda run: run.number):
        first = next(runs)
        assert first.file is not None
        content = io.BufferedReader(_Content(first.chunks, runs)) if first.chunks[0].is_valid else None  # noqa: B031
        yield first.file._replace(content=content)
        if content is not None:
            content.raw.check()


class _Run(NamedTuple):
    """The rows of one file within one batch."""

    number: int
    file: Split | None
    chunks: pa.Array


def _runs(batches: Iterable[pa.RecordBatch], path: str, name: str) -> Iterator[_Run]:
    number = 0
    for batch in batches:
        starts = pc.indices_nonzero(batch["file"].is_valid())
        files, errors = pa.RecordBatch.from_struct_array(batch["file"].take(starts)), batch["error"].take(starts)
        bounds, chunks = [*starts.to_pylist(), batch.num_rows], batch["chunk"]
        if bounds[0]:
            yield _Run(number, None, chunks[: bounds[0]])
        for row, (start, end) in enumerate(pairwise(bounds)):
            number += 1
            file = Split(files[path][row].as_py(), files[name][row].as_py(), listing=files, row=row)
            yield _Run(number, file._replace(error=errors[row].as_py()), chunks[start:end])


class _Content(io.RawIOBase):
    """The chunks of one file."""

    def __init__(self, first: pa.Array, rest: Iterator[_Run]) -> None:
        self._unread, self._rest = joined_bytes(first), rest
        self._failure: Exception | None = None

    def readable(self) -> bool:
        return True

    def readinto(self, target: Any) -> int:
        try:
            while not self._unread and (run := next(self._rest, None)) is not None:
                self._unread = joined_bytes(run.chunks)
        except Exception as error:
            self._failure = error
            raise
        size = min(len(target), len(self._unread))
        target[:size], self._unread = memoryview(self._unread).cast("B")[:size], self._unread[size:]
        return size

    def check(self) -> None:
        """Raise a failure of the task's input again, since a decompressor takes it for corrupt data."""
        if self._failure is not None:
            raise self._failure
