"""What documents lead to, on its way to Kafka: records, and how far was read, in one transaction."""

from __future__ import annotations

import json
import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from itertools import groupby
from typing import Any

from sardonyx.errors import SettingsError
from sardonyx.inputs.repair import Repairer
from sardonyx.kafka import clients
from sardonyx.kafka.clients import Consumer, KafkaError, KafkaException, Message, TopicPartition
from sardonyx.kafka.records import Received, Record
from sardonyx.model import Document
from sardonyx.routing.kafka.data.sizes import SizeLimits
from sardonyx.routing.kafka.progress import INELIGIBLE
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.records import ORDERING_KEY, Arrival, arrivals, dead_letter, portions, read_ordering_key
from sardonyx.routing.router import Router
from sardonyx.routing.shards import LANE, TICKET, Handover, forwarder, with_letter
from sardonyx.routing.source_routes import source_routes

__all__ = ["Outbox", "route", "routed", "weight"]

SHOWN = 1_000
"""Characters that are left of each text in a dead letter that would be too large."""

_RECORD_BYTES = 2048
_PARTITIONS_S = 300.0
"""How often to look for partitions that were added to the output topics."""
_Read = Callable[[Iterable[Received]], tuple[list[Arrival], list[Record]]]


def route(
    router: Router,
    received: Iterable[Received],
    sources: Mapping[str, Mapping[str, Any]],
    handover: Handover | None = None,
    key_is_id: bool = False,
    repairer: Repairer | None = None,
    topic_id: str = "",
) -> list[Record]:
    """What records of `documents` and of links lead to; `sources` are this site's, which may change meanwhile.

    With a `handover` the router only forwards, and a second stage gets the documents. A record whose topic begins with
    `INELIGIBLE` is only a count for `Outbox.commit`. A `repairer` counts the repairs instead of the router's broker.
    `key_is_id` and `topic_id` are passed to `arrivals`.
    """
    routes, limits = source_routes(router.site, router.sites), router.broker.settings.limits
    read = partial(
        arrivals,
        site=router.site,
        sources=dict(sources),
        limits=limits,
        key_is_id=key_is_id,
        repairer=repairer or router.broker._repairer,
        topic_id=topic_id,
    )
    records: list[Record] = []
    for detour, group in groupby(received, routes.detour):
        run = list(group)
        if detour:
            onward = routes.onward(detour)
            records += (record for one in run for record in routes.forwarded(one, onward))
            local = _route(router, map(routes.adopted, filter(routes.is_for_here, run)), read, handover)
            records += (record for record in local if not record.topic.startswith("link."))
        else:
            for portion in portions(run):
                records += map(routes.with_route, _route(router, portion, read, handover))
        if detour or router.sites.has_cycles:
            counts = routes.ineligible(run, detour)
            records += (Record(INELIGIBLE + site, b"", b"%d" % count) for site, count in counts.items())
    return records


def _route(router: Router, received: Iterable[Received], read: _Read, handover: Handover | None) -> list[Record]:
    if handover is None:
        arrived, refused = read(received)
        return routed(router, arrived) + refused
    arrived, refused, partitions = [], [], []
    for partition, run in groupby(received, lambda one: one.partition):
        accepted, letters = read(run)
        arrived += accepted
        refused += letters
        partitions += [partition] * len(accepted)
    records = routed(forwarder(router), arrived)
    return records + handover.records(arrived, partitions, records) + refused


