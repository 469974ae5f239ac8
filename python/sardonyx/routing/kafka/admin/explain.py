"""Who wants a document, and what the links of a site would carry of it."""

from __future__ import annotations

import time
from dataclasses import dataclass

import pyarrow as pa

from sardonyx.broker import QuietBroker
from sardonyx.kafka.clients import LOG
from sardonyx.model import Document
from sardonyx.routing.entries import SILENT_KEY
from sardonyx.routing.interests import Interests, filters_of
from sardonyx.routing.kafka.admin.state import interests, link_router, link_tables, queries_at, registered, stale_sites
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.parts import Cargo
from sardonyx.routing.router import Router
from sardonyx.settings import BrokerSettings

__all__ = ["Taker", "explain", "link_payloads"]


@dataclass(frozen=True, slots=True)
class Taker:
    """Somebody who wants a document: a subscription here, or a routing query of another site."""

    site: str
    """Where the subscription is; for an entry of an aggregated table, the neighbour."""
    link: str | None
    """The neighbour that gets the document for it; None here."""
    subscription_id: str | None
    """The subscription, or the entry's key; None for a site that has announced nothing yet, and gets everything."""
    query: str | None
    """Its routing query."""


def explain(settings: SiteSettings, document: Document) -> list[Taker]:
    """Who wants a document that is published here, and on which links it leaves.

    Raises `DocumentError`, and `KafkaException`.
    """
    broker = registered(settings)
    takers = [Taker(settings.site, None, name, broker[name].query) for name in broker.match(document)]
    known = interests(settings)
    behind = settings.sites.behind(settings.site, settings.site)

    def matching(site: str, neighbour: str, queries: pa.Table) -> list[Taker]:
        wanted = QuietBroker(BrokerSettings(limits=settings.limits))
        for table in filters_of(queries):
            wanted.register_many(table, stored=True)
        return [Taker(site, neighbour, name, wanted[name].query) for name in wanted.match(document)]

    if (tables := link_tables(settings, known)) is None:
        for neighbour, sites in behind.items():
            for site in sorted(sites):
                is_known = site in known.by_site
                takers += (
                    matching(site, neighbour, known.queries(site)) if is_known else [Taker(site, neighbour, None, None)]
                )
        return takers
    router = link_router(settings, tables)
    for name in router.wanted.match(document):
        for hop in router.table.hops(settings.site, [name]):
            key, link = name.partition("\n")[2], hop.neighbour
            query = None if key == SILENT_KEY else router.wanted[name].query
            takers.append(Taker(link, link, key if query else None, query))
    # Entries have no ids. The sites' own lists have, where this user may read all of them.
    for link in sorted({taker.link for taker in takers if taker.link and taker.query}):
        if behind[link] <= settings.clusters.keys():
            lists = {site: queries_at(settings, site) for site in sorted(behind[link])}
            if all(queries is not None for queries in lists.values()):
                named = [taker for site, queries in lists.items() for taker in matching(site, link, queries)]
                takers = [taker for taker in takers if not (named and taker.link == link and taker.query)] + named
    return takers


def link_payloads(settings: SiteSettings, document: Document) -> list[Cargo]:
    """`Router.explain` as a worker that starts now would say it. Raises `KafkaException`."""
    known = interests(settings)
    stale = frozenset(stale_sites(settings, known, time.time()))
    if (tables := link_tables(settings, known)) is not None:
        router = link_router(settings, tables)
    else:
        router = Router(settings.site, settings.sites, QuietBroker(BrokerSettings(limits=settings.limits)))
        for site, announced in known.by_site.items():
            if site != settings.site and site in settings.sites.neighbours:
                router.learn(Interests(site, announced.generation, known.queries(site)))
    if stale:
        LOG.warning(
            "no current heartbeat of %s, so the links that lead there take every document", ", ".join(sorted(stale))
        )
    router.stale = stale
    return router.explain(document)
