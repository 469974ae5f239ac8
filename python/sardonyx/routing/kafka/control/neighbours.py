"""`Neighbour`: what the leader of a site reads of the topic `interests` at the other end of a link."""

from __future__ import annotations

import time
from dataclasses import replace

from sardonyx.kafka.clients import LOG, close_in_time
from sardonyx.routing import entries
from sardonyx.routing.entries import Entries
from sardonyx.routing.heartbeats import Heartbeat
from sardonyx.routing.kafka.catalog import Catalog, TopicWatch
from sardonyx.routing.kafka.control.announcements import HEARTBEAT, STATE
from sardonyx.routing.kafka.control.following import Follower, taken
from sardonyx.routing.kafka.control.tables import InterestsTopic, SealedTable
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.progress_reports import LinkReports

__all__ = ["ALL", "NO_HEARTBEAT", "Neighbour"]

ALL = {entries.SILENT_KEY: entries.SILENT}
"""The table of a link that takes every document."""
NO_HEARTBEAT = (
    "{} has no readable heartbeat, so results of edited transformations may be lost there, and joins do not wait for "
    "it: run its workers with this release or the previous one"
)


class Neighbour:
    """Not thread-safe. Its methods raise `KafkaException`."""

    def __init__(self, settings: SiteSettings, catalog: Catalog, name: str, reports: LinkReports) -> None:
        """It keeps the `reports` of the neighbour's progress up to date."""
        self._settings, self.name, self._reports = settings, name, reports
        self._fingerprint = settings.sites.fingerprint
        self._watch = TopicWatch(catalog, [settings.topic("interests", name)], name)
        self._connect()

    def _connect(self) -> None:
        self._follower = Follower(self._settings, self.name, "interests")
        self.known = InterestsTopic()
        self._is_copied = False
        self._has_news = False
        self._is_reported = False
        self._heartbeat: Heartbeat | None = None

    def _reconnect(self) -> None:
        former = self._follower
        self._connect()
        former.close()

    def close(self) -> None:
        """Release the consumer."""
        close_in_time(self._follower.close, self.name)

    def news(self) -> list[str]:
        """Read on; returns the sites of which it has a new, complete announcement."""
        if self._watch.recreated():
            self._reconnect()
        before, was_current = self.known.state.get(HEARTBEAT), self._follower.is_current
        changed = taken(self.known.take, self._follower.poll(0))
        sites = changed - {STATE}
        if self.known.state.get(HEARTBEAT) != before:
            agreed, heartbeat = self._agrees(), self.known.heartbeat()
            self._heartbeat = heartbeat and heartbeat.received_at(round(time.time(), 3))
            self._has_news |= agreed != self._agrees()
        if self._follower.is_current and (STATE in changed or not was_current):
            self._reports.see(self.known.state, is_news=was_current)
        self._report_missing_heartbeat()
        self._has_news |= bool(sites)
        return [site for site in sorted(sites) if self.known.is_whole(site)]

    def _report_missing_heartbeat(self) -> None:
        """A site writes its first heartbeat before its announcement, so no outage explains a missing one."""
        is_missing = self._follower.is_current and self._heartbeat is None and self.name in self.known.by_site
        if is_missing and not self._is_reported:
            LOG.error("%s: %s", self._settings.site, NO_HEARTBEAT.format(self.name))
        self._is_reported = is_missing

    def _agrees(self) -> bool:
        """New links are in a heartbeat before the table changes, and in the announcement only after that."""
        return self._heartbeat is None or self._heartbeat.links == self._fingerprint

    def heartbeat(self) -> Heartbeat | None:
        """Its last heartbeat, with the watermarks that `news` and `changes` have covered."""
        if self._heartbeat is None or not self._follower.is_current:
            return None
        marks = {site: mark for site, mark in self._heartbeat.watermarks.items() if self.known.is_whole(site)}
        return replace(self._heartbeat, watermarks=marks)

    def changes(self, copy: SealedTable) -> tuple[Entries, int] | None:
        """What brings this site's copy of its table up to date, and the generation; None if there is no news."""
        table, announced = self.known.table, self.known.by_site.get(self.name)
        if not (self._has_news and self._follower.is_current) or announced is None:
            return None
        self._has_news = False
        # With other links, its entries are made for other spanning trees.
        has_links = self._agrees() and self._settings.has_links(announced.links)
        if table.is_broken or not announced.aggregates or not has_links:
            was_copied, self._is_copied = self._is_copied, False
            if table.is_broken and was_copied:
                self._reconnect()  # compaction may have dropped withdrawals that this reader had not seen
            elif table.is_broken:
                text = "%s: the table of %s lacks records, so it gets everything until its workers restart"
                LOG.error(text, self._settings.site, self.name)
            return copy.replacing(ALL), 0
        if table.generation is None:
            return None
        changed = table.changes()
        own = {key: self._own(value) for key, value in (changed if self._is_copied else table.entries).items()}
        was_copied, self._is_copied = self._is_copied, True
        return own if was_copied else copy.replacing(own), table.generation

    def _own(self, value: bytes | None) -> bytes | None:
        try:
            return entries.for_site(value, self._settings.site)
        except ValueError as error:
            # It comes from people elsewhere, whose mistakes must not stop anybody here.
            LOG.error(
                "%s: the routing queries of %s cannot be read, so it gets everything: %s",
                self._settings.site,
                self.name,
                error,
            )
            return entries.SILENT
