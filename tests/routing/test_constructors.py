"""Sites on the way run the constructors that transformations share."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from sardonyx import BrokerSettings, Limits, Subscription
from sardonyx.routing import Network, parts
from sardonyx.routing.interests import conditions
from sardonyx.routing.records import Arrival
from sardonyx.subscriptions import tabular
from tests.routing.hops import travel
from tests.routing.orders import CHAIN, compared, of, orders

ITEMS = "for $l in $o/line return <li>{string-join($l/*, ' ')}</li>"
LIST = f"<ul>{{{ITEMS}}}</ul>"


@pytest.mark.parametrize("aggregate", [False, True])
def test_a_shared_constructor_runs_once(aggregate: bool) -> None:
    wanted = {"oslo": [of(1, LIST)], "rome": [of(2, f"<ol for='rome'>{{$o/name, {ITEMS}}}</ol>")]}
    journey = compared(wanted, aggregate=aggregate)
    assert [journey.steps(site) for site in ("london", "oslo", "rome")] == [1, 1, 1]
    assert [journey.links[site].value.count(b"<order ") for site in ("london", "oslo", "rome")] == [2, 1, 1]
    assert b"<line" not in journey.links["london"].value


def test_different_loops_share_an_inner_constructor() -> None:
    query = "for $all in /orders return <r>{{for $o in $all/order return <{0}>{{{1}}}</{0}>}}</r>"
    journey = compared({site: [query.format(site, ITEMS)] for site in ("oslo", "rome")})
    assert b"<line" not in journey.links["london"].value


def test_different_constructors_run_after_the_fork() -> None:
    lists = {site: LIST.replace("li>", f"{site}>") for site in ("oslo", "rome")}
    journey = compared({site: [of(1, f"(string-length($o/note), {one})")] for site, one in lists.items()})
    assert [journey.steps(site) for site in ("london", "oslo", "rome")] == [1, 2, 2]


@pytest.mark.parametrize(
    "query",
    [
        of(2, "<first>{$o/line[1]}</first>"),
        of(2, "<r>{for $l in $o/line group by $sku := $l/sku return element {$sku} {count($l)}}</r>"),
        of(2, "<r>{$o/line ! <li k='{sku}'/>}</r>"),
        of(2, f"(1, {ITEMS}, 2)"),
        of(2, "<r>{1, for $l in $o/line[position() > 99] return <li/>, 2}</r>"),
        of(2, "<r>{for $l in $o/line[position() > 99] return <li/>, $o/@customer}</r>"),
        of(2, f"<r>{{{ITEMS}, $o/@customer}}</r>"),
        of(2, "<r xmlns='urn:d' xmlns:u='urn:unused'>{for $l in $o/*:line[1] return <li>{$l}</li>}</r>"),
        of(2, "<r xmlns:u='urn:u'>{for $l in $o/line[1] return <u:li u:k='1'>{$l}<!--é--><?t d?></u:li>}</r>"),
        of(2, "<r>{for $n in $o/note return <li k='{substring($n, 1, 9)}'>{$o/line[1]}&#13;&lt;</li>}</r>"),
        f"for $o in /orders/order let $list := {LIST} return ($list, <r xmlns='urn:d'>{{$list}}</r>)",
    ],
)
def test_results_and_errors_are_the_same(query: str) -> None:
    assert b"<line" not in compared({"oslo": [query]}).links["london"].value


@pytest.mark.parametrize(
    "result",
    [
        pytest.param("<r>{for $l in $o/line return <li>{$l/sku + 1}</li>}</r>", id="it fails"),
        pytest.param("<r>{1, for $l in $o/line return (2, <li/>)}</r>", id="an atomic value at its edge"),
        pytest.param("<r>{for $l in $o/line[1] return attribute k {$l}}</r>", id="an attribute"),
        pytest.param("<r>{for $l in $o/line return <li>{$l, $l, $l}</li>}</r>", id="the projection is smaller"),
        pytest.param(f'<r k="{{{ITEMS}}}"/>', id="its text is read"),
        pytest.param(f"<r>{{({ITEMS})[2]}}</r>".replace("$l/*", "$l/../@customer"), id="it goes up"),
    ],
)
def test_projection_is_the_fallback(result: str) -> None:
    journey = compared({"oslo": [of(2, result)]})
    assert journey.part("london") is not None and journey.steps("oslo") == 0


def test_a_result_that_is_too_long_stays_a_dead_letter() -> None:
    journey = compared({"oslo": [of(2, LIST)]}, settings=BrokerSettings(limits=Limits(output_bytes=200)))
    assert journey.steps("oslo") == 1
    assert all("error" in json.loads(value) for value in journey.told)


def test_too_many_constructors_leave_atomic_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(parts, "_MOST_TEMPLATES", 1)
    result = "<r>{{string-length($o/note), for $l in $o/line return <{}>{{$l/sku/text()}}</{}>}}</r>"
    journey = compared({site: [of(1, result.format(site, site))] for site in ("oslo", "rome")}, aggregate=False)
    assert [journey.steps(site) for site in ("london", "oslo", "rome")] == [1, 2, 2]


def test_earlier_releases_find_only_atomic_steps() -> None:
    query = of(1, f"<r>{{string-length($o/note), {ITEMS}}}</r>")
    said = json.loads(conditions(tabular.table_of([Subscription("s", query, "xquery")]))["steps"][0].as_py())
    assert [step["query"] for step in said["steps"]] == ["for $v0 in /orders/order return string-length($v0/note)"]
    assert "/orders/order?/line/*#" in said["needs"]


@pytest.mark.parametrize("recording", [")", "(", "9:a", "1:é", "3=:1:a:(", "3=:1:a:@:", "9" * 30 + "=", "1=:("])
def test_a_damaged_value_is_a_dead_letter(recording: str) -> None:
    network = Network(CHAIN)
    network.register("london", Subscription("s", of(2, LIST), "xquery"))
    part = travel(network, "paris", orders()).part("london")
    assert part is not None
    payload = f"<orders><order customer='2' {min(part.steps)}='{recording}'/></orders>".encode()
    arrival = Arrival(replace(orders(), payload=payload), "paris", None, part.header())
    (record,) = network.routers["london"].route([arrival])
    assert "cannot be read" in json.loads(record.value)["error"]["message"]
