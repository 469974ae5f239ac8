"""Readers that do not get on give their share of the buffer to those that do."""

import asyncio
from datetime import timedelta

import aiohttp
import pytest
from aiohttp import web

from sardonyx import Document, Subscription
from sardonyx.service.accounts import endpoints
from sardonyx.service.delivery import starts
from sardonyx.store import Delivery
from tests.service.clock import SimulatedClock
from tests.service.conftest import listening, make, soon
from tests.service.receiver import answers, receiving

ONE_AT_A_TIME = {"limits": {"buffered_bytes": 4}}


def documents(count, size):
    return [Document(f"d{at}", f"<a>{'x' * size}</a>", "s") for at in range(count)]


async def subscribe(service, name, endpoint=None):
    await asyncio.to_thread(service.register, Subscription(name, "<r>{/a}</r>", "xquery"), Delivery(endpoint))


def test_an_endpoint_that_waits_for_room_lets_those_start_that_hold_it(opened, monkeypatch):
    """The host has one slot. The first result is too large to be shared, and the others fill the buffer."""
    monkeypatch.setattr(starts, "_LONGEST_SECONDS", 3600)
    settings = {"webhooks": {"concurrency": 4}, "limits": {"buffered_bytes": 4 * 500_000}}

    async def run():
        async with opened(**settings) as service, receiving() as receiver:
            for name in ("a1", "b1", "b2"):
                await endpoints.put(service, name, receiver.url)
                subscription = Subscription(name, f"for $x in /{name[0]} return <r>{{$x}}</r>", "xquery")
                await asyncio.to_thread(service.register, subscription, Delivery(name))
            sizes = {"a": 300_000, "b": 200_000}
            await service.publish_many([Document(it, f"<{it}>{size * 'x'}</{it}>", "s") for it, size in sizes.items()])
            await soon(lambda: len(receiver.taken) == 3)
            assert receiver.documents() == ["b", "b", "a"]

    asyncio.run(run())


def test_a_failing_endpoint_holds_up_no_other(opened):
    async def run():
        clock = SimulatedClock()
        async with opened(clock, **ONE_AT_A_TIME) as service, receiving() as failing, receiving() as healthy:
            works, failing.behave = failing.behave, answers(500)
            for name, receiver in (("failing", failing), ("healthy", healthy)):
                await endpoints.put(service, name, receiver.url)
                await subscribe(service, name, name)
            await service.publish_many(documents(3, 300_000))
            await soon(lambda: len(healthy.taken) == 3 and service.endpoint("failing").attempts)
            failing.behave = works
            clock.move(timedelta(minutes=15))
            await soon(lambda: len(failing.taken) == 3)
            assert failing.documents() == healthy.documents() == ["d0", "d1", "d2"]

    asyncio.run(run())


def test_refused_large_notifications_are_passed_and_nothing_comes_twice(opened):
    async def refuses_one(_request, message):
        return web.Response(status=413 if message["data"][0]["document_id"] == "d0" else 200)

    async def run():
        clock = SimulatedClock()
        async with opened(clock, **ONE_AT_A_TIME) as service, receiving() as receiver:
            receiver.behave = refuses_one
            await endpoints.put(service, "e", receiver.url)
            for name in "ab":
                await subscribe(service, name, "e")
            await service.publish_many(documents(2, 300_000))
            async with asyncio.timeout(60):
                while (await asyncio.to_thread(service.endpoint, "e")).cursor < 4:
                    clock.move(timedelta(minutes=15))
                    await asyncio.sleep(0.02)
            assert [each["number"] for each in receiver.taken] == [3, 4]
            assert [each.document_id for each in service.dead_letters()] == ["d0", "d0"]

    asyncio.run(run())


def test_an_unread_response_ends_with_an_error_when_another_needs_its_room(tmp_path, monkeypatch):
    monkeypatch.setattr("sardonyx.service.access.responses._STALLED_SECONDS", 1.0)

    async def run():
        service = make(tmp_path, **ONE_AT_A_TIME)
        async with listening(service) as client:
            await subscribe(service, "s")
            await service.publish_many(documents(12, 2_000_000))
            async with client.get("/v1/notifications") as unread:
                async with client.get("/v1/notifications") as other:
                    assert len(await other.json()) == 12
                async with asyncio.timeout(60):
                    while service.buffer.used:  # the first may have stalled only after the other had ended
                        async with client.get("/v1/notifications?limit=1") as further:
                            await further.read()
                with pytest.raises(aiohttp.ClientPayloadError):
                    await unread.read()

    asyncio.run(run())
