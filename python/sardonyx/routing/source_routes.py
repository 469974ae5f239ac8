"""Source routing: a record on a link names the paths to the sites that are still to get it, in the header `route`.

Each site is the end of one path, so a document reaches it once, even while sites disagree about the links. A site
follows a path if it has a link to the next hop, and otherwise replaces it by its own shortest path. Routing tables are
made for the spanning trees, so a record on any other path, a *detour*, is forwarded without asking them.

With destinations but no paths, two sites that disagree about one link could send a document back and forth. Routing
around a failed link automatically would reorder and repeat documents at each short outage.
"""

from __future__ import annotations

import json
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache
from typing import Any

from sardonyx.kafka.records import Received, Record
from sardonyx.routing.parts import LINK, Part
from sardonyx.routing.sites import Sites

__all__ = ["Paths", "SourceRoutes", "decode", "encode", "source_routes"]

ROUTE = "route"
_TRANSIT = "~"
"""Before the name of a site that only forwards the record."""

Paths = tuple[tuple[str, ...], ...]


def encode(paths: Iterable[tuple[str, ...]]) -> bytes:
    """Paths as a trie in JSON.

    >>> encode([("b",), ("b", "c", "d")])
    b'{"b":{"~c":{"d":{}}}}'
    """
    ends = set(paths)
    trie: dict[str, Any] = {}
    for path in sorted(ends):
        node = trie
        for length, site in enumerate(path, 1):
            node = node.setdefault(site if path[:length] in ends else _TRANSIT + site, {})
    return json.dumps(trie, separators=(",", ":")).encode()


@lru_cache(maxsize=256)
def decode(header: bytes) -> Paths:
    """The inverse of `encode`; no paths for anything else."""

    def below(node: dict[str, Any], above: tuple[str, ...]) -> Iterator[tuple[str, ...]]:
        for name, children in node.items():
            path = (*above, name.removeprefix(_TRANSIT))
            if not name.startswith(_TRANSIT):
                yield path
            yield from below(children, path)

    try:
        return tuple(below(json.loads(header), ()))
    except ValueError, AttributeError, RecursionError:
        return ()


class SourceRoutes:
    """What one site writes into the header, and makes of it. Thread-safe."""

    def __init__(self, site: str, sites: Sites) -> None:
        self._site, self._sites = site, sites
        self._usual = lru_cache(maxsize=4096)(self._subtree)

    def _subtree(self, site: str, root: str) -> bytes:
        """The header with which the documents of `root` arrive at `site`, if all sites have these links."""
        if root not in self._sites.neighbours:
            return b""
        below = [other for others in self._sites.behind(site, root).values() for other in others]
        return encode((site, *self._sites.path(site, other)) for other in (site, *below))

    def with_route(self, record: Record) -> Record:
        """A record of `Router.route`, with the header if it is for a link."""
        topic, key, value, headers = record
        if not topic.startswith("link."):
            return record
        route = self._usual(topic.removeprefix("link."), dict(headers)["root-site"].decode())
        return Record(topic, key, value, [*headers, (ROUTE, route)])

    def detour(self, record: Received) -> Paths:
        """The paths of a record, each from this site on; none if it follows its root's spanning tree."""
        if record.neighbour is None:
            return ()
        route, root = _route_and_root(record)
        return () if not route or route == self._usual(self._site, root) else decode(route)

    def destinations(self, record: Received) -> list[str]:
        """The sites that are to get a record which is on a link to this site."""
        route, root = _route_and_root(record)
        return [path[-1] for path in decode(route) or decode(self._usual(self._site, root))]

    def is_for_here(self, record: Received) -> bool:
        """Whether the subscribers of this site are to get a record, which may also be in transit."""
        paths = self.detour(record)
        return not paths or any(path[-1] == self._site for path in paths)

    def adopted(self, record: Received) -> Received:
        """A record on a detour with this site as its root, for matching: its own root may have left the network."""
        headers = dict(record.headers or ())
        headers.setdefault("origin-site", _route_and_root(record)[1].encode())
        return record._replace(headers=list((headers | {"root-site": self._site.encode()}).items()))

    def onward(self, paths: Paths) -> Paths:
        """The rest of the paths of a `detour`, each from a neighbour on. A site that has left gets nothing."""
        neighbours = self._sites.neighbours
        found = []
        for path in paths:
            if path[-1] == self._site:
                continue
            if path[1:] and path[1] in neighbours[self._site]:
                found.append(path[1:])
            elif path[-1] in neighbours:
                found.append(self._sites.path(self._site, path[-1]))
        return tuple(found)

    def forwarded(self, record: Received, paths: Paths) -> list[Record]:
        """The records that send a record along these paths, each of which begins at a neighbour."""
        headers = {name: value for name, value in record.headers or () if value is not None}
        with suppress(KeyError, ValueError):  # its destinations report a header that cannot be read
            part = Part.read(headers["parts"].decode())
            if not any(name.startswith(LINK) for name in part.sites):
                paths = tuple(path for path in paths if path[-1] in part.sites)
            headers["parts"] = replace(part, sites=frozenset(path[-1] for path in paths)).header().encode()
        return [
            Record(f"link.{neighbour}", record.key or b"", record.value or b"", [*(headers | {ROUTE: route}).items()])
            for neighbour, route in _branches(paths)
        ]

    def ineligible(self, records: Iterable[Received], detour: Paths) -> Counter[str]:
        """For each neighbour, how many records from other neighbours have no path through it."""
        onward = {path[0] for path in self.onward(detour)}
        counts: Counter[str] = Counter()
        origins = Counter((one.neighbour, _route_and_root(one)[1]) for one in records if one.neighbour is not None)
        for (sender, root), count in origins.items():
            is_on_tree = not detour and root in self._sites.neighbours
            eligible = self._sites.behind(self._site, root).keys() if is_on_tree else onward
            counts.update(dict.fromkeys(set(self._sites.neighbours[self._site]) - {sender, *eligible}, count))
        return counts


source_routes = lru_cache(maxsize=16)(SourceRoutes)
"""Keeps the headers from one batch to the next."""


def _route_and_root(record: Received) -> tuple[bytes, str]:
    headers = dict(record.headers or ())
    root = (headers.get("root-site") or b"").decode(errors="backslashreplace")
    return headers.get(ROUTE) or b"", root or record.neighbour or ""


@lru_cache(maxsize=256)
def _branches(paths: Paths) -> list[tuple[str, bytes]]:
    by_neighbour = defaultdict(list)
    for path in paths:
        by_neighbour[path[0]].append(path)
    return [(neighbour, encode(own)) for neighbour, own in by_neighbour.items()]
