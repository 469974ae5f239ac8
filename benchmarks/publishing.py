"""CPU time of the service for each published alert: singly and in bulk, with a profile, and with tenants."""

from __future__ import annotations

import asyncio
import json
import statistics
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from benchmarks.data import alerts
from benchmarks.endpoints import Installation, interleaved_ms
from benchmarks.measure import Figure, median_ratio
from benchmarks.service import serving
from sardonyx.profiles import Profile

__all__ = ["run"]

_BULK = 500
_JOIN = "//Who->who[Date->a] FOLLOWED BY{a = b, 1 s} //never->never[id->b]"
_ATOM = "<feed xmlns='http://www.w3.org/2005/Atom'><entry><content type='text/xml'>{}</content></entry></feed>"
_LAKE = {"type": "Point", "coordinates": [9.2, 47.6]}


class _Case(NamedTuple):
    stream: str
    count: int
    """Documents in a request."""
    bar: float = 1.05
    """The greatest ratio of CPU time to that of the release 0.2.0."""
    gives_ids: bool = True
    notifications: int = 1
    connections: int = 1
    setup: Mapping[str, dict[str, Any]] = {}
    """What is PUT below `/v1` first, and stays for the later cases."""
    envelope: str | None = None
    """What each document travels in; `{}` stands for the document."""


_CASES = {
    "VOEvent, no profile": _Case("plain", _BULK),
    "VOEvent, stated ids": _Case("voevent", _BULK, 0.7, gives_ids=False),
    "CAP, given ids": _Case("cap", _BULK, 0.7),
    "CAP, stated ids": _Case("cap", _BULK, 0.7, gives_ids=False),
    "CAP in Atom envelopes": _Case("cap", _BULK, 0.7, gives_ids=False, envelope=_ATOM),
    "VOEvent, no profile, singly": _Case("plain", 1, 0.5),
    "VOEvent, no profile, singly on 32 connections": _Case("plain", 1, connections=32),
    "CAP, given ids, singly": _Case("cap", 1),
    "CAP, a subscriber with an area": _Case(
        "cap",
        _BULK,
        0.7,
        gives_ids=False,
        notifications=2,
        setup={"subscriptions/lake": {"query": "//cap:info", "stream": "cap", "area": _LAKE}},
    ),
    "VOEvent, a tenant's transformation": _Case(
        "plain",
        _BULK,
        notifications=2,
        setup={
            "tenants/acme": {"streams": ["plain"]},
            "subscriptions/@acme:id": {"query": "<id>{/*/@ivorn}</id>", "language": "xquery", "stream": "plain"},
        },
    ),
    "VOEvent, a tenant's transformation and join": _Case(
        "plain",
        _BULK,
        notifications=2,
        setup={"subscriptions/@acme:join": {"query": _JOIN, "language": "xscl", "stream": "plain"}},
    ),
}


async def _publish(texts: Sequence[str], case: _Case, to: Installation) -> None:
    await asyncio.gather(*(_request(texts, case, to) for _ in range(case.connections)))


async def _request(texts: Sequence[str], case: _Case, to: Installation) -> None:
    rows = []
    for _ in range(case.count):
        number = next(to.load.numbers)
        text = texts[number % len(texts)].replace("<identifier>", f"<identifier>{number}-")
        text = case.envelope.format(text.rpartition("?>")[2]) if case.envelope else text
        given = {"document_id": str(number)} if case.gives_ids else {}
        rows.append({"payload": text.replace('ivorn="', f'ivorn="{number}-'), **given})
    path = f"/v1/streams/{case.stream}/documents"
    if case.count == 1:
        await to.request("PUT", f"{path}/{number}", data=rows[0]["payload"].encode())
        return
    body, headers = "\n".join(map(json.dumps, rows)), {"Content-Type": "application/x-ndjson"}
    async with to.load.client.post(path, data=body, headers=headers) as response:
        answers = [(each["notifications"], each["duplicate"]) for each in await response.json()]
        assert answers == [(case.notifications, False)] * case.count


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
        for name, case in _CASES.items():
            for each in running:
                for path, fields in case.setup.items():
                    await each.request("PUT", f"/v1/{path}", json=fields)
            work = partial(_publish, cap if case.stream == "cap" else voevents, case)
            ours, *others = zip(*[await interleaved_ms(running, work, 0.5) for _ in range(rounds)], strict=True)
            each_us = statistics.median(ours) * 1000 / case.count / case.connections
            figures.append(Figure("publishing", name, each_us, "µs/document"))
            for other in others:
                ratio = median_ratio(ours, other)
                figures.append(Figure("publishing", f"{name}, this / other", ratio, "times", case.bar))
    return figures


def run(full: bool, against: str | None = None) -> Iterator[Figure]:
    """On SQLite, with 1,001 filters, one of which matches; `against` is the interpreter of another installation."""
    pythons = [sys.executable, *([against] if against else [])]
    with tempfile.TemporaryDirectory(prefix="sardonyx-benchmark-") as folder:
        yield from asyncio.run(_measure(Path(folder), pythons, 9 if full else 3))
