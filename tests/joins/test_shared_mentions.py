"""Joins that read the same node with `sx:mentions` in different ways get the answers that each gets alone."""

from datetime import UTC, datetime, timedelta
from random import Random

import pytest

from sardonyx import Broker, BrokerSettings, Document, JoinSettings, Subscription

START = datetime(2026, 5, 1, tzinfo=UTC)
END = START + timedelta(days=1)
QUERIES = [
    "/order[id->a] NOT FOLLOWED BY{sx:mentions(t, a), 1 h} /note[text->t]",
    "/note[text->t] FOLLOWED BY{sx:mentions(t, a), 1 h} /order[id->a]",
    "/note[text->t] NOT FOLLOWED BY{sx:mentions(t, a), 1 h} /order[id->a]",
    "/note[text->t] NOT FOLLOWED BY{sx:mentions(a, t), 1 h} /order[id->a]",
    "/order[id->a] JOIN{sx:mentions(a, t), 1 h} /note[text->t]",
    "/order[id->a] JOIN{sx:mentions(t/@ref, a), 1 h} /note[text->t]",
    "/order[@k->a] FOLLOWED BY{a = b WHERE not(t/@ref), 1 h} /note[@k->b][text->t]",
    "/note[@k->b][text->t] NOT FOLLOWED BY{b = a WHERE not(t/@ref), 1 h} /order[@k->a]",
]
JOINS = [Subscription(str(number), query, "xscl") for number, query in enumerate(QUERIES)]


def documents(seed):
    random = Random(seed)
    for number in range(40):
        text = random.choice(["", "#", "see # and #"])
        while "#" in text:
            text = text.replace("#", f"R-{random.randint(10, 19)}", 1)
        key, ref = random.randint(1, 5), random.choice(["", f" ref='R-{random.randint(10, 19)}'"])
        forms = [f"<order k='{key}'><id>{text}</id></order>", f"<note k='{key}'><text{ref}>{text}</text></note>"]
        yield Document(str(number), random.choice(forms), timestamp=START + timedelta(minutes=5 * number))


def answers(reports):
    return sorted((item.subscription_id, item.notification_id, item.result) for report in reports for item in report)


@pytest.mark.parametrize("seed", range(3))
def test_joins_that_come_later_and_a_restart_in_another_order_change_no_answer(seed):
    stream = list(documents(seed))
    joins, expected = Random(seed).sample(JOINS, len(JOINS)), []
    for join in joins:
        alone = Broker()
        assert not alone.register_many([join]).refused
        expected += [alone.publish_many(stream if join == joins[0] else stream[10:]), alone.advance(END)]
    broker, reports = None, []
    for start in range(0, len(stream), 10):
        saved = broker and broker.joins.save()
        broker = Broker()
        broker.register_many(Random(start).sample(joins, len(joins)) if start else joins[:1])
        assert not saved or broker.joins.restore(saved) == ([], [])
        reports.append(broker.publish_many(stream[start : start + 10]))
    assert answers([*reports, broker.advance(END)]) == answers(expected)
    assert len({join for join, *_ in answers(expected)}) == len(JOINS)


def test_packed_requests_keep_their_keys_beside_a_new_join():
    settings = BrokerSettings(joins=JoinSettings(state_bytes=100_000, lateness=timedelta(0)))
    first, second = Broker(settings), Broker(settings)
    first.register_many([JOINS[2]])
    second.register_many([JOINS[3], JOINS[2]])
    for number in range(100):
        note = f"<note><text>see R-{number}</text></note>"
        first.publish(note, document_id=str(number), timestamp=START + timedelta(seconds=number))
    assert first.stats()["join_state_values"] < 100
    second.joins.restore(first.joins.save())
    for number in range(1, 100):
        second.publish(f"<order><id>R-{number}</id></order>", timestamp=START + timedelta(minutes=2))
    assert [(item.subscription_id, item.document_id) for item in second.advance(END)] == [("2", "0")]


def test_buckets_give_the_rows_of_a_broker(tmp_path):
    buckets = pytest.importorskip("tests.support.drivers.join_buckets")
    oracle, cluster = buckets.Oracle(JoinSettings()), buckets.Cluster(tmp_path, JoinSettings(), 2)
    stream = list(documents(0))
    for start in range(0, len(stream), 10):
        for runner in (oracle, cluster):
            runner.change(Random(start).sample(JOINS, len(JOINS)) if start else JOINS[:1])
        found = cluster.publish(stream[start : start + 10])
        assert found == oracle.publish(stream[start : start + 10])
        assert found or not start


@pytest.mark.parametrize(
    "query",
    [
        "SELECT <r>{$t}</r> FROM /order[@k->a] JOIN{a = b, 1 h} /note[@k->b][text->t]",
        "/order[@k->a] NOT FOLLOWED BY{a = b AND a = c, 1 h} /note[text[@x->b][@y->c]]",
    ],
    ids=["as an output", "as a branch"],
)
def test_a_node_without_keys_stays_for_a_join_that_reads_no_value_there(query):
    def found(joins):
        broker = Broker()
        assert not broker.register_many(joins).refused
        stream = ["<order k='1'/>", "<order k='2'/>", "<note k='1'><text x='1' y='1'/></note>"]
        timed = [Document(str(at), text, timestamp=START + timedelta(minutes=at)) for at, text in enumerate(stream)]
        return answers([broker.publish_many(timed), broker.advance(END)])

    other = Subscription("other", query, "xscl")
    assert found([JOINS[0], other]) == found([other])
    assert len(found([other])) == 1
