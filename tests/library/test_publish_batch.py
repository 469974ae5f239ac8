"""`Broker.publish_batch` answers in Arrow what `publish_many` answers in objects, from one parse of each document."""

from __future__ import annotations

import random
from collections import Counter
from dataclasses import astuple, fields
from datetime import UTC, datetime, timedelta

import pyarrow as pa
import pytest

from sardonyx import Broker, BrokerSettings, DeadLetter, Document, JoinSettings, Notification, _core
from sardonyx.joins.batches import _CONVERTED_TOGETHER

NOON = datetime(2026, 5, 1, 12, tzinfo=UTC)
SHIPPED = "/order[id->a] FOLLOWED BY{a = b, 1 h} /ship[id->b]"
FILTERS = [
    ("orders", "/order[id < 5]"),
    ("ids", "<r>{/ship/id}</r>", "xquery"),
    ("today", "/order[year-from-dateTime(current-dateTime()) = 2031]", "xpath3"),
]
JOINS = [
    ("shipped", SHIPPED, "xscl"),
    ("shipped too", SHIPPED, "xscl"),
    ("publishes", f"SELECT <done>{{$a}}</done> FROM {SHIPPED} PUBLISH done", "xscl"),
    {"subscription_id": "reads", "query": "/done[id > 2]", "stream": "done"},
]


def _broker(subscriptions, **settings) -> Broker:
    broker = Broker(BrokerSettings(**settings))
    assert not broker.register_many(subscriptions).refused
    return broker


@pytest.fixture(autouse=True)
def _short_slices(monkeypatch: pytest.MonkeyPatch) -> None:
    """Treat all documents as large, so that the longer tables here are published in several slices."""
    monkeypatch.setattr("sardonyx.document_batches._SMALL_BYTES", 0)


def _documents(count: int) -> list[Document]:
    """With late, repeated, broken and missing documents."""
    draw, documents = random.Random(count), []
    for number in range(count):
        name = draw.choice(["order", "ship"])
        payload = draw.choices([f"<{name}><id>{draw.randrange(300)}</id></{name}>".encode(), b"<a>", None], [50, 1, 1])
        moment = NOON + timedelta(seconds=20 * number - draw.choice([0, 0, 0, 30, 100]))
        arrival = draw.choice([None, NOON.replace(year=2031)])
        documents.append(Document(f"d{number}", payload[0], draw.choice([None, "shop"]), moment, arrival=arrival))
        documents += documents[-1:] * (draw.random() < 0.05)
    return documents


def _table(documents: list[Document]) -> pa.Table:
    return pa.table({each.name: [getattr(one, each.name) for one in documents] for each in fields(Document)})


def _notifications(table: pa.Table) -> Counter[Notification]:
    return Counter(Notification(**row | {"documents": tuple(row["documents"])}) for row in table.to_pylist())


@pytest.mark.parametrize(
    ("subscriptions", "together", "rule"),
    [(FILTERS, False, "with_stream"), (FILTERS + JOINS, False, "without_stream"), (JOINS, True, "with_stream")],
)
def test_the_answers_are_those_of_publish_many(subscriptions, together, rule):
    documents = _documents(1100)
    settings = {"notification_ids": rule, "joins": JoinSettings(lateness=timedelta(seconds=30))}
    expected = _broker(subscriptions, **settings).publish_many(documents, together=together)
    table = pa.concat_tables([_table(documents[:700]), _table(documents[700:])])
    report = _broker(subscriptions, **settings).publish_batch(table, together=together, threads=2)
    assert _notifications(report.notifications) == Counter(expected.notifications)
    assert len({each.subscription_id for each in expected}) == len(subscriptions)
    assert Counter(DeadLetter(**row) for row in report.dead_letters.to_pylist()) == Counter(expected.dead_letters)
    assert (report.documents, report.repetitions) == (len(documents), expected.repetitions)
    assert [tuple(row.values()) for row in report.derived.to_pylist()] == [astuple(it)[:4] for it in expected.derived]


@pytest.mark.parametrize("in_arrow", [False, True])
def test_filters_and_joins_share_one_parse(in_arrow):
    broker = _broker(FILTERS + JOINS[:1])
    documents = [Document("o", "<order><id>1</id></order>"), Document("s", "<ship><id>1</id></ship>")]
    before = _core.parse_count()
    report = broker.publish_batch(_table(documents)) if in_arrow else broker.publish_many(documents)
    assert (len(report.notifications), _core.parse_count() - before) == (3, 2)


