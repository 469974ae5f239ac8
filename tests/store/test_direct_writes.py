"""Whatever follows a store also follows the changes that a program makes to `subscription` in SQL."""

from __future__ import annotations

import pytest

from sardonyx import Document
from sardonyx.store import tables
from tests.store.conftest import DAY, SOON, ServiceWay, Way

INSERT = "INSERT INTO subscription (subscription_id, query, version) VALUES ('{}', '{}', 1)"


def execute(way: Way, statement: str) -> None:
    with way.store.writing() as connection:
        connection.exec_driver_sql(statement)
    if isinstance(way, ServiceWay):
        way.service.stages.publishing.population.follow()


def test_a_running_matcher_follows_each_kind_of_statement(start, kind):
    way = start(kind)
    way.register(("kept", "/a"), ("edited", "/a"), ("deleted", "/a"), ("renamed", "/a"))
    is_sqlite = way.store.engine.dialect.name == "sqlite"
    replacing = INSERT.format("kept", "/b")
    upsert = f"{replacing} ON CONFLICT (subscription_id) DO UPDATE SET query = excluded.query"
    steps = [
        (INSERT.format("new", "/a"), "deleted edited kept new renamed"),
        ("UPDATE subscription SET query = '/b' WHERE subscription_id = 'edited'", "deleted kept new renamed"),
        ("DELETE FROM subscription WHERE subscription_id = 'deleted'", "kept new renamed"),
        ("UPDATE subscription SET subscription_id = 'other' WHERE subscription_id = 'renamed'", "kept new other"),
        (f"{replacing} ON CONFLICT DO NOTHING", "kept new other"),
        (replacing.replace("INSERT", "REPLACE") if is_sqlite else upsert, "new other"),
        (upsert.replace("/b", "/a"), "kept new other"),
        ("DELETE FROM subscription" if is_sqlite else "TRUNCATE subscription", ""),
    ]
    for number, (statement, expected) in enumerate(steps):
        execute(way, statement)
        way.publish(Document(str(number), "<a/>"))
        found = sorted(each.subscription_id for each in way.settle() if each.document_id == str(number))
        assert found == expected.split(), statement


def test_registration_is_one_change_and_counting_is_none(start):
    way = start(Way)
    way.register(("a", "/a"), ("b", "/b"), delay=DAY)
    way.register(("a", "/c"), ("c", "/b"))
    way.unregister("b")
    execute(way, "UPDATE subscription SET match_count = 5")
    assert way.store.version == 3


def test_waiting_documents_keep_the_subscriptions_of_their_time(start, kind):
    way = start(kind, SOON)
    way.register(("edited", "/a"), ("deleted", "/a"))
    way.publish(Document("before", "<a/>"))
    execute(way, "UPDATE subscription SET query = '/b' WHERE subscription_id = 'edited'")
    execute(way, "DELETE FROM subscription WHERE subscription_id = 'deleted'")
    way.publish(Document("a", "<a/>"), Document("b", "<b/>"))
    assert sorted(way.log()) == ["b:edited", "before:deleted", "before:edited"]


def test_an_invalid_query_is_logged_and_stops_nothing(start, kind, caplog):
    way = start(kind)
    way.register(("good", "/a"))
    execute(way, INSERT.format("bad", "/a["))
    way.publish(Document("d", "<a/>"))
    assert way.log() == ["d:good"]
    assert "a subscription is not matched" in caplog.text


@pytest.mark.parametrize(
    "statement",
    [
        "UPDATE subscription SET endpoint = 'second'",
        "DELETE FROM subscription WHERE subscription_id <> 'b'",
        """INSERT INTO subscription (subscription_id, query, version, endpoint) VALUES ('a', '/a', 1, 'second')
        ON CONFLICT (subscription_id) DO UPDATE SET endpoint = excluded.endpoint""",
    ],
    ids=["update", "delete", "upsert"],
)
def test_queued_notifications_keep_the_endpoints_of_their_time(start, monkeypatch, statement):
    monkeypatch.setattr("sardonyx.store.notifications.MANY", 2)
    way = start(ServiceWay)
    way.register(("a", "/a"), ("b", "/a"), ("c", "/a"))
    execute(way, "UPDATE subscription SET endpoint = 'first'")
    way.publish(Document("d", "<a/>"), Document("e", "<a/>"))
    assert len(way.column(tables.notification_batch.c.number)) == 4
    execute(way, statement)
    assert way.log() == ["d:a", "d:b", "d:c", "e:a", "e:b", "e:c"]
    assert set(way.column(tables.notification.c.endpoint)) == {"first"}


@pytest.mark.parametrize("start", ["sqlite"], indirect=True)
def test_a_row_that_is_replaced_by_its_number_is_removed(start):
    way = start(Way)
    way.register(("old", "/a"))
    way.publish(Document("d", "<a/>"))
    execute(way, "REPLACE INTO subscription (number, subscription_id, query, version) VALUES (1, 'new', '/a', 1)")
    way.publish(Document("e", "<a/>"))
    assert way.log() == ["d:old", "e:new"]
