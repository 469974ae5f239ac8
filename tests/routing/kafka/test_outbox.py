"""What a router cannot do with one document is told of, and stops no other."""

from __future__ import annotations

import json
import random
from collections.abc import Sequence
from unittest.mock import MagicMock, Mock

import pyarrow as pa
import pytest
from confluent_kafka import KafkaError, KafkaException, TopicPartition

from sardonyx import Broker, BrokerSettings, Document
from sardonyx.kafka import clients
from sardonyx.kafka.clients import committed
from sardonyx.kafka.records import Received
from sardonyx.routing import Arrival, Interests, Partitions, Record, Router, Sites
from sardonyx.routing.kafka import SiteSettings
from sardonyx.routing.kafka.data.outbox import Outbox, route
from sardonyx.routing.shards import Handover, Tickets, match_handed
from sardonyx.settings import Limits


class Fragile(Router):
    """Fails on a document named `bad`, or on all."""

    is_broken = False

    def route(self, arrivals: Sequence[Arrival]) -> list[Record]:
        if self.is_broken or "bad" in [arrival.document.document_id for arrival in arrivals]:
            raise OverflowError("no such day")
        return super().route(arrivals)


def documents(*names: str) -> list[Received]:
    return [Received(None, b"<a/>", [("document-id", name.encode())], 0, 7) for name in names]


def test_one_document_that_fails() -> None:
    router = Fragile("a", Sites([("a", "b")]), Broker())
    records = route(router, documents("1", "bad", "2"), {})
    assert [(record.topic, record.key) for record in records] == [
        ("link.b", b"1"),
        ("dead-letters", b"bad"),
        ("link.b", b"2"),
    ]
    assert json.loads(records[1].value)["error"]["message"] == "OverflowError: no such day"


def test_a_fault_of_everything_loses_no_document() -> None:
    router = Fragile("a", Sites([("a", "b")]), Broker())
    router.is_broken = True
    with pytest.raises(OverflowError):
        route(router, documents("1"), {})


@pytest.mark.parametrize(
    ("limits", "payload", "is_forwarded"),
    [
        (Limits(depth=1), b"<a><b/></a>", True),
        (Limits(document_bytes=5), b"<a><b/></a>", True),
        (Limits(doctype="forbid"), b"<!DOCTYPE a><a/>", True),
        (Limits(), b"<a>", False),
    ],
)
def test_what_only_this_site_refuses_is_forwarded(limits: Limits, payload: bytes, is_forwarded: bool) -> None:
    """The limits of a site in the middle hold for its own subscribers, and not for those behind it."""
    sites = Sites([("a", "b"), ("b", "c")])
    for origin in (None, "a"):
        router = Router("b", sites, Broker(BrokerSettings(limits=limits)))
        nothing = pa.table({"subscription_id": pa.array([], pa.string()), "query": pa.array([], pa.string())})
        router.learn(Interests.of("a", 1, nothing))
        one = Received(b"1", payload, None, 0, 7, neighbour=origin)
        topics = [record.topic for record in route(router, [one], {})]
        assert topics == (["link.c"] if is_forwarded and origin else []) + ["dead-letters"]


def test_a_new_site_is_heard_where_it_is_not_known_yet() -> None:
    """Its neighbour knows it; the site behind that one still runs with the former links."""
    links = [("a", "b"), ("b", "c")]
    sent = Received(b"1", b"<a/>", None, 0, 7, neighbour="new")
    (record,) = route(Router("a", Sites([*links, ("new", "a")]), Broker()), [sent], {})
    arrived = Received(record.key, record.value, record.headers, 0, 7, neighbour="a")
    assert record.topic == "link.b"
    assert [one.topic for one in route(Router("b", Sites(links), Broker()), [arrived], {})] == ["link.c"]


def test_records_of_no_year() -> None:
    one = Received(b"1", b"<a/>", None, 0, 7, 10**18)
    (record,) = route(Router("a", Sites([("a", "b")]), Broker()), [one], {})
    assert "timestamp" not in dict(record.headers)


def test_committed_offsets_wait_for_a_moving_coordinator_only():
    moving = KafkaException(KafkaError(KafkaError.NOT_COORDINATOR))
    denied = KafkaException(KafkaError(KafkaError.GROUP_AUTHORIZATION_FAILED))
    reader = Mock(**{"committed.side_effect": [moving, [TopicPartition("t", 0, 7)], denied]})
    assert committed(reader, "t", [0])[0].offset == 7
    with pytest.raises(KafkaException, match="AUTHORIZATION"):
        committed(reader, "t", [0])


def test_a_verdict_that_is_too_large_closes_its_ticket_with_one_dead_letter(monkeypatch: pytest.MonkeyPatch) -> None:
    producer = MagicMock()
    monkeypatch.setattr(clients, "producer", lambda *_, **__: producer)
    monkeypatch.setattr(clients, "size_limits", lambda _, topics: dict.fromkeys(topics, 2000))
    monkeypatch.setattr(clients, "topic_configs", lambda *_: {})
    outbox = Outbox(SiteSettings(site="a", clusters={"a": {}}), ["name"], {"verdicts": 1})
    shard = Router("a", Sites([("a", "a")]), Broker())
    shard.broker.register("all", "/a")
    large = Arrival(Document("1", f"<a>{random.Random(1).randbytes(5000).hex()}</a>".encode()))
    *handed, ticket = Handover("a", 0, "", Partitions(2, 2, ())).records([large], [0], [])
    outbox.commit([ticket], Mock(), lambda _: [])
    for record in handed:
        outbox.commit(match_handed(shard.route, "a", [Received(*record[1:], 0, 0)]), Mock(), lambda _: [])
    sent = [(*call.args, call.kwargs["headers"]) for call in producer.produce.call_args_list]
    tickets = Tickets()
    taken = [tickets.take(Received(key, value, said, 0, 0)) for topic, value, key, said in sent if topic == "verdicts"]
    (letter,) = filter(None, taken)
    assert (letter.topic, json.loads(letter.value)["error"]["kind"]) == ("dead-letters", "limit")
    assert tickets.oldest is None
    assert "dead-letters" not in [topic for topic, *_ in sent]
