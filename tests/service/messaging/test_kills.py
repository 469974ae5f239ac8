"""No message that a broker has confirmed is lost, on its way through the service and back, when either is killed."""

import json
import random
import signal
import time
from collections import Counter
from contextlib import ExitStack

import httpx2
import pytest
import sqlalchemy as sa

from sardonyx.store import Store, tables
from tests.service.messaging.conftest import SHORT_JVM
from tests.service.process import Process
from tests.support.queues import Queue
from tests.support.servers.message_brokers import Artemis, RabbitMQ

pytestmark = [pytest.mark.soak, pytest.mark.timeout(3600)]

KILLS = 20
BURST = 30
"""Messages for each protocol before each kill. A third has ids, a third is unique without, and the others are equal."""
EQUAL = b"<m kind='equal'/>"


def burst(number):
    unique = [f"<m kind='{kind}' n='{number}-{at}'/>".encode() for at in range(BURST // 3) for kind in ("id", "unique")]
    bodies = [*unique, *[EQUAL] * (BURST // 3)]
    random.Random(number).shuffle(bodies)
    return bodies, [{"message-id": body.decode()} if b"'id'" in body else {} for body in bodies]


def wait_until(is_true, seconds=300):
    deadline = time.monotonic() + seconds
    while not is_true():
        assert time.monotonic() < deadline
        time.sleep(0.1)


@pytest.mark.parametrize("name", ["RabbitMQ", "Artemis"])
def test_twenty_kills_each_of_service_and_broker_lose_nothing(name, tmp_path):
    broker = RabbitMQ(tmp_path / "broker") if name == "RabbitMQ" else Artemis(tmp_path / "broker", None, SHORT_JVM)
    with broker, ExitStack() as stack:
        inputs = {each: Queue(broker, each).create() for each in broker.ports}
        outputs = {each: Queue(broker, each).create(to_take=True) for each in broker.ports}
        settings = {
            "streams": {each: {"sources": [queue.source()]} for each, queue in inputs.items()},
            "channels": {each: queue.channel() for each, queue in outputs.items()},
        }
        service = Process(tmp_path / "service", **settings)
        stack.callback(lambda: service.end(signal.SIGKILL))
        client = stack.enter_context(httpx2.Client(headers=service.headers, timeout=60, trust_env=False))

        def wait_for_sources():
            wait_until(lambda: client.get(f"{service.url}/readyz?strict=true").status_code == 200)

        for each in inputs:
            client.put(f"{service.url}/v1/endpoints/{each}", json={"channel": each}).raise_for_status()
            subscription = {"query": "/m", "stream": each, "endpoint": each}
            client.put(f"{service.url}/v1/subscriptions/{each}", json=subscription).raise_for_status()
        sent, chance = Counter(), random.Random(0)
        for number in range(2 * KILLS):
            wait_for_sources()
            bodies, headers = burst(number)
            # The service meets all the messages at once, so that the kill finds it at work.
            service.process.send_signal(signal.SIGSTOP)
            for queue in inputs.values():
                queue.put(bodies, headers)
            sent.update(bodies)
            service.process.send_signal(signal.SIGCONT)
            time.sleep(chance.uniform(0, 0.25))
            if number % 2:
                broker.kill()
                broker.start()
            else:
                service.end(signal.SIGKILL)
                service = Process(tmp_path / "service", **settings)
        wait_for_sources()
        for each, queue in inputs.items():
            client.post(f"{service.url}/v1/endpoints/{each}/resume").raise_for_status()  # its backoff may be minutes
            queue.put([last := b"<m kind='last'/>"])
        store = stack.enter_context(Store(tmp_path / "service" / "data" / "sardonyx.db"))

        def stored(stream):
            columns = tables.document.c["document_id", "payload"]
            with store.reading() as connection:
                return dict(connection.execute(sa.select(*columns).filter_by(stream=stream)).all())

        for each, output in outputs.items():
            wait_until(lambda each=each: last in stored(each).values())
            documents = stored(each)
            received = Counter(documents.values())
            assert not sent - received, each
            repeated = Counter(body.split(b"'")[1].decode() for body in (received - sent).elements() if body != last)
            print(f"{name}, {each}: {sent.total()} messages, repeated: {dict(repeated)}")
            assert not repeated["id"]
            missing = set(documents)
            while missing:  # notifications may come twice
                missing -= {json.loads(body)["document_id"] for body in output.take(len(missing))}
