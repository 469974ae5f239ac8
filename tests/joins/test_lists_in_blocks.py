"""Subscribers who each have their own lists in a block share the stored nodes, and keep their own answers."""

from datetime import timedelta
from random import Random

import pytest

from sardonyx import Broker, BrokerSettings, Document, JoinSettings
from tests.joins.sharing import SETTINGS, SLOTS, assert_sharing_changes_no_answer, broker_without_sharing, rows_of
from tests.support.generators.composed.documents import NOW, events
from tests.support.generators.composed.slots import Shape, Slot
from tests.support.oracles.composed import assert_answers_agree


def listed(random, of=8, shortest=1):
    return "(" + ", ".join(f"'c{number}'" for number in random.sample(range(of), random.randint(shortest, 5))) + ")"


CONDITIONS = {
    "list": "[cat = «3»]",
    "negated list and threshold": "[not(cat = «3») and price > «0» - 60]",
    "two tests": "[cat = «3»][qty != «1» or price > «0»]",
}
TEMPLATES = {
    "pair": "S/order/line#[code->a] JOIN{a = b, «1» min} S/shipment/line#[code->b]",
    "inner": "S/order[line#/code->a] FOLLOWED BY{a = b, «1» min} S/*[line#/code->b]",
    "ancestor": "S/*#//line[code->a] FOLLOWED BY{a = b, 3 min} S/*/line#/code->b",
    "next": "S/*/line#[code->a] NEXT{a = b, «1» min} S/*/line#[code->b]",
    "absence": "S/order[line#/code->a] NOT FOLLOWED BY{a = b, «1» min} S/shipment/line#[code->b]",
    "twins": "S/*/line#[code->a] NOT FOLLOWED BY{a = b, -«1» min TO 1 min} S/*/line[cat = «4»][code->b]",
    "chain": "S/*#[code->a] FOLLOWED BY{a = b, «1» min} S/*[code->b] NOT FOLLOWED BY{b = c, 1 min} S/*#[code->c]",
    "sum": "S/*/line#[code->a][qty->q] GROUP{a, «1» min} HAVING sum(q) > «1»",
    "average": "S/*/line#[code->a][qty->q] GROUP{a, «1» min} HAVING avg(q) > «1»",
    "quiet block": "S/*/line#[code->a] QUIET{a, «1» min}",
    "quiet pair": "S/*/line#[code->a] FOLLOWED BY{a = b, 4 min} S/*/line[cat = «4»][code->b] QUIET{a, «1»0 s}",
    "quiet absence": "S/order/line#[code->a] NOT FOLLOWED BY{a = b, 1 min} S/*/line#[code->b] QUIET{a, «1» min}",
}


def shape_of(template, condition):
    return Shape("xscl", 0, template.replace("#", condition), (*SLOTS, Slot(listed, None), Slot(listed, None)))


@pytest.mark.combinations_in_soak
@pytest.mark.parametrize("condition", CONDITIONS)
@pytest.mark.parametrize("name", TEMPLATES)
def test_answers_equal_the_definition_and_survive_edits_and_a_restart(name, condition):
    shape = shape_of(TEMPLATES[name], CONDITIONS[condition])
    assert len(set(assert_answers_agree(shape, 16))) > 1
    assert assert_sharing_changes_no_answer(shape)


@pytest.mark.parametrize("operator", ["FOLLOWED BY", "NEXT", "NOT FOLLOWED BY"])
def test_a_hot_key_loses_no_partner_of_a_rare_list(operator):
    random, query = Random(1), "/a[@c = {}][@k->a] " + operator + "{{a = b, 3 min}} /b[@c = {}][@k->b]"
    rows = [(str(number), query.format(listed(random, 300), listed(random, 300)), "xscl") for number in range(150)]
    stream = [
        Document(str(n), f"<{'ab'[n % 2]} k='' c='c{random.randrange(300)}'/>", timestamp=NOW + timedelta(seconds=n))
        for n in range(500)
    ]

    def answers(broker):
        broker.register_many(rows)
        return sorted(item.notification_id for item in broker.publish_many(stream))

    assert answers(Broker(SETTINGS)) == answers(broker_without_sharing()) != []


