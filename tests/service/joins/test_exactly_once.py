"""Joins in the service: they meet each document once, whatever happens in between."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from sardonyx import Document, Subscription
from sardonyx.errors import CycleError
from sardonyx.store import publishing
from tests.service.conftest import make
from tests.service.orders import SHIPPED, order, ship


def test_a_crash_forgets_no_document(tmp_path: Path) -> None:
    """What came before the process ended joins with what comes after."""

    async def run() -> None:
        first = make(tmp_path)
        await first.publish(order("too-early", "A"))
        first.register(Subscription("shipped", SHIPPED, "xscl"))
        await first.publish(order("o1", "A"))
        await first.publish(order("o2", "B"))
        # It is left as it is, as if it had been killed.
        second = make(tmp_path)
        assert (await second.publish(ship("s1", "A"))).subscriptions == ("shipped",)
        await second.close()
        third = make(tmp_path)
        assert (await third.publish(ship("s2", "B"))).subscriptions == ("shipped",)
        assert (await third.publish(ship("s3", "C"))).subscriptions == ()
        assert len(third.notifications()) == 2
        await third.close()
        await first.close()

    asyncio.run(run())


def test_the_last_block_may_have_come_first(tmp_path: Path) -> None:
    """The document that completes the join is answered with it."""

    async def run() -> None:
        service = make(tmp_path)
        service.register(Subscription("both", "//order->o[sku->a] JOIN{a = b, 1 h} //ship->s[sku->b]", "xscl"))
        assert (await service.publish(ship("s1", "A"))).subscriptions == ()
        assert (await service.publish(order("o1", "A"))).subscriptions == ("both",)
        await service.close()

    asyncio.run(run())


@pytest.mark.parametrize("rule", [None, "with_stream"])
def test_a_notification_does_not_depend_on_the_order_of_arrival(tmp_path: Path, rule: str | None) -> None:
    now = datetime.now(UTC)
    ordered = replace(order("o1", "A"), stream="shop", timestamp=now - timedelta(seconds=1))
    shipped = replace(ship("s1", "A"), stream="depot", timestamp=now)

    async def notified(folder: Path, *documents: Document) -> tuple[object, ...]:
        folder.mkdir()
        service = make(folder, broker={"notification_ids": rule, "joins": {"lateness": 60}})
        service.register(Subscription("shipped", SHIPPED, "xscl"))
        numbers = {document.document_id: (await service.publish(document)).number for document in documents}
        (found,) = service.notifications()
        in_store = service.store.notifications()
        await service.close()
        assert (found.document, found.stream) == (numbers["s1"], "depot")
        return replace(found, document=None, notified_at=now), in_store

    in_order = asyncio.run(notified(tmp_path / "in-order", ordered, shipped))
    assert asyncio.run(notified(tmp_path / "reordered", shipped, ordered)) == in_order


def test_joins_in_a_circle(tmp_path: Path) -> None:
    """The one that closes it is refused, alone and among many; the others stay."""

    async def run() -> None:
        service = make(tmp_path)
        one, two = (
            f"{read}//a->x FOLLOWED BY{{x = y, 1 h}} {read}//b->y PUBLISH {write}" for read, write in ("ST", "TS")
        )
        service.register(Subscription("one", one, "xscl"))
        with pytest.raises(CycleError):
            service.register(Subscription("two", two, "xscl"))
        service.register(Subscription("two", "/b"))
        with pytest.raises(CycleError):
            service.register(Subscription("two", two, "xscl"))
        assert (await service.publish(Document("1", "<b/>"))).subscriptions == ("two",)
        service.unregister("two")
        report = service.register_many([Subscription("two", two, "xscl"), Subscription("a", "/a")])
        assert (report.registered, [letter.kind for letter in report.refused]) == (1, ["cycle"])
        assert sorted(service.broker) == ["a", "one"]
        assert len(service.store) == 2
        # Another process knows no circle; what it registered is not for this one to remove.
        service.store.register_many([Subscription("two", two, "xscl")])
        assert service.register_many([Subscription("b", "/b")]).refused == ()
        assert len(service.store) == 4
        await service.close()

    asyncio.run(run())


def test_a_document_that_was_not_written_comes_again(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Joins do not take it for a repetition."""

    def fail(*_: object) -> None:
        raise OSError("the disk is full")

    async def run() -> None:
        service = make(tmp_path)
        service.register(Subscription("shipped", SHIPPED, "xscl"))
        await service.publish(order("o1", "A"))
        with monkeypatch.context() as broken:
            broken.setattr(publishing, "let_wait", fail)
            with pytest.raises(OSError, match="the disk is full"):
                await service.publish(ship("s1", "A"))
        assert (await service.publish(ship("s1", "A"))).subscriptions == ("shipped",)
        await service.close()

    asyncio.run(run())


def test_the_database_was_away(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Joins forget a document that could not be written, if not at once, then before the next one."""

    async def run() -> None:
        service = make(tmp_path)
        service.register(Subscription("shipped", SHIPPED, "xscl"))
        with monkeypatch.context() as broken:
            broken.setattr(publishing, "let_wait", lambda *_: 1 / 0)
            broken.setattr(service.store, "reading", lambda: 1 / 0)
            with pytest.raises(ZeroDivisionError):
                await service.publish(order("o1", "A"))
        assert (await service.publish(ship("s1", "A"))).subscriptions == ()
        await service.close()

    asyncio.run(run())


def test_a_state_of_a_former_store(tmp_path: Path) -> None:
    """It is removed with the first join, before the numbers of documents reach it."""
    service = make(tmp_path)
    folder = tmp_path / "data" / "joins"
    folder.mkdir(exist_ok=True)
    (folder / f"{service.store.identity}-3.state").write_bytes(b"")
    service.register(Subscription("shipped", SHIPPED, "xscl"))
    assert [path.name for path in folder.iterdir()] == [f"{service.store.identity}-0.state"]
    asyncio.run(service.close())


def test_an_older_state_under_the_newest_name_is_rebuilt(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async def run() -> None:
        first = make(tmp_path)
        first.register(Subscription("shipped", SHIPPED, "xscl"))
        folder = tmp_path / "data" / "joins"
        (older,) = (path.read_bytes() for path in folder.glob("*.state"))
        await first.publish(order("o1", "A"))
        await first.close()
        (newest,) = folder.glob("*-1.state")
        newest.write_bytes(older)
        second = make(tmp_path)
        assert (await second.publish(ship("s1", "A"))).subscriptions == ("shipped",)
        await second.close()

    asyncio.run(run())
    assert "-0.state', which covers other documents" in caplog.text


def test_documents_of_one_request_follow_each_other(tmp_path: Path) -> None:
    """Their times of arrival rise strictly."""
    service = make(tmp_path)
    service.register(Subscription("shipped", SHIPPED, "xscl"))
    documents = [replace(each, timestamp=None) for each in (ship("s0", "A"), order("o1", "A"), ship("s1", "A"))]
    assert [each.subscriptions for each in asyncio.run(service.publish_many(documents))] == [(), (), ("shipped",)]
    asyncio.run(service.close())


def test_only_a_change_of_joins_saves_their_state(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Publishing waits while it is written."""
    service, saved = make(tmp_path), list[Path]()
    monkeypatch.setattr("sardonyx.system.durable.write_bytes", lambda path, _: saved.append(path))
    service.register_many([("one", SHIPPED, "xscl"), ("two", SHIPPED, "xscl")])
    service.register_many([("filter", "/a")])
    service.unregister("filter")
    assert len(saved) == 1
    service.unregister("two")
    assert len(saved) == 2
    asyncio.run(service.close())
