"""`Announcer`: one process of a site leads. It announces what is wanted here, and copies what neighbours announce.

It is the only writer of the tables in `interests` and `routes`: the name of its producer fences former leaders.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack, closing, suppress
from dataclasses import replace

from sardonyx.kafka import clients
from sardonyx.kafka.clients import LOG, KafkaException
from sardonyx.routing.changes import SubscriptionChanges
from sardonyx.routing.heartbeats import Heartbeat, Watermark
from sardonyx.routing.kafka.catalog import Catalog, TopicWatch
from sardonyx.routing.kafka.control.announcements import Announcement
from sardonyx.routing.kafka.control.demand import Demand
from sardonyx.routing.kafka.control.following import POLL_S, Follower, registrations
from sardonyx.routing.kafka.control.liveness import Pacer, heartbeat_record
from sardonyx.routing.kafka.control.neighbours import ALL, Neighbour
from sardonyx.routing.kafka.control.registrations import LINGER_MS
from sardonyx.routing.kafka.control.tables import InterestsTopic, Records, RoutesTopic
from sardonyx.routing.kafka.progress import Progress
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.progress_reports import LinkReports
from sardonyx.routing.sites import Sites

__all__ = ["Announcer"]

_TRANSACTION = 20_000
"""Records in one transaction, which must not time out. Readers wait for the seal, so a table may take several."""
KEPT_S = 600.0
"""How long a `Demand` outlives a term: from an old offset it would miss tombstones that compaction has dropped."""


class Announcer:
    """`run` is for one thread; any thread may set `leads`."""

    def __init__(
        self,
        settings: SiteSettings,
        sites: Sites,
        catalog: Catalog,
        stop: threading.Event,
        workers: Callable[[], list[Heartbeat]] = list,
        progress: Callable[[], Progress] = Progress,
    ) -> None:
        """`workers` gives the heartbeats of the site's workers, and `progress` what they have committed."""
        self._workers, self._progress = workers, progress
        self._settings, self._sites, self._catalog, self._stop = settings, sites, catalog, stop
        self._demand: Demand | None = None
        self.leads = False
        self.on_spark = False
        self.projection = True
        """Whether the site accepts projections; set it before `run`."""
        self.reports = {name: LinkReports(settings.site) for name in sites.neighbours[settings.site]}
        """What each neighbour has reported of its progress, which only the leader reads."""

    def run(self, aggregates: bool) -> None:
        """Announce whenever this process leads, until it is stopped. With `aggregates` the site has `routes`."""
        led_at = time.monotonic()
        while not self._stop.wait(POLL_S):
            if time.monotonic() - led_at > KEPT_S:
                self._demand = None
            try:
                if self.leads:
                    self._lead(aggregates)
                    led_at = time.monotonic()
            except KafkaException as error:
                LOG.warning("%s: %s; trying again", self._settings.site, error.args[0].str())
                led_at = time.monotonic()
                self._stop.wait(clients.AGAIN_S)

    def _lead(self, aggregates: bool) -> None:
        """One term; it also ends when the form of announcements changes, or a topic is re-created."""
        settings = self._settings
        topics = [settings.topic(name) for name in ("registrations", "interests", "routes")[: 2 + aggregates]]
        watch = TopicWatch(self._catalog, topics)
        with ExitStack() as stack:
            term = stack.enter_context(closing(_Term(settings, self._sites, self._catalog, aggregates, self.reports)))
            term.adopt_links(self._progress)
            by_link, demand = term.by_link(), self._demand
            if demand is None or by_link != (demand.aggregator is not None):
                demand = self._demand = Demand(settings, self._sites, by_link, projection=self.projection)
            topic_id = self._catalog.describe(topics[0])[0]
            if topic_id != demand.topic_id:
                demand.topic_id, demand.offset = topic_id, clients.OFFSET_BEGINNING
            reader = stack.enter_context(closing(Follower(settings, None, "registrations", demand.offset)))
            polled_at = caught_up_at = 0.0
            pending: SubscriptionChanges | None = None
            announced: Watermark | None = None
            while self.leads and not self._stop.is_set() and not watch.recreated():
                if pending is None:
                    polled_at = round(time.time(), 3)
                    if changed := registrations(reader.poll(POLL_S), demand.sources, quiet=True):
                        pending = SubscriptionChanges.of(changed)
                # A worker could not answer a projection for a version that it has not read yet.
                if pending is not None and pending.ids("xquery") and not self._is_loaded(reader.offset):
                    self._stop.wait(POLL_S)
                else:
                    if pending is not None:
                        demand.register(pending)
                    pending, demand.offset = None, reader.offset
                    if reader.is_current:
                        caught_up_at = caught_up_at if reader.has_backlog else polled_at
                        announced = Watermark(caught_up_at, reader.reached)
                if term.relay() and term.by_link() != by_link:
                    return
                if announced is not None:
                    term.announce(demand)
                    term.beat(announced, self._workers, topic_id, self.on_spark)

    def _is_loaded(self, offset: int) -> bool:
        """Whether all live workers have applied `registrations` before an offset."""
        return all(worker.offsets.get(self._settings.site, offset) >= offset for worker in self._workers())


