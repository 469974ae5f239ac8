"""No upgrade or edit of a source abandons what its broker has kept."""

import asyncio
import re
import select
import socket
import time
from datetime import UTC, datetime

import pytest

from sardonyx.service.connectors.messaging import inbox, mqtt, sessions, source
from sardonyx.service.connectors.messaging.mqtt import MqttLink
from sardonyx.service.connectors.messaging.settings import default_client_id
from sardonyx.store import sources
from tests.service.conftest import make, soon
from tests.service.messaging.conftest import caught_up, drained, following, has_lost, payloads, put, warnings
from tests.support.queues import Queue, mqtt_client, rabbitmq_channel, stomp_send
from tests.support.servers.message_brokers import Artemis

A, B, C = b"<a/>", b"<b/>", b"<c/>"
BACKLOG = [b"<n>%d</n>" % number for number in range(50)]


@pytest.fixture(params=["mosquitto", *(pytest.param(each, marks=pytest.mark.soak) for each in ("rabbitmq", "artemis"))])
def topics(request, rabbitmq, monkeypatch):
    """Two topics, and the filter that matches both."""
    if request.param == "artemis":  # it deletes what it has not sent yet
        monkeypatch.setattr(inbox, "_PROBE_SECONDS", 1.5)
    parent = Queue(request.getfixturevalue(request.param), "mqtt")
    return [Queue(parent.broker, "mqtt", f"{parent.name}/{each}") for each in ("north", "south", "#")]


async def started(folder, *given, **settings):
    async with following(folder, *given, **settings) as service:
        await caught_up(service)


@pytest.mark.parametrize("version", [5, "3.1.1"])
def test_a_wider_topic_on_another_port_gets_the_backlog_and_each_later_message_once(topics, tmp_path, version):
    north, south, both = topics

    async def run():
        await started(tmp_path, north.source(version=version))
        await put(north, *BACKLOG)
        edited = both.source(version=version, tls=True, **both.broker.client_certificate)
        async with following(tmp_path, edited) as service:
            await caught_up(service)
            await put(north, A)
            await put(south, B)
            found, wanted = await drained(service, north), [*BACKLOG, A, B]
            if isinstance(north.broker, Artemis) and version != 5:  # nothing sorts what it swaps
                await soon(lambda: set(wanted) <= set(payloads(service)))
                found, wanted = sorted(await drained(service, north)), sorted(wanted)
            assert found == wanted
            assert (warnings(service), has_lost(service)) == ("", False)

    asyncio.run(run())


@pytest.mark.parametrize("has_client_id", [False, True])
def test_an_earlier_topic_ends_after_its_backlog_and_can_be_added_again(topics, tmp_path, has_client_id):
    north, south, _ = topics
    own = {"client_id": north.name[:10]} if has_client_id else {}

    async def run():
        await started(tmp_path, north.source(**own))
        await put(north, A)
        await started(tmp_path, south.source(**own))
        await put(north, C)
        await put(south, B)
        async with following(tmp_path, south.source(**own), north.source()) as service:
            await drained(service, south)
            assert await drained(service, north) == [A, B]
            assert not warnings(service)

    asyncio.run(run())


@pytest.mark.soak
@pytest.mark.parametrize("topic", ["#", "south"])
def test_an_edit_on_activemq_classic_which_calls_every_session_new(classic, rabbitmq, tmp_path, topic):
    parent, own = Queue(classic, "mqtt").name, {"version": "3.1.1", "assume_durable": True}
    north, south, edited = (Queue(classic, "mqtt", f"{parent}/{each}") for each in ("north", "south", topic))

    async def run():
        await started(tmp_path, north.source(**own))
        await put(north, *BACKLOG)
        await started(tmp_path, edited.source(**own))
        await put(north, A)
        await put(south, B)
        async with following(tmp_path, edited.source(**own)) as service:
            assert await drained(service, south) == [*BACKLOG, *[A] * (topic == "#"), B]
            assert (warnings(service), has_lost(service)) == ("", False)

    asyncio.run(run())


def test_merged_sources_and_a_new_client_id_get_all_backlogs(topics, tmp_path):
    north, south, both = topics

    async def run():
        await started(tmp_path, north.source(), south.source())
        await put(north, A)
        await put(south, B)
        await started(tmp_path, both.source())
        await put(south, C)
        async with following(tmp_path, both.source(client_id=north.name[:10])) as service:
            await caught_up(service)
            assert await drained(service, south) == [A, B, C]
            assert (has_lost(service), "may be published twice" in warnings(service)) == (False, True)

    asyncio.run(run())


