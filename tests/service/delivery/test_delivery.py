"""Delivery: everything arrives in its order, whatever an endpoint does, and others notice nothing."""

from __future__ import annotations

import asyncio
import json
from datetime import timedelta
from typing import Any

import pytest
from aiohttp import web
from standardwebhooks import Webhook

from sardonyx import Document, Subscription
from sardonyx.errors import SettingsError
from sardonyx.service import Service
from sardonyx.service.accounts import endpoints
from sardonyx.store import Delivery
from tests.service.clock import SimulatedClock
from tests.service.conftest import Open, listening, soon, stop_jobs
from tests.service.receiver import Behave, answers, receiving
from tests.service.webhooks import hangs, publish, subscribed, without_backlog
from tests.support.servers.closing import stream_server


async def is_slow(_request: web.Request, _message: dict[str, Any]) -> web.StreamResponse:
    await asyncio.sleep(0.2)
    return web.Response()


async def hangs_up(request: web.Request, _message: dict[str, Any]) -> web.StreamResponse:
    assert request.transport is not None
    request.transport.abort()
    return web.Response(status=500)


@pytest.mark.parametrize(
    "behave",
    [answers(500), answers(302, Location="/elsewhere"), answers(404), hangs, hangs_up, is_slow],
    ids=["500", "redirects", "404", "hangs", "hangs-up", "slow"],
)
def test_a_day_of_trouble(opened: Open, behave: Behave, monkeypatch: pytest.MonkeyPatch) -> None:
    """Afterwards everything arrives once and in order; another endpoint has had it all along."""
    monkeypatch.setattr("sardonyx.service.connectors.webhook.transport._ANSWER_SECONDS", 1.0)

    async def run() -> None:
        clock = SimulatedClock()
        async with opened(clock) as service, receiving() as good, receiving() as bad:
            await subscribed(service, "good", good)
            await subscribed(service, "bad", bad)
            bad.behave = behave
            names: list[str] = []

            def good_has_all() -> bool:
                return good.documents() == names

            for part in range(6):
                names += await publish(service, 3 * part, 3 * part + 3)
                await soon(good_has_all)
                clock.move(timedelta(hours=4))
            bad.behave = answers(200)
            async with asyncio.timeout(60):
                while bad.documents() != names:
                    clock.move(timedelta(minutes=1))
                    await asyncio.sleep(0.02)
            assert good.documents() == names
            state = service.endpoint("bad")
            assert state is not None
            assert state.paused_at is None

    asyncio.run(run())


def test_requests_are_signed(opened: Open) -> None:
    """With the new secret, and with the former one while receivers change; a repetition is the same message."""

    async def run() -> None:
        async with opened() as service, receiving() as receiver:
            await subscribed(service, "e", receiver)
            former = service.endpoint("e")
            assert former is not None
            secret = "whsec_" + 40 * "A"
            await endpoints.put(service, "e", receiver.url, secret=secret)
            receiver.behave = answers(500)
            await publish(service, 0, 2)
            await soon(lambda: len(receiver.requests) == 1)
            await publish(service, 2, 3)
            receiver.behave = answers(200)
            await soon(lambda: receiver.documents() == ["d0", "d1", "d2"])
            (first, body), (second, again), _ = receiver.requests
            assert (first["webhook-id"], body) == (second["webhook-id"], again)
            for key in (secret, former.secret):
                assert Webhook(key).verify(body, first)["type"] == "notifications"
            assert json.loads(body)["data"][0]["payload"] == "<a n='d0'/>"
            assert (await service.delivery.test("e")).is_taken
            assert [each["type"] for each in receiver.others] == ["test"]

    asyncio.run(run())


