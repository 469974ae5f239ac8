"""The progress of a stream's Kafka partitions, so that a backlog makes no document late and fires no deadline early.

With `maxOffsetsPerTrigger`, a batch takes an equal share of each partition's offsets, not of its time. A partition that
is behind after a batch holds the watermark at a timestamp from an earlier batch: joins on the executors need the report
before they have seen their batch. That timestamp is only in memory, so a restart holds the watermark one batch longer.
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
from sardonyx.settings import JoinSettings, Limits
from sardonyx.spark.column.shipping import ShippedIndex
from sardonyx.spark.column.task import WitnessTask
from sardonyx.spark.column.udf import column_function
from sardonyx.spark.joins.columns import witness_columns
from sardonyx.spark.jvm import items, running_query
from sardonyx.spark.portability import Py4JError, is_connect

__all__ = ["PARTITION_COLUMNS", "Backlog"]

PARTITION_COLUMNS = ("topic", "partition")
"""The columns of Spark's Kafka source that say where a document comes from."""

Partition = tuple[str, int]

_CONSEQUENCE = "so a backlog can make documents late and fire deadlines early"
_LOG = logging.getLogger("sardonyx")


class Backlog:
    """Follows the Kafka sources of the stream in whose `foreachBatch` it is called. Not thread-safe."""

    def __init__(self, settings: JoinSettings, limits: Limits) -> None:
        self._settings: dict[str, Any] = {"cost_limit": limits.cost_limit, **settings.for_core()}
        self._behind: list[Partition] = []
        self._read_up_to: dict[Partition, int] = {}
        self._has_warned = False

    def progress(self, batch: DataFrame) -> list[InputProgress]:
        """What joins are to be told before a batch. A partition may carry any stream."""
        try:
            self._behind = list(_behind(batch.sparkSession))
        except (Py4JError, KeyError) as error:  # Spark has no public API for it
            self._warn(f"cannot see how far Spark has read Kafka ({str(error).splitlines()[0]}), {_CONSEQUENCE}")
        if self._behind and not {*PARTITION_COLUMNS} <= {*batch.columns}:
            self._warn(
                f"Kafka has a backlog, but the stream lacks the columns topic and partition, {_CONSEQUENCE}. Keep "
                "these columns, or remove the option maxOffsetsPerTrigger"
            )
        if not self._behind:
            return []
        is_known = all(each in self._read_up_to for each in self._behind)
        return [InputProgress(None, min(self._read_up_to[each] for each in self._behind) if is_known else None)]

    def note(self, documents: DataFrame, index: ShippedIndex, columns: tuple[str | Column | None, ...]) -> None:
        """After `progress` for the same cached batch: find out how far the partitions that are behind have been read.

        That is the time of a partition's last document; with several streams, the earliest of their last documents.
        """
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
        for topic, partition, time_us in last.select(*PARTITION_COLUMNS, read).collect():
            if time_us is not None and time_us - now_us <= self._settings["ahead_us"]:
                found[topic, partition] = min(time_us, found.get((topic, partition), time_us))
        self._read_up_to |= found

    def _warn(self, message: str) -> None:
        """Log why nothing is held, once."""
        if not self._has_warned:
            _LOG.warning("%s", message)
        self._behind, self._has_warned = [], True


def _behind(spark: SparkSession) -> Iterator[Partition]:
    """The partitions of which the current batch leaves records unread."""
    if is_connect(spark) or (query := running_query(spark)) is None:
        return
    for source in items(query.sources()):
        if source.getClass().getSimpleName() != "KafkaMicroBatchStream":
            continue
        if source.getDefaultReadLimit().getClass().getSimpleName() == "ReadAllAvailable":
            continue
        if (end := query.availableOffsets().get(source)).isDefined():
            try:
                latest = _offsets(source.reportLatestOffset())
            except Py4JError:  # a batch that is replayed after a restart has not asked Kafka, and Spark fails on a null
                latest = {}
            yield from (each for each, offset in _offsets(end.get()).items() if offset < latest.get(each, offset + 1))


def _offsets(offset: Any) -> dict[Partition, int]:
    """From one of Spark's `KafkaSourceOffset`, which may be null."""
    topics = {} if offset is None else json.loads(offset.json())
    return {(topic, int(number)): end for topic, ends in topics.items() for number, end in ends.items()}