def test_the_session_outlasts_a_mistyped_port_and_a_renamed_stream(mosquitto, tmp_path):
    queue = Queue(mosquitto, "mqtt")

    async def run():
        await started(tmp_path, streams={"old": {"sources": [queue.source()]}})
        await put(queue, A)
        async with following(tmp_path, queue.source(port=mosquitto.tls_ports["mqtt"]), connects=False) as service:
            await soon(lambda: service.sources()[0].error)
        async with following(tmp_path, queue.source()) as service:
            assert await drained(service, queue) == [A]

    asyncio.run(run())


def test_a_source_that_never_seems_to_catch_up_gets_its_new_topic(mosquitto, tmp_path, monkeypatch):
    old, new = Queue(mosquitto, "mqtt"), Queue(mosquitto, "mqtt")
    with mqtt_client(mosquitto) as client:
        client.publish(new.name, B, qos=1, retain=True).wait_for_publish(60)

    async def run():
        await started(tmp_path, old.source())
        await put(old, A)
        monkeypatch.setattr(inbox, "_QUIET_PROBES", float("inf"))
        monkeypatch.setattr(source, "_SETTLING_SECONDS", 0.2)
        async with following(tmp_path, new.source()) as service:
            await soon(lambda: payloads(service) == [A, B])

    asyncio.run(run())


def test_an_earlier_topic_outlasts_a_backlog_that_comes_slowly(topics, tmp_path, monkeypatch):
    (north, south, _), backlog = topics, [b"<n>%d</n>" % number for number in range(90)]

    async def run():
        await started(tmp_path, north.source())
        await put(north, *backlog)
        monkeypatch.setattr(mqtt, "_WINDOW", MqttLink.backlog_messages)
        monkeypatch.setattr(source, "_SETTLING_SECONDS", 0)
        monkeypatch.setattr(sessions, "_OVERLAP_SECONDS", 0)
        async with following(tmp_path, south.source()) as service:
            await caught_up(service)
            assert (await drained(service, south), warnings(service)) == (backlog, "")

    asyncio.run(run())


def test_a_subscription_that_ends_while_its_messages_arrive_may_be_a_loss(topics, tmp_path, monkeypatch):
    (north, south, _), leave = topics, MqttLink.leave_topics

    def leave_under_traffic(link):
        north.put([A])
        with link._socket.get_extra_info("socket").dup() as unread:
            while not (select.select([unread], [], [], 1)[0] and A in unread.recv(4096, socket.MSG_PEEK)):
                time.sleep(0.01)
        return leave(link)

    async def run():
        await started(tmp_path, north.source())
        async with following(tmp_path, south.source()) as service:
            await caught_up(service)
            assert await drained(service, south) == [A]
            may_delete = isinstance(north.broker, Artemis)
            assert ("were still arriving" in warnings(service), has_lost(service)) == (may_delete, may_delete)

    monkeypatch.setattr(MqttLink, "leave_topics", leave_under_traffic)
    asyncio.run(run())


def test_the_default_client_id_is_that_of_release_0_3():
    assert default_client_id("0123456789ab", "s", "mqtt:localhost/t") == "sardonyx75ea2ea2f91d09"


@pytest.mark.parametrize("suffix", ["", "/#"])
def test_the_session_of_release_0_3_is_found_also_if_the_upgrade_edits_the_topic(mosquitto, tmp_path, suffix):
    queue, earlier = Queue(mosquitto, "mqtt"), make(tmp_path)
    key = (f"mqtt:127.0.0.1:{mosquitto.ports['mqtt']}/{queue.name}", "s")
    sources.load(earlier.store, *key)
    sources.save(earlier.store, *key, {"failures": 0}, {"subscribed": "yes", "unconfirmed": ""}, ())
    with mqtt_client(mosquitto, default_client_id(earlier.store.identity[:12], *key[::-1])) as client:
        client.subscribe(queue.name, qos=1)
        client.publish("other", qos=1).wait_for_publish(60)

    async def run():
        await earlier.close()
        await put(queue, A)
        async with following(tmp_path, queue.source(topic=queue.name + suffix)) as service:
            await caught_up(service)
            assert (await drained(service, queue), warnings(service)) == ([A], "")

    asyncio.run(run())


