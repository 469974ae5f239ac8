"""What is published while the service is stopped arrives, or the source has said at its first start that it may not."""

import asyncio
import uuid
from contextlib import suppress

import pytest
from fastapi.testclient import TestClient

from sardonyx.service import create_app
from sardonyx.service.connectors.messaging.offsets import StreamOffset
from sardonyx.service.connectors.messaging.source import BrokerSource
from sardonyx.store import sources
from tests.service.conftest import listening, make, soon
from tests.service.messaging.conftest import (
    caught_up,
    connected,
    drained,
    following,
    has_lost,
    payloads,
    put,
    warnings,
)
from tests.support.queues import Queue, rabbitmq_channel, stomp_send
from tests.support.servers.message_brokers import Mosquitto

A, B, C = b"<a/>", b"<b/>", b"<c/>"
QUEUE_PROTOCOLS = ("amqp091", "amqp10", "stomp")
STREAM = {"x-queue-type": "stream"}
KEPT, LOST, DOUBTED = "", "the destination is not durable", "the destination may not be durable"
QUEUES = {
    "classic": ({}, KEPT),
    "quorum": ({"arguments": {"x-queue-type": "quorum"}}, KEPT),
    "stream": ({"arguments": STREAM}, KEPT),
    "with dead letters": ({"arguments": {"x-dead-letter-exchange": "amq.fanout"}}, KEPT),
    "transient": ({"durable": False}, LOST),
    "auto-delete": ({"auto_delete": True}, LOST),
}
WAYS_TO_A_QUEUE = [
    *((protocol, {}) for protocol in QUEUE_PROTOCOLS),
    ("amqp091", {"exchange": "amq.topic", "routing_key": "NAME"}),
    ("stomp", {"destination": "/amq/queue/NAME"}),
]
ANYCAST, RABBITMQ_DURABLE = {"subscription-type": "ANYCAST"}, {"durable": "true", "auto-delete": "false"}
ASSUMED = {"assume_durable": True}


def stomp(destination, outcome, **settings):
    return "stomp", {"destination": destination, **settings}, destination, outcome


DESTINATIONS = {
    "mosquitto": [
        ("mqtt", {}, None, KEPT),
        ("mqtt", {"version": "3.1.1"}, None, KEPT),
        ("mqtt", {"topic": "$share/group/NAME"}, None, KEPT),
    ],
    "rabbitmq": [
        ("mqtt", {}, None, KEPT),
        ("amqp091", {"exchange": "amq.topic", "routing_key": "NAME"}, "/topic/NAME", KEPT),
        ("amqp10", {"address": "/topic/NAME"}, "/topic/NAME", LOST),
        ("amqp10", {"address": "/exchange/amq.topic/NAME"}, "/topic/NAME", LOST),
        ("amqp10", {"address": "NAME"}, "/amq/queue/NAME", LOST),
        stomp("/queue/NAME", KEPT),
        stomp("/queue/NAME", KEPT, headers={"x-queue-type": "classic"}),
        ("stomp", {"headers": STREAM}, "/amq/queue/NAME", KEPT),
        stomp("/topic/NAME", LOST),
        stomp("/topic/NAME", LOST, headers={"durable": "true"}),
        stomp("/topic/NAME", KEPT, headers=RABBITMQ_DURABLE),
        stomp("/exchange/amq.topic/NAME", LOST, headers=RABBITMQ_DURABLE),
    ],
    "artemis": [
        ("mqtt", {}, None, KEPT),
        ("mqtt", {"topic": "$share/group/NAME"}, None, KEPT),
        ("amqp10", {}, "NAME", DOUBTED),
        ("amqp10", ASSUMED, "NAME", KEPT),
        ("amqp10", {"address": "NAME::NAME", **ASSUMED}, "NAME", KEPT),
        stomp("/queue/NAME", DOUBTED),
        stomp("/queue/NAME", KEPT, **ASSUMED),
        stomp("NAME", DOUBTED),
        stomp("NAME", DOUBTED, headers=ANYCAST),
        stomp("NAME", KEPT, headers=ANYCAST, **ASSUMED),
        stomp("NAME::NAME", DOUBTED),
        stomp("NAME::NAME", DOUBTED, headers=ANYCAST),
        stomp("/topic/NAME", LOST),
        stomp("/topic/NAME", KEPT, client_id="NAME", headers={"durable-subscription-name": "me"}),
    ],
    "classic": [
        ("amqp10", {}, "/queue/NAME", KEPT),
        ("amqp10", {"address": "queue://NAME"}, "/queue/NAME", KEPT),
        ("amqp10", {"address": "topic://NAME"}, "/topic/NAME", LOST),
        ("mqtt", {"version": "3.1.1", **ASSUMED}, None, KEPT),
        stomp("/queue/NAME", KEPT),
        stomp("NAME", KEPT),
        stomp("/topic/NAME", LOST, headers={"selector": "JMSPriority >= 0"}),
        stomp("/topic/NAME", KEPT, client_id="NAME", headers={"activemq.subscriptionName": "me"}),
    ],
}
"""The protocol, the source's settings, the STOMP destination at which to publish, and the warning."""


