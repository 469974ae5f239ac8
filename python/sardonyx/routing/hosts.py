"""Which site is to host a subscription: one near its subscriber, to which links have to carry little that is new.

So does the registration service of ONYX: it goes by location and content (Diao, Rizvi and Franklin, VLDB 2004,
section 4.4).
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from math import asin, cos, radians, sin, sqrt

from sardonyx.routing.sites import Sites

__all__ = ["Host", "Place", "choose_hosts", "kilometres", "near"]

Place = tuple[float, float]
"""Latitude and longitude in degrees."""

NEAR_KM = 1_000.0
"""A site that is so much further away than the nearest one is still near: there and back takes light 10 ms more, and a
document about as long for each link."""

_EARTH_KM = 6_371.0


@dataclass(frozen=True, slots=True)
class Host:
    """The site that is to host a subscription, and what speaks for it."""

    site: str
    """The site."""
    wanted: int | None = None
    """How many recent documents the subscription wants; None if the site was not chosen."""
    there: int | None = None
    """How many of these the site gets anyway."""
    km: float | None = None
    """How far away it is, if it is known from where."""
    is_known: bool = False
    """Whether it hosts the subscription already."""


def kilometres(one: Place, other: Place) -> float:
    """How far two places are from each other.

    >>> round(kilometres((48.86, 2.35), (51.51, -0.13)))
    343
    """
    (latitude, longitude), (latitude_2, longitude_2) = (map(radians, place) for place in (one, other))
    half = sin((latitude_2 - latitude) / 2) ** 2
    half += cos(latitude) * cos(latitude_2) * sin((longitude_2 - longitude) / 2) ** 2
    return 2 * _EARTH_KM * asin(min(1.0, sqrt(half)))


def near(place: Place, locations: Mapping[str, Place]) -> dict[str, float]:
    """The sites near a place with their distances in km, the nearest first.

    >>> sites = {"paris": (48.86, 2.35), "london": (51.51, -0.13), "oslo": (59.91, 10.75)}
    >>> list(near((52.2, 0.1), sites)), list(near((69.6, 18.9), sites))
    (['london', 'paris'], ['oslo'])
    """
    distances = sorted((kilometres(place, location), site) for site, location in locations.items())
    return {site: distance for distance, site in distances if distance <= distances[0][0] + NEAR_KM}


def choose_hosts(
    sites: Sites,
    documents: Sequence[tuple[str, Collection[str]]],
    wanting: Iterable[Collection[int]],
    candidates: Mapping[str, float | None],
    refusing: Mapping[int, Collection[str]] | None = None,
) -> list[Host]:
    """The host of each of some new subscriptions: the candidate for which links carry fewest documents more.

    `documents` were published lately: the site of each, and the sites that want it. `wanting` has for each subscription
    the rows of those that it wants. `candidates` are sites with their distances in km; of those that cost the same the
    first is taken. Each subscription counts for those after it, so that those that want the same come together.
    `refusing` has, by a subscription's position in `wanting`, the sites to avoid while there is another candidate.

    >>> sites = Sites([("paris", "london"), ("london", "oslo")])
    >>> documents = [("oslo", {"london"}), ("oslo", {"london"}), ("oslo", set())]
    >>> found = choose_hosts(sites, documents, [[0, 1, 2], []], {"paris": 5.0, "london": 344.0})
    >>> [(host.site, host.wanted, host.there) for host in found]
    [('london', 3, 2), ('paris', 0, 0)]
    """

    @cache
    def further(root: str, takers: frozenset[str], site: str) -> int:
        """How many links carry a document only if this site wants it, too."""
        return sum(
            site in behind and behind.isdisjoint(takers)
            for at in sites.neighbours
            for behind in sites.behind(at, root).values()
        )

    known = [(root, frozenset(takers)) for root, takers in documents]
    found = []
    for position, rows in enumerate(wanting):
        avoided = (refusing or {}).get(position, ())
        costs = {site: [further(*known[row], site) for row in rows] for site in candidates}
        best = min(candidates, key=lambda site: (site in avoided, sum(costs[site])))
        found.append(Host(best, len(rows), costs[best].count(0), candidates[best]))
        for row in rows:
            root, takers = known[row]
            known[row] = root, takers | {best}
    return found
