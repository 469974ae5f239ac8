"""A process that has lost its lock writes nothing after another has taken over."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, nullcontext

import pytest
import sqlalchemy as sa

from sardonyx import Document, Subscription
from sardonyx.errors import SettingsError
from sardonyx.service.problems import problem_of
from sardonyx.store import Store
from sardonyx.store.db.fence import DisplacedError
from sardonyx.store.service.delivery.claim import Claim
from tests.service.conftest import client_of, make, soon
from tests.service.standby.node import end_lock_session, holders
from tests.support.databases import ADVISORY_WAITS, sql
from tests.support.servers.pgbouncer import pooled

INSERT = "INSERT INTO document (document_id, payload) VALUES ('{}', '<a/>')"


@pytest.fixture(params=["direct", "pgbouncer"])
def url(request, database):
    # This default would hide a takeover from a transaction that waits for it.
    strict = f"{database}&options=-cdefault_transaction_isolation%3Dserializable"
    with pooled(database) if request.param == "pgbouncer" else nullcontext(strict) as url:
        yield url


@pytest.fixture
def no_heartbeat(monkeypatch):
    monkeypatch.setattr("sardonyx.store.service.delivery.lock.HEARTBEAT_SECONDS", 3600)


@pytest.fixture
def claimed(url, tmp_path):
    """A function that claims the store once more, from a new folder."""
    made = []

    def claim():
        folder = tmp_path / str(len(made))
        folder.mkdir()
        store = Store(url)
        made.append((store, Claim(store, folder)))
        return made[-1]

    yield claim
    for store, claim in made:
        claim.release()
        store.close()


def write(store, name):
    with store.writing() as connection:
        connection.exec_driver_sql(INSERT.format(name))


def documents(database):
    return [name for (name,) in sql(database, "SELECT document_id FROM document ORDER BY number")]


def waiters(database):
    return len(sql(database, ADVISORY_WAITS))


@pytest.mark.usefixtures("no_heartbeat")
def test_a_takeover_waits_for_open_writes_and_refuses_later_ones(database, url, claimed, monkeypatch):
    monkeypatch.setattr("sardonyx.store.db.fence._DRAIN_TIMEOUT", "60s")
    old, claim = claimed()
    end_lock_session(database)
    with ThreadPoolExecutor() as threads:
        with old.writing() as connection:
            connection.exec_driver_sql(INSERT.format("open"))
            takeover = threads.submit(claimed)
            asyncio.run(soon(lambda: waiters(database) == 1))
            late = threads.submit(write, old, "late")
            asyncio.run(soon(lambda: waiters(database) == 2))
        new, _ = takeover.result()
        assert isinstance(late.exception(), DisplacedError)
    assert claim.is_lost
    write(new, "new")
    # Programs that claim nothing are not fenced.
    with Store(url) as other:
        other.publish([Document("library", "<a/>")], other.broker())
    sql(url, INSERT.format("sql"))
    assert documents(database) == ["open", "new", "library", "sql"]


@pytest.mark.usefixtures("no_heartbeat")
def test_a_frozen_process_loses_its_lock_and_its_open_write(database, claimed, monkeypatch):
    monkeypatch.setattr("sardonyx.store.db.fence._DRAIN_TIMEOUT", "100ms")
    monkeypatch.setattr("sardonyx.store.service.delivery.lock._LEASE_SECONDS", 0.5)
    old, claim = claimed()
    with closing(old.engine.connect()) as connection:
        connection.exec_driver_sql(INSERT.format("frozen"))
        monkeypatch.setattr("sardonyx.store.service.delivery.lock._LEASE_SECONDS", 60)
        new, _ = claimed()
        with pytest.raises(sa.exc.DBAPIError):
            connection.commit()
    write(new, "new")
    assert (documents(database), claim.holds()) == (["new"], False)


def test_a_lock_that_nobody_took_is_regained(database, claimed, monkeypatch):
    monkeypatch.setattr("sardonyx.store.service.delivery.lock.HEARTBEAT_SECONDS", 0.05)
    store, claim = claimed()
    end_lock_session(database)
    write(store, "meanwhile")
    asyncio.run(soon(lambda: holders(database)))
    assert claim.holds()


@pytest.mark.usefixtures("no_heartbeat")
def test_a_service_stays_displaced_after_its_successor_has_ended(database, tmp_path):
    """The lock is free again, but its memory is stale."""
    inbox = tmp_path / "inbox"
    inbox.mkdir()
    old = make(tmp_path / "old", store=database, streams={"files": {"sources": [{"folder": str(inbox)}]}})
    old.claim()
    end_lock_session(database)
    new = make(tmp_path / "new", store=database)
    new.claim()
    asyncio.run(new.close())
    with pytest.raises(SettingsError, match="another process serves") as refused:
        asyncio.run(old.publish(Document("stale", "<a/>")))
    assert problem_of(refused.value).status_code == 503
    with pytest.raises(DisplacedError):
        old.register(Subscription("a", "/a"))

    async def readers():
        return [task for task in asyncio.all_tasks() if task.get_coro().__qualname__ == "_follow"]

    with client_of(old) as client:
        assert [client.get(path).status_code for path in ("/healthz", "/readyz", "/v1/keys")] == [200, 503, 503]
        asyncio.run(soon(lambda: old.stood_down.is_set() and not client.portal.call(readers)))
        assert holders(database) == []
    assert documents(database) == []
