"""What a source of a running stream leaves for later batches."""

from __future__ import annotations

import json
from typing import Any

from pyspark.sql import SparkSession

from sardonyx.spark.jvm.access import compiled, private
from sardonyx.spark.portability import Py4JError

__all__ = ["Partition", "StreamSource", "by_partition"]

Partition = tuple[str, int]


class StreamSource:
    """A source of a running query. Call its methods during a batch."""

    def __init__(self, spark: SparkSession, execution: Any, source: Any) -> None:
        self._spark, self._execution, self._source = spark, execution, source
        self.kind: str = source.getClass().getSimpleName()
        self.key: int = source.hashCode()
        """The same in every batch of a run."""

    def partitions_behind(self) -> list[Partition]:
        """Of a `KafkaMicroBatchStream`: the partitions that have records after this batch."""
        ends, latest = self.batch_offsets()
        return [partition for partition, offset in ends.items() if offset < latest.get(partition, offset + 1)]

    @private("finding the backlog in Kafka")
    def batch_offsets(self) -> tuple[dict[Partition, int], dict[Partition, int]]:
        """Of a `KafkaMicroBatchStream`: the offsets at which this batch ends, and the latest ones if they are known."""
        try:
            reported = self._source.reportLatestOffset()
            latest = {} if reported is None else by_partition(json.loads(reported.json()))
        except Py4JError:  # a batch that is replayed after a restart has not asked Kafka, and Spark fails on a null
            latest = {}
        end = self._execution.availableOffsets().get(self._source)
        return by_partition(json.loads(end.get().json())) if end.isDefined() else {}, latest

    @private("finding unread files")
    def last_file(self) -> object | None:
        """Of a `FileStreamSource`: the file of the current listing that it will read last; None if it has taken all."""
        file: object | None = compiled(self._spark.sparkContext, "UnreadFiles").last(self._source)
        return file

    @private("finding unread files")
    def is_unread(self, file: object) -> bool:
        """Whether it has yet to read an earlier `last_file`."""
        return bool(compiled(self._spark.sparkContext, "UnreadFiles").isUnread(self._source, file))

    @private("finding unread files")
    def was_read(self, file: object) -> bool:
        """Whether it has taken an earlier `last_file`."""
        return bool(compiled(self._spark.sparkContext, "UnreadFiles").wasRead(self._source, file))


def by_partition(offsets: dict[str, dict[str, int]] | None) -> dict[Partition, int]:
    """Kafka's offsets, which Spark's JSON has by topic and partition."""
    return {(topic, int(number)): end for topic, ends in (offsets or {}).items() for number, end in ends.items()}
