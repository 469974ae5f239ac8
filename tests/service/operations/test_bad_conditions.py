"""A service whose disk, database, clients and operators misbehave."""

from __future__ import annotations

import asyncio
import errno
import json
import resource
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from urllib.parse import quote

import psycopg
import pytest
import sqlalchemy as sa
from fastapi import Request
from fastapi.testclient import TestClient

from sardonyx import Document, Subscription
from sardonyx.errors import InvalidFieldError, SettingsError
from sardonyx.service import ServiceSettings
from sardonyx.service.accounts import endpoints
from sardonyx.service.api import notifications
from sardonyx.service.clock import Clock
from sardonyx.service.operations import server as running
from sardonyx.service.operations.backup import backup, restore
from sardonyx.service.problems import problem_of
from sardonyx.service.tenants.keys import Keys
from sardonyx.store import Delivery, Store, match_waiting, tables
from sardonyx.store.service.maintenance import batches, retention
from tests.service.clock import SimulatedClock
from tests.service.conftest import Open, client_of, listening, make


def test_old_documents_are_deleted_faster_than_new_ones_come(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Publishers take turns with deleting, and write more in each turn than is usually deleted."""
    monkeypatch.setattr(batches, "_DELETED_AT_A_TIME", 10)
    delete, left = batches.Batches.delete_documents, list[int]()
    with Store(tmp_path / "store.db") as store:
        broker = store.broker()

        def publish(count: int) -> int:
            start = batches.last_document(store)
            store.publish([Document(str(start + each), "<a/>", "s") for each in range(count)], broker)
            with store.reading() as connection:
                return connection.scalar(sa.select(sa.func.count()).select_from(tables.document)) or 0

        def delete_in_turn(*arguments: Any) -> Any:
            gaps = delete(*arguments)
            if len(left) < 20:
                left.append(publish(40))
            return gaps

        monkeypatch.setattr(batches.Batches, "delete_documents", delete_in_turn)
        publish(300)
        retention.delete_old(store, {"s": 1}, datetime.now(UTC) + timedelta(days=2), {})
    assert left[-1] < 100


def test_a_full_disk_with_room_in_the_store(opened: Open, monkeypatch: pytest.MonkeyPatch) -> None:
    """The file of the store does not become smaller when old documents are deleted; new ones take their place."""
    monkeypatch.setattr("sardonyx.service.intake.stage.ROOM_BYTES", 1_000_000)

    async def run() -> None:
        clock = SimulatedClock()
        async with opened(clock, streams={"s": {"keep_days": 1}}) as service:
            await service.publish_many([Document(str(number), f"<a>{'x' * 200_000}</a>", "s") for number in range(10)])
            monkeypatch.setattr(service.stages.publishing, "free_bytes", lambda: 1000)
            with pytest.raises(OSError, match="nearly full"):
                await service.publish(Document("new", "<a/>", "s"))
            clock.move(timedelta(days=2))
            await service.tidy()
            assert (await service.publish(Document("new", "<a/>", "s"))).refused is None

    asyncio.run(run())


def test_a_slow_reader_is_told_what_was_deleted(opened: Open) -> None:
    """Old documents may be deleted while somebody reads their notifications."""

    async def run() -> None:
        clock = SimulatedClock()
        async with opened(clock, streams={"s": {"keep_days": 1}}) as service:
            service.register(Subscription("a", "/a"))
            await service.publish_many([Document(str(number), "<a/>", "s") for number in range(5)])
            request = Request({"type": "http", "state": {"is_authorized": lambda: True}})
            parts = notifications._follow(service, request, "a", 0, None, 0, notifications._LINES)
            await service.log.catch_up()
            follower = service.log.follow(subscription_id="a")
            assert [entry.number for entry in await follower.take(2)] == [1, 2]
            gaps = [follower.gap]
            clock.move(timedelta(days=2))
            await service.tidy()
            await service.publish(Document("new", "<a/>", "kept"))
            assert [entry.number for entry in await follower.take(2)] == [6]
            assert [*gaps, follower.gap] == [None, 5]
            lines = [await anext(parts) for _ in range(3)]
            assert lines[1] == b'{"gap":{"up_to":5}}\n'
            assert b'"document_id":"new"' in lines[2]
            await parts.aclose()

    asyncio.run(run())


def test_an_endpoint_goes_while_somebody_uses_it(opened: Open, monkeypatch: pytest.MonkeyPatch) -> None:
    """Notifications are never for an endpoint that is not there: one of the two is refused."""

    async def run() -> None:
        async with opened() as service:
            await endpoints.put(service, "e", "http://127.0.0.1:9/")
            service.register(Subscription("a", "/a"), Delivery(endpoint="e"))
            with monkeypatch.context() as patch:
                # It was registered after this was asked.
                patch.setattr(service, "user_of", lambda _: None)
                with pytest.raises(SettingsError, match="'a' is delivered to 'e'"):
                    await endpoints.remove(service, "e")
            service.register(Subscription("a", "/a"))
            await endpoints.remove(service, "e")
            with pytest.raises(InvalidFieldError, match="no endpoint 'e'"):
                service.register(Subscription("a", "/b"), Delivery(endpoint="e"))
            with pytest.raises(InvalidFieldError, match="no endpoint 'e'"):
                service.register_many([("b", "/b")], Delivery(endpoint="e"))
            assert [each.subscription.query for each in service.subscriptions()] == ["/a"]
            assert (await service.publish(Document("1", "<b/>"))).subscriptions == ()

    asyncio.run(run())


def test_the_clock_was_ahead_when_a_document_came() -> None:
    """Its notifications that may wait do not wait for that time."""
    with Store() as store:
        store.register_many([("a", "/a")], delay=timedelta(hours=2))
        store.publish([Document("1", "<a/>")], store.broker())
        assert len(match_waiting(store)) == 0
        with store.writing() as connection:
            ahead = datetime.now(UTC) + timedelta(hours=3)
            connection.execute(sa.update(tables.waiting_document).values(due_at=ahead))
        assert [each.subscription_id for each in match_waiting(store)] == ["a"]


def test_many_change_one_endpoint(opened: Open) -> None:
    """It is there or not, and nobody gets an internal error."""

    async def run() -> None:
        async with opened() as service:

            async def change(number: int) -> object:
                if number % 3:
                    return await endpoints.put(service, "e", f"http://127.0.0.1:{number}/")
                return await endpoints.remove(service, "e")

            done = await asyncio.gather(*map(change, range(1, 13)), return_exceptions=True)
            assert not [each for each in done if isinstance(each, Exception) and not isinstance(each, SettingsError)]
            assert [each.endpoint_id for each in service.endpoints()] == []

    asyncio.run(run())


def test_the_store_is_moved_away(opened: Open, tmp_path: Path) -> None:
    """Nothing is written to a file that nobody will find, and no backup takes its place while the service runs."""

    async def run() -> None:
        async with opened() as service:
            settings, copy = service.settings, tmp_path / "monday.db"
            await service.publish(Document("1", "<a/>"))
            await asyncio.to_thread(backup, settings, copy)
            there = [settings.data / f"sardonyx.db{end}" for end in ("", "-wal", "-shm")]
            for path in there:
                path.rename(tmp_path / path.name)
            with pytest.raises(SettingsError, match="a service runs in"):
                restore(settings, copy)
            with pytest.raises(OSError, match="was moved") as raised:
                await service.publish(Document("2", "<a/>"))
            assert problem_of(raised.value).status_code == 503
            assert not any(path.exists() for path in there)
            for path in there:
                (tmp_path / path.name).rename(path)
            assert not (await service.publish(Document("2", "<a/>"))).is_duplicate

    asyncio.run(run())


def test_a_store_of_a_later_version(tmp_path: Path) -> None:
    """It is refused with what is needed, and not touched."""
    path = tmp_path / "sardonyx.db"
    with Store(path) as store, store.writing() as connection:
        connection.execute(sa.text("UPDATE sardonyx_version SET version_num = '9999'"))
    with pytest.raises(SettingsError, match=r"version 9999.*use the version of Sardonyx that wrote it"):
        Store(path)


def test_a_large_request_alone(tmp_path: Path) -> None:
    """Nobody has to wait for room that there will never be: an import goes to a file, and a document may be large."""
    headers = {"Content-Type": "application/x-ndjson"}
    lines = b'{"subscription_id": "1", "query": "/a"}'
    with client_of(make(tmp_path, limits={"buffered_bytes": 10})) as client:
        assert client.post("/v1/subscriptions", content=lines, headers=headers).json()["registered"] == 1
        assert client.put("/v1/streams/s/documents/1", content=b"<a>more than ten</a>").status_code == 200


def test_a_system_that_allows_fewer_files_than_it_says(monkeypatch: pytest.MonkeyPatch) -> None:
    """The service starts, with as many as it gets."""
    given: list[int] = []

    def set_limit(_kind: int, limits: tuple[int, int]) -> None:
        if limits[0] > 20_000:
            raise ValueError("current limit exceeds maximum limit")
        given.append(limits[0])

    monkeypatch.setattr("resource.getrlimit", lambda _kind: (256, resource.RLIM_INFINITY))
    monkeypatch.setattr("resource.setrlimit", set_limit)
    running._allow_files()
    assert given == [16_384]


def test_requests_share_the_memory(tmp_path: Path) -> None:
    """While many large requests come slowly, others are asked to wait; then there is room again."""

    async def run() -> None:
        async with listening(make(tmp_path, limits={"buffered_bytes": 1000})) as client:
            half, goes_on = asyncio.Event(), asyncio.Event()

            async def parts() -> Any:
                yield b"<a>" + 800 * b" "
                half.set()
                await goes_on.wait()
                yield b"</a>"

            async def put(name: str, data: Any) -> tuple[int, str | None]:
                async with client.put(f"/v1/streams/s/documents/{name}", data=data) as answer:
                    return answer.status, answer.headers.get("Retry-After")

            slow = asyncio.create_task(put("slow", parts()))
            await half.wait()
            payload, number = f"<a>{' ' * 800}</a>", 0
            async with asyncio.timeout(60):
                while (said := await put(str(number), payload)) == (200, None):
                    # The slow one is still on its way.
                    number += 1
            assert said == (429, "1")
            goes_on.set()
            assert await slow == (200, None)
            assert await put("last", payload) == (200, None)

    asyncio.run(run())


def test_streams_leave_room_for_others(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Too many are refused, and those that end make room."""
    monkeypatch.setattr("sardonyx.service.access.event_streams._MOST_STREAMS", 1)

    async def run() -> None:
        service = make(tmp_path)
        async with listening(service) as client:
            async with client.get("/v1/events") as stream:
                await stream.content.readline()
                async with client.get("/v1/events") as other:
                    assert other.status == 429
            async with asyncio.timeout(60):
                while service.stages.open_streams:
                    await asyncio.sleep(0.01)
            async with client.get("/v1/events") as stream:
                assert stream.status == 200

    asyncio.run(run())


def test_a_document_whose_name_is_too_long_is_published_again(client: TestClient) -> None:
    """The dead letter has no name; a hash becomes one, as for documents that come without."""
    refused = client.put(f"/v1/streams/s/documents/{'é' * 600}", content="<a/>")
    assert refused.status_code == 422
    again = client.post(f"/v1/dead-letters/{refused.json()['dead_letter']}")
    assert again.status_code == 200
    assert len(again.json()["document_id"]) == 32


def test_any_id_leads_to_its_subscription(client: TestClient) -> None:
    """Those of a file may be read and removed one by one, in the API, the console and feeds."""
    for name in ("a\nb", "a\n", "a/b", "a+b ", "é中😀", "x" * 1000):
        lines = json.dumps({"subscription_id": name, "query": "/a"})
        headers = {"Content-Type": "application/x-ndjson"}
        assert client.post("/v1/subscriptions", content=lines, headers=headers).json()["registered"] == 1
        place = quote(name, safe="")
        assert client.get(f"/v1/subscriptions/{place}").json()["subscription_id"] == name
        assert client.get(f"/subscriptions/{place}").status_code == 200
        assert client.get("/v1/feed.atom", params={"subscription_id": name}).status_code == 200
        assert client.delete(f"/v1/subscriptions/{place}").status_code == 204
    assert client.get("/v1/subscriptions").json() == []


def test_a_database_that_is_away() -> None:
    """Whoever asks is told to ask again."""
    starting = sa.exc.OperationalError("", {}, psycopg.OperationalError("the database system is starting up"))
    assert problem_of(starting).status_code == 503
    assert problem_of(OSError(errno.EIO, "damaged")).status_code == 500


def test_two_services_start_in_a_new_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Only one goes on; whichever it is, it knows the key in the file."""
    settings, made = ServiceSettings(data=tmp_path), Keys.make

    def make_slowly(*arguments: Any) -> str:
        time.sleep(0.2)
        return made(*arguments)

    monkeypatch.setattr(Keys, "make", make_slowly)
    with Store(settings.store_url) as store, ThreadPoolExecutor(2) as threads:
        both = list(threads.map(lambda _: Keys(store, settings, Clock()), range(2)))
        secret = (tmp_path / "key").read_text().strip()
        assert all(keys.find(secret) for keys in both)
