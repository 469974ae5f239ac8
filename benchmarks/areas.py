"""Who is told of an alert, among very many subscriptions that have an area each."""

from __future__ import annotations

import asyncio
import json
import random
import statistics
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from benchmarks.measure import Figure, median_ms, median_ratio
from sardonyx.model import Document, Subscription
from sardonyx.profiles import Profile
from sardonyx.publishing.areas.selection import Areas, select
from sardonyx.service import Service, ServiceSettings
from sardonyx.service.accounts import tenants as management
from sardonyx.store import Delivery
from sardonyx.store.scope import Tenant

__all__ = ["run"]

_DISTRICTS, _SUBSCRIPTIONS, _TENANTS, _ROUNDS = 20, 5000, 50, 15


def _square(place: random.Random) -> str:
    """An area of about ten kilometres."""
    west, south = place.uniform(-180, 179.9), place.uniform(-60, 70)
    corners = [(west, south), (west + 0.1, south), (west + 0.1, south + 0.1), (west, south + 0.1), (west, south)]
    return json.dumps({"type": "Polygon", "coordinates": [corners]})


def _alert(name: str, stream: str) -> Document:
    """A severe flood in the first district, and fog in the others; about 30 kB."""
    blocks = "".join(
        f"<info><event>{'Fog' if n else 'Flood'}</event><severity>{'Minor' if n else 'Severe'}</severity>"
        f"<description>{'Take care. ' * 120}</description><area><circle>47,{n} 30</circle></area></info>"
        for n in range(_DISTRICTS)
    )
    payload = f"<alert xmlns='urn:oasis:names:tc:emergency:cap:1.2'><identifier>{name}</identifier>{blocks}</alert>"
    return Document(name, payload, stream)


async def _publishing_ms(folder: Path) -> dict[str, list[float]]:
    """CPU times of publishing an alert, in turns, to a stream with equal queries and to one with different queries."""
    times: dict[str, list[float]] = {"equal": [], "different": []}
    service = Service(ServiceSettings(data=folder, streams={name: {"profile": "cap"} for name in times}))
    for n in range(_TENANTS):
        await management.put(service, Tenant(f"t{n}", tuple(times)))
    for stream in times:
        for place in range(_DISTRICTS):
            rows = [
                Subscription(
                    f"@t{n // _DISTRICTS % _TENANTS}:{stream}{n}",
                    f"//cap:info[cap:severity = 'Severe' or cap:event = 'e{n if stream == 'different' else ''}']",
                    stream=stream,
                )
                for n in range(place, _SUBSCRIPTIONS, _DISTRICTS)
            ]
            service.register_many(rows, Delivery(area=json.dumps({"type": "Point", "coordinates": [place, 47]})))
    for number in range(_ROUNDS + 1):
        for stream, own in times.items():
            began = time.process_time()
            published = await service.publish(_alert(str(number), stream))
            own.append((time.process_time() - began) * 1000)
            assert len(published.subscriptions) == _SUBSCRIPTIONS // _DISTRICTS
    await service.close()
    return {stream: own[1:] for stream, own in times.items()}


def _districts() -> Iterator[Figure]:
    with tempfile.TemporaryDirectory() as folder:
        times = asyncio.run(_publishing_ms(Path(folder)))
    title = f"an alert with {_DISTRICTS} areas, and {_SUBSCRIPTIONS:,} subscriptions of {_TENANTS} tenants"
    for stream, own in times.items():
        yield Figure(title, f"CPU time of publishing, {stream} queries", statistics.median(own), "ms")
    yield Figure(title, "different against equal queries", median_ratio(times["different"], times["equal"]), "times", 3)


def run(full: bool) -> Iterator[Figure]:
    """Reading the areas, and alerts whose query few or all of the subscriptions have, or that have many areas."""
    yield from _districts()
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
