"""What goes on at a site, read from Kafka: no worker is asked, and none has to run."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass, replace

import pyarrow as pa

from sardonyx.broker import Broker
from sardonyx.kafka import clients
from sardonyx.kafka.clients import Consumer, KafkaError, KafkaException, TopicPartition
from sardonyx.model import Document
from sardonyx.routing.entries import SILENT_KEY
from sardonyx.routing.interests import conditions, filters_of
from sardonyx.routing.kafka import shard_status
from sardonyx.routing.kafka.ledger import Ledger
from sardonyx.routing.kafka.progress import Progress
from sardonyx.routing.kafka.registrations import Registration
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.kafka.tables import InterestsTopic, RoutesTopic, SealedTable
from sardonyx.routing.kafka.topics import topic_problems
from sardonyx.routing.router import Router
from sardonyx.settings import BrokerSettings
from sardonyx.subscriptions import tabular

__all__ = [
    "LinkStatus",
    "SiteStatus",
    "Taker",
    "check",
    "explain",
    "has_workers",
    "interests",
    "link_router",
    "link_tables",
    "queries_at",
    "registered",
    "status",
]

SHORT_S = 5.0
"""How long to wait for a neighbour, which may be down."""

COUNTED = 1_000
"""So many records that wait are counted."""


@dataclass(frozen=True, slots=True)
class LinkStatus:
    """The link to a neighbouring site, in both directions."""

    site: str
    """The neighbour."""
    received: int
    """Documents that came from there."""
    forwarded: int
    """Documents that it wanted."""
    share: float | None
    """`forwarded` as a share of all documents that could have gone there; None before the first."""
    waiting_here: int | None
    """Records that it has for this site and that are not read yet; None if it cannot be reached."""
    waiting_there: int | None
    """Records that this site has for it and that it has not read yet; None without the ACL to describe its group."""
    generation_here: int | None
    """What is known here of its interests; None: nothing yet, so it gets everything."""
    generation_announced: int | None
    """What it says now; None if it cannot be reached, or has said nothing."""
    generation_there: int | None
    """What it knows of the interests of this site."""
    queries: int | None = None
    """The routing queries of the link's aggregated table; None if the sites do not aggregate."""


@dataclass(frozen=True, slots=True)
class SiteStatus:
    """A site and its links."""

    site: str
    """Its name."""
    subscriptions: int
    """Subscriptions that are registered here."""
    generation: int | None
    """The generation of its interests; None before any worker has run."""
    published: int
    """Documents that were published here and have been routed."""
    waiting: int
    """Documents that were published here and wait."""
    notifications: int
    """Notifications made here."""
    dead_letters: int
    """Documents that could not be processed, and subscriptions that could not be evaluated on one."""
    links: tuple[LinkStatus, ...]
    """One for each neighbour."""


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


def interests(settings: SiteSettings, site: str | None = None) -> InterestsTopic:
    """What the topic `interests` of a site says. Raises `KafkaException`."""
    found = InterestsTopic()
    for key, value in clients.read_all(
        settings.cluster(site), settings.topic("interests", site), settings.group_at(site)
    ):
        with suppress(ValueError):  # the workers' log tells of what is no announcement
            found.take(key, value)
    return found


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
    router = Router(settings.site, settings.sites, Broker(BrokerSettings(limits=settings.limits)))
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
    broker = Broker(BrokerSettings(limits=settings.limits))
    broker.register_many((one for one in found.values() if one is not None), stored=True)
    return broker


def status(settings: SiteSettings) -> SiteStatus:
    """How far a site and its links are. Raises `KafkaException` if this site's Kafka cannot be reached."""
    reader = clients.reader(settings.cluster(), settings.group)
    try:
        progress = Ledger(settings, reader).total()
        known = interests(settings)
        tables = link_tables(settings, known)
        own = known.by_site.get(settings.site)
        counts = progress.counts + shard_status.written(settings)
        arrived = sum(count for name, count in counts.items() if name.startswith("from "))

        def link(site: str) -> LinkStatus:
            there, waiting_here = _from(settings, site, progress)
            of_neighbour = known.by_site.get(site)
            announced, ours = there.by_site.get(site), there.by_site.get(settings.site)
            received, forwarded = counts[f"from {site}"], counts[f"to {site}"]
            possible = arrived - received
            found = LinkStatus(
                site=site,
                received=received,
                forwarded=forwarded,
                share=forwarded / possible if possible else None,
                waiting_here=waiting_here,
                waiting_there=_waiting_there(settings, site),
                generation_here=None if of_neighbour is None else of_neighbour.generation,
                generation_announced=None if announced is None else announced.generation,
                generation_there=None if ours is None else ours.generation,
            )
            if tables is None:
                return found
            seen = there.seen.get(settings.site) or b""
            return replace(
                found,
                generation_here=tables[site].generation or None,
                generation_announced=there.table.generation,
                generation_there=int(seen) or None if seen.isdigit() else None,
                queries=len(tables[site].entries),
            )

        return SiteStatus(
            site=settings.site,
            subscriptions=len(registered(settings)),
            generation=None if own is None else own.generation if tables is None else known.table.generation,
            published=counts["from here"],
            waiting=_lag(settings, settings.topic("documents"), settings.group),
            notifications=counts["notifications"],
            dead_letters=counts["dead-letters"],
            links=tuple(clients.concurrently(link, settings.neighbours)),
        )
    finally:
        reader.close()


