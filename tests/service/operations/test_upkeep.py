"""What the service does by itself: it tells of silence, keeps up with other processes, and makes backups."""

from __future__ import annotations

import asyncio
import os
import shutil
from collections.abc import Sequence
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from click.testing import CliRunner

from sardonyx import Document, Subscription
from sardonyx.cli import main
from sardonyx.errors import SettingsError
from sardonyx.service import Service, ServiceSettings
from sardonyx.service.operations.backup import backup, restore
from sardonyx.store import Delivery, Store, tables
from sardonyx.store.service.maintenance import counting
from sardonyx.store.service.maintenance.counting import count_matches
from tests.service.clock import SimulatedClock
from tests.service.conftest import Open


def told(service: Service, name: str) -> list[str]:
    """The kinds of the notices that a subscription got."""
    numbers = [each.document for each in service.notifications(subscription_id=name) if each.stream == "notices"]
    payloads = [(found.payload or b"") for number in numbers if (found := service.document(number or 0)) is not None]
    return [payload.decode().split('"')[1] for payload in payloads]


def test_silence_is_told_once(opened: Open) -> None:
    """Of a subscription that expects documents, and of one that used to match; not of those that never did."""

    async def run() -> None:
        clock = SimulatedClock()
        async with opened(clock) as service:
            service.register(Subscription("expects", "/b"), Delivery(expect_every_seconds=3600))
            service.register(Subscription("used-to", "/a"))
            service.register(Subscription("never", "/c"))
            await service.publish_many([Document(str(number), "<a/>") for number in range(10)])
            await service.log.catch_up()
            await service.watch(learnt=True)
            known = service.subscription("used-to")
            assert known is not None
            assert known.match_count == 10
            assert told(service, "expects") == told(service, "used-to") == []
            for _ in range(3):
                clock.move(timedelta(days=2))
                await service.watch(learnt=True)
                await service.log.catch_up()
            assert told(service, "expects") == told(service, "used-to") == ["subscription-silent"]
            assert told(service, "never") == []
            await service.publish(Document("again", "<a/>"))
            await service.log.catch_up()
            assert count_matches(service.store, service.log.end)
            known = service.subscription("used-to")
            assert known is not None
            assert (known.match_count, known.silence_told_at) == (11, None)

    asyncio.run(run())


def test_an_interrupted_count_goes_on(opened: Open, monkeypatch: pytest.MonkeyPatch) -> None:
    """No match is counted twice, and none is left out."""
    monkeypatch.setattr("sardonyx.store.service.maintenance.counting._WRITTEN_AT_A_TIME", 1)
    add = counting._add

    def interrupted(store: Store, rows: Sequence[sa.Row[Any]]) -> None:
        if rows[0][0] == 2:
            raise InterruptedError
        add(store, rows)

    async def run() -> None:
        async with opened() as service:
            for name in ("first", "second", "third"):
                service.register(Subscription(name, "/a"))
            await service.publish_many([Document(str(number), "<a/>") for number in range(3)])
            await service.log.catch_up()
            with monkeypatch.context() as patched:
                patched.setattr("sardonyx.store.service.maintenance.counting._add", interrupted)
                with pytest.raises(InterruptedError):
                    count_matches(service.store, service.log.end)
            assert [each.match_count for each in service.subscriptions()] == [3, 0, 0]
            await service.publish(Document("last", "<a/>"))
            await service.log.catch_up()
            while count_matches(service.store, service.log.end):
                pass
            assert [each.match_count for each in service.subscriptions()] == [4, 4, 4]

    asyncio.run(run())


