"""Who is told of an alert, among very many subscriptions that have an area each."""

from __future__ import annotations

import json
import random
import time
from collections.abc import Iterator

from benchmarks.measure import Figure, median_ms
from sardonyx.model import Document
from sardonyx.profiles import Profile
from sardonyx.service.areas.selection import Areas, select

__all__ = ["run"]


def _square(place: random.Random) -> str:
    """An area of about ten kilometres."""
    west, south = place.uniform(-180, 179.9), place.uniform(-60, 70)
    corners = [(west, south), (west + 0.1, south), (west + 0.1, south + 0.1), (west, south + 0.1), (west, south)]
    return json.dumps({"type": "Polygon", "coordinates": [corners]})


def run(full: bool) -> Iterator[Figure]:
    """Reading the areas, and an alert whose query few or all of the subscriptions have."""
    count = 1_000_000 if full else 100_000
    cap = Profile.load("cap")
    alert = Document("alert", cap.sample("storm.xml"), "alerts")
    place = random.Random(7)
    given = {f"subscription {number}": _square(place) for number in range(count)}
    areas = Areas()
    began = time.perf_counter()
    areas.update(given)
    title = f"areas of {count:,} subscriptions"
    yield Figure(title, "reading them", time.perf_counter() - began, "s")
    names = list(given)
    select(alert, cap, names, areas, lambda _: None)  # makes the tree
    for matched, bar in ((100, 1.0), (count, None)):
        some = names[:matched]
        taken = median_ms(lambda some=some: select(alert, cap, some, areas, lambda _: None), 9)  # type: ignore[misc]
        yield Figure(title, f"an alert that {matched:,} of the queries match", taken, "ms", bar)
