"""The pages about message brokers are true."""

import asyncio
import json
import re
import subprocess

import pytest
import yaml

from sardonyx import Document, Subscription
from sardonyx.service import Service, ServiceSettings
from sardonyx.service.accounts import endpoints
from sardonyx.store import Delivery
from tests.service.conftest import listening, soon
from tests.service.messaging.conftest import caught_up, connected, following, payloads, warnings
from tests.service.receiver import receiving
from tests.support import manual
from tests.support.queues import Queue, stomp_send
from tests.support.servers.message_brokers import PASSWORD, USER, Mosquitto


@pytest.fixture
def blocks():
    page = manual.read("guides/brokers.md", "MQTT, AMQP and STOMP")
    return lambda language: re.findall(rf"```{language}\n(.*?)```", page, re.DOTALL)


def test_the_settings_can_be_read(blocks):
    _, reading, writing = (ServiceSettings(**yaml.safe_load(text)) for text in blocks("yaml"))
    assert [each.connector for each in reading.streams["flights"].sources] == ["amqp10", "amqp091", "stomp"]
    assert [each.connector for each in writing.channels.values()] == ["mqtt", "amqp10", "amqp091", "stomp"]


def test_the_steps_lead_from_an_mqtt_stream_to_a_webhook(blocks, mosquitto, tmp_path, monkeypatch):
    monkeypatch.setenv("MQTT_PASSWORD", PASSWORD)
    text = blocks("yaml")[0].replace("mqtts://broker.example.org:8883", f"mqtt://127.0.0.1:{mosquitto.ports['mqtt']}")
    settings = ServiceSettings(data=tmp_path / "sardonyx-data", **yaml.safe_load(text.replace("sardonyx", USER)))
    calm, storm = (f"<reading><wind>{speed}</wind></reading>" for speed in (20, 120))

    async def run():
        async with receiving() as webhook, listening(service := Service(settings)):
            steps = blocks("sh")[0].replace("http://127.0.0.1:8484", service.stages.channels.base_url)
            steps = steps.replace("https://example.org/storms", webhook.url)
            await asyncio.to_thread(subprocess.check_output, ["bash", "-ec", steps], cwd=tmp_path)
            await connected(service)
            (command,) = re.findall("^    (mosquitto_pub .*)", manual.read("guides/brokers.md"), re.MULTILINE)
            options = f"-h 127.0.0.1 -p {mosquitto.ports['mqtt']} -u {USER} -P {PASSWORD}"
            for each in (command.replace(storm, calm), command):
                await asyncio.to_thread(subprocess.check_call, ["bash", "-c", f"{mosquitto.programs}/{each} {options}"])
            await soon(lambda: webhook.taken)
            assert [each["payload"] for each in webhook.taken] == [storm]

    asyncio.run(run())


def test_the_settings_of_mosquitto_keep_a_long_backlog_through_a_crash(blocks, tmp_path):
    bodies = [b"<n>%d</n>" % number for number in range(1050)]

    async def stored(queue, count):
        async with following(tmp_path, queue.source()) as service:
            await caught_up(service)
            return payloads(service)[:count]

    with Mosquitto(tmp_path / "broker", *blocks("ini")) as broker:
        asyncio.run(stored(queue := Queue(broker, "mqtt"), 0))
        queue.put([*bodies, b"<perhaps-unsaved/>"])
        broker.kill()
        broker.start()
        assert asyncio.run(stored(queue, len(bodies))) == bodies


def on(broker, example):
    """An example with the address and the login of a test's broker."""
    protocol = next(iter(example))
    own = {key: value for key, value in example.items() if not key.endswith("_file")}
    own |= {protocol: Queue(broker, protocol).source()[protocol], "username": USER, "password": PASSWORD}
    if broker.name == "RabbitMQ" and protocol == "amqp10":
        own["address"] = f"/queues/{own['address']}"
    return own


@pytest.fixture(params=["rabbitmq", *(pytest.param(each, marks=pytest.mark.soak) for each in ("artemis", "classic"))])
def broker(request, rabbitmq):
    return request.getfixturevalue(request.param)


def test_the_sources_get_what_is_sent_while_the_service_is_stopped(blocks, broker, tmp_path):
    bodies = [b"<n>%d</n>" % number for number in range(20)]

    async def run(folder, source, destination):
        async with following(folder, source) as service:
            assert "auto-delete-queues" in warnings(service) if broker.name == "Artemis" else not warnings(service)
        stomp_send(broker, destination, *bodies)
        async with following(folder, source) as service:
            await soon(lambda: payloads(service) == bodies)
            await caught_up(service)

    # STOMP comes first, and finds no queue.
    for example in reversed(yaml.safe_load(blocks("yaml")[1])["streams"]["flights"]["sources"]):
        if (protocol := next(iter(example))) in broker.ports:
            asyncio.run(run(tmp_path / protocol, on(broker, example), example.get("destination", "flights")))


def test_the_channels_deliver(blocks, broker, opened):
    (forwarding,) = manual.code(manual.read("guides/brokers.md", "Forward the documents themselves"), "yaml")
    examples = yaml.safe_load(blocks("yaml")[2])["channels"] | yaml.safe_load(forwarding)["channels"]

    async def run(name, channel):
        async with opened(channels={name: channel}) as service:
            await endpoints.put(service, name, channel=name)
            service.register(Subscription(name, f"/{name}"), Delivery(endpoint=name))
            await service.publish(Document(name, f"<{name}/>", "s"))
            await soon(lambda: service.endpoint(name).waiting == 0)

    for name, example in examples.items():
        protocol, place = next(iter(example)), list(example.values())[1]
        if protocol in broker.ports and (broker.name, protocol) != ("ActiveMQ Classic", "mqtt"):  # it has no MQTT 5
            queue = Queue(broker, protocol, place if broker.name == "Artemis" else place.removeprefix("/queue/"))
            queue.create(to_take=True)
            asyncio.run(run(name, on(broker, example)))
            (body,) = queue.take(1)
            assert (body.decode() if "body" in example else json.loads(body)["payload"]) == f"<{name}/>"
