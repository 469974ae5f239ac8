"""A source that keeps up with a busy broker counts as caught up."""

import asyncio
import itertools
import threading
import time

import pytest

from sardonyx import Subscription
from tests.service.conftest import soon
from tests.service.messaging.conftest import following
from tests.support.queues import Queue, mqtt_client

pytestmark = pytest.mark.slow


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
