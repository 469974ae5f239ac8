"""A document that is inserted after a change of subscriptions is matched with that change, whenever `update` runs."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import psycopg
import pytest

from sardonyx import Document
from sardonyx.relational import install, population, update
from sardonyx.store import Store
from sardonyx.store.db.database import installation_lags
from sardonyx.store.db.namespace import Lock
from tests.relational.waiting import SOON, make, told
from tests.support.databases import sql
from tests.support.servers.replication import replicated
from tests.support.stored_documents import insert, letters, notified

INSERT = "INSERT INTO document (document_id, payload) VALUES ('open', '<a><b/></a>')"


def add_in_sql(database: str, name: str, query: str, language: str = "xpath") -> None:
    columns = "subscription_id, query, language, version"
    sql(database, f"INSERT INTO subscription ({columns}) VALUES ('{name}', '{query}', '{language}', 1)")


@pytest.fixture
def installed(postgresql_store: Store) -> Store:
    postgresql_store.register_many([("all", "/a")])
    install(postgresql_store)
    return postgresql_store


@pytest.fixture
def application(database: str) -> Iterator[psycopg.Connection[Any]]:
    with psycopg.connect(database) as connection:
        yield connection


def test_a_store_needs_no_update(installed: Store) -> None:
    installed.register_many([("new", "/a[b]"), ("next", "/a[not(c)]")], part_rows=1)
    installed.register_many([("late", "/a")], delay=SOON)
    installed.unregister("all")
    insert(installed, [Document("d", "<a><b/></a>")])
    assert notified(installed) == {"d": ["new", "next"]}
    assert make(installed) == 1


def test_documents_wait_for_the_subscriptions_that_were_changed_in_sql(
    installed: Store, database: str, caplog: pytest.LogCaptureFixture
) -> None:
    installed.register_many([("edited", "/a"), ("edited later", "/a")])
    insert(installed, [Document("before", "<a><b/></a>")])
    add_in_sql(database, "new", "/a/b")
    add_in_sql(database, "bad", "/a[")
    add_in_sql(database, "made", "<r>{/a/b}</r>", "xquery")
    sql(database, "UPDATE subscription SET query = '/a[b]' WHERE subscription_id = 'edited'")
    insert(installed, [Document("with", "<a><b/></a>"), Document("without", "<a/>"), Document("deleted", "<a/>")])
    assert notified(installed)["with"] == ["all", "edited later"]
    add_in_sql(database, "too late", "/a")
    sql(database, "UPDATE subscription SET query = '/*' WHERE subscription_id = 'edited later'")
    sql(database, "DELETE FROM document WHERE document_id = 'deleted'")
    update(installed)
    install(installed)
    assert "invalid, and never matched: 1; the first is 'bad'" in caplog.text
    assert {name: sorted(ids) for name, ids in notified(installed).items()} == {
        "before": ["all", "edited", "edited later"],
        "with": ["all", "edited", "edited later", "new"],
        "without": ["all", "edited later"],
    }
    assert set(told(installed).values()) == {1}
    assert letters(installed) == [("unsupported", "made")]


def test_a_delay_that_changes_in_sql_loses_and_repeats_nothing(installed: Store, database: str) -> None:
    installed.register_many([("loses before", "/a"), ("loses after", "/a")], delay=SOON)
    add_in_sql(database, "gets after", "/a")
    change = "UPDATE subscription SET delay_seconds = {} WHERE subscription_id = '{}'"
    sql(database, change.format("NULL", "loses before"), change.format("0.000001", "all"))
    insert(installed, [Document("d", "<a/>")])
    sql(database, change.format("NULL", "loses after"), change.format("0.000001", "gets after"))
    update(installed)
    make(installed)
    assert told(installed) == {("d", name): 1 for name in ("all", "gets after", "loses after", "loses before")}


@pytest.mark.parametrize("is_repeatable", [False, True])
def test_an_update_during_the_inserting_transaction(
    installed: Store, database: str, application: psycopg.Connection[Any], is_repeatable: bool
) -> None:
    insert(installed, [Document("known paths", "<a><b/></a>")])
    add_in_sql(database, "new", "/a/b")
    if is_repeatable:
        application.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
    application.execute(INSERT)
    update(installed)
    if is_repeatable:
        with pytest.raises(psycopg.errors.SerializationFailure):
            application.commit()
        application.execute(INSERT)
    application.commit()
    assert notified(installed) == {"known paths": ["all"], "open": ["all", "new"]}


@pytest.mark.parametrize("commits", [False, True])
def test_an_update_does_not_wait_for_a_locked_document(
    installed: Store,
    database: str,
    application: psycopg.Connection[Any],
    commits: bool,
    caplog: pytest.LogCaptureFixture,
) -> None:
    add_in_sql(database, "new", "/a/b")
    insert(installed, [Document("open", "<a><b/></a>"), Document("free", "<a><b/></a>")])
    application.execute("DELETE FROM document WHERE document_id = 'open'")
    application.execute(INSERT)
    update(installed, patience=5)
    new = "SELECT document_id FROM notification WHERE subscription_id = 'new'"
    assert application.execute(new).fetchall() == [("free",)]
    assert "an open transaction has locked them: 1." in caplog.text
    if commits:
        application.commit()
    else:
        application.rollback()
        assert installation_lags(installed)
        update(installed)
    assert notified(installed) == {"open": ["all", "new"], "free": ["all", "new"]}
    assert not installation_lags(installed)


def test_a_backlog_is_matched_in_one_pass_that_blocks_no_commit(installed: Store, database: str) -> None:
    add_in_sql(database, "new", "/a/b")
    sql(database, *(INSERT.replace("open", name) for name in "123"))
    lock = installed.namespace.lock(Lock.UNMATCHED)
    sql(
        database,
        "CREATE TABLE pass (is_locked boolean)",
        "CREATE FUNCTION note_pass() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN "
        "INSERT INTO public.pass SELECT EXISTS ("
        f"SELECT FROM pg_locks WHERE pid = pg_backend_pid() AND (classid::bigint << 32) + objid::bigint = {lock}"
        "); RETURN NULL; END $$",
        "CREATE TRIGGER note_pass AFTER INSERT ON notification EXECUTE FUNCTION note_pass()",
    )
    update(installed)
    assert notified(installed) == {name: ["all", "new"] for name in "123"}
    with psycopg.connect(database) as connection:
        assert connection.execute("SELECT * FROM pass").fetchall() == [(False,)]


@pytest.mark.parametrize("is_in_sql", [False, True])
def test_a_snapshot_that_lacks_a_change_of_subscriptions_is_refused(
    installed: Store, database: str, application: psycopg.Connection[Any], is_in_sql: bool
) -> None:
    insert(installed, [Document("known paths", "<a><b/></a>")])
    application.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
    application.execute("SELECT 1")
    if is_in_sql:
        add_in_sql(database, "new", "/a/b")
    else:
        installed.register_many([("new", "/a/b")])
    with pytest.raises(psycopg.errors.SerializationFailure):
        application.execute(INSERT)
    application.rollback()
    update(installed)
    application.execute("SELECT 1")
    sql(database, "UPDATE store SET counted_up_to = counted_up_to")  # as the service does
    application.execute(INSERT)
    sql(database, "SET lock_timeout = '5s'", "DELETE FROM subscription WHERE subscription_id = 'all'")
    application.commit()
    assert notified(installed)["open"] == ["all", "new"]


def test_a_registration_does_not_hang_behind_an_open_transaction(
    installed: Store,
    application: psycopg.Connection[Any],
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    monkeypatch.setattr(population, "_CHANGE_PATIENCE", 0.01)
    application.execute(INSERT)
    installed.register_many([("new", "/a/b")])
    assert "until you call sardonyx.relational.update" in caplog.text
    application.commit()
    insert(installed, [Document("later", "<a><b/></a>")])
    update(installed)
    assert notified(installed) == {"open": ["all"], "later": ["all", "new"]}


def test_a_cursor_does_not_pass_a_late_commit(
    installed: Store, application: psycopg.Connection[Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    def page(after: int) -> list[tuple[int, str]]:
        return [(number, each.document_id) for number, each in installed.notifications(after)]

    monkeypatch.setattr("sardonyx.store.log_pages._WAIT_SECONDS", 0)
    insert(installed, [Document("first", "<a/>")])
    application.execute(INSERT)
    application.rollback()
    insert(installed, [Document("after a gap", "<a/>")])
    assert page(0) == [(1, "first"), (3, "after a gap")]
    application.execute(INSERT)
    insert(installed, [Document("fast", "<a/>")])
    assert (page(1), page(3)) == ([(3, "after a gap")], [])
    application.commit()
    assert page(3) == [(4, "open"), (5, "fast")]


def test_a_cursor_on_a_replica_does_not_pass_a_late_commit(
    postgresql_servers: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sardonyx.store.log_pages._WAIT_SECONDS", 0)
    with replicated(postgresql_servers) as pair, Store(pair.url) as store:
        store.register_many([("all", "/a")])
        install(store)
        with store.writing() as fast, store.writing() as slow:
            fast.exec_driver_sql("SELECT pg_current_xact_id()")  # so no snapshot lists the slow transaction
            slow.exec_driver_sql(INSERT)
            fast.exec_driver_sql(INSERT.replace("open", "fast"))
            fast.commit()
            pair.catch_up()
            with Store(pair.url_of(pair.replica)) as replica:
                assert replica.notifications() == []
                slow.rollback()
                insert(store, [Document("later", "<a/>")])
                pair.catch_up()
                assert [each.document_id for _, each in replica.notifications()] == ["fast", "later"]