@pytest.mark.parametrize("form", ["7200", "%a, %d %b %Y %T GMT", "%A, %d-%b-%y %T GMT", "%a %b %e %T %Y"])
def test_an_endpoint_says_when_to_come_back(opened: Open, form: str) -> None:
    """`Retry-After` is obeyed."""

    async def run() -> None:
        clock = SimulatedClock()
        async with opened(clock) as service, receiving() as receiver:
            await subscribed(service, "e", receiver)
            receiver.behave = answers(429, **{"Retry-After": (clock.now() + timedelta(hours=2)).strftime(form)})
            await publish(service, 0, 1)
            await soon(lambda: len(receiver.requests) == 1)
            await soon(lambda: (state := service.endpoint("e")) is not None and state.due_at is not None)
            clock.move(timedelta(minutes=119))
            await asyncio.sleep(0.1)
            assert len(receiver.requests) == 1
            receiver.behave = answers(200)
            clock.move(timedelta(minutes=30))
            await soon(lambda: receiver.documents() == ["d0"])

    asyncio.run(run())


def test_an_endpoint_that_fails_for_days_is_paused(opened: Open) -> None:
    """Its owner is told once that it fails and once that it is paused; nothing is skipped when it goes on."""

    async def run() -> None:
        clock = SimulatedClock()
        async with opened(clock) as service, receiving() as receiver, receiving() as owner:
            await endpoints.put(service, "owner", owner.url)
            await endpoints.put(service, "e", receiver.url, owner="owner")
            await asyncio.to_thread(service.register, Subscription("s", "/a"), Delivery(endpoint="e"))
            receiver.behave = answers(503)
            names = await publish(service, 0, 3)

            def is_paused() -> bool:
                state = service.endpoint("e")
                return state is not None and state.paused_at is not None

            def awaits_retry() -> bool:
                state = service.endpoint("e")
                return state is not None and state.due_at is not None and state.due_at > clock.now()

            # No time passes during an attempt, which could otherwise last until the pause is due.
            await soon(lambda: is_paused() or (awaits_retry() and clock.move(timedelta(hours=6))))
            await soon(lambda: len(owner.taken) == 2)
            kinds = [each["payload"].split('"')[1] for each in owner.taken]
            assert kinds == ["endpoint-failing", "endpoint-paused"]
            names += await publish(service, 3, 5)
            receiver.behave = answers(200)
            await endpoints.resume(service, "e")
            await soon(lambda: receiver.documents() == names)
            await endpoints.resume(service, "e", after=0)
            await soon(lambda: receiver.documents() == names + names)
            assert len(owner.taken) == 2

    asyncio.run(run())


def test_one_notification_that_an_endpoint_cannot_take(opened: Open) -> None:
    """It becomes a dead letter after others were taken; these arrive in order."""

    async def refuses_one(_request: web.Request, message: dict[str, Any]) -> web.StreamResponse:
        is_bad = any(each["document_id"] == "d3" for each in message.get("data", []))
        return web.Response(status=422 if is_bad else 200)

    async def run() -> None:
        clock = SimulatedClock()
        async with opened(clock) as service, receiving() as receiver:
            await subscribed(service, "e", receiver)
            receiver.behave = refuses_one
            names = await publish(service, 0, 9)
            names.remove("d3")
            async with asyncio.timeout(60):
                while receiver.documents() != names:
                    clock.move(timedelta(minutes=15))
                    await asyncio.sleep(0.02)
            await soon(service.dead_letters)
            (letter,) = service.dead_letters()
            assert (letter.kind, letter.document_id, letter.endpoint) == ("refused_by_endpoint", "d3", "e")

    asyncio.run(run())


def test_delivery_goes_on_after_a_restart(opened: Open) -> None:
    """Where it stopped, with what came meanwhile."""

    async def run() -> None:
        async with receiving() as receiver:
            async with opened() as service:
                await subscribed(service, "e", receiver)
                names = await publish(service, 0, 3)
                await soon(lambda: receiver.documents() == names)
                receiver.behave = answers(500)
                names += await publish(service, 3, 6)
            receiver.behave = answers(200)
            async with opened() as service:
                names += await publish(service, 6, 9)
                await soon(lambda: receiver.documents() == names)

    asyncio.run(run())