def weight(records: Sequence[Record]) -> int:
    """The count of output records for `next_size`, in which large values count as many records."""
    return max(len(records), sum(len(record.value) for record in records) // _RECORD_BYTES)


def routed(router: Router, arrived: Sequence[Arrival]) -> list[Record]:
    """What documents lead to; one that the router fails on becomes a dead letter and stops no other."""
    try:
        return router.route(arrived)
    except Exception as error:  # noqa: BLE001  whatever it is
        if len(arrived) > 1:
            return [record for arrival in arrived for record in routed(router, [arrival])]
        # If this fails as well, the fault is not the document's: then it waits until somebody has mended it.
        router.route([Arrival(Document("harmless", b"<harmless/>"))])
        name = arrived[0].document.document_id
        clients.LOG.exception("document %r cannot be routed; please report this", name)
        return [dead_letter(name, "internal", f"{type(error).__name__}: {error}")]


class Outbox:
    """Writes the records of documents at a site, with the progress of its group."""

    def __init__(self, settings: SiteSettings, names: Sequence[str], queues: Mapping[str, int] | None = None) -> None:
        """`names` are those of producers that this process takes over: what others left open under them is undone.

        `queues` has the partition counts of the topics between the stages that it writes to. Raises `KafkaException`.
        """
        self._links, self._interests = settings.topic("links"), settings.topic("interests")
        self._topics = {topic: settings.topic(topic) for topic in ("notifications", "matched", "dead-letters")}
        self._topics |= {f"link.{site}": settings.topic(f"link.{site}") for site in settings.neighbours}
        self._queues = dict(queues or {})
        self._topics |= {queue: settings.topic(queue) for queue in self._queues}
        self._oversized: set[bytes] = set()
        """The correlation ids (header `ticket`) of the documents that have become dead letters in this transaction."""
        self._partition_counts: dict[str, int] = {}
        self._count_again_at = 0.0
        cluster = settings.cluster()
        self._sizes = SizeLimits(cluster, self._topics.values())
        self._was_refused = False
        # librdkafka's own limit counts uncompressed bytes, so it is set to its maximum. A record above `batch.size`
        # travels alone; smaller ones share batches, which every topic has to allow.
        sizes = {"message_max_bytes": 1_000_000_000, "batch_size": min(self._sizes.limits.values())}
        self._producer, *_ = clients.concurrently(lambda name: clients.producer(cluster, name, **sizes), names)

    def commit(
        self,
        records: Iterable[Record],
        reader: Consumer,
        places: Callable[[Counter[str]], list[TopicPartition]],
        check: Callable[[], None] = lambda: None,
    ) -> None:
        """Write records, and `places` as what the group of `reader` has read: all or nothing.

        `places` is called with what was written: records `to SITE`, `to shard.N`, `notifications`, `matched` and
        `dead-letters`. `check` is called last; if it raises an error, nothing is written. Both are called again if the
        transaction is retried. Raises `KafkaException`, also if the reader is no longer a member of its group, and
        `SettingsError` if the broker refuses the metadata of `places`.
        """
        batch, ineligible = [], Counter[str]()
        for record in records:
            if record.topic.startswith(INELIGIBLE):
                ineligible[record.topic] += int(record.value)
            else:
                batch.append(record)
        self._sizes.reset()
        if time.monotonic() >= self._count_again_at:
            self._partition_counts.clear()
            self._count_again_at = time.monotonic() + _PARTITIONS_S
        while True:
            self._was_refused, self._oversized = False, set()
            try:
                with clients.transaction(self._producer):
                    counts = Counter(map(self._send, batch)) + ineligible
                    del counts["verdicts"]
                    if offsets := places(counts):
                        clients.commit_with(self._producer, reader, offsets)
                    check()
                return
            except KafkaException as error:
                if error.args[0].code() == KafkaError.OFFSET_METADATA_TOO_LARGE:
                    raise SettingsError(
                        "the offsets of this site's links exceed the broker's offset.metadata.max.bytes. Give the "
                        f"topic {self._links} cleanup.policy=compact and the ACL DescribeConfigs, so that it can hold "
                        "them, and start again; the broker's limit must be 4096 or more. Nothing was lost"
                    ) from error
                if not self._was_refused:
                    raise

    def note(self, key: bytes, value: bytes) -> None:
        """Write a record to `interests` from within `places`. Raises `KafkaException`."""
        clients.send(self._producer, self._interests, value, key)

    def snapshot(self, partition: int, value: bytes) -> int:
        """Write a record to `links` from within `places`, and return its offset. Raises `KafkaException`."""
        reports: list[tuple[KafkaError | None, Message]] = []
        more = {"partition": partition, "on_delivery": lambda *report: reports.append(report)}
        clients.send(self._producer, self._links, value, b"progress", **more)
        while not reports:  # one comes within `transaction.timeout.ms`
            self._producer.poll(1)
        ((error, message),) = reports
        if error is not None:
            raise KafkaException(error)
        return clients.place_of(message)[2]

    def _send(self, record: Record) -> str:
        """Hand a record to the producer, or a dead letter for one that is too large; returns what to count it as."""
        topic, key, value, headers = record
        sent_headers = list(headers)
        more: dict[str, Any] = {"headers": sent_headers}
        correlation_id = None
        if topic not in self._topics:
            topic, _, partition = topic.partition(LANE)
            more["partition"] = int(partition) % self._queues[topic]
            correlation_id = dict(headers).get(TICKET)
            if correlation_id in self._oversized:
                return "verdicts"
        else:
            for header in headers:  # the ordering key is usually the first
                if header[0] == ORDERING_KEY and (ordering_key := read_ordering_key(header[1])) is not None:
                    more["partition"] = ordering_key % self._partition_count(topic)
                    if not topic.startswith("link."):  # only the next site needs it
                        sent_headers.remove(header)
                    break
        name = self._topics[topic]
        size = self._sizes.compressed(name, record)
        if size is None:
            clients.send(self._producer, name, value, key, **more)
        elif topic == "dead-letters":
            _, key, value, _ = _shortened(record)
            clients.send(self._producer, name, value, key)
        elif size <= self._sizes.limit(name):
            clients.send(self._producer, name, value, key, on_delivery=partial(self._delivered, name, size), **more)
        else:
            letter = _too_large(record, f"{size:,} bytes for {name}, which takes {self._sizes.limit(name):,}")
            if (result := with_letter(record, _shortened(letter))) is not None:
                return self._send(result)  # the collector waits for a result of each shard
            if correlation_id is not None:
                self._oversized.add(correlation_id)
            return self._send(letter)
        return f"to {topic.removeprefix('link.')}" if topic.startswith(("link.", "shard.")) else topic

    def _partition_count(self, topic: str) -> int:
        if topic not in self._partition_counts:
            self._partition_counts[topic] = len(clients.partitions(self._producer, self._topics[topic]))
        return self._partition_counts[topic]

    def _delivered(self, topic: str, size: int, error: KafkaError | None, _: Message) -> None:
        """A compressed size is an estimate: if the broker disagrees, the transaction is retried with a dead letter."""
        if error is not None and error.code() in (KafkaError.MSG_SIZE_TOO_LARGE, KafkaError.RECORD_LIST_TOO_LARGE):
            self._sizes.refused(topic, size)
            self._was_refused = True


def _too_large(record: Record, sizes: str) -> Record:
    """The dead letter of a record that its topic does not take."""
    reason = f"a record of {sizes}; raise its max.message.bytes"
    if record.topic != "notifications":
        return dead_letter(record.key.decode(), "limit", reason)
    news = json.loads(record.value)
    return dead_letter(news["document_id"], "limit", reason, news["subscription_id"])


def _shortened(letter: Record) -> Record:
    """A dead letter without the ends of its texts: publishers can give a document an id of any length."""
    said = json.loads(letter.value)
    texts = (said["document_id"], said["error"]["message"], said["subscription_id"])
    name, reason, subscription = (text and text[:SHOWN] for text in texts)
    return dead_letter(name or "", said["error"]["kind"], reason, subscription)
