"""CPU time of publishing with many tenants, and beside one whose subscriptions cost too much."""

from __future__ import annotations

import asyncio
import json
import statistics
import tempfile
from collections.abc import Iterable, Iterator, Sequence
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path
from typing import Any

from benchmarks.endpoints import Installation, interleaved_ms
from benchmarks.measure import Figure, median_ratio, peak_bytes
from benchmarks.service import serving

__all__ = ["run"]

_LINES = {"Content-Type": "application/x-ndjson"}
_ROOMY = {
    "subscriptions": 10**6,
    "subscription_bytes": 2**31,
    "joins": 10**6,
    "cpu_seconds_per_minute": 1000,
    "join_state_bytes": 2**30,
}
_JOIN = "/order{0}->o[id->a] FOLLOWED BY{{a = b, 1 h}} /ship{0}->s[id->b]"
_COSTLY = "//*[count(following::*[count(preceding::*[count(following::*[. = ../*]) > position()]) > position()]) < 0]"
_MIDDLING = "/order/item[preceding-sibling::item[concat(position(), 'x{}') = sku]]"
_DUPLICATE = "/order[@customer = {}]/item[sku = preceding-sibling::item/sku]"


def _order(number: int, customers: int, items: int = 100) -> str:
    lines = "".join(f"<item><sku>{n % (items - 1)}</sku><price>{n}</price></item>" for n in range(items))
    return f"<order customer='{number * 7919 % customers}'><id>{number}</id>{lines}</order>"


async def _get(to: Installation, path: str) -> Any:
    async with to.load.client.get(path, raise_for_status=True) as response:
        return await response.json()


async def _post(to: Installation, path: str, rows: Iterable[dict[str, Any]]) -> Any:
    body = "\n".join(map(json.dumps, rows))
    async with to.load.client.post(path, data=body, headers=_LINES, raise_for_status=True) as response:
        return await response.json()


async def _register(to: Installation, rows: Iterable[tuple[str, str, str]]) -> None:
    fields = ({"id": name, "query": query, "language": language, "stream": "shop"} for name, query, language in rows)
    report = await _post(to, "/v1/subscriptions", fields)
    assert not report["refused"], report["refused"][0]


async def _add_tenants(to: Installation, names: Iterable[str], **quotas: Any) -> None:
    for name in names:
        await to.request("PUT", f"/v1/tenants/{name}", json={"streams": ["shop"], "quotas": quotas})


async def _publish(customers: int, count: int, to: Installation, items: int = 100) -> None:
    """Each order is for one customer, who must be notified."""
    numbers = [next(to.load.numbers) for _ in range(count)]
    if count == 1:
        path, payload = f"/v1/streams/shop/documents/{numbers[0]}", _order(numbers[0], customers, items)
        async with to.load.client.put(path, data=payload) as response:
            results = [await response.json()]
    else:
        rows = ({"document_id": str(n), "payload": _order(n, customers, items)} for n in numbers)
        results = await _post(to, "/v1/streams/shop/documents", rows)
    for number, result in zip(numbers, results, strict=True):
        assert any(name.endswith(f":{number * 7919 % customers}") for name in result["subscriptions"]), result


async def _compare(
    name: str, running: Sequence[Installation], customers: int, rounds: int, bar: float | None
) -> list[Figure]:
    """The first installation against the second."""
    figures = []
    for way, count in (("singly", 1), ("100 a request", 100)):
        work = partial(_publish, customers, count)
        ours, other = zip(*[await interleaved_ms(running, work, 0.7) for _ in range(rounds)], strict=True)
        figures.append(Figure("tenants", f"{name}, {way}", statistics.median(ours) * 1000 / count, "µs/document"))
        more = statistics.median(one - two for one, two in zip(ours, other, strict=True)) * 1000 / count
        figures.append(Figure("tenants", f"{name}, {way}, difference", more, "µs/document"))
        figures.append(Figure("tenants", f"{name}, {way}, ratio", median_ratio(ours, other), "times", bar))
    return figures


async def _start(stack: AsyncExitStack, folder: Path) -> Installation:
    return Installation(*await stack.enter_async_context(serving(Path(tempfile.mkdtemp(dir=folder)))))