def test_packed_requests_keep_their_subscribers_through_a_restart():
    random, settings = Random(2), BrokerSettings(joins=JoinSettings(state_bytes=200_000, lateness=timedelta(0)))
    lists = [listed(random) for _ in range(30)]
    query = "/a[@c = {}][@k->a] NOT FOLLOWED BY{{a = b, 1 h}} /b[@k->b]"
    first, second = Broker(settings), Broker(settings)
    for broker in (first, second):
        broker.register_many((str(number), query.format(text), "xscl") for number, text in enumerate(lists))
    for n in range(240):
        first.publish(f"<a k='{n}' c='c{n // 30}'/>", document_id=str(n), timestamp=NOW + timedelta(seconds=n))
    assert first.stats()["join_state_values"] < 200
    second.joins.restore(first.joins.save())
    found = {(int(item.subscription_id), int(item.document_id)) for item in second.advance(NOW + timedelta(days=1))}
    assert found == {(number, n) for number, text in enumerate(lists) for n in range(240) if f"c{n // 30}" in text}


@pytest.mark.parametrize("condition", CONDITIONS)
def test_a_line_is_stored_once(condition):
    template = "S/*/line#[code->a] FOLLOWED BY{a = b, 1 h} S/refund[code->b]"
    slots = (*SLOTS, Slot(lambda random: listed(random, shortest=2), None))
    broker = Broker()
    broker.register_many(rows_of(Shape("xscl", 0, template.replace("#", CONDITIONS[condition]), slots), 100))
    if condition == "list":
        broker.register("one category", template.replace("#", "[cat = 'c1']"), language="xscl")
    broker.publish_many(events(10, lines=4, keys=10, gap=timedelta(seconds=1)))
    assert broker.stats()["join_state_units"] == 40


def test_restoring_separate_blocks_is_reported(caplog):
    rows = rows_of(shape_of(TEMPLATES["pair"], CONDITIONS["list"]), 120)
    earlier, today = broker_without_sharing(), Broker(SETTINGS)
    for broker in (earlier, today):
        broker.register_many(rows)
    today.joins.restore(today.joins.save())
    assert "its own copy" not in caplog.text
    today.joins.restore(earlier.joins.save())
    assert "its own copy" in caplog.text


def test_a_request_is_compared_only_with_the_replies_that_its_subscribers_await():
    def work(count):
        query = "/a[@c = ('c#', 'd#')][@k->a] NOT FOLLOWED BY{a = b, 1 h} /b[@shop = '#'][@k->b]"
        broker = Broker(BrokerSettings(joins=JoinSettings(state_bytes=20_000)))
        broker.register_many((str(number), query.replace("#", str(number)), "xscl") for number in range(count))
        broker.publish("<a c='d7' k='1'/>", timestamp=NOW)
        assert [item.subscription_id for item in broker.advance(NOW + timedelta(days=1))] == ["7"]
        return broker.stats()["join_work"]

    assert work(400) <= 1.5 * work(50)


@pytest.mark.parametrize(
    "branches", [("[x[. != '#']->p]", "[y[. != '1']->q]"), ("[*[@c != '#']/@c->p]", "[*[@c != '1']/text()->q]")]
)
def test_a_state_continues_after_the_branches_of_a_block_are_swapped(branches):
    def broker_with(branches, names):
        broker, query = Broker(), "/o" + "".join(branches) + " FOLLOWED BY{p = u AND q = v, 1 h} /s[x->u][y->v]"
        assert not broker.register_many((name, query.replace("#", name), "xscl") for name in names).refused
        return broker

    first, second = broker_with(branches, "12"), broker_with(branches[::-1], "21")
    first.publish("<o><x c='1'>1</x><y c='3'>3</y></o>", timestamp=NOW)
    assert second.joins.restore(first.joins.save()) == ([], [])
    report = second.publish("<s><x>1</x><y>3</y></s>", timestamp=NOW + timedelta(minutes=1))
    assert [item.subscription_id for item in report] == ["2"]


@pytest.mark.parametrize("block", ["[st != 'void'][xs:decimal(p) > #]", "[st != 's#'][xs:decimal(p) > 5]"])
def test_unreadable_replies_mark_only_their_own_keys(block):
    broker, query = Broker(), f"/o[k->a] NOT FOLLOWED BY{{a = b, 1 h}} /s/l{block}[k->b]"
    broker.register_many((str(number), query.replace("#", str(number)), "xscl") for number in range(200))
    for key in ("7", "other"):
        broker.publish(f"<o><k>{key}</k></o>", document_id=key, timestamp=NOW)
    lines = "".join(f"<l><k>{key}</k><st/><p>n/a</p></l>" for key in range(200))
    broker.publish(f"<s>{lines}</s>", timestamp=NOW + timedelta(minutes=1))
    marks = {(item.document_id, item.uncertainty) for item in broker.advance(NOW + timedelta(days=1))}
    assert marks == {("7", "unreadable_value"), ("other", None)}


