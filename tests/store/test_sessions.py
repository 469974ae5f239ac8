"""Connections do not depend on the server's defaults, and writers find the server that accepts writes."""

from contextlib import closing, nullcontext
from datetime import UTC, datetime

import psycopg
import pytest
import sqlalchemy as sa

from sardonyx import Document
from sardonyx.relational import Matcher
from sardonyx.relational.databases import connected
from sardonyx.store import Store, tables
from sardonyx.store.db import engines, failures, sessions
from sardonyx.store.db.database import check_writable
from sardonyx.store.db.failures import failure_of, is_read_only
from sardonyx.store.following import StoreReader, open_served
from sardonyx.store.reference_data.queries import LookupQuery
from sardonyx.store.reference_data.settings import LookupSettings
from sardonyx.store.service.delivery.lock import ServiceLock
from tests.support.servers.pgbouncer import POOL_SIZE, in_all_sessions, pooled
from tests.support.servers.replication import replicated

FIRST, LAST = datetime.min.replace(tzinfo=UTC), datetime.max.replace(tzinfo=UTC)
TIMES = f"SELECT '{FIRST}'::timestamptz, '{LAST}'::timestamptz, current_setting('TimeZone')"


def look_up(url, value):
    with closing(LookupQuery(LookupSettings(query=f"SELECT 'k', {value}", timeout_seconds=60), url)) as query:
        return query.run(["k"])["k"]


@pytest.mark.parametrize("route", [nullcontext, pooled], ids=["direct", "pgbouncer"])
def test_every_kind_of_connection_reads_all_times(store_database, route):
    expected = [(FIRST, LAST, "UTC")]
    with route(store_database) as url, Store(url) as store:
        store.publish([Document(str(time), "<a/>", timestamp=time) for time in (FIRST, LAST)], store.broker())
        for transaction in (store.reading(), store.writing(), store.writing(publishes=True)):
            with transaction as connection:
                assert connection.exec_driver_sql(TIMES).all() == expected
                assert sorted(connection.scalars(sa.select(tables.document.c.timestamp))) == [FIRST, LAST]
        with engines.autocommit(store.engine) as execute:
            assert execute(TIMES) == expected
        with closing(engines.private_connection(store.engine)) as connection:
            assert sessions.execute_alone(connection, TIMES).fetchall() == expected
        with closing(connected(store)) as connection, connection.transaction():
            assert connection.execute(TIMES) == expected
        # The query of a look-up is the user's, and keeps the server's zone and order of day and month.
        assert look_up(url, "'03/02/2026'::timestamptz") == ["2026-02-03T05:00:00+00:00"]
        defaults = in_all_sessions(url, "SELECT current_setting('TimeZone'), current_setting('DateStyle')")
        assert defaults == [("America/New_York", "SQL, DMY")] * POOL_SIZE


@pytest.mark.parametrize("execute", [engines.execute, sa.Connection.exec_driver_sql])
def test_a_read_only_session_is_replaced_with_all_idle_ones(postgresql_store, execute):
    with postgresql_store.writing() as first, postgresql_store.writing() as second:
        for connection in (first, second):
            execute(connection, "SET default_transaction_read_only = on")
    with pytest.raises(sa.exc.DBAPIError) as failure, postgresql_store.writing() as connection:
        execute(connection, "DELETE FROM document")
    assert failure_of(failure.value) == "unavailable"
    for _ in range(2):
        check_writable(postgresql_store, may_retry=False)


def test_only_an_outage_is_waited_for_and_not_for_ever(postgresql_store, monkeypatch):
    def run(*statements):
        remaining = iter(statements)

        def attempt():
            with postgresql_store.writing() as connection:
                return connection.exec_driver_sql(next(remaining)).scalar()

        return failures.OutageWaiter().call(attempt)

    disconnect = "SELECT pg_terminate_backend(pg_backend_pid())"
    monkeypatch.setattr(failures, "_RECONNECT_SECONDS", 0)
    assert run(disconnect, disconnect, "SELECT 7") == 7
    with pytest.raises(sa.exc.DataError):
        run("SELECT 1 / 0", "SELECT 7")
    monkeypatch.setattr(failures, "_OUTAGE_SECONDS", 0)
    with pytest.raises(sa.exc.OperationalError):
        run(disconnect, disconnect, "SELECT 7")


@pytest.mark.usefixtures("server")
def test_writers_follow_a_switchover_and_readers_may_use_the_replica(postgresql_servers, tmp_path):
    with replicated(postgresql_servers) as pair, Store(pair.url) as store, closing(Matcher(store)) as matcher:
        store.register_many([("a", "/a")])
        store.publish([Document("before", "<a/>")], matcher)
        lock = ServiceLock(tmp_path, pair.url)
        try:
            lock.take()
            pair.switch_over()
            assert lock.attempt() is None
        finally:
            lock.release()
        check_writable(store)
        for call in (matcher.update, lambda: matcher.match_batch(["<a/>"])):  # each has its own connection
            with pytest.raises(psycopg.OperationalError):
                call()
        store.publish([Document("after", "<a/>")], matcher)

        pair.catch_up()
        replica = pair.url_of(pair.replica)
        for url in (replica, f"{pair.url}?target_session_attrs=standby"):
            with Store(url) as reader:
                assert [found.document_id for _, found in reader.notifications()] == ["before", "after"]
                with pytest.raises(sa.exc.DBAPIError, match="read-only"):
                    check_writable(reader)
        for url in (replica, f"{pair.url}?schema=sardonyx"):
            with StoreReader(url).opened() as reader, reader:
                assert reader.version == store.version
        with psycopg.connect(replica) as plain, pytest.raises(psycopg.NotSupportedError) as serializable:
            plain.execute("SELECT 1")
        assert is_read_only(serializable.value)
        assert look_up(replica, "pg_is_in_recovery()") == ["true"]
        with pytest.raises(sa.exc.OperationalError, match="name the primary"):
            open_served(replica)
