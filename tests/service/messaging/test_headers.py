"""A message from a broker is read as it is on every other way in."""

import asyncio

import pytest
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

from sardonyx import Subscription
from tests.service.conftest import soon
from tests.service.messaging.conftest import documents, following, payloads, put, warnings
from tests.support.cases.messages import assert_read_alike, cases_of, has_last, stored_by
from tests.support.queues import Queue, mqtt_client, stomp_send

TEXT = "<?xml version='1.0' encoding='ISO-8859-1'?><r>Zürich</r>".encode()


def test_the_cases_of_all_ways(queue, tmp_path):
    cases = cases_of("queue")

    async def run():
        async with following(tmp_path, streams={"shop": {"sources": [queue.create().source()]}}) as service:
            await put(queue, *(each.body for each in cases), headers=[each.headers for each in cases])
            await soon(lambda: has_last(service) and len(service.dead_letters()) >= 4)
            assert_read_alike("queue", *stored_by(service))
            assert "set obey_stream_header" in warnings(service)
            assert "its header timestamp is 'soon'" in warnings(service)

    asyncio.run(run())


@pytest.mark.parametrize(("obeys", "streams"), [(True, ["s", "other"]), (False, ["s"])])
def test_the_header_stream_is_obeyed_on_request_and_then_deadlines_wait(mosquitto, tmp_path, obeys, streams):
    queue = Queue(mosquitto, "mqtt")

    async def run():
        async with following(tmp_path, queue.source(obey_stream_header=obeys)) as service:
            await put(queue, b"<a/>", headers=[{"stream": "other"}])
            await soon(lambda: service.documents(stream=streams[-1]))
            assert [each.stream for each in service.stages.supervisor.progress()] == streams
            assert not warnings(service)

    asyncio.run(run())


def test_equal_records_of_a_stream_of_events_are_all_published(mosquitto, tmp_path):
    queue, records = Queue(mosquitto, "mqtt"), [b"<door>open</door>", b"<door>shut</door>"] * 5

    async def run():
        stream = {"sources": [queue.source(record="door", skip_repeated_records=False)]}
        async with following(tmp_path, streams={"s": stream}) as service:
            await put(queue, *(b"<m n='%d'>%s</m>" % each for each in enumerate(records)))
            await soon(lambda: payloads(service) == records)

    asyncio.run(run())


@pytest.mark.parametrize(
    ("name", "protocol"),
    [
        ("mosquitto", "mqtt"),
        *(pytest.param(a, b, marks=pytest.mark.soak) for a in ("artemis", "classic") for b in ("stomp", "amqp10")),
    ],
)
def test_a_text_message_is_utf_8_whatever_it_declares(name, protocol, request, tmp_path):
    queue = Queue(request.getfixturevalue(name), protocol).create()

    async def run():
        async with following(tmp_path, queue.source()) as service:
            service.register(Subscription("z", "/r[. = 'Zürich']"))
            if protocol == "mqtt":
                (properties := Properties(PacketTypes.PUBLISH)).PayloadFormatIndicator = 1
                with mqtt_client(queue.broker) as client:
                    client.publish(queue.name, TEXT, qos=1, properties=properties).wait_for_publish(60)
            else:
                stomp_send(queue.broker, queue.name, TEXT)
            await soon(lambda: documents(service))
            assert len(service.notifications()) == 1

    asyncio.run(run())
