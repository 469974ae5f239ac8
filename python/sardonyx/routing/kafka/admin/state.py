"""Reads the state of a site's control plane: subscriptions, announcements and routing tables."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress

import pyarrow as pa

from sardonyx.broker import Broker, QuietBroker
from sardonyx.kafka import clients
from sardonyx.kafka.clients import KafkaException
from sardonyx.routing.entries import SILENT_KEY
from sardonyx.routing.heartbeats import Heartbeat
from sardonyx.routing.interests import conditions
from sardonyx.routing.kafka.control.registrations import Registration
from sardonyx.routing.kafka.control.tables import InterestsTopic, RoutesTopic, SealedTable
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.router import Router
from sardonyx.settings import BrokerSettings
from sardonyx.subscriptions import tabular

__all__ = [
    "SHORT_S",
    "has_workers",
    "interests",
    "link_router",
    "link_tables",
    "queries_at",
    "registered",
    "silence_s",
    "stale_sites",
]

SHORT_S = 5.0
"""How long to wait for a neighbour, which may be down."""
SILENT_S = 120.0
"""After so long a site is reported as silent, if `stale_after_seconds` is None."""


def interests(settings: SiteSettings, site: str | None = None) -> InterestsTopic:
    """What the topic `interests` of a site says. Raises `KafkaException`."""
    found = InterestsTopic()
    for key, value in clients.read_all(
        settings.cluster(site), settings.topic("interests", site), settings.group_at(site)
    ):
        with suppress(ValueError):  # the workers' log tells of what is no announcement
            found.take(key, value)
    return found


def silence_s(settings: SiteSettings, heartbeat: Heartbeat | None, now: float) -> float | None:
    """For how long the sender of a heartbeat has been silent; None if it is not, or never sent one."""
    if heartbeat is None or now - heartbeat.time <= (settings.stale_after_seconds or SILENT_S):
        return None
    return now - heartbeat.time


def stale_sites(settings: SiteSettings, known: InterestsTopic, now: float, site: str | None = None) -> list[str]:
    """The sites for which a site, by default this one, keeps every document. `known` are its `interests`."""
    sites = settings.sites
    heartbeat = known.heartbeat() or Heartbeat(0, sites.fingerprint)
    return sorted(heartbeat.stale(site or settings.site, sites, now, settings.stale_after_seconds))


def link_tables(settings: SiteSettings, known: InterestsTopic) -> dict[str, SealedTable] | None:
    """The aggregated table of each link; None if the site routes by the queries of all sites instead.

    `known` are its `interests`. Raises `KafkaException`.
    """
    if settings.site not in known.by_site or not known.all_aggregate(settings.sites.neighbours):
        return None
    found = RoutesTopic(settings.neighbours)
    for key, value in clients.read_all(settings.cluster(), settings.topic("routes"), settings.group):
        with suppress(ValueError):
            found.take(key, value)
    return found.tables


def link_router(settings: SiteSettings, tables: Mapping[str, SealedTable]) -> Router:
    """A router without subscriptions that decides by these `link_tables`, as the workers do."""
    router = Router(settings.site, settings.sites, QuietBroker(BrokerSettings(limits=settings.limits)))
    router.table.start_over(by_link=True)
    for neighbour, table in tables.items():
        if table.generation is not None and not table.is_broken:
            router.table.learn_link(neighbour, {SILENT_KEY: None, **table.entries})
    return router


def queries_at(settings: SiteSettings, site: str) -> pa.Table | None:
    """The routing queries of another site, from its `registrations`; None if they cannot be read from here."""
    if site not in settings.clusters:
        return None
    try:
        clients.topic_id(settings.cluster(site), settings.topic("registrations", site), clients.SOON_S)
        broker = registered(settings.at(site))
    except KafkaException:
        return None
    return conditions(tabular.table_of([broker[name] for name in broker]))


def has_workers(settings: SiteSettings) -> bool:
    """Whether workers of a site run now; true also if Kafka does not say. A site on Spark has none."""
    return clients.group_members(settings.cluster(), settings.group) != []


def registered(settings: SiteSettings) -> Broker:
    """The subscriptions that are registered at a site. Raises `KafkaException`."""
    # The workers' log tells of what cannot be read.
    records = (
        Registration.of(*record)
        for record in clients.read_all(settings.cluster(), settings.topic("registrations"), settings.group)
    )
    found = {one.name: one.registered for one in records if one.kind == "subscription"}
    broker = QuietBroker(BrokerSettings(limits=settings.limits))
    broker.register_many((one for one in found.values() if one is not None), stored=True)
    return broker
