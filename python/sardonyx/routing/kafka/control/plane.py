"""What a process of a site knows: the site's own subscriptions and sources, and what other sites want.

All processes of a site follow its topics `registrations`, `interests` and `routes`; one of them also announces, and
reports the progress of the site.
"""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import closing
from functools import partial
from typing import Any

import pyarrow as pa

from sardonyx.broker import Broker
from sardonyx.errors import SardonyxError, SettingsError
from sardonyx.kafka import clients
from sardonyx.kafka.catch_up import CatchUp
from sardonyx.kafka.clients import LOG, Consumer, KafkaException, Message
from sardonyx.routing import entries
from sardonyx.routing.interests import EVERYTHING, Interests
from sardonyx.routing.kafka.catalog import Catalog, TopicWatch
from sardonyx.routing.kafka.control.announcer import Announcer
from sardonyx.routing.kafka.control.following import (
    AT_ONCE,
    POLL_S,
    follower,
    mark_of,
    may_displace,
    note_edits,
    registrations,
    taken,
)
from sardonyx.routing.kafka.control.former_links import require_new_topics, unrerouted
from sardonyx.routing.kafka.control.liveness import Liveness
from sardonyx.routing.kafka.control.reporter import Reporter
from sardonyx.routing.kafka.control.subscriptions import LocalSubscriptions
from sardonyx.routing.kafka.control.tables import Acknowledgements, RoutesTopic
from sardonyx.routing.kafka.progress import Progress
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.kafka.topics import accepts_projections, registrations_lag_s, topic_problems
from sardonyx.routing.router import Router

__all__ = ["Control"]


