"""A connection that is in use when its pool is given up is closed as soon as it is returned."""

import threading
from concurrent.futures import Future
from contextlib import closing

import pytest
import sqlalchemy as sa

from sardonyx.errors import LookupFailedError
from sardonyx.store import Store
from sardonyx.store.db import engines
from sardonyx.store.reference_data.queries import LookupQuery
from sardonyx.store.reference_data.settings import LookupSettings
from tests.support.databases import sql


def lose_a_connection(store, database):
    with store.engine.connect() as connection:
        process = connection.connection.driver_connection.info.backend_pid
        assert sql(database, f"SELECT pg_terminate_backend({process}, 60000)") == [(True,)]
        with pytest.raises(sa.exc.OperationalError):
            engines.execute(connection, "SELECT 1")


def driver_after_use(store):
    with store.reading() as connection:
        return connection.connection.driver_connection


def test_after_another_connection_was_lost(database):
    with Store(database) as store:
        with store.reading() as connection:
            driver = connection.connection.driver_connection
            lose_a_connection(store, database)
            assert connection.exec_driver_sql("SELECT 7").scalar() == 7
        assert driver.closed
        later = driver_after_use(store)
        assert not later.closed
    assert later.closed


def test_a_closed_store_keeps_no_connection_even_after_it_lost_one(database):
    store = Store(database)
    store.close()
    assert driver_after_use(store).closed
    lose_a_connection(store, database)
    assert driver_after_use(store).closed


def test_after_a_look_up_that_timed_out_was_closed(database, monkeypatch):
    settings = LookupSettings(query="SELECT id, total FROM invoice", timeout_seconds=60)
    drivers, is_stalled, resume = [], threading.Event(), threading.Event()

    class OverdueOnceStalled(Future):
        def result(self, timeout=None):
            assert is_stalled.wait(timeout)
            return super().result(0)

    def stall(driver, *_):
        drivers.append((driver, threading.current_thread()))
        is_stalled.set()
        resume.wait(60)

    monkeypatch.setattr("sardonyx.store.reference_data.queries.Future", OverdueOnceStalled)
    with closing(LookupQuery(settings, database)) as query:
        sa.event.listen(query._engine, "checkout", stall)
        with pytest.raises(LookupFailedError, match="no response from the database"):
            query.run(["1"])
    resume.set()
    ((driver, thread),) = drivers
    thread.join()
    assert driver.closed


def test_the_pool_writes_nothing_to_our_log(tmp_path, caplog):
    with caplog.at_level("DEBUG", "sardonyx"), Store(tmp_path / "store.db") as store:
        driver_after_use(store)
    assert [each.message for each in caplog.records if "pool" in each.name.lower()] == []
