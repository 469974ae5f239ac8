"""What a worker hears of a Kafka that does not answer."""

from __future__ import annotations

import pytest

from sardonyx.kafka import clients


def test_no_answer_is_an_error_of_kafka(monkeypatch: pytest.MonkeyPatch, refusing_address: str) -> None:
    """Workers try again after such errors, and after no others."""
    monkeypatch.setattr(clients, "WAIT_S", 0.2)
    nobody = {"bootstrap.servers": refusing_address}
    with pytest.raises(clients.KafkaException):
        clients.topic_id(nobody, "link.a", 0.2)
    with pytest.raises(clients.KafkaException):
        clients.size_limits(nobody, ["notifications"])