def test_a_durable_stomp_subscription_moves_to_another_port_and_is_named_if_it_is_left(rabbitmq, tmp_path):
    queue = Queue(rabbitmq, "stomp")
    topic = {"destination": f"/topic/{queue.name}", "headers": {"durable": "true", "auto-delete": "false"}}

    async def run():
        await started(tmp_path, queue.source(**topic))
        stomp_send(rabbitmq, topic["destination"], A)
        async with following(tmp_path, queue.source(tls=True, **rabbitmq.client_certificate, **topic)) as service:
            await soon(lambda: payloads(service) == [A])
            assert not warnings(service)
        for edit, left in ((topic | {"client_id": "me"}, "the subscription sardonyx"), ({}, "stomp:")):
            async with following(tmp_path, queue.source(**edit)) as service:
                assert f"what the broker has kept for {left}" in warnings(service)

    asyncio.run(run())


@pytest.mark.parametrize("edit", [{"client_id": "staging"}, {}, {"topic": "another"}])
def test_the_session_of_an_earlier_client_id_is_left_to_its_other_client(mosquitto, tmp_path, edit):
    queue = Queue(mosquitto, "mqtt")

    async def run():
        await started(tmp_path, queue.source(client_id=queue.name))
        await put(queue, A)
        for _ in range(2):
            async with following(tmp_path, queue.source(**edit)) as service:
                await caught_up(service)
                assert not payloads(service)
                (warning,) = service.sources()[0].warnings
                assert f"kept for the client_id {queue.name} is not read" in warning

    asyncio.run(run())
    queue.put([B])
    assert queue.take(2) == [A, B]


def test_an_earlier_topic_of_an_mqtt_session_is_logged(rabbitmq, tmp_path, caplog):
    old, new = Queue(rabbitmq, "mqtt").create(to_take=True), Queue(rabbitmq, "mqtt")

    async def run():
        async with following(tmp_path, new.source(client_id=old.name)) as service:
            await drained(service, new)
            assert not warnings(service)
            await put(old, A)
            assert await drained(service, old) == [A]
            await soon(lambda: "choose another client_id" in warnings(service))

    asyncio.run(run())
    assert caplog.text.count("choose another client_id") == 1


@pytest.mark.parametrize("is_wider", [True, False])
def test_messages_that_wait_on_the_broker_at_the_switch_of_topics_arrive_once(topics, tmp_path, monkeypatch, is_wider):
    (north, south, both), ask = topics, MqttLink._ask_for_topic

    def ask_under_traffic(link):
        north.put([A, B, C])
        return ask(link)

    async def run():
        await started(tmp_path, north.source())
        monkeypatch.setattr(mqtt, "_WINDOW", 1)
        monkeypatch.setattr(MqttLink, "_ask_for_topic", ask_under_traffic)
        async with following(tmp_path, (both if is_wider else south).source()) as service:
            await caught_up(service)
            assert (await drained(service, south), warnings(service)) == ([A, B, C], "")

    asyncio.run(run())


def test_messages_that_both_subscriptions_get_are_reported_if_they_come_twice(topics, tmp_path, monkeypatch):
    (north, _, both), leave = topics, MqttLink.leave_topics

    def leave_under_traffic(link):
        link._flush()
        north.put([A, B])
        return leave(link)

    async def run():
        await started(tmp_path, north.source())
        async with following(tmp_path, both.source()) as service:
            await caught_up(service)
            found = await drained(service, north)
            assert (set(found), "while the subscription was replaced" in warnings(service)) == ({A, B}, len(found) > 2)

    monkeypatch.setattr(MqttLink, "leave_topics", leave_under_traffic)
    asyncio.run(run())


def test_a_stop_between_both_steps_of_an_edit_loses_nothing_and_leaves_no_subscription(topics, tmp_path, monkeypatch):
    north, south, both = topics
    east = Queue(north.broker, "mqtt", north.name.replace("north", "east"))

    async def run():
        await started(tmp_path, north.source())
        with monkeypatch.context() as patch:
            patch.setattr(MqttLink, "leave_topics", lambda link: link._expect("never"))
            async with following(tmp_path, both.source()) as service:
                key = (service.stages.supervisor.runners[0].name, "s")
                await soon(lambda: both.name in sources.load(service.store, *key)[1].get("sessions", ""))
        await put(south, A)
        async with following(tmp_path, east.source()) as service:
            await caught_up(service)
            await put(south, B)
            assert await drained(service, east) == [A]

    asyncio.run(run())


