"""Who is a partner at an equal timestamp, with no settings: replies, documents of one kind, and derived results."""

import random
from datetime import UTC, datetime, timedelta

import pytest

from sardonyx import Broker, Document, JoinSettings, Subscription
from sardonyx.model import to_microseconds
from tests.support.drivers.bucket_deadlines import Both
from tests.support.drivers.join_buckets import Cluster

START = datetime(2026, 5, 4, 9, tzinfo=UTC)
END = START + timedelta(days=40)
LEFT, RIGHT = "/m[@key->a][@n->x]", "/m[@key->b][@n->y]"


def document(name, second, root="m", stream=None, key=7, n=0):
    return Document(name, f'<{root} key="{key}" n="{n}"/>', stream=stream, timestamp=START + timedelta(seconds=second))


def joining(**queries):
    broker = Broker()
    assert not broker.register_many((name, query, "xscl") for name, query in queries.items()).refused
    return broker


def notified(query, *documents):
    broker = joining(rule=query)
    found = [each for one in documents for each in broker.publish(one)]
    return sorted(each.documents for each in (*found, *broker.advance(END)))


def test_an_invoice_that_is_paid_on_its_own_date_is_not_reported():
    broker = Broker(timestamp="/*/@day")
    broker.register("unpaid", "/invoice[@id->a] NOT FOLLOWED BY{a = b, 30 d} /payment[@id->b]", language="xscl")
    for root, number in [("invoice", 1), ("payment", 1), ("invoice", 2)]:
        broker.publish(f'<{root} id="{number}" day="2026-05-04"/>')
    assert [each.key for each in broker.advance(END)] == [("2",)]


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize(
    ("link", "pairs"),
    [("FOLLOWED BY{a = b, 1 h}", 1), ("FOLLOWED BY{a = b, 1 us TO 1 h}", 0), ("NEXT{a = b, 1 h}", 0)],
)
def test_only_a_plain_window_of_followed_by_includes_its_start(link, pairs, order):
    documents = [document("order", 0, "order"), document("ship", 0, "ship")][::order]
    assert len(notified(f"/order[@key->a] {link} /ship[@key->b]", *documents)) == pairs


def test_two_heartbeats_do_not_answer_each_other():
    beats = document("a", 0), document("b", 0)
    assert len(notified(f"{LEFT} NOT FOLLOWED BY{{a = b, 1 min}} {RIGHT}", *beats)) == 1
    assert notified(f"{LEFT} FOLLOWED BY{{a = b WHERE y >= 0, 1 min}} {RIGHT}", *beats) == []


@pytest.mark.parametrize("earlier", [0, 200], ids=["short list", "hot key"])
@pytest.mark.parametrize("quiet", ["", " QUIET{a, 1 h}"])
@pytest.mark.parametrize(
    ("left", "link", "pairs", "is_warned"),
    [
        (LEFT, "FOLLOWED BY{a = b, 1 min}", 0, True),
        (LEFT, "FOLLOWED BY{a = b WHERE y > 0, 1 min}", 0, True),
        (LEFT, "PRECEDED BY{a = b, 1 min}", 0, True),
        (LEFT + "[@n > 0]", "FOLLOWED BY{a = b, 1 min}", 0, True),
        (LEFT + "[@n > 0]", "PRECEDED BY{a = b, 1 min}", 0, True),
        (LEFT, "FOLLOWED BY{a = b WHERE y > 9, 1 min}", 0, False),
        (LEFT, "FOLLOWED BY{a = b, 1 us TO 1 min}", 0, False),
        (LEFT, "FOLLOWED BY{a = b WHERE x != y, 1 min}", 1, False),
        (LEFT + "[@n > 1]", "FOLLOWED BY{a = b, 1 min}", 1, False),
    ],
)
def test_a_pair_that_the_rule_about_heartbeats_prevents_gives_a_warning(left, link, pairs, is_warned, quiet, earlier):
    broker = joining(
        rule=f"{left} {link} {RIGHT}{quiet}", other=f"{LEFT} FOLLOWED BY{{a = b, 1 us TO 9 h}} /z[@key->b]"
    )
    broker.publish_many([document(f"old{number}", -100 * (number + 1)) for number in range(earlier)])
    found = [*broker.publish_many([document("a", 0, n=1), document("b", 0, n=2)]), *broker.advance(END)]
    assert (len(found), ("tie", "rule") in broker.joins.for_owners) == (pairs, is_warned)


