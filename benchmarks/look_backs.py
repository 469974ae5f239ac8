"""Publishing to the service after many look-backs were registered one at a time, and after one import of them."""

from __future__ import annotations

import asyncio
import statistics
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from benchmarks.measure import Figure
from sardonyx import Document, Subscription
from sardonyx.service import Service, ServiceSettings

__all__ = ["run"]

_QUERY = "shop/ship[@customer = 'c{}'][@order->a] NOT PRECEDED BY{{a = b, 7 d}} shop/order[@id->b]"
_STORED = 200
_TIMED = 200
_SETTLING_SECONDS = 3
"""The service merges states in a job that runs once a second."""


class _Costs(NamedTuple):
    registration_ms: float
    document_ms: float
    state_bytes: int


def _order(number: int) -> Document:
    return Document(f"o{number}", f"<order id='{number}'/>", "shop")


async def _measure(service: Service, count: int, *, is_import: bool) -> _Costs:
    """Between single registrations, a document is published, so that no two joins start at the same place."""
    joins = [Subscription(f"unordered {number}", _QUERY.format(number), "xscl") for number in range(count)]
    await service.publish_many([_order(number) for number in range(_STORED)])
    registering = 0.0
    for number, join in enumerate(joins):
        began = time.perf_counter()
        if not is_import:
            await asyncio.to_thread(service.register, join)
        elif not number:
            await asyncio.to_thread(service.register_many, joins)
        registering += time.perf_counter() - began
        await service.publish(_order(_STORED + number))
    for _ in range(_SETTLING_SECONDS):
        await service.fire_deadlines()
        await asyncio.sleep(1)
    seconds = []
    for number in range(_TIMED):
        shipment = Document(f"s{number}", f"<ship customer='c{number % count}' order='{number}'/>", "shop")
        began = time.perf_counter()
        await service.publish(shipment)
        seconds.append(time.perf_counter() - began)
    await service.fire_deadlines()
    assert not service.notifications()
    state_bytes = service.stages.publishing.population.broker.joins.stats()["join_state_bytes"]
    return _Costs(1000 * registering / count, 1000 * statistics.median(seconds), state_bytes)


async def _in_service(count: int, *, is_import: bool) -> _Costs:
    with tempfile.TemporaryDirectory() as folder:
        service = Service(ServiceSettings(data=Path(folder)))
        await service.start()
        try:
            return await _measure(service, count, is_import=is_import)
        finally:
            await service.close()


def run(full: bool) -> Iterator[Figure]:
    """Each customer has a rule for shipments without an order, and the store has the orders."""
    count = 1000 if full else 100
    imported, single = (asyncio.run(_in_service(count, is_import=is_import)) for is_import in (True, False))
    title = f"{count:,} look-backs in the service"
    yield Figure(title, "time to register one", single.registration_ms, "ms")
    yield Figure(title, "median time to publish after one import", imported.document_ms, "ms")
    yield Figure(title, "median time to publish after single registrations", single.document_ms, "ms")
    yield Figure(title, "time to publish, single by import", single.document_ms / imported.document_ms, "times", bar=2)
    yield Figure(title, "join state, single by import", single.state_bytes / imported.state_bytes, "times", bar=2)
