"""`Neighbour`: what the leader of a site reads of the topic `interests` at the other end of a link."""

from __future__ import annotations

from sardonyx.kafka.clients import LOG, close_in_time
from sardonyx.routing import entries
from sardonyx.routing.entries import Entries
from sardonyx.routing.kafka.catalog import Catalog, TopicWatch
from sardonyx.routing.kafka.control.following import Follower, taken
from sardonyx.routing.kafka.control.tables import InterestsTopic, SealedTable
from sardonyx.routing.kafka.settings import SiteSettings

__all__ = ["ALL", "Neighbour"]

ALL = {entries.SILENT_KEY: entries.SILENT}
"""The table of a link that takes every document."""


class Neighbour:
    """Not thread-safe. Its methods raise `KafkaException`."""

    def __init__(self, settings: SiteSettings, catalog: Catalog, name: str) -> None:
        self._settings, self.name = settings, name
        self._watch = TopicWatch(catalog, [settings.topic("interests", name)], name)
        self._connect()

    def _connect(self) -> None:
        self._follower = Follower(self._settings, self.name, "interests")
        self.known = InterestsTopic()
        self._is_copied = False
        self._has_news = False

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
        sites = taken(self.known.take, self._follower.poll(0))
        self._has_news |= bool(sites)
        return [site for site in sorted(sites) if self.known.is_whole(site)]

    def changes(self, copy: SealedTable) -> tuple[Entries, int] | None:
        """What brings this site's copy of its table up to date, and the generation; None if there is no news."""
        table, announced = self.known.table, self.known.by_site.get(self.name)
        if not (self._has_news and self._follower.is_current) or announced is None:
            return None
        self._has_news = False
        # Until it runs with this link, its entries leave out what only this site could send.
        link = min(self.name, self._settings.site), max(self.name, self._settings.site)
        if table.is_broken or not announced.aggregates or link not in announced.links:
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
