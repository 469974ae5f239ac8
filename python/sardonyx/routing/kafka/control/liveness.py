"""Heartbeats as records of the topic `interests`: the leader writes the site's, and every other worker its own.

A site's heartbeat follows the records that it vouches for, so a reader has those first.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace

from sardonyx.kafka import clients
from sardonyx.kafka.clients import LOG, KafkaException
from sardonyx.routing.heartbeats import INTERVAL_S, Heartbeat, Watermark
from sardonyx.routing.kafka.control.announcements import HEARTBEAT, Announcements, state_key
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.sites import Sites

__all__ = ["Liveness", "Pacer", "heartbeat_record"]

SOONEST_S = 0.1
"""The least time between two heartbeats."""
WORKER_TIMEOUT_S = 15.0
"""After so long without a heartbeat, nobody waits for a worker's acknowledgement."""
CLOCK_SKEW_S = 5.0
"""By so much the clock of another site may be ahead."""
_WORKER = "worker"


class Pacer:
    """Says when to send a heartbeat: at each interval, and soon after a change. Not thread-safe."""

    def __init__(self) -> None:
        self._sent: object = None
        self._sent_at = self._ask_at = -INTERVAL_S

    def due(self, make: Callable[[], Heartbeat]) -> Heartbeat | None:
        """The heartbeat to send now, if any."""
        now = time.monotonic()
        if now < self._ask_at:
            return None
        began, heartbeat = time.thread_time(), make()
        # At a hub, making a heartbeat takes long enough to slow down routing.
        self._ask_at = now + min(max(SOONEST_S, 50 * (time.thread_time() - began)), INTERVAL_S)
        content = heartbeat.offsets, heartbeat.lagging, heartbeat.generations
        if content == self._sent and now < self._sent_at + INTERVAL_S - SOONEST_S:
            return None
        self._sent, self._sent_at = content, now
        return heartbeat


class Liveness:
    """Which subscriptions one worker routes by, and what it has heard of the site's other workers.

    The thread of `Control` calls `follow`, `send` and `close`; any thread may use the rest.
    """

    def __init__(self, settings: SiteSettings, sites: Sites) -> None:
        self._settings, self._sites = settings, sites
        self._name = clients.unique_id(_WORKER)
        self._applied = Heartbeat(0, sites.fingerprint)
        self._others: dict[str, tuple[bytes, float]] = {}
        """By name, the last heartbeat of each other worker, and when it was read."""
        self._pacer = Pacer()
        self._writer: clients.Producer | None = None
        self._is_listed = False
        self._reported: frozenset[str] = frozenset()
        self._quiet_until: float | None = None

    def stale(self) -> frozenset[str]:
        """The sites that get every document now, because this worker's tables may lack their newest subscriptions."""
        return self._applied.stale(self._settings.site, self._sites, time.time(), self._settings.stale_after_seconds)

    def watermarks(self) -> dict[str, Watermark]:
        """For `Router.watermarks`, with times that are not too late on the clock of any site."""
        applied = self._applied
        marks = applied.watermarks if applied.links == self._sites.fingerprint else {}
        return {site: Watermark(round(mark.time - CLOCK_SKEW_S, 3), mark.offset) for site, mark in marks.items()}

    def workers(self) -> list[Heartbeat]:
        """The heartbeats of this worker, and of the others that are alive."""
        since = time.monotonic() - WORKER_TIMEOUT_S
        others = (Heartbeat.from_bytes(value) for value, read_at in self._others.values() if read_at > since)
        return [self._applied, *filter(None, others)]

    def follow(self, known: Announcements, offset: int, generations: Mapping[str, int] | None) -> None:
        """Note that the router has learned `known`, and `registrations` before `offset`.

        `generations` are those of its links' tables; None if it has the queries of all sites.
        """
        site, sites = self._settings.site, self._sites
        heartbeat = known.heartbeat() or Heartbeat(0, sites.fingerprint)
        marks = {site: Watermark(0, offset)}
        for neighbour, behind in sites.behind(site, site).items():
            needed, has = heartbeat.generations.get(neighbour, 0), (generations or {}).get(neighbour, 0)
            for other in behind & heartbeat.watermarks.keys():
                # Kafka keeps no order between `interests` and `routes`. The generation 0 takes every document.
                if known.is_whole(other) if generations is None else needed == has or 0 < needed <= has:
                    marks[other] = heartbeat.watermarks[other]
                elif other in self._applied.watermarks and self._applied.links == heartbeat.links:
                    marks[other] = self._applied.watermarks[other]
        self._applied = Heartbeat(0, heartbeat.links, marks)
        before, now = self._others, time.monotonic()
        self._others = {
            name: before[name] if name in before and before[name][0] == value else (value, now)
            for name, value in known.state.items()
            if name.startswith(_WORKER) and name != self._name
        }

    def send(self, leads: bool) -> None:
        """Send this worker's heartbeat if it is due, and log stale tables. The leader deletes dead workers instead."""
        heartbeat = self._pacer.due(lambda: replace(self._applied, time=round(time.time(), 3)))
        if heartbeat is None:
            return
        self._report()
        if leads:
            for name, (_, read_at) in self._others.items():
                if time.monotonic() > read_at + WORKER_TIMEOUT_S:
                    self._write(name, None)
        if self._is_listed or not leads:
            self._is_listed = not leads
            self._write(self._name, None if leads else heartbeat.to_bytes())

    def close(self) -> None:
        """Delete this worker's heartbeat."""
        if self._is_listed:
            self._write(self._name, None)
        if self._writer is not None and self._writer.flush(1):
            self._writer.purge(blocking=False)

    def _write(self, name: str, value: bytes | None) -> None:
        self._writer = self._writer or clients.plain_producer(self._settings.cluster())
        with suppress(KafkaException, BufferError):  # the next heartbeat replaces it; the routing stage reports outages
            self._writer.produce(self._settings.topic("interests"), value, state_key(name))
            self._writer.poll(0)

    def _report(self) -> None:
        # All tables are stale at the start, until the workers have a leader.
        self._quiet_until = self._quiet_until or time.monotonic() + WORKER_TIMEOUT_S
        stale, site = self.stale(), self._settings.site
        if stale and time.monotonic() < self._quiet_until:
            return
        self._quiet_until = time.monotonic()
        if new := sorted(stale - self._reported):
            LOG.warning("%s: no current heartbeat of %s; all documents are kept for it", site, ", ".join(new))
        if back := sorted(self._reported - stale):
            LOG.info("%s: the routing table for %s is current again", site, ", ".join(back))
        self._reported = stale


def heartbeat_record(heartbeat: Heartbeat) -> tuple[bytes, bytes]:
    """The record with the heartbeat of a site."""
    return state_key(HEARTBEAT), heartbeat.to_bytes()
