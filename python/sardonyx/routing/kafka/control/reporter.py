"""`Reporter`: the leader of a site tells the neighbours, in the topic `interests`, what the site has completed.

It goes by committed offsets alone, so it speaks for all workers, and for Spark. It reads the ends of the links after
those offsets, so these ends include all that came of the documents before them.
"""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable, Mapping
from contextlib import closing, suppress

from sardonyx.kafka import clients
from sardonyx.kafka.clients import LOG, OFFSET_BEGINNING, KafkaException, TopicPartition
from sardonyx.routing.kafka.catalog import Catalog
from sardonyx.routing.kafka.control.announcements import state_key
from sardonyx.routing.kafka.control.following import POLL_S
from sardonyx.routing.kafka.control.upstream import Upstream
from sardonyx.routing.kafka.ledger import Ledger
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.progress_reports import INTERVAL_S, Completed, LinkEnd, LinkReports, ProgressReport, report_name

__all__ = ["Reporter"]

PATIENCE_S = 3 * INTERVAL_S
"""An input keeps up if the site has routed all that it held so long ago."""
WARNING_S = 60.0
"""The least time between two warnings."""


class Reporter:
    """`run` is for one thread."""

    def __init__(self, settings: SiteSettings, catalog: Catalog, reports: Mapping[str, LinkReports]) -> None:
        """`reports` are those of the neighbours."""
        self._settings, self._catalog, self._reports = settings, catalog, reports
        self.patience_s = PATIENCE_S
        """Set it before `run`, if the site commits less often than workers do."""

    def run(self, leads: Callable[[], bool], stop: threading.Event) -> None:
        """Report whenever this process leads, until it is stopped."""
        warn_at = 0.0
        while not stop.wait(POLL_S):
            if not leads():
                continue
            try:
                with closing(_Term(self._settings, self._catalog, self._reports, self.patience_s)) as term:
                    while leads() and not stop.is_set():
                        began = time.monotonic()
                        term.report()
                        stop.wait(began + INTERVAL_S - time.monotonic())
            except KafkaException as error:
                if time.monotonic() >= warn_at and not stop.is_set():
                    warn_at = time.monotonic() + WARNING_S
                    text = "%s: cannot report its progress, so the joins of other sites wait: %s"
                    LOG.warning(text, self._settings.site, error.args[0].str())
                stop.wait(clients.AGAIN_S)


def _now_us() -> int:
    return time.time_ns() // 1000


class _Term:
    """What a process knows while it leads. Methods raise `KafkaException`."""

    def __init__(
        self, settings: SiteSettings, catalog: Catalog, reports: Mapping[str, LinkReports], patience_s: float
    ) -> None:
        self._settings, self._catalog, self._reports, self._patience_s = settings, catalog, reports, patience_s
        self._upstream = Upstream(settings, reports)
        # With this isolation level, asking for offsets does not wait for open transactions.
        self._group = clients.consumer(settings.cluster(), settings.group, isolation_level="read_uncommitted")
        self._writer = clients.plain_producer(settings.cluster())
        self._links = {name: settings.topic(f"link.{name}") for name in settings.neighbours}
        self._probes: deque[tuple[int, LinkEnd]] = deque()
        """Recent times, each with an end of `documents` that includes all that was published before."""
        self._reported_at = time.time()
        site, sites = settings.site, settings.sites
        others = sites.neighbours.keys() - {site} if len(self._links) > 1 else ()
        self._onward = {root for root in others if sites.behind(site, root)}
        """The other sites whose documents this one passes on."""

    def close(self) -> None:
        self._writer.purge(blocking=False)
        self._upstream.close()
        self._group.close()

    def report(self) -> None:
        """Write one report."""
        settings, documents, now = self._settings, self._settings.topic("documents"), round(time.time(), 3)
        completed = {settings.site: self._own(documents), **self._in_transit()}
        ends = self._catalog.ends(self._links.values())
        report = ProgressReport(now, {name: LinkEnd(*ends[topic]) for name, topic in self._links.items()}, completed)
        key, self._reported_at = state_key(report_name(now, self._reported_at)), now
        with suppress(BufferError):  # the next report replaces it
            self._writer.produce(settings.topic("interests"), report.to_bytes(), key)
        self._writer.poll(0)

    def _own(self, documents: str) -> int:
        """The start of the last probe that the site has caught up with; with a backlog, where that begins."""
        now_us = _now_us()
        end = LinkEnd(*self._catalog.ends([documents])[documents])
        self._probes.append((now_us, end))
        while now_us - self._probes[0][0] > self._patience_s * 1e6:
            self._probes.popleft()
        places = clients.committed(self._group, documents, end.offsets)
        routed = LinkEnd(end.topic_id, {number: _offset(place, end.topic_id) for number, place in places.items()})
        for time_us, probed in reversed(self._probes):
            if routed.has_reached(probed):
                return time_us
        # Only markers of transactions may be left, or records that retention has deleted.
        next_us = self._upstream.next_time_us(None, {n: at or OFFSET_BEGINNING for n, at in routed.offsets.items()})
        if next_us is None:
            self._probes.append((now_us, routed))
        return now_us if next_us is None else min(next_us, now_us)

    def _in_transit(self) -> Completed:
        """What the neighbours have completed, as far as this site has routed it."""
        if not self._onward:
            return {}
        positions = Ledger(self._settings, self._group).total().positions
        completed: dict[str, int | None] = {}
        for name, reports in self._reports.items():
            if not self._onward.isdisjoint(self._upstream.roots(name)):
                topic_id, ends = reports.end
                read = LinkEnd(topic_id, {**dict.fromkeys(ends, 0), **positions.get(f"{name} {topic_id}", {})})
                completed |= self._upstream.completed(name, read, self._patience_s)
        return {root: time_us for root, time_us in completed.items() if root in self._onward}


def _offset(place: TopicPartition, topic_id: str) -> int:
    """A committed offset of `documents`; 0 if there is none for this incarnation of the topic."""
    return max(place.offset, 0) if (place.metadata or topic_id) == topic_id else 0
