"""`TopicReader`: publishes the records of a Kafka topic, and commits their offsets once the store has them."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Sequence

from sardonyx.kafka.records import Received
from sardonyx.model import Document
from sardonyx.service.connectors.kafka.cluster import Cluster
from sardonyx.service.connectors.kafka.connection import Connection
from sardonyx.service.connectors.kafka.reader import Reader
from sardonyx.service.connectors.kafka.records import read_records
from sardonyx.service.intake.deduplication import publish
from sardonyx.service.service import Service
from sardonyx.service.settings import SourceSettings
from sardonyx.service.sources.health import Health
from sardonyx.store import kafka_offsets, outbox, sources

__all__ = ["TopicReader", "follow_topic"]

_LOG_SECONDS = 60.0
_log = logging.getLogger("sardonyx")


class TopicReader:
    """Reads one topic. Records that come again after a crash are duplicates, which the store drops."""

    def __init__(self, service: Service, cluster: Cluster, topic: str, group: str, stream: str | None) -> None:
        self._service, self._topic, self._group, self._stream = service, topic, group, stream
        self._saved: tuple[str, dict[int, int]] | None = None
        self._connection = Connection(cluster)
        self._reader = Reader(self._connection, topic, group)

    async def open(self, skips_history_as: str | None = None) -> None:
        """See `Reader.open`. With a name it skips the history, but only the first time for that name in this store.

        Offsets that are missing later have expired, or the topic is new: skipping would lose records.
        """
        store, name = self._service.store, skips_history_as
        is_first = name is not None and not await asyncio.to_thread(outbox.has_joined, store, name)
        stored = await asyncio.to_thread(kafka_offsets.load, store, self._group, self._topic)
        await self._connection.call(self._reader.open, is_first, stored)
        self._saved = None
        await self._save_offsets()
        if name is not None and is_first:
            await asyncio.to_thread(outbox.note_joined, store, name)

    async def read(
        self,
        health: Health,
        before: Callable[[Sequence[Document]], None] | None = None,
        skips: Callable[[Received], bool] = lambda _: False,
        on_duplicates: Callable[[int], None] = lambda _: None,
    ) -> None:
        """Publish all records but those that it `skips`, until an error is raised; `before` is that of `publish`.

        After each poll, `on_duplicates` gets the number of documents that the store had already.
        """
        service, new_count = self._service, 0

        def count(new: Sequence[Document]) -> None:
            nonlocal new_count
            new_count += len(new)
            if before is not None:
                before(new)

        while True:
            new_count = 0
            documents: list[Document] = []
            if records := [each for each in await self._connection.call(self._reader.take) if not skips(each)]:
                documents, refused = await asyncio.to_thread(read_records, service, records, self._topic, self._stream)
                await publish(service, documents, before=count)
                if refused:
                    await asyncio.to_thread(sources.quarantine_all, service.store, refused)
            on_duplicates(len(documents) - new_count)
            await self._save_offsets()
            await self._connection.call(self._reader.commit)
            await health.succeeded()

    async def _save_offsets(self) -> None:
        if (position := self._reader.position) != self._saved:
            await asyncio.to_thread(kafka_offsets.save, self._service.store, self._group, self._topic, *position)
            self._saved = position

    async def close(self) -> None:
        """Disconnect."""
        await self._connection.close(self._reader.close)


class _DuplicateLog:
    """Logs how many documents of a source were dropped as duplicates, at most once a minute."""

    def __init__(self, source_name: str) -> None:
        self._source_name, self._count, self._due_at = source_name, 0, time.monotonic()

    def add(self, count: int) -> None:
        self._count += count
        if self._count and time.monotonic() >= self._due_at:
            _log.warning(
                "%s: duplicates dropped: %d. They have the id and content of stored documents; if they are new events, "
                "give each record its own header document-id", self._source_name, self._count,
            )  # fmt: skip
            self._count, self._due_at = 0, time.monotonic() + _LOG_SECONDS


async def follow_topic(service: Service, stream: str, source: SourceSettings) -> None:
    """Read a Kafka source until this is cancelled."""
    assert source.kafka is not None
    assert source.topic is not None
    cluster = service.clusters[source.kafka]
    group = source.group or f"sardonyx-service-{service.identity}-{stream}"
    skips_history = cluster.config.get("auto.offset.reset") in ("latest", "largest", "end")
    health, reader = (
        Health(service, cluster, source.name, stream),
        TopicReader(service, cluster, source.topic, group, stream),
    )

    duplicates = _DuplicateLog(source.name)

    async def read() -> None:
        await reader.open(f"{source.name} {group}" if skips_history else None)
        await reader.read(health, on_duplicates=duplicates.add)

    try:
        await health.retrying(read)
    finally:
        await reader.close()
