"""Reads and commits the offsets of consumer groups, without joining them or waiting for open transactions.

The admin client's call for reading them crashes the process when the group's coordinator moves
(https://github.com/confluentinc/librdkafka/issues/5040), so a consumer asks instead. A consumer serves only one group,
and each shard reads the groups of all other shards, so the callers in a process share one consumer for each group.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Iterable, Iterator, Mapping
from contextlib import closing, contextmanager
from operator import methodcaller
from typing import Any

from sardonyx.kafka import clients, oauth
from sardonyx.kafka.clients import Consumer, KafkaError, KafkaException, TopicPartition
from sardonyx.kafka.idle_clients import IdleClients

__all__ = ["GroupOffsets", "group_offsets"]

_CONSUMERS: IdleClients[Consumer] = IdleClients(methodcaller("close"), idle_seconds=120.0)
_OAUTH_CONSUMERS: IdleClients[Consumer] = IdleClients(methodcaller("close"))
_LOCKS: dict[tuple[int, str, str], threading.Lock] = {}
"""By process, servers and group. Concurrent callers take turns instead of each starting a consumer."""


class GroupOffsets:
    """Reads the offsets of any groups of a cluster. Not thread-safe; close it."""

    def __init__(self, cluster: Mapping[str, Any], wait_s: float | None = None) -> None:
        """`wait_s` is the timeout of each request, by default `WAIT_S`."""
        # Settings such as `group.protocol` concern only members.
        self._cluster = {name: value for name, value in cluster.items() if not name.startswith("group.")}
        self._wait_s = wait_s or clients.WAIT_S
        self._idle = _OAUTH_CONSUMERS if oauth.uses_oauth(cluster) else _CONSUMERS
        self._groups: set[str] = set()

    def read(self, group: str, topic: str, partitions: Iterable[int] | None = None) -> dict[int, TopicPartition]:
        """The offset and metadata of each given partition (default: all) for which the group has committed.

        A missing topic or group has none. Raises `KafkaException`, with a code in `DENIED` if an ACL is missing.
        """
        try:
            with self._consumer(group) as consumer:
                numbers = clients.partitions(consumer, topic, self._wait_s) if partitions is None else partitions
                places = clients.committed(consumer, topic, numbers, self._wait_s)
        except KafkaException as error:
            if error.args[0].code() not in (KafkaError.UNKNOWN_TOPIC_OR_PART, KafkaError.GROUP_ID_NOT_FOUND):
                raise
            return {}
        return {number: place for number, place in places.items() if place.offset >= 0}

    def commit(self, group: str, places: list[TopicPartition]) -> None:
        """Commit for a group without members, in the background. Failures are only logged.

        The consumer outlives `close`, until it is idle or the process exits.
        """
        key = {**self._cluster, "group.id": group, "commits": True}  # not for `read`, since no ACL was checked
        if (consumer := self._idle.take(key)) is None:
            consumer = clients.consumer(self._cluster, group)
        try:
            _drain_errors(consumer)
            consumer.commit(offsets=places, asynchronous=True)
        finally:
            self._idle.keep(key, consumer)

    def close(self) -> None:
        """Close the idle consumers of the groups that were read. OAuth consumers are kept for their tokens."""
        while self._groups:
            if (consumer := _CONSUMERS.take({**self._cluster, "group.id": self._groups.pop()})) is not None:
                consumer.close()

    @contextmanager
    def _consumer(self, group: str) -> Iterator[Consumer]:
        settings = {**self._cluster, "group.id": group}
        lock = _LOCKS.setdefault((os.getpid(), str(settings.get("bootstrap.servers")), group), threading.Lock())
        if not lock.acquire(timeout=self._wait_s):
            raise KafkaException(KafkaError(KafkaError._TIMED_OUT, f"timed out reading the offsets of {group}"))
        try:
            consumer = self._idle.take(settings)
            if consumer is not None and KafkaError.GROUP_AUTHORIZATION_FAILED in _drain_errors(consumer):
                consumer.close()
                consumer = None
            if consumer is None:
                self._check_acl(group)
                consumer = clients.consumer(self._cluster, group, isolation_level="read_uncommitted")
            self._groups.add(group)
            try:
                yield consumer
            finally:
                self._idle.keep(settings, consumer)
        finally:
            lock.release()

    def _check_acl(self, group: str) -> None:
        """Without the ACL Describe, a consumer finds no coordinator, and `committed` would only time out."""
        try:
            clients.describe_group(self._cluster, group, self._wait_s)
        except KafkaException as error:
            if error.args[0].code() in (KafkaError.GROUP_AUTHORIZATION_FAILED, KafkaError._TIMED_OUT):
                raise


def _drain_errors(consumer: Consumer) -> set[int]:
    """Empty the queue of a consumer that has no partitions, and return the codes of the errors in it."""
    codes = set()
    while (message := consumer.poll(0)) is not None:
        if (error := message.error()) is not None:
            codes.add(error.code())
    return codes


def group_offsets(cluster: Mapping[str, Any], group: str, topic: str) -> dict[int, int]:
    """The offsets of `GroupOffsets.read`, for a caller that asks once. Raises `KafkaException`. Thread-safe."""
    with closing(GroupOffsets(cluster)) as offsets:
        return {number: place.offset for number, place in offsets.read(group, topic).items()}