def test_counts_take_turns(opened: Open, monkeypatch: pytest.MonkeyPatch) -> None:
    """A count that begins while another one goes on adds nothing twice."""
    monkeypatch.setattr("sardonyx.store.service.maintenance.counting._WRITTEN_AT_A_TIME", 1)

    async def run() -> None:
        async with opened() as service:
            service.register_many([(str(number), "/a") for number in range(20)])
            await service.publish(Document("1", "<a/>"))
            await service.log.catch_up()
            await asyncio.gather(*(service.watch(learnt=True) for _ in range(3)))
            assert {each.match_count for each in service.subscriptions()} == {1}
            # Another process took over, and counts.
            monkeypatch.setattr(type(service.stages), "is_displaced", True)
            await service.publish(Document("2", "<a/>"))
            await service.log.catch_up()
            await service.watch(learnt=True)
            assert {each.match_count for each in service.subscriptions()} == {1}

    asyncio.run(run())


def test_silence_knows_what_is_not_counted(opened: Open, monkeypatch: pytest.MonkeyPatch) -> None:
    """While many documents match, counts come later; nobody is told of a silence meanwhile."""
    monkeypatch.setattr("sardonyx.store.service.maintenance.counting._FEW", 0)

    async def run() -> None:
        clock = SimulatedClock()
        async with opened(clock) as service:
            service.register(Subscription("expects", "/a"), Delivery(expect_every_seconds=3600))
            await service.publish(Document("1", "<a/>"))
            await service.log.catch_up()
            clock.move(timedelta(days=2))
            await service.watch()
            assert [each.match_count for each in service.subscriptions()] == [0]
            assert told(service, "expects") == []
            await service.watch(learnt=True)
            assert [each.match_count for each in service.subscriptions()] == [1]
            assert told(service, "expects") == ["subscription-silent"]

    asyncio.run(run())


def test_other_processes_change_subscriptions(opened: Open) -> None:
    """What is registered in the store by others counts soon."""

    async def run() -> None:
        async with opened() as service:
            with Store(service.settings.store_url) as other:
                other.register_many([("a", "/a")])
                other.publish([Document("0", "<a/>")], other.broker())
            async with asyncio.timeout(60):
                while len(service.broker) < 1:
                    await asyncio.sleep(0.05)
            assert (await service.publish(Document("1", "<a/>"))).subscriptions == ("a",)
            follower = service.log.follow(subscription_id="a")
            found = [entry.notification.document_id for _ in range(2) for entry in await follower.take(1)]
            assert found == ["0", "1"]

    asyncio.run(run())


def test_one_process_delivers(opened: Open, monkeypatch: pytest.MonkeyPatch) -> None:
    """A second one on the same folder is refused."""
    monkeypatch.setattr("sardonyx.store.service.delivery.lock._PATIENCE_SECONDS", 0.1)

    async def run() -> None:
        async with opened():
            with pytest.raises(SettingsError, match="another process serves"):
                async with opened():
                    pass

    asyncio.run(run())


def test_backup_and_restore(tmp_path: Path) -> None:
    """While the service runs; the copy has all that was answered, and overwrites nothing."""
    data, copy = tmp_path / "data", tmp_path / "monday.db"

    def call(*arguments: object) -> tuple[int, str]:
        done = CliRunner().invoke(main, [str(argument) for argument in arguments])
        return done.exit_code, done.output

    async def run() -> None:
        service = Service(ServiceSettings(data=data))
        service.register(Subscription("a", "/a"))
        await service.publish(Document("1", "<a/>"))
        assert (await asyncio.to_thread(call, "backup", copy, "--data", data))[0] == 0
        service.register(Subscription("b", "/a"))
        await service.close()
        assert call("backup", copy, "--data", data)[0] == 2
        assert "--config" in call("backup", tmp_path / "other.db", "--data", tmp_path / "elsewhere")[1]
        assert call("restore", copy, "--data", data)[0] == 2
        assert call("restore", copy, "--data", tmp_path / "new")[0] == 0
        again = Service(ServiceSettings(data=tmp_path / "new"))
        assert (await again.publish(Document("1", "<a/>"))).is_duplicate
        assert (await again.publish(Document("2", "<a/>"))).subscriptions == ("a",)
        await again.close()

    asyncio.run(run())


