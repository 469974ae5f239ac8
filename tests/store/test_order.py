"""A subscription gets documents in the order of their acknowledgement, and each delay takes its own time."""

from concurrent.futures import ThreadPoolExecutor
from unittest.mock import patch

import pytest
import sqlalchemy as sa

from sardonyx import Document, Notification
from sardonyx.document_batches import Batches
from sardonyx.relational import install
from sardonyx.store import Store, match_waiting, notifications, tables
from tests.store.conftest import DAY, SOON, Start, Way
from tests.support.databases import sql
from tests.support.stored_documents import insert

CROWD = [(f"crowd{number}", "/alert") for number in range(9)]


@pytest.fixture(autouse=True)
def small_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sardonyx.store.notifications.MANY", 8)


def received(way: Way, name: str = "z") -> str:
    return "".join(each.document_id for each in way.settle() if each.subscription_id == name)


def test_nothing_overtakes_a_large_fan_out(start: Start) -> None:
    way, other = start(), start(Way)
    way.register(*CROWD, ("z", "/*"), ("text", "for $u in /update return $u", "xquery"))
    way.publish(Document("1", "<alert/>"), Document("2", "<cancel/>"))
    way.publish(Document("3", "<cancel/>"))
    assert way.service.notifications() == []
    way.publish(Document("4", "<alert/>"), Document("5", "<update/>"), Document("6", "<alert/>"))
    other.publish(Document("7", "<cancel/>"))
    assert received(way) == "1234567"


def test_bulk_publishers_do_not_grow_the_queue(start: Start) -> None:
    way = start()
    way.register(*CROWD, ("z", "/*"))
    way.publish(Document("0", "<alert/>"))
    for names in ("abcde", "fghij", "klmno", "pqrst"):
        way.publish(*(Document(name, "<cancel/>") for name in names))
    assert len(way.column(tables.notification_batch.c.number)) <= 10
    assert received(way) == "0abcdefghijklmnopqrst"


@pytest.mark.parametrize("start", ["postgresql"], indirect=True)
def test_an_insert_in_sql_does_not_overtake(start: Start) -> None:
    way = start()
    way.register(*CROWD, ("z", "/*"))
    install(way.store)
    way.publish(Document("1", "<alert/>"))
    insert(way.store, [Document("2", "<cancel/>")])
    assert received(way) == "12"


@pytest.mark.parametrize("delay", [None, SOON])
def test_a_shortened_delay_keeps_the_order(start: Start, kind: type[Way], delay: object) -> None:
    way = start(kind)
    way.register(("z", "/a"), ("daily", "/a"), delay=DAY)
    way.register(("soon", "/b"), delay=SOON)
    way.publish(Document("1", "<a/>"))
    assert way.log() == []
    way.publish(Document("2", "<a/>"))
    way.register(("z", "/a"), delay=delay)
    way.publish(Document("3", "<a/>"))
    assert way.log() == ["1:z", "2:z", "3:z"]


def test_notifications_of_one_delay_arrive_together(start: Start, kind: type[Way]) -> None:
    way = start(kind)
    for name, delay in {"soon": SOON, "daily": DAY, "weekly": 7 * DAY}.items():
        way.register((name, "/a"), delay=delay)
    way.publish(Document("1", "<a/>"), Document("2", "<a/>"))
    assert way.log() == ["1:soon", "2:soon"]
    way.publish(Document("3", "<a/>"))
    with way.store.writing() as connection:
        oldest = sa.update(tables.held_notification).filter_by(document_id="1", subscription_id="daily")
        connection.execute(oldest.values(due_at=sa.func.current_timestamp()))
    assert (received(way, "daily"), received(way, "weekly")) == ("123", "")