def source_of(queue, settings):
    named = {key: value.replace("NAME", queue.name) for key, value in settings.items() if isinstance(value, str)}
    return queue.source(**settings | named)


def assert_kept_or_warned(folder, cases):
    """A case is a queue, its source's settings, where to publish, and the warning. Each has a stream of its own."""
    streams = {str(at): {"sources": [source_of(queue, settings)]} for at, (queue, settings, *_) in enumerate(cases)}
    kept = {name: case for name, case in zip(streams, cases, strict=True) if case[-1] == KEPT}

    def publish(*bodies):
        for queue, _, destination, _ in kept.values():
            if destination is None:
                queue.put(bodies)
            else:
                stomp_send(queue.broker, destination.replace("NAME", queue.name), *bodies)

    def stored(service):
        found = {name: service.documents(stream=name)[::-1] for name in kept}
        return {name: [service.document(each.number).payload for each in own] for name, own in found.items()}

    async def run():
        async with following(folder, streams=streams) as service:
            told = {each.stream: "".join(each.warnings) for each in service.sources()}
            assert [told[name][: len(case[-1]) or None] for name, case in zip(streams, cases, strict=True)] == [
                case[-1] for case in cases
            ]
        sent = []
        for bodies in ([A, A, B], [A, C]):  # before and after a source has had its first message
            await asyncio.to_thread(publish, *bodies)
            sent.extend(bodies)
            async with following(folder, streams={name: streams[name] for name in kept}) as service:
                with suppress(TimeoutError):
                    await soon(lambda: all(sent[-1] in each for each in stored(service).values()))
                await caught_up(service)
                assert stored(service) == dict.fromkeys(kept, sent)
                assert not has_lost(service)

    asyncio.run(run())


@pytest.mark.parametrize(
    "name", ["mosquitto", "rabbitmq", *(pytest.param(each, marks=pytest.mark.soak) for each in ("artemis", "classic"))]
)
def test_every_kind_of_destination(name, request, rabbitmq, tmp_path):
    broker = request.getfixturevalue(name)
    assert_kept_or_warned(tmp_path, [(Queue(broker, protocol), *rest) for protocol, *rest in DESTINATIONS[name]])


@pytest.mark.soak
def test_classic_sends_other_protocols_messages_with_qos_0_and_the_source_says_so(classic, rabbitmq, tmp_path):
    source = (queue := Queue(classic, "mqtt")).source(version="3.1.1", **ASSUMED)

    async def state(*expected):
        async with following(tmp_path, source) as service:
            await soon(lambda: payloads(service) == list(expected))
            await caught_up(service)
            return has_lost(service), "read those over AMQP or STOMP" in warnings(service)

    assert asyncio.run(state()) == (False, False)
    stomp_send(classic, f"/topic/{queue.name}", A, A, B)
    assert asyncio.run(state(A, A, B)) == (False, True)
    stomp_send(classic, f"/topic/{queue.name}", C)
    assert asyncio.run(state(A, A, B, C)) == (True, True)


def test_every_kind_of_existing_queue_of_rabbitmq(rabbitmq, tmp_path):
    cases = []
    with rabbitmq_channel(rabbitmq) as channel:
        for options, outcome in QUEUES.values():
            for protocol, settings in WAYS_TO_A_QUEUE:
                queue = Queue(rabbitmq, protocol)
                channel.queue_declare(queue.name, **{"durable": True} | options)
                cases.append((queue, settings, "/amq/queue/NAME", outcome))
    assert_kept_or_warned(tmp_path, cases)


