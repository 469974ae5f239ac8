"""`Reader`: reads all partitions of a topic, and commits offsets when told to."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from datetime import UTC, datetime

from sardonyx.errors import SettingsError
from sardonyx.kafka import clients
from sardonyx.kafka.clients import LOG, KafkaError, KafkaException, TopicPartition
from sardonyx.kafka.connection import CHECK_SECONDS, Connection, Topic
from sardonyx.kafka.high_watermarks import HighWatermarks
from sardonyx.kafka.records import Received
from sardonyx.model import from_microseconds, to_microseconds

__all__ = ["Reader"]

_RECORDS = 500
_BYTES = 16 * 1024 * 1024
_POLL_SECONDS = 0.2
_LEADER_SECONDS = 2.0
_RENEW_SECONDS = 3600.0
"""Kafka expires the offsets of a group without members, unless they are committed again."""
_NO_TOPIC_ID = "A" * 22
"""The id of every topic of a broker without topic ids, such as Kafka before 2.8."""


class Reader:
    """Its methods block, belong to the thread of its connection, and raise `KafkaException`.

    It does not join its group: one process serves a store, and a successor need not wait for a session timeout.
    """

    def __init__(
        self, connection: Connection, topic: str, group: str, now: Callable[[], datetime] = lambda: datetime.now(UTC)
    ) -> None:
        self._connection, self._name, self._group, self._now = connection, topic, group, now
        self._consumer: clients.Consumer | None = None
        self._topic = Topic("", 0)
        self._offsets: dict[int, int] = {}
        """By partition, the offset after the records that `take` has returned, and after commit markers."""
        self._committed: dict[int, int] = {}
        self._checked_at = self._committed_at = 0.0
        self._at_end: set[int] = set()
        """The partitions whose last event was their end."""
        self._ends = HighWatermarks[int]()
        self.completed_until: datetime | None = None
        """All records that Kafka had acknowledged at this time are read. None unless the last `take` has moved it."""
        self.caught_up_partitions: list[int] = []
        """The partitions that the last `take` has read up to the high watermarks that they had during that call."""
        self.has_long_transaction = False
        """Whether an open transaction hides records that are older than `LONG_TRANSACTION_SECONDS`."""
        self.has_lost = False
        """Whether records were deleted before they were read, or with their topic. The caller resets it."""

    @property
    def position(self) -> tuple[str, dict[int, int]]:
        """The topic's id, and the offsets that `commit` would commit. Any thread may ask between two calls."""
        return self._topic.topic_id, dict(self._offsets)

    def open(
        self, skips_history: bool = False, stored: Mapping[str, Mapping[int, int]] | None = None,
        ignores_committed: bool = False,
    ) -> None:  # fmt: skip
        """Go to the committed offsets; without any, to the oldest record, or to the end if it `skips_history`.

        `stored` has, by topic id, the offsets up to which the caller has the records. They replace committed offsets
        that are missing or further ahead, except those that an operator has set with Kafka's tools. If it
        `ignores_committed`, they replace all: another reader may have got further than it has committed.
        """
        self.close()
        name, topic = self._name, self._connection.describe(self._name)
        # By default, librdkafka hands out a record that was damaged on the broker's disk.
        config = {"check.crcs": True, **self._connection.cluster.config}
        self._consumer = consumer = clients.consumer(config, self._group, enable_partition_eof=True)
        places = consumer.committed(
            [TopicPartition(name, number) for number in range(topic.partitions)], clients.WAIT_S
        )
        if error := next((each.error for each in places if each.error), None):
            raise KafkaException(error)
        if stored and topic.topic_id not in stored:
            LOG.warning("the topic %s was re-created; records of the former one that were unread are lost", name)
            self.has_lost = True
        if ignores_committed and stored:
            known = dict(stored.get(topic.topic_id, {}))
        else:
            known = self._starts(places, topic.topic_id, stored or {})
        if skips_history and not known:
            known = {each.partition: consumer.get_watermark_offsets(each, clients.WAIT_S)[1] for each in places}
        positions = {each.partition: known.get(each.partition) for each in places}
        starts = clients.resume(consumer, name, positions, cluster=config)
        self.has_lost |= any(positions[each.partition] not in (None, each.offset) for each in starts)
        self._topic, self._checked_at = topic, time.monotonic()
        self._at_end, self._ends = set(), HighWatermarks()
        self._offsets, self._committed = {each.partition: each.offset for each in starts}, {}
        self.commit()  # fails before anything is read if the group is another application's
        consumer.assign(starts)

    def _starts(
        self, committed: list[TopicPartition], topic_id: str, stored: Mapping[str, Mapping[int, int]]
    ) -> dict[int, int]:
        own = stored.get(topic_id, {})
        # Where topics have no ids, missing committed offsets are the only sign that the topic was re-created.
        starts = dict(own) if topic_id != _NO_TOPIC_ID else {}
        # The metadata names the topic's id, except in offsets that somebody else has set.
        valid = [each for each in committed if each.offset >= 0 and (each.metadata or topic_id) == topic_id]
        for each in valid:
            # A restored store has nothing of a partition or topic that is newer than its backup.
            saved = own.get(each.partition, 0 if stored else each.offset)
            starts[each.partition] = min(saved, each.offset) if each.metadata else each.offset
            if starts[each.partition] < each.offset:
                LOG.warning(
                    "%s, partition %d: the store lacks the records from offset %d on, as after a restore; reading "
                    "them again", self._name, each.partition, saved,
                )  # fmt: skip
        return starts

    def take(self) -> list[Received]:
        """The next committed records; none if none arrives soon."""
        self.completed_until, self.caught_up_partitions, ends = None, [], {}
        if time.monotonic() - self._checked_at > CHECK_SECONDS:
            if self._connection.describe(self._name) != self._topic:
                self.open(stored=dict([self.position]))
            ends = self._sample_ends()
            self._checked_at = time.monotonic()
        assert self._consumer is not None
        records: list[Received] = []
        size, offsets = 0, {}
        while len(records) < _RECORDS and size < _BYTES:
            message = self._consumer.poll(0 if records else _POLL_SECONDS)
            if message is None:
                break
            if (error := message.error()) is None:
                records.append(record := clients.received(message))
                size += len(record.value or b"")
            elif error.code() != KafkaError._PARTITION_EOF:
                raise KafkaException(error)
            _, partition, offset = clients.place_of(message)
            offsets[partition] = offset + 1 if error is None else offset
            (self._at_end.discard if error is None else self._at_end.add)(partition)
        self._offsets |= offsets
        if self._ends.samples or ends:
            self._note_progress(ends)
        self.has_long_transaction = bool(self._at_end & self._ends.overdue(self._offsets, to_microseconds(self._now())))
        return records

    def _sample_ends(self) -> dict[int, int]:
        """The high watermarks. A partition whose leader is away brings no records, so a sample needs all leaders."""
        now_us = to_microseconds(self._now())
        ends = self._connection.high_watermarks(self._name, self._topic.partitions, _LEADER_SECONDS)
        if len(ends) == self._topic.partitions:
            self._ends.add(now_us, ends)
        return ends

    def _note_progress(self, current_ends: Mapping[int, int]) -> None:
        assert self._consumer is not None
        # A steady flow of aborted transactions brings neither a record nor an EOF, but its markers move the position.
        for place in self._consumer.position([TopicPartition(self._name, number) for number in self._offsets]):
            self._offsets[place.partition] = max(self._offsets[place.partition], place.offset)
        if (reached_us := self._ends.reached(self._offsets)) is not None:
            self.completed_until = from_microseconds(reached_us)
        self.caught_up_partitions = [number for number, end in current_ends.items() if end <= self._offsets[number]]

    def commit(self) -> None:
        """Commit all that `take` has returned. Raises `SettingsError` if the group has members."""
        if self._offsets == self._committed and time.monotonic() - self._committed_at < _RENEW_SECONDS:
            return
        assert self._consumer is not None
        places = [TopicPartition(self._name, *each, self._topic.topic_id) for each in self._offsets.items()]
        try:
            for place in self._consumer.commit(offsets=places, asynchronous=False):
                if place.error:
                    raise KafkaException(place.error)
        except KafkaException as failure:
            if failure.args[0].code() == KafkaError.UNKNOWN_MEMBER_ID:
                raise SettingsError(f"another application uses the group {self._group}; set another `group`") from None
            raise
        self._committed, self._committed_at = dict(self._offsets), time.monotonic()

    def close(self) -> None:
        """Disconnect, without committing."""
        consumer, self._consumer = self._consumer, None
        if consumer is not None:
            consumer.close()
