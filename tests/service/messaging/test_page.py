"""The pages about message brokers are true."""

import asyncio
import re
import subprocess

import pytest
import yaml

from sardonyx.service import Service, ServiceSettings
from tests.service.conftest import listening, soon
from tests.service.messaging.conftest import connected, put
from tests.service.receiver import receiving
from tests.support import manual
from tests.support.queues import Queue
from tests.support.servers.message_brokers import PASSWORD, USER


@pytest.fixture
def blocks():
    page = manual.read("guides/queues.md") + manual.read("guides/brokers.md", "MQTT, AMQP and STOMP")
    return lambda language: re.findall(rf"```{language}\n(.*?)```", page, re.DOTALL)


def test_the_settings_can_be_read(blocks):
    _, reading, writing = (ServiceSettings(**yaml.safe_load(text)) for text in blocks("yaml"))
    assert [each.connector for each in reading.streams["flights"].sources] == ["amqp10", "amqp091", "stomp"]
    assert [each.connector for each in writing.channels.values()] == ["mqtt", "amqp10", "amqp091", "stomp"]


@pytest.mark.slow
def test_the_steps_lead_from_an_mqtt_stream_to_a_webhook(blocks, rabbitmq, tmp_path, monkeypatch):
    monkeypatch.setenv("MQTT_PASSWORD", PASSWORD)
    text = blocks("yaml")[0].replace("mqtts://broker.example.org:8883", f"mqtt://127.0.0.1:{rabbitmq.ports['mqtt']}")
    settings = ServiceSettings(data=tmp_path / "sardonyx-data", **yaml.safe_load(text.replace("sardonyx", USER)))
    calm, storm = (f"<reading><wind>{speed}</wind></reading>" for speed in (20, 120))

    async def run():
        async with receiving() as webhook, listening(service := Service(settings)):
            steps = blocks("sh")[0].replace("http://127.0.0.1:8484", service.channels.base_url)
            steps = steps.replace("https://example.org/storms", webhook.url)
            await asyncio.to_thread(subprocess.check_output, ["bash", "-ec", steps], cwd=tmp_path)
            await connected(service)
            await put(Queue(rabbitmq, "mqtt", "stations/north"), calm.encode(), storm.encode())
            await soon(lambda: webhook.taken)
            assert [each["payload"] for each in webhook.taken] == [storm]

    asyncio.run(run())
