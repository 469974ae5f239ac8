"""Fetching the columns `key` and `value` of a DataFrame into a temporary file on the driver, with bounded memory."""

from __future__ import annotations

import operator
import pickle
import re
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import reduce
from typing import IO, Any

from pyspark.sql import Column, DataFrame, SparkSession, Window
from pyspark.sql import functions as sf
from pyspark.sql.types import BinaryType, NullType, StringType, StructField

from sardonyx.spark.job_descriptions import described
from sardonyx.spark.portability import is_connect

__all__ = ["Spool", "fetched"]

FETCH_BYTES = 32 * 2**20
"""The most that one Spark job brings to the driver, apart from its last row."""

MOST_FETCHES = 32
"""Each fetch reads all cached blocks that have spilled to disk, so a larger batch is read partition by partition."""

_ROW_OVERHEAD_BYTES = 128
"""The approximate size of a row's Python objects without their content."""

_PARTITION_SHIFT = 33
"""`monotonically_increasing_id` has the partition's number above this many bits."""

_SIZE = re.compile(r"(\d+)([kmgtp]?)b?")


class Spool:
    """Keys and values in a file. They can be read several times, by one iterator at a time. Not thread-safe."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self._chunks = 0

    def append(self, keys: Sequence[bytes | None], values: Sequence[bytes | None]) -> None:
        """Add rows. Call it only before the first reading."""
        pickle.dump((keys, values), self._file)
        self._chunks += 1

    def clear(self) -> None:
        """Remove all rows."""
        self._file.seek(0)
        self._file.truncate()
        self._chunks = 0

    def __iter__(self) -> Iterator[tuple[bytes | None, bytes | None]]:
        self._file.seek(0)
        for _ in range(self._chunks):
            yield from zip(*pickle.load(self._file), strict=True)  # noqa: S301  written by `append`


@contextmanager
def fetched(rows: DataFrame, *, with_values: bool = True) -> Iterator[Spool]:
    """The keys and values of a DataFrame in its order, with strings as UTF-8. Raises the errors of Spark's jobs.

    Without `with_values`, the values are not computed, and are all None.
    """
    pairs = rows.select("key", "value" if with_values else sf.lit(None)).toDF("key", "value")
    with tempfile.TemporaryFile() as file:
        spool = Spool(file)
        # Spark Connect's iterator already streams Arrow batches from a single job.
        if is_connect(pairs.sparkSession) or not all(map(_has_bytes, pairs.schema)):
            _iterate(pairs, spool)
        else:
            with described("fetching rows for Kafka", pairs.sparkSession):
                _fetch_through_cache(pairs, spool)
        yield spool


def _has_bytes(field: StructField) -> bool:
    return isinstance(field.dataType, StringType | BinaryType | NullType)


def _as_binary(field: StructField) -> Column:
    """Unlike a cast, `encode` replaces invalid UTF-8, as Spark does when it gives a string to Python."""
    column = sf.col(field.name)
    binary = sf.encode(column, "UTF-8") if isinstance(field.dataType, StringType) else column.cast("binary")
    return binary.alias(field.name)


def _as_bytes(content: Any) -> Any:
    """With `spark.sql.execution.pyspark.binaryAsBytes` off, rows hold a `bytearray`, which the producer refuses."""
    if isinstance(content, str):
        return content.encode()
    return bytes(content) if isinstance(content, bytearray) else content


def _iterate(pairs: DataFrame, spool: Spool) -> None:
    """Fetch row by row. On classic Spark this takes a job for each partition, and the JVM holds two partitions."""
    for key, value in pairs.select("key", "value").toLocalIterator(prefetchPartitions=True):
        spool.append([_as_bytes(key)], [_as_bytes(value)])


def _fetch_through_cache(pairs: DataFrame, spool: Spool) -> None:
    """Compute and measure the rows first, and then fetch ranges of them from Spark's cache."""
    cached = pairs.select(*map(_as_binary, pairs.schema), sf.monotonically_increasing_id().alias("position")).persist()
    try:
        key_bytes, value_bytes = (sf.coalesce(sf.octet_length(name), sf.lit(0)) for name in ("key", "value"))
        size = key_bytes.cast("long") + value_bytes + _ROW_OVERHEAD_BYTES
        measured = cached.withColumns({"size": size, "digest": sf.xxhash64("position", "key", "value")})
        total_bytes, digest = _totals(measured)
        bound = _fetch_bytes(pairs.sparkSession)
        if total_bytes > MOST_FETCHES * bound:
            _iterate(cached, spool)
            return
        ranges = _ranges(measured, bound) if total_bytes > bound else [measured] if total_bytes else []
        if reduce(operator.xor, (_fetch(each, spool) for each in ranges), 0) != digest:
            # Spark has lost a cached partition and computed other rows for it, so the ranges do not fit together.
            spool.clear()
            _iterate(cached, spool)
    finally:
        cached.unpersist()


def _totals(measured: DataFrame) -> tuple[int, int]:
    """The size and the digest of all rows. An `Observation` would block forever if Spark's listeners lost its event."""
    size, digest = measured.agg(sf.sum("size"), sf.bit_xor("digest")).collect()[0]
    return size or 0, digest or 0


def _fetch_bytes(spark: SparkSession) -> int:
    """`FETCH_BYTES`, or half of `spark.driver.maxResultSize` if that is less."""
    setting = _SIZE.fullmatch(str(spark.conf.get("spark.driver.maxResultSize", "1g")).strip().lower())
    limit = 0 if setting is None else int(setting[1]) * 1024 ** " kmgtp".index(setting[2] or " ")
    return min(FETCH_BYTES, limit // 2) if limit else FETCH_BYTES


def _ranges(measured: DataFrame, bound: int) -> list[DataFrame]:
    """Consecutive ranges of the rows, each of at most `bound` bytes apart from its last row."""
    position = sf.col("position")
    partition = sf.shiftright(position, _PARTITION_SHIFT)
    offset = sf.sum("size").over(Window.partitionBy(partition).orderBy(position)) - sf.col("size")
    # Pieces are smaller than ranges, so that the ranges are nearly full.
    placed = measured.select(position, "size", partition.alias("part"), sf.floor(offset / (bound // 8)).alias("piece"))
    pieces = placed.groupBy("part", "piece").agg(sf.min(position), sf.sum("size")).drop("part", "piece").collect()
    ranges, start, filled = [], 0, 0
    for first_position, size in sorted(pieces):
        if filled and filled + size > bound:
            ranges.append(measured.where((position >= start) & (position < first_position)))
            start = first_position
            filled = 0
        filled += size
    return [*ranges, measured.where(position >= start)]


def _fetch(rows: DataFrame, spool: Spool) -> int:
    """Append rows with one job that has no Python task. Returns their digest."""
    keys, values, digests = (column.to_pylist() for column in rows.select("key", "value", "digest").toArrow().columns)
    spool.append(keys, values)
    return reduce(operator.xor, digests, 0)
