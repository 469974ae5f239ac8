"""What the administrator of the tests' Kafka does, and another application that uses it."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import Future
from contextlib import closing
from typing import Any

from confluent_kafka import (
    OFFSET_BEGINNING,
    OFFSET_END,
    Consumer,
    KafkaError,
    Message,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
)

from sardonyx.kafka.clients import committed
from tests.support.servers import kafka

PATIENCE_S = 240
"""How long to wait for what has to happen; a loaded machine takes its time."""

_UNUSED = iter(kafka.ACCOUNTS)


def until(holds: Callable[[], bool], what: str, patience_s: float = PATIENCE_S) -> None:
    """Wait for something that has to happen."""
    began = time.monotonic()
    while not holds():
        waited = time.monotonic() - began
        assert waited < patience_s, f"not in {patience_s} s: {what}"
        time.sleep(min(0.2, 0.01 + waited / 5))  # most conditions start a client of Kafka each time


def _results(futures: Mapping[Any, Future[Any]]) -> list[Any]:
    return [future.result(PATIENCE_S) for future in futures.values()]


class Administrator:
    """A superuser. Each method returns once the broker shows its effect."""

    def __init__(self, servers: str) -> None:
        self.cluster = {"bootstrap.servers": servers}
        self.client = AdminClient({**self.cluster, "log_level": 0})  # it may outlive the broker

    def new_user(self) -> dict[str, str]:
        """Client settings of a user who has no ACLs yet."""
        (address,) = re.findall(r"USERS://([^,]+)", self.config("1", "broker")["listeners"])
        login = {"sasl.mechanism": "PLAIN", "sasl.username": next(_UNUSED), "sasl.password": "s3cret"}
        return {"bootstrap.servers": address, "security.protocol": "SASL_PLAINTEXT", **login}

    def grant(self, acls: Iterable[AclBinding]) -> None:
        wanted = set(acls)
        _results(self.client.create_acls(list(wanted)))
        for principal in {acl.principal for acl in wanted}:
            own = AclBindingFilter("ANY", None, "ANY", principal, None, "ANY", "ANY")
            theirs = {acl for acl in wanted if acl.principal == principal}
            until(lambda own=own, theirs=theirs: theirs <= set(self.client.describe_acls(own).result()), "the ACLs")

    def topics(self) -> set[str]:
        return set(self.client.list_topics(timeout=60).topics)

    def wait_for(self, topics: Iterable[str]) -> None:
        until(lambda: set(topics) <= self.topics(), "the topics")

    def create(self, *topics: str, partitions: int = 1, config: Mapping[str, str] | None = None) -> None:
        _results(self.client.create_topics([NewTopic(name, partitions, config=dict(config or {})) for name in topics]))
        self.wait_for(topics)

    def delete(self, *topics: str) -> None:
        if topics:
            _results(self.client.delete_topics(list(topics)))
            until(lambda: self.topics().isdisjoint(topics), "the deletion")

    def recreate(self, topic: str, partitions: int = 1) -> None:
        policy = self.config(topic)["cleanup.policy"]
        self.delete(topic)
        self.create(topic, partitions=partitions, config={"cleanup.policy": policy})

    def config(self, name: str, kind: str = "topic") -> dict[str, str]:
        (found,) = _results(self.client.describe_configs([ConfigResource(kind, name)]))
        return {key: entry.value for key, entry in found.items()}

    def configure(self, topic: str, config: Mapping[str, str]) -> None:
        entries = [ConfigEntry(*item, incremental_operation=AlterConfigOpType.SET) for item in config.items()]
        _results(self.client.incremental_alter_configs([ConfigResource("topic", topic, incremental_configs=entries)]))
        until(lambda: config.items() <= self.config(topic).items(), "the configuration")

    def expire(self, topic: str, before: int = OFFSET_END) -> None:
        """Delete records of the first partition, as retention does."""
        _results(self.client.delete_records([TopicPartition(topic, 0, before)]))

    def send(self, topic: str, records: Iterable[tuple[Any, Any]], **more: Any) -> None:
        """Write keys and values, compressed."""
        writer = Producer({**self.cluster, "compression.type": "zstd", "message.max.bytes": 10**8})
        errors = []
        for key, value in records:
            writer.produce(topic, value, key, on_delivery=lambda error, _: errors.append(error), **more)
        assert writer.flush(60) == 0
        assert not any(errors), errors

    def read(self, topic: str) -> list[Message]:
        """All committed records."""
        options = {"group.id": "test", "enable.auto.commit": False, "enable.partition.eof": True}
        with closing(Consumer({**self.cluster, **options, "fetch.wait.max.ms": 10})) as reader:
            unread = set(reader.list_topics(topic, 60).topics[topic].partitions)
            reader.assign([TopicPartition(topic, number, OFFSET_BEGINNING) for number in unread])
            found = []
            while unread:
                for message in reader.consume(1000, 0.02):
                    if (error := message.error()) is None:
                        found.append(message)
                    else:
                        assert error.code() == KafkaError._PARTITION_EOF, error
                        unread.discard(message.partition())
            return found

    def offsets(self, group: str) -> dict[tuple[str, int], tuple[int, str]]:
        """Committed offsets with their metadata, by topic and partition."""
        topics = self.client.list_topics(timeout=60).topics
        places = [TopicPartition(topic, number) for topic in topics for number in topics[topic].partitions]
        with closing(Consumer({**self.cluster, "group.id": group, "isolation.level": "read_uncommitted"})) as reader:
            committed(reader, places[0].topic, [0])  # waits for the coordinator
            found = [place for place in reader.committed(places, PATIENCE_S) if place.offset >= 0]
        return {(place.topic, place.partition): (place.offset, place.metadata or "") for place in found}

    def commit(self, group: str, places: list[TopicPartition]) -> None:
        with closing(Consumer({**self.cluster, "group.id": group})) as member:
            committed(member, places[0].topic, [0])  # waits for the coordinator
            assert not any(place.error for place in member.commit(offsets=places, asynchronous=False))


class Bystander:
    """Another application, whose topic has one of our default names. Every user has all permissions on it."""

    TOPIC, GROUP = "notifications", "billing"

    def __init__(self, admin: Administrator) -> None:
        self._admin = admin
        admin.create(self.TOPIC, config={"retention.ms": "86400000"})
        admin.send(self.TOPIC, [("17", '{"invoice": 17}'), ("18", '{"invoice": 18}')])
        admin.commit(self.GROUP, [TopicPartition(self.TOPIC, 0, 1, "sent")])
        resources = (("TOPIC", self.TOPIC), ("GROUP", self.GROUP))
        admin.grant(AclBinding(*resource, "LITERAL", "User:*", "*", "ALL", "ALLOW") for resource in resources)
        self.initial = self.state()

    def state(self) -> object:
        records = [(one.offset(), one.key(), one.value()) for one in self._admin.read(self.TOPIC)]
        return records, self._admin.config(self.TOPIC), self._admin.offsets(self.GROUP)
