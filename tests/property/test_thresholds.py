"""Subscriptions that differ in their thresholds share their work, and get the answers that each would get alone."""

from collections import Counter
from datetime import timedelta
from pathlib import Path
from random import Random

import pytest

from sardonyx import Broker, BrokerSettings, Document, JoinSettings, Limits, Subscription
from tests.joins.sharing import broker_without_sharing
from tests.property.answers import answers
from tests.property.profiles import PAIRS, SEED
from tests.support.drivers import engine
from tests.support.generators import thresholds

SETTINGS = JoinSettings(lateness=timedelta(seconds=3))
ROUNDS = max(4, PAIRS // 15_000)


def documents(random: Random, count: int) -> list[Document]:
    return [Document(name, text, timestamp=time) for name, text, time in thresholds.orders(random, count)]


def told(broker: Broker, document: Document) -> list[tuple[str, str, str | None]]:
    report = broker.publish(document)
    assert not report.dead_letters
    return [(one.subscription_id, one.notification_id, one.result) for one in report]


@pytest.mark.parametrize("is_typed", [False, True])
@pytest.mark.parametrize("seed", range(SEED, SEED + ROUNDS))
def test_joins_agree_with_those_that_share_no_threshold(seed: int, is_typed: bool, tmp_path: Path) -> None:
    """Also while joins come and go, and across a restart."""
    random = Random(seed)
    queries = thresholds.joins(random, 200, is_typed=is_typed)
    shared, apart = brokers = [
        Broker(settings := BrokerSettings(joins=SETTINGS)),
        broker_without_sharing(settings),
    ]
    notified = 0
    for number, document in enumerate(documents(random, 24)):
        if number % 8 == 0:
            changed = random.sample(range(len(queries)), 100)
            for hidden, broker in enumerate(brokers):
                leaving = [at for at in changed if f"s{at}" in broker]
                for at in leaving:
                    broker.unregister(f"s{at}")
                coming = [(f"s{at}", queries[at][hidden], "xscl") for at in changed if at not in leaving]
                assert not broker.register_many(coming).refused
        if number == 12:
            shared.save_state(tmp_path / "state")
            shared.restore_state(tmp_path / "state")
        found, wanted = told(shared, document), told(apart, document)
        assert found == wanted, {queries[int(key[1:])][0] for key, *_ in {*found} ^ {*wanted}}
        notified += len(wanted)
    assert notified > 20
    assert shared.stats()["join_state_units"] < apart.stats()["join_state_units"]


@pytest.mark.parametrize("is_typed", [False, True])
@pytest.mark.parametrize("seed", range(SEED, SEED + ROUNDS // 2))
def test_joins_in_buckets_agree_with_a_broker(seed: int, is_typed: bool, tmp_path: Path) -> None:
    pytest.importorskip("pyspark")
    from tests.support.drivers.join_buckets import Cluster, Oracle

    random = Random(seed)
    queries = thresholds.joins(random, 160, is_typed=is_typed)
    every = [Subscription(f"s{at}", query, "xscl") for at, (query, _) in enumerate(queries)]
    oracle, cluster, stream = Oracle(SETTINGS), Cluster(tmp_path, SETTINGS, 5), documents(random, 20)
    rows = 0
    for start in range(0, len(stream), 5):
        subscriptions = every[start : start + 140]
        oracle.change(subscriptions)
        cluster.change(subscriptions)
        found = cluster.publish(stream[start : start + 5])
        assert found == oracle.publish(stream[start : start + 5])
        rows += found.total()
    assert rows


def test_a_document_is_one_unit_for_all_thresholds_and_kept_as_long_as_one_of_them_needs_it() -> None:
    broker = Broker(lateness=timedelta(0))
    query = "/order->o[total > {}][customer->a] FOLLOWED BY{{a = b, {} s}} /ship->s[customer->b]"
    broker.register_many((f"s{n}", query.format(n, 1 + n), "xscl") for n in range(1, 1001))

    def publish(name: str, total: int, second: int) -> list[str]:
        text = f"<{name}><total>{total}</total><customer>k</customer></{name}>"
        document = Document(f"{name} {total}", text, timestamp=thresholds.START + timedelta(seconds=second))
        return [one.subscription_id for one in broker.publish(document)]

    for total in (1, 10, 500):
        publish("order", total, 0)
    assert broker.stats()["join_state_units"] == 2
    assert publish("ship", 0, 498) == ["s497", "s498", "s499"]
    publish("other", 0, 499)  # until then, an order could tie with the shipment
    assert broker.stats()["join_state_units"] == 1
    assert broker.stats()["join_pairs"] == 2


@pytest.mark.parametrize(
    "form", ["/o[{}][k->a] JOIN{{a = b, 1 h}} /s[k->b]", "/o[{}][k->a] GROUP{{a, 1 h}} HAVING count() > 0"]
)
@pytest.mark.parametrize(
    "value",
    [
        "xs:decimal(t) {}",
        "not(xs:decimal(t) {})",
        "xs:double(t) {}",
        "not(data(t) {})",
        "t/xs:decimal(.) {}",
        "xs:float(t) {}",
    ],
)
def test_typed_thresholds_agree_with_filters_at_and_beside_their_numbers(form: str, value: str) -> None:
    limits = ["0", "-0", "0.1", "2.5", "-1", "9007199254740993", *thresholds.CLOSE_NUMBERS]
    texts = [*limits, "9007199254740992", *thresholds.ODD_NUMBERS, "x</t><t>1", "1</t><t>3"]
    orders = [f"<o><k>{n}</k>{inner}</o>" for n, inner in enumerate(["", *(f"<t>{text}</t>" for text in texts)])]
    # With one limit, each threshold is the loosest of its pattern.
    for some in (limits, *([limit] for limit in limits[:4])):
        conditions = [value.format(f"{op} {limit}") for op in thresholds.ORDERS for limit in some]
        joins, filters = Broker(), Broker(BrokerSettings(matcher="naive"))
        assert not joins.register_many((own, form.format(own), "xscl") for own in conditions).refused
        assert not filters.register_many((own, f"/o[{own}]", "xpath3") for own in conditions).refused
        for n, order in enumerate(orders):
            time = thresholds.START + timedelta(seconds=n)
            pair = [Document(f"o{n}", order, timestamp=time), Document(f"s{n}", f"<s><k>{n}</k></s>", timestamp=time)]
            found = [*joins.publish_many(pair), *joins.advance(time + timedelta(milliseconds=1))]
            assert sorted(one.subscription_id for one in found) == sorted(filters.match(order)), order


@pytest.mark.parametrize(
    "value", ["xs:decimal(total) >", "xs:decimal(total) gt", "sum(total/xs:decimal(.)) >", "abs(total) >"]
)
def test_a_document_is_one_unit_for_all_typed_thresholds(value: str) -> None:
    broker = Broker()
    query = "/order[{} {}][customer->a] FOLLOWED BY{{a = b, 1 h}} /ship[customer->b]"
    rows = ((f"s{n}", query.format(value, f"{n // 2}.5" if n % 2 else n // 2), "xscl") for n in range(1000))
    assert broker.register_many(rows).warnings == ()
    broker.publish("<order><total>400.50</total><customer>k</customer></order>")
    assert broker.stats()["join_state_units"] == 1
    assert {one.subscription_id for one in broker.publish("<ship><customer>k</customer></ship>")} == {
        f"s{n}" for n in range(801)
    }


def test_a_join_is_explained_with_its_own_threshold() -> None:
    broker = Broker()
    for limit in (10, 20):
        broker.register(f"s{limit}", f"/a->x[n > {limit}][k->a] JOIN{{a = b, 1 h}} /b[k->b]", language="xscl")
    texts = ["<a><n>15</n><k>1</k></a>", "<b><k>1</k></b>"]
    pair = [Document(text, text, timestamp=thresholds.START) for text in texts]
    low, high = broker.explain("s10", *pair), broker.explain("s20", *pair)
    assert (low.matched, high.matched) == (True, False)
    assert "/a[n > 20]" in str(high)
    assert "predicate [n > 20] is not true" in str(high)


@pytest.mark.parametrize("seed", range(SEED, SEED + ROUNDS))
def test_transformations_agree_with_the_naive_strategy(seed: int) -> None:
    """The filters that select them leave out no result and no error."""
    random = Random(seed)
    rows = [{"subscription_id": str(at), "query": thresholds.transformation(random)} for at in range(300)]
    payloads = [thresholds.order(random, oddness).encode() for oddness in [0, 0, 0.05, 0.2] * 4]
    wanted = answers(engine.transformations(rows, strategy="naive"), payloads)
    wrong = answers(engine.transformations(rows), payloads) ^ wanted
    assert not [(rows[int(key)]["query"], payloads[number], *answer) for number, key, *answer in wrong][:3]
    kinds = Counter(kind for *_, kind in wanted)
    assert min(kinds[None], kinds["dynamic_error"]) > 200


def test_a_join_that_is_gone_no_longer_costs_those_with_tighter_thresholds() -> None:
    broker = Broker(BrokerSettings(limits=Limits(cost_limit=100_000)))
    query = "/order/line->l[p > {}][sku->a] JOIN{{a = b, 1 h}} /ship[sku->b]"
    broker.register_many((f"s{limit}", query.format(limit), "xscl") for limit in (0, 10, 20))
    order = "<order>" + "<line><p>1</p><sku>A</sku></line>" * 1000 + "<line><p>15</p><sku>B</sku></line></order>"
    assert "s0" in {letter.subscription_id for letter in broker.publish(Document("first", order)).dead_letters}
    broker.unregister("s0")
    assert not broker.publish(Document("second", order)).dead_letters
    told = broker.publish(Document("ship", "<ship><sku>B</sku></ship>"))
    assert [(one.subscription_id, one.documents) for one in told] == [("s10", ("second", "ship"))]


def test_the_thresholds_are_arranged_once_for_documents_that_come_and_go() -> None:
    broker = Broker()
    query = "/order[total > {}][k->a] FOLLOWED BY{{a = b, 1 h}} /ship[k->b]"
    broker.register_many((f"s{n}", query.format(n), "xscl") for n in range(100))
    texts = ["<order><total>0.5</total><k>1</k></order>", "<ship><k>1</k></ship>"]
    times = [thresholds.START + timedelta(days=day, seconds=second) for day in range(5) for second in (0, 1)]
    documents = [Document(f"d{n}", texts[n % 2], timestamp=time) for n, time in enumerate(times)]
    told = broker.publish_many(documents, together=False)
    assert [one.subscription_id for one in told] == ["s0"] * 5
    assert broker.stats()["join_decision_misses"] == 1
