"""What a worker hears of a Kafka that does not answer."""

from __future__ import annotations

import threading
from pathlib import Path
from unittest.mock import Mock

import pytest

from sardonyx.kafka import clients
from sardonyx.kafka.group_offsets import group_offsets


def test_no_answer_is_an_error_of_kafka(monkeypatch: pytest.MonkeyPatch, refusing_address: str) -> None:
    """Workers try again after such errors, and after no others."""
    monkeypatch.setattr(clients, "WAIT_S", 0.2)
    nobody = {"bootstrap.servers": refusing_address}
    with pytest.raises(clients.KafkaException):
        clients.topic_id(nobody, "link.a", 0.2)
    with pytest.raises(clients.KafkaException):
        clients.size_limits(nobody, ["notifications"])
    with pytest.raises(clients.KafkaException):
        group_offsets(nobody, "group", "documents")


def test_sending_offsets_times_out_even_if_librdkafka_hangs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(clients, "WAIT_S", 0.01)
    monkeypatch.setattr(clients, "SOON_S", 0.01)
    released = threading.Event()
    producer = Mock(send_offsets_to_transaction=lambda *_: released.wait(60))
    with pytest.raises(clients.KafkaException, match="did not reach") as failure, clients.transaction(producer):
        clients.commit_with(producer, Mock(), [])
    released.set()
    assert not failure.value.args[0].fatal()  # a site on Spark would exit
    producer.commit_transaction.assert_not_called()


def test_sending_offsets_is_repeated_after_retriable_errors_only() -> None:
    busy = clients.KafkaError(clients.KafkaError.COORDINATOR_LOAD_IN_PROGRESS, retriable=True)
    denied = clients.KafkaError(clients.KafkaError.GROUP_AUTHORIZATION_FAILED)
    producer = Mock(**{"send_offsets_to_transaction.side_effect": map(clients.KafkaException, [busy, denied])})
    with pytest.raises(clients.KafkaException, match="AUTHORIZATION"):
        clients.commit_with(producer, Mock(), [])


def test_no_admin_client_handles_the_offsets_of_a_group(repository: Path) -> None:
    """Those calls crash the process when the group's coordinator moves or returns. Use `GroupOffsets`."""
    files = [file for folder in ("python", "tests", "benchmarks") for file in (repository / folder).rglob("*.py")]
    users = [file.resolve() for file in files if b"_consumer_group_offsets" in file.read_bytes()]
    assert users == [Path(__file__).resolve()]
