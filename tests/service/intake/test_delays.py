"""A delay changes when the service notifies, not whom."""

import asyncio
from datetime import timedelta

from sardonyx import Document, Limits, Subscription
from tests.service.conftest import Open


def test_configured_limits_hold_for_delayed_subscriptions(opened: Open) -> None:
    depth = Limits().depth + 1

    async def run() -> None:
        async with opened(broker={"limits": {"depth": depth}}) as service:
            service.register(Subscription("late", "/a"), delay=timedelta(microseconds=1))
            await service.publish(Document("deep", "<a>" * depth + "</a>" * depth))
            await service.match_waiting()
            assert [each.subscription_id for each in service.notifications()] == ["late"]

    asyncio.run(run())