def test_rows_without_time_follow_each_other_and_earlier_calls():
    broker = _broker(JOINS[:1])
    broker.publish("<order><id>0</id></order>")
    payloads = [f"<{name}><id>{number}</id></{name}>" for number in range(1, 600) for name in ("order", "ship")]
    report = broker.publish_batch({"payload": ["<ship><id>0</id></ship>", *payloads, "<order><id>x</id></order>"]})
    assert (report.notifications.num_rows, report.dead_letters.num_rows) == (600, 0)
    assert len({name for pair in report.notifications["documents"].to_pylist() for name in pair}) == 1200
    assert len(broker.publish("<ship><id>x</id></ship>")) == 1


def test_a_stream_may_declare_the_time_of_rows_without_one():
    broker = _broker(JOINS[:1], joins=JoinSettings(timestamps={"shop": "/*/@at"}))
    payloads = [
        f"<{name} at='2026-05-01T{at}:00Z'><id>1</id></{name}>"
        for name, at in [("order", "12:00"), ("ship", "12:30"), ("ship", "14:00"), ("ship", "noon")]
    ]
    streams = pa.array(["shop"] * 4).dictionary_encode()
    report = broker.publish_batch({"payload": payloads, "stream": streams, "document_id": list("abcd")})
    assert report.notifications["documents"].to_pylist() == [["a", "b"]]
    assert report.dead_letters.select(["document_id", "kind"]).to_pylist() == [
        {"document_id": "d", "kind": "timestamp"}
    ]


@pytest.mark.parametrize("kind", [pa.timestamp("s"), pa.timestamp("ns", "Europe/Berlin")])
def test_timestamps_of_any_unit_and_zone_give_the_same_ids(kind):
    documents = [
        Document("o", "<order><id>1</id></order>", None, NOON),
        Document("s", "<ship><id>1</id></ship>", None, NOON + timedelta(seconds=1)),
    ]
    table = _table(documents)
    table = table.set_column(3, "timestamp", table["timestamp"].cast(kind))
    found = _broker(JOINS[:1]).publish_batch(table).notifications
    assert list(_notifications(found)) == list(_broker(JOINS[:1]).publish_many(documents))


def test_no_rows_give_tables_with_the_same_columns():
    broker = _broker(FILTERS + JOINS)
    empty, full = (broker.publish_batch(_table(_documents(50))[:count]) for count in (0, 50))
    assert (empty.documents, empty.notifications.num_rows) == (0, 0)
    assert empty.notifications.schema == full.notifications.schema


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ("<a/>", "use match or publish for a single document"),
        ({"xml": ["<a/>"]}, r"the column 'payload', but this one has \['xml'\]"),
        (pa.table({"xml": ["<a/>"]}), "the column 'payload'; this table has 'xml'"),
        ({"payload": [1]}, "binary or string type, not int64"),
        ({"payload": ["<a/>"], "document_id": [1]}, "'document_id' has the type int64; cast it to string"),
        ({"payload": ["<a/>"], "timestamp": [1]}, "'timestamp' has the type int64; cast it to timestamp"),
    ],
)
def test_wrong_columns_are_refused(given, message):
    with pytest.raises(TypeError, match=message):
        _broker(JOINS).publish_batch(given)


def test_streams_share_no_notification_id():
    table = {"payload": ["<a/>"] * 2, "document_id": ["1"] * 2, "stream": ["x", "y"]}
    assert len(_broker([("all", "/a")]).publish_batch(table).notifications["notification_id"].unique()) == 2


def test_long_slices_and_many_short_ones_give_the_same_tables(monkeypatch):
    table = _table(_documents(1100))
    monkeypatch.setattr("sardonyx.document_batches._PUBLISH_DOCUMENTS", 50)
    short = _broker(JOINS[:3]).publish_batch(table, together=False)
    monkeypatch.setattr("sardonyx.document_batches._SMALL_BYTES", table.nbytes)
    long = _broker(JOINS[:3]).publish_batch(table, together=False)
    assert long.notifications["kind"].num_chunks == 1
    assert short.notifications["kind"].num_chunks > _CONVERTED_TOGETHER
    assert short.notifications.to_pylist() == long.notifications.to_pylist()
    assert (short.derived, short.repetitions) == (long.derived, long.repetitions)