def test_a_backlog_beyond_its_quota_leaves_a_gap(opened: Open) -> None:
    """An endpoint that has lost notifications is told so, before the later notifications."""

    async def run() -> None:
        clock = SimulatedClock()
        async with opened(clock) as service, receiving() as receiver:
            await subscribed(await without_backlog(service), "e", receiver)
            receiver.behave = answers(500)
            await publish(service, 0, 3)
            await soon(lambda: receiver.requests)
            await service.tidy()
            assert (service.notifications(), len(service.documents(stream="s"))) == ([], 3)
            receiver.behave = answers(200)
            await publish(service, 3, 5)
            async with asyncio.timeout(60):
                while receiver.documents()[-2:] != ["d3", "d4"]:
                    clock.move(timedelta(minutes=1))
                    await asyncio.sleep(0.02)
            assert [each["type"] for each in receiver.others] == ["gap"]
            assert (receiver.others[0]["data"], receiver.others[0]["up_to"]) == ([], 3)

    asyncio.run(run())


def test_notifications_that_may_wait_come_together(opened: Open, monkeypatch: pytest.MonkeyPatch) -> None:
    """One request brings those of all documents since the last one."""
    stop_jobs(monkeypatch, "matching delayed subscriptions")

    async def run() -> None:
        async with opened() as service, receiving() as receiver:
            await endpoints.put(service, "e", receiver.url)
            delay = timedelta(seconds=0.5)
            await asyncio.to_thread(service.register, Subscription("s", "/a"), Delivery(endpoint="e"), delay)
            names = [*await publish(service, 0, 2), *await publish(service, 2, 4)]
            await asyncio.sleep(0.6)
            assert receiver.requests == []
            await service.match_waiting()
            await soon(lambda: receiver.documents() == names)
            assert len(receiver.requests) == 1

    asyncio.run(run())


def test_internal_addresses_are_refused(opened: Open) -> None:
    """When an endpoint is made, and again when a connection is: a name may lead elsewhere by then."""

    async def run() -> None:
        async with receiving() as receiver:
            async with opened(allowed_networks=()) as service:
                port = receiver.url.split(":")[2]
                for host in ("127.0.0.1", "localhost", "[::1]", "[::ffff:127.0.0.1]", "2130706433", "0x7f.1"):
                    with pytest.raises(SettingsError, match="internal address"):
                        await endpoints.put(service, "e", f"http://{host}:{port}")
                for url in ("ftp://example.org", "https://", "example.org"):
                    with pytest.raises(SettingsError, match="is not a valid URL"):
                        await endpoints.put(service, "e", url)
            async with opened() as service:
                await subscribed(service, "e", receiver)
            async with opened(allowed_networks=()) as service:
                answer = await service.delivery.test("e")
                assert "internal address" in answer.text
                assert receiver.requests == []

    asyncio.run(run())


async def refuses_some(_request: web.Request, message: dict[str, Any]) -> web.StreamResponse:
    """Content that it does not like, and messages that it does not know."""
    if message["type"] != "notifications":
        return web.Response(status=500)
    return web.Response(status=422 if any("bad" in each["payload"] for each in message["data"]) else 200)


def test_refusals_block_nothing(opened: Open) -> None:
    """Two documents in a row, each with two notifications, and the message of a gap: what comes later arrives."""

    async def run() -> None:
        clock = SimulatedClock()
        async with opened(clock) as service, receiving() as receiver:
            await subscribed(tenant := await without_backlog(service), "e", receiver)
            await asyncio.to_thread(tenant.register, Subscription("also", "/a[@bad]"), Delivery(endpoint="e"))
            receiver.behave = answers(500)
            await publish(service, 0, 1)
            await soon(lambda: receiver.requests)
            await service.tidy()
            receiver.behave = refuses_some
            await service.publish_many([Document(name, f"<a bad='{name}'/>", "s") for name in ("x", "y")])
            names = await publish(service, 1, 5)
            async with asyncio.timeout(60):
                while sorted(receiver.documents()) != names or len(service.dead_letters()) < 4:
                    clock.move(timedelta(seconds=30))
                    await asyncio.sleep(0.02)
            assert sorted(each.document_id or "" for each in service.dead_letters()) == ["x", "x", "y", "y"]
            names += await publish(service, 5, 6)
            await soon(lambda: sorted(receiver.documents()) == names)
            await soon(lambda: (state := tenant.endpoint("e")) is not None and state.waiting == 0)

    asyncio.run(run())


