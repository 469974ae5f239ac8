"""The notifications of a result that many subscriptions get: their order, their contents and their budget."""

from datetime import timedelta
from random import Random

import pyarrow as pa
import pytest

from sardonyx import Broker, BrokerSettings, Document, JoinSettings, Limits
from tests.support.generators.composed.documents import NOW

PAIR = "/order[id->a] FOLLOWED BY{a = b, WINDOW h} /ship[id->b]"


def document(name, second, content="<id>1</id>"):
    return Document(f"{name} {second}", f"<{name}>{content}</{name}>", timestamp=NOW + timedelta(seconds=second))


def broker_of(queries, **limits):
    broker = Broker(BrokerSettings(threads=1, limits=Limits(**limits)))
    assert not broker.register_many((name, query, "xscl") for name, query in queries.items()).refused
    return broker


@pytest.mark.parametrize("prefix", ["", "seven b", "a prefix that all ids have in common: "])
def test_notifications_are_sorted_by_subscription_and_then_by_documents(prefix):
    names = [prefix + ending for ending in ("z", "é", "a", "aa", "a" * 7, "a" * 8, *map(str, range(8, 120)))]
    Random(1).shuffle(names)
    broker = broker_of({name: PAIR.replace("WINDOW", str(1 + number % 3)) for number, name in enumerate(names)})
    broker.publish_many([document("order", second) for second in (9, 10, 11)])
    found = [(item.subscription_id, item.documents[0]) for item in broker.publish(document("ship", 20))]
    assert found == [(name, order) for name in sorted(names) for order in ("order 10", "order 11", "order 9")]


def test_the_subscribers_of_one_query_get_their_own_results_and_keys():
    absence = "/order[id->a][shop->s] NOT FOLLOWED BY{#, 1 h} /ship[id->b][shop->t]"
    by_id = absence.replace("#", "a = b AND s = t")
    queries = {
        "id first": by_id,
        "shop first": absence.replace("#", "s = t AND a = b"),
        "x": f"SELECT <x>{{string($a)}}</x> FROM {by_id}",
        "y": f"SELECT <y>{{string($a)}}</y> FROM {by_id}",
    }
    broker = broker_of({f"{name} {copy}": query for name, query in queries.items() for copy in (1, 2)})
    broker.publish(document("order", 0, "<id>1</id><shop>mill</shop>"))
    whole = "<result><order><id>1</id><shop>mill</shop></order></result>"
    expected = [
        (("1", "mill"), whole),
        (("mill", "1"), whole),
        (("1", "mill"), "<x>1</x>"),
        (("1", "mill"), "<y>1</y>"),
    ]
    found = [(item.key, item.result) for item in broker.advance(NOW + timedelta(days=1))]
    assert found == [row for row in expected for _ in range(2)]


@pytest.mark.parametrize("has_results", [True, False])
def test_a_publisher_shares_the_default_result_and_its_cost(has_results):
    limits = Limits(output_bytes=25_000)
    broker = Broker(BrokerSettings(limits=limits, joins=JoinSettings(results=has_results)))
    query = PAIR.replace("WINDOW", "1")
    broker.register_many([("plain", query, "xscl"), ("publisher", f"{query} PUBLISH pairs", "xscl")])
    report = broker.publish_many([document("order", 0, "<id>1</id>" + "x" * 10_000), document("ship", 1)])
    assert [item.result is not None for item in report] == [has_results] * 2
    assert len(report.derived[0].payload) > 10_000


def test_a_table_has_a_shared_result_once():
    broker = broker_of({str(number): PAIR.replace("WINDOW", "1") for number in range(50)})
    payloads = ["<order><id>1</id></order>", "<ship><id>1</id></ship>"]
    results = broker.publish_batch(pa.table({"payload": payloads})).notifications["result"].combine_chunks()
    assert (len(results), len(results.dictionary)) == (50, 1)


def test_a_small_budget_gives_each_subscriber_all_notifications_or_a_dead_letter():
    many = {f"many {number}": PAIR.replace("WINDOW", "1") for number in range(100)}
    few = {f"few {number}": PAIR.replace("WINDOW h", "1 s") for number in range(100)}
    broker = broker_of(many | few, cost_limit=400_000)
    broker.publish_many([document("order", second) for second in range(20)])
    report = broker.publish(document("ship", 20))
    notified = [item.subscription_id for item in report]
    undecided = {letter.subscription_id for letter in report.dead_letters}
    assert {letter.kind for letter in report.dead_letters} == {"cost_limit"}
    assert undecided < many.keys()
    assert len(undecided) == 67
    assert notified == sorted([*few, *(name for name in many.keys() - undecided for _ in range(20))])
