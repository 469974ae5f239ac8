"""What a process of a site knows: the site's own subscriptions and sources, and what other sites want.

All processes of a site follow its topics `registrations` and `interests`. One of them leads: it announces what the
subscribers here want, and passes on what neighbours know. The name of its producer keeps former leaders from writing.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Mapping
from contextlib import closing
from dataclasses import replace
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.broker import Broker
from sardonyx.errors import SardonyxError, SettingsError
from sardonyx.model import Subscription
from sardonyx.routing.interests import EVERYTHING, QUERIES, Change, Interests
from sardonyx.routing.kafka import clients
from sardonyx.routing.kafka.announcements import Announcement, Announcements, OwnInterests
from sardonyx.routing.kafka.catalog import Catalog, TopicWatch
from sardonyx.routing.kafka.clients import LOG, Consumer, KafkaException, Message, Producer, TopicPartition
from sardonyx.routing.kafka.registrations import Registration, Source
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.kafka.subscriptions import LocalSubscriptions
from sardonyx.routing.kafka.topics import topic_problems
from sardonyx.routing.router import Router
from sardonyx.subscriptions import tabular

__all__ = ["Control"]

POLL_S = 0.02
"""How long to wait for news before looking at the neighbours."""
AT_ONCE = 10_000
"""Records handled together: subscriptions are registered faster in large numbers."""
AGAIN_S = 1.0
"""How long to wait after an error of Kafka."""


class Control:
    """A thread that keeps a router up to date, and leads if it is told to."""

    def __init__(
        self,
        settings: SiteSettings,
        router: Router,
        population: Broker | None = None,
        *,
        subscriptions: LocalSubscriptions | None = None,
        routes: bool = True,
    ) -> None:
        """`router` has no subscriptions yet. It gets no joins; `population`, if it is given, gets everything.

        `subscriptions` takes the place of these two. Without `routes` the router learns nothing of other sites.
        """
        self._settings = settings
        self._catalog = Catalog(settings)
        self._router = router
        self._routes = routes
        self.subscriptions = subscriptions or LocalSubscriptions(settings.site, router.broker, population)
        self._topics = {settings.topic(name): name for name in ("registrations", "interests")[: 1 + routes]}
        self._own = OwnInterests(settings.site)
        self._all = Interests(settings.site, 0, QUERIES.empty_table())
        """Kept only where fewer are announced."""
        self._known = Announcements()
        self._disagreeing: set[str] = set()
        """Sites that know other links between sites than this one."""
        self._offsets: dict[str, int] = dict.fromkeys(self._topics, clients.OFFSET_BEGINNING)
        self._ends: dict[str, int] = {}
        self._leader: _Leader | None = None
        self._stop = threading.Event()
        self._ready = threading.Event()
        self._thread = threading.Thread(target=self._run, name="sardonyx-control", daemon=True)
        self._failure: BaseException | None = None
        self.leads = False
        """Whether this process is to announce things; set by whoever knows which process it is."""
        self.sources: dict[str, Mapping[str, Any]] = {}
        """The sources that are registered here."""

    @property
    def joins(self) -> set[str]:
        """Joins that are registered here, which the router leaves out."""
        return self.subscriptions.joins

    def start(self) -> None:
        """Wait until the router knows what the topics hold now."""
        self._thread.start()
        self._ready.wait()
        self.check()

    def check(self) -> None:
        """Raise the error that ended the thread, if one did."""
        if self._failure is not None:
            raise self._failure

    def close(self) -> None:
        """End the thread."""
        self._stop.set()
        if self._thread.is_alive():
            self._thread.join()

    def _run(self) -> None:
        try:
            watch = TopicWatch(self._catalog, [*self._topics, self._settings.topic("links")])
            while not self._stop.is_set():
                options = {"enable_partition_eof": True, "fetch_wait_max_ms": 100}
                with closing(_follower(self._settings, None, self._offsets, **options)) as reader:
                    self._read(reader, watch)
        except BaseException as error:  # noqa: BLE001  the thread that routes raises it
            self._failure = error
        finally:
            self._ready.set()
            self._resign()

    def _read(self, reader: Consumer, watch: TopicWatch) -> None:
        """Follow and lead, until the thread is stopped or a topic is re-created."""
        recreated: list[str] = []
        while not self._stop.is_set() and not recreated:
            try:
                self._follow(reader.consume(AT_ONCE, POLL_S))
                self._lead(reader)
                if recreated := watch.recreated():
                    self._start_over(recreated)
            except KafkaException as error:
                LOG.warning("%s: %s; trying again", self._settings.site, error.args[0].str())
                self._resign()
                self._stop.wait(AGAIN_S)

    def _start_over(self, topics: list[str]) -> None:
        self._resign()
        for topic in topics:
            if topic not in self._topics:
                LOG.error("%s was re-created and its offsets are gone: links may be read again, with duplicates", topic)
                continue
            self._offsets[topic] = clients.OFFSET_BEGINNING
            if self._topics[topic] == "interests":
                LOG.warning("%s was re-created; everything is announced again", topic)
                self._known.clear()
                self._ends["interests"] = -1
            else:
                LOG.error("%s was re-created: register its subscriptions and sources again before a restart", topic)
        for problem in topic_problems(self._settings):
            LOG.error("%s", problem)

    def _follow(self, messages: list[Message]) -> None:
        """Take over what the topics of this site say."""
        subscriptions: dict[str, Subscription | None] = {}
        sites: set[str] = set()
        for message in messages:
            if (error := message.error()) is not None and error.code() in clients.DENIED and not self._ready.is_set():
                raise SettingsError(f"{message.topic() or self._settings.group}: {error.str()}; it needs the ACL Read")
            if message.error() is not None and not clients.is_end(message):
                continue
            topic, _, offset = clients.place_of(message)
            if message.error() is not None:
                self._ends[self._topics[topic]] = offset
                continue
            self._offsets[topic] = offset + 1
            if self._topics[topic] == "interests":
                sites |= _taken(self._known, message)
                continue
            one = Registration.of(message.key() or b"", message.value())
            if one.problem is not None:
                LOG.error("%s, offset %s, is left out: %s", topic, offset, one.problem)
            if isinstance(one.registered, Source):
                self.sources[one.name] = one.registered.said()
            elif one.kind == "source":
                self.sources.pop(one.name, None)
            elif one.kind == "subscription":
                subscriptions[one.name] = one.registered
        if subscriptions:
            self._register(subscriptions)
        for site in sites:
            self._learn(site)
        if not self._ready.is_set() and len(self._ends) == len(self._topics):
            self._ready.set()

    def _register(self, changed: Mapping[str, Subscription | None]) -> None:
        self.subscriptions.apply(changed)
        if not self._routes:
            return
        table = tabular.from_records((one, None) for one in changed.values() if one is not None).table
        refused = pa.record_batch(_core.decompose(table, self._settings.limits.for_core())["errors"])["row"].to_pylist()
        gone = [name for name, one in changed.items() if one is None]
        gone += [table["subscription_id"][row].as_py() for row in refused]
        table = table.filter(pc.invert(pc.is_in(table["subscription_id"], pa.array(gone, pa.string()))))
        if self._settings.most_queries is None:
            self._own.change(table, gone)
            return
        self._all = self._all.changed(Change.of(self._settings.site, self._all.generation + 1, table, gone))
        self._own.replace(self._all.aggregated(self._settings.most_queries).queries)

    def _learn(self, site: str) -> None:
        """Tell the router what another site wants, once all of it is there."""
        is_other = site != self._settings.site and site in self._router.sites.neighbours  # it may have left
        if not is_other or not self._known.is_whole(site):
            return
        self._compare_links(site)
        since = self._router.generations.get(site, 0)
        generation = self._known.by_site[site].generation
        if generation <= since:
            return
        try:
            self._router.learn(self._known.news(site, since))
        except (ValueError, TypeError, KeyError, SardonyxError) as error:
            # It comes from people elsewhere, whose mistakes must not stop anybody here.
            LOG.error("%s: what %s wants cannot be read, so it gets everything: %r", self._settings.site, site, error)
            everything = pa.table({"subscription_id": [""], "query": [EVERYTHING]})
            self._router.learn(Interests.of(site, generation, everything))

    def _compare_links(self, site: str) -> None:
        """Tell once when another site knows other links than this one, and once when it no longer does."""
        if self._known.by_site[site].links == self._settings.sorted_links:
            if site in self._disagreeing:
                self._disagreeing.remove(site)
                LOG.info("%s: %s knows the same links between sites again", self._settings.site, site)
        elif site not in self._disagreeing:
            self._disagreeing.add(site)
            LOG.warning(
                "%s: %s knows other links between sites. Until all workers run with the same `links`, documents may "
                "miss a site or reach it twice", self._settings.site, site,
            )  # fmt: skip

    def _lead(self, reader: Consumer) -> None:
        if not self.leads or not self._ready.is_set():
            self._resign()
            return
        if self._leader is None:
            self._leader = _Leader(self._settings, self._catalog)
        if not self._leader.has_read_all:
            # A former leader may have written until a moment ago.
            place = TopicPartition(self._settings.topic("interests"), 0)
            _, end = reader.get_watermark_offsets(place, clients.WAIT_S)
            self._leader.has_read_all = self._ends["interests"] >= end
            if self._leader.has_read_all:
                self._drop_incomplete(self._leader)
            return
        site = self._settings.site
        known = self._known.by_site.get(site)
        generation = max(int(time.time() * 1000), self._leader.floor, known.generation if known else 0) + 1
        links, location = self._settings.sorted_links, self._settings.location
        now = Announcement(generation, dict(self._own.digests), dict(self.sources), links, location)
        if known is None or replace(known, generation=generation) != now:
            self._announce(self._own.records(now, known))
        for table, other in self._leader.news():
            theirs, mine = table.by_site[other], self._known.by_site.get(other)
            if mine is not None and mine.generation >= theirs.generation:
                continue
            if other == site:
                # From a time before this site's topics were made anew: what is said now has to outrank it.
                self._leader.floor = theirs.generation
                self._known.by_site.pop(site, None)
            else:
                self._announce(table.records(other, mine))

    def _drop_incomplete(self, leader: _Leader) -> None:
        """Announcements whose parts have expired or were deleted are written again in full: readers ignore them."""
        for site in [site for site in self._known.by_site if not self._known.is_whole(site)]:
            generation = self._known.by_site.pop(site).generation
            if site == self._settings.site:
                leader.floor = generation

    def _announce(self, records: list[tuple[bytes, bytes | None]]) -> None:
        assert self._leader is not None
        topic = self._settings.topic("interests")
        with clients.transaction(self._leader.writer):
            for key, value in records:
                clients.send(self._leader.writer, topic, value, key)
        for key, value in records:
            site = self._known.take(key, value)
        self._learn(site)

    def _resign(self) -> None:
        if self._leader is not None:
            self._leader.close()
            self._leader = None


class _Leader:
    """What only the leading process of a site has: a producer, and readers of the neighbours' interests."""

    def __init__(self, settings: SiteSettings, catalog: Catalog) -> None:
        self.writer: Producer = clients.producer(settings.cluster(), f"{settings.group}-control")
        self.has_read_all = False
        self.floor = 0
        self._settings = settings
        self._watches = {
            site: TopicWatch(catalog, [settings.topic("interests", site)], site) for site in settings.neighbours
        }
        self._neighbours = {site: self._connect(site) for site in self._watches}

    def _connect(self, site: str) -> tuple[Consumer, Announcements]:
        offsets = {self._settings.topic("interests", site): clients.OFFSET_BEGINNING}
        return _follower(self._settings, site, offsets), Announcements()

    def news(self) -> list[tuple[Announcements, str]]:
        """The sites of which neighbours know something new, each with what that neighbour knows."""
        found = []
        for neighbour, watch in self._watches.items():
            if watch.recreated():
                former, self._neighbours[neighbour] = self._neighbours[neighbour][0], self._connect(neighbour)
                former.close()
            reader, table = self._neighbours[neighbour]
            sites: set[str] = set()
            for message in reader.consume(AT_ONCE, 0):
                if message.error() is None:
                    sites |= _taken(table, message)
                else:
                    clients.is_end(message)
            found += [(table, site) for site in sorted(sites) if table.is_whole(site)]
        return found

    def close(self) -> None:
        clients.concurrently(Consumer.close, (reader for reader, _ in self._neighbours.values()))


def _follower(settings: SiteSettings, site: str | None, offsets: Mapping[str, int], **options: Any) -> Consumer:
    """A consumer of single-partition topics at a site, each from an offset."""
    reader = clients.consumer(settings.cluster(site), settings.group_at(site), auto_offset_reset="earliest", **options)
    reader.assign([TopicPartition(topic, 0, offset) for topic, offset in offsets.items()])
    return reader


def _taken(table: Announcements, message: Message) -> set[str]:
    """The site that a record is about; none if it is no announcement."""
    try:
        return {table.take(message.key() or b"", message.value())}
    except ValueError as error:
        LOG.error("%s, offset %s, is left out: %s", message.topic(), message.offset(), error)
        return set()
