"""The Kafka client that comes with Spark's connector, and takes the same options."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pyspark.sql import SparkSession

from sardonyx.spark.jvm.access import java_class, private

__all__ = ["GroupOffsets"]

_PURPOSE = "using the Kafka client of Spark's connector"
"""Some platforms rename its classes."""


class GroupOffsets:
    """The offsets of consumer groups on partition 0 of a topic. For one thread; methods raise the JVM's errors."""

    @private(_PURPOSE)
    def __init__(self, spark: SparkSession, topic: str, settings: Mapping[str, str]) -> None:
        self._spark, properties = spark, java_class(spark, "java.util.Properties")()
        properties.putAll(dict(settings))
        self._partition = self._class("common.TopicPartition")(topic, 0)
        self._admin = self._class("clients.admin.AdminClient").create(properties)

    @private(_PURPOSE)
    def committed(self, group: str) -> tuple[int, str] | None:
        """The offset of a group and its metadata."""
        stored = self._admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get().get(self._partition)
        return None if stored is None else (stored.offset(), stored.metadata())

    @private(_PURPOSE)
    def end(self) -> int:
        """The offset after the last record."""
        latest = self._admin.listOffsets({self._partition: self._class("clients.admin.OffsetSpec").latest()})
        return int(latest.partitionResult(self._partition).get().offset())

    @private(_PURPOSE)
    def commit(self, group: str, offset: int, metadata: str) -> None:
        """Set the offset of a group."""
        place = self._class("clients.consumer.OffsetAndMetadata")(offset, metadata)
        self._admin.alterConsumerGroupOffsets(group, {self._partition: place}).all().get()

    @private(_PURPOSE)
    def close(self) -> None:
        """Disconnect."""
        self._admin.close(java_class(self._spark, "java.time.Duration").ZERO)

    def _class(self, name: str) -> Any:
        return java_class(self._spark, f"org.apache.kafka.{name}")
