"""The guide's program that reports missing replies from Kafka, with a backlog, restarts and crashes."""

import time
import uuid
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from sardonyx import Broker
from tests.support import manual


class KilledError(Exception):
    pass


def kill(*_: object) -> None:
    raise KilledError


def test_only_unanswered_requests_are_reported(cluster, tmp_path, monkeypatch, capsys, caplog) -> None:
    monkeypatch.chdir(tmp_path)
    servers, _ = cluster
    topics = [f"{name}-{uuid.uuid4().hex}" for name in ("requests", "replies")]
    admin = AdminClient({"bootstrap.servers": servers})
    for creation in admin.create_topics([NewTopic(topic, 2) for topic in topics]).values():
        creation.result()
    producer = Producer({"bootstrap.servers": servers})
    (program,) = manual.code(manual.read("guides/joins.md", "From Kafka"), "python")
    program = program.replace("localhost:9092", servers).replace('["requests", "replies"]', repr(topics))
    start = datetime.now(UTC) - timedelta(days=3)

    def send(numbers: range) -> None:
        """One request a minute, and after half an hour a reply to all but each 500th."""
        for number in numbers:
            asked = start + timedelta(minutes=number)
            producer.produce(topics[0], f'<request id="{number}" at="{asked.isoformat()}"/>', partition=number % 2)
            if number % 500:
                answered = asked + timedelta(minutes=30)
                producer.produce(topics[1], f'<reply to="{number}" at="{answered.isoformat()}"/>', partition=number % 2)
        assert producer.flush(30) == 0

    def run(*between_rounds: range) -> list[str]:
        """Start the program, and kill it after its last round. Returns the lines that it has printed."""
        waiting = list(between_rounds)
        clock = SimpleNamespace(monotonic=time.monotonic, sleep=lambda _: send(waiting.pop(0)) if waiting else kill())
        names = {"time": clock}
        with pytest.raises(KilledError):
            exec(program.replace("import time\n", ""), names)
        names["consumer"].close()
        return sorted(capsys.readouterr().out.splitlines())

    def requests_in(lines: list[str]) -> list[int]:
        assert all(line.startswith("no reply:") for line in lines)
        return sorted(int(line.split("'")[1]) for line in lines)

    send(range(1200))
    assert requests_in(run(range(0), range(1300, 1600))) == [0, 500, 1000, 1500]
    send(range(1700, 2600))
    with monkeypatch.context() as patch:
        patch.setattr(Broker, "save_state", kill)
        unsaved = run()
    assert requests_in(unsaved) == [2000, 2500]
    assert run() == unsaved
    assert run() == []
    assert caplog.messages == []
