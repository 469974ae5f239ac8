"""A site leaves to the service what it cannot decide of the service's filters."""

from __future__ import annotations

import pytest

from sardonyx import Broker, Document, Subscription
from sardonyx.routing.records import Arrival
from sardonyx.routing.router import Router
from sardonyx.routing.sharded_router import ShardedRouter
from sardonyx.routing.sites import Sites
from sardonyx.settings import BrokerSettings, Limits


@pytest.mark.parametrize("shards", [1, 2])
@pytest.mark.parametrize(("prefix", "matched"), [("service:1:", [b"large"]), ("", [])])
def test_costly_filters_keep_no_document_from_a_service(prefix: str, matched: list[bytes], shards: int) -> None:
    broker = Broker(BrokerSettings(limits=Limits(cost_limit=200_000)))
    costly = "//i[count(following::*[count(preceding::*) > position() + {}]) = -1]"
    broker.register_many(Subscription(f"{prefix}{n}", costly.format(n)) for n in range(50))
    router = Router("a", Sites([("a", "b")]), broker)
    payloads = {"small": b"<a><i/></a>", "large": b"<a>" + b"<i/>" * 2000 + b"</a>"}
    route = router.route if shards == 1 else ShardedRouter(router, shards).route
    records = route([Arrival(Document(*each), "b") for each in payloads.items()])
    assert {each.key for each in records if each.topic == "dead-letters"} == {b"large"}
    assert [each.key for each in records if each.topic == "matched"] == matched