class _Term:
    """What a process knows while it leads. After a `KafkaException` it no longer equals the topics."""

    def __init__(
        self, settings: SiteSettings, sites: Sites, catalog: Catalog, aggregates: bool,
        reports: Mapping[str, LinkReports],
    ) -> None:  # fmt: skip
        self._settings, self._sites, self._aggregates = settings, sites, aggregates
        self._writer = clients.producer({"linger.ms": LINGER_MS} | settings.cluster(), f"{settings.group}-control")
        self._known, self._routes = InterestsTopic(), RoutesTopic(settings.neighbours if aggregates else ())
        for name, topic in (("interests", self._known), ("routes", self._routes))[: 1 + aggregates]:
            for key, value in clients.read_all(settings.cluster(), settings.topic(name), settings.group):
                with suppress(ValueError):  # `Control` logs it
                    topic.take(key, value)
        own = self._known.by_site.get(settings.site)
        self._floor = own.generation if own else 0
        # Copies are not kept up to date while the site does not aggregate.
        self._is_stale = own is None or not own.aggregates
        self._is_first = True
        self._former = own
        last = self._known.heartbeat()
        # The copies outlive a term, and so do their watermarks.
        self._heartbeat = last if last and last.links == sites.fingerprint else Heartbeat(0, sites.fingerprint)
        if last is None:  # neighbours report an announcement without a heartbeat
            self._write([], [self._empty_heartbeat()])
        self._pacer = Pacer()
        self._announced = Announcement(0, {}, {}, settings.sorted_links, settings.location, aggregates)
        # Announcements whose parts have expired or were deleted are written again in full: readers ignore them.
        for site in [site for site in self._known.by_site if not self._known.is_whole(site)]:
            del self._known.by_site[site]
        self._neighbours = [Neighbour(settings, catalog, name, reports[name]) for name in settings.neighbours]

    def close(self) -> None:
        clients.concurrently(Neighbour.close, self._neighbours)

    def _empty_heartbeat(self) -> tuple[bytes, bytes]:
        """A record that vouches for no table."""
        return heartbeat_record(Heartbeat(time.time(), self._sites.fingerprint))

    def adopt_links(self, progress: Callable[[], Progress]) -> None:
        """If the site's links have changed, drop the tables of the former trees, and tell the neighbours to do so."""
        if self._former is None:
            return
        if has_changed := not self._settings.has_links(self._former.links):
            self._is_stale = True
            for name, copy in self._routes.tables.items():
                self._write(self._routes.update(name, copy.replacing(ALL), 0), self._known.acknowledge(name, 0))
            self._write([], [self._empty_heartbeat()])
        if has_changed or self._former.unlinked is not None:
            neighbours, now = self._settings.neighbours, progress()
            unlinked = {link: ends for link, ends in now.positions.items() if link.partition(" ")[0] not in neighbours}
            former = {site for link in self._former.links if self._settings.site in link for site in link}
            # A new link has had no table yet, so what it did not take came before it.
            before = {name: now.eligible(name) - now.counts[f"to {name}"] for name in neighbours if name not in former}
            self._announced = replace(
                self._announced, unlinked=unlinked, before_link={**self._former.before_link, **before}
            )

    def beat(self, own: Watermark, workers: Callable[[], list[Heartbeat]], topic_id: str, on_spark: bool) -> None:
        """Write the site's heartbeat if it is due. Call it after `announce`, for whose records it vouches."""

        def make() -> Heartbeat:
            site = self._settings.site
            heard = {one.name: last for one in self._neighbours if (last := one.heartbeat()) is not None}
            return replace(
                self._heartbeat,
                time=round(time.time(), 3),
                watermarks={**self._heartbeat.watermarks, site: own},
                generations={name: copy.generation or 0 for name, copy in self._routes.tables.items()},
                topic_id=topic_id,
                on_spark=on_spark,
            ).merged(site, self._sites, heard, workers())

        if (heartbeat := self._pacer.due(make)) is not None:
            self._heartbeat = heartbeat
            self._write([], [heartbeat_record(heartbeat)])

    def by_link(self) -> bool:
        return self._aggregates and self._known.all_aggregate(self._sites.neighbours.keys() - {self._settings.site})

    def relay(self) -> bool:
        """Copy the announcements that neighbours have and this site lacks; returns whether there were any."""
        records: Records = []
        for neighbour in self._neighbours:
            for site in neighbour.news():
                theirs, mine = neighbour.known.by_site[site], self._known.by_site.get(site)
                if mine is not None and mine.generation >= theirs.generation:
                    continue
                if site == self._settings.site:
                    # From a time before this site's topics were re-created: what is said now has to outrank it.
                    self._floor = max(self._floor, theirs.generation)
                    self._known.by_site.pop(site, None)
                else:
                    records += self._taken(neighbour.known.records(site, mine))
        self._write([], records)
        return bool(records)

    def announce(self, demand: Demand) -> None:
        """Write what has changed here and behind the links."""
        known = self._known.by_site.get(self._settings.site)
        generation = max(int(time.time() * 1000), self._floor, self._known.table.generation or 0) + 1
        copies, records = self._aggregate(demand, generation) if self._aggregates else ([], [])
        now = replace(self._announced, generation=generation, parts=demand.own.digests, sources=demand.sources)
        if known is None or replace(known, generation=generation) != now:
            # After the table: a neighbour trusts that once it has read this.
            records += self._taken(demand.own.records(now, known))
            self._floor = generation
        self._write(copies, records)

    def _aggregate(self, demand: Demand, generation: int) -> tuple[Records, Records]:
        """The records for `routes` and `interests`."""
        aggregator, is_first, self._is_first = demand.aggregator, self._is_first, False
        copies: Records = []
        records: Records = []
        for neighbour in self._neighbours:
            name, copy = neighbour.name, self._routes.tables[neighbour.name]
            news = neighbour.changes(copy)
            if news is None and is_first and (self._is_stale or copy.is_broken or copy.generation is None):
                news = copy.replacing(ALL), 0
            if news is None and not is_first:
                continue
            if news is not None:
                copies += self._routes.update(name, *news)
                records += self._known.acknowledge(name, news[1])
            changed = copy.changes()
            if aggregator is not None:
                aggregator.learn(
                    name, {**dict.fromkeys(aggregator.held(name)), **copy.entries} if is_first else changed
                )
        changed = {} if aggregator is None else aggregator.changes()
        if is_first:
            changed = dict(self._known.table.replacing(ALL if aggregator is None else aggregator.entries()))
        return copies, self._known.update(changed, generation) + records

    def _taken(self, records: Records) -> Records:
        for key, value in records:
            self._known.take(key, value)
        return records

    def _write(self, copies: Records, announcements: Records) -> None:
        routes, interests = map(self._settings.topic, ("routes", "interests"))
        records = [(routes, *each) for each in copies] + [(interests, *each) for each in announcements]
        for start in range(0, len(records), _TRANSACTION):
            with clients.transaction(self._writer):
                for topic, key, value in records[start : start + _TRANSACTION]:
                    clients.send(self._writer, topic, value, key)
