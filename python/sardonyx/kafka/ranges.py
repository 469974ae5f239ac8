"""Reading a topic in ranges of offsets: one process finds the ranges, and others read one each."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager
from typing import NamedTuple

from sardonyx.kafka import clients
from sardonyx.kafka.clients import KafkaError, KafkaException, TopicPartition
from sardonyx.kafka.cluster import Cluster
from sardonyx.kafka.completion import Completion, group_of
from sardonyx.kafka.connection import CHECK_SECONDS, Connection
from sardonyx.kafka.records import Received

__all__ = ["Extent", "Probe", "Range", "borrowed_range_reader", "read_range"]

_EARLIEST, _LATEST = -2, -1
"""The timestamps that ask Kafka for the start and for the end of a partition."""
_RECORDS = 500
_BYTES = 16 * 1024 * 1024
_POLL_SECONDS = 0.2
_RENEW_SECONDS = 3600.0
"""Kafka expires the offsets of a group without members, unless they are committed again."""


class Range(NamedTuple):
    """The records of a partition from `start` up to, but not including, `end`."""

    partition: int
    start: int
    end: int


class Extent(NamedTuple):
    """The committed records that a topic has."""

    topic_id: str
    ranges: list[Range]
    high_watermarks: dict[int, int]
    """By partition. They are read first, so a range ends before its high watermark only at an open transaction."""


class Probe:
    """Asks for the extent of a topic. For one thread; the methods block, and raise `KafkaException`."""

    def __init__(self, cluster: Cluster, topic: str, group: str) -> None:
        self._connection, self._topic = Connection(cluster), topic
        self._consumer = clients.consumer(cluster.config, group)
        self._committed: Mapping[int, int] = {}
        self._committed_at = 0.0

    def extent(self) -> Extent:
        """What the topic has now. Every partition's leader must answer."""
        topic = self._connection.describe(self._topic)
        high_watermarks = self._connection.high_watermarks(self._topic, topic.partitions, CHECK_SECONDS)
        starts, ends = (self._offsets(topic.partitions, each) for each in (_EARLIEST, _LATEST))
        if silent := ends.keys() - high_watermarks.keys():
            raise KafkaException(_no_leader(min(silent)))
        ranges = [Range(number, starts[number], ends[number]) for number in sorted(ends)]
        return Extent(topic.topic_id, ranges, high_watermarks)

    def _offsets(self, partitions: int, timestamp: int) -> dict[int, int]:
        asked = [TopicPartition(self._topic, number, timestamp) for number in range(partitions)]
        found = self._consumer.offsets_for_times(asked, CHECK_SECONDS)
        for each in found:
            if each.error or each.offset < 0:
                raise KafkaException(each.error or _no_leader(each.partition))
        return {each.partition: each.offset for each in found}

    def has_prefilter(self) -> bool:
        """After `extent`: whether a prefilter reports its progress on the topic. False without the ACL to see that."""
        try:
            place = self._connection.committed(group_of(self._topic), self._topic, 0)
        except KafkaException as failure:
            if failure.args[0].code() in clients.DENIED:
                return False
            raise
        return place is not None and Completion.of(place.offset, place.metadata) is not None

    def resume(self, extent: Extent, offsets: Mapping[int, int]) -> dict[int, int]:
        """Where each partition goes on: at its offset, or at its oldest record if it lacks that offset."""
        if all(each.start <= offsets.get(each.partition, -1) <= each.end for each in extent.ranges):
            return {each.partition: offsets[each.partition] for each in extent.ranges}
        positions = {each.partition: offsets.get(each.partition) for each in extent.ranges}
        starts = clients.resume(self._consumer, self._topic, positions, cluster=self._connection.cluster.config)
        return {each.partition: each.offset for each in starts}

    def commit(self, topic_id: str, offsets: Mapping[int, int]) -> None:
        """Commit offsets to the group as `Reader` does, for Kafka's own tools."""
        if offsets != self._committed or time.monotonic() - self._committed_at >= _RENEW_SECONDS:
            places = [TopicPartition(self._topic, *each, topic_id) for each in offsets.items()]
            self._consumer.commit(offsets=places, asynchronous=False)
            self._committed, self._committed_at = offsets, time.monotonic()

    def close(self) -> None:
        """Disconnect."""
        self._connection.end()
        self._consumer.close()


def _no_leader(partition: int) -> KafkaError:
    return KafkaError(KafkaError.LEADER_NOT_AVAILABLE, f"the leader of partition {partition} does not say its offsets")


def borrowed_range_reader(cluster: Cluster, group: str, topic: str) -> AbstractContextManager[clients.Consumer]:
    """A `clients.borrowed_reader` for `read_range`. It does not join the group."""
    # By default, librdkafka hands out a record that was damaged on the broker's disk.
    return clients.borrowed_reader({"check.crcs": True, **cluster.config}, group, topic)


def read_range(consumer: clients.Consumer, topic: str, wanted: Range) -> Iterator[tuple[list[Received], int]]:
    """The records of a range in bounded portions, each with the offset after it. The last offset is the range's end.

    Raises `KafkaException`, also for deleted records, and after `clients.WAIT_S` without a record.
    """
    consumer.assign([TopicPartition(topic, wanted.partition, wanted.start)])
    records: list[Received] = []
    position, size, heard_at = wanted.start, 0, time.monotonic()
    while position < wanted.end:
        if len(records) >= _RECORDS or size >= _BYTES:
            yield records, position
            records, size, heard_at = [], 0, time.monotonic()
        if (message := consumer.poll(_POLL_SECONDS)) is None:
            if time.monotonic() - heard_at > clients.WAIT_S:
                raise KafkaException(KafkaError(KafkaError._TIMED_OUT, f"timed out reading {topic}"))
        elif (error := message.error()) is None:
            if (record := clients.received(message)).offset < wanted.end:
                records.append(record)
            position, size, heard_at = record.offset + 1, size + len(record.value or b""), time.monotonic()
        elif error.code() == KafkaError._PARTITION_EOF:  # commit markers and aborted records are not handed out
            position = max(position, clients.place_of(message)[2])
        else:
            raise KafkaException(error)
    yield records, wanted.end
