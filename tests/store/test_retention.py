"""Retention takes the streams in turn, on several connections, and spares what is still needed."""

import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import psycopg
import pytest
import sqlalchemy as sa

from sardonyx.store import Store, tables
from sardonyx.store.details import Details
from sardonyx.store.joins.join_windows import JoinWindow
from sardonyx.store.service.maintenance import batches, cascade, held_documents, retention, rounds
from sardonyx.store.service.maintenance.owed import Owed
from tests.support.databases import sql
from tests.support.kafka_admin import until
from tests.support.servers import pgbouncer

NOW = datetime(2030, 1, 1, tzinfo=UTC)
OLD = NOW - timedelta(days=2)
ON_POSTGRESQL = pytest.mark.parametrize("store", ["postgresql"], indirect=True)
_FILLERS = {sa.Text: "x", sa.LargeBinary: b"x", sa.DateTime: NOW}


@pytest.fixture(params=["sqlite", "postgresql"])
def store(request, tmp_path, monkeypatch):
    """Steps have two rows. On PostgreSQL, the role does not own the tables."""
    monkeypatch.setattr(batches, "_DELETED_AT_A_TIME", 2)
    monkeypatch.setattr(batches, "_POSTGRESQL_ROWS", 2)
    monkeypatch.setattr(rounds, "_is_too_slow", lambda *_: True)
    url = tmp_path / "store.db"
    if request.param != "sqlite":
        url, role = request.getfixturevalue("store_database"), f"test_{uuid.uuid4().hex}"
        own_tables = ", ".join([*tables.metadata.tables, "sardonyx_version"])
        sql(url, f"CREATE ROLE {role} LOGIN CONNECTION LIMIT 21", f"GRANT ALL ON {own_tables} TO {role}")
        sql(url, f"GRANT USAGE ON SCHEMA sardonyx TO {role}")
        url = url.replace("postgres@", f"{role}@")
    with Store(url) as opened:
        yield opened


def add(store, table, *rows):
    """Insert rows, with fillers in the other columns that need a value."""
    required = (column for column in table.columns if not column.nullable and column.server_default is None)
    fillers = {column.name: _FILLERS.get(type(getattr(column.type, "impl", column.type)), 1) for column in required}
    with store.writing() as connection:
        connection.execute(sa.insert(table), [fillers | row for row in rows])


def add_documents(store, streams):
    """An expired document for each letter, with a notification of the same number to the stream's endpoint."""
    rows = {name: [] for name in (tables.document, tables.notification)}
    for number, stream in enumerate(streams, 1):
        shared = {"number": number, "document_id": str(number)}
        rows[tables.document].append(shared | {"stream": stream, "received_at": OLD})
        rows[tables.notification].append(
            shared | {"document": number, "subscription_id": f"@t:{stream}", "endpoint": stream}
        )
    for table, values in rows.items():
        add(store, table, *values)


def values(store, column=tables.document.c.number):
    with store.reading() as connection:
        return connection.scalars(sa.select(column).order_by(column)).all()


def change(store, table, row, **values):
    with store.writing() as connection:
        connection.execute(sa.update(table).filter_by(**row).values(values))


def delete(store, gaps=None, now=NOW, **options):
    return retention.delete_old(store, {"a": 1, "b": 1, "ages": 10**7}, now, {} if gaps is None else gaps, **options)


def test_each_stream_has_a_turn_before_the_time_is_up(store):
    add_documents(store, [*"aaaabbbbc", "ages"])
    times = [OLD, OLD, OLD + timedelta(hours=1), NOW]
    outlines = ({"stream": "b", "document_id": str(number), "received_at": time} for number, time in enumerate(times))
    add(store, tables.alert_outline, *outlines)
    assert delete(store, seconds=0) == ["a", "b"]
    assert values(store) == [3, 4, 7, 8, 9, 10]
    assert values(store, tables.alert_outline.c.document_id) == ["2", "3"]
    assert delete(store, is_resumed=True) == []
    assert values(store) == [9, 10]
    assert values(store, tables.alert_outline.c.document_id) == ["3"]


