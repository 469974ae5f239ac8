"""`SiteReports`: how far the documents of all sites have reached the topic `matched` of the service's site."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime

from sardonyx.kafka import clients
from sardonyx.kafka.clients import KafkaException
from sardonyx.kafka.connection import CHECK_SECONDS, Connection
from sardonyx.kafka.records import Received
from sardonyx.model import from_microseconds
from sardonyx.routing.kafka import SiteSettings
from sardonyx.routing.kafka.admin.propagation import HeartbeatReader, StateReader
from sardonyx.routing.progress_reports import INTERVAL_S, MATCHED, ProgressReport
from sardonyx.service.connectors.kafka.producer import Producer, Report
from sardonyx.service.contracts.sources import MessageBatch

__all__ = ["SiteReports"]

NOTICE_SECONDS = 30.0
"""A site whose progress is unknown or so far behind, for so long, is named in a warning."""
_READ_SECONDS = 600.0
"""Without a heartbeat, the first look reads all of `interests`."""

_UNKNOWN = Report({}, None)


class SiteReports(Producer):
    """Reads the site's reports in its topic `interests`. A failure of that holds joins, but never the documents."""

    def __init__(
        self, connection: Connection, settings: SiteSettings, group: str, marks: Mapping[str, str],
        has_deadlines: Callable[[], bool],
    ) -> None:  # fmt: skip
        super().__init__(marks)
        self._has_deadlines = has_deadlines
        self._connection, self._settings, self._group = connection, settings, group
        self._topic, self._topic_id = settings.topic("interests"), ""
        self._consumer: clients.Consumer | None = None
        self._until = datetime.now(UTC)
        self._behind_since: dict[str, float] = {}
        self._unreported_since: dict[str, float] = {}
        self._warnings: list[str] = []

    async def applied_to(
        self, batch: MessageBatch, records: Sequence[Received], topic_id: str, offsets: Mapping[int, int]
    ) -> MessageBatch:
        """With warnings about the sites that joins wait for."""
        batch = await super().applied_to(batch, records, topic_id, offsets)
        return replace(batch, warnings=[*batch.warnings, *self._warnings]) if self._warnings else batch

    def disconnect(self) -> None:
        """Release the consumer, on the thread of the connection."""
        consumer, self._consumer = self._consumer, None
        if consumer is not None:
            consumer.close()

    def _accepted(self, until: datetime) -> datetime | None:
        """A site with a backlog reports the timestamp of its next document, which takes back no earlier report."""
        if until < self._until:
            return None
        self._until = until
        return until

    def _search_seconds(self, records: Sequence[Received]) -> float:
        return INTERVAL_S if records else CHECK_SECONDS

    async def _ask(self) -> Report | None:
        try:
            return await self._connection.call(self._latest, seconds=_READ_SECONDS)
        except (KafkaException, TimeoutError) as error:
            if isinstance(error, KafkaException) and error.args[0].code() in clients.DENIED:
                self._warnings = [f"joins do not wait for the sites; allow Read on the topic {self._topic}"]
                return None
            self._warnings = [f"the progress of the sites cannot be read: {self._connection.cluster.explain(error)}"]
            return _UNKNOWN if self._has_reported else None

    def _latest(self) -> Report | None:
        topic_id = self._connection.describe(self._topic).topic_id
        if self._consumer is None or topic_id != self._topic_id:
            self.disconnect()
            self._consumer = consumer = clients.reader(self._connection.cluster.config, self._group)
            self._heartbeats = HeartbeatReader(self._settings, consumer)
            self._state, self._topic_id = StateReader(self._settings, consumer, MATCHED), topic_id
        if (heartbeat := self._heartbeats.latest()) is None:  # no worker has ever run
            self._note_sites([], [self._settings.site])
            return None
        if (report := ProgressReport.from_bytes(self._state.latest() or b"", MATCHED)) is None:
            self._note_sites([self._settings.site], [])
            return _UNKNOWN
        now, end = time.time(), report.links[MATCHED]
        times = {root: min(max(time_us or 0, 0), int(now * 1e6)) for root, time_us in report.completed.items()}
        behind = [root for root, time_us in times.items() if time_us < (now - NOTICE_SECONDS) * 1e6]
        behind = [self._settings.site] if report.time < now - NOTICE_SECONDS else behind
        sites = self._settings.sites
        # The service keeps running while the network changes, so its `links` may name a site that has left.
        expected = sites.neighbours if heartbeat.links == sites.fingerprint else ()
        self._note_sites(behind, [site for site in expected if site not in times])
        least_us = min(times.values(), default=0)
        return Report(end.offsets, from_microseconds(least_us) if least_us else None, end.topic_id)

    def _note_sites(self, behind: Sequence[str], unreported: Sequence[str]) -> None:
        now = time.monotonic()
        self._behind_since = {site: self._behind_since.get(site, now) for site in behind}
        self._unreported_since = {site: self._unreported_since.get(site, now) for site in unreported}
        self._warnings = [
            f"joins wait for the site {site}, which is stopped or behind: check its workers, and those on the way"
            for site, since in sorted(self._behind_since.items())
            if now - since >= NOTICE_SECONDS
        ]
        self._warnings += (
            f"no progress of the site {site} has been reported, so deadlines do not wait for it, and absences may be "
            "false: run its workers, and those on the way, with this release or the previous one"
            for site, since in sorted(self._unreported_since.items())
            if now - since >= NOTICE_SECONDS and self._has_deadlines()
        )
