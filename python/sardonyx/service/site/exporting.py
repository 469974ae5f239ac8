"""`Exporter`: writes what is published to the service to its site's topic `documents`, exactly once."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncGenerator, Sequence
from datetime import timedelta

from sardonyx.inputs.given_times import as_text
from sardonyx.joins.undated import ArrivalClock, is_undated
from sardonyx.kafka import clients
from sardonyx.kafka.clients import KafkaException, TopicPartition
from sardonyx.kafka.connection import CHECK_SECONDS
from sardonyx.kafka.records import Record
from sardonyx.kafka.writer import RecordRefusedError, Writer
from sardonyx.model import DeadLetter, from_microseconds, to_microseconds
from sardonyx.routing.records import SERVICE
from sardonyx.service.connectors.kafka.cluster import Site
from sardonyx.service.connectors.kafka.source import KafkaLink
from sardonyx.service.contracts.sources import MessageBatch
from sardonyx.service.site.naming import ExportedIds
from sardonyx.service.site.receiving import mark
from sardonyx.service.wiring import Stages
from sardonyx.store.service.outbox import Outbox, Outgoing

__all__ = ["Exporter"]

_MOST = 500
_POLL_SECONDS = 0.1


class Exporter(KafkaLink):
    """Follows the stored documents with a cursor.

    Each transaction also commits the cursor as the offset of a group of its own, which tells after a crash whether the
    last one went through.
    """

    def __init__(self, stages: Stages, site: Site, group: str) -> None:
        super().__init__(site.cluster)
        self._stages, self._group, self._topic = stages, group, site.settings.topic("documents")
        self._writer = Writer(self._connection, group)
        self._consumer: clients.Consumer | None = None
        self._arrivals = ArrivalClock(tolerance=timedelta(seconds=1))
        streams = stages.settings.streams.items()
        sources = {name: [part for each in stream.sources for part in each.parts()] for name, stream in streams}
        self._ids = ExportedIds(stages.identity, sources, stages.publishing.population.profile)

    async def batches(self) -> AsyncGenerator[MessageBatch]:
        """Export until an error is raised. An empty batch reports each step that has worked."""
        call, outbox = self._connection.call, await asyncio.to_thread(Outbox, self._stages.store)
        await asyncio.to_thread(outbox.recover, *await call(self._open))
        size, checked_at = _MOST, time.monotonic()
        while True:
            self._stages.exported_up_to = outbox.cursor
            batch = await asyncio.to_thread(outbox.next, size)
            letter = None
            if own := [each for each in batch if each.is_own]:
                try:
                    await call(self._write, own, batch[-1])
                except RecordRefusedError as error:
                    if len(batch) > 1:
                        size = len(batch) // 2
                        continue
                    letter = DeadLetter(
                        "limit", f"it did not reach other sites, since {self._topic} refuses it: {error}"
                    )
                checked_at, size = time.monotonic(), min(2 * size, _MOST)
            elif time.monotonic() - checked_at > CHECK_SECONDS:
                await call(self._connection.describe, self._topic)
                checked_at = time.monotonic()
            if batch:
                await asyncio.to_thread(outbox.advance, batch[-1].number, letter)
            yield MessageBatch()
            if len(batch) < size:
                await asyncio.sleep(_POLL_SECONDS)

    def _open(self) -> tuple[int, str]:
        """End what an earlier writer has left open; returns the cursor that Kafka has, and its mark."""
        self._disconnect()
        self._writer.open(self._topic)
        self._consumer = clients.consumer(self._connection.cluster.config, self._group)
        (place,) = self._consumer.committed([TopicPartition(self._topic, 0)], clients.WAIT_S)
        if place.error:
            raise KafkaException(place.error)
        return place.offset, place.metadata or ""

    def _write(self, documents: Sequence[Outgoing], last: Outgoing) -> None:
        consumer, cursor = self._consumer, [TopicPartition(self._topic, 0, last.number, last.mark)]
        assert consumer is not None
        records = [self._record(each) for each in documents]
        self._writer.write(records, lambda producer: clients.commit_with(producer, consumer, cursor))

    def _record(self, outgoing: Outgoing) -> Record:
        document = outgoing.document
        assert document.arrival is not None
        moment = document.timestamp
        if is_undated(document, self._stages.settings.broker.joins):  # those of one request share their arrival
            moment = from_microseconds(self._arrivals.stamp(to_microseconds(document.arrival)))
        headers = {"stream": document.stream, "timestamp": moment and as_text(moment)}
        headers[SERVICE] = mark(self._stages.identity, document.arrival)
        assert isinstance(document.payload, bytes)
        said = [(name, text.encode()) for name, text in headers.items() if text]
        return Record(self._topic, self._ids.of(document).encode(), document.payload, said)

    def _disconnect(self) -> None:
        self._writer.close()
        consumer, self._consumer = self._consumer, None
        if consumer is not None:
            consumer.close()
