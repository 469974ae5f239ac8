"""No checkpoint of ours can meet a reset of SQLite's WAL, and the WAL stays bounded without automatic ones."""

import sqlite3
from contextlib import closing

import pytest
import sqlalchemy as sa

from sardonyx import Document
from sardonyx.relational.databases import connected
from sardonyx.store import Store
from sardonyx.store.db import wal

LIMIT = 400_000


def publish(store, name, size=50_000):
    store.publish([Document(name, f"<a>{'x' * size}</a>")], store.broker())


@pytest.fixture
def path(tmp_path, monkeypatch):
    monkeypatch.setattr(wal, "_LIMIT_BYTES", LIMIT)
    return tmp_path / "store.db"


def overtake(path):
    """As another process: commit, and try to reset the WAL or copy that commit. Returns whether SQLite allowed it.

    It takes both to corrupt the file: a reset after the checkpoint has read the header, and a checkpoint that goes on
    to copy. A reader that prevents one of them makes this attempt fail.
    """
    with closing(sqlite3.connect(path, timeout=0, isolation_level=None)) as other:
        other.execute("UPDATE store SET deleted_up_to = deleted_up_to + 1")
        return other.execute("PRAGMA wal_checkpoint(RESTART)").fetchone()[0] == 0


def write_relational(store):
    with closing(connected(store)) as connection, connection.transaction(writes=True):
        connection.execute(f"CREATE TABLE filler AS SELECT zeroblob({2 * LIMIT})")


def tidy_relational(store):
    with closing(connected(store)) as connection:
        connection.tidy()


@pytest.mark.parametrize(
    "work",
    [Store.checkpoint, lambda store: publish(store, "large", 2 * LIMIT), write_relational, tidy_relational],
    ids=["explicit", "after a commit", "after a relational commit", "relational"],
)
def test_no_other_connection_overtakes_a_checkpoint(path, work):
    overtaken, automatic = [], []

    def trace(statement):
        if "wal_checkpoint" in statement:
            overtaken.append(overtake(path))

    with Store(path) as store:
        store.engine.dispose()

        @sa.event.listens_for(store.engine, "connect")
        def watch(connection, _record):
            automatic.extend(connection.execute("PRAGMA wal_autocheckpoint").fetchone())
            connection.set_trace_callback(trace)

        publish(store, "first")
        work(store)
        assert (set(overtaken), set(automatic)) == ({False}, {0})
        assert overtake(path), "the reader ends with the checkpoint"


@pytest.mark.parametrize("is_linked", [False, True])
def test_the_wal_stays_bounded_and_shrinks_again(path, is_linked):
    given = path.with_name("link.db") if is_linked else path
    if is_linked:
        given.symlink_to(path)
    log, sizes = path.with_name("store.db-wal"), []
    with Store(given) as store:
        for number in range(40):
            publish(store, f"d{number}")
            sizes.append(log.stat().st_size)
        assert LIMIT < max(sizes) < 2 * LIMIT
        publish(store, "huge", 20_000_000)
        publish(store, "next")
        assert log.stat().st_size == LIMIT
        with store.reading() as connection:
            assert connection.exec_driver_sql("SELECT count(*) FROM document").scalar() == 42
            assert connection.exec_driver_sql("PRAGMA integrity_check").scalar() == "ok"


def test_a_failing_checkpoint_does_not_fail_its_commit(path, monkeypatch, caplog):
    def fail(_engine):
        raise sqlite3.OperationalError("disk I/O error")

    monkeypatch.setattr(wal, "checkpoint", fail)
    with Store(path) as store:
        publish(store, "large", 2 * LIMIT)
        with store.reading() as connection:
            assert connection.exec_driver_sql("SELECT document_id FROM document").scalar() == "large"
    assert "its checkpoint failed: disk I/O error" in caplog.text