def test_the_api_the_console_the_metrics_and_the_log_have_the_warning(rabbitmq, tmp_path, caplog):
    async def run():
        source = Queue(rabbitmq, "stomp").source(destination="/topic/t")
        async with listening(service := make(tmp_path, streams={"s": {"sources": [source]}})) as client:
            await connected(service)
            (shown,) = await (await client.get("/v1/sources")).json()
            assert (shown["status"], shown["error"], LOST in shown["warnings"][0]) == ("warning", None, True)
            console = TestClient(create_app(service))
            console.get("/sign-in", params={"code": service.keys.sign_in_code()})
            assert all(LOST in console.get(page).text for page in ("/health", "/sources"))
            assert "sardonyx_sources_with_warnings 1" in await (await client.get("/metrics")).text()

    asyncio.run(run())
    assert caplog.text.count(LOST) == 1


@pytest.mark.soak
def test_assume_durable_ends_only_a_doubt(artemis, tmp_path):
    async def run():
        both = [Queue(artemis, "stomp").source(assume_durable=True, destination=each) for each in ("q", "/topic/t")]
        async with following(tmp_path, *both) as service:
            assert (DOUBTED in warnings(service), LOST in warnings(service)) == (False, True)

    asyncio.run(run())


@pytest.mark.parametrize(("protocol", "settings"), [WAYS_TO_A_QUEUE[3], ("stomp", {})])
def test_a_queue_that_had_to_be_created_again_is_a_loss_that_a_restart_does_not_hide(
    rabbitmq, protocol, settings, tmp_path
):
    source = source_of(queue := Queue(rabbitmq, protocol), settings)

    async def state():
        async with following(tmp_path, source) as service:
            return has_lost(service), "has not kept the session or queue" in warnings(service)

    assert asyncio.run(state()) == (False, False)
    with rabbitmq_channel(rabbitmq) as channel:
        channel.queue_delete(queue.name)
    assert [asyncio.run(state()) for _ in range(2)] == [(True, True), (False, True)]


def test_a_stream_is_read_on_after_a_crash_and_over_another_port_or_protocol(rabbitmq, tmp_path, monkeypatch):
    queue = Queue(rabbitmq, "amqp10").create(arguments=STREAM)
    queue.put([C])  # a new source begins with the next message

    async def run():
        async with following(tmp_path, queue.source()) as service:
            await put(queue, A)
            await drained(service, queue)
            with monkeypatch.context() as patch:
                patch.setattr(StreamOffset, "commit", lambda *_: None)
                await put(queue, A, A)
                await drained(service, queue)
        for count, protocol in enumerate(QUEUE_PROTOCOLS, 4):
            await put(queue, A)
            source = Queue(rabbitmq, protocol, queue.name).source(tls=True, **rabbitmq.client_certificate)
            async with following(tmp_path, source) as service:
                assert await drained(service, queue) == [A] * count

    asyncio.run(run())


def test_a_stream_without_a_saved_offset_is_read_from_the_time_of_the_upgrade(rabbitmq, tmp_path):
    queue = Queue(rabbitmq, "amqp10").create(arguments=STREAM)

    async def run():
        async with following(tmp_path, queue.source()) as service:
            await caught_up(service)
            sources.replace_marks(service.store, [((service.sources()[0].source_id, "s"), {"subscribed": "yes"})])
        await put(queue, A, B)
        async with following(tmp_path, queue.source()) as service:
            assert await drained(service, queue) == [A, B]
            assert "no offset was saved" in warnings(service)

    asyncio.run(run())


@pytest.mark.parametrize("count", [1, 5])
def test_a_stream_that_was_created_again_is_read_although_its_offsets_start_anew(rabbitmq, tmp_path, count):
    queue = Queue(rabbitmq, "amqp10").create(arguments=STREAM)

    async def run():
        async with following(tmp_path, queue.source()) as service:
            await put(queue, A, A, A)
            await drained(service, queue)
        with rabbitmq_channel(rabbitmq) as channel:
            channel.queue_delete(queue.name)
        await put(queue.create(arguments=STREAM), *[B] * count)
        async with following(tmp_path, queue.source()) as service:
            await soon(lambda: B in payloads(service))
            assert await drained(service, queue) == [A] * 3 + [B] * count
            assert "no longer has the last message" in warnings(service)

    asyncio.run(run())


