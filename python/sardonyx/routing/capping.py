"""`CappedAggregator`: an aggregated table with at most `most_queries` entries for each link."""

from __future__ import annotations

import json
import logging
from functools import lru_cache, partial

from sardonyx.routing import entries
from sardonyx.routing.aggregation import Aggregator
from sardonyx.routing.channels import channels
from sardonyx.routing.generalisation import Generaliser, Query
from sardonyx.routing.sites import Sites
from sardonyx.settings import Limits

__all__ = ["CappedAggregator", "aggregator_of"]

_LOG = logging.getLogger("sardonyx")


def aggregator_of(site: str, sites: Sites, limits: Limits, most_queries: int | None) -> Aggregator:
    """The aggregator of a site with these settings."""
    if most_queries is None:
        return Aggregator(site, sites, limits)
    return CappedAggregator(site, sites, limits, most_queries)


class CappedAggregator(Aggregator):
    """Generalises what an `Aggregator` would announce, for each link by itself. Not thread-safe.

    After `changes`, the entries cover all that has been registered and learned.

    >>> london = CappedAggregator("london", Sites([("paris", "london"), ("london", "oslo")]), Limits(), 1)
    >>> london.learn("oslo", {"1": b'{"query": "/alert[level = 3][wind]"}'})
    >>> london.learn("oslo", {"2": b'{"query": "/alert[level = 3][ice]"}'})
    >>> list(london.changes().values())
    [b'{"query": "/alert/level[. = 3]", "not_for": ["oslo"]}']
    """

    def __init__(self, site: str, sites: Sites, limits: Limits, most_queries: int) -> None:
        super().__init__(site, sites, limits)
        self._capped = _CappedTable(site, sites, most_queries)

    def changes(self) -> dict[str, bytes | None]:
        """The entries that have changed since the last call."""
        return self._capped.apply(super().changes())

    def entries(self) -> dict[str, bytes]:
        """All entries, as of the last call of `changes`."""
        return self._capped.announced()


class _Channel:
    """The entries for some roots of one link, see `channels`."""

    def __init__(self, roots: int, most_queries: int) -> None:
        self.roots = roots
        self.generaliser = Generaliser(most_queries)
        self.table: dict[str, int] = {}
        """The roots of each query, as `entries.text_of` spells it."""
        self._spelled: dict[str, str] = {}

    def update(self) -> list[str]:
        """Bring `table` up to date; returns the queries whose roots have changed."""
        if not self.generaliser.has_changed:
            return []
        filters, before, self.table = self.generaliser.table(), self.table, {}
        self._spelled = {text: self._spelled.get(text) or entries.text_of(json.loads(text)) for text in filters}
        for text, spelled in self._spelled.items():
            self.table[spelled] = self.table.get(spelled, 0) | filters[text]
        return [text for text in self.table | before if self.table.get(text) != before.get(text)]


class _CappedTable:
    def __init__(self, site: str, sites: Sites, most_queries: int) -> None:
        self._inbound = {other: sites.roots(other, site) for other in sites.neighbours[site]}
        self._scope = lru_cache(maxsize=1024)(partial(entries.scope, site=site, sites=sites))
        self._exact: dict[str, Query] = {}
        """The queries before generalisation, by key."""
        self._roots: dict[str, int] = {}
        """The announced queries, with their roots on all links."""
        self._channels: list[_Channel] = []
        for other in self._inbound:
            own = channels(sites, other, site)
            if len(own) > most_queries:
                _LOG.warning(
                    "%s: most_queries is %d, but the link from %s is part of a cycle and may need %d queries",
                    *(site, most_queries, other, len(own)),
                )
            # Fixed shares: if a channel could use what another leaves free, they would depend on each other.
            share, rest = divmod(max(most_queries, len(own)), len(own))
            self._channels += [_Channel(roots, share + (at < rest)) for at, roots in enumerate(own)]

    def apply(self, exact: entries.Entries) -> dict[str, bytes | None]:
        """Apply changes of the exact table; returns those of the capped table."""
        for key, value in exact.items():
            if value is None:
                query, roots = self._exact.pop(key), 0
            else:
                text, roots = self._read(value)
                query = self._exact.setdefault(key, Query(text))
            for channel in self._channels:
                channel.generaliser.put(query, roots & channel.roots)
        changed: dict[str, None] = {}
        for channel in self._channels:
            for text in channel.update():
                changed[text] = None
                if roots := self._roots.pop(text, 0) & ~channel.roots | channel.table.get(text, 0):
                    self._roots[text] = roots
        return {entries.key_of(text): self._entry(text) if text in self._roots else None for text in changed}

    def announced(self) -> dict[str, bytes]:
        return {entries.key_of(text): self._entry(text) for text in self._roots}

    def _entry(self, text: str) -> bytes:
        return f"{text[:-1]}{self._scope(self._roots[text])}}}".encode()

    def _read(self, entry: bytes) -> tuple[str, int]:
        """The query and the roots of an entry of this site: the inverse of `_entry`."""
        row = json.loads(entry)
        takers = set(row.pop("for", self._inbound)).difference(row.pop("not_for", ()))
        roots = sum(self._inbound[other] for other in takers)  # a root's documents arrive on one link
        if "roots" in row:
            roots &= int(row.pop("roots").partition(":")[2], 16)
        return json.dumps(row), roots
