"""The service as the front door of a site. Needs the extra `kafka`."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from sardonyx.service.connectors.kafka.cluster import Site
from sardonyx.service.contracts.sources import Source
from sardonyx.service.site.exporting import Exporter
from sardonyx.service.site.receiving import Receiver
from sardonyx.service.site.registering import Registrar
from sardonyx.service.sources.context import Context
from sardonyx.service.sources.runner import Runner
from sardonyx.service.wiring import Stages

__all__ = ["runners"]


def runners(stages: Stages, site: Site) -> list[Runner]:
    """For the supervisor: they receive the documents of others, register interests, and export documents."""
    group = f"{site.settings.group}-service-{stages.identity}"
    has_offsets = asyncio.Event()
    parts: dict[str, Callable[[Context], Source]] = {
        "matched": lambda context: Receiver(context, site, group, has_offsets),
        "registrations": lambda _: Registrar(stages, site, group, has_offsets),
        "documents": lambda _: Exporter(stages, site, f"{group}-cursor"),
    }
    shared = stages.supervisor.shared
    return [
        Runner(shared, f"site {site.settings.site}: {topic}", "", make, "Kafka", is_inbound=topic != "documents")
        for topic, make in parts.items()
    ]
