"""`KafkaSource`: asks Kafka about the topics and the open transactions of a source of a streaming query."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from typing import Any

from pyspark.sql import SparkSession

from sardonyx.spark.jvm.access import java_class, private
from sardonyx.spark.jvm.sources import Partition, StreamSource
from sardonyx.spark.portability import Py4JError

__all__ = ["KafkaSource"]

_PURPOSE = "finding open transactions in Kafka"
_TIMEOUT_MS = 10_000
_PLAIN_PRODUCER = "coordinatorEpoch=OptionalInt.empty, currentTransactionStartOffset=OptionalLong.empty"
"""In the text of a `ProducerState` that has neither ended nor begun a transaction. Reading the text takes one call to
the JVM for all producers of a partition. If the text changes, every producer counts as transactional, which is safe."""


class KafkaSource(StreamSource):
    """A `KafkaMicroBatchStream`. For one thread; methods raise the JVM's errors."""

    def __init__(self, spark: SparkSession, execution: Any, source: Any) -> None:
        super().__init__(spark, execution, source)
        self._java_partitions: dict[Partition, Any] = {}
        self._request: Any = None

    @private(_PURPOSE)
    def reads_committed(self) -> bool:
        """Whether its latest offsets are the last stable offsets. With Spark's default they are the high watermarks."""
        level = self._source.kafkaOffsetReader().driverKafkaParams().get("isolation.level")
        return str(level).lower() == "read_committed"

    @private(_PURPOSE)
    def hidden_ends(self, latest: Mapping[Partition, int]) -> dict[Partition, int]:
        """The high watermarks of the partitions where a transaction may have hidden records when Spark saw `latest`.

        That transaction may have ended since, so each longer partition counts if it has a transactional producer.
        """
        return self._with_admin(lambda admin: self._hidden_ends(admin, latest))

    @private("finding the ids of Kafka's topics")
    def topic_ids(self, topics: Collection[str]) -> dict[str, str]:
        """Kafka's id of each topic, which changes when the topic is deleted and created again."""
        options = self._class("clients.admin.DescribeTopicsOptions")().timeoutMs(_TIMEOUT_MS)
        described = self._with_admin(lambda admin: admin.describeTopics(list(topics), options).allTopicNames().get())
        return {topic: described.get(topic).topicId().toString() for topic in topics}

    def _with_admin[T](self, ask: Callable[[Any], T]) -> T:
        reader = self._source.kafkaOffsetReader()
        # Spark's client is missing with `useDeprecatedOffsetFetching`, and is closed when the query ends.
        with suppress(Py4JError):
            if (admin := reader._admin()) is not None:
                return ask(admin)
        strategy = reader.getClass().getDeclaredField("consumerStrategy")
        strategy.setAccessible(True)
        admin = strategy.get(reader).createAdmin(reader.driverKafkaParams())
        try:
            return ask(admin)
        finally:
            admin.close(java_class(self._spark, "java.time.Duration").ZERO)

    def _hidden_ends(self, admin: Any, latest: Mapping[Partition, int]) -> dict[Partition, int]:
        longer = {key: end for key, end in self._high_watermarks(admin, latest).items() if end > latest[key]}
        if not longer:
            return {}
        options = self._class("clients.admin.DescribeProducersOptions")().timeoutMs(_TIMEOUT_MS)
        try:
            described = admin.describeProducers([self._java_partitions[key] for key in longer], options).all().get()
        except Py4JError:  # such as Kafka before 2.8
            return longer
        producers = {key: described.get(self._java_partitions[key]).activeProducers() for key in longer}
        return {key: end for key, end in longer.items() if _has_transactional(producers[key])}

    def _high_watermarks(self, admin: Any, latest: Mapping[Partition, int]) -> dict[Partition, int]:
        if self._request is None or latest.keys() != self._java_partitions.keys():
            new_partition, spec = self._class("common.TopicPartition"), self._class("clients.admin.OffsetSpec").latest()
            partitions = {key: new_partition(*key) for key in latest}
            request = java_class(self._spark, "java.util.HashMap")(dict.fromkeys(partitions.values(), spec))
            self._java_partitions, self._request = partitions, request
        options = self._class("clients.admin.ListOffsetsOptions")().timeoutMs(_TIMEOUT_MS)  # reads uncommitted
        found = admin.listOffsets(self._request, options).all().get()
        return {key: found.get(partition).offset() for key, partition in self._java_partitions.items()}

    def _class(self, name: str) -> Any:
        return java_class(self._spark, f"org.apache.kafka.{name}")


def _has_transactional(producers: Any) -> bool:
    return bool(producers.toString().count(_PLAIN_PRODUCER) < producers.size())
