"""The guide's program that reports missing replies from Kafka, with a backlog, restarts and crashes."""

import time
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from functools import partial
from threading import Event
from types import SimpleNamespace

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import NewPartitions

from sardonyx import Broker
from tests.support import manual
from tests.support.kafka_admin import Administrator, until
from tests.support.kafka_transactions import Transactions

START = datetime.now(UTC) - timedelta(days=3)


class KilledError(Exception):
    pass


def kill(*_: object) -> None:
    raise KilledError


def request(number: int) -> str:
    return f'<request id="{number}" at="{(START + timedelta(minutes=number)).isoformat()}"/>'


def reply(number: int) -> str:
    return f'<reply to="{number}" at="{(START + timedelta(minutes=number + 30)).isoformat()}"/>'


def requests_in(lines: list[str]) -> list[int]:
    assert all(line.startswith("no reply:") for line in lines)
    return sorted(int(line.split("'")[1]) for line in lines)


@pytest.fixture
def admin(cluster) -> Administrator:
    return Administrator(cluster[0])


@pytest.fixture
def topics(admin) -> list[str]:
    names = [f"{name}-{uuid.uuid4().hex}" for name in ("requests", "replies")]
    admin.create(*names, partitions=2)
    return names


@pytest.fixture
def run(cluster, topics, tmp_path, monkeypatch, capsys) -> Callable[..., list[str]]:
    monkeypatch.chdir(tmp_path)
    (program,) = manual.code(manual.read("guides/joins.md", "From Kafka"), "python")
    program = program.replace("localhost:9092", cluster[0]).replace('["requests", "replies"]', repr(topics))

    def run(*between_rounds: Callable[[], object]) -> list[str]:
        """Start the program, and kill it after its last round. Returns the lines that it has printed."""
        steps = iter(between_rounds)
        names = {"time": SimpleNamespace(monotonic=time.monotonic, sleep=lambda _: next(steps, kill)())}
        try:
            with pytest.raises(KilledError):
                exec(program.replace("import time\n", ""), names)
        finally:
            names["consumer"].close()
        return sorted(capsys.readouterr().out.splitlines())

    return run


def test_only_unanswered_requests_are_reported(admin, topics, run, monkeypatch, caplog) -> None:
    producer = Producer(admin.cluster)

    def send(numbers: range) -> None:
        """One request a minute, and after half an hour a reply to all but each 500th."""
        for number in numbers:
            producer.produce(topics[0], request(number), partition=number % 2)
            if number % 500:
                producer.produce(topics[1], reply(number), partition=number % 2)
        assert producer.flush(30) == 0

    send(range(1200))
    assert requests_in(run(partial(send, range(0)), partial(send, range(1300, 1600)))) == [0, 500, 1000, 1500]
    send(range(1700, 2600))
    with monkeypatch.context() as patch:
        patch.setattr(Broker, "save_state", kill)
        unsaved = run()
    assert requests_in(unsaved) == [2000, 2500]
    assert run() == unsaved
    assert run() == []
    assert caplog.messages == []


def test_a_transactions_marker_may_expire_and_a_partition_may_be_added(admin, topics, run) -> None:
    requests, replies = topics
    transactions = Transactions(admin, requests)
    for number in (1, 2):
        transactions.begin(request(number))
        transactions.end(commits=number == 1)

    def change_topics() -> None:
        admin.expire(requests)
        admin.client.create_partitions([NewPartitions(replies, 3)])[replies].result()
        until(lambda: len(admin.client.list_topics().topics[replies].partitions) == 3, "the partition")
        admin.send(requests, [(None, request(100)), (None, request(101))], partition=1)
        admin.send(replies, [(None, reply(100))], partition=2)

    assert requests_in(run(change_topics)) == [1, 101]


def test_a_partition_that_never_pauses_delays_no_alarm(admin, topics, run) -> None:
    """Kafka's client signals the end of a partition only after a fetch that finds no record in it."""
    admin.send(topics[0], [(None, request(1))], partition=0)
    producer = Producer(admin.cluster)
    stop = Event()

    def send_until_stopped() -> bool:
        for _ in range(1500):
            producer.produce(topics[0], reply(2), partition=0)
            if stop.wait(0.02):
                return True
        return False

    with ThreadPoolExecutor(1) as pool:
        was_stopped = pool.submit(send_until_stopped)
        lines = run(partial(time.sleep, 0.2))
        stop.set()
    assert producer.flush(30) == 0
    assert (requests_in(lines), was_stopped.result()) == ([1], True)
