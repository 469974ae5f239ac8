"""A new kind of source hands over messages, and needs no rule for ids of its own."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

import pytest

from sardonyx import DeadLetter
from sardonyx.errors import InvalidFieldError
from sardonyx.inputs.messages import Message
from sardonyx.service import Service
from tests.service.conftest import client_of, make
from tests.service.ids.cases import ALERT, CORRECTED, ORDER, outcomes
from tests.support.formats import alert, cancel, edxl


@pytest.fixture
def service(tmp_path: Path) -> Iterator[Service]:
    made = make(tmp_path, streams={"s": {"profile": "cap"}})
    yield made
    asyncio.run(made.close())


def test_messages_are_named_and_a_redelivery_changes_nothing(service: Service) -> None:
    messages = [
        Message(ORDER),
        Message(ORDER, "queue-2", timestamp=datetime(2026, 5, 4, tzinfo=UTC)),
        Message(ALERT, "queue-3", "given"),
        Message(cancel("c", "b")),
        Message(edxl(ALERT, alert("b"))),
        Message(CORRECTED),
        Message(ORDER, "queue-7", stream="other"),
        Message(b"\xff", "queue-8", fault=DeadLetter("encoding", "it is not text"), place="queue, number 8"),
        Message(ORDER, "queue-9", "a\0b"),
        Message(ORDER, "queue-10", stream="notices"),
    ]
    assert [asyncio.run(service.intake.publish(messages, "s")) for _ in range(2)] == [0, 8]
    assert outcomes(service)["s"].split() == [
        "6a69684cb190dcb0957a8a7a83e6569d", "queue-2@", "given", "b", "c", "a", "a#aebe9ea9b6b1a0bd",
        "queue-8!encoding", "queue-9!invalid_field", "queue-10!invalid_field",
    ]  # fmt: skip
    assert outcomes(service)["other"] == "queue-7"
    assert service.dead_letters(kind="encoding")[0].message == "queue, number 8: it is not text"


def test_a_source_of_a_reserved_stream_fails_and_keeps_its_messages(service: Service) -> None:
    with pytest.raises(InvalidFieldError, match="only the service publishes to the stream 'notices'"):
        asyncio.run(service.intake.publish([Message(ORDER)], "notices"))
    assert (service.documents(), service.dead_letters()) == ([], [])


def test_a_dead_letter_whose_id_the_store_cannot_hold_can_be_corrected(tmp_path: Path) -> None:
    service = make(tmp_path, streams={"s": {"profile": "cap"}})
    with client_of(service) as client:
        assert client.post("/v1/streams/s/documents", content=alert("x" * 1200)).status_code == 422
        (letter,) = service.dead_letters()
        assert client.post(f"/dead-letters/{letter.number}", data={"do": "correct", "text": ALERT}).status_code == 200
        assert [(each.stream, each.document_id) for each in service.documents()] == [
            ("s", "03655093d60d46da4dd993ee4c0ceb13")
        ]
        assert service.dead_letters() == []