def test_a_total_with_more_thresholds_than_a_series_stores():
    broker = Broker()
    query = "/o[xs:float(@a) > 1][xs:decimal(@b) > 1][@c > 1][@d > 1][@a->k] GROUP{k, 1 h} HAVING count() > 0"
    broker.register("total", query, language="xscl")
    broker.publish("<o a='2' b='2' c='2' d='2'/>", timestamp=NOW)
    assert len(broker.advance(NOW + timedelta(days=1))) == 1


def test_a_total_counts_a_repeated_document_only_if_its_own_list_has_it():
    broker, query = Broker(SETTINGS), "/o[@c = ('#', 'x')][@k->k] GROUP{k, 1 h} HAVING count() > 0"
    broker.register_many(
        [("stays", query.replace("'#'", "'a', 'y'"), "xscl"), ("goes", query.replace("#", "a"), "xscl")]
    )
    broker.publish(document := Document("d", "<o c='a' k='1'/>", timestamp=NOW))
    broker.unregister("goes")
    broker.register("comes", query.replace("#", "b"), language="xscl")
    broker.publish(document)
    assert [item.subscription_id for item in broker.advance(NOW + timedelta(days=1))] == ["stays"]


def test_a_malformed_value_is_reported_only_to_the_subscribers_whose_blocks_accept_it():
    broker = Broker(SETTINGS)
    query = "/o[@k->a][l[@c = ('#', 'x')]/@p->p] FOLLOWED BY{a = b WHERE q > p, 1 h} /s[@k->b][@p->q]"
    broker.register_many((name, query.replace("#", name), "xscl") for name in "abc")
    for category, warned in (("a", "a"), ("b", "ab")):
        broker.publish(f"<o k='1'><l c='c' p='1'/><l c='{category}' p='1,5'/></o>", timestamp=NOW)
        assert broker.joins.for_owners == {("unreadable_value", name) for name in warned}


def test_repeated_malformed_values_do_not_hide_those_of_other_subscribers():
    broker = Broker(SETTINGS)
    query = "/o[@c = ('#', 'x')][@k->a][@p->p] FOLLOWED BY{a = b WHERE q > p, 1 h} /s[@k->b][@p->q]"
    broker.register_many((str(number), query.replace("#", str(number)), "xscl") for number in range(200))

    def warned(categories):
        for category in categories:
            broker.publish(f"<o k='1' c='{category}' p='1,5'/>", timestamp=NOW)
        return {int(name) for _, name in broker.joins.for_owners}

    assert warned([0] * 30 + [1, 2, 3]) == {0, 1, 2, 3}
    assert warned(range(60)) >= set(range(60))


def test_similar_sets_of_subscribers_share_their_memory_and_keep_their_members():
    random, query = Random(3), "/o[@t > {} or @w > {}][@k->a] FOLLOWED BY{{a = b, 1 h}} /s[@k->b]"
    limits = [(random.randrange(1000), random.randrange(1000)) for _ in range(2400)]
    orders = [(500 + n % 10, 500 + n // 10) for n in range(100)]
    broker = Broker(SETTINGS)
    broker.register_many((str(number), query.format(*limit), "xscl") for number, limit in enumerate(limits))
    empty = broker.joins.save()

    def state_bytes(orders):
        broker.joins.restore(empty)
        broker.publish_many(
            Document(str(n), f"<o k='{n}' t='{t}' w='{w}'/>", timestamp=NOW) for n, (t, w) in enumerate(orders)
        )
        return broker.stats()["join_state_bytes"]

    scattered = state_bytes((t % 10 * 80, w % 10 * 80) for t, w in orders)
    assert scattered - state_bytes(orders) > len(orders) * len(limits) / 8 / 2
    broker.joins.restore(broker.joins.save())
    for n, (t, w) in list(enumerate(orders))[::33]:
        found = {
            int(item.subscription_id) for item in broker.publish(f"<s k='{n}'/>", timestamp=NOW + timedelta(seconds=1))
        }
        assert found == {number for number, (total, weight) in enumerate(limits) if t > total or w > weight}
