"""A join warns if it skips a pair only because two different documents have one id."""

import random
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from sardonyx import Broker, Document, JoinSettings, Subscription

START = datetime(2026, 5, 1, tzinfo=UTC)
SHIPPED = "/order[@id->a] FOLLOWED BY{a = b, 0 s TO 1 h} /shipment[@id->b]"


def document(name, kind, minutes, key=7, total=0):
    return Document(name, f"<{kind} id='{key}' n='{total}'/>", timestamp=START + timedelta(minutes=minutes))


def played(queries, documents):
    """The subscriptions that have a pair, and those that are warned."""
    broker = Broker(lateness="1 d")
    broker.register_many((name, query, "xscl") for name, query in queries.items())
    found = {each.subscription_id for each in broker.publish_many(documents)}
    return found, {each.subject for each in broker.joins.for_owners if each.kind == "same_id"}


def test_the_warning_is_logged_once_for_a_join(caplog):
    documents = [
        document(f"{key}.xml", kind, key + step, key)
        for key in (1, 2)
        for step, kind in enumerate(("order", "shipment"))
    ]
    broker = Broker()
    broker.register("shipped", SHIPPED, language="xscl")
    assert [len(broker.publish(each)) for each in documents] == [0] * 4
    (message,) = caplog.messages
    assert "'shipped'" in message and "have the same stream and id" in message


def test_one_document_and_its_copy_get_no_warning():
    repeated = {"j": "/order[@id->a] JOIN{a = b, 1 h} /order[@id->b]"}
    assert played(repeated, [document("d", "order", 0), document("d", "order", 1)]) == (set(), set())
    assert played(repeated, [document("d", "order", 0), document("d", "order", 1, total=5)]) == (set(), {"j"})


def test_a_chain_warns_of_its_last_step():
    chain = {"j": SHIPPED + " FOLLOWED BY{b = c, 1 h} /invoice[@id->c]"}
    first_two = [document("7", "order", 0), document("s", "shipment", 1)]
    assert played(chain, [*first_two, document("7", "invoice", 2)]) == (set(), {"j"})
    assert played(chain, [*first_two, document("i", "invoice", 2)]) == ({"j"}, set())


def test_exactly_the_joins_that_would_pair_with_other_ids_are_warned():
    operators = ["FOLLOWED BY{%s, 10 min}", "FOLLOWED BY{%s, 5 min TO 20 min}", "FOLLOWED BY{%s, -5 min TO 5 min}"]
    operators += ["PRECEDED BY{%s, 10 min}", "JOIN{%s, 10 min}"]
    shapes = [
        f"/order[@id->a][@n->x]{threshold} {operator % condition} /shipment[@id->b][@n->y]{quiet}"
        for operator in operators
        for condition in ("a = b", "a = b WHERE x < y")
        for threshold in ("", "[@n > 1]", "[@n > 2]")
        for quiet in ("", " QUIET{a, 1 h}")
    ]
    queries, draw, seen = dict(zip(map(str, range(len(shapes))), shapes, strict=True)), random.Random(3), set()
    for _ in range(40):
        minutes = draw.choice([-30, -8, -3, 3, 8, 15, 30])
        pair = [
            document("d", kind, at, draw.choice([7, 7, 7, 8]), draw.randrange(4))
            for kind, at in (("order", 0), ("shipment", minutes))
        ]
        draw.shuffle(pair)
        broker = Broker(lateness="1 d")
        assert not broker.register_many((name, query, "xscl") for name, query in queries.items()).refused
        others = [
            *broker.publish_many([pair[0], replace(pair[1], document_id="e")]),
            *broker.advance(timedelta(days=9)),
        ]
        expected = {each.subscription_id for each in others}
        assert played(queries, pair) == (set(), expected)
        seen.add(len(expected))
    assert len(seen) > 5


def test_probing_costs_the_budget_nothing():
    queries = [
        (str(n), f"/order[@id->a] FOLLOWED BY{{a = b, {3600 + n} s}} /order[@id->b]", "xscl") for n in range(100)
    ]

    def work(total):
        broker = Broker.open(queries)
        broker.publish_many([document("d", "order", 0), document("d", "order", 1, total=total)])
        return broker.stats()["join_work"], len(broker.joins.for_owners)

    assert (work(5), work(0)[1]) == ((work(0)[0], 100), 0)


def test_buckets_warn_too(tmp_path):
    cluster = pytest.importorskip("tests.support.drivers.join_buckets").Cluster(tmp_path, JoinSettings(), 2)
    cluster.change([Subscription("shipped", SHIPPED, "xscl")])
    cluster.publish([document("7.xml", "order", 0)])
    cluster.publish([document("7.xml", "shipment", 1)])
    assert [tuple(each) for report in cluster.reports for each in report["warnings"]] == [("same_id", "shipped", 1)]
