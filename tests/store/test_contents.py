"""Ids, results and payloads of notifications, however they are stored and read."""

from contextlib import closing
from datetime import UTC, datetime
from typing import Any

import pytest
import sqlalchemy as sa

from sardonyx import Broker, BrokerSettings, Document
from sardonyx.notification_ids import notification_id
from sardonyx.relational import Matcher, install, listen
from sardonyx.store import Store, tables
from tests.store.conftest import SOON, Start, Way
from tests.support.cases.notification_ids import DOCUMENTS, EXPECTED
from tests.support.stored_documents import insert


def ids(found: Any) -> list[str]:
    return [each.notification_id for each in found]


@pytest.mark.parametrize("rule", EXPECTED)
@pytest.mark.parametrize("delay", [None, SOON])
@pytest.mark.parametrize("start", ["sqlite"], indirect=True)
def test_the_rule_of_ids(start: Start, kind: type[Way], delay: Any, rule: Any) -> None:
    way = start(kind, delay, broker={"notification_ids": rule})
    way.register(("s1", "/a"))
    way.publish(*DOCUMENTS)
    assert ids(way.settle()) == EXPECTED[rule]


@pytest.mark.parametrize("rule", [None, "without_stream"])
def test_the_rule_of_ids_in_sql(database: str, rule: Any) -> None:
    with Store(database, notification_ids=rule) as store:
        store.register_many([("s1", "/a")])
        install(store)
        insert(store, DOCUMENTS)
        assert ids(each for _, each in listen(store, timeout=0)) == EXPECTED[rule]
        with closing(Matcher(store)) as matcher:
            assert ids(matcher.publish_many(DOCUMENTS)) == EXPECTED[rule]


def test_ids_that_the_service_issued_outlive_a_change_of_the_rule(start: Start) -> None:
    issued: list[str] = []
    for name, rule in zip("12345", [None, "without_stream", "without_stream", "with_stream", None], strict=True):
        way = start(broker={"notification_ids": rule})
        assert ids(way.settle()) == issued
        way.register(("s", "/a"), ("join", "SELECT <b/> FROM shop/a->x", "xscl"))
        way.publish(Document(name, "<a/>", "shop"))
        *earlier, of_filter, of_join = ids(way.settle())
        assert earlier == issued
        assert (of_filter == notification_id(name, "s")) == (rule == "without_stream")
        issued += [of_filter, of_join]


def test_the_store_chooses_for_any_broker() -> None:
    broker = Broker()
    broker.register("s1", "/a")
    with Store(notification_ids="without_stream") as store:
        assert ids(store.publish(DOCUMENTS, broker)) == EXPECTED["without_stream"]


@pytest.mark.parametrize("rule", [None, "without_stream"])
def test_a_filter_reads_what_a_join_publishes(start: Start, rule: Any) -> None:
    given = [("join", "SELECT <b/> FROM shop/a->x PUBLISH made", "xscl"), ("filter", "/b", "xpath", None, "made")]
    document = Document("1", "<a/>", "shop", datetime.now(UTC))
    way, broker = start(broker={"notification_ids": rule}), Broker(BrokerSettings(notification_ids=rule))
    way.register(*given)
    broker.register_many(given)
    way.publish(document)
    found = way.settle()
    assert (found[1].subscription_id, found[1].stream, found[1].payload) == ("filter", "made", b"<b/>")
    assert ids(found) == ids(broker.publish(document))


@pytest.mark.parametrize("delay", [None, SOON])
def test_many_copies_of_a_result_are_stored_once(start: Start, delay: Any) -> None:
    way, long = start(delay=delay, result_copies_bytes=100), f"<a>{'x' * 100}</a>"
    way.register(("filter", "/a"), *((name, "for $a in /a return $a", "xquery") for name in "xy"))
    way.publish(Document("1", "<a/>"), Document("2", long))
    expected = [None, "<a/>", "<a/>", None, long, long]
    assert [each.result for each in way.settle()] == expected
    assert [each.result for _, each in way.store.notifications()] == expected
    assert way.column(tables.notification.c.result) == [*expected[:4], None, None]
    assert way.column(tables.shared_result.c.result) == [long]


def test_errors_show_no_parameters(start: Start) -> None:
    row = sa.insert(tables.endpoint).values(endpoint_id="e", url="", secret="whsec_hidden", cursor=0)
    with start(Way).store.writing() as connection:
        connection.execute(row)
        with pytest.raises(sa.exc.IntegrityError) as raised, connection.begin_nested():
            connection.execute(row)
    assert "whsec_hidden" not in str(raised.value)
