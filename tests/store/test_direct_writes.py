"""Whatever follows a store also follows the changes that a program makes to `subscription` in SQL."""

from __future__ import annotations

from sardonyx import Document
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
