"""The sites and their links, and the way that documents take from each site to all others."""

from __future__ import annotations

import hashlib
from collections import deque
from collections.abc import Iterable
from functools import cached_property, lru_cache

from sardonyx.errors import SettingsError

__all__ = ["Sites"]


class Sites:
    """Sites and the links between them, which carry documents both ways.

    Every site is the root of a spanning tree, on which its documents reach all others: so each site gets a document
    once, also where links form cycles (section 3 of the paper on ONYX). The trees follow from the links alone, and all
    sites compute the same ones. `links` are pairs of names; raises `SettingsError` if there are none, or the sites are
    not connected. Thread-safe.

    >>> sites = Sites([("paris", "london"), ("london", "oslo"), ("oslo", "paris")])
    >>> sites.behind("london", root="paris"), sites.behind("london", root="london")
    ({}, {'oslo': frozenset({'oslo'}), 'paris': frozenset({'paris'})})
    """

    def __init__(self, links: Iterable[tuple[str, str]]) -> None:
        """`links` are pairs of sites; a site alone is a pair of itself twice. Raises `SettingsError`."""
        self.links = frozenset(tuple(sorted(link)) for link in links)
        neighbours: dict[str, set[str]] = {}
        for one, other in self.links:
            neighbours.setdefault(one, set()).add(other)
            neighbours.setdefault(other, set()).add(one)
        self.neighbours = {site: tuple(sorted(others - {site})) for site, others in sorted(neighbours.items())}
        if not self.neighbours:
            raise SettingsError("no links are given; a network needs at least one site")
        self._numbers = {site: number for number, site in enumerate(self.neighbours)}
        self._tree = lru_cache(maxsize=None)(self._make_tree)
        self._behind = lru_cache(maxsize=None)(self._find_behind)
        unreached = self.neighbours.keys() - self._tree(next(iter(self.neighbours))).keys()
        if unreached:
            raise SettingsError(f"no links lead to {', '.join(sorted(unreached))}; all sites must be connected")

    def bit(self, site: str) -> int:
        """The bit of a site in a bit set of sites; the same wherever the links are the same."""
        return 1 << self._numbers[site]

    def roots(self, site: str, neighbour: str) -> int:
        """The bit set of roots whose documents `site` may send to `neighbour`."""
        return self._roots.get((site, neighbour), 0)

    @cached_property
    def _roots(self) -> dict[tuple[str | None, str], int]:
        found: dict[tuple[str | None, str], int] = {}
        for root in self.neighbours:
            bit = self.bit(root)
            for site, parent in self._make_tree(root).items():
                found[parent, site] = found.get((parent, site), 0) | bit
        return found

    @cached_property
    def fingerprint(self) -> str:
        """Equal at sites that know the same links."""
        links = sorted(link for link in self.links if link[0] != link[1])
        return hashlib.blake2b(repr(links).encode(), digest_size=6).hexdigest()

    @cached_property
    def has_cycles(self) -> bool:
        """Whether some spanning trees leave out a link."""
        return sum(map(len, self.neighbours.values())) >= 2 * len(self.neighbours)

    def _make_tree(self, root: str) -> dict[str, str | None]:
        """For each site the one from which it gets the documents of `root`."""
        tree: dict[str, str | None] = {root: None}
        waiting = deque([root])
        while waiting:
            site = waiting.popleft()
            for other in self.neighbours[site]:
                if other not in tree:
                    tree[other] = site
                    waiting.append(other)
        return tree

    def path(self, start: str, end: str) -> tuple[str, ...]:
        """The sites that a document of `start` passes after that site, up to and including `end`.

        Every other tree that leads through `start` to `end` has the same path between them.

        >>> Sites([("paris", "london"), ("london", "oslo")]).path("paris", "oslo")
        ('london', 'oslo')
        """
        tree, backwards = self._tree(start), []
        while (before := tree[end]) is not None:
            backwards.append(end)
            end = before
        return tuple(reversed(backwards))

    def behind(self, site: str, root: str) -> dict[str, frozenset[str]]:
        """The neighbours that get documents of `root` from `site`, each with all sites that get them through it."""
        return self._behind(site, root)

    def _find_behind(self, site: str, root: str) -> dict[str, frozenset[str]]:
        tree = self._tree(root)
        found: dict[str, set[str]] = {}
        for reached in tree:
            step = reached
            while (before := tree[step]) is not None:
                if before == site:
                    found.setdefault(step, set()).add(reached)
                    break
                step = before
        return {neighbour: frozenset(reached) for neighbour, reached in sorted(found.items())}