def test_a_refusal_to_unsubscribe_is_reported(mosquitto, tmp_path, monkeypatch):
    old, new, feed = Queue(mosquitto, "mqtt"), Queue(mosquitto, "mqtt"), MqttLink._feed
    unsuback_reason = re.compile(rb"(?<=\xb0\x04..\x00)\x00", re.DOTALL)
    monkeypatch.setattr(MqttLink, "_feed", lambda link, data: feed(link, unsuback_reason.sub(b"\x87", data)))

    async def run():
        await started(tmp_path, old.source())
        async with following(tmp_path, new.source()) as service:
            await caught_up(service)
            (warning,) = service.sources()[0].warnings
            assert f"subscription to {old.name} (Not authorized)" in warning

    asyncio.run(run())


@pytest.mark.parametrize(
    ("earlier", "stream", "path", "inherits"),
    [
        ("amqp091:HOST/acme/q", "acme", "/globex", False),
        ("amqp091:HOST/acme/q", "s", "/globex", False),
        ("amqp091:HOST/acme/q", "s", "", False),
        ("amqp091:HOST/q", "s", "/acme", False),
        ("amqp10:HOST/vhost:acme//queues/q", "s", "/acme", True),
        ("stomp:HOST//queue/q", "s", "/%2F", True),
    ],
)
def test_only_a_source_in_the_same_virtual_host_takes_over(rabbitmq, tmp_path, earlier, stream, path, inherits):
    host, before = f"127.0.0.1:{rabbitmq.ports['amqp091']}", make(tmp_path)
    key = (earlier.replace("HOST", host), stream)
    sources.load(before.store, *key)
    sources.save(before.store, *key, {"failures": 0}, {"subscribed": "yes", "client": "earlier"}, ())

    async def run():
        await before.close()
        edited = Queue(rabbitmq, "amqp091", "q").source(amqp091=f"amqp://{host}{path}")
        async with following(tmp_path, edited, connects=False) as service:
            await soon(lambda: any(each.error for each in service.sources()))
            _, marks = sources.load(service.store, f"amqp091:{host}{path}/q", "s")
            assert (marks.get("client") == "earlier") == inherits
            assert ("is not read" in warnings(service)) == (stream == "s" and not inherits)

    asyncio.run(run())


def on_another_host(queue, **settings):
    return queue.source(**{queue.protocol: queue.source()[queue.protocol].replace("127.0.0.1", "localhost")} | settings)


@pytest.mark.parametrize("is_same_stream", [True, False])
def test_on_another_host_an_offset_counts_only_with_its_fingerprint(rabbitmq, tmp_path, is_same_stream):
    arguments = {"x-queue-type": "stream"}
    queue = Queue(rabbitmq, "amqp10").create(arguments=arguments)

    async def run():
        async with following(tmp_path, queue.source()) as service:
            await put(queue, A)
            await drained(service, queue)
            await drained(service, queue)
            name = service.sources()[0].source_id
        if not is_same_stream:  # a stream whose history begins after the stored offset
            with rabbitmq_channel(rabbitmq) as channel:
                channel.queue_delete(queue.name)
            queue.create(arguments=arguments | {"x-max-length-bytes": 5000, "x-stream-max-segment-size-bytes": 1000})
            for _ in range(12):
                await put(queue, b"<old>%s</old>" % (b"x" * 2000))
            await asyncio.sleep(1)  # a start time has whole seconds
            stopped = make(tmp_path)
            sources.save(stopped.store, name, "s", {"checked_at": datetime.now(UTC)}, {}, ())
            await stopped.close()
        await put(queue, B)
        async with following(tmp_path, on_another_host(queue)) as service:
            assert await drained(service, queue) == [A, B]
            assert f"kept for {name} is not read" in warnings(service)
            assert ("lacks the last message" in warnings(service), has_lost(service)) == (not is_same_stream, False)

    asyncio.run(run())


def test_another_host_inherits_no_loss_and_need_not_have_the_queue(rabbitmq, tmp_path):
    queue = Queue(rabbitmq, "stomp")

    async def run():
        for each, is_lost in ((queue.source(), False), (queue.source(), True), (on_another_host(queue), False)):
            async with following(tmp_path, each) as service:
                told = warnings(service)
                assert (has_lost(service), "has not kept" in told) == (is_lost, is_lost)
            with rabbitmq_channel(rabbitmq) as channel:
                channel.queue_delete(queue.name)
        assert "if the new host is another broker" in told

    asyncio.run(run())