def test_needed_documents_stay_and_hold_up_no_others(store):
    add_documents(store, "aaaabaaaaaa")
    for number, table in enumerate((tables.waiting_document, tables.notification_batch, tables.held_notification), 1):
        add(store, table, {"document": number})
    add(store, tables.pipeline_document, {"document": 4, "source_id": "unjoined"}, {"document": 6, "source_id": None})
    add(store, tables.endpoint, {"endpoint_id": "b", "cursor": 0})
    with store.writing() as connection:
        for number, time in ((7, NOW), (9, NOW + timedelta(days=400))):
            connection.execute(sa.update(tables.document).filter_by(number=number).values(received_at=time))
    assert delete(store, up_to=10, connections=4) == []
    assert values(store) == values(store, tables.notification.c.document) == [1, 2, 3, 4, 5, 7, 9, 11]


@pytest.mark.parametrize("store", ["sqlite"], indirect=True)
@pytest.mark.parametrize("batch_bytes", [1, 2**20])
def test_spared_documents_stay(store, monkeypatch, batch_bytes):
    monkeypatch.setattr(batches, "_BATCH_BYTES", batch_bytes)
    add_documents(store, "aaaaa")
    assert delete(store, spared=lambda: {1, 2, 4}) == []
    assert values(store) == values(store, tables.notification.c.document) == [1, 2, 4]


def test_nothing_is_owed_to_a_recipient_who_has_not_agreed(store):
    add_documents(store, "aaaaa")
    for number, confirmation in enumerate((None, "confirmed", "unsent", "pending", "unsubscribed"), 1):
        add(store, tables.endpoint, {"endpoint_id": str(number), "cursor": 0, "confirmation": confirmation})
        change(store, tables.notification, {"number": number}, endpoint=str(number))
    delete(store)
    assert values(store) == [1, 2]
    assert values(store, tables.endpoint.c.gap_up_to) == [None] * 5


def test_a_stalled_backlog_is_read_again_only_where_it_has_changed(store, monkeypatch):
    def read_in_a_run(**options):
        read.clear()
        delete(store, owed=owed, **options)
        return sorted(read)

    def counting(*arguments):
        read.extend(found := witnesses(*arguments))
        return found

    read = []
    owed = Owed()
    witnesses = held_documents.witnesses
    monkeypatch.setattr(held_documents, "witnesses", counting)
    add_documents(store, "aaaaaaaa")
    add(store, tables.endpoint, {"endpoint_id": "a", "cursor": 0})
    change(store, tables.notification, {"number": 8}, endpoint=None)
    add(store, tables.waiting_document, {"document": 8})
    assert read_in_a_run() == values(store) == [1, 2, 3, 4, 5, 6, 7, 8]
    with store.writing() as connection:
        connection.execute(sa.delete(tables.waiting_document))
    assert (read_in_a_run(), read_in_a_run(), values(store)) == ([7, 8], [], [1, 2, 3, 4, 5, 6, 7])
    change(store, tables.endpoint, {}, cursor=3)
    assert (read_in_a_run(), read_in_a_run(), values(store)) == ([1, 2, 3, 4], [], [4, 5, 6, 7])
    assert owed.holders == {"a": {"a": 7}}
    change(store, tables.notification, {"number": 6}, endpoint=None)
    assert (read_in_a_run(now=NOW + timedelta(days=1)), values(store)) == ([4, 5, 6, 7], [4, 5, 7])


def test_alarms_and_dead_letters_follow_their_stream(store):
    """The join reads `a` and `b`, and its window holds `b`. The stream `c` has no limit."""
    add(store, tables.document, {"number": 1, "stream": "c", "received_at": OLD})
    add(store, tables.endpoint, {"endpoint_id": "paused", "cursor": 0})
    joins = [
        JoinWindow("short", frozenset("a"), published="derived"),
        JoinWindow("long", frozenset("b"), needed_since=OLD),
        JoinWindow("both", frozenset("ac")),
    ]
    cases = [("a", "gone"), ("derived", "gone"), (None, "short"), ("b", "long"), ("c", "both"), (None, "both")]
    for number, (stream, name) in enumerate([*cases, (None, "gone"), ("a", "short"), ("a", "short")], 1):
        row = {"number": number, "subscription_id": name}
        made_at = NOW - timedelta(hours=23) if number == 8 else OLD
        add(store, tables.dead_letter, row | {"stream": stream, "refused_at": made_at})
        alarm = {"details": Details("absence", stream=stream).json(), "endpoint": "paused" if number == 9 else None}
        add(store, tables.notification, row | alarm | {"notified_at": made_at})
    add(store, tables.dead_letter, {"number": 10, "document": 1, "subscription_id": "short", "refused_at": OLD})
    owed = Owed()
    delete(store, joins=joins, owed=owed)
    assert values(store, tables.notification.c.number) == [4, 5, 6, 7, 8, 9]
    assert values(store, tables.dead_letter.c.number) == [4, 5, 6, 7, 8, 10]
    delete(store, joins=joins, owed=owed, now=NOW + timedelta(hours=2))
    assert values(store, tables.notification.c.number) == [4, 5, 6, 7, 9]
    assert values(store, tables.dead_letter.c.number) == [4, 5, 6, 7, 10]