@pytest.mark.parametrize("refused", ["x", "xy"])
def test_the_order_holds_after_a_notification_that_was_refused_for_long(opened, refused):
    async def run():
        clock = SimulatedClock()
        async with opened(clock) as service, receiving() as receiver:

            async def pass_time_until(condition):
                async with asyncio.timeout(60):
                    while not condition():
                        clock.move(timedelta(minutes=5))
                        await asyncio.sleep(0.02)

            await subscribed(service, "e", receiver)
            receiver.behave = refuses_some
            await service.publish_many([Document(name, f"<a bad='{name}'/>", "s") for name in refused])
            await pass_time_until(lambda: len(receiver.requests) >= 10)
            names = await publish(service, 0, 9)
            await pass_time_until(lambda: len(receiver.documents()) == len(names))
            assert receiver.documents() == names

    asyncio.run(run())


async def breaks_off(request: web.Request, _message: dict[str, Any]) -> web.StreamResponse:
    response = web.StreamResponse(headers={"Content-Length": "10"})
    await response.prepare(request)
    await response.write(b"ok")
    assert request.transport is not None
    request.transport.close()
    return response


def test_an_endpoint_that_was_changed(opened: Open, monkeypatch: pytest.MonkeyPatch) -> None:
    """A new address is tried at once, an error of the store ends nothing, and a pause lasts until somebody ends it."""

    async def run() -> None:
        async with opened(SimulatedClock()) as service, receiving() as receiver:
            await subscribed(service, "e", receiver)
            receiver.behave = answers(503, **{"Retry-After": "86400"})
            await publish(service, 0, 1)
            await soon(lambda: (state := service.endpoint("e")) is not None and state.attempts)
            receiver.behave = breaks_off
            with monkeypatch.context() as broken:
                broken.setattr(service.delivery._journal, "write", lambda *_: 1 / 0)
                with pytest.raises(ZeroDivisionError):
                    await endpoints.resume(service, "e")
            await endpoints.put(service, "e", f"{receiver.url}/new")
            await soon(lambda: receiver.documents() == ["d0"])
            # It is taken, although the rest of the answer never came.
            await soon(lambda: service.endpoints()[0].cursor == 1)
            await endpoints.pause(service, "e")
            await publish(service, 1, 3)
            with pytest.raises(SettingsError, match="the last notification has the number 3"):
                await endpoints.resume(service, "e", after=100)
            await service.log.catch_up()
            assert receiver.documents() == ["d0"]
            await endpoints.resume(service, "e")
            await soon(lambda: receiver.documents() == ["d0", "d1", "d2"])
            await soon(lambda: service.endpoints()[0].cursor == 3)
            service.unregister("e")
            await endpoints.pause(service, "e")
            assert await endpoints.remove(service, "e") == 0

    asyncio.run(run())


