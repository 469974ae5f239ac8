"""CPU time of the service for each published alert: singly and in bulk, with and without a profile."""

from __future__ import annotations

import asyncio
import json
import statistics
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path

from benchmarks.data import alerts
from benchmarks.endpoints import Installation, interleaved_ms
from benchmarks.measure import Figure, median_ratio
from benchmarks.service import serving
from sardonyx.profiles import Profile

__all__ = ["run"]

_BULK = 500
_CASES = {
    "VOEvent, no profile": ("plain", _BULK, True),
    "VOEvent, stated ids": ("voevent", _BULK, False),
    "CAP, given ids": ("cap", _BULK, True),
    "CAP, stated ids": ("cap", _BULK, False),
    "CAP, given ids, singly": ("cap", 1, True),
}
"""Stream, documents in a request, and whether the publisher gives their ids."""


async def _publish(texts: Sequence[str], stream: str, count: int, gives_ids: bool, to: Installation) -> None:
    rows = []
    for _ in range(count):
        number = next(to.load.numbers)
        text = texts[number % len(texts)].replace("<identifier>", f"<identifier>{number}-")
        given = {"document_id": str(number)} if gives_ids else {}
        rows.append({"payload": text.replace('ivorn="', f'ivorn="{number}-'), **given})
    path = f"/v1/streams/{stream}/documents"
    if count == 1:
        await to.request("PUT", f"{path}/{number}", data=rows[0]["payload"].encode())
        return
    body, headers = "\n".join(map(json.dumps, rows)), {"Content-Type": "application/x-ndjson"}
    async with to.load.client.post(path, data=body, headers=headers) as response:
        assert [(each["notifications"], each["duplicate"]) for each in await response.json()] == [(1, False)] * count


async def _measure(folder: Path, pythons: Sequence[str], rounds: int) -> list[Figure]:
    voevents, cap = [each.decode() for each in alerts()], [Profile.load("cap").sample("storm.xml").decode()]
    streams = {name: {"profile": name} for name in ("cap", "voevent")}
    rows = "id,query\nall,/*\n" + "".join(f"{n},//Param[@name = 'TrigID'][@value = 'x{n}']\n" for n in range(1_000))
    figures = []
    async with AsyncExitStack() as stack:
        services = (serving(Path(tempfile.mkdtemp(dir=folder)), python, streams=streams) for python in pythons)
        running = [Installation(*await stack.enter_async_context(service)) for service in services]
        for each in running:
            await each.request("POST", "/v1/subscriptions", data=rows, headers={"Content-Type": "text/csv"})
        for name, (stream, count, gives_ids) in _CASES.items():
            work = partial(_publish, cap if stream == "cap" else voevents, stream, count, gives_ids)
            ours, *others = zip(*[await interleaved_ms(running, work, 0.5) for _ in range(rounds)], strict=True)
            figures.append(Figure("publishing", name, statistics.median(ours) * 1000 / count, "µs/document"))
            figures += [Figure("publishing", f"{name}, this / other", median_ratio(ours, it), "times") for it in others]
    return figures


def run(full: bool, against: str | None = None) -> Iterator[Figure]:
    """On SQLite, with 1,001 filters, one of which matches; `against` is the interpreter of another installation."""
    pythons = [sys.executable, *([against] if against else [])]
    with tempfile.TemporaryDirectory(prefix="sardonyx-benchmark-") as folder:
        yield from asyncio.run(_measure(Path(folder), pythons, 9 if full else 3))
