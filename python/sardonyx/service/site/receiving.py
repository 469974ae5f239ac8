"""`Receiver`: publishes what the site has matched for the service.

A site also returns the service's own documents. The store drops them as duplicates, unless retention has deleted them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime
from functools import partial

from sardonyx.kafka.records import Received
from sardonyx.routing.records import SERVICE
from sardonyx.routing.shards import header
from sardonyx.service.connectors.kafka.cluster import Site
from sardonyx.service.connectors.kafka.source import TopicSource
from sardonyx.service.contracts.sources import MessageBatch
from sardonyx.service.site.naming import without_prefix
from sardonyx.service.site.progress import SiteReports
from sardonyx.service.sources.context import Context
from sardonyx.store.service import outbox

__all__ = ["Receiver", "mark"]

_MARGIN_SECONDS = 60
"""A document may expire between this check and the store's."""


def mark(service_id: str, arrival: datetime) -> str:
    """The header `SERVICE` of a document that was stored at this time."""
    return f"{service_id}:{int(arrival.timestamp())}"


class Receiver(TopicSource):
    """Reads the topic `matched`, and notes what it brings, so that the exporter does not send that back."""

    def __init__(self, context: Context, site: Site, group: str, has_offsets: asyncio.Event) -> None:
        # What `matched` holds before the first registration was matched for others.
        super().__init__(context, site.cluster, site.settings.topic("matched"), group, site.settings.site)
        self._context, self._has_offsets = context, has_offsets
        has_deadlines = context.shared.intake.has_deadlines
        self._reports = SiteReports(self._connection, site.settings, group, context.marks, has_deadlines)
        self._producer = self._reports

    def _disconnect(self) -> None:
        super()._disconnect()
        self._reports.disconnect()

    async def _open(self) -> None:
        await super()._open()
        self._has_offsets.set()

    def _batch(self, records: Sequence[Received]) -> MessageBatch:
        service_id = self._context.service_id
        batch = super()._batch([without_prefix(each, service_id) for each in records if not self._has_expired(each)])
        return replace(batch, before_commit=partial(outbox.note_received, self._store))

    def _is_filtered(self, _record: Received, /) -> bool:
        return True

    def _has_expired(self, record: Received) -> bool:
        """Whether a record is the service's own document, and older than `keep_days`.

        Younger ones are published, since a restored store may lack them.
        """
        shared = self._context.shared
        sender, _, stored = header(record, "source").decode(errors="replace").rpartition(":")
        if sender != f"{SERVICE}:{self._context.service_id}" or not stored.isdecimal():
            return False
        stream = shared.settings.streams.get(header(record, "stream").decode(errors="replace"))
        if stream is None or stream.keep_days is None:
            return False
        return float(stored) + stream.keep_days * 86_400 <= shared.clock.now().timestamp() + _MARGIN_SECONDS
