"""`Queues`: the topics between the stages of a site, `shard.N` and `verdicts`, as any process can see them."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from sardonyx.kafka import clients
from sardonyx.kafka.clients import KafkaException, TopicPartition
from sardonyx.kafka.group_offsets import GroupOffsets
from sardonyx.kafka.records import Received
from sardonyx.routing.kafka.settings import SiteSettings

__all__ = ["Position", "Queues", "runs_on"]


@dataclass(frozen=True, slots=True)
class Position:
    """What the group of a stage has committed for one partition."""

    offset: int | None = None
    counts: Counter[str] = field(default_factory=Counter)
    """The records written so far, by topic."""
    replay: int | None = None
    """The offset from which the stage restores its state."""
    topic_id: str = ""

    @classmethod
    def of(cls, place: TopicPartition) -> Position:
        """From a committed offset, also one that Kafka's own tools have set."""
        if place.offset < 0:
            return cls()
        said = json.loads(place.metadata) if place.metadata and place.metadata.startswith("{") else {}
        return cls(place.offset, Counter(said.get("counts", {})), said.get("replay"), said.get("topic", ""))

    def place(self, topic: str, partition: int) -> TopicPartition:
        """The offset to commit."""
        assert self.offset is not None
        metadata = json.dumps({"topic": self.topic_id, "counts": self.counts, "replay": self.replay})
        return TopicPartition(topic, partition, self.offset, metadata)


def runs_on(queue: str) -> str:
    """The command whose workers read a queue.

    >>> runs_on("shard.3"), runs_on("verdicts")
    ('`sardonyx route run FILE --shard 3`', '`sardonyx route run FILE --shard 0`')
    """
    return f"`sardonyx route run FILE --shard {queue.partition('.')[2] or 0}`"


class Queues:
    """Methods raise `KafkaException`. Not thread-safe; close it."""

    def __init__(self, settings: SiteSettings) -> None:
        self._settings = settings
        self._admin = clients.admin(settings.cluster())
        self._offsets = GroupOffsets(settings.cluster())
        self._reader = clients.reader(settings.cluster(), settings.group)

    def close(self) -> None:
        """Leave Kafka."""
        self._offsets.close()
        self._reader.close()

    def partition_counts(self) -> dict[str, int]:
        """The partition count of each queue that exists, also of those that the settings no longer name."""
        there = self._admin.list_topics(timeout=clients.WAIT_S).topics
        pattern = re.escape(self._settings.topic("\0")).replace("\0", r"(shard\.\d+|verdicts)")
        found = {match[1]: len(there[topic].partitions) for topic in there if (match := re.fullmatch(pattern, topic))}
        return dict(sorted(found.items(), key=lambda item: (item[0] == "verdicts", len(item[0]), item[0])))

    def positions(self, queue: str, partitions: Iterable[int] | None = None) -> dict[int, Position]:
        """By partition (default: all); does not wait for open transactions."""
        group, topic = self._settings.stage_group(queue), self._settings.topic(queue)
        return {number: Position.of(place) for number, place in self._offsets.read(group, topic, partitions).items()}

    def denied(self, queue: str) -> str | None:
        """Which ACL the group of a queue lacks, if it does."""
        try:
            self.positions(queue)
        except KafkaException as error:
            if error.args[0].code() not in clients.DENIED:
                raise
            if error.args[0].code() == clients.KafkaError.GROUP_AUTHORIZATION_FAILED:
                return f"the groups with the prefix {self._settings.stage_group('')} need the ACL Read"
        return None

    def is_used(self, queue: str, count: int) -> bool:
        """Whether it holds any record, read or not."""
        ends = self.high_watermarks(queue, count)
        return any(self._watermarks(queue, partition)[0] < end for partition, end in ends.items())

    def head(self, queue: str, partition: int) -> Received | None:
        """The first record of a partition whose results are not committed."""
        return next(self._unread(queue, partition, self.positions(queue, [partition]).get(partition))[1], None)

    def waiting(self, queue: str, count: int) -> int:
        """The lag in offsets, which include transaction markers; 0 exactly if no record waits."""
        positions = self.positions(queue, range(count))
        unread = (self._unread(queue, partition, positions.get(partition)) for partition in range(count))
        return sum(lag for lag, records in unread if next(records, None) is not None)

    def is_drained(self, queue: str, count: int) -> bool:
        """Whether nothing waits, not even in a transaction that is open, or committed and not yet visible."""
        ends = self.high_watermarks(queue, count)
        is_stable = all(end <= self._watermarks(queue, partition)[1] for partition, end in ends.items())
        return is_stable and not self.waiting(queue, count)

    def has_passed(self, queue: str, ends: Mapping[int, int]) -> bool:
        """Whether the results of all records before some `high_watermarks` are committed."""
        positions = self.positions(queue, ends) if any(ends.values()) else {}
        for partition, end in ends.items():
            position = positions.get(partition, Position())
            if (position.offset or 0) >= end:
                continue
            # Only markers of transactions may be left, or records that retention has deleted.
            if self._watermarks(queue, partition)[1] < end:
                return False
            if (head := next(self._unread(queue, partition, position)[1], None)) is not None and head.offset < end:
                return False
        return True

    def high_watermarks(self, queue: str, count: int) -> dict[int, int]:
        """By partition, the offset after all that was written, also in open transactions."""
        return clients.high_watermarks(self._admin, self._settings.topic(queue), range(count))

    def has_workers(self, queue: str) -> bool:
        """Whether its group has members; true also if Kafka does not say."""
        return clients.group_members(self._settings.cluster(), self._settings.stage_group(queue)) != []

    def _unread(self, queue: str, partition: int, position: Position | None) -> tuple[int, Iterator[Received]]:
        oldest, end = self._watermarks(queue, partition)
        start = max(oldest, (position and position.offset) or 0)
        return end - start, self._read(queue, partition, start) if start < end else iter(())

    def _read(self, queue: str, partition: int, start: int) -> Iterator[Received]:
        topic = self._settings.topic(queue)
        try:
            yield from map(clients.received, clients.read_on(self._reader, topic, partition, start))
        finally:
            self._reader.unassign()

    def _watermarks(self, queue: str, partition: int) -> tuple[int, int]:
        """The oldest offset, and the last stable one."""
        place = TopicPartition(self._settings.topic(queue), partition)
        return self._reader.get_watermark_offsets(place, clients.WAIT_S)
