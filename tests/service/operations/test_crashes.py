"""What an answer promises holds when the process is killed at any moment."""

from __future__ import annotations

import asyncio
import itertools
import random
import signal
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path

import aiohttp
import pytest
import sqlalchemy as sa

from sardonyx.store import Store, tables
from tests.service.conftest import soon
from tests.service.process import Process
from tests.service.receiver import Receiver, receiving

KINDS = 5
PUBLISHERS = 8


def expected(number: int) -> set[str]:
    """The subscriptions that a document satisfies."""
    return {f"kind-{number % KINDS}", "items", "made"}


@pytest.fixture
def store_url(request: pytest.FixtureRequest) -> Iterator[str | None]:
    """The store of the test's engine: None is a file of SQLite in the data folder."""
    if request.param == "sqlite":
        yield None
        return
    yield request.getfixturevalue("database")


@pytest.mark.parametrize(
    "kills", [4, pytest.param(100, marks=[pytest.mark.soak, pytest.mark.timeout(3600)])], ids=["four", "hundred"]
)
@pytest.mark.parametrize("store_url", ["sqlite", "postgresql"], indirect=True)
def test_every_answer_is_kept(tmp_path: Path, store_url: str | None, kills: int) -> None:
    """Every document answered with 200 is there with all its notifications, none twice; all are delivered in order."""
    start = partial(Process, tmp_path / "service", **({} if store_url is None else {"store": store_url}))
    answered, delivered = asyncio.run(_publish_and_kill(start, kills))
    with Store(store_url or tmp_path / "service" / "data" / "sardonyx.db") as store, store.reading() as connection:
        documents = {
            name: number for number, name in connection.execute(sa.select(*tables.document.c["number", "document_id"]))
        }
        rows = connection.execute(sa.select(*tables.notification.c["number", "document", "subscription_id"])).all()
    assert answered <= documents.keys()
    assert len(answered) > 10 * kills
    told = Counter((document, name) for _, document, name in rows)
    assert set(told.values()) == {1}
    assert set(told) == {(number, name) for document, number in documents.items() for name in expected(int(document))}
    wanted = [number for number, _, name in sorted(rows) if name.startswith("kind-")]
    first = list(dict.fromkeys(delivered))
    assert first == wanted


async def _publish_and_kill(start: Callable[[], Process], kills: int) -> tuple[set[str], list[int]]:
    """The documents that were answered, and the notifications that arrived."""
    answered: set[str] = set()
    service = await asyncio.to_thread(start)
    async with AsyncExitStack() as stack, receiving() as receiver, aiohttp.ClientSession() as client:
        stack.callback(lambda: service.end(signal.SIGKILL))
        await _register(service, client, receiver)
        numbers = itertools.count()
        is_over = asyncio.Event()

        async def publish() -> None:
            while not is_over.is_set():
                number = next(numbers)
                payload = f"<order kind='{number % KINDS}'><item>{number}</item></order>"
                while str(number) not in answered:
                    url = f"{service.url}/v1/streams/orders/documents/{number}"
                    try:
                        async with client.put(url, data=payload, headers=service.headers) as response:
                            assert response.status == 200, await response.text()
                            answered.add(str(number))
                    except aiohttp.ClientError:
                        # It may be there or not: whoever has no answer asks again.
                        await asyncio.sleep(0.02)

        publishers = [asyncio.create_task(publish()) for _ in range(PUBLISHERS)]
        for _ in range(kills):
            before = len(answered)
            await soon(lambda known=before: len(answered) > known + 10, 60)
            await asyncio.sleep(random.uniform(0, 0.1))
            service.end(signal.SIGKILL)
            service = await asyncio.to_thread(start)
        is_over.set()
        await asyncio.gather(*publishers)
        async with client.get(f"{service.url}/v1/notifications?limit=1", headers=service.headers) as response:
            assert response.status == 200
        documents = len(answered)
        await soon(lambda: len({each["number"] for each in receiver.taken}) == documents, 60)
        return answered, [each["number"] for each in receiver.taken]


async def _register(service: Process, client: aiohttp.ClientSession, receiver: Receiver) -> None:
    address = f"{service.url}/v1"
    async with client.put(f"{address}/endpoints/e", json={"url": receiver.url}, headers=service.headers) as response:
        assert response.status == 200, await response.text()
    subscriptions = {f"kind-{kind}": {"query": f"/order[@kind = '{kind}']", "endpoint": "e"} for kind in range(KINDS)}
    subscriptions["items"] = {"query": "//item"}
    subscriptions["made"] = {"query": "for $i in /order/item return $i", "language": "xquery"}
    for name, fields in subscriptions.items():
        async with client.put(f"{address}/subscriptions/{name}", json=fields, headers=service.headers) as response:
            assert response.status == 201, await response.text()


@pytest.mark.parametrize("store_url", ["sqlite", "postgresql"], indirect=True)
def test_each_key_notifies_once_whenever_the_process_is_killed(tmp_path: Path, store_url: str | None) -> None:
    start = partial(Process, tmp_path / "service", **({} if store_url is None else {"store": store_url}))
    published = asyncio.run(_repeat_and_kill(start, 2))
    with Store(store_url or tmp_path / "service" / "data" / "sardonyx.db") as store, store.reading() as connection:
        told = [int(name) for name in connection.scalars(sa.select(tables.notification.c.document_id))]
        suppressed = connection.scalar(sa.select(tables.suppressed_total.c.total))
    assert sorted(map(_key, told)) == sorted(set(map(_key, range(published))))
    assert suppressed == published - len(told)


def _key(number: int) -> int:
    """Half of the documents bring a new key, and the others repeat one from long before."""
    return number // 2 if number % 2 else number // 8


async def _repeat_and_kill(start: Callable[[], Process], kills: int) -> int:
    """Returns how many documents were published."""
    service, numbers, answered, is_over = await asyncio.to_thread(start), itertools.count(), set(), asyncio.Event()
    async with AsyncExitStack() as stack, aiohttp.ClientSession(headers=service.headers) as client:
        stack.callback(lambda: service.end(signal.SIGKILL))
        fields = {"query": "/a", "once_per": "/a/@key"}
        await (await client.put(f"{service.url}/v1/subscriptions/once", json=fields, raise_for_status=True)).read()

        async def publish() -> None:
            while not is_over.is_set():
                number = next(numbers)
                while number not in answered:
                    url = f"{service.url}/v1/streams/s/documents/{number}"
                    try:
                        async with client.put(url, data=f"<a key='{_key(number)}'/>") as response:
                            assert response.status == 200, await response.text()
                            answered.add(number)
                    except aiohttp.ClientError:
                        await asyncio.sleep(0.02)

        publishers = [asyncio.create_task(publish()) for _ in range(PUBLISHERS)]
        for is_last in [*kills * [False], True]:
            before = len(answered)
            await soon(lambda known=before: len(answered) > known + 50, 60)
            if not is_last:
                service.end(signal.SIGKILL)
                service = await asyncio.to_thread(start)
        is_over.set()
        await asyncio.gather(*publishers)
    return len(answered)
