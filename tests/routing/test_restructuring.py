"""Sites on the way run the steps that transformations share, and all answers stay those of one broker."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Any

import pyarrow as pa
import pytest

from sardonyx import Broker, BrokerSettings, Document, Limits, Subscription
from sardonyx.routing import Interests, Network, parts
from sardonyx.routing.table_versions import TableVersion
from tests.routing.hops import Journey, told_by, travel
from tests.routing.orders import CHAIN, compared, of, orders


@pytest.mark.parametrize("aggregate", [False, True])
def test_one_template_with_many_constants(aggregate: bool) -> None:
    """Each link carries values in the place of lines, and only for the customers behind it."""
    journey = compared({"oslo": [of(1)], "rome": [of(n) for n in (2, *range(4, 40))]}, aggregate=aggregate)
    assert [journey.steps(site) for site in ("london", "oslo", "rome")] == [2, 2, 2]
    assert [journey.links[site].value.count(b"<order ") for site in ("london", "oslo", "rome")] == [2, 1, 1]
    assert b"<line" not in journey.links["london"].value


@pytest.mark.parametrize("aggregate", [False, True])
def test_a_restructured_document_goes_only_where_it_is_wanted(aggregate: bool) -> None:
    journey = compared({"oslo": [of(n) for n in range(3, 70)], "rome": [of(99)]}, aggregate=aggregate)
    assert {site: journey.steps(site) for site in journey.links} == {"london": 2, "oslo": 2}


@pytest.mark.parametrize("aggregate", [False, True])
def test_a_fork_runs_the_further_steps_of_each_branch(aggregate: bool) -> None:
    excerpt = "<r>{count($o/line), substring($o/note, 1, 20)}</r>"
    length = "<r>{count($o/line), string-length($o/note)}</r>"
    journey = compared({"oslo": [of(1, excerpt)], "rome": [of(2, length)]}, aggregate=aggregate)
    assert [journey.steps(site) for site in ("london", "oslo", "rome")] == [1, 2, 2]
    assert [b"<note" in journey.links[site].value for site in ("london", "oslo", "rome")] == [True, False, False]
    assert b"<line" not in journey.links["london"].value


@pytest.mark.parametrize(
    "query",
    [
        of(2, "substring($o/note, 1, 12)"),
        of(2, "<r>{(sum($o/line/price), sum($o/none), count($o/line)) ! (. div 7)}</r>"),
        of(2, "<r>{sum($o/line/xs:decimal(price)) div 7, max($o/line/none), min($o/line/(price * -0))}</r>"),
        of(2, "<r>{distinct-values($o/line/price) = 2.50, distinct-values($o/line/(sku, price))}</r>"),
        of(2, "<r>{contains($o/note, 'much'), exists($o/line[price > 9]), substring-after($o/note, 'none')}</r>"),
        of(2, "<r>{$o/name, $o/../@day/string(), $o/preceding-sibling::order/name, sum($o/line/price)}</r>"),
        of(2, "<r>{count($o/line), $o is /orders/order[2], current-dateTime()}</r>"),
        of(2, "<r>{count($o/line) + $o/name}</r>"),
        of(2, "<p:r xmlns='urn:d' p:k='{count($o/*:line)}'>{$o/*:name}<s/></p:r>"),
        of(2, "<r>{count($o/any:line)}</r>"),
        "for $o at $i in //order order by sum($o/line/price) descending return <r i='{$i}'>{$o/name}</r>",
        "for $o in /orders/order[2] let $l := $o/line let $s := <s>{avg($l/price)}</s> return ($s, $s)",
        "<all>{for $n in //note return <n>{substring($n, 1, 5)}</n>}</all>",
        "for $o in /orders return count($o//line)",
        of(2, "<r>{format-number(sum($o/line/price), '0.00'), max($o/line/xs:int(price * 2))}</r>"),
        of(2, "<r>{count(for $l in $o/line group by $sku := $l/sku return $sku)}</r>"),
        of(2, "element {$o/name} {switch (count($o/line)) case 32 return 'all' default return 'some'}"),
        "declare variable $rate := 1.19; " + of(2, "<r>{sum($o/line/(price * $rate))}</r>"),
    ],
)
def test_results_and_errors_are_the_same(query: str) -> None:
    journey = compared({"oslo": [query]}, namespaces={"p": "urn:p", "any": ["", "urn:*"]})
    assert journey.steps("london") and journey.steps("oslo")


@pytest.mark.parametrize("aggregate", [False, True])
@pytest.mark.parametrize("name", ["'d'", "if ($o/line) then 'd' else ()"])
def test_steps_and_conditions_keep_their_decimal_formats(name: str, aggregate: bool) -> None:
    call = f"format-number(-count($o/line), '0', {name})"
    prologs = [f"declare decimal-format d minus-sign='{sign}'; " for sign in "~_"]
    journey = compared({"oslo": [prolog + of(2, f"<r>{{{call}}}</r>") for prolog in prologs]}, aggregate=aggregate)
    assert journey.steps("oslo") or name != "'d'"  # With a computed name, the document may be projected instead.
    query = f"for $o in /orders/order where {call} = '~32' return $o/name"
    journey = compared({"oslo": [prologs[0] + query], "rome": [prologs[1] + query]}, aggregate=aggregate)
    assert journey.subscribers() == ["oslo0"]


def test_notify_empty() -> None:
    journey = compared({"oslo": [f"<all>{{{of(1)}}}</all>", f"<all>{{{of(9)}}}</all>"]}, notify_empty=True)
    assert journey.steps("oslo") == 2
    assert journey.subscribers() == ["oslo0", "oslo1"]


@pytest.mark.parametrize(
    ("queries", "document"),
    [
        pytest.param([of(2)], orders(price="unknown"), id="a step fails"),
        pytest.param([of(2, "<r>{distinct-values($o/line/price)}</r>")], orders(price="\u241f"), id="the separator"),
        pytest.param([of(2), of(2, "<r>{$o/@*}</r>")], orders(), id="somebody reads all attributes"),
        pytest.param([of(1), "/orders/order[count(@*) = 1]/name"], orders(), id="a condition counts attributes"),
        pytest.param([of(2), of(2, "$o")], orders(), id="somebody copies the item"),
        pytest.param([of(2, "substring($o/name, 1, 1)")], orders(), id="the projection is smaller"),
        pytest.param([of(2, "count($o/line)"), of(1, "string-length($o/note)")], orders(), id="no step is shared"),
    ],
)
def test_projection_is_the_fallback(queries: list[str], document: Document) -> None:
    journey = compared({"oslo": queries}, document)
    assert journey.part("london") is not None
    assert journey.steps("london") == journey.steps("oslo") == 0


def test_a_document_cannot_bring_values_of_its_own() -> None:
    part = compared({"oslo": [of(2)]}).part("oslo")
    assert part is not None
    forged = orders(attributes=" ".join(f"{name}='i666'" for name in part.steps))
    assert compared({"oslo": [of(2)]}, forged).steps("london") == 0


def test_what_is_beyond_the_budget_stays_a_dead_letter() -> None:
    query = of(2, "<r>{count(for $a in $o/line, $b in $o/line, $c in $o/line return 1)}</r>")
    assert compared({"oslo": [query]}).steps("oslo") == 1
    journey = compared({"oslo": [query]}, settings=BrokerSettings(limits=Limits(cost_limit=20_000)))
    assert journey.steps("oslo") == 0
    assert [json.loads(value)["error"]["kind"] for value in journey.told] == ["cost_limit"]


def test_a_remainder_query_may_be_longer_than_a_site_allows() -> None:
    assert compared({"oslo": [of(2)]}, settings=BrokerSettings(limits=Limits(query_bytes=200))).steps("oslo") == 2


@pytest.mark.parametrize("reached", ["london", "oslo"])
@pytest.mark.parametrize(
    ("query", "is_answered"),
    [
        (of(1, "<other>{count($o/line) * 2}</other>"), True),
        (of(1, "<total>{sum($o/line/price) + count($o/line/sku)}</total>"), False),
        (of(1, "<r>{$o/line[1]}</r>"), False),
        (of(1, "<r>{count($o/@*)}</r>"), False),
        (f"<r>{{{of(2)}}}</r>", False),
    ],
)
def test_a_subscription_that_changes_on_the_way(reached: str, query: str, is_answered: bool) -> None:
    """It gets the new result if the steps are enough for that, and otherwise the old."""
    network, one = Network(CHAIN, aggregate=True), Broker()
    network.register("oslo", former := Subscription("s", of(1), language="xquery"))
    changed = Subscription("s", query, language="xquery", notify_empty=query.startswith("<"))
    one.register(changed if is_answered else former)
    journey = travel(network, "paris", orders(), lambda site: site == reached and network.register("oslo", changed))
    assert journey.steps("london") == 2
    assert journey.told == told_by(one, [orders()])


def _announcing(change: Any) -> tuple[Journey, Broker]:
    """The journey to a subscription whose column `steps` has been changed on its way to paris."""
    network, one, subscription = Network(CHAIN), Broker(), Subscription("s", of(2), language="xquery")
    one.register(subscription)
    network.register("london", subscription)
    interests = Interests.of(
        "london", 99, pa.table({"subscription_id": ["s"], "query": [of(2)], "language": ["xquery"]})
    )
    (row,) = interests.queries.to_pylist()
    changed = pa.Table.from_pylist([row | {"steps": change(row["steps"])}], interests.queries.schema)
    assert network.routers["paris"].learn(replace(interests, queries=changed))
    return travel(network, "paris", orders()), one


@pytest.mark.parametrize(
    "steps",
    [
        "",
        "[]",
        '{"needs": 1, "steps": []}',
        '{"needs": ["/\\ud800"], "steps": []}',
        '{"needs": ["all items"], "steps": []}',
        '{"needs": [], "steps": [{"name": "n", "query": "1", "uris": [], "item": "/a?\\tfalse()", "needs": []}]}',
    ],
)
def test_unreadable_steps_mean_the_whole_document(steps: str) -> None:
    journey, one = _announcing(lambda _: steps)
    assert journey.links["london"].value == orders().payload
    assert journey.told == told_by(one, [orders()])


@pytest.mark.parametrize("other", ["1 + count(", "count(("])
def test_no_other_step_runs_under_the_name_of_one(other: str) -> None:
    journey, one = _announcing(lambda steps: steps.replace("count(", other))
    assert journey.steps("london") == 0
    assert journey.told == told_by(one, [orders()])


def test_too_many_templates_leave_their_steps_to_later_hops(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(parts, "_MOST_TEMPLATES", 1)
    journey = compared({"oslo": [of(1)], "rome": [of(2, "count($o/line)")]}, aggregate=False)
    assert [journey.steps(site) for site in ("london", "oslo", "rome")] == [0, 2, 1]


def test_explain_says_what_links_carry() -> None:
    network = Network([("paris", "london"), ("paris", "oslo"), ("paris", "rome")], aggregate=True)
    network.register("london", Subscription("s", of(2, "count($o/line)"), language="xquery"))
    network.register("oslo", Subscription("s", of(2, "$o/name"), language="xquery"))
    network.register("rome", "s", "/orders")
    said, journey = network.routers["paris"].explain(orders()), travel(network, "paris", orders())
    assert sorted((one.link, one.form, one.steps) for one in said) == [
        ("london", "restructured", ("for $v0 in /orders/order return count($v0/line)",)),
        ("oslo", "projected", ()),
        ("rome", "whole", ()),
    ]
    sent = {site: len(one.value) for site, one in journey.links.items()}
    for site in ("london", "oslo"):
        sent[site] += len(replace(journey.part(site), table=TableVersion()).header())
    assert {one.link: one.size_bytes for one in said} == sent
