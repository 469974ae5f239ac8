"""An MQTT source restores the order that Artemis's packet ids show, and leaves that of other brokers alone."""

import asyncio
from contextlib import asynccontextmanager
from functools import partial

import pytest
from paho.mqtt.packettypes import PacketTypes

from sardonyx.service.connectors.messaging import mqtt, resequencer
from sardonyx.service.connectors.messaging.mqtt import MqttLink
from sardonyx.service.connectors.messaging.resequencer import Resequencer
from tests.service.conftest import soon
from tests.service.messaging.conftest import caught_up, documents, following, has_lost, payloads, warnings
from tests.support.queues import Queue, mqtt_client

ARTEMIS = {"TopicAliasMaximum": 65_535}
EMQX = ARTEMIS | {"RetainAvailable": 1}
RUN = list(range(1, 101))


def played(script):
    """What is delivered, and whether disorder is reported.

    `t` is a tick, `?` asks to be called after the held messages, and `r` marks a repeat.
    """
    delivered, reports = [], []
    order = Resequencer(lambda: reports.append(True))
    for step in script.split():
        deliver = partial(delivered.append, step)
        if step == "t":
            order.tick()
        elif step == "?":
            order.after_held(deliver)
        else:
            order.put(int(step.rstrip("r")), 1, deliver, is_repeat=step.endswith("r"))
    return " ".join(delivered), bool(reports)


@pytest.mark.parametrize(
    ("script", "delivered", "is_reported"),
    [
        ("1 2 3", "1 2 3", False),
        ("2 t 1 3", "1 2 3", False),
        ("40001 t 40000 t 40002", "40000 40001 40002", False),
        ("1 5 2 3 4 6", "1 2 3 4 5 6", False),
        ("1 3 5 2", "1 2 3", False),
        ("1 3 ? 5 2 ?", "1 2 3 ?", False),
        ("1 ?", "1 ?", False),
        ("65534 t t 1 65535 2", "65534 65535 1 2", False),
        ("32767 t t 2 3", "32767 2 3", False),
        ("1 3 t", "1", False),
        ("1 3 t 5 2 t 4", "1 2 3 4 5", False),
        ("1 5 3 ? t t 6", "1 3 5 ? 6", False),
        ("1 3 t t 2 4", "1 3 2 4", True),
        ("1 3r 2r 4", "1 2r 3r 4", False),
        ("1 2 1r 3", "1 2 1r 3", False),
        ("1 3 3r 2", "1 2 3 3r", False),
    ],
)
def test_messages_wait_briefly_for_earlier_ids(script, delivered, is_reported):
    assert played(script) == (delivered, is_reported)


def test_the_held_messages_are_bounded_in_bytes_and_in_number(monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(resequencer, "_HELD_BYTES", 3)
        assert played("1 3 4 6") == ("1 3 4", False)
    monkeypatch.setattr(resequencer, "OVERTAKING", 3)
    assert played("1 3 4 6") == ("1 3 4", False)


@asynccontextmanager
async def scripted(told, ids, acknowledged, padding=""):
    """The settings of a source whose broker sends these packet ids; 0 stands for QoS 0. `told` is None for 3.1.1."""

    def packet(kind, body):
        assert len(body) < 128
        return bytes([kind, len(body)]) + body

    def properties(kind, **values):
        return b"" if told is None else mqtt._properties(kind, **values).pack()

    async def serve(reader, writer):
        try:
            while True:
                kind, size = await reader.readexactly(2)
                body = await reader.readexactly(size)
                if kind == 0x10:
                    writer.write(packet(0x20, bytes(2) + properties(PacketTypes.CONNACK, **told or {})))
                elif kind == 0x82:
                    writer.write(packet(0x90, body[:2] + properties(PacketTypes.SUBACK) + b"\1"))
                    for each in ids if b"$SYS" not in body else ():
                        head = b"\0\1t" + (each.to_bytes(2) if each else b"")
                        head += properties(PacketTypes.PUBLISH, UserProperty=("padding", padding))
                        writer.write(packet(0x32 if each else 0x30, head + b"<n>%d</n>" % each))
                elif kind == 0x40:
                    acknowledged.append(int.from_bytes(body[:2]))
                elif kind == 0xC0:
                    writer.write(packet(0xD0, b""))
                elif kind == 0xE0:
                    return
        except asyncio.IncompleteReadError, ConnectionError:
            pass
        finally:
            writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        url = f"mqtt://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        yield {"mqtt": url, "topic": "t", "version": "3.1.1" if told is None else 5}


@pytest.mark.parametrize(
    ("told", "ids", "stored", "is_reported"),
    [
        (ARTEMIS, [2, 1, 4, 3], [1, 2, 3, 4], False),
        (ARTEMIS, [1, 3, 0, 2], [1, 3, 0, 2], True),
        (EMQX, [2, 1, 4, 3], [2, 1, 4, 3], False),
        ({}, [51, 1, 101, 52], [51, 1, 101, 52], False),
        (None, [3, 2, 1], [3, 2, 1], False),
        (None, [*RUN, 102, 101], [*RUN, 102, 101], True),
    ],
)
def test_only_the_messages_of_artemis_wait_or_change_places(tmp_path, monkeypatch, told, ids, stored, is_reported):
    acknowledged = []

    async def run():
        async with scripted(told, ids, acknowledged) as source, following(tmp_path, source) as service:
            await soon(lambda: acknowledged == [each for each in stored if each])
            await caught_up(service)
            assert payloads(service) == [b"<n>%d</n>" % each for each in stored]
            assert ("out of order" in warnings(service), has_lost(service)) == (is_reported, False)

    monkeypatch.setattr(Resequencer, "tick", lambda _: None)
    asyncio.run(run())


@pytest.mark.parametrize("ends_by", ["time", "size"])
def test_a_message_that_never_comes_holds_up_no_other(tmp_path, monkeypatch, ends_by):
    acknowledged = []

    async def run():
        async with scripted(ARTEMIS, [1, 3], acknowledged, "x" * 80) as source, following(tmp_path, source):
            await soon(lambda: acknowledged == [1, 3])

    if ends_by == "size":  # the properties count too
        monkeypatch.setattr(Resequencer, "tick", lambda _: None)
        monkeypatch.setattr(resequencer, "_HELD_BYTES", 80)
    asyncio.run(run())


@pytest.mark.soak
def test_a_busy_artemis_is_read_in_the_order_of_its_ids(artemis, tmp_path, monkeypatch):
    queue, count, ids, on_message = Queue(artemis, "mqtt"), 5000, [], MqttLink._on_message

    def publish():
        with mqtt_client(artemis) as client:
            for start in range(0, count, 100):
                for each in [client.publish(queue.name, b"<n>%d</n>" % (start + n), qos=1) for n in range(100)]:
                    each.wait_for_publish(60)

    async def run():
        async with following(tmp_path, queue.source()) as service:
            await asyncio.to_thread(publish)
            await soon(lambda: len(ids) >= count and len(documents(service)) == count)
            assert (ids != sorted(ids), has_lost(service)) == ("out of order" in warnings(service), False)

    monkeypatch.setattr(MqttLink, "_on_message", lambda link, one: ids.append(one.mid) or on_message(link, one))
    asyncio.run(run())
