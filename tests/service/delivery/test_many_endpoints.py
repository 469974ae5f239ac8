"""Many endpoints: constant numbers of statements, pages, and bounded requests."""

from __future__ import annotations

import asyncio
import gc
import html
import re
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
import sqlalchemy as sa
from aiohttp import web

from sardonyx.service import Service
from sardonyx.service.accounts.destination import Destination
from sardonyx.service.accounts.endpoint_imports import EndpointRow, Imported, put_many
from sardonyx.service.connectors.webhook import transport as webhooks
from sardonyx.service.connectors.webhook.limiter import Limiter
from sardonyx.service.delivery.starts import StartQueue
from sardonyx.store import tables
from tests.service.clock import SimulatedClock
from tests.service.conftest import listening, make, soon
from tests.service.receiver import receiving
from tests.service.webhooks import hangs, publish, subscribed

NAMES = [f"e{number:03}" for number in range(120)]
NOW = datetime.now(UTC)


def insert(service: Service, table: sa.Table, column: str, values: list[str], **common: object) -> None:
    with service.store.writing() as connection:
        connection.execute(sa.insert(table), [{column: value, **common} for value in values])


def add_endpoints(service: Service, names: list[str], url: str = "", **common: object) -> None:
    insert(service, tables.endpoint, "endpoint_id", names, url=url, secret=webhooks.new_secret(), cursor=0, **common)


def add_notifications(service: Service, endpoints: list[str]) -> None:
    insert(service, tables.notification, "endpoint", endpoints, document_id="d", subscription_id="s")


@contextmanager
def statements_on_endpoints(service: Service) -> Iterator[list[str]]:
    found: list[str] = []

    def note(statement: str, **_: object) -> None:
        if re.search(r"FROM endpoint|notification\.endpoint =", statement):
            found.append(statement)

    sa.event.listen(service.store.engine, "before_cursor_execute", note, named=True)
    yield found
    sa.event.remove(service.store.engine, "before_cursor_execute", note)


@pytest.mark.parametrize("dialect", ["sqlite", "postgresql"])
def test_no_statement_per_endpoint(tmp_path, request, dialect):
    service = make(tmp_path, store=request.getfixturevalue("store_database") if dialect == "postgresql" else None)
    add_endpoints(service, NAMES[:100])
    add_endpoints(service, NAMES[100:110], attempts=1, failing_since=NOW)
    add_endpoints(service, NAMES[110:], paused_at=NOW)
    add_notifications(service, ["e110"] * 10_005 + ["e111"] * 3)

    async def run() -> None:
        async with listening(service) as client:
            metrics, page, paused = [
                await (await client.get(path)).text() for path in ("/metrics", "/health", "/v1/endpoints?search=E111")
            ]
        for series in ("notifications_waiting 10003", "endpoints_failing 10", "endpoints_paused 10"):
            assert f"sardonyx_{series}.0" in metrics
        assert '"/endpoints/e100">Open the recipient' in page
        assert "20</strong> recipients not reached" in page
        assert '"waiting":3,' in paused

    with statements_on_endpoints(service) as statements:
        asyncio.run(run())
    assert len(statements) == 8  # start-up, metrics, totals, channels; sizes and rows for the page and for the list


def test_pages_of_the_api(service, client):
    add_endpoints(service, NAMES)
    add_endpoints(service, ["x_y"], "stored%20url", attempts=1)

    def names(**given: object) -> list[str]:
        return [each["endpoint_id"] for each in client.get("/v1/endpoints", params=given).json()]

    assert names() == [*NAMES, "x_y"]
    assert names(after="e049", limit=50) == NAMES[50:100]
    assert names(search="E11", after="e117") == NAMES[118:]
    assert names(search="_") == names(unhealthy=True) == ["x_y"]
    assert names(search="%") == []


def test_pages_of_the_console(service, client):
    add_endpoints(service, NAMES)
    request = {"first_notification": 1, "last_notification": 1, "attempted_at": NOW, "duration_ms": 1}
    insert(service, tables.attempt, "answer", NAMES, endpoint="e000", **request)
    insert(service, tables.source, "source_id", NAMES[:60], stream="s")
    insert(service, tables.source, "source_id", NAMES[60:], stream="s", error="down")

    def walk(path: str, item: str) -> list[str]:
        page = client.get(path).text
        found = re.findall(item, page)
        assert len(found) <= 50
        link = re.search('href="([^"]*)">(Next page|Older attempts)', page)
        return found + (walk(html.unescape(link[1]), item) if link else [])

    assert walk("/endpoints?q=e0", r"/endpoints/(e\d+)") == NAMES[:100]
    assert walk("/endpoints/e000", r'"soft">(e\d+)<') == NAMES[::-1]
    assert walk("/sources", r'"name">(e\d+)<') == NAMES[60:] + NAMES[:60]
    assert '<input id="endpoint"' in client.get("/try").text
    first = client.get("/v1/endpoints/e000/attempts").json()
    rest = client.get(f"/v1/endpoints/e000/attempts?limit=100&before={first[-1]['number']}").json()
    assert [each["answer"] for each in first + rest] == NAMES[::-1]


