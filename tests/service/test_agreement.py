"""What the test page says is what production does."""

from __future__ import annotations

import asyncio

import pytest

from sardonyx import Document, Subscription
from tests.service.conftest import Open
from tests.support.generators import documents, populations
from tests.support.generators.expressions import NAMESPACES
from tests.support.generators.pick import RandomPick

SEED = 22


@pytest.mark.filterwarnings("ignore:.*can never match")
@pytest.mark.parametrize("count", [20, pytest.param(100, marks=pytest.mark.soak)])
def test_drafts_match_as_they_will(opened: Open, count: int) -> None:
    """All pairs of `count` random drafts and as many documents: explained, tried on the store, and published."""

    async def run() -> None:
        pick = RandomPick(SEED)
        drafts = [Subscription(f"q{at}", populations.query(pick).text(), namespaces=NAMESPACES) for at in range(count)]
        payloads = [documents.generate(pick, 15).payload for _ in range(count)]
        async with opened() as service:
            assert service.register_many(drafts).refused == ()
            given = [Document(str(at), payload, "s") for at, payload in enumerate(payloads)]
            published = await service.publish_many(given)
            assert all(each.refused is None and not each.undecided for each in published)
            found = {(each.document_id, name) for each in published for name in each.subscriptions}
            assert count**2 // 50 < len(found) < count**2
            for draft in drafts:
                service.unregister(draft.subscription_id)
                explained = {each.document_id for each in given if service.explain(draft, each).matched}
                assert explained == {name for name, who in found if who == draft.subscription_id}, draft.query
                assert service.backtest(draft).matched == len(explained), draft.query

    asyncio.run(run())
