"""`Upstream`: what a site knows about the documents that it has yet to read, here and on its links."""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import Any

from sardonyx.kafka import clients
from sardonyx.kafka.clients import LOG, KafkaException
from sardonyx.kafka.peek import Peek
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.progress_reports import NEVER_US, Completed, LinkEnd, LinkReports
from sardonyx.routing.records import earliest_times
from sardonyx.settings import microseconds

__all__ = ["TOLERANCE_US", "Sources", "Upstream"]

TOLERANCE_US = 5_000_000
"""By so much more than `lateness` a document may be older than a report before it, without disproving that report."""

Sources = Mapping[str, Mapping[str, Any]]
"""The sources that are registered at a site."""


class Upstream:
    """For one thread, except that several may ask about different links at once."""

    def __init__(self, settings: SiteSettings, reports: Mapping[str, LinkReports], sources: Sources) -> None:
        """`reports` are by neighbour. Somebody else keeps them and the `sources` up to date."""
        self._sources, self._broker = sources, settings.for_broker()
        self._settings, self._reports, self._sites = settings, reports, settings.sites
        self._peeks = {site: Peek(settings.cluster(site), settings.group_at(site)) for site in (None, *reports)}
        self._roots: dict[str, list[str]] = {}

    def roots(self, neighbour: str) -> list[str]:
        """The sites whose documents come over the link from a neighbour."""
        if neighbour not in self._roots:
            bits = self._sites.roots(neighbour, self._settings.site)
            self._roots[neighbour] = [root for root in self._sites.neighbours if bits & self._sites.bit(root)]
        return self._roots[neighbour]

    def next_time_us(self, neighbour: str | None, offsets: Mapping[int, int]) -> int | None:
        """The earliest event time among the next records of a link, or of `documents`; None if there are none.

        Records behind an open transaction count. It is `NEVER_US` if no committed record has a readable time.
        Raises `KafkaException`.
        """
        settings = self._settings
        topic = settings.topic("documents" if neighbour is None else f"link.{settings.site}", neighbour)
        committed, hidden = self._peeks[neighbour].records(topic, offsets)
        records = [record._replace(neighbour=neighbour) for record in (*committed, *hidden)]
        times = earliest_times(records, dict(self._sources), self._broker).values()
        # A producer of unreadable records may always have a transaction open, so their own timestamps must do.
        sent_us = min((record.sent_us or NEVER_US for record in hidden), default=None)
        return min(times, default=NEVER_US if committed else sent_us)

    def completed(self, neighbour: str, read: LinkEnd, patience_s: float) -> Completed:
        """How far the roots behind a link are complete for its reader, who keeps up if it lags at most `patience_s`.

        A site that is caught up reports the present time, although it may get old documents next. So a reader that does
        not keep up compares the report with the next records. With a negative patience, none keeps up.
        """
        completed, lag_s = self._reports[neighbour].covered(self.roots(neighbour), read)
        times = [time_us for time_us in completed.values() if time_us is not None]
        if lag_s <= patience_s or not times:
            return completed
        try:
            next_us: float | None = self.next_time_us(neighbour, read.offsets)
        except KafkaException as error:
            LOG.warning("%s: cannot read the link from %s: %s", self._settings.site, neighbour, error.args[0].str())
            next_us = -math.inf
        least_us = min(times) - microseconds(self._settings.joins.lateness) - TOLERANCE_US
        return completed if next_us is None or next_us >= least_us else dict.fromkeys(completed)

    def close(self) -> None:
        """Release the consumers."""
        peeks = self._peeks.items()
        clients.concurrently(lambda each: clients.close_in_time(each[1].close, each[0] or self._settings.site), peeks)