class Control:
    """Keeps a router up to date on a thread, and announces and reports on other ones while it `leads`."""

    def __init__(
        self,
        settings: SiteSettings,
        router: Router,
        population: Broker | None = None,
        *,
        subscriptions: LocalSubscriptions | None = None,
        routes: bool = True,
        progress: Callable[[], Progress] = Progress,
    ) -> None:
        """`router` has no subscriptions yet. It gets no joins; `population`, if it is given, gets everything.

        `subscriptions` takes the place of these two. Without `routes` the router learns nothing of other sites.
        `progress` reads what the site has committed.
        """
        self._settings = settings
        self._catalog = Catalog(settings)
        self._router = router
        self._routes = routes
        self.subscriptions = subscriptions or LocalSubscriptions(settings.site, router.broker, population)
        router.versions = self.subscriptions.versions
        self._lag_s = math.inf
        """For how long `registrations` keeps replaced records."""
        self._topics = {settings.topic(name): name for name in ("registrations", "interests")[: 1 + routes]}
        self._copies = RoutesTopic(())
        self._by_link = False
        """Whether the router has the tables of the links, or the queries of all sites."""
        self._news: set[str] = set()
        """Sites of which the topics say something that the router has not heard."""
        self._known = Acknowledgements()
        self._disagreeing: set[str] = set()
        """Sites that know other links between sites than this one."""
        self._offsets: dict[str, int] = dict.fromkeys(self._topics, clients.OFFSET_BEGINNING)
        self._ends: set[str] = set()
        self._stop = threading.Event()
        self._ready = threading.Event()
        self._reached = 0
        """The offset in `registrations` before which all is applied, with the markers of transactions."""
        self.liveness = Liveness(settings, router.sites)
        self._announcer = Announcer(settings, router.sites, self._catalog, self._stop, self.liveness.workers, progress)
        self.reports = self._announcer.reports
        """What each neighbour has reported of its progress, while this process leads."""
        self._threads: list[threading.Thread] = []
        self._failure: BaseException | None = None
        self.sources: dict[str, Mapping[str, Any]] = {}
        """The sources that are registered here."""
        self._reporter = Reporter(settings, self._catalog, self.reports, self.sources)

    @property
    def joins(self) -> set[str]:
        """Joins that are registered here, which the router leaves out."""
        return self.subscriptions.joins

    @property
    def leads(self) -> bool:
        """Whether this process is to announce things; set by whoever knows which process it is."""
        return self._announcer.leads

    @leads.setter
    def leads(self, leads: bool) -> None:
        self._announcer.leads = leads

    def lead_on_spark(self, trigger_s: float) -> None:
        """Lead for good, as the only process of the site, whose batches are so many seconds apart."""
        self._announcer.leads = self._announcer.on_spark = True
        self._reporter.patience_s += 2 * trigger_s

    def start(self) -> None:
        """Wait until the router knows what the topics hold now."""
        routes = self._settings.topic("routes")
        aggregates = self._routes and self._settings.aggregate
        if aggregates := aggregates and not clients.missing_topics(self._settings.cluster(), [routes]):
            self._topics[routes], self._offsets[routes] = "routes", clients.OFFSET_BEGINNING
            self._copies = RoutesTopic(self._settings.neighbours)
        self._lag_s = registrations_lag_s(self._settings)
        self._spawn("control", self._run)
        self._ready.wait()
        self.check()
        if self._routes:
            require_new_topics(self._settings, self._known)
            for problem in unrerouted(self._settings, self._known):
                LOG.warning("%s", problem)
            if self._known.by_site:  # projections may wait for queries that were withdrawn before this start
                self._router.table.withdrawn_at = dict.fromkeys(self._router.sites.neighbours, time.time())
            self._announcer.projection = accepts_projections(self._settings, self._lag_s)
            self._spawn("announcer", partial(self._announcer.run, aggregates))
            self._spawn("reporter", partial(self._reporter.run, lambda: self.leads, self._stop))

    def _spawn(self, name: str, work: Callable[[], None]) -> None:
        def run() -> None:
            try:
                work()
            except BaseException as error:  # noqa: BLE001  the thread that routes raises it
                self._failure = error
            finally:
                self._ready.set()

        self._threads.append(thread := threading.Thread(target=run, name=f"sardonyx-{name}", daemon=True))
        thread.start()

    def check(self) -> None:
        """Raise the error that ended a thread, if one did."""
        if self._failure is not None:
            raise self._failure

    def close(self) -> None:
        """End the threads."""
        self._stop.set()
        for thread in self._threads:
            # A report is worth no wait for a Kafka that does not answer.
            thread.join(clients.CLOSE_S if thread.name == "sardonyx-reporter" else None)

    def _run(self) -> None:
        watch = TopicWatch(self._catalog, [*self._topics, self._settings.topic("links")])
        with closing(self.liveness):
            while not self._stop.is_set():
                with closing(follower(self._settings, None, self._offsets)) as reader:
                    self._read(reader, watch)

    def _read(self, reader: Consumer, watch: TopicWatch) -> None:
        """Follow, until the thread is stopped or a topic is re-created."""
        recreated: list[str] = []
        catch_up = CatchUp(reader)
        while not self._stop.is_set() and not recreated:
            try:
                messages = reader.consume(AT_ONCE, POLL_S)
                if not self._ready.is_set():
                    self._ends |= catch_up.topics(messages)
                self._follow(messages)
                if self._routes and self._ready.is_set():
                    self.liveness.send(self.leads)
                if recreated := watch.recreated():
                    self._start_over(recreated)
            except KafkaException as error:
                LOG.warning("%s: %s; trying again", self._settings.site, error.args[0].str())
                self._stop.wait(clients.AGAIN_S)

    def _start_over(self, topics: list[str]) -> None:
        for topic in topics:
            if topic not in self._topics:
                LOG.error("%s was re-created and its offsets are gone: links may be read again, with duplicates", topic)
                continue
            self._offsets[topic] = clients.OFFSET_BEGINNING
            if self._topics[topic] == "registrations":
                LOG.error("%s was re-created: register its subscriptions and sources again before a restart", topic)
                self.subscriptions.versions.clear()
                continue
            LOG.warning("%s was re-created; everything is announced again", topic)
            if self._topics[topic] == "interests":
                self._known.clear()
            else:
                self._copies = RoutesTopic(self._settings.neighbours)
                if self._by_link:
                    self._router.table.start_over(by_link=True)
        for problem in topic_problems(self._settings):
            LOG.error("%s", problem)

    def _follow(self, messages: list[Message]) -> None:
        """Take over what the topics of this site say."""
        records: dict[str, list[Message]] = {"registrations": [], "interests": [], "routes": []}
        for message in messages:
            if (error := message.error()) is not None and error.code() in clients.DENIED and not self._ready.is_set():
                raise SettingsError(f"{message.topic() or self._settings.group}: {error.str()}; it needs the ACL Read")
            if error is not None and not clients.is_end(message):
                continue
            topic, _, offset = clients.place_of(message)
            if self._topics[topic] == "registrations":
                self._reached = offset + (error is None)
            if error is not None:
                self._ends.add(topic)
            else:
                self._offsets[topic] = offset + 1
                records[self._topics[topic]].append(message)
        if subscriptions := registrations(records["registrations"], self.sources):
            if self._settings.neighbours and self._settings.shards is None:
                self._note_edits(records["registrations"])
            self.subscriptions.apply(subscriptions)
        self.subscriptions.version = max(0, self._offsets[self._settings.topic("registrations")])
        self._news |= taken(self._known.take, records["interests"]) | taken(self._copies.take, records["routes"])
        if len(self._ends) == len(self._topics):
            if self._news or not self._ready.is_set():
                self._learn()
            if messages:
                self.liveness.follow(self._known, self._reached, self._router.generations if self._by_link else None)
            self._ready.set()

    def _note_edits(self, messages: list[Message]) -> None:
        note_edits(messages, self.subscriptions)
        for message in () if self._ready.is_set() else reversed(messages):
            if may_displace(message, self._lag_s):
                self.subscriptions.versions.note_gap(mark_of(message))
                break

    def _learn(self) -> None:
        """Tell the router the news, in the form that all sites can give."""
        others = self._router.sites.neighbours.keys() - {self._settings.site}
        sites, self._news = self._news & others, set()  # a site may have left
        by_link = "routes" in self._topics.values() and self._known.all_aggregate(self._router.sites.neighbours)
        if by_link != self._by_link:
            self._by_link, sites = by_link, others
            self._router.table.start_over(by_link)
            self._known.forget_news()
            if self._ready.is_set():
                form = "an aggregated table for each link" if by_link else "the queries of all sites"
                LOG.info("%s: routes by %s from now on", self._settings.site, form)
        if by_link:  # a copy may wait for its acknowledgement, which names no site
            sites |= self._copies.tables.keys() - self._router.generations.keys()
        for site in sites:
            if self._known.is_whole(site):
                self._compare_links(site)
                if not by_link:
                    self._learn_site(site)
            if site in self._copies.tables:
                self._learn_link(site)

    def _learn_link(self, neighbour: str) -> None:
        copy = self._copies.tables[neighbour]
        changed = copy.changes()
        if self._by_link and copy.is_broken:
            if self._router.generations.pop(neighbour, None) is not None:
                text = "%s lacks records, so %s gets everything until the workers of %s restart"
                LOG.error(text, self._settings.topic("routes"), neighbour, self._settings.site)
                self._router.table.learn_link(neighbour, {entries.SILENT_KEY: entries.SILENT})
        elif self._by_link and copy.generation is not None:
            if neighbour not in self._router.generations:
                # Kafka keeps no order between topics: `routes` may still show what it held before `aggregate` was off.
                if self._known.is_stale(neighbour, copy.generation):
                    return
                changed = {**changed, entries.SILENT_KEY: None, **copy.entries}
            self._router.table.learn_link(neighbour, changed)
            self._router.generations[neighbour] = copy.generation

    def _learn_site(self, site: str) -> None:
        since = self._router.generations.get(site, 0)
        generation = self._known.by_site[site].generation
        if generation <= since:
            return
        try:
            self._router.learn(self._known.news(site, since))
        except (ValueError, TypeError, KeyError, SardonyxError) as error:
            # It comes from people elsewhere, whose mistakes must not stop anybody here.
            LOG.error(
                "%s: the routing queries of %s cannot be read, so it gets everything: %r",
                self._settings.site,
                site,
                error,
            )
            everything = pa.table({"subscription_id": [""], "query": [EVERYTHING]})
            self._router.learn(Interests.of(site, generation, everything))

    def _compare_links(self, site: str) -> None:
        """Tell once when another site knows other links than this one, and once when it no longer does."""
        if self._settings.has_links(self._known.by_site[site].links):
            if site in self._disagreeing:
                self._disagreeing.remove(site)
                LOG.info("%s: %s has the same `links` again", self._settings.site, site)
        elif site not in self._disagreeing:
            self._disagreeing.add(site)
            LOG.warning(
                "%s: %s has different `links`. Until all workers run with the same `links`, links carry "
                "every document, and a new site may miss some", self._settings.site, site,
            )  # fmt: skip