def test_the_rows_of_a_derived_stream_outlast_its_join_only_as_long_as_any_stream(store):
    add(store, tables.document, {"number": 1, "stream": "c", "received_at": OLD})
    for number, (stream, name) in enumerate([("derived", "reader"), (None, "reader"), ("derived", "gone")], 1):
        row = {"number": number, "subscription_id": name}
        add(store, tables.notification, row | {"details": Details("absence", stream=stream).json(), "notified_at": OLD})
    add(store, tables.dead_letter, {"number": 1, "stream": "undeclared", "refused_at": OLD})
    joins = [JoinWindow("reader", frozenset({"derived"}))]
    retention.delete_old(store, {"a": 1}, NOW, {}, joins=joins)
    assert values(store, tables.notification.c.number) == [1, 2, 3]
    retention.delete_old(store, {"a": 1, "c": 1}, NOW, {}, joins=joins)
    assert (values(store, tables.notification.c.number), values(store, tables.dead_letter.c.number)) == ([], [1])


def test_a_tenant_loses_its_oldest_notifications_beyond_its_quota(store, monkeypatch):
    """A notification has 205 bytes, and an expired document 1,000 more. The operator has no quota."""
    monkeypatch.setattr("sardonyx.store.service.maintenance.backlogs._PAGE_ROWS", 2)
    add_documents(store, "aacaaca")
    change(store, tables.document, {}, payload=b"x" * 1000)
    change(store, tables.notification, {}, endpoint="@t:e")
    change(store, tables.notification, {"number": 2}, endpoint="own", subscription_id="own")
    add(store, tables.endpoint, {"endpoint_id": "@t:e", "cursor": 0}, {"endpoint_id": "own", "cursor": 0})
    gaps = {}
    owed = Owed()
    delete(store, gaps, owed=owed, backlog_bytes={"@t:": 6 * 205 + 4000})
    assert (gaps, len(values(store))) == ({}, 7)
    change(store, tables.endpoint, {"endpoint_id": "@t:e"}, cursor=1)
    delete(store, gaps, owed=owed, backlog_bytes={"@t:": 5 * 205 + 3000})
    assert (gaps, values(store)) == ({}, [2, 3, 4, 5, 6, 7])
    delete(store, gaps, owed=owed, backlog_bytes={"@t:": 3 * 205 + 2000})
    assert (gaps, values(store), values(store, tables.notification.c.number)) == (
        {"@t:e": 4},
        [2, 3, 5, 6, 7],
        [2, 5, 6, 7],
    )
    with store.reading() as connection:
        assert connection.execute(sa.select(tables.endpoint).filter_by(gap_up_to=4)).one().endpoint_id == "@t:e"


def test_no_row_outlives_its_document(store):
    add_documents(store, "aca")
    foreign_keys = (key for table in tables.metadata.tables.values() for key in table.foreign_keys)
    dependents = {key.parent.table for key in foreign_keys if key.references(tables.document)}
    for table in dependents - {tables.notification}:
        keys = {"document", "number"}.intersection(table.c.keys())
        add(store, table, *(dict.fromkeys(keys, number) | {"document_id": str(number)} for number in (1, 2, 3)))
    with store.writing() as connection:
        assert cascade.delete_documents(connection, [1, 3]) == [("@t:a", "a", 3)]
    assert [values(store, table.c.document) for table in dependents] == [[2]] * 13


@pytest.mark.parametrize("store", ["sqlite"], indirect=True)
def test_a_stop_ends_the_run_after_the_current_step(store, monkeypatch):
    add_documents(store, "aaaabb")
    stop, note = threading.Event(), batches.note
    monkeypatch.setattr(batches, "note", lambda *arguments: stop.set() or note(*arguments))
    assert delete(store, stop=stop) == ["a", "b"]
    assert values(store) == [3, 4, 5, 6]


def wait_for_a_lock(url):
    waiting = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
    until(lambda: sql(url, waiting), "retention waits")