def test_what_was_promised_is_delivered(opened: Open, monkeypatch: pytest.MonkeyPatch) -> None:
    """Also when the subscription goes before its notifications are written; the same id in two streams is two names."""
    monkeypatch.setattr("sardonyx.store.notifications.MANY", 1)
    stop_jobs(monkeypatch, "writing queued notifications", "matching delayed subscriptions")

    async def run() -> None:
        async with opened() as service, receiving() as receiver:
            await endpoints.put(service, "e", receiver.url)
            wishes = Delivery(endpoint="e")
            for name in ("many-1", "many-2"):
                await asyncio.to_thread(service.register, Subscription(name, "/a"), wishes)
            await asyncio.to_thread(service.register, Subscription("late", "/a"), wishes, timedelta(microseconds=1))
            for stream in ("shop-a", "shop-b"):
                assert len((await service.publish(Document("1", "<a/>", stream))).subscriptions) == 2
            await asyncio.to_thread(service.store.unregister, ["many-1", "many-2", "late"])
            await service.match_waiting()
            await service.write_batches()
            await soon(lambda: len(receiver.taken) == 6)
            assert len({each["notification_id"] for each in receiver.taken}) == 6

    asyncio.run(run())


def test_a_clock_that_was_wrong(opened: Open) -> None:
    """After a failure in the year 2072 or 1972 an endpoint is tried soon, and not paused."""

    async def run() -> None:
        clock = SimulatedClock()
        for number, years in enumerate((46, -54)):
            async with receiving() as receiver:
                receiver.behave = answers(500)
                clock.move(timedelta(days=365 * years))
                async with opened(clock) as service:
                    await subscribed(service, f"e{number}", receiver)
                    await service.publish(Document(f"d{number}", "<a/>"))
                    await soon(lambda: receiver.requests)
                clock.move(timedelta(days=-365 * years))
                async with opened(clock) as service:
                    for _ in range(3):
                        clock.move(timedelta(hours=20))
                        await asyncio.sleep(0.05)
                    receiver.behave = answers(200)
                    clock.move(timedelta(hours=1))
                    await soon(lambda number=number: receiver.documents() == [f"d{number}"])
                    service.unregister(f"e{number}")

    asyncio.run(run())


def test_an_answer_that_is_no_text(opened: Open) -> None:
    """It is kept like all others, and keeps nothing else from being written."""

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"]}")
        writer.write(b"HTTP/1.1 302 Found\r\nLocation: /caf\xe9\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
        await writer.drain()
        writer.close()

    async def run() -> None:
        async with stream_server(await asyncio.start_server(answer, "127.0.0.1", 0)) as port, opened() as service:
            await endpoints.put(service, "odd", f"http://127.0.0.1:{port}/")
            await asyncio.to_thread(service.register, Subscription("odd", "/a"), Delivery(endpoint="odd"))
            await publish(service, 0, 1)
            await soon(lambda: service.attempts("odd"), 20)
            assert f"it leads to http://127.0.0.1:{port}/***" in (service.attempts("odd")[0].answer or "")

    asyncio.run(run())


@pytest.mark.parametrize(("days", "signatures"), [(7, [2, 2, 1]), (0, [1, 1, 1]), (None, [2, 2, 2])])
def test_a_replaced_secret_expires(opened: Open, days: int | None, signatures: list[int]) -> None:
    async def run() -> None:
        clock = SimulatedClock()
        async with opened(clock, webhooks={"former_secret_days": days}) as service, receiving() as receiver:
            await subscribed(service, "e", receiver)
            await endpoints.put(service, "e", receiver.url, secret="whsec_" + 32 * "A")
            for number in range(3):
                receiver.taken.clear()
                await publish(service, number, number + 1)
                await soon(lambda: receiver.taken)
                clock.move(timedelta(days=4))
            assert [len(headers["webhook-signature"].split()) for headers, _ in receiver.requests] == signatures

    asyncio.run(run())


def test_resume_and_test_need_no_body_and_ids_have_no_dot(service: Service) -> None:
    async def run() -> None:
        async with receiving() as receiver, listening(service) as client:
            await endpoints.put(service, "a.b", receiver.url)
            for action in ("pause", "resume", "test"):
                await (await client.post(f"/v1/endpoints/a.b/{action}", raise_for_status=True)).read()
            assert service.endpoints()[0].paused_at is None
            assert "." not in receiver.requests[0][0]["webhook-id"]

    asyncio.run(run())
