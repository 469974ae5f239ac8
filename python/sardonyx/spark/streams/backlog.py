"""The progress of a stream's sources, so that a backlog makes no document late and fires no deadline early.

With `maxOffsetsPerTrigger`, a batch takes an equal share of each partition's offsets, not of its time. A partition that
is behind after a batch holds the watermark at a timestamp from an earlier batch: joins on the executors need the report
before they have seen their batch. That timestamp is only in memory, so a restart holds the watermark one batch longer.

With `maxFilesPerTrigger`, a batch takes files by their modification times, which say nothing about event time. So the
watermark stays where it is until all files of one listing are read. Files that come meanwhile belong to the next one.
The batch that ends a listing may begin the next, so it moves the watermark only as far as the batches before it.
"""

from __future__ import annotations

import json
import logging
import time
from collections.abc import Iterator
from typing import Any

from pyspark.sql import Column, DataFrame, SparkSession
from pyspark.sql import functions as sf

from sardonyx.joins.progress import InputProgress
from sardonyx.joins.reception import is_too_far_ahead
from sardonyx.settings import JoinSettings, Limits
from sardonyx.spark.column.shipping import ShippedIndex
from sardonyx.spark.column.task import WitnessTask
from sardonyx.spark.column.udf import column_function
from sardonyx.spark.joins.columns import witness_columns
from sardonyx.spark.joins.settings import worker_settings
from sardonyx.spark.joins.timing import JoinTimes
from sardonyx.spark.jvm import compiled, items, running_query
from sardonyx.spark.portability import Py4JError, is_connect

__all__ = ["PARTITION_COLUMNS", "Backlog"]

PARTITION_COLUMNS = ("topic", "partition")
"""The columns of Spark's Kafka source that say where a document comes from."""

Partition = tuple[str, int]

_CONSEQUENCE = "so a backlog can make documents late and fire deadlines early"
_REMEDY = "Let a batch take all that has arrived, or cover the disorder with JoinSettings.lateness"
_ADMISSION_CONTROL = "org.apache.spark.sql.connector.read.streaming.SupportsAdmissionControl"
_LOG = logging.getLogger("sardonyx")