async def _many(folder: Path, customers: int, rounds: int) -> list[Figure]:
    async with AsyncExitStack() as stack:
        many, one, none = [await _start(stack, folder) for _ in range(3)]
        await _add_tenants(many, map(str, range(customers)))
        await _add_tenants(one, ["all"], **_ROOMY)
        owners = {many: "@{}:", one: "@all:", none: "all:"}

        async def register(suffix: str, query: str, language: str, count: int = customers) -> None:
            for each, owner in owners.items():
                await _register(
                    each,
                    ((f"{owner.format(n)}{n}{suffix}", query.replace("#", str(n)), language) for n in range(count)),
                )

        await register("", "/order[@customer = #]", "xpath")
        await register("-made", "<r>{/order[@customer = #]/id}</r>", "xquery")
        for other in range(8):
            await register(f"-{other}", f"/order[@customer = #]/item[sku = 'x{other}']", "xpath")
        title = f"{customers:,} tenants against one"
        figures = await _compare(title, (many, one), customers, rounds, 1.2)
        figures += await _compare(f"{customers:,} tenants against none", (many, none), customers, rounds, None)
        del owners[none]
        await register("-join", _JOIN.format("[@customer = #]"), "xscl")
        figures += await _compare(f"{title}, each with a join of its own orders", (many, one), customers, rounds, 1.2)
        await register("-all", _JOIN.format(""), "xscl", 100)
        figures += await _compare(f"{title}, 100 with a join of all orders", (many, one), customers, rounds, None)
        peaks = {f"{customers:,} tenants": many, "one tenant": one}
        return figures + [
            Figure("tenants", f"{name}, peak RSS", peak_bytes(each.service.process.pid) / 1e6, "MB")
            for name, each in peaks.items()
        ]


async def _beside_a_costly_one(folder: Path, rounds: int) -> list[Figure]:
    customers = 100
    async with AsyncExitStack() as stack:
        shared, quiet = running = [await _start(stack, folder) for _ in range(2)]
        for each in running:
            await _add_tenants(each, map(str, range(customers)))
            await _register(each, ((f"@{n}:{n}", _DUPLICATE.format(n), "xpath") for n in range(customers)))
            joins = ((f"@{n}:join", _JOIN.format(f"[@customer = {n}]"), "xscl") for n in range(customers))
            await _register(each, joins)
        await _add_tenants(shared, ["costly"], join_window_seconds=None, join_state_bytes=2**21)
        rows = [(f"@costly:m{n}", _MIDDLING.format(n), "xpath") for n in range(2000)]
        rows += [("@costly:one", _COSTLY, "xpath"), ("@costly:join", _JOIN.format("").replace("1 h", "INF"), "xscl")]
        await _register(shared, rows)
        before, documents = shared.service.cpu_seconds(), 0
        while not any(
            each["language"] == "xscl" for each in await _get(shared, "/v1/subscriptions?suspended=1&search=join")
        ):
            await _publish(customers, 10, shared, items=500)
            documents += 10
        spent = shared.service.cpu_seconds() - before
        ships = ({"payload": f"<ship customer='{n * 7919 % customers}'><id>{n}</id></ship>"} for n in range(documents))
        joined = sum(each["notifications"] for each in await _post(shared, "/v1/streams/shop/documents", ships))
        figures = [
            Figure(
                "tenants",
                "a costly tenant: CPU time until all is suspended",
                spent,
                "s",
                details={"documents": documents},
            ),
            Figure("tenants", "a costly tenant: notifications that others lose", documents - joined, "", 0),
        ]
        return figures + await _compare("after the suspension against before", (shared, quiet), customers, rounds, 1.5)


def run(full: bool) -> Iterator[Figure]:
    """On SQLite, with orders of 4.5 kB. A tenant has nine filters and a transformation; an order matches one tenant."""
    rounds = 7 if full else 3
    with tempfile.TemporaryDirectory(prefix="sardonyx-benchmark-") as folder:
        yield from asyncio.run(_beside_a_costly_one(Path(folder), rounds))
        yield from asyncio.run(_many(Path(folder), 10_000 if full else 1_000, rounds))
