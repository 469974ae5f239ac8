"""A second source of a stream, by which the driver starts a micro-batch although no document has arrived.

Spark runs a batch only when a source has new data. A *tick* is a small file in the folder `ticks` of Spark's
checkpoint, which the stream reads beside its documents. Unlike a rate source, it starts no batch unless one is needed.

Spark cannot add a source to a checkpoint or remove one. So the folder's existence says that the stream has this source,
and the folder belongs to Spark's part of the checkpoint, not to the `sardonyx-*` files.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator

import pyarrow as pa
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as sf

from sardonyx.spark.interpreters import for_workers
from sardonyx.spark.jvm.hadoop import escaped
from sardonyx.spark.sources.logs import SparkLogs, unshared

__all__ = ["Ticks"]

FOLDER = "ticks"
KEPT_TICKS = 10
"""Spark reads the tick of a batch again when it replays the batch."""

_MARKER = "_sardonyx"
"""Keeps the folder in existence on an object store. Spark skips names with an underscore."""


class Ticks:
    """The ticks of one streaming query. One thread may call `write` while another uses the other methods."""

    def __init__(self, spark: SparkSession, logs: SparkLogs) -> None:
        """Create the folder in a query's checkpoint, before the query starts. Raises `OSError`."""
        self.spark, self.logs = spark, logs
        self._folder = unshared(logs.folder / FOLDER, spark)
        if _MARKER not in self._folder.names():
            self._folder.write(_MARKER, b"The files here start micro-batches when deadlines are due.\n")

    @staticmethod
    def fit(logs: SparkLogs, is_new: bool) -> bool:
        """Whether a checkpoint has the source of ticks, or can still get it; `is_new` if no batch is pinned."""
        return (is_new and logs.last_planned() < 0) or bool((logs.folder / FOLDER).plain_names())

    def rows(self) -> DataFrame:
        """A stream with a row for each tick. It must be the last source in the query's plan."""
        # `availableNow` leaves the ticks of one run to the next, whose `write` may delete one that is being read.
        reader = self.spark.readStream.options(ignoreMissingFiles="true", maxFileAge="7d")
        # Given a folder, Spark demands that logged ticks are in it, which fails after the checkpoint has moved.
        return reader.text(f"{escaped(self._folder.uri)}/*.txt")

    def beside(self, documents: DataFrame) -> DataFrame:
        """The same rows as `documents`, in a stream that also runs a batch for each tick."""
        # Spark would prune a filter from the plan, and may then report no row counts for any source.
        nothing = self.rows().mapInArrow(for_workers(_no_rows), "value string")
        return documents.union(nothing.select(*(sf.lit(None).cast(field.dataType) for field in documents.schema)))

    def is_alone(self, batch_id: int) -> bool:
        """Whether a batch has only ticks: Spark has asked the other sources, and none had anything new."""
        others = self.logs.source_ends(batch_id)[:-1]
        before = self.logs.source_ends(batch_id - 1)[:-1] if batch_id else [None] * len(others)
        return bool(others) and others == before

    def write(self) -> None:
        """Start a batch. Raises `OSError`."""
        numbers = self._folder.numbers("", ".txt")
        # Spark reads each name once, also if an earlier file of that name is deleted.
        self._folder.write(f"{max([time.time_ns() // 1000, *(number + 1 for number in numbers)])}.txt", b"tick\n")
        for number in numbers[:-KEPT_TICKS]:
            self._folder.delete(f"{number}.txt")


def _no_rows(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    for _ in batches:  # Spark discards a worker that leaves input unread
        pass
    yield from ()
