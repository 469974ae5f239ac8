"""`Peek`: looks at the records that a reader would get next, without reading them for it."""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import Any

from sardonyx.kafka import clients
from sardonyx.kafka.clients import Consumer, KafkaError, KafkaException, TopicPartition
from sardonyx.kafka.records import Received

__all__ = ["Peek"]

RECORDS = 100
"""Most records of a partition."""
TIMEOUT_S = 10.0

_SMALL_FETCHES = {
    "enable_partition_eof": True,
    "auto_offset_reset": "earliest",
    "fetch_wait_max_ms": 10,
    "fetch_message_max_bytes": 64 * 1024,  # a larger record comes all the same
    "queued_min_messages": 1,
}


class Peek:
    """For one cluster; it connects when it is first used, and commits nothing. Not thread-safe."""

    def __init__(self, cluster: Mapping[str, Any], group: str) -> None:
        self._cluster, self._group = cluster, group
        self._readers: dict[str, Consumer] = {}
        """By isolation level."""

    def records(self, topic: str, offsets: Mapping[int, int]) -> tuple[list[Received], list[Received]]:
        """The first committed records of each partition from its offset on, and the first hidden records.

        The hidden ones are from the partitions that have no committed record before an open transaction. They lie
        between the last stable offset and the high watermark, and may yet be aborted. Raises `KafkaException`.
        """
        committed, blocked = self._read("read_committed", topic, offsets)
        return committed, self._read("read_uncommitted", topic, blocked)[0] if blocked else []

    def _read(self, level: str, topic: str, offsets: Mapping[int, int]) -> tuple[list[Received], dict[int, int]]:
        """The first records, and the offsets where the partitions without any end before their high watermarks."""
        if level not in self._readers:
            self._readers[level] = clients.consumer(self._cluster, self._group, isolation_level=level, **_SMALL_FETCHES)
        reader, blocked = self._readers[level], {}
        waiting, deadline = dict(offsets), time.monotonic() + TIMEOUT_S
        found: dict[int, list[Received]] = {number: [] for number in offsets}
        try:
            while waiting:
                reader.assign([TopicPartition(topic, number, offset) for number, offset in waiting.items()])
                for message in _next_messages(reader, topic, deadline):
                    _, number, offset = clients.place_of(message)
                    waiting.pop(number, None)
                    if message.error() is None and len(found[number]) < RECORDS:
                        found[number].append(clients.received(message))
                    elif not found[number] and offset < _high_watermark(reader, topic, number):
                        blocked[number] = offset
        finally:
            reader.unassign()
        return [record for records in found.values() for record in records], blocked

    def close(self) -> None:
        """Release the consumers."""
        for reader in self._readers.values():
            reader.close()


def _high_watermark(reader: Consumer, topic: str, partition: int) -> int:
    """As of the last fetch. Unlike the queried end, the cached one includes open transactions."""
    return reader.get_watermark_offsets(TopicPartition(topic, partition), cached=True)[1]


def _next_messages(reader: Consumer, topic: str, deadline: float) -> list[clients.Message]:
    """At least one record or partition EOF."""
    messages: list[clients.Message] = []
    while not messages:
        if (first := reader.poll(max(0.0, deadline - time.monotonic()))) is None:
            raise KafkaException(KafkaError(KafkaError._TIMED_OUT, f"timed out reading {topic}"))
        for message in (first, *reader.consume(10_000, 0)):
            if (error := message.error()) is None or error.code() == KafkaError._PARTITION_EOF:
                messages.append(message)
            elif error.code() != KafkaError.GROUP_AUTHORIZATION_FAILED:  # reading needs no group coordinator
                raise KafkaException(error)
    return messages
