"""Retention needs little room, and runs at the start and when room is short."""

import asyncio
import shutil
import subprocess
import sys
from datetime import UTC, datetime, timedelta

import pytest
import sqlalchemy as sa

from sardonyx import Document, Subscription
from sardonyx.store import Store, tables
from sardonyx.store.service.maintenance import batches, retention
from tests.service.clock import SimulatedClock
from tests.service.conftest import make, soon

LARGE = f"<a>{'x' * 100_000}</a>"


@pytest.mark.parametrize("kind", ["documents", "results", "dead letters", "one document"])
def test_the_write_ahead_log_stays_small(tmp_path, monkeypatch, kind):
    monkeypatch.setattr(batches, "_BATCH_BYTES", 500_000)
    table = {"results": tables.notification, "dead letters": tables.dead_letter}.get(kind, tables.document)
    document = {"stream": "s", "payload": LARGE.encode()}
    row = {
        "documents": document,
        "results": {"document": 1, "subscription_id": "s", "result": LARGE},
        "dead letters": document | {"kind": "source", "message": ""},
        "one document": document | {"payload": LARGE.encode() * 60},
    }[kind]
    with Store(tmp_path / "store.db") as store:
        store.publish([Document("small", "<a/>", "s")], store.broker())
        with store.writing() as connection:
            names = range(1 if kind == "one document" else 60)
            connection.execute(sa.insert(table), [row | {"document_id": str(name)} for name in names])
    with Store(tmp_path / "store.db") as store:
        sa.event.listen(store.engine, "checkout", lambda it, *_: it.execute("PRAGMA secure_delete = ON").close())
        later = datetime.now(UTC) + timedelta(days=40)
        retention.delete_old(store, {"s": 1}, later, {}, is_disk_full=kind == "one document")
        assert (tmp_path / "store.db-wal").stat().st_size < 1_000_000
        with store.reading() as connection:
            assert not connection.execute(sa.select(table)).all()


@pytest.mark.parametrize("dialect", ["sqlite", "postgresql"])
def test_a_start_spares_what_readers_may_poll_until_room_is_short(tmp_path, monkeypatch, request, dialect):
    store = request.getfixturevalue("store_database") if dialect == "postgresql" else None

    async def test():
        service = make(tmp_path, clock := SimulatedClock(), store=store, streams={"s": {"keep_days": 1}})
        service.register(Subscription("a", "/a"))
        await service.publish_many([Document(name, f"<{name}/>", "s") for name in "ab"])
        clock.move(timedelta(days=2))
        await service.start()
        try:
            await soon(lambda: len(service.documents()) < 2)
            assert [each.document_id for each in service.documents()] == ["a"]
            monkeypatch.setattr(service.stages.publishing, "free_bytes", lambda: 1000)
            await soon(lambda: not service.documents())
        finally:
            await service.close()

    asyncio.run(test())


def test_a_start_deletes_only_what_had_expired_by_then(tmp_path):
    async def test():
        service = make(tmp_path, clock := SimulatedClock(), streams={"s": {"keep_days": 1}, "t": {"keep_days": 3}})
        await service.publish_many([Document(stream, "<a/>", stream) for stream in "st"])
        clock.move(timedelta(days=2))
        await service.start()
        try:
            clock.move(timedelta(days=2))
            await soon(lambda: len(service.documents()) < 2 and not service._maintenance._deleting.locked())
            assert [each.document_id for each in service.documents()] == ["t"]
        finally:
            await service.close()

    asyncio.run(test())


@pytest.mark.soak
@pytest.mark.parametrize("left_bytes", [0, 50 * 2**20])
def test_a_full_file_system_recovers(tmp_path, repository, left_bytes):
    mounted = ["unshare", "-Urm", "sh", "-c", 'mount -t tmpfs -o size=260m tmpfs "$0" && exec "$@"', tmp_path]
    if not shutil.which("unshare") or subprocess.run([*mounted, "true"], check=False).returncode:
        pytest.skip("a private file system needs user namespaces")
    driver = [sys.executable, "-m", "tests.support.drivers.full_disk", tmp_path, str(left_bytes)]
    subprocess.run([*mounted, *driver], cwd=repository, check=True)
