"""`Aggregator`: what a site announces to its neighbours, for itself and all sites behind it (ONYX, section 4.2.1).

The paper aggregates once for each root's tree. Here one table serves all trees: a query has the set of roots whose
documents somebody at or below this site wants for it. Each tree is acyclic, so a withdrawn query disappears everywhere,
also where links form cycles. A separate table for each neighbour would cost the square of their number.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache, partial, reduce
from operator import or_

import pyarrow as pa

from sardonyx.routing import entries
from sardonyx.routing.covering import Coverers, Shape, shapes_of
from sardonyx.routing.entries import Entries
from sardonyx.routing.sites import Sites
from sardonyx.settings import Limits

__all__ = ["Aggregator"]

_AT_ONCE = 50_000
"""Queries that are taken apart together; a wider one in a later portion does not replace those that are announced."""


class _Query:
    __slots__ = ("announced", "coverers", "dependents", "holders", "text", "wanted")

    def __init__(self, text: str) -> None:
        self.text = text
        self.holders: dict[int, int] = {}
        """For each set of roots, how many subscriptions and neighbours want the query for it."""
        self.wanted = 0
        self.announced = 0
        self.coverers: tuple[_Query, ...] = ()
        self.dependents: dict[_Query, None] | None = None

    @property
    def covered(self) -> int:
        roots = 0
        for each in self.coverers:
            roots |= each.wanted
        return roots


class Aggregator:
    """Equal queries are announced once, and covered ones not at all. Not thread-safe.

    >>> london = Aggregator("london", Sites([("paris", "london"), ("london", "oslo")]), Limits())
    >>> london.learn("oslo", {"1": b'{"query": "/alert"}'})
    >>> list(london.changes().values())
    [b'{"query": "/alert", "not_for": ["oslo"]}']
    >>> london.learn("oslo", {"2": b'{"query": "/alert[level > 3]"}'})
    >>> london.changes()
    {}
    """

    def __init__(self, site: str, sites: Sites, limits: Limits) -> None:
        self._site, self._sites, self._limits = site, sites, limits
        self._inbound = reduce(or_, (sites.roots(other, site) for other in sites.neighbours[site]), 0)
        self._queries: dict[str, _Query] = {}
        self._held: dict[str, dict[str, tuple[_Query, int]]] = {name: {} for name in (site, *sites.neighbours[site])}
        """For this site and each neighbour, by id or key, a query and its roots."""
        self._coverers = Coverers[_Query]()
        self._changed: dict[_Query, None] = {}
        self._uncovered: dict[_Query, None] = {}
        """New queries, and those whose coverers have shrunk."""
        self._scope = lru_cache(maxsize=1024)(partial(entries.scope, site=site, sites=sites))

    def register(self, queries: pa.Table, gone: Iterable[str] = ()) -> None:
        """This site's routing queries (`interests.QUERIES`) that are new or changed, and the ids that are gone."""
        for name in gone:
            self._hold(self._site, name, "", 0)
        for name, text in zip(queries["subscription_id"].to_pylist(), entries.texts_of(queries), strict=True):
            self._hold(self._site, name, text, self._inbound)

    def learn(self, neighbour: str, changed: Entries) -> None:
        """Entries of a neighbour, as `entries.for_site` gave them."""
        if not (relayed := self._sites.roots(self._site, neighbour) & self._inbound):
            return
        for key, value in changed.items():
            if value is None:
                self._hold(neighbour, key, "", 0)
            else:
                text, roots = entries.read_text(value, self._sites)
                self._hold(neighbour, key, text, roots & relayed)

    def held(self, site: str) -> list[str]:
        """The ids of this site's queries, or the keys of a neighbour's entries that others have to hear of."""
        return list(self._held[site])

    def _hold(self, site: str, name: str, text: str, roots: int) -> None:
        former = self._held[site].pop(name, None)
        if roots:
            if (query := self._queries.get(text)) is None:
                query = self._queries[text] = _Query(text)
                self._uncovered[query] = None
            self._held[site][name] = query, roots
            query.holders[roots] = query.holders.get(roots, 0) + 1
            if roots & ~query.wanted:
                self._changed[query] = None
        if former is not None:
            query, roots = former
            query.holders[roots] -= 1
            if not query.holders[roots]:
                del query.holders[roots]
                self._changed[query] = None

    def changes(self) -> dict[str, bytes | None]:
        """The entries that have changed since the last call."""
        changed, self._changed = self._changed, {}
        for query in list(changed):
            before, query.wanted = query.wanted, reduce(or_, query.holders, 0)
            if query.wanted != before and query.dependents:
                changed |= query.dependents
                if before & ~query.wanted:
                    self._uncovered |= query.dependents
        for query in changed:
            if not query.wanted:
                self._forget(query)
        uncovered = [query for query in self._uncovered if query.wanted & ~query.covered]
        self._uncovered = {}
        for start in range(0, len(uncovered), _AT_ONCE):
            some = uncovered[start : start + _AT_ONCE]
            shapes = shapes_of(entries.rows_of([query.text for query in some]), self._limits)
            sizes = [shape.form.size for shape in shapes]
            for at in sorted(range(len(some)), key=sizes.__getitem__):
                for narrower in self._cover(some[at], shapes[at]):
                    changed[narrower] = None
        found: dict[str, bytes | None] = {}
        for query in changed:
            if (roots := query.wanted & ~query.covered) != query.announced:
                query.announced = roots
                found[entries.key_of(query.text)] = self._entry(query) if roots else None
        return found

    def entries(self) -> dict[str, bytes]:
        """All entries, as of the last call of `changes`."""
        return {entries.key_of(each.text): self._entry(each) for each in self._queries.values() if each.announced}

    def _entry(self, query: _Query) -> bytes:
        return f"{query.text[:-1]}{self._scope(query.announced)}}}".encode()

    def _cover(self, query: _Query, shape: Shape) -> list[_Query]:
        """Look for coverers of a query; returns the indexed queries that it covers in turn."""
        narrower = []
        for other, is_wider in self._coverers.related(shape):
            if other is query:
                continue
            if is_wider:
                if other.wanted & ~query.covered:
                    self._depend(query, other)
            elif query.wanted & ~other.covered and self._depend(other, query):
                narrower.append(other)
                if not other.wanted & ~other.covered:
                    self._coverers.discard(other)
        if query.wanted & ~query.covered:
            self._coverers.add(query, shape)
        return narrower

    def _depend(self, query: _Query, coverer: _Query) -> bool:
        """Let `coverer` stand for `query`, unless that closes a cycle of equivalent queries, which would hide all."""
        above, seen = [coverer], {coverer}
        while above:
            if (each := above.pop()) is query:
                return False
            above += (new := set(each.coverers) - seen)
            seen |= new
        query.coverers += (coverer,)
        if coverer.dependents is None:
            coverer.dependents = {}
        coverer.dependents[query] = None
        return True

    def _forget(self, query: _Query) -> None:
        del self._queries[query.text]
        self._coverers.discard(query)
        for coverer in query.coverers:
            assert coverer.dependents is not None
            del coverer.dependents[query]
        for dependent in query.dependents or ():
            dependent.coverers = tuple(each for each in dependent.coverers if each is not query)
        query.coverers, query.dependents = (), None
