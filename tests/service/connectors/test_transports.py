"""What the service does around a transport of another package, and what it logs of failing endpoints."""

from __future__ import annotations

import asyncio
import json
import logging
import pickle
import threading
from datetime import timedelta
from typing import Any

import pytest

from sardonyx import Subscription
from sardonyx.errors import SettingsError
from sardonyx.service import ServiceSettings
from sardonyx.service.accounts import endpoints
from sardonyx.service.contracts import registry
from sardonyx.service.contracts.transports import ChannelSettings, Outcome, Transport
from sardonyx.service.delivery import health
from sardonyx.store import Delivery
from tests.service.clock import SimulatedClock
from tests.service.conftest import client_of, make, soon
from tests.service.receiver import answers, receiving
from tests.service.webhooks import publish, subscribed

ACCEPTED = Outcome("accepted")


class Scripted(ChannelSettings, frozen=True):
    """Its value is the method `send`; `options` are attributes of the transport."""

    scripted: Any
    options: Any = None
    port: int = 0

    def transport(self, name, context):
        return type("Own", (Transport,), {"send": staticmethod(self.scripted), **(self.options or {})})()


@pytest.fixture(autouse=True)
def installed(monkeypatch):
    monkeypatch.setitem(registry._TRANSPORTS, "scripted", f"{__name__}:Scripted")
    registry._entry_points.cache_clear()
    yield
    registry._entry_points.cache_clear()


def documents(message):
    return [json.loads(record)["document_id"] for record in message.records]


async def subscribe(service, *names, channel="c"):
    for name in names:
        await endpoints.put(service, name, channel=channel)
        service.register(Subscription(name, "/a"), Delivery(endpoint=name))


async def advance(clock, is_reached):
    """Let backoffs pass until something is true."""
    await soon(lambda: is_reached() or clock.move(timedelta(seconds=5)))


def test_each_verdict_has_its_effect(opened):
    taken = []

    def send(message):
        name = message.endpoint.endpoint_id
        if name == "gone":
            return Outcome("gone", "no such queue")
        if name == "busy":
            return Outcome("retry", "full\0\ud800", wait=timedelta(days=400))
        if "d1" in documents(message)[:2]:
            return Outcome("refused", "too large", count=2)
        taken.extend(documents(message)[:2])
        return Outcome("accepted", count=2)

    async def run():
        clock = SimulatedClock()
        async with opened(clock, channels={"c": {"scripted": send}}) as service:
            await subscribe(service, "gone", "busy", "picky")
            await publish(service, 0, 7)
            await advance(clock, lambda: service.endpoint("picky").waiting == 0)
            assert taken == ["d0", "d2", "d3", "d4", "d5", "d6"]
            assert [(each.document_id, each.endpoint) for each in service.dead_letters()] == [("d1", "picky")]
            assert {each.status for each in service.attempts("picky")} == {200, None}
            gone, busy = service.endpoint("gone"), service.endpoint("busy")
            assert (gone.paused_reason, gone.waiting) == ("no such queue", 7)
            assert [each.answer for each in service.attempts("busy")] == ["full\ufffd?"]
            assert timedelta(days=1) <= busy.due_at - busy.failing_since <= timedelta(days=1.2)
            assert b'sardonyx_delivery_attempts_total{outcome="arrived"}' in service.metrics.text()

    asyncio.run(run())


async def raises():
    raise ConnectionError("the password s3cret is wrong")


async def returns_nothing():
    return None


async def returns_no_verdict():
    return Outcome("fine")


async def cancels_itself():
    raise asyncio.CancelledError


async def hangs():
    await asyncio.Event().wait()


