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
        self._reader: Consumer | None = None

    def records(self, topic: str, offsets: Mapping[int, int]) -> list[Received]:
        """The first committed records of each partition that has any from its offset on. Raises `KafkaException`."""
        reader = self._reader = self._reader or clients.consumer(self._cluster, self._group, **_SMALL_FETCHES)
        waiting, deadline = dict(offsets), time.monotonic() + TIMEOUT_S
        found: dict[int, list[Received]] = {number: [] for number in offsets}
        try:
            while waiting:
                reader.assign([TopicPartition(topic, number, offset) for number, offset in waiting.items()])
                for message in _next_messages(reader, topic, deadline):
                    number = clients.place_of(message)[1]
                    waiting.pop(number, None)
                    if message.error() is None and len(found[number]) < RECORDS:
                        found[number].append(clients.received(message))
        finally:
            reader.unassign()
        return [record for records in found.values() for record in records]

    def close(self) -> None:
        """Release the consumer."""
        if self._reader is not None:
            self._reader.close()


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
