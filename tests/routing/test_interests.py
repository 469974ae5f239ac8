"""Routing queries never take less than the subscriptions that they stand for."""

from __future__ import annotations

from collections import Counter

import pyarrow as pa
import pytest

from sardonyx import Broker, BrokerSettings, Document, Limits, Subscription
from sardonyx.errors import GenerationError
from sardonyx.routing import Interests, Router, Sites
from sardonyx.routing.kafka.control import demand
from sardonyx.subscriptions.tabular import SCHEMA, row_of
from tests.property.profiles import PROFILE, SEED
from tests.routing.filters import announced, satisfied
from tests.support.drivers.mixed_runs import ALONE
from tests.support.generators.mixed import NOON, STEP, STREAMS, Mixed
from tests.support.generators.pick import RandomPick


def test_wider_and_wider() -> None:
    """Whoever has something for a document wants it; so does each generalisation that has fewer queries."""
    told: Counter[str] = Counter()
    for number in range(PROFILE.populations // 3):
        pick = RandomPick(SEED * 1_000_003 + number)
        mixed = Mixed(pick)
        broker, rows = Broker(ALONE), []
        for name in range(1 + pick.below(25)):
            made = mixed.subscription(f"s{name}")
            if not broker.register_many([made]).refused:
                rows.append(row_of(made))
        documents = [
            Document(f"d{at}", pick.of(mixed.payloads), pick.of((*STREAMS, None)), NOON + at * STEP) for at in range(12)
        ]
        report = broker.publish_many(documents)
        heard = {name for one in report for name in (one.document_id, *one.documents)}
        exact = Interests.of("here", 1, pa.Table.from_pylist(rows, schema=SCHEMA))
        before = satisfied(exact.queries, documents)
        assert all(wanted or one.document_id not in heard for wanted, one in zip(before, documents, strict=True))
        assert satisfied(exact.aggregated().queries, documents) == before
        for most in (8, 4, 2, 1):
            general = exact.aggregated(most)
            assert general.queries.num_rows <= most
            after = satisfied(general.queries, documents)
            assert all(wide or not narrow for wide, narrow in zip(after, before, strict=True)), general.queries
            told[f"{most} queries"] += sum(after)
        told["exact"] += sum(before)
        told["documents"] += len(documents)
    assert told["exact"] < told["2 queries"] <= told["1 queries"]
    assert told["exact"] < 0.95 * told["documents"]


def of(generation: int, **queries: str) -> Interests:
    return Interests.of("b", generation, pa.table({"subscription_id": list(queries), "query": list(queries.values())}))


def test_a_router_follows_changes() -> None:
    """By changes or by all interests, the newest count; and a change needs the generation before it."""
    router = Router("a", Sites([("a", "b")]), Broker())
    documents = [Document(name, f"<{name}/>") for name in "xyz"]
    assert router.interested(documents) == [{"b"}] * 3
    first, second, third = of(1, one="/x"), of(2, one="/y", two="/z"), of(3, two="/z")
    with pytest.raises(GenerationError, match="known up to generation 0"):
        router.learn(second.since(first))
    assert router.learn(first)
    assert router.interested(documents) == [{"b"}, set(), set()]
    assert router.learn(second.since(first))
    assert not router.learn(first)
    assert router.interested(documents) == [set(), {"b"}, {"b"}]
    assert router.learn(third)
    assert router.interested(documents) == [set(), set(), {"b"}]
    assert second.changed(third.since(second)).content_hash() == third.content_hash() != second.content_hash()


def test_queries_that_are_too_long_here_stand_for_everything() -> None:
    router = Router("a", Sites([("a", "b")]), Broker(BrokerSettings(limits=Limits(query_bytes=20))))
    assert router.learn(of(1, one="/x[@a = 'longer than it may be']"))
    assert router.interested([Document("1", "<y/>")]) == [{"b"}]


def test_a_site_asks_for_the_documents_of_a_block_with_xpath3() -> None:
    join = Subscription("j", "/order[id->a][xs:decimal(v) > 1 and w] FOLLOWED BY{a = b, 1 h} /ship[id->b]", "xscl")
    assert demand._refused(pa.Table.from_pylist([row_of(join)], schema=SCHEMA), Limits()) == []
    orders = [f"<order><id/>{rest}</order>" for rest in ("<v>+1.5</v><w/>", "<v>2</v>")]
    documents = [Document(xml, xml) for xml in (*orders, "<ship><id/></ship>", "<other/>")]
    assert satisfied(announced(join), documents) == [True, False, True, False]
