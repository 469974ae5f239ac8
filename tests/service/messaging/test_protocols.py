"""What is particular to one protocol, and to the test broker itself."""

import asyncio
import os
from contextlib import suppress
from pathlib import Path

import pika
import pytest

from sardonyx import Document, Subscription
from sardonyx.service.accounts import endpoints, tenants
from sardonyx.service.contracts.sources import SourceSettings
from sardonyx.store import Delivery
from sardonyx.store.scope import Tenant
from tests.service.conftest import soon
from tests.service.messaging.conftest import documents, drained, following, put, quick_with
from tests.support.queues import SCHEMES, Queue, mqtt_client, rabbitmq_channel

A, B, C = b"<a/>", b"<b/>", b"<c/>"


@pytest.mark.parametrize("version", [5, "3.1.1"])
def test_mqtt_reads_a_retained_message_once_and_keeps_messages_while_the_service_is_away(rabbitmq, tmp_path, version):
    queue = Queue(rabbitmq, "mqtt")
    with mqtt_client(rabbitmq) as client:
        client.publish(queue.name, A, qos=1, retain=True).wait_for_publish(60)

    async def run():
        async with following(tmp_path, queue.source(version=version)) as service:
            await soon(lambda: documents(service))
            with mqtt_client(rabbitmq) as client:
                client.publish(queue.name, B, qos=0)
                client.publish(queue.name, B, qos=0)
                client.publish(queue.name, C, qos=1, retain=True)
                await soon(lambda: len(documents(service)) == 4)
        await put(queue, B)
        async with following(tmp_path, queue.source(version=version)) as service:
            assert await drained(service, queue) == [A, B, B, C, B]

    asyncio.run(run())


@pytest.mark.soak
def test_a_link_that_is_not_read_outlasts_its_heartbeats(rabbitmq, monkeypatch):
    monkeypatch.setattr("sardonyx.service.connectors.messaging.link._TICK_SECONDS", 0.1)
    for protocol in SCHEMES:
        monkeypatch.setattr(f"sardonyx.service.connectors.messaging.{protocol}.HEARTBEAT_SECONDS", 3)
    queues = [Queue(rabbitmq, protocol).create() for protocol in SCHEMES]

    async def error_after_pause(queue):
        await (link := SourceSettings(**queue.source())._link("s", queue.name)).open()
        link.pause(True)
        await asyncio.sleep(17)  # two of Pika's checks
        link.pause(False)
        await asyncio.sleep(1)
        error = link.error or await link.round_trip()
        await link.close()
        return error

    async def run():
        assert await asyncio.gather(*map(error_after_pause, queues)) == [None] * len(queues)

    asyncio.run(run())


def test_drop_equal_makes_equal_messages_duplicates(rabbitmq, tmp_path):
    queue = Queue(rabbitmq, "amqp091").create()

    async def run():
        async with following(tmp_path, queue.source(drop_equal=True)) as service:
            await put(queue, A, B, A, headers=[{}, {}, {"message-id": "other"}])
            assert await drained(service, queue) == [A, B]

    asyncio.run(run())


def test_amqp_0_9_1_binds_its_own_queue_and_survives_odd_properties(rabbitmq, tmp_path):
    queue = Queue(rabbitmq, "amqp091")
    odd = pika.BasicProperties(message_id=b"\xff\0", correlation_id=b"\xfe", timestamp=2**62)
    long_id = pika.BasicProperties(headers={"document-id": "x" * 5000})

    async def run():
        source = queue.source(exchange="amq.topic", routing_key=f"{queue.name}.#")
        async with following(tmp_path, source) as service:
            with rabbitmq_channel(rabbitmq) as channel:
                channel.confirm_delivery()
                for properties in (odd, long_id, pika.BasicProperties(message_id="a\0")):
                    channel.basic_publish("amq.topic", f"{queue.name}.x", A, properties)
            assert await drained(service, queue) == [A, A, A]
            names = [each.document_id.partition("~")[0] for each in documents(service)[:3]]
            assert (names, service.dead_letters()) == (["ff00", "x" * 100, "a\\x00"], [])

    asyncio.run(run())


@pytest.mark.parametrize("protocol", ["amqp10", "amqp091", "stomp"])
def test_a_source_reports_that_its_queue_was_deleted(rabbitmq, protocol, tmp_path):
    queue = Queue(rabbitmq, protocol).create()
    existing_only = {"destination": f"/amq/queue/{queue.name}"} if protocol == "stomp" else {}

    async def run():
        async with following(tmp_path, queue.source(**existing_only)) as service:
            with rabbitmq_channel(rabbitmq) as channel:
                channel.queue_delete(queue.name)
            await soon(lambda: queue.name in (service.sources()[0].error or ""))

    asyncio.run(run())


def test_a_tenant_learns_nothing_about_the_broker(rabbitmq, opened, caplog):
    queue = Queue(rabbitmq, "amqp091")

    async def run():
        async with opened(channels={"c": queue.channel(tenants=["acme"])}) as service:
            await tenants.put(service, Tenant("acme", ("s",)))
            account = service.account("acme")
            await endpoints.put(account, "e", channel="c")
            account.register(Subscription("all", "/a", stream="s"), Delivery(endpoint="e"))
            await service.publish(Document("d", A, "s"))
            await soon(lambda: account.attempts("e"))
            assert account.attempts("e")[0].answer == "the broker did not accept it; the operator's log has the cause"

    asyncio.run(run())
    assert f"no queue is bound to the routing key {queue.name}" in caplog.text


@pytest.mark.skipif(not Path("/proc/net/tcp").exists(), reason="it reads /proc")
@quick_with("mqtt")
def test_the_broker_has_sockets_only_on_loopback(queue):
    own = set()
    for descriptor in Path(f"/proc/{queue.broker.process.pid}/fd").iterdir():
        with suppress(FileNotFoundError):
            own.add(os.readlink(descriptor))
    tables = [each for name in ("tcp", "tcp6", "udp", "udp6") if (each := Path("/proc/net", name)).exists()]
    rows = [line.split() for table in tables for line in table.read_text().splitlines()[1:]]
    assert {row[1].partition(":")[0] for row in rows if f"socket:[{row[9]}]" in own} == {"0100007F"}
