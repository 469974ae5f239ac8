"""Topic metadata of a site and its neighbours.

A topic that is deleted and created again keeps its name and gets a new id. librdkafka goes on fetching it from the old
offset without an error, so every reader compares topic ids itself.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Iterable, Mapping
from concurrent.futures import Future, wait
from typing import TYPE_CHECKING, Any

from sardonyx.kafka import clients
from sardonyx.kafka.clients import KafkaError, KafkaException
from sardonyx.kafka.group_offsets import GroupOffsets
from sardonyx.routing.kafka.settings import SiteSettings

if TYPE_CHECKING:
    from confluent_kafka.admin import AdminClient

__all__ = ["Catalog", "TopicWatch", "recreated_error"]

TIMEOUT_S = 10.0
"""Timeout of a metadata request."""
WATCH_S = 10.0
"""Interval between the requests of a `TopicWatch`."""


class Catalog:
    """Describes topics, with one admin client per cluster. Thread-safe."""

    def __init__(self, settings: SiteSettings) -> None:
        self._settings = settings
        self._clients: dict[str, AdminClient] = {}
        self._lock = threading.Lock()

    def request(self, topics: Iterable[str], site: str | None = None) -> dict[str, Future[Any]]:
        """A future `TopicDescription` for each topic in the cluster of `site` (default: this site). Does not block."""
        with self._lock:
            return self._client(site).describe_topics(clients.TopicCollection(list(topics)), request_timeout=TIMEOUT_S)

    def tell(self, neighbour: str, topic: str, offsets: Mapping[int, int]) -> None:
        """Tell a neighbour's Kafka how far this site has read its link. Does not block, and ignores failures."""
        places = [clients.TopicPartition(topic, number, offset) for number, offset in offsets.items()]
        GroupOffsets(self._settings.cluster(neighbour)).commit(self._settings.link_group(), places)

    def _client(self, site: str | None) -> AdminClient:
        cluster = self._settings.cluster(site)
        if (key := repr(cluster)) not in self._clients:
            self._clients[key] = clients.admin(cluster)
        self._clients[key].poll(0)  # drains its log queue
        return self._clients[key]

    def describe(self, topic: str, site: str | None = None) -> tuple[str, int]:
        """The id and the partition count of a topic. Raises `KafkaException`."""
        found = self.request([topic], site)[topic].result()
        return str(found.topic_id), len(found.partitions)

    def ends(self, topics: Iterable[str]) -> dict[str, tuple[str, dict[int, int]]]:
        """The id of some topics of this site, and their high watermarks by partition. Raises `KafkaException`."""
        found = {topic: future.result() for topic, future in self.request(topics).items()}
        places = [clients.TopicPartition(topic, each.id) for topic in found for each in found[topic].partitions]
        with self._lock:
            asked = clients.request_high_watermarks(self._client(None), places, TIMEOUT_S)
        ends: dict[str, tuple[str, dict[int, int]]] = {topic: (str(each.topic_id), {}) for topic, each in found.items()}
        for place, future in asked.items():
            ends[place.topic][1][place.partition] = future.result().offset
        return ends


class TopicWatch:
    """Notices re-created topics without blocking its caller. Not thread-safe."""

    def __init__(self, catalog: Catalog, topics: Iterable[str], site: str | None = None) -> None:
        self._catalog, self._topics, self._site = catalog, list(topics), site
        self._ids: dict[str, str] = {}
        self._pending = catalog.request(self._topics, site)
        self._due = 0.0

    def recreated(self) -> list[str]:
        """The topics whose id has changed, each reported once. Call it regularly."""
        if not self._pending and time.monotonic() >= self._due:
            self._pending = self._catalog.request(self._topics, self._site)
        if not self._pending or wait(self._pending.values(), 0).not_done:
            return []
        # The readers of a topic report that it is missing or unreachable.
        ids = {topic: str(found.result().topic_id) for topic, found in self._pending.items() if not found.exception()}
        changed = [topic for topic, now in ids.items() if self._ids.get(topic, now) != now]
        self._ids |= ids
        self._pending, self._due = {}, time.monotonic() + WATCH_S
        return changed


def recreated_error(topics: Iterable[str]) -> KafkaException:
    """The error that makes a runner start over from the committed offsets."""
    return KafkaException(KafkaError(KafkaError._STATE, f"the topic {', '.join(topics)} was deleted and re-created"))