@pytest.mark.parametrize(
    ("fail", "answer"),
    [
        (raises, "the connector raised ConnectionError; the operator's log has the cause"),
        (returns_nothing, "the connector raised TypeError; the operator's log has the cause"),
        (returns_no_verdict, "the connector raised TypeError; the operator's log has the cause"),
        (cancels_itself, "the connector raised RuntimeError; the operator's log has the cause"),
        (hangs, "no response within 0.2 s"),
    ],
)
def test_a_broken_transport_is_retried_and_stops_no_other_endpoint(opened, caplog, fail, answer):
    taken, broken = {"bad": [], "good": []}, {"bad"}

    async def send(message):
        if message.endpoint.endpoint_id in broken:
            return await fail()
        taken[message.endpoint.endpoint_id] += documents(message)
        return ACCEPTED

    async def run():
        clock = SimulatedClock()
        async with opened(clock, channels={"c": {"scripted": send, "options": {"timeout_seconds": 0.2}}}) as service:
            await subscribe(service, "bad", "good")
            names = await publish(service, 0, 3)
            await advance(clock, lambda: len(service.attempts("bad")) > 1 and taken["good"] == names)
            assert {(each.status, each.answer) for each in service.attempts("bad")} == {(None, answer)}
            broken.clear()
            await advance(clock, lambda: service.endpoint("bad").waiting == 0)
            assert taken == {"bad": names, "good": names}

    asyncio.run(run())
    assert caplog.text.count("the channel c could not send a message") == (fail is not hangs)


async def fails_in_a_group():
    async with asyncio.TaskGroup() as group:
        group.create_task(raises())


@pytest.mark.parametrize("fail", [cancels_itself, fails_in_a_group])
@pytest.mark.parametrize("is_wrapped", [False, True])
def test_a_transport_without_a_timeout_or_behind_a_plain_method_is_retried(opened, fail, is_wrapped):
    failures, taken = [cancels_itself, fail], []

    async def send(message):
        if failures:
            await failures.pop()()
        taken.extend(documents(message))
        return ACCEPTED

    async def close():
        taken.append("closed")

    async def run():
        clock, options = SimulatedClock(), {"timeout_seconds": None, "close": lambda _: close()}
        channel = {"scripted": (lambda message: send(message)) if is_wrapped else send, "options": options}
        async with opened(clock, channels={"c": channel}) as service:
            await subscribe(service, "e")
            await publish(service, 0, 1)
            await advance(clock, lambda: service.endpoint("e").waiting == 0)
            assert [each.status for each in service.attempts("e")] == [200, None, None]

    asyncio.run(run())
    assert taken == ["d0", "closed"]


def test_a_blocked_thread_is_not_overtaken_and_does_not_delay_the_stop(opened):
    released, calls = threading.Event(), []

    def send(message):
        calls.append(message.endpoint.endpoint_id)
        if message.endpoint.endpoint_id == "stuck":
            released.wait()
        return ACCEPTED

    async def run():
        clock, options = SimulatedClock(), {"timeout_seconds": 0.2, "close": lambda _: calls.append("closed")}
        async with opened(clock, channels={"c": {"scripted": send, "options": options}}) as service:
            await subscribe(service, "stuck", "good")
            await publish(service, 0, 1)
            await advance(
                clock, lambda: service.endpoint("stuck").attempts > 2 and not service.endpoint("good").waiting
            )

    try:
        asyncio.run(run())
    finally:
        released.set()
    assert (calls.count("stuck"), calls[-1]) == (1, "closed")


def test_the_service_decides_who_may_use_a_channel(tmp_path):
    sent = []

    def send(message):
        sent.append((message.endpoint.tenant, message.endpoint.recipient, json.loads(*message.records)["type"]))
        return ACCEPTED

    channels = {
        "operators": {"scripted": send},
        "listed": {"scripted": send, "tenants": ["acme"]},
        "addressed": {"scripted": send, "options": {"takes_recipient": True}, "tenants": ["*"]},
        "unlisted": {"scripted": send, "options": {"takes_recipient": True}},
        "common": {"scripted": send, "tenants": ["*"]},
        "others": {"scripted": send, "options": {"takes_recipient": True}, "tenants": ["other"]},
        "separate": {"scripted": send, "options": {"is_per_tenant": True}},
    }
    with client_of(make(tmp_path, channels=channels)) as client:
        client.put("/v1/tenants/acme", json={}).raise_for_status()
        key = client.post("/v1/keys", json={"name": "k", "tenant": "acme", "scopes": ["subscribe"]}).json()["key"]
        acme = {"Authorization": f"Bearer {key}"}
        usable = [[each["name"] for each in client.get("/v1/channels", headers=who).json()] for who in ({}, acme)]
        assert usable[0] == ["operators", "listed", "addressed", "unlisted", "common", "others"]
        assert usable[1] == ["listed", "addressed", "separate"]
        for fields, said in (
            ({"channel": "operators"}, "there is no channel"),
            ({"channel": "addressed"}, "needs a recipient"),
            ({"channel": "listed", "recipient": "r"}, "takes no recipient"),
        ):
            assert said in client.put("/v1/endpoints/e", json=fields, headers=acme).json()["detail"]
        client.put("/v1/endpoints/e", json={"channel": "addressed", "recipient": "r"}, headers=acme).raise_for_status()
        assert client.post("/v1/endpoints/e/test", headers=acme).json()["status"] == 200
    assert sent == [("acme", "r", "test")]


