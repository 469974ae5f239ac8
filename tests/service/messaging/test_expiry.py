"""What can be known of a broker's own expiry is reported."""

import asyncio
import time
from datetime import UTC, datetime, timedelta

import proton
import pytest
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

from sardonyx.service.clock import Clock
from sardonyx.service.connectors.messaging import mqtt
from sardonyx.service.connectors.messaging.expiry import Expiry
from sardonyx.service.connectors.messaging.source import BrokerSource
from tests.service.conftest import soon
from tests.service.messaging.conftest import caught_up, connected, failure, following, has_lost, payloads, put, warnings
from tests.support.queues import Queue, amqp10_connection, mqtt_client, rabbitmq_channel

A = b"<a/>"


def put_expiring(queue, seconds):
    if queue.protocol == "mqtt":
        properties = Properties(PacketTypes.PUBLISH)
        properties.MessageExpiryInterval = seconds
        with mqtt_client(queue.broker) as client:
            client.publish(queue.name, A, qos=1, properties=properties).wait_for_publish(60)
    else:
        with amqp10_connection(queue.broker) as connection:
            message = proton.Message(A, durable=True, inferred=True, ttl=seconds)
            connection.create_sender(Queue(queue.broker, "amqp10", queue.name).source()["address"]).send(message)


class Ahead(Clock):
    def __init__(self, seconds):
        self._lead = timedelta(seconds=seconds)

    def now(self):
        return super().now() + self._lead


async def expiry_after_a_stop(folder, sources, seconds):
    """For each source, whether it reports expired messages; and whether absences would name a loss."""
    async with following(folder, clock=Ahead(seconds), streams=as_streams(sources)) as service:
        told = {each.stream: "messages expire after" in "".join(each.warnings) for each in service.sources()}
        return [told[str(at)] for at in range(len(sources))], has_lost(service)


def as_streams(sources):
    return {str(at): {"sources": [each]} for at, each in enumerate(sources)}


def test_a_stop_that_outlasts_the_time_to_live_of_earlier_messages(queue, tmp_path):
    brief, lasting = queue.create(), Queue(queue.broker, queue.protocol).create()
    sources = [brief.source(), lasting.source()]

    async def run():
        async with following(tmp_path, streams=as_streams(sources)) as service:
            await caught_up(service)
            await asyncio.to_thread(put_expiring, brief, 300)
            await asyncio.to_thread(put_expiring, lasting, 3600)
            await soon(lambda: len(service.documents()) == 2)
        assert await expiry_after_a_stop(tmp_path, sources, 301) == ([True, False], True)

    asyncio.run(run())


def test_a_stop_that_outlasts_the_time_to_live_of_a_queue(rabbitmq, tmp_path):
    cases = [(1000, {}), (3_600_000, {}), (1000, {"assume_durable": True})]
    sources = [
        Queue(rabbitmq, protocol).create(arguments={"x-message-ttl": ttl, "x-queue-type": kind}).source(**settings)
        for protocol in ("amqp091", "amqp10", "stomp")
        for kind in (("classic",) if protocol == "stomp" else ("classic", "quorum"))
        for ttl, settings in cases
    ]

    async def run():
        assert await expiry_after_a_stop(tmp_path, sources, 0) == ([False] * len(sources), False)
        assert await expiry_after_a_stop(tmp_path, sources, 1.1) == ([True, False, True] * 5, True)

    asyncio.run(run())


def test_a_backlog_that_outlasts_the_time_to_live(rabbitmq, tmp_path, monkeypatch):
    queue, clock = Queue(rabbitmq, "amqp091").create(arguments={"x-message-ttl": 600_000}), Ahead(0)
    acknowledge = BrokerSource.acknowledge

    async def after_a_stall(source, batch):
        if len(batch.messages) == 1 and not clock._lead:
            await put(queue, *[A] * 300)
            await soon(lambda: len(batch.position[1]._waiting) == 300)
            clock._lead = timedelta(seconds=601)
        await acknowledge(source, batch)

    async def run():
        async with following(tmp_path, queue.source(), clock=clock) as service:
            await put(queue, A)
            await soon(lambda: "the source was behind for up to" in warnings(service) and has_lost(service))

    monkeypatch.setattr(BrokerSource, "acknowledge", after_a_stall)
    asyncio.run(run())


@pytest.mark.parametrize("protocol", ["amqp091", "amqp10", "stomp"])
def test_a_missing_queue_is_a_loss_also_once_it_is_declared_again(rabbitmq, tmp_path, protocol):
    queue = Queue(rabbitmq, protocol).create()
    source = queue.source(**{"destination": f"/amq/queue/{queue.name}"} if protocol == "stomp" else {})

    async def run():
        async with following(tmp_path, source) as service:
            assert not warnings(service)
        with rabbitmq_channel(rabbitmq) as channel:
            channel.queue_delete(queue.name)
        async with following(tmp_path, source, connects=False) as service:
            await failure(service)
            await asyncio.to_thread(queue.create)
            await connected(service)
            assert (has_lost(service), "has not kept the session or queue" in warnings(service)) == (True, True)

    asyncio.run(run())


@pytest.mark.parametrize("assumes", [False, True])
def test_a_shorter_session_than_asked_for(rabbitmq, tmp_path, monkeypatch, assumes):
    async def run():
        async with following(tmp_path, Queue(rabbitmq, "mqtt").source(assume_durable=assumes)) as service:
            assert ("keeps a session for only 168 h" in warnings(service)) != assumes

    monkeypatch.setattr(mqtt, "_SESSION_SECONDS", 8 * 24 * 3600)
    asyncio.run(run())


def test_a_stop_that_outlasts_the_session(mosquitto, tmp_path, monkeypatch):
    async def state():
        async with following(tmp_path, queue.source()) as service:
            await caught_up(service)
            return payloads(service), has_lost(service), "has not kept the session" in warnings(service)

    queue = Queue(mosquitto, "mqtt")
    monkeypatch.setattr(mqtt, "_SESSION_SECONDS", 1)
    assert asyncio.run(state()) == ([], False, False)
    queue.put([A])
    time.sleep(3)
    assert asyncio.run(state()) == ([], True, True)


def test_only_the_lifetimes_of_current_messages_count_and_only_until_they_are_reported():
    start, notes = datetime(2026, 5, 4, tzinfo=UTC), {}
    expiry = Expiry(notes, None)
    assert expiry.connect(start, None) is None
    expiry.note_lifetime(1)
    expiry.note_reading(start + timedelta(seconds=55), is_caught_up=True, has_backlog=False)
    expiry.note_lifetime(30)
    expiry.close()
    expiry = Expiry(notes, start)
    reports = [expiry.connect(start + timedelta(seconds=at), None) for at in (60, 100, 200)]
    assert [each and each.partition(", so")[0] for each in reports] == [
        None,
        "the source was away for up to 40 s, and messages expire after 30 s",
        None,
    ]


def test_each_backlog_that_outlasts_the_lifetime_is_reported_once():
    start, expiry = datetime(2026, 5, 4, tzinfo=UTC), Expiry({}, None)
    expiry.connect(start, 30)
    backlogs = {100: False, 120: True, 140: True, 200: True, 210: False, 230: True, 250: True}
    reported = [
        at
        for at, has_backlog in backlogs.items()
        if expiry.note_reading(start + timedelta(seconds=at), is_caught_up=False, has_backlog=has_backlog)
    ]
    assert reported == [140, 250]