@pytest.mark.parametrize(
    ("link", "per_second"),
    [
        ("NOT PRECEDED BY{a = b WHERE y = x - 1, 1 min}", 4),
        ("NOT FOLLOWED BY{a = b WHERE y = x - 1, -1 min TO 1 min}", 1),
    ],
)
def test_each_gap_in_a_sequence_gives_one_alarm(link, per_second):
    lost = set(random.Random(1).sample(range(10, 990, 3), 10))
    messages = [document(f"m{n}", n // per_second, n=n) for n in range(1, 1001) if n not in lost]
    assert notified(f"/m[@n > 1][@key->a][@n->x] {link} {RIGHT}", *messages) == sorted((f"m{n + 1}",) for n in lost)


def test_a_booking_and_its_counter_entry_answer_each_other():
    bookings = document("debit", 0, n=50), document("credit", 3, n=-50), document("alone", 20, key=8)
    query = f"{LEFT} NOT FOLLOWED BY{{a = b WHERE x + y = 0, -5 min TO 5 min}} {RIGHT}"
    assert notified(query, *bookings) == [("alone",)]


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize(
    ("link", "expected"),
    [
        ("NOT PRECEDED BY{a = b WHERE y * 2 > x, 1 h}", [("a",)]),
        ("NOT FOLLOWED BY{a = b WHERE y * 2 > x, 1 h}", [("b",)]),
        ("FOLLOWED BY{a = b WHERE x != y, 1 h}", [("a", "b")]),
        ("PRECEDED BY{a = b WHERE x != y, 1 h}", [("b", "a")]),
        ("FOLLOWED BY{a = b WHERE x < y, 1 h}", [("b", "a")]),
        ("FOLLOWED BY{a = b WHERE x != y, -1 h TO 1 h}", [("a", "b"), ("b", "a")]),
    ],
)
def test_documents_that_would_answer_each_other_count_in_the_order_of_their_ids(link, expected, order):
    documents = [document("a", 0, n=900), document("b", 0, n=800)][::order]
    assert notified(f"{LEFT} {link} {RIGHT}", *documents) == expected


def test_an_explanation_names_the_order_of_ids():
    broker = joining(rule=f"{LEFT} FOLLOWED BY{{a = b WHERE x != y, 1 h}} {RIGHT}")
    first, second = document("a", 0, n=1), document("b", 0, n=2)
    assert broker.explain("rule", first, second).matched
    refused = broker.explain("rule", second, first)
    assert not refused.matched and "in the order of their ids" in str(refused)


@pytest.mark.parametrize("right", [RIGHT, "/m[@n >= 0][@key->b][@n->y]"], ids=["alike", "different"])
@pytest.mark.parametrize("second", [0, 5])
def test_a_late_heartbeat_hides_no_silence_from_a_rule_with_where(second, right):
    broker = joining(rule=f"{LEFT} NOT FOLLOWED BY{{a = b WHERE y > x, 1 h}} {right}")
    broker.publish_many([document("a", 0, n=1), document("other", 600, key=8)])
    assert [each.kind for each in broker.publish(document("b", second, n=2)).dead_letters] == ["late_document"]
    assert {each.documents: each.uncertainty for each in broker.advance(END)} == {
        ("a",): "unread_input",
        ("other",): None,
    }


COPY = 'SELECT <copy key="{{$k}}"/> FROM {}[@key->k] {} PUBLISH {}'
PUBLISHERS = {
    "one step": [COPY.format("/*", "", "copies")],
    "two steps": [COPY.format("/*", "", "first"), COPY.format("first/copy", "", "copies")],
    "quiet": [COPY.format("/*", "", "first"), COPY.format("first/copy", "QUIET{k, 1 s}", "copies")],
    "total": [COPY.format("/*", "GROUP{k, 1 s} HAVING count() > 0", "copies")],
}
READERS = {
    "followed": "/order[@key->a] FOLLOWED BY{a = b, 1 h} copies/copy[@key->b]",
    "following": "copies/copy[@key->b] FOLLOWED BY{a = b, 1 h} /order[@key->a]",
    "alone": "/order[@key->a] NOT FOLLOWED BY{a = b, 1 h} copies/copy[@key->b]",
    "first": "copies/copy[@key->b] NOT PRECEDED BY{a = b, 1 h} /order[@key->a]",
    "joined": "/order[@key->a] JOIN{a = b, 1 h} copies/copy[@key->b]",
}


def with_restarts(queries, documents, folder):
    broker, names = joining(**queries), []
    for each in documents:
        names += [found.subscription_id for found in broker.publish(each)]
        broker.save_state(folder / "state")
        (broker := joining(**queries)).restore_state(folder / "state")
    return names + [found.subscription_id for found in broker.advance(END)]


def in_buckets(queries, documents, folder):
    cluster = Cluster(folder, JoinSettings(), 2)
    cluster.change([Subscription(name, query, "xscl") for name, query in queries.items()])
    rows = [row for each in documents for row in cluster.publish([each]).elements()]
    return [row[1] for row in (*rows, *cluster.advance(to_microseconds(END)).elements())]


@pytest.mark.parametrize("run", [with_restarts, in_buckets])
@pytest.mark.parametrize("publishers", PUBLISHERS)
def test_a_derived_result_is_no_partner_of_its_source(publishers, run, tmp_path):
    queries = READERS | {f"publisher{number}": query for number, query in enumerate(PUBLISHERS[publishers])}
    names = run(queries, [document("7", 0, "order"), document("later", 600, "other", key="")], tmp_path)
    assert [names.count(name) for name in READERS] == [0, 0, 1, 2, 1]


@pytest.mark.parametrize("run", [with_restarts, in_buckets])
@pytest.mark.parametrize("order", [1, -1])
def test_the_result_of_another_document_with_the_same_id_and_timestamp_is_a_partner(order, run, tmp_path):
    queries = READERS | {"publisher": COPY.format("/ship", "", "copies")}
    names = run(queries, [document("7", 0, "order", "shop"), document("7", 0, "ship", "depot")][::order], tmp_path)
    assert [names.count(name) for name in READERS] == [1, 1, 0, 0, 1]


@pytest.mark.parametrize(("window", "is_kept"), [("0 s TO 1 h", True), ("1 us TO 1 h", False)])
def test_stating_the_start_of_a_window_keeps_the_state(window, is_kept):
    chain = "/order[@key->a] FOLLOWED BY{a = b, 1 h} /ship[@key->b] NOT FOLLOWED BY{b = c, 1 h} /bill[@key->c]"
    broker = joining(rule=chain)
    broker.publish_many([document("order", 0, "order"), document("ship", 1, "ship")])
    broker.register("rule", chain.replace("1 h", window), language="xscl")
    assert len(broker.advance(END)) == is_kept


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("operator", ["FOLLOWED", "PRECEDED"])
@pytest.mark.parametrize("condition", ["x != y", "abs(x - y) < 1000", "x - y < 1000 and 1000 > y - x"])
def test_many_documents_of_one_key_and_timestamp_cost_no_quadratic_work(condition, operator, order):
    def work(count):
        broker = joining(rule=f"{LEFT} NOT {operator} BY{{a = b WHERE {condition}, 1 h}} {RIGHT}")
        for n in range(count)[::order]:
            broker.publish(document(f"{n:03}", 0, n=n))
        unanswered = count - 1 if operator == "FOLLOWED" else 0
        assert [each.documents for each in broker.advance(END)] == [(f"{unanswered:03}",)]
        return broker.joins.stats()["join_work"]

    assert work(400) < 2.3 * work(200)


@pytest.mark.parametrize(
    ("condition", "holds"),
    [
        ("x - y < 3 and y - x < 9", lambda x, y: -9 < x - y < 3),
        ("x - y > 0", lambda x, y: x > y),
        ("abs(x - y) < y", lambda x, y: abs(x - y) < y),
        ("abs(x - y) < 3", lambda x, y: abs(x - y) < 3),
        ("x + y = 150 or x = y", lambda x, y: x + y == 150 or x == y),
    ],
)
def test_ids_order_only_the_mutual_pairs_of_a_hot_key(condition, holds):
    values = list(enumerate(random.Random(0).choices(range(200), k=150)))
    query = f"{LEFT} NOT FOLLOWED BY{{a = b WHERE {condition}, 1 h}} {RIGHT}"
    assert notified(query, *(document(f"{i:03}", 0, n=x) for i, x in values)) == [
        (f"{i:03}",) for i, x in values if not any(holds(x, y) and (i < j or not holds(y, x)) for j, y in values)
    ]


def test_an_unreadable_value_of_a_hot_key_marks_an_absence_whatever_its_id():
    broker = joining(rule=f"{LEFT} NOT FOLLOWED BY{{a = b WHERE abs(x - y) < 1000, 1 h}} {RIGHT}")
    for n in range(150):
        broker.publish(document(f"{n:03}", 0, n="many" if n == 3 else n))
    assert {each.documents[0]: each.uncertainty for each in broker.advance(END)}["149"] == "unreadable_value"


@pytest.mark.parametrize("operator", ["FOLLOWED", "PRECEDED"])
def test_buckets_order_the_documents_of_a_hot_key_by_their_ids(tmp_path, operator):
    both = Both(tmp_path, f"{LEFT} NOT {operator} BY{{a = b WHERE abs(x - y) < 2, 1 h}} {RIGHT}", buckets=2)
    rng = random.Random(0)
    documents = [document(f"{n:03}", 0, n=rng.randrange(150)) for n in rng.sample(range(180), 180)]
    for start in range(0, 180, 60):
        both.publish(documents[start : start + 60])
    assert both.advance(to_microseconds(END))
