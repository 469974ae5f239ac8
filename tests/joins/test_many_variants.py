"""Joins that differ in constants which are not indexed, in their blocks or in `WHERE`."""

from collections.abc import Iterable
from datetime import timedelta
from itertools import permutations
from pathlib import Path

import pytest

from sardonyx import Broker, BrokerSettings, Document, Notification
from tests.support.drivers.composed import BUDGET, Population, assert_growth
from tests.support.generators.composed import compose
from tests.support.generators.composed.documents import NOW, events
from tests.support.generators.composed.slots import Shape, Slot
from tests.support.oracles.composed import assert_answers_agree

SLOTS = (
    Slot(lambda random: f"{random.uniform(0.9, 1.3):.4f}", None),
    Slot(lambda random: random.randint(3, 9), None),
    Slot(lambda random: f"'q{random.getrandbits(20):x}'", None),
)
ORDER, SHIPMENT, SECOND_ORDER, PAYMENT = (
    f"S/{kind}->r{block}[line[price * «0» > 140]][code->code{block}][price->price{block}]"
    for kind, block in (("order", 0), ("shipment", 1), ("order", 1), ("payment", 2))
)
DEARER = "$code0 = $code1 WHERE xs:decimal($price1) > xs:decimal($price0)"
VALUES = ["1", "2.5", "12", "x3", "", " ", "7 <&\r", "-4", "NaN", "30"]


def shape_of(template: str) -> Shape:
    return Shape("xscl", 0, template, SLOTS)


def answers(notifications: Iterable[Notification]) -> list[tuple[object, ...]]:
    return sorted((item.subscription_id, item.documents, item.result) for item in notifications)


@pytest.mark.parametrize(
    "rest",
    [
        f"JOIN{{{DEARER} + «1», «1» min}} {SHIPMENT}",
        f"FOLLOWED BY{{{DEARER} * «0», -200 s TO «1» min}} {SECOND_ORDER}",
        f"JOIN{{{DEARER} * «0» + 9 or contains($code1, «2»), «1» min}} {SHIPMENT}",
        f"JOIN{{$code0 = $code1 AND $r0/@status = $r1/@status, «1» min}} {SHIPMENT}",
        f"NOT FOLLOWED BY{{{DEARER} * «0», «1» min}} {SHIPMENT}",
        f"NEXT{{{DEARER} * «0», «1» min}} {SHIPMENT}",
        f"FOLLOWED BY{{$code0 = $code1, «1» min}} {SHIPMENT} FOLLOWED BY{{$code1 = $code2, 4 min}} {PAYMENT}",
    ],
    ids=["pair", "twins", "clan", "two keys", "absence", "next", "chain"],
)
def test_many_sources_on_one_key_agree_with_the_definition(rest: str) -> None:
    stream = events(18, lines=2, keys=1, gap=timedelta(minutes=1))
    assert len(set(assert_answers_agree(shape_of(f"{ORDER} {rest}"), 40, stream))) > 1


@pytest.mark.parametrize("operator", ["FOLLOWED BY", "NEXT"])
@pytest.mark.parametrize(
    "condition",
    [
        "contains(q, '{n}') and p != q",
        "not(starts-with(y/v, '{n}')) and y/v = '{n}' or p * {n} > q + {n}",
        "q = ('{n}', 'x{n}') or not(xs:decimal(y/v) * {n} > xs:decimal(p) + 9)",
        "string-length(concat(y/v, x/w)) * {n} = 12",
        "sum(y/v) * {n} > p + {n}",
    ],
)
def test_filters_of_pairs_lose_no_condition(operator: str, condition: str) -> None:
    """A broker with six variants uses no filters. Some subscriptions come and go after the filters are built."""
    query = f"/e->x[@k->a][v[1]->p] {operator}{{{{a = b WHERE {condition}, 2 s}}}} /e->y[@k->b][v[1]->q]"
    elements = ["<v>" + "".join(f"&#{ord(character)};" for character in value) + "</v>" for value in VALUES]
    contents = [*elements, *(first + second for first, second in zip(elements[:4], elements[2:], strict=False))]
    stream = [
        Document(str(number), f"<e k='1'>{content}</e>", timestamp=NOW + timedelta(seconds=number))
        for number, content in enumerate(contents)
    ]

    def run(numbers: range) -> list[Notification]:
        broker = Broker(BrokerSettings(threads=1), lateness=0)
        rows = {n: (str(n), query.format(n=n), "xscl") for n in numbers}
        assert not broker.register_many([row for number, row in rows.items() if number != 12]).refused
        notifications = list(broker.publish_many(stream[:8]))
        if 12 in rows:
            broker.register_many([rows[12]])
            broker.unregister("7")
        return [*notifications, *broker.publish_many(stream[8:])]

    assert answers(run(range(1, 13))) == answers(run(range(1, 7)) + run(range(7, 13))) != []


def holding(conditions: list[str], first: str, second: str) -> set[str]:
    """Returns the conditions that hold for a pair of documents with these values."""
    broker, query = Broker(), "/e->x[@k->a][v->p] FOLLOWED BY{a = b WHERE #, 2 s} /e->y[@k->b][v->q]"
    assert not broker.register_many((text, query.replace("#", text), "xscl") for text in conditions).refused
    stream = [
        Document(str(number), f"<e k='1'><v>{value}</v></e>", timestamp=NOW + timedelta(seconds=number))
        for number, value in enumerate((first, second))
    ]
    return {item.subscription_id for item in broker.publish_many(stream)}


