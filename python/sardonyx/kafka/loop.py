"""`TransactionalLoop`: Kafka's consume-transform-produce loop, for one member of a consumer group.

The group's generation keeps a member that has lost its partitions from committing anything. After any error of Kafka,
the member starts over with a new consumer, from the committed offsets.
"""

from __future__ import annotations

import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, closing
from typing import Any

from sardonyx.errors import SettingsError
from sardonyx.kafka import clients
from sardonyx.kafka.clients import LOG, Consumer, KafkaError, KafkaException, Message, TopicPartition
from sardonyx.kafka.records import Received

__all__ = ["IDLE_S", "Ends", "TransactionalLoop", "check_fenced", "next_size"]

IDLE_S = 1.0
"""After so long without records, offsets move past transaction markers, whose deletion would look like a loss."""
AT_ONCE = 1_000
"""Most input records of a transaction."""
AT_ONCE_RECORDS = 100_000
"""About so many output records come of them, at most."""


class TransactionalLoop(ABC):
    """Polls, follows rebalances, sizes transactions and recovers from errors. For one thread."""

    consumer: Consumer
    """The member of the group; a new one after each error."""
    ends: Ends
    """How far `consumer` has read."""

    def __init__(self, name: str, cluster: Mapping[str, Any], group: str, topics: Sequence[str]) -> None:
        """`name` stands for the member in messages."""
        self._name, self._cluster, self._group, self._topics = name, cluster, group, list(topics)
        self.batch_size = 1
        """How many records the next transaction should take: fewer where each has many results."""
        self._assignment: list[TopicPartition] | None = None
        """What the group has given to this member since it last looked; None if nothing has changed."""
        self._flush_at = 0.0

    @abstractmethod
    def session(self) -> AbstractContextManager[object]:
        """What a member holds from before it joins the group until it has left."""

    @abstractmethod
    def poll_seconds(self) -> float:
        """How long the next poll waits for a record."""

    @abstractmethod
    def resume(self, partitions: list[TopicPartition]) -> None:
        """Abort what former owners of these partitions left open, and assign them at the committed offsets."""

    def revoked(self) -> None:  # noqa: B027  optional
        """What was read and is not committed belongs to others now. Called from within a poll."""

    def leaving(self) -> None:  # noqa: B027  optional
        """Called after the last commit, while the member still has its partitions."""

    @abstractmethod
    def batch(self, polled: list[Received]) -> list[Received]:
        """The input of the next transaction, given what the consumer has returned."""

    @abstractmethod
    def commit(self, batch: list[Received]) -> int:
        """Write the output of a batch with the offsets, in one transaction; returns the number of output records.

        Without input it is called every `IDLE_S`, and before the member leaves.
        """

    @abstractmethod
    def tend(self, is_idle: bool) -> None:
        """Called between transactions, after each poll; `is_idle` if that has returned nothing."""

    def run(self, stop: threading.Event) -> None:
        """Work until `stop` is set. Raises `SettingsError`, and whatever the methods raise but `KafkaException`."""
        while not stop.is_set():
            try:
                with self.session(), closing(self._join()):
                    while not stop.is_set():
                        self.step()
                    self.commit([])
                    self.leaving()
            except KafkaException as error:
                check_fenced(self._name, error.args[0])
                LOG.warning("%s: %s; rejoining the consumer group", self._name, error.args[0].str())
                stop.wait(clients.AGAIN_S)

    def step(self) -> None:
        """Poll once, and commit what comes of it. Raises `KafkaException`."""
        first = self.consumer.poll(self.poll_seconds())
        messages = [] if first is None else [first, *self.consumer.consume(self.batch_size, 0)]
        if self._assignment is not None:
            for message in messages:
                if (error := message.error()) is not None and error.code() == KafkaError._FATAL:
                    raise KafkaException(error)
            partitions, self._assignment = self._assignment, None
            self.ends.forget()
            self.resume(partitions)
            return
        batch = self.batch(self.ends.records(messages))
        if batch or time.monotonic() >= self._flush_at:
            self._flush_at = time.monotonic() + IDLE_S
            written = self.commit(batch)
            if batch:
                self.batch_size = next_size(len(batch), written)
        self.tend(first is None)

    def _join(self) -> Consumer:
        self.consumer = clients.consumer(self._cluster, self._group, enable_partition_eof=True)
        self.ends, self.batch_size, self._assignment = Ends(self.consumer), 1, []
        self.consumer.subscribe(self._topics, on_assign=self._on_assign, on_revoke=self._on_revoke)
        return self.consumer

    def _on_assign(self, consumer: Consumer, partitions: list[TopicPartition]) -> None:
        """Read nothing yet: the call that tells of this may return what came before it, too."""
        consumer.assign([])
        self._assignment = partitions

    def _on_revoke(self, *_: object) -> None:
        self._assignment = []
        self.revoked()


class Ends:
    """How far a consumer has read its partitions, and how much is left as far as it knows."""

    def __init__(self, reader: Consumer) -> None:
        self._reader = reader
        self._reached: dict[tuple[str, int], int] = {}
        self.uncommitted: dict[int, int] = {}
        """The next offset of each partition that has advanced; whoever commits them clears it."""

    def forget(self) -> None:
        """Begin anew with other partitions."""
        self._reached.clear()
        self.uncommitted.clear()

    def records(self, messages: Iterable[Message], neighbour: str | None = None) -> list[Received]:
        """The records among messages, which came over the link from `neighbour`.

        Others say that there is nothing more for now. Raises `KafkaException` for an error, also if what was to be read
        next is gone: then everything has to be looked up again, which says so.
        """
        found = []
        for message in messages:
            error = message.error()
            if error is not None and error.code() != KafkaError._PARTITION_EOF:
                raise KafkaException(error)
            topic, partition, offset = clients.place_of(message)
            # The ends of transactions count as offsets and are no records.
            self._reached[topic, partition] = self.uncommitted[partition] = offset + 1 if error is None else offset
            if error is None:
                found.append(clients.received(message, neighbour))
        return found

    def lag(self) -> int:
        """How many records wait."""
        waiting = 0
        for (topic, partition), reached in self._reached.items():
            _, end = self._reader.get_watermark_offsets(TopicPartition(topic, partition), cached=True)
            waiting += max(0, end - reached)
        return waiting


def next_size(before: int, records: int) -> int:
    """How many records to take at once after `before` of them led to so many records, all of which are in memory."""
    return max(1, min(AT_ONCE_RECORDS * before // max(records, 1), 10 * before, AT_ONCE))


def check_fenced(name: str, error: KafkaError) -> None:
    """Raise `SettingsError` if another worker has taken this one's place: joining again would fence that in turn."""
    # A consumer reports it as a fatal error, with the cause in its text only.
    if error.code() == KafkaError.FENCED_INSTANCE_ID or KafkaError(KafkaError.FENCED_INSTANCE_ID).str() in error.str():
        raise SettingsError(
            f"another worker of {name} has joined with the same group.instance.id: give each worker its own, for "
            "example `group.instance.id: ${WORKER_ID}`"
        )