def test_the_queue_takes_no_statement_for_each_document(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    """Or publishers, who take none either, would outrun it."""
    way, statements = start(), list[object]()
    way.register(*CROWD, ("z", "/*"))
    way.publish(Document("0", "<alert/>"))
    monkeypatch.setattr(notifications, "MANY", 400)
    for first in range(1, 500, 100):
        way.publish(*(Document(str(number), "<cancel/>") for number in range(first, first + 100)))
    sa.event.listen(way.store.engine, "before_cursor_execute", lambda *given: statements.append(given))
    notifications.flush_next(way.store)
    assert len(statements) < 15
    assert len(way.column(tables.notification.c.number)) == 400
    notifications.flush_next(way.store)
    assert [each.document_id for _, each in way.store.notifications()][9:] == list(map(str, range(501)))


def test_a_publisher_leaves_other_delays_to_their_own_rules(start: Start) -> None:
    way = start(Way)
    way.register(("z", "/a"), ("wanted", "/a"), ("suspended", "/a"), delay=SOON)
    way.publish(Document("1", "<a/>"))
    way.register(("z", "/a"))
    way.publish(Document("2", "<a/>"))
    start(Way).publish(Document("3", "<a/>"))
    match_waiting(way.store, lambda _, ids: [name for name in ids if name != "suspended"])
    assert way.log() == ["1:z", "2:z", "3:z", "1:wanted", "2:wanted", "3:wanted"]


def test_waiting_documents_are_read_a_few_megabytes_at_a_time(start: Start) -> None:
    way = start(Way, SOON)
    way.register(("z", "/a"))
    way.publish(*(Document(name, "<a/>") for name in "12345"))
    spy = patch.object(Batches, "match", autospec=True, side_effect=Batches.match)
    with patch("sardonyx.store.waiting._BYTES", 8), spy as match:
        assert received(way) == "12345"
    assert [len(call.args[1]) for call in match.call_args_list] == [2, 2, 1]


@pytest.mark.parametrize("start", ["postgresql"], indirect=True)
def test_what_sql_held_is_reported_with_its_id(start: Start, database: str) -> None:
    way = start(Way)
    for name, delay in {"soon": SOON, "daily": DAY}.items():
        way.register((name, "/a"), delay=delay)
    install(way.store)
    way.publish(Document("1", "<a/>"))
    sql(database, "SELECT match_waiting()", "UPDATE sardonyx_held_notification SET due_at = now()")
    assert list(match_waiting(way.store)) == [Notification.of("1", "daily")]


@pytest.mark.parametrize("start", ["postgresql"], indirect=True)
def test_a_role_that_only_reads_and_inserts_publishes(start: Start, database: str) -> None:
    way = start()
    way.register(*CROWD)
    for name, delay in {"soon": SOON, "z": DAY}.items():
        way.register((name, "/*"), delay=delay)
    way.publish(Document("1", "<a/>"))
    way.settle()
    way.register(("z", "/*"))
    way.publish(Document("2", "<alert/>"))
    names = ", ".join(["sardonyx_version", *tables.metadata.tables])
    sql(database, "CREATE ROLE appender LOGIN", f"GRANT SELECT, INSERT ON {names} TO appender")
    sql(database, "GRANT USAGE ON SCHEMA sardonyx TO appender")
    sql(database, "GRANT USAGE ON document_number_seq, notification_number_seq TO appender")
    with Store(database.replace("postgres@", "appender@")) as store:
        store.publish([Document("3", "<a/>")], store.broker())
        way.register(("soon", "/*"))
        store.publish([Document("4", "<a/>")], store.broker())
    assert sorted(received(way)) == sorted(received(way, "soon")) == list("1234")


@pytest.mark.parametrize("start", ["postgresql"], indirect=True)
def test_a_publisher_waits_for_a_flush_at_any_default_isolation(start: Start, database: str) -> None:
    name = sa.make_url(database).database
    sql(database, f"ALTER DATABASE \"{name}\" SET default_transaction_isolation = 'repeatable read'")
    way, other = start(), start(Way)
    way.register(*CROWD, ("z", "/*"))
    way.publish(Document("1", "<alert/>"))
    with ThreadPoolExecutor(1) as pool, way.store.writing() as connection:
        notifications.flush(connection, 1)
        publishing = pool.submit(other.publish, Document("2", "<cancel/>"))
        blocked = "SELECT 1 FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))"
        while not connection.exec_driver_sql(blocked).all():
            assert not publishing.done()
    publishing.result()
    assert received(way) == "12"
