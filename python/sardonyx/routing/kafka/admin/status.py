"""What goes on at a site, read from Kafka: no worker is asked, and none has to run."""

from __future__ import annotations

import time
from contextlib import closing
from dataclasses import dataclass, replace

from sardonyx.kafka import clients
from sardonyx.kafka.clients import Consumer, KafkaError, KafkaException, TopicPartition
from sardonyx.kafka.group_offsets import group_offsets
from sardonyx.routing.kafka.admin import shard_status
from sardonyx.routing.kafka.admin.propagation import Propagation, registrations_end
from sardonyx.routing.kafka.admin.state import SHORT_S, interests, link_tables, registered, silence_s, stale_sites
from sardonyx.routing.kafka.control.tables import InterestsTopic
from sardonyx.routing.kafka.ledger import Ledger
from sardonyx.routing.kafka.progress import Progress
from sardonyx.routing.kafka.settings import SiteSettings

__all__ = ["LinkStatus", "SiteStatus", "status"]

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
    silent_seconds: float | None = None
    """For how long the neighbour has sent no heartbeat; None if it sends them, never did, or cannot be reached."""
    stale: tuple[str, ...] = ()
    """The sites behind the link whose heartbeats are overdue here. If there are any, it takes every document."""
    stale_there: bool = False
    """Whether the neighbour's heartbeat shows the same of this site."""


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
    silent_seconds: float | None = None
    """For how long its workers have sent no heartbeat; None if they send them, or never did."""
    not_in_force_at: tuple[str, ...] = ()
    """The sites that have not acknowledged the newest subscriptions of this site."""


def status(settings: SiteSettings) -> SiteStatus:
    """How far a site and its links are. Raises `KafkaException` if this site's Kafka cannot be reached."""
    reader = clients.reader(settings.cluster(), settings.group)
    try:
        progress = Ledger(settings, reader).total()
        end = registrations_end(settings)
        known, now = interests(settings), time.time()
        stale, behind = stale_sites(settings, known, now), settings.sites.behind(settings.site, settings.site)
        tables = link_tables(settings, known)
        own = known.by_site.get(settings.site)
        counts = progress.counts + shard_status.written(settings)
        before_link = {} if own is None else own.before_link

        def link(site: str) -> LinkStatus:
            there, waiting_here = _from(settings, site, progress)
            of_neighbour = known.by_site.get(site)
            announced, ours = there.by_site.get(site), there.by_site.get(settings.site)
            received, forwarded = counts[f"from {site}"], counts[f"to {site}"]
            # A detour may leave on the link that it came by.
            possible = max(forwarded, progress.eligible(site) - before_link.get(site, 0))
            heartbeat, read_at = there.heartbeat(), time.time()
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
                silent_seconds=silence_s(settings, heartbeat, read_at),
                stale=tuple(other for other in stale if other in behind[site]),
                stale_there=heartbeat is not None and settings.site in stale_sites(settings, there, read_at, site),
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
            silent_seconds=silence_s(settings, known.heartbeat(), now),
            not_in_force_at=Propagation.of(settings, known.heartbeat(), end).waiting,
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
    topic, group = settings.topic(f"link.{site}"), settings.link_group(site)
    try:
        return _lag(settings, topic, group)
    except KafkaException as error:
        if (code := error.args[0].code()) not in clients.DENIED:
            raise
        resource = f"group {group}" if code == KafkaError.GROUP_AUTHORIZATION_FAILED else f"topic {topic}"
        clients.LOG.warning("the lag of %s needs the ACL Describe on the %s", site, resource)
        return None


def _lag(settings: SiteSettings, topic: str, group: str) -> int:
    """Records of a topic of this site that a group has not read yet."""
    offsets = group_offsets(settings.cluster(), group, topic)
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
