"""Finds topics and consumer groups that have one of a site's names but belong to another application.

Kafka records no owner, so a topic is judged by its records and a group by the topics of its members.
"""

from __future__ import annotations

import re
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import closing

from sardonyx.kafka import clients
from sardonyx.kafka.clients import Consumer, KafkaError, KafkaException, Message, TopicPartition
from sardonyx.kafka.group_offsets import group_offsets
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.shards import TICKET

__all__ = ["foreign_group", "foreign_topics"]

SAMPLE = 1_000
"""A topic is foreign if it has records, and none of so many oldest ones has our format."""

_FORMATS = {
    "notifications": (rb"[0-9a-f]+", rb'\{"notification_id": "\w+", "document_id": '),
    "dead-letters": (rb".*", rb'\{"document_id": .*, "subscription_id": .*, "error": '),
    "registrations": (rb"(subscription|source)/.*", rb""),
    "interests": (
        rb"(~\w*|!?[\w-]+)(/\d+)?",
        rb'\{"(generation|query)": |\{"time":[\d.]+,"links"|\[\{"subscription_id": ',
    ),
    "routes": (rb"[\w-]+/\w*", rb'\{"(generation|query)": '),
    "links": (rb"progress", rb"\{"),
    "partitioning": (rb"[0-9a-f]+", rb'\{"buckets":'),
}
"""Patterns of the key and of the start of the value. The other topics hold documents, which have our headers."""


def foreign_topics(settings: SiteSettings, kinds: Iterable[str]) -> Iterator[str]:
    """A message for each of these existing topics, such as `matched`, that holds only another application's records.

    A site that has routed documents keeps its topics, whoever else writes to them. Topics that the user may not read
    are skipped. Raises `KafkaException`.
    """
    topics = {settings.topic(kind): kind for kind in kinds if kind != "documents"}  # that one is never written
    if not topics:
        return
    with closing(clients.reader(settings.cluster(), settings.group)) as reader:
        foreign = _sample(reader, topics)
    if not foreign or _has_routed(settings):
        return
    for topic in foreign:
        yield (
            f"the topic {topic} holds records of another application: give Sardonyx its own topic names with the "
            'setting `topics`, such as "sardonyx.{site}.{topic}"'
        )


def foreign_group(settings: SiteSettings) -> Iterator[str]:
    """A message if the site's consumer group has members that read other topics."""
    members = clients.group_members(settings.cluster(), settings.group) or ()
    topics = {place.topic for member in members for place in member.assignment.topic_partitions}
    if others := topics - {settings.topic("documents"), settings.topic("links")}:
        yield (
            f"the consumer group {settings.group} is in use for {', '.join(sorted(others))}: give this site another "
            "name, since its group and its transactional ids are named after it"
        )


def _has_routed(settings: SiteSettings) -> bool:
    try:
        return bool(group_offsets(settings.cluster(), settings.group, settings.topic("links")))
    except KafkaException as error:
        if error.args[0].code() not in clients.DENIED:
            raise
        return False


def _sample(reader: Consumer, topics: dict[str, str]) -> list[str]:
    unread = {topic: set(clients.partitions(reader, topic)) for topic in topics}
    reader.assign([TopicPartition(topic, n, clients.OFFSET_BEGINNING) for topic in unread for n in unread[topic]])
    foreign: Counter[str] = Counter()
    deadline = time.monotonic() + clients.WAIT_S
    while unread:
        message = reader.poll(max(0.0, deadline - time.monotonic()))
        if message is None:
            raise KafkaException(KafkaError(KafkaError._TIMED_OUT, f"timed out reading {', '.join(unread)}"))
        topic, error = message.topic() or "", message.error()
        if topic not in unread:
            continue
        deadline = time.monotonic() + clients.WAIT_S
        is_ours = error is None and _is_ours(topics[topic], message)
        if error is not None:
            if error.code() not in (KafkaError._PARTITION_EOF, *clients.DENIED):
                raise KafkaException(error)
            unread[topic] -= {message.partition()}
        elif is_ours:
            del foreign[topic]
        elif message.value() is not None:
            foreign[topic] += 1
        if is_ours or not unread[topic] or foreign[topic] >= SAMPLE:
            reader.pause([TopicPartition(topic, number) for number in unread.pop(topic)])
    return sorted(foreign)


def _is_ours(kind: str, message: Message) -> bool:
    if kind not in _FORMATS:
        return (TICKET if kind == "verdicts" else "root-site") in dict(clients.received(message).headers or ())
    key, value = _FORMATS[kind]
    return bool(re.fullmatch(key, message.key() or b"", re.DOTALL) and re.match(value, message.value() or b""))
