"""The *channels* of a link: sets of roots whose routing queries may be merged.

A link's table is made from the tables of the links that documents take next. For one root these dependencies form a
tree, but for all roots together they can form a cycle, as in a ring of five sites. A query that was merged across all
roots would travel around that cycle, come back as its own input, and never be withdrawn.

So such links have virtual channels, as in deadlock-free routing. Sites are ranked, and every cycle has a *peak*: a site
that ranks above the sites before and after it. The channel of a root on a link is the number of peaks that its
documents have passed. That number never falls along a cycle and rises at the peak, so no channel depends on itself.
"""

from __future__ import annotations

from collections import Counter
from functools import lru_cache

from sardonyx.routing.sites import Sites

__all__ = ["channels"]

_Link = tuple[str, str]


def channels(sites: Sites, site: str, neighbour: str) -> list[int]:
    """A partition of `sites.roots(site, neighbour)`, as bit sets. All sites with the same links compute the same.

    >>> triangle, ring = Sites(zip("abc", "bca")), Sites(zip("abcde", "bcdea"))
    >>> [max(len(channels(each, *link)) for link in each.links) for each in (triangle, ring)]
    [1, 2]
    """
    return _cyclic_channels(sites).get((site, neighbour)) or [sites.roots(site, neighbour)]


@lru_cache(maxsize=1)
def _cyclic_channels(sites: Sites) -> dict[_Link, list[int]]:
    following, rank = _cyclic_links(sites), _ranks(sites)
    entering = {link: sites.roots(*link) for link in following}
    for link, later in following.items():
        for other in later:
            entering[other] &= ~sites.roots(*link)
    found: dict[_Link, dict[int, int]] = {link: {} for link in following}
    waiting = [(link, 0, roots) for link, roots in entering.items()]
    while waiting:
        link, peaks, roots = waiting.pop()
        if roots:
            found[link][peaks] = found[link].get(peaks, 0) | roots
            for site, after in following[link]:
                is_peak = rank[link[0]] < rank[site] > rank[after]
                waiting.append(((site, after), peaks + is_peak, roots & sites.roots(site, after)))
    return {link: [roots for _, roots in sorted(by_peaks.items())] for link, by_peaks in found.items()}


def _cyclic_links(sites: Sites) -> dict[_Link, list[_Link]]:
    """The links on or between cycles of dependencies, each with those of them that its documents take next."""
    following = {
        (before, site): [(site, after) for after in others if sites.roots(before, site) & sites.roots(site, after)]
        for site, others in sites.neighbours.items()
        for before in others
    }
    return _reversed(_after_cycles(_reversed(_after_cycles(following))))


def _after_cycles(graph: dict[_Link, list[_Link]]) -> dict[_Link, list[_Link]]:
    """The part of a graph that a topological sort leaves over."""
    left, degrees = dict(graph), Counter(other for later in graph.values() for other in later)
    free = [link for link in graph if not degrees[link]]
    while free:
        for other in left.pop(free.pop()):
            degrees[other] -= 1
            if not degrees[other]:
                free.append(other)
    return left


def _reversed(graph: dict[_Link, list[_Link]]) -> dict[_Link, list[_Link]]:
    found: dict[_Link, list[_Link]] = {link: [] for link in graph}
    for link, later in graph.items():
        for other in later:
            found[other].append(link)
    return found


def _ranks(sites: Sites) -> dict[str, int]:
    """Breadth first from the site with the most links, so that few paths have a peak."""
    order = [max(sites.neighbours, key=lambda site: len(sites.neighbours[site]))]
    rank = {order[0]: 0}
    for site in order:
        for other in sites.neighbours[site]:
            if other not in rank:
                rank[other] = len(order)
                order.append(other)
    return rank