@ON_POSTGRESQL
def test_connections_overtake_each_other_and_keep_the_highest_number(store, store_database):
    add_documents(store, "ab" * 8)
    with ThreadPoolExecutor() as threads, psycopg.connect(store_database) as other:
        other.execute("INSERT INTO sardonyx_withheld VALUES (5)")  # its foreign key locks the document
        running = threads.submit(delete, store, connections=4)
        until(lambda: values(store) == [5, 7], "the later steps commit")
        wait_for_a_lock(store_database)
    assert running.result() == values(store) == values(store, tables.withheld.c.document) == []
    assert values(store, tables.store.c.deleted_up_to) == [16]
    assert sql(store_database, "SELECT * FROM sardonyx_deleted") == [("@t:", 16)]


@ON_POSTGRESQL
def test_retention_yields_to_a_registration_that_redirects_notifications(store, store_database):
    add_documents(store, "aa")
    add(store, tables.endpoint, {"endpoint_id": "new", "cursor": 0})
    with ThreadPoolExecutor() as threads, psycopg.connect(store_database) as other:
        other.execute("SET deadlock_timeout = '5min'; SELECT FROM store FOR UPDATE")
        running = threads.submit(delete, store)
        wait_for_a_lock(store_database)
        assert other.execute("UPDATE notification SET endpoint = 'new'").rowcount == 2
    assert running.result() == []
    assert (values(store), values(store, tables.endpoint.c.gap_up_to)) == ([1, 2], [None])


@ON_POSTGRESQL
def test_a_notification_that_is_moved_meanwhile_stays(store, store_database):
    add_documents(store, "a")
    add(store, tables.endpoint, {"endpoint_id": "new", "cursor": 1})
    with ThreadPoolExecutor() as threads, psycopg.connect(store_database) as other:
        other.execute(  # as `redirect` does
            "WITH moved AS (DELETE FROM notification RETURNING *) "
            "INSERT INTO notification (number, endpoint, document, document_id, subscription_id) "
            "SELECT 2, 'new', document, document_id, subscription_id FROM moved"
        )
        running = threads.submit(delete, store)
        wait_for_a_lock(store_database)
    assert running.result() == []
    assert (values(store), values(store, tables.notification.c.number)) == ([1], [2])


@ON_POSTGRESQL
def test_a_foreign_key_of_the_user_holds_and_stops_only_its_stream(store, store_database):
    add_documents(store, "abbbb")
    sql(store_database, "CREATE TABLE pinned (document bigint REFERENCES document)", "INSERT INTO pinned VALUES (1)")
    with pytest.raises(sa.exc.IntegrityError, match="pinned"):
        delete(store)
    assert values(store) == values(store, tables.notification.c.document) == [1]


@ON_POSTGRESQL
@pytest.mark.parametrize(
    "hook",
    [
        "TRIGGER audit AFTER DELETE ON document FOR EACH ROW EXECUTE FUNCTION audit()",
        "TRIGGER audit AFTER DELETE ON notification FOR EACH ROW EXECUTE FUNCTION audit()",
        "RULE audit AS ON DELETE TO document DO ALSO INSERT INTO audited VALUES (OLD.number)",
    ],
)
def test_triggers_and_rules_of_the_user_run(store, store_database, hook):
    add_documents(store, "a")
    sql(
        store_database,
        "CREATE TABLE audited (number bigint)",
        "CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER "
        "AS 'BEGIN INSERT INTO public.audited VALUES (OLD.number); RETURN NULL; END'",
        f"CREATE {hook}",
    )
    delete(store)
    assert sql(store_database, "SELECT * FROM audited") == [(1,)]


@ON_POSTGRESQL
def test_half_of_the_free_connections_stay_free(store):
    assert rounds.usable_connections(store, 2) == 2
    assert 2 < rounds.usable_connections(store, 32) <= 10


def test_half_of_a_pool_stays_free(store_database):
    with pgbouncer.pooled(store_database) as url, Store(url) as store:
        # The server may still list a session of the fixtures.
        until(lambda: rounds.usable_connections(store, 16) == pgbouncer.POOL_SIZE // 2, "half of the pool is usable")


def test_further_connections_are_only_for_a_run_that_gains_too_slowly():
    assert not rounds._is_too_slow(timedelta(), 1)
    assert not rounds._is_too_slow(timedelta(minutes=10), 60)
    assert rounds._is_too_slow(timedelta(minutes=2), 60)
