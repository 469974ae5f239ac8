"""Guards the committed offsets of a site on Spark, which is no member of the site's consumer group.

Kafka neither keeps others from committing in between, nor keeps the offsets: it drops them `offsets.retention.minutes`
after the group's last member left, however recent they are, and each one that long after its last commit.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from sardonyx.kafka.clients import Consumer, TopicPartition, committed

__all__ = ["GroupOffsets"]

_Offsets = dict[tuple[str, int], tuple[int, str]]


class GroupOffsets:
    """The offsets that a group should have if nobody else commits. Not thread-safe."""

    def __init__(self, reader: Consumer, partitions: Mapping[str, Iterable[int]]) -> None:
        """Read those of these partitions by topic, through a consumer of the group. Raises `KafkaException`."""
        self._reader = reader
        self._known = self._fetch(partitions)

    def have_changed(self, places: Iterable[TopicPartition]) -> bool:
        """Whether somebody else has committed for one of these partitions. Raises `KafkaException`."""
        partitions: dict[str, list[int]] = {}
        for place in places:
            partitions.setdefault(place.topic, []).append(place.partition)
        return not self._fetch(partitions).items() <= self._known.items()

    def accept(self, places: Iterable[TopicPartition]) -> None:
        """Record a commit of our own."""
        self._known |= _by_partition(places)

    def _fetch(self, partitions: Mapping[str, Iterable[int]]) -> _Offsets:
        found = (committed(self._reader, topic, numbers) for topic, numbers in partitions.items())
        return _by_partition(place for places in found for place in places.values() if place.offset >= 0)


def _by_partition(places: Iterable[TopicPartition]) -> _Offsets:
    return {(place.topic, place.partition): (place.offset, place.metadata or "") for place in places}
