"""What every channel on a message broker promises, whatever its protocol."""

import asyncio
import json

import pytest

from sardonyx import Document, Subscription
from sardonyx.service.accounts import endpoints
from sardonyx.service.connectors.messaging import transport
from sardonyx.service.connectors.messaging.link import Link
from sardonyx.service.connectors.messaging.mqtt import MqttLink
from sardonyx.store import Delivery
from tests.service.conftest import soon
from tests.service.messaging.conftest import quick_with
from tests.support.queues import Queue
from tests.support.servers.kafka import Line, free_port
from tests.support.servers.message_brokers import MESSAGE_BYTES, Mosquitto


async def subscribe(service, query="/a", language="xpath", name="e"):
    await endpoints.put(service, name, channel="c")
    service.register(Subscription(name, query, language=language), Delivery(endpoint=name))


async def publish(service, *names):
    await service.publish_many([Document(name, "<a>é</a>", "s") for name in names])


async def taken(queue, count):
    return [json.loads(each) for each in await asyncio.to_thread(queue.take, count)]


async def refusal(service):
    """The answer of a failed attempt, once there is one."""
    await soon(lambda: any(each.status != 200 for each in service.attempts("e")))
    return next(each.answer for each in service.attempts("e") if each.status != 200)


@pytest.mark.soak
def test_artemis_gets_one_mqtt_message_at_a_time(artemis, opened, monkeypatch):
    queue, windows, send = Queue(artemis, "mqtt"), set(), MqttLink.send
    monkeypatch.setattr(MqttLink, "send", lambda link, record: windows.add(link.send_window) or send(link, record))

    async def run():
        async with opened(channels={"c": queue.create(to_take=True).channel()}) as service:
            await subscribe(service)
            await publish(service, "a", "b")
            await soon(lambda: service.endpoint("e").waiting == 0 and windows)

    asyncio.run(run())
    assert windows == {1}


def test_each_notification_is_a_message_and_each_endpoint_keeps_its_order(queue, opened):
    names = [f"d{number}" for number in range(120)]
    channel = queue.create(to_take=True).channel(tls=True, **queue.broker.client_certificate)

    async def run():
        async with opened(channels={"c": channel}) as service:
            await subscribe(service)
            await subscribe(service, name="f")
            assert (await endpoints.test(service, "e")).is_taken
            await publish(service, *names)
            await soon(lambda: service.endpoint("e").waiting == service.endpoint("f").waiting == 0)
        test, *notifications = await taken(queue, 241)
        assert test["type"] == "test"
        for endpoint in "ef":
            assert [each["document_id"] for each in notifications if each["subscription_id"] == endpoint] == names
        assert {each["payload"] for each in notifications} == {"<a>é</a>"}

    asyncio.run(run())


@quick_with("amqp091")
def test_only_a_confirmed_message_is_accepted_and_the_channel_reconnects(queue, opened, monkeypatch):
    line = Line(port := free_port(), queue.broker.ports[queue.protocol])

    async def run():
        async with opened(channels={"c": queue.create(to_take=True).channel(port=port)}) as service:
            await subscribe(service)
            with monkeypatch.context() as patch, line.open():
                await publish(service, "d0")
                await soon(lambda: service.endpoint("e").waiting == 0)
                patch.setattr(transport, "_CONFIRM_SECONDS", 0.1)
                patch.setattr(Link, "_flush", lambda *_: None)
                await publish(service, "d1")
                assert "no confirmation within" in await refusal(service)
                assert service.endpoint("e").waiting == 1
            with line.open():
                await soon(lambda: service.endpoint("e").waiting == 0)
        assert [each["document_id"] for each in await taken(queue, 2)] == ["d0", "d1"]

    asyncio.run(run())


def test_a_notification_for_a_queue_that_does_not_exist_yet_is_not_lost(queue, opened):
    if (queue.broker.name, queue.protocol) == ("Artemis", "mqtt"):
        pytest.skip("Artemis does not say when a topic has no subscribers")

    async def run():
        async with opened(channels={"c": queue.channel()}) as service:
            await subscribe(service)
            await publish(service, "d0")
            if queue.broker.name != "Artemis" and queue.protocol != "stomp":  # the others create the queue
                assert queue.name in await refusal(service)
                assert service.endpoint("e").waiting == 1
                await asyncio.to_thread(queue.create, to_take=True)
            await soon(lambda: service.endpoint("e").waiting == 0)
        assert [each["document_id"] for each in await taken(queue, 1)] == ["d0"]

    asyncio.run(run())


@pytest.mark.parametrize(
    "protocol", ["mqtt", *(pytest.param(each, marks=pytest.mark.soak) for each in ("amqp10", "amqp091", "stomp"))]
)
def test_a_notification_that_is_too_large_becomes_a_dead_letter(rabbitmq, protocol, opened):
    queue = Queue(rabbitmq, protocol).create(to_take=True)

    async def run():
        async with opened(channels={"c": queue.channel()}) as service:
            await subscribe(service, "/a", "xquery")
            await service.publish(Document("large", f"<a>{'x' * (MESSAGE_BYTES + 1000)}</a>", "s"))
            await publish(service, "small")
            await soon(lambda: service.dead_letters() and service.endpoint("e").waiting == 0)
            assert [(each.document_id, each.endpoint) for each in service.dead_letters()] == [("large", "e")]
        assert [each["document_id"] for each in await taken(queue, 1)] == ["small"]

    asyncio.run(run())


@pytest.mark.parametrize("limit", ["message_size_limit", "max_packet_size"])
def test_a_size_limit_of_mosquitto_blocks_and_repeats_no_other_notification(limit, opened, tmp_path):
    sizes = {"first": 0, "large": 8000, "last": 0}

    async def run(queue):
        async with opened(channels={"c": queue.channel()}) as service:
            await subscribe(service)
            await service.publish_many([Document(name, f"<a>{'x' * size}</a>", "s") for name, size in sizes.items()])
            await soon(lambda: service.dead_letters() and service.endpoint("e").waiting == 0)
            assert [each.document_id for each in service.dead_letters()] == ["large"]
            await publish(service, "end")
            assert [each["document_id"] for each in await taken(queue, 3)] == ["first", "last", "end"]

    with Mosquitto(tmp_path / "broker", f"{limit} 5000") as broker:
        asyncio.run(run(Queue(broker, "mqtt").create(to_take=True)))


def test_stomp_writes_to_a_quorum_queue(rabbitmq, opened):
    queue = Queue(rabbitmq, "stomp").create(arguments={"x-queue-type": "quorum"})

    async def run():
        async with opened(channels={"c": queue.channel()}) as service:
            await subscribe(service)
            await publish(service, "d0", "d1")
            assert [each["document_id"] for each in await taken(queue, 2)] == ["d0", "d1"]

    asyncio.run(run())


@pytest.mark.parametrize("protocol", ["amqp10", "amqp091"])
def test_a_full_queue_delays_notifications_and_makes_no_dead_letters(rabbitmq, protocol, opened):
    queue = Queue(rabbitmq, protocol).create(arguments={"x-max-length": 2, "x-overflow": "reject-publish"})

    async def run():
        async with opened(channels={"c": queue.channel()}) as service:
            await subscribe(service)
            await publish(service, "d0", "d1", "d2")
            assert "the queue refuses the message" in await refusal(service)
            assert [each["document_id"] for each in await taken(queue, 3)] == ["d0", "d1", "d2"]
            await soon(lambda: service.endpoint("e").waiting == 0)
            assert not service.dead_letters()

    asyncio.run(run())
