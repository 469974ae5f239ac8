"""`CatchUp`: notices when a consumer has read all that its topics held when it began."""

from __future__ import annotations

from collections.abc import Iterable

from sardonyx.kafka import clients
from sardonyx.kafka.clients import Consumer, Message, TopicPartition

__all__ = ["CatchUp"]


class CatchUp:
    """For topics with one partition. Not thread-safe.

    librdkafka reports a partition EOF only after a fetch that stayed empty for `fetch.wait.max.ms`, so never while
    records keep coming. Then the high watermark of an early fetch marks the end.
    """

    def __init__(self, reader: Consumer) -> None:
        self._reader = reader
        self._ends: dict[str, int] = {}

    def topics(self, messages: Iterable[Message]) -> set[str]:
        """The topics whose end is reached with the records among these messages. Does not block."""
        reached = set()
        for topic, partition, offset in (clients.place_of(one) for one in messages if one.error() is None):
            if topic not in self._ends:
                self._ends[topic] = self._reader.get_watermark_offsets(TopicPartition(topic, partition), cached=True)[1]
            if 0 <= self._ends[topic] <= offset + 1:
                reached.add(topic)
        return reached
