"""A source that keeps up with a busy broker counts as caught up."""

import asyncio
import itertools
import threading
import time
from types import SimpleNamespace

import pytest

from sardonyx import Subscription
from sardonyx.inputs.messages import Message
from sardonyx.service.connectors.messaging import inbox
from sardonyx.service.connectors.messaging.mqtt import MqttLink
from tests.service.conftest import soon
from tests.service.messaging.conftest import following
from tests.support.queues import Queue, mqtt_client
from tests.support.servers.message_brokers import Mosquitto


class AnsweringMosquitto(MqttLink):
    """Has no socket, and answers each ping at once."""

    def __init__(self):
        address, settings = SimpleNamespace(username=None, password=None), SimpleNamespace(version="5", topic="s")
        super().__init__(address, "reader", settings)
        self._seems_mosquitto = True

    def round_trip(self):
        (reply := asyncio.Future()).set_result(None)
        return reply


@pytest.mark.parametrize(
    ("batches", "is_caught_up"),
    [
        ([(200, 4), (120, 4), (140, 4), (120, 4)], True),
        ([(200, 4)] * 4, False),
        ([(20, 4), *[(19, 4)] * 3], False),
        ([(200, 40), *[(125, 64)] * 3], False),
        ([(200, 40), *[(2, 4000)] * 3], True),
    ],
    ids=["busy", "full window", "full window with a skipped message", "full window of bytes", "few large messages"],
)
def test_mosquitto_has_a_backlog_only_if_it_fills_its_window(monkeypatch, batches, is_caught_up):
    async def run():
        box = inbox.Inbox(AnsweringMosquitto())
        for count, size in batches:
            for number in range(count):
                box.put(Message(b"<a/>".ljust(size)), number)
            await box.take()
            await asyncio.sleep(0)
        return box.is_caught_up

    monkeypatch.setattr(inbox, "_PROBE_SECONDS", 0)
    assert asyncio.run(run()) == is_caught_up


@pytest.mark.soak
def test_a_backlog_behind_the_byte_limit_of_mosquitto_is_not_caught_up(tmp_path, monkeypatch):
    async def slow_take(self):
        await asyncio.sleep(0.15)
        read.extend(taken := await take(self))
        if self.is_caught_up:
            caught_up.append(len(read))
        return taken

    async def run(queue):
        async with following(tmp_path, queue.source()):
            pass
        await asyncio.to_thread(queue.put, payloads)
        monkeypatch.setattr(inbox.Inbox, "take", slow_take)
        async with following(tmp_path, queue.source()):
            await soon(lambda: caught_up)

    payloads = [f"<n>{number}</n>".ljust(1000 if number < 100 else 1400) for number in range(600)]
    take, read, caught_up = inbox.Inbox.take, [], []
    (tmp_path / "broker").mkdir()
    with Mosquitto(tmp_path / "broker", "max_inflight_bytes 50000") as broker:
        asyncio.run(run(Queue(broker, "mqtt")))
    assert caught_up[0] == len(payloads)


@pytest.mark.soak
def test_a_deadline_fires_while_mqtt_messages_keep_coming(mosquitto, tmp_path):
    def traffic():
        with mqtt_client(mosquitto) as client:
            for number in itertools.takewhile(lambda _: not has_fired.is_set(), itertools.count()):
                client.publish(source["topic"], "<order><id>1</id></order>" if number == 400 else f"<n>{number}</n>", 1)
                time.sleep(0.05 * (number % 20 == 0))

    async def run():
        async with following(tmp_path, source, broker={"joins": {"grace": "1 s"}}) as service:
            query = "s/order[id->a] NOT FOLLOWED BY{a = b, 2 s} s/ship[order->b]"
            await asyncio.to_thread(service.register, Subscription("watch", query, "xscl"))
            sending = asyncio.create_task(asyncio.to_thread(traffic))
            try:
                await soon(service.notifications)
            finally:
                has_fired.set()
                await sending

    source, has_fired = Queue(mosquitto, "mqtt").source(), threading.Event()
    asyncio.run(run())