def test_the_limiter_keeps_slots_for_healthy_endpoints():
    limiter, sending = Limiter(8), Counter[str]()

    async def hang(kind: str, port: int) -> None:
        async with limiter.slot(f"http://127.0.0.1:{port}/", is_slow=kind == "slow"):
            sending[kind] += 1
            await asyncio.Event().wait()

    async def run() -> None:
        requests = [("slow", port) for port in range(20)] + [("one host", 1)] * 20
        requests += [("healthy", port) for port in range(20)]
        tasks = [asyncio.create_task(hang(*each)) for each in requests]
        await asyncio.sleep(0)
        assert sending == {"slow": 4, "one host": 2, "healthy": 2}
        tasks[0].cancel()
        await soon(lambda: sending["healthy"] == 3)

    asyncio.run(run())


def test_a_queued_request_starts_when_it_is_sent(opened, monkeypatch):
    """A host that hangs holds up only its own endpoints, whose requests are timed and signed after the wait."""
    monkeypatch.setattr(webhooks, "_ANSWER_SECONDS", 3600)

    async def run() -> None:
        clock, released = SimulatedClock(), asyncio.Event()

        async def waits(*_: object) -> web.Response:
            await released.wait()
            return web.Response()

        async with opened(clock, webhooks={"concurrency": 4}) as service, receiving() as slow, receiving() as good:
            slow.behave = waits
            for name in NAMES[:6]:
                await subscribed(service, name, slow)
            await subscribed(service, "good", good)
            await publish(service, 0, 1)
            await soon(lambda: good.taken and slow.requests)
            assert len(slow.requests) == 1
            clock.move(timedelta(hours=2))
            released.set()
            await soon(lambda: len(slow.taken) == 6)
            times = [int(headers["webhook-timestamp"]) for headers, _ in slow.requests]
            assert times[1:] == [times[0] + 7200] * 5

    asyncio.run(run())


def test_an_endpoint_that_timed_out_yields_to_others_of_its_host(opened, monkeypatch):
    monkeypatch.setattr(webhooks, "_ANSWER_SECONDS", 3600)

    async def run() -> None:
        async with receiving() as receiver:
            takes, receiver.behave = receiver.behave, hangs
            async with opened() as service:
                add_endpoints(service, NAMES[:6], receiver.url, attempts=1)
                add_notifications(service, NAMES[:6])
            async with opened(webhooks={"concurrency": 4}) as service:
                await soon(lambda: receiver.requests)
                receiver.behave = takes
                await subscribed(service, "good", receiver)
                await publish(service, 0, 1)
                await soon(lambda: receiver.documents() == ["d0"])

    asyncio.run(run())


def test_only_endpoints_that_can_send_have_a_task(opened, monkeypatch):
    """Each gets every document once and in order, also if it is changed while it waits for its turn."""
    monkeypatch.setattr(webhooks, "_ANSWER_SECONDS", 3600)

    async def run() -> None:
        released, documents = asyncio.Event(), {name: list[str]() for name in NAMES}

        async def waits(_request: web.Request, message: dict[str, Any]) -> web.Response:
            await released.wait()
            for each in message["data"]:
                documents[each["subscription_id"]].append(each["document_id"])
            return web.Response()

        async with opened(webhooks={"concurrency": 8}) as service, receiving() as receiver:
            receiver.behave = waits
            rows = {name: EndpointRow(name, Destination(receiver.url), {}, name) for name in NAMES}
            await put_many(service, rows, Imported())
            table = "id,query,endpoint\n" + "".join(f"{name},/*,{name}\n" for name in NAMES)
            (file := service.settings.data / "subscriptions.csv").write_text(table)
            await asyncio.to_thread(service.register_many, file)
            assert len(asyncio.all_tasks()) < 30
            await publish(service, 0, 1)
            await soon(lambda: len(receiver.requests) == 2)
            assert len(asyncio.all_tasks()) < 30
            changing = asyncio.create_task(put_many(service, rows, Imported()))
            await publish(service, 1, 3)
            released.set()
            await changing
            await soon(lambda: all(len(each) >= 3 for each in documents.values()))
            assert documents == {name: ["d0", "d1", "d2"] for name in NAMES}

    asyncio.run(run())


def test_hosts_take_turns_to_start():
    started: list[str] = []

    async def run() -> None:
        queue = StartQueue(4, lambda name: started.append(name) or name != "gone")
        for name in ("a1", "a2", "a3", "gone", "b1", "b2", "c1", "d1", "e1"):
            queue.add(name, name[0])
        assert started == ["a1", "gone", "b1", "c1", "d1"]
        for name in ("a1", "a1", "b1", "gone", "c1", "a2"):
            queue.release(name)
        assert started[5:] == ["e1", "a2", "b2", "a3"]

    asyncio.run(run())


@pytest.mark.parametrize(("usual", "rare"), [((5000, 1, 5), (100_000, 1, 5)), ((700, 10, 10), (700, 10, 10))])
def test_garbage_is_collected_rarely_while_many_wait_unless_the_process_is_the_users(usual, rare):
    async def run() -> None:
        queue = StartQueue(4, lambda name: True)
        for number in range(1000):
            queue.add(str(number), "host")
        assert gc.get_threshold() == rare
        for number in range(1000):
            queue.release(str(number))
        assert gc.get_threshold() == usual

    before = gc.get_threshold()
    gc.set_threshold(*usual)
    try:
        asyncio.run(run())
    finally:
        gc.set_threshold(*before)
