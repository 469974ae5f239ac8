"""The service as the front door of a site. Needs the extra `kafka`."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from functools import partial

from sardonyx.model import Document
from sardonyx.service.connectors.kafka.cluster import Site
from sardonyx.service.connectors.kafka.source import TopicReader
from sardonyx.service.service import Service
from sardonyx.service.site.exporting import Exporter
from sardonyx.service.site.registering import Registrar
from sardonyx.service.site.returning import has_expired
from sardonyx.service.sources.health import Health
from sardonyx.store import outbox

__all__ = ["run"]


async def run(service: Service, site: Site) -> None:
    """Register interests, export documents and receive those of others, until this is cancelled."""
    settings, cluster = site
    group = f"{settings.group}-service-{service.identity}"
    receiving, registering, sending = (
        Health(service, cluster, f"site {settings.site}: {topic}", "")
        for topic in ("matched", "registrations", "documents")
    )
    reader = TopicReader(service, cluster, settings.topic("matched"), group, None)
    registrar, exporter = Registrar(service, site, group), Exporter(service, site, f"{group}-cursor")
    has_offsets = asyncio.Event()

    def note(documents: Sequence[Document]) -> None:
        outbox.note_received(service.store, documents)

    async def receive() -> None:
        # What `matched` holds before the first registration was matched for others.
        await reader.open(skips_history_as=settings.site)
        has_offsets.set()
        await reader.read(receiving, note, skips=partial(has_expired, service))

    async def register() -> None:
        if not await asyncio.to_thread(outbox.has_joined, service.store, settings.site):
            await has_offsets.wait()
        await registrar.run(registering)

    try:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(receiving.retrying(receive))
            tasks.create_task(registering.retrying(register))
            tasks.create_task(sending.retrying(lambda: exporter.run(sending)))
    finally:
        await asyncio.gather(reader.close(), registrar.close(), exporter.close())