class Backlog:
    """Follows the sources of the stream in whose `foreachBatch` it is called. Not thread-safe."""

    def __init__(self, settings: JoinSettings, limits: Limits) -> None:
        self._joins, self._settings = settings, worker_settings(settings, limits)
        self._behind: list[Partition] = []
        self._read_up_to: dict[Partition, int] = {}
        self._last_files: dict[int, Any] = {}
        """By the hash of a source, the last file of the listing that it is reading."""
        self._clock_us: int | None = None
        """The largest timestamp that joins have read in the earlier batches."""
        self.is_unknown = False
        """Whether a source may have, or has had, a backlog that holds nothing. The user has been warned."""

    def progress(self, batch: DataFrame) -> list[InputProgress]:
        """What joins are to be told before a batch. A partition or a folder may carry any stream."""
        self._behind, held = [], list[int | None]()
        if is_connect(batch.sparkSession):
            self._warn(f"Spark Connect does not show how far a source has been read, {_CONSEQUENCE}. {_REMEDY}")
            return []
        try:
            for source, end in _limited_sources(batch.sparkSession):
                kind = source.getClass().getSimpleName()
                if kind == "KafkaMicroBatchStream":
                    self._behind += _behind(source, end)
                elif kind == "FileStreamSource":
                    held += self._held_by_files(batch.sparkSession, source)
                else:
                    self._warn(f"{kind} limits its batches and does not show what it leaves, {_CONSEQUENCE}. {_REMEDY}")
        except (Py4JError, KeyError) as error:  # Spark has no public API for it
            self._warn(f"cannot see how far Spark has read its sources ({str(error).splitlines()[0]}), {_CONSEQUENCE}")
        if self._behind and not {*PARTITION_COLUMNS} <= {*batch.columns}:
            self._behind = []
            self._warn(
                f"Kafka has a backlog, but the stream lacks the columns topic and partition, {_CONSEQUENCE}. Keep "
                "these columns, or remove the option maxOffsetsPerTrigger"
            )
        held += map(self._read_up_to.get, self._behind)
        known = [each for each in held if each is not None]
        return [InputProgress(None, min(known) if len(known) == len(held) else None)] if held else []

    def _held_by_files(self, spark: SparkSession, source: Any) -> list[int | None]:
        """How far the source has been read, if the batch leaves files unread. None keeps the watermark where it is."""
        files = compiled(spark.sparkContext, __package__, "UnreadFiles")
        key = source.hashCode()
        if (former := self._last_files.get(key)) is not None and files.isUnread(source, former):
            return [None]
        self._last_files[key] = files.last(source)
        if self._last_files[key] is None:
            return []
        return [self._clock_us if former is not None and files.wasRead(source, former) else None]

    def note(
        self, documents: DataFrame, index: ShippedIndex, columns: tuple[str | Column | None, ...],
        times: JoinTimes | None,
    ) -> None:  # fmt: skip
        """Record how far the sources have been read, after `progress` for the same cached batch and after its joins.

        For a partition that is behind, that is the time of its last document; with several streams, the earliest of
        their last documents. For files it follows from the `times` of the joins, if these are known.
        """
        if times is not None:
            self._clock_us = max((clock_us for clock_us, _ in times.values() if clock_us is not None), default=None)
        if not self._behind:
            return
        now_us = time.time_ns() // 1000
        document = sf.struct(*witness_columns(*columns)).alias("document")
        numbered = documents.select(*PARTITION_COLUMNS, document, sf.monotonically_increasing_id().alias("position"))
        grouped = numbered.groupBy(*PARTITION_COLUMNS, "document.stream")
        last = grouped.agg(sf.max_by("document", "position").alias("document")).coalesce(1)
        fields = (sf.col(f"document.{name}") for name in last.select("document.*").columns)
        read = column_function(WitnessTask(index.reference(), self._settings, now_us))(*fields)["timestamp_us"]
        found: dict[Partition, int] = {}
        for topic, partition, stream, time_us in last.select(*PARTITION_COLUMNS, "document.stream", read).collect():
            if time_us is not None and not is_too_far_ahead(self._joins, stream, time_us - now_us):
                found[topic, partition] = min(time_us, found.get((topic, partition), time_us))
        self._read_up_to |= found

    def _warn(self, message: str) -> None:
        """Log why a source holds nothing, once."""
        if not self.is_unknown:
            _LOG.warning("%s", message)
        self.is_unknown = True


def _limited_sources(spark: SparkSession) -> Iterator[tuple[Any, Any]]:
    """The sources of the running query that limit their batches, each with the offset at which this batch ends."""
    if (query := running_query(spark)) is None:
        return
    can_limit = spark._jvm.java.lang.Class.forName(_ADMISSION_CONTROL)  # type: ignore[union-attr]
    for source in filter(can_limit.isInstance, items(query.sources())):
        is_limited = source.getDefaultReadLimit().getClass().getSimpleName() != "ReadAllAvailable"
        if is_limited and (end := query.availableOffsets().get(source)).isDefined():
            yield source, end.get()


def _behind(source: Any, end: Any) -> Iterator[Partition]:
    """The partitions of a Kafka source that have records after an offset."""
    try:
        latest = _offsets(source.reportLatestOffset())
    except Py4JError:  # a batch that is replayed after a restart has not asked Kafka, and Spark fails on a null
        latest = {}
    yield from (each for each, offset in _offsets(end).items() if offset < latest.get(each, offset + 1))


def _offsets(offset: Any) -> dict[Partition, int]:
    """From one of Spark's `KafkaSourceOffset`, which may be null."""
    topics = {} if offset is None else json.loads(offset.json())
    return {(topic, int(number)): end for topic, ends in topics.items() for number, end in ends.items()}