def test_what_the_retention_of_a_stream_has_deleted_is_a_loss(rabbitmq, tmp_path):
    limits = {"x-max-length-bytes": 1000, "x-stream-max-segment-size-bytes": 1000}
    queue = Queue(rabbitmq, "amqp10").create(arguments=STREAM | limits)

    async def run():
        async with following(tmp_path, queue.source()) as service:
            await drained(service, queue)
            await drained(service, queue)
        for _ in range(10):
            await put(queue, b"<a>%s</a>" % (b"x" * 2000))
        async with following(tmp_path, queue.source()) as service:
            assert len(await drained(service, queue)) < 10
            assert (has_lost(service), "raise the stream's retention" in warnings(service)) == (True, True)

    asyncio.run(run())


def test_a_changed_routing_key_replaces_its_binding_and_a_wildcard_needs_a_topic_exchange(rabbitmq, tmp_path):
    queue, exchange = Queue(rabbitmq, "amqp091"), uuid.uuid4().hex
    with rabbitmq_channel(rabbitmq) as channel:
        channel.exchange_declare(exchange, "direct")

    async def run():
        for key, expected in ((None, []), ("a", [A]), ("b", [A, B])):
            async with following(tmp_path, queue.source(exchange=exchange, routing_key=key)) as service:
                assert ("on the direct exchange" in warnings(service)) == (key is None)
                for each, body in (("a", A), ("b", B)):
                    stomp_send(rabbitmq, f"/exchange/{exchange}/{each}", body)
                assert await drained(service, queue) == expected

    asyncio.run(run())


def test_a_changed_routing_key_leaves_the_binding_of_an_operators_queue(rabbitmq, tmp_path):
    queue = Queue(rabbitmq, "amqp091").create()
    with rabbitmq_channel(rabbitmq) as channel:
        channel.queue_bind(queue.name, "amq.topic", queue.name)

    async def run():
        for count, key in enumerate((queue.name, "edited", "edited"), 1):
            async with following(tmp_path, queue.source(exchange="amq.topic", routing_key=key)) as service:
                stomp_send(rabbitmq, f"/topic/{queue.name}", A)
                assert await drained(service, queue) == [A] * count
                assert (f"earlier binding {queue.name}" in warnings(service), has_lost(service)) == (count > 1, False)

    asyncio.run(run())


@pytest.mark.parametrize(("start", "expected"), [("first", [A, B]), ("offset=1", [B])])
def test_the_configured_start_counts_until_an_offset_is_stored(rabbitmq, tmp_path, monkeypatch, start, expected):
    queue = Queue(rabbitmq, "amqp10").create(arguments=STREAM)
    queue.put([A, B])
    source = Queue(rabbitmq, "stomp", queue.name).source(headers={"x-stream-offset": start})
    monkeypatch.setattr("sardonyx.service.connectors.messaging.offsets._SKEW_SECONDS", -60)  # the messages are old

    async def run():
        with monkeypatch.context() as patch:
            patch.setattr(BrokerSource, "_receive", lambda *_: None)
            async with following(tmp_path, source) as service:
                assert not payloads(service)
        for _ in range(2):
            async with following(tmp_path, source) as service:
                assert await drained(service, queue) == expected

    asyncio.run(run())


@pytest.mark.parametrize(
    ("assumes", "starts", "text"), [(False, 1, "set assume_durable"), (True, 2, "has not kept the session")]
)
def test_a_lost_session_of_mqtt_3_is_certain_once_the_broker_has_reported_a_session(tmp_path, assumes, starts, text):
    async def state(source):
        async with following(tmp_path, source) as service:
            return has_lost(service), text in warnings(service)

    with Mosquitto(tmp_path / "broker") as broker:
        source = Queue(broker, "mqtt").source(version="3.1.1", assume_durable=assumes)
        assert {asyncio.run(state(source)) for _ in range(starts)} == {(False, False)}
        broker.kill()
        broker.start()
        assert asyncio.run(state(source)) == (True, True)
