"""Publishing: what an answer promises."""

from __future__ import annotations

import asyncio
from pathlib import Path
from unittest.mock import patch

from sardonyx import Document, Subscription
from sardonyx.service import Service, ServiceSettings


def test_a_document_is_stored_and_matched_once(tmp_path: Path) -> None:
    """The same bytes again change nothing, others are refused, and so is what is no XML."""

    async def run() -> None:
        service = Service(ServiceSettings(data=tmp_path))
        assert service.register(Subscription("a", "/a")).is_new
        first = await service.publish(Document("1", b"<a/>", "s"))
        assert (first.subscriptions, first.is_duplicate) == (("a",), False)
        again = await service.publish(Document("1", b"<a/>", "s"))
        assert (again.number, again.subscriptions, again.is_duplicate) == (first.number, ("a",), True)
        other = await service.publish(Document("1", b"<b/>", "s"))
        assert other.refused is not None
        assert other.refused.kind == "document_differs"
        bad = await service.publish(Document("2", b"<a>\n<b></a>", "s"))
        assert bad.refused is not None
        assert (bad.refused.kind, bad.refused.line) == ("not_well_formed", 2)
        assert (await service.publish(Document("2", b"<a>\n<b></a>", "s"))).dead_letter == bad.dead_letter
        assert (await service.publish(Document("2", b"<a/>", "s"))).number is not None
        assert service.explain("a", Document("x", "<a/>")).matched
        assert service.backtest(Subscription("draft", "/a")).matched == 2
        assert [found.subscription.subscription_id for found in service.subscriptions("/a")] == ["a"]
        story = service.story(first.number or 0)
        assert story is not None
        assert [told.subscription_id for told in story.notifications] == ["a"]
        assert {cause.kind for cause in service.causes()} == {"not_well_formed", "document_differs"}
        await service.close()

    asyncio.run(run())


def test_notifications_have_the_order_of_the_documents(tmp_path: Path) -> None:
    """Also if a subscription cannot be evaluated on one of them."""

    async def run() -> None:
        service = Service(ServiceSettings(data=tmp_path))
        service.register(Subscription("all", "/a"))
        service.register(Subscription("sum", "for $a in /a return 1 + $a", language="xquery"))
        first, _ = await service.publish_many([Document("1", "<a>one</a>"), Document("2", "<a>2</a>")])
        assert [fault.subscription_id for fault in first.undecided] == ["sum"]
        assert [each.document_id for each in service.notifications()] == ["1", "2", "2"]
        await service.close()

    asyncio.run(run())


def test_a_document_for_very_many(tmp_path: Path) -> None:
    """The answer names all; their notifications are written soon, also after a crash, and none twice."""

    async def run() -> None:
        service = Service(ServiceSettings(data=tmp_path))
        names = [f"s{number:05}" for number in range(5001)]
        service.register_many([(name, "/alarm") for name in names])
        first = await service.publish(Document("1", "<alarm/>"))
        assert list(first.subscriptions) == names
        assert service.notifications() == []
        again = Service(ServiceSettings(data=tmp_path))
        assert sorted((await again.publish(Document("1", "<alarm/>"))).subscriptions) == names
        await again.start()
        async with asyncio.timeout(60):
            while len(service.notifications(limit=10_000)) < len(names):
                await asyncio.sleep(0.05)
        assert [each.subscription_id for each in service.notifications(limit=10_000)] == names
        assert sorted((await again.publish(Document("1", "<alarm/>"))).subscriptions) == names
        await again.close()
        await service.close()

    asyncio.run(run())


def test_a_failing_subscription_is_not_evaluated_twice_each_time(tmp_path: Path) -> None:
    """After the first failure, single documents go straight to the matcher that reports errors."""
    service = Service(ServiceSettings(data=tmp_path))
    service.register(Subscription("sum", "for $a in /a return 1 + $a", language="xquery"))
    with patch.object(service.broker, "results", wraps=service.broker.results) as first_try:
        for name in "123":
            assert len(asyncio.run(service.publish(Document(name, "<a>x</a>"))).undecided) == 1
    assert first_try.call_count == 1
    asyncio.run(service.close())