def _from(settings: SiteSettings, site: str, progress: Progress) -> tuple[InterestsTopic, int | None]:
    """What a neighbour knows, and how much it has for this site."""
    reader = clients.reader(settings.cluster(site), settings.link_group())
    topic = settings.topic(f"link.{settings.site}", site)
    try:
        partitions = reader.list_topics(topic, SHORT_S).topics[topic].partitions
        name = f"{site} {clients.topic_id(settings.cluster(site), topic, SHORT_S)}"
        positions = progress.positions.get(name, {})
        waiting = sum(_behind(reader, topic, number, positions.get(number)) for number in partitions)
        return interests(settings, site), waiting
    except KafkaException as error:
        clients.LOG.warning("%s cannot be reached: %s", site, error.args[0].str())
        return InterestsTopic(), None
    finally:
        reader.close()


def _waiting_there(settings: SiteSettings, site: str) -> int | None:
    try:
        return _lag(settings, settings.topic(f"link.{site}"), settings.link_group(site))
    except KafkaException as error:
        if error.args[0].code() != KafkaError.GROUP_AUTHORIZATION_FAILED:
            raise
        clients.LOG.warning("the lag of %s needs the ACL Describe on the group %s", site, settings.link_group(site))
        return None


def _lag(settings: SiteSettings, topic: str, group: str) -> int:
    """Records of a topic of this site that a group has not read yet."""
    offsets = clients.group_offsets(settings.cluster(), group, topic)
    with closing(clients.reader(settings.cluster(), settings.group)) as reader:
        partitions = reader.list_topics(topic, clients.WAIT_S).topics[topic].partitions
        return sum(_behind(reader, topic, number, offsets.get(number)) for number in partitions)


def _behind(reader: Consumer, topic: str, partition: int, position: int | None) -> int:
    """Records from a position on. A few are counted; of many it is the number of offsets, which is a little larger."""
    oldest, end = reader.get_watermark_offsets(TopicPartition(topic, partition), clients.WAIT_S)
    start = max(oldest, position or 0)
    if end - start > COUNTED:
        return end - start
    if end <= start:
        return 0
    return sum(1 for _ in clients.read_on(reader, topic, partition, start, end))


def explain(settings: SiteSettings, document: Document) -> list[Taker]:
    """Who wants a document that is published here, and on which links it leaves.

    Raises `DocumentError`, and `KafkaException`.
    """
    broker = registered(settings)
    takers = [Taker(settings.site, None, name, broker[name].query) for name in broker.match(document)]
    known = interests(settings)
    behind = settings.sites.behind(settings.site, settings.site)

    def matching(site: str, neighbour: str, queries: pa.Table) -> list[Taker]:
        wanted = Broker(BrokerSettings(limits=settings.limits))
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


def check(settings: SiteSettings) -> Iterator[str]:
    """What is wrong with a site: topics, neighbours, and whether all know the same links. Logs lesser risks."""

    def problems(site: str) -> list[str]:
        try:
            return list(_problems(settings, site))
        except KafkaException as error:
            verb = "denies access" if error.args[0].code() in clients.DENIED else "cannot be reached"
            return [f"the Kafka of {site} {verb}: {error.args[0].str()}"]

    for found in clients.concurrently(problems, (settings.site, *settings.neighbours)):
        yield from found


def _problems(settings: SiteSettings, site: str) -> Iterator[str]:
    there = clients.admin(settings.cluster(site)).list_topics(timeout=SHORT_S).topics
    if site == settings.site:
        yield from topic_problems(settings)
        counts = [
            len(there[topic].partitions) for topic in map(settings.topic, ("documents", "links")) if topic in there
        ]
        if len(set(counts)) > 1:
            yield f"the topics documents and links need equal partition counts; they have {counts[0]} and {counts[1]}"
        # Neighbours say it themselves; of all others this site has heard.
        others = settings.sites.neighbours.keys() - set(settings.neighbours)
    else:
        for topic in (settings.topic(f"link.{settings.site}", site), settings.topic("interests", site)):
            if topic not in there:
                yield f"the Kafka of {site} has no topic {topic}, or its ACLs hide it"
        others = {site}
    if settings.topic("interests", site) not in there:
        return
    known_at = interests(settings, site)
    if site == settings.site and settings.aggregate:
        sites = settings.sites.neighbours.keys() - {site}
        if flooding := sorted(other for other in sites if not known_at.all_aggregate([other])):
            clients.LOG.warning(
                "every site holds the queries of all sites, because of %s: version 0.1, no topic `routes`, or "
                "`aggregate: false`", ", ".join(flooding),
            )  # fmt: skip
    for other in sorted(others):
        announced = known_at.by_site.get(other)
        if announced is None:
            yield f"{other} has announced nothing yet: is a worker running there?"
        elif announced.links != settings.sorted_links:
            yield f"{other} has different `links`: {announced.links}, here {settings.sorted_links}"
