"""Subscriptions that one site registers and another one hosts.

The topic `registrations` of the site through which a subscription was registered has one record for it: the
subscription itself, or the name of its host. So everybody who uses that site finds it, and it is never at two sites.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from heapq import nlargest
from operator import itemgetter
from typing import Any

from sardonyx.broker import Broker, QuietBroker
from sardonyx.errors import InvalidFieldError, SardonyxError, SettingsError
from sardonyx.kafka import clients
from sardonyx.kafka.clients import KafkaError, KafkaException, TopicPartition
from sardonyx.model import Document, Subscription
from sardonyx.routing.hosts import Host, Place, choose_hosts, near
from sardonyx.routing.interests import QUERIES, Interests, conditions, filters_of
from sardonyx.routing.kafka.admin.joins import runs_on_workers
from sardonyx.routing.kafka.admin.state import SHORT_S, interests, link_router, link_tables, queries_at
from sardonyx.routing.kafka.control.announcements import Announcements
from sardonyx.routing.kafka.control.registrations import host_of, register, register_held, unregister, write_hosts
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.kafka.topics import require_registrations
from sardonyx.routing.parts import IN_PARTS
from sardonyx.routing.records import arrivals
from sardonyx.routing.router import Router
from sardonyx.settings import BrokerSettings
from sardonyx.subscriptions import tabular

__all__ = ["find_hosts", "known_hosts", "subscribe", "unsubscribe"]

RECENT = 500
"""So many documents show what a subscription wants, and which sites get it anyway."""


def known_hosts(settings: SiteSettings) -> dict[str, str]:
    """The host of each subscription that was registered through a site, by id. Raises `KafkaException`.

    What a site hosted that has left the network has no host any more.
    """
    found: dict[str, str] = {}
    for key, value in clients.read_all(settings.cluster(), settings.topic("registrations"), settings.group):
        kind, _, name = key.decode(errors="replace").partition("/")
        if kind != "subscription":
            continue
        if value is None:
            found.pop(name, None)
        else:
            found[name] = host_of(value) or settings.site
    return {name: site for name, site in found.items() if site in settings.sites.neighbours}


def find_hosts(
    settings: SiteSettings, subscriptions: Iterable[Subscription], place: Place | None = None
) -> dict[str, Host]:
    """The host of each subscription, by id: the one that it has, or the best one for a new one.

    New ones go to a site near `place`, or to any that can be reached; recent documents decide between several. A join
    goes to a site of workers, which refuses it, only if there is no other site. Nothing is registered yet.

    Raises `SettingsError` if no site can be chosen, `InvalidFieldError` for the id of a subscription that somebody has
    registered at another site, and `KafkaException`.
    """
    there = known_hosts(settings)
    given = {one.subscription_id: one for one in subscriptions}
    found = {name: Host(there[name], is_known=True) for name in given if name in there}
    new = {name: one for name, one in given.items() if name not in there}
    if not new:
        return found
    known = interests(settings)
    published = _recent(settings, known)
    candidates = _candidates(settings, known, place, published)
    documents = [(site, document) for _, site, document in nlargest(RECENT, _all(published), key=itemgetter(0))]
    # A router of no site knows what all sites want. One that has announced nothing gets everything.
    network = Router("", settings.sites, QuietBroker(BrokerSettings(limits=settings.limits)))
    tables = link_tables(settings, known)
    for site in settings.sites.neighbours:
        if tables is not None:
            # Aggregated tables do not say who wants what, but the sites that may become hosts do.
            queries = queries_at(settings, site) if site in published else None
            network.learn(Interests(site, 1, QUERIES.empty_table() if queries is None else queries))
        elif known.is_whole(site):
            with suppress(ValueError, TypeError, KeyError, SardonyxError):  # the workers' log tells of what is wrong
                network.learn(Interests(site, known.by_site[site].generation, known.queries(site)))
    for name in network.wanted:
        target, _, registered = name.partition("\n")
        site = target.removesuffix(IN_PARTS)
        if registered in new and site != settings.site:
            raise _taken(settings, registered, site)
    asking = QuietBroker(BrokerSettings(limits=settings.limits))
    for table in filters_of(conditions(tabular.from_records((one, None) for one in new.values()).table)):
        asking.register_many(table)
    wanting: dict[str, list[int]] = {name: [] for name in new}
    for row, names in enumerate(asking.match_batch([document for _, document in documents]).ids()):
        for name in names:
            wanting[name].append(row)
    interested = network.interested([document for _, document in documents])
    if tables is not None:
        table = link_router(settings, tables).table
        matches = table.match(document for _, document in documents)
        for (root, _), wanted_by, names in zip(documents, interested, matches, strict=True):
            wanted_by.update(hop.neighbour for hop in table.hops(root, names))
    takers = [(site, wanted_by) for (site, _), wanted_by in zip(documents, interested, strict=True)]
    joins = [position for position, one in enumerate(new.values()) if one.language == "xscl"]
    on_workers = {site for site in candidates if joins and runs_on_workers(settings.at(site))}
    best = choose_hosts(settings.sites, takers, wanting.values(), candidates, dict.fromkeys(joins, on_workers))
    chosen = dict(zip(new, best, strict=True))
    for site in {host.site for host in chosen.values()} - {settings.site}:
        # What was registered there a moment ago, or is announced in other words, must not be replaced.
        for name in known_hosts(settings.at(site)):
            if name in chosen:
                raise _taken(settings, name, site)
    return found | chosen


def subscribe(
    settings: SiteSettings, subscriptions: Iterable[Subscription] | Broker, hosts: Mapping[str, Host] | None = None
) -> dict[str, int]:
    """Register subscriptions, each at its host; returns how many there are at each site.

    `hosts` are those that `find_hosts` gave. Without them a subscription stays where it is, and a new one comes to this
    site. Those of one site are registered all or none; if this fails in between, do it again. Raises `SardonyxError`
    and `KafkaException`.
    """
    if hosts is None:
        places = known_hosts(settings)
    else:
        places = _claimed(settings, {name: host.site for name, host in hosts.items()})
    by_site: dict[str, list[Any]] = {}
    for one in subscriptions:  # a broker gives ids
        name = one if isinstance(one, str) else one.subscription_id
        by_site.setdefault(places.get(name, settings.site), []).append(one)
    reached = {site: settings.at(site) for site in by_site}
    counts = {}
    for site, there in reached.items():
        with _named(site):
            if isinstance(subscriptions, Broker):
                refused = register_held(there, subscriptions, by_site[site])
            else:
                refused = list(register(there, by_site[site]).refused)
        counts[site] = len(by_site[site]) - len(refused)
        for letter in refused:
            clients.LOG.warning("%s: %s", site, letter)
    return counts


def unsubscribe(settings: SiteSettings, subscription_ids: Iterable[str]) -> list[str]:
    """Remove subscriptions that were registered through a site, wherever they are; returns the unknown ids.

    Raises `SardonyxError` and `KafkaException`.
    """
    places = known_hosts(settings)
    names = list(subscription_ids)
    there = [name for name in names if name in places]
    for site in {places[name] for name in there} - {settings.site}:
        with _named(site):
            unregister(settings.at(site), [name for name in there if places[name] == site])
    unregister(settings, there)
    return [name for name in names if name not in places]


@contextmanager
def _named(site: str) -> Iterator[None]:
    """Errors of Kafka say at which site they were."""
    try:
        yield
    except KafkaException as error:
        raise SardonyxError(f"the Kafka of {site}: {error.args[0].str()}; try again when it is available") from error


def _claimed(settings: SiteSettings, chosen: Mapping[str, str]) -> dict[str, str]:
    """Write down the hosts of new subscriptions, before they are there; who has got one in the meantime keeps it."""
    require_registrations(settings)
    # Of two who do this at once, the name keeps the first from writing, and the second sees what was written before.
    writer = clients.producer(settings.cluster(), f"{settings.group}-hosts")
    places = known_hosts(settings)
    new = {name: site for name, site in chosen.items() if name not in places}
    try:
        if new:
            write_hosts(settings, writer, new)
    except KafkaException as error:
        if error.args[0].code() in (KafkaError._FENCED, KafkaError.INVALID_PRODUCER_EPOCH):
            text = f"another client is registering subscriptions through {settings.site}; try again"
            raise SettingsError(text) from error
        raise
    return new | places


def _taken(settings: SiteSettings, name: str, site: str) -> InvalidFieldError:
    return InvalidFieldError(
        f"this id was registered at {site}, and not through {settings.site}: give another id, or use the "
        f"file of {site}",
        subscription_id=name,
    )


Published = list[tuple[int, str, Document]]
"""Documents with the time when Kafka got them, in ms since 1970, and the site where they were published."""


def _all(published: Mapping[str, Published]) -> Published:
    return [one for its in published.values() for one in its]


def _candidates(
    settings: SiteSettings, known: Announcements, place: Place | None, reached: Mapping[str, object]
) -> dict[str, float | None]:
    """The sites to choose from with their distances in km, the first one preferred."""
    if place is None:
        return dict.fromkeys(sorted(reached, key=lambda site: (site != settings.site, site)))
    locations = {site: said.location for site, said in known.by_site.items() if site in settings.sites.neighbours}
    locations[settings.site] = settings.location
    close = near(place, {site: location for site, location in locations.items() if location is not None})
    if not close:
        raise SettingsError(
            "no site has a location: add `location: [LATITUDE, LONGITUDE]` to their files, and restart their workers"
        )
    found: dict[str, float | None] = {site: km for site, km in close.items() if site in reached}
    if not found:
        needed = "try again later"
        if unknown := [site for site in close if site not in settings.clusters]:
            site = unknown[0]
            needed = f"add the Kafka of {site} to `clusters` in the file of {settings.site}, or use the file of {site}"
        names = " and ".join(close)
        raise SettingsError(f"near this location there is only {names}, which cannot be reached from here: {needed}")
    return found


def _recent(settings: SiteSettings, known: Announcements) -> dict[str, Published]:
    """The newest documents of each site that can be reached."""
    found: dict[str, Published] = {}
    for site in settings.clusters:
        if site not in settings.sites.neighbours:
            continue
        try:
            sources = known.by_site[site].sources if site in known.by_site else {}
            found[site] = list(_newest(settings.at(site), sources))
        except KafkaException as error:
            clients.LOG.warning("%s is left out, because it cannot be reached: %s", site, error.args[0].str())
    return found


def _newest(settings: SiteSettings, sources: Mapping[str, Mapping[str, object]]) -> Published:
    """The newest documents that were published at a site."""
    topic = settings.topic("documents")
    reader = clients.reader(settings.cluster(), settings.group)
    found: Published = []
    try:
        partitions = clients.partitions(reader, topic, SHORT_S)
        for number in partitions:
            oldest, end = reader.get_watermark_offsets(TopicPartition(topic, number), clients.WAIT_S)
            start = max(oldest, end - max(1, RECENT // len(partitions)))
            for message in clients.read_on(reader, topic, number, start, end) if start < end else ():
                _, sent = message.timestamp()
                arrived, _ = arrivals([clients.received(message)], settings.site, sources, settings.limits)
                found += [(sent, settings.site, one.document) for one in arrived if one.document.payload is not None]
    finally:
        reader.close()
    return found
