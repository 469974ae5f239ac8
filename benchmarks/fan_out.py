"""One alert for many webhooks: the service's CPU time for a delivery beside a bare aiohttp client, and its memory."""

from __future__ import annotations

import asyncio
import json
import statistics
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import aiohttp

from benchmarks.endpoints import Installation
from benchmarks.measure import Figure, median_ratio, peak_bytes
from benchmarks.service import receiving, serving

__all__ = ["run"]

_ALERT = "<alert><text>" + "storm " * 300 + "</text></alert>"
_SINGLY = 200
_BARE_REQUESTS, _BARE_CONNECTIONS = 5_000, 50
_CSV = {"Content-Type": "text/csv"}


class _Arrivals:
    """Counts the notifications of each subscription that have the alert."""

    def __init__(self) -> None:
        self.counts = Counter[str]()
        self.total = 0

    def take(self, message: dict[str, Any]) -> None:
        for each in message["data"]:
            if "subscription_id" in each and each["payload"] == _ALERT:
                self.counts[each["subscription_id"]] += 1
                self.total += 1

    async def reach(self, total: int) -> None:
        async with asyncio.timeout(1800):
            while self.total < total:
                await asyncio.sleep(0.1)


async def _bare_seconds(url: str, count: int) -> float:
    """CPU time of this thread for one request, without signature, order or record."""
    async with aiohttp.ClientSession() as client:

        async def post(first: int) -> None:
            for number in range(first, count, _BARE_CONNECTIONS):
                async with client.post(f"{url}?to={number}", json={"data": [{"payload": _ALERT}]}) as response:
                    await response.read()

        began = time.thread_time()
        await asyncio.gather(*map(post, range(_BARE_CONNECTIONS)))
        return (time.thread_time() - began) / count


async def _create(running: Installation, url: str, count: int) -> tuple[float, float]:
    """CPU time for an endpoint by PUT, and in an import. Each gets a subscription to all alerts."""
    began = await running.cpu_when_idle()
    for number in range(min(_SINGLY, count)):
        await running.request("PUT", f"/v1/endpoints/single{number}", json={"url": f"{url}?to={number}"})
    between = await running.cpu_when_idle()
    rows = "id,url\n" + "".join(f"e{number},{url}?to={number}\n" for number in range(count))
    await running.request("POST", "/v1/endpoints", data=rows, headers=_CSV)
    ended = await running.cpu_when_idle()
    async with running.load.client.get("/v1/endpoints.jsonl") as export:
        exported = {row["endpoint_id"]: row["url"] for row in map(json.loads, (await export.read()).splitlines())}
    assert all(exported[f"e{number}"] == f"{url}?to={number}" for number in range(count))
    rows = "id,query,endpoint\n" + "".join(f"s{number},/alert,e{number}\n" for number in range(count))
    await running.request("POST", "/v1/subscriptions", data=rows, headers=_CSV)
    return (between - began) / min(_SINGLY, count), (ended - between) / count


async def _measure(folder: Path, count: int, rounds: int) -> list[Figure]:
    arrivals, ours, bare = _Arrivals(), list[float](), list[float]()
    async with receiving(arrivals.take) as url, serving(folder) as served:
        running = Installation(*served)
        singly, in_bulk = await _create(running, url, count)
        for number in range(1, rounds + 1):
            began = await running.cpu_when_idle()
            await running.load.publish(_ALERT.encode())
            await arrivals.reach(number * count)
            ours.append((await running.cpu_when_idle() - began) / count)
            bare.append(await asyncio.to_thread(asyncio.run, _bare_seconds(url, min(count, _BARE_REQUESTS))))
        peak = peak_bytes(running.service.process.pid)
    assert arrivals.counts == {f"s{number}": rounds for number in range(count)}
    title = f"one alert to {count:,} webhooks"
    return [
        Figure(title, "creating an endpoint by PUT", singly * 1e3, "ms CPU"),
        Figure(title, "importing an endpoint", in_bulk * 1e3, "ms CPU"),
        Figure(title, "a delivery", statistics.median(ours) * 1e3, "ms CPU", details={"rounds": ours}),
        Figure(title, "a request of a bare client", statistics.median(bare) * 1e3, "ms CPU", details={"rounds": bare}),
        Figure(title, "a delivery, against the bare client", median_ratio(ours, bare), "times", 2),
        Figure(title, "peak RSS", peak / 1e6, "MB", 1000),
    ]


def run(full: bool, size: int | None = None) -> Iterator[Figure]:
    """On SQLite, with `size` webhooks on one host of this machine. A delivery includes its share of publishing."""
    count = size or (100_000 if full else 5_000)
    with tempfile.TemporaryDirectory(prefix="sardonyx-benchmark-") as folder:
        yield from asyncio.run(_measure(Path(folder), count, 3 if count < 50_000 else 1))
