"""`listen` beside other transactions: it waits only for those that it must, and skips nothing."""

from __future__ import annotations

import json
import random
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack
from datetime import UTC, datetime
from functools import partial
from typing import Any

import psycopg
import pytest

from sardonyx import Broker, Document, Subscription
from sardonyx.errors import SettingsError
from sardonyx.relational import install, listen
from sardonyx.relational.listening import START
from sardonyx.store import Store
from sardonyx.store.horizon import Horizon
from tests.relational.commands import command
from tests.support.databases import empty_database, sql


def insert(name: str) -> str:
    return f"INSERT INTO document (document_id, payload) VALUES ('{name}', '<a/>')"


class Listener:
    """A program that restarts for every read."""

    def __init__(self, store: Store) -> None:
        self.store, self.position = store, START

    def read(self) -> list[str]:
        names = []
        for position, news in listen(self.store, self.position, timeout=0):
            assert position > self.position
            self.position = position
            names.append(news.document_id)
        return names


@pytest.fixture
def listener(postgresql_store: Store, monkeypatch: pytest.MonkeyPatch) -> Listener:
    monkeypatch.setattr("sardonyx.relational.listening._GRACE_SECONDS", 0)
    postgresql_store.register_many([("a", "/a")])
    install(postgresql_store)
    return Listener(postgresql_store)


def test_unrelated_transactions(listener: Listener, server: str, database: str) -> None:
    """One in another database, and one here that only deletes notifications at first."""
    with psycopg.connect(empty_database(server)) as elsewhere, psycopg.connect(database) as here:
        for connection in (elsewhere, here):
            connection.execute("CREATE TABLE report AS SELECT 1")
        here.execute("DELETE FROM notification")
        sql(database, "BEGIN", insert("gap"), "ROLLBACK", insert("first"))
        assert listener.read() == ["first"]
        here.execute(insert("late"))
        here.commit()
        assert listener.read() == ["late"]


def test_the_log_names_who_holds_it_back(listener: Listener, database: str, caplog: pytest.LogCaptureFixture) -> None:
    sql(database, insert("before"))
    with psycopg.connect(database) as slow:
        slow.execute(insert("slow"))
        sql(database, insert("fast"))
        assert listener.read() == ["before"]
        assert f"process {slow.info.backend_pid}" in caplog.text
        slow.rollback()
    assert listener.read() == ["fast"]


def test_two_phase_commit(listener: Listener, database: str) -> None:
    """Without NOTIFY a transaction can be prepared, and is awaited both before and after that."""
    sql(database, insert("before"))
    running = listen(listener.store, timeout=0)
    with psycopg.connect(database, autocommit=True) as slow:
        slow.execute(f"BEGIN; SET LOCAL sardonyx.notify = off; {insert('prepared')}")
        sql(database, insert("fast"))
        assert next(running)[1].document_id == "before"
        slow.execute("PREPARE TRANSACTION 'order'")
    assert (list(running), listener.read()) == ([], ["before"])
    sql(database, "COMMIT PREPARED 'order'")
    assert listener.read() == ["prepared", "fast"]


def test_numbers_that_are_drawn_again(listener: Listener, database: str) -> None:
    """As after restoring an older backup on the same server."""
    sql(database, *map(insert, "abc"))
    assert listener.read() == list("abc")
    sql(database, "DELETE FROM notification WHERE number > 1", "SELECT setval('notification_number_seq', 1)")
    sql(database, *map(insert, "def"))
    assert listener.read() == list("def")


def test_interleaved_transactions(listener: Listener, database: str) -> None:
    """Whatever the order of their starts, inserts, commits and rollbacks, all that is committed comes once."""
    pick, heard = random.Random(1), []
    with ExitStack() as stack:
        sessions = [stack.enter_context(psycopg.connect(database, autocommit=True)) for _ in range(3)]
        for step in range(300):
            statements = [
                "BEGIN; SELECT pg_current_xact_id()",
                insert(str(step)),
                f"BEGIN; SAVEPOINT s; {insert(str(step))}; {pick.choice(['RELEASE', 'ROLLBACK TO'])} s",
                "COMMIT",
                "ROLLBACK",
            ]
            pick.choice(sessions).execute(pick.choice(statements))
            if step % 4 == 0:
                heard += listener.read()
    assert len(heard) > 20
    committed = sql(database, "SELECT document_id FROM notification ORDER BY number")
    assert heard + listener.read() == [name for (name,) in committed]


def test_a_sequence_that_the_table_does_not_own(listener: Listener, database: str) -> None:
    """As after rebuilding the table with CREATE TABLE ... LIKE, to partition it."""
    sql(database, "ALTER SEQUENCE notification_number_seq OWNED BY NONE")
    with psycopg.connect(database) as slow:
        slow.execute(insert("slow"))
        sql(database, insert("fast"))
        heard = listener.read()
    assert heard + listener.read() == ["slow", "fast"]


@pytest.mark.private_server  # the order of transactions waits for those of all databases
def test_a_sequence_with_a_cache(listener: Listener, database: str) -> None:
    """Each session draws from its own range, so only the order of transactions is safe."""
    sql(database, insert("a"))
    assert listener.read() == ["a"]
    sql(database, "ALTER SEQUENCE notification_number_seq CACHE 20")
    running = (news.document_id for _, news in listen(listener.store, timeout=60))
    with psycopg.connect(database, autocommit=True) as early:
        early.execute(insert("b"))
        sql(database, insert("c"))
        assert [next(running) for _ in range(3)] == list("abc")
        early.execute(insert("d"))
    assert next(running, None) == "d"
    with pytest.raises(SettingsError, match="notification_number_seq CACHE 1"):
        listener.read()


def test_overlapping_reads_of_the_horizon(listener: Listener, database: str) -> None:
    """The thread of a cancelled request runs on; its outdated list of writers must not close a newer gap."""
    horizon, execute = Horizon(listener.store.namespace), partial(sql, database)
    with psycopg.connect(database) as slow, ThreadPoolExecutor(1) as pool:

        def leave_gap(name: str) -> None:
            slow.execute(insert(f"slow {name}"))
            execute(insert(f"fast {name}"))

        def overtaken(statement: str) -> list[Any]:
            rows = execute(statement)
            if not rows:
                leave_gap("b")
                wait([pool.submit(horizon.advance, execute)], timeout=1)
            return rows

        leave_gap("a")
        assert horizon.advance(execute) == 0
        slow.commit()
        assert horizon.advance(overtaken) == 2


def test_the_command_prints_the_fields_of_joins(database: str) -> None:
    subscriptions = [
        Subscription("unshipped", "/order NOT FOLLOWED BY{1 us TO 1 h} /ship PUBLISH lost", "xscl"),
        Subscription("reader", "/result", stream="lost"),
        Subscription("plain", "/order"),
    ]
    broker, start = Broker(), datetime(2026, 5, 1, tzinfo=UTC)
    broker.register_many(subscriptions)
    with Store(database) as store:
        store.register_many(subscriptions)
        store.publish([Document(name, f"<{name}/>", timestamp=start) for name in ("order", "ship")], broker)
        store.advance(start.replace(hour=2), broker)
        install(store)
    lines = map(json.loads, command("listen", database, "--timeout", 0).splitlines())
    assert {line["subscription_id"]: tuple(map(line.get, ("kind", "due", "uncertainty"))) for line in lines} == {
        "unshipped": ("absence", "2026-05-01T01:00:00+00:00", "tie"),
        "reader": (None, None, "tie"),
        "plain": (None, None, None),
    }