def test_variants_that_differ_only_in_their_inputs() -> None:
    conditions = [f"a + b + p + q > 900 or {first} - {second} > 2" for first, second in permutations("abpq", 2)]
    assert holding(conditions, "1", "9") == {text for text in conditions if "or q" in text}


def test_a_predicate_that_both_versions_of_xpath_read() -> None:
    conditions = [f"y/v[. > '2'] = 'z{number}' or string-join(y/v[. > '2'], '-') = 'x3'" for number in range(10)]
    assert holding(conditions, "1", "x3") == set(conditions)


def test_an_error_beside_an_empty_operand_is_not_false() -> None:
    conditions = [f"not(xs:decimal(y/w) {rest} + 1)" for rest in ("> xs:decimal(p)", "gt xs:decimal(p)", "> p")]
    assert holding(conditions, "1", "1") == set(conditions)
    assert not holding(conditions, "x", "1")


@pytest.mark.parametrize(
    "term",
    [
        "(xs:date($r#/due) - xs:date(xs:dateTime($r#/sent)))",
        "adjust-date-to-timezone(xs:date($r#/due))",
        "adjust-time-to-timezone(xs:time(xs:dateTime($r#/sent)))",
    ],
)
def test_a_duration_is_added_to_any_computed_value(term: str) -> None:
    condition = f"{term.replace('#', '1')} > {term.replace('#', '0')} + xs:dayTimeDuration('PT«1»7H')"
    template = f"S/order->r0[code->code0] JOIN{{$code0 = $code1 WHERE {condition}, 9 min}} S/shipment->r1[code->code1]"
    assert len(set(assert_answers_agree(shape_of(template), 8))) > 1


def test_a_clan_does_not_rule_out_its_new_member() -> None:
    template = f"{ORDER} FOLLOWED BY{{{DEARER} * «0» + 900, 1 h}} S/shipment[code->code1][price->price1]"
    broker = Population(shape_of(template), 40).broker
    stream = events(5, lines=8, keys=1, gap=timedelta(minutes=1))
    assert not broker.publish_many(stream[:3]).notifications
    query = template.replace("* «0» > 140", "* 2 > 140").replace("«0» + 900", "0.1 + 1")
    broker.register_many([("new", query, "xscl")])
    assert [item.subscription_id for item in broker.publish_many(stream[3:])] == ["new"]


@pytest.mark.parametrize("operator", ["FOLLOWED BY", "NOT FOLLOWED BY"])
def test_sources_share_the_text_of_a_root(operator: str, tmp_path: Path) -> None:
    shape = shape_of(f"{ORDER} {operator}{{$code0 = $code1, 5 min}} S/shipment[code->code1]")
    first, shipment, _, second = events(4, lines=32, keys=2, gap=timedelta(minutes=1))
    original, restored = (Population(shape, 60).broker for _ in range(2))
    original.publish_many([first] if operator == "FOLLOWED BY" else [first, shipment, second])
    original.save_state(tmp_path / "state")
    restored.restore_state(tmp_path / "state")
    assert len(restored.joins.save()) - len(original.joins.save()) < len(first.payload) // 2
    results = []
    for broker in (original, restored):
        assert max(broker.stats()["join_state_bytes"], (tmp_path / "state").stat().st_size) < 12 * len(first.payload)
        results.append(answers([*broker.publish_many([shipment]), *broker.advance(NOW + timedelta(hours=1))]))
        broker.publish("<other/>", stream="S", timestamp=NOW + timedelta(days=1))
        assert broker.stats()["join_state_bytes"] < len(first.payload)
    assert results[0] == results[1] and len(results[0]) == 60


@pytest.mark.parametrize(
    ("template", "factor"),
    [
        (f"{ORDER} JOIN{{{DEARER} + 900, 1 h}} {SHIPMENT}", 4.5),
        (
            f"{ORDER} JOIN{{$code0 = $code1, 1 h}} {SHIPMENT} JOIN{{$code1 = $code2 WHERE $price2 < 0, 1 h}} {PAYMENT}",
            4.5,
        ),
        ("S/order[code->a] JOIN{a = b WHERE contains(t, «2»), 1 h} S/shipment[code->b][title->t]", 1.2),
        ("S/order[code->a][price->p] NEXT{a = b WHERE q * «0» > p * «0» + 900, 1 h} S/order[code->b][price->q]", 2),
    ],
    ids=["blocks", "chain", "substrings", "factors"],
)
def test_work_of_four_times_the_variants(template: str, factor: float) -> None:
    """The work is linear in the variants of blocks, and about constant in those of `WHERE`."""
    shape = shape_of(template)
    assert_growth(shape, *(Population(shape, count).cost(lines=2) for count in (60, 240)), factor, allowance=0)


@pytest.mark.parametrize("seed", [5, 8, 12, 17])
def test_generated_shapes_stay_within_their_share_of_the_budget(seed: int) -> None:
    shape = compose("xscl", seed)
    small, large = (Population(shape, count, BUDGET * 200 // 10_000).cost() for count in (50, 200))
    assert not large.errors
    assert_growth(shape, small, large, factor=4.5, allowance=5_000)