def test_a_restored_backup_of_a_running_service_reports_no_interruption(tmp_path: Path) -> None:
    async def run() -> None:
        copy, restored = tmp_path / "monday.db", ServiceSettings(data=tmp_path / "new")
        service = Service(settings := ServiceSettings(data=tmp_path / "data"))
        await service.report_conditions()
        await asyncio.to_thread(backup, settings, copy)
        await service.close()
        restore(restored, copy)
        again = Service(restored)
        await again.report_conditions()
        assert again.stages.publishing.conditions.all() == {}
        await again.close()

    asyncio.run(run())


def test_a_crash_and_a_restore(tmp_path: Path) -> None:
    """The former store loses nothing, the new one has what joins knew, and readers of later numbers miss nothing."""

    async def run() -> None:
        settings = ServiceSettings(data=tmp_path / "data")
        copy = tmp_path / "monday.db"
        service = Service(settings)
        service.register(
            Subscription("shipped", "//order->o[sku->a] FOLLOWED BY{a = b, 1 h} //ship->s[sku->b]", "xscl")
        )
        await service.publish(Document("o1", "<order><sku>A</sku></order>", "s"))
        await asyncio.to_thread(backup, settings, copy)
        await service.publish(Document("o2", "<order><sku>B</sku></order>", "s"))
        # It is left as it is, as if it had been killed.
        store = settings.data / "sardonyx.db"
        assert {path.stat().st_mode & 0o077 for path in (store, copy)} == {0}
        former = tmp_path / "former"
        former.mkdir()
        for name in ("sardonyx.db", "sardonyx.db-wal", "sardonyx.db-shm"):
            with pytest.raises(SettingsError, match=f"{name}.*: there is a store already"):
                restore(settings, copy)
            os.rename(settings.data / name, former / name)
        restore(settings, copy)
        with Store(former / "sardonyx.db") as moved, moved.reading() as connection:
            assert connection.scalar(sa.select(sa.func.count()).select_from(tables.document)) == 2
        shutil.rmtree(settings.data / "joins")
        again = Service(settings)
        shipped = await again.publish(Document("s1", "<ship><sku>A</sku></ship>", "s"))
        assert shipped.subscriptions == ("shipped",)
        await again.close()

    asyncio.run(run())


def test_what_is_deleted(opened: Open) -> None:
    """Not what still waits for its notifications; and documents that a wrong clock dated hold up nothing."""

    async def run() -> None:
        clock = SimulatedClock()
        async with opened(clock, streams={"s": {"keep_days": 1}}) as service:
            await service.publish_many([Document(name, "<a/>", "s") for name in ("future", "old")])
            service.register(Subscription("weekly", "/a"), delay=timedelta(days=7))
            await service.publish(Document("waits", "<a/>", "s"))
            with service.store.writing() as connection:
                future = sa.update(tables.document).where(tables.document.c.document_id == "future")
                connection.execute(future.values(received_at=clock.now() + timedelta(days=3650)))
            clock.move(timedelta(days=2))
            await service.tidy()
            assert [each.document_id for each in service.documents(stream="s")] == ["waits", "future"]

    asyncio.run(run())


def test_a_notice_that_very_many_get(opened: Open, monkeypatch: pytest.MonkeyPatch) -> None:
    """The subscription that it is about gets it once, even if it asks for it like all others."""
    monkeypatch.setattr("sardonyx.store.notifications.MANY", 1)

    async def run() -> None:
        clock = SimulatedClock()
        async with opened(clock) as service:
            service.register(Subscription("expects", "/notice"), Delivery(expect_every_seconds=3600))
            service.register(Subscription("other", "/notice"))
            clock.move(timedelta(days=2))
            await service.watch()
            await service.write_batches()
            assert told(service, "expects") == told(service, "other") == ["subscription-silent"]

    asyncio.run(run())