@pytest.mark.parametrize(
    ("channel", "said"),
    [
        ({"scripted": 1, "port": "s3cret"}, "channels.c: port: it must be a valid integer"),
        ({"scripted": 1, "url": "s3cret"}, "url is not among its settings"),
        ({"missing": "s3cret"}, "installed are .*scripted"),
        ({"webhook": {}}, "installed are url, kafka, .*, scripted"),
    ],
)
def test_wrong_settings_are_refused_without_their_values(channel, said):
    with pytest.raises(SettingsError, match=said) as caught:
        ServiceSettings(channels={"c": channel})
    assert "s3cret" not in str(caught.value)


def test_the_settings_of_channels_hide_secrets_and_can_be_copied():
    mail = ChannelSettings(url="mailto://u:s3cret@host", concurrency=2)
    bus = {"kafka": "main", "topic": "t", "tenants": ["acme"]}
    settings = ServiceSettings(kafka={"main": {"bootstrap.servers": ""}}, channels={"mail": mail, "bus": bus})
    mail, bus = settings.channels.values()
    assert (mail.url, mail.tenants, mail.concurrency) == ("mailto://u:s3cret@host", None, 2)
    assert (bus.kafka, bus.topic, bus.tenants) == ("main", "t", ("acme",))
    assert "s3cret" not in repr(settings)
    assert ServiceSettings(**settings.model_dump()) == pickle.loads(pickle.dumps(settings)) == settings


def warnings(caplog):
    return [each.getMessage() for each in caplog.records if each.levelno >= logging.WARNING]


def test_the_first_failure_of_a_webhook_and_its_recovery_are_logged(opened, caplog):
    async def run():
        clock = SimulatedClock()
        async with opened(clock) as service, receiving() as receiver:
            await subscribed(service, "e", receiver)
            for number in range(2):  # the second time is too soon to be logged again
                receiver.behave = answers(503)
                await publish(service, number, number + 1)
                await soon(lambda: service.endpoint("e").attempts)
                clock.move(timedelta(seconds=2))
                await soon(lambda: service.endpoint("e").attempts > 1)
                receiver.behave = answers(200)
                clock.move(timedelta(seconds=5))
                await soon(lambda: service.endpoint("e").waiting == 0)

    caplog.set_level("INFO", "sardonyx")
    asyncio.run(run())
    (failure,) = warnings(caplog)
    assert failure.startswith("the endpoint e fails, and is retried: HTTP 503")
    assert caplog.messages.count("the endpoint e works again") == 1


def test_endpoints_that_fail_together_are_logged_a_few_at_a_time(opened, caplog, monkeypatch):
    monkeypatch.setattr(health, "_ENDPOINTS", 2)
    names = ("a", "b", "c", "d")

    async def run():
        clock = SimulatedClock()
        async with opened(clock, channels={"c": {"scripted": lambda _: Outcome("retry", "down\nforged")}}) as service:
            await subscribe(service, *names)
            await publish(service, 0, 1)
            await soon(lambda: all(service.endpoint(each).attempts for each in names))
            assert ["more endpoints fail" in each for each in warnings(caplog)] == [False, False, True]
            clock.move(timedelta(minutes=10))
            await soon(lambda: all(service.endpoint(each).attempts > 1 for each in names))

    asyncio.run(run())
    logged = sorted(each for each in warnings(caplog) if each.startswith("the endpoint"))
    assert logged == [f"the endpoint {each} fails, and is retried: down forged" for each in names]
