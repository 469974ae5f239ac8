"""`group by`, clauses in any order, `switch`, declared variables, computed names and the integer types."""

from collections import Counter
from pathlib import Path
from xml.etree import ElementTree

import pytest

from sardonyx import Broker, BrokerSettings, Limits, Subscription, _core, errors
from sardonyx.routing.interests import filters_of
from sardonyx.settings import MatcherName
from tests.property.answers import compare
from tests.routing.filters import announced, naive
from tests.support.drivers import engine
from tests.support.oracles import libxml2, reference_tree, saxon
from tests.support.oracles.decomposed import Decomposed

ORDER = (
    b'<order id="7" xmlns:p="urn:p"><status>paid</status><day>2026-03-04</day>'
    b'<l k="a"><c>tea</c><q>2</q></l><l k="b"><c>jam</c><q>10</q></l><l k="c"><c>tea</c><q>5</q></l>'
    b'<l k="d"><q>1</q></l><p:note>x</p:note></order>'
)

QUERIES = (
    "for $l in //l group by $c := $l/c order by $c return <g c='{$c}'>{sum($l/q), $l/@k/string()}</g>",
    "for $l at $i in //l let $c := $l/c, $big := $l/q > 3 group by $c, $big order by $c, $big return <g>{$i}</g>",
    "let $n := 1 for $l in //l group by $c := $l/c order by $c return count($n)",
    "let $n := //q group by $k := 1 return sum($n)",
    "for $x in (1, 1.0, 1e0, '1', 0e0 div 0, 0e0 div 0) group by $k := $x order by count($x) return $x[1]",
    "for $l in //l group by $c := $l/c where $c = 'tea' for $m in $l order by $m/q return string($m/@k)",
    "for $l in //l group by $k := $l/* return 1",
    "for $l in //l group by $k := $l/c, $k := $l/q > 3 order by $k return count($l)",
    "for $l in //l let $e := <e>{$l/q}</e> group by $c := $l/c order by $c return <g>{$e}</g>",
    "for $l in //l where $l/q > 1 let $v := $l/q * 2 where $v < 20 return <v>{$v}</v>",
    "for $l in //l order by number($l/q) for $x in $l/* let $n := name($x) stable order by $n return string($x)",
    "let $n := count(//l) where $n > 3 for $l in //l order by $l/@k descending where $l/c return string($l/@k)",
    "switch (//status) case 'open' case 'paid' return <ok/> default return <other/>",
    "switch (//none) case '' return 1 case () return 2 default return 3",
    "switch (/order/@id) case 7 return 'number' case //l[1]/@k case '7' return 'text' default return ()",
    "switch (0e0 div 0) case 1 return 1 case xs:float('NaN') return 2 default return 3",
    "switch (//c) case 'tea' return 1 default return 2",
    "switch (1) case (1, 2) return 1 default return 2",
    "//l[switch (c) case 'tea' return q > 3 default return false()]",
    "declare variable $least := 3; //l[q > $least]/c",
    "declare variable $a := $b + 1; declare variable $b := count(order/l); //l[q = $a]/string(@k)",
    "declare variable $n := name(); declare variable $all := .; //c ! ($n, count($all//l), position())",
    "declare variable $x := 1; for $x in ($x, 2) return $x",
    "declare variable $v := for $l in //l return number($l/q); for $l in //l return $l/q div sum($v)",
    "declare variable $e := <e/>; declare variable $n := count(//l); <r xmlns='urn:r'>{$e, $n, $e}</r>",
    "declare variable $unused := 1 div 0; declare variable $x external := 2; $x",
    "<o>{for $a in //l/@k return element {$a} {attribute {local-name($a)} {$a/../q}}}</o>",
    "declare namespace p = 'urn:q'; element {name(/*/*[last()])} {attribute {'p:' || //status} {1}}",
    "<r xmlns='urn:r'>{element {' e ' || ''} {attribute {'k' || 1} {}}, element {'Q{}' || 'f'} {}}</r>",
    "element {'Q{urn:x}' || //status} {attribute {'Q{urn:y}k' || 1} {}, attribute {'xml:' || 'lang'} {'en'}}",
    "deep-equal(element {//status} {attribute {//l[1]/@k} {1}}, <paid a='1'/>)",
    "<o>{for $n in (1 to 20, 18) return attribute {'a' || $n} {}}</o>",
    "element {name(/*/*[last()])} {}",
    "element {//day} {}",
    "element {//c} {}",
    "element {//none} {}",
    "element {1} {}",
    "<o>{attribute {'xmlns'} {}}</o>",
    "sum(//q/xs:int(.)), xs:long(3.9e0), xs:byte(true()), xs:unsignedByte('-0'), xs:int(2147483647) + xs:int(1)",
    "xs:unsignedLong('18446744073709551615'), xs:negativeInteger(-99999999999999999999999999999999999999999)",
    "('127', '128', '-128', '-129', '1.0', '') ! (. castable as xs:byte)",
    "//l[xs:short(2)]/c",
    "xs:unsignedLong('18446744073709551616')",
    "xs:positiveInteger(0.5)",
    "xs:int(0e0 div 0)",
    "xs:int(xs:date(//day))",
    "<t d='{format-date(//day, '[D].[M].')}'>{format-number(sum(//q) * 1e5, '#,##0.00')}</t>",
)


@pytest.mark.parametrize("query", QUERIES)
def test_as_in_saxon(query: str) -> None:
    ours, theirs = engine.evaluate(query, ORDER), saxon.run(query, ORDER)
    assert ours.error == theirs.error
    assert saxon.same(ours.text or "", theirs.text or "")


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("for $x in (0.1, xs:float(0.1)) group by $k := $x return count($x)", "2"),
        ("for $l in //l group by $c := $l/c group by $n := count($l) return ($n, $c, count($l))", "2 tea 2 1 jam 2"),
    ],
)
def test_groups_as_in_the_recommendation(query: str, expected: str) -> None:
    """Saxon keeps a float apart from the decimal that equals it, and loses variables at a second `group by`."""
    assert engine.evaluate(query, ORDER).text == expected


@pytest.mark.parametrize("strategy", engine.STRATEGIES)
def test_every_strategy_gives_the_same(strategy: str) -> None:
    index = engine.transformations([{"subscription_id": one, "query": one} for one in QUERIES], strategy=strategy)
    results, failed = engine.transformed(index, ORDER)
    expected = {query: engine.evaluate(query, ORDER) for query in QUERIES}
    assert dict(results) == {query: outcome.text for query, outcome in expected.items() if not outcome.error}
    assert set(failed) == {query for query, outcome in expected.items() if outcome.error}


FILTERS = {
    "//l[xs:int(q) > 9]": True,
    "//l[xs:byte(q * 20) > 100]": False,
    "//l[q castable as xs:negativeInteger]": False,
    "//l[format-number(q, '000') = '005']": True,
    "/order[format-date(day, '[FNn]') = 'Wednesday']": True,
    "/order[format-dateTime(xs:dateTime(xs:date(day)), '[H]') = '1']": False,
}


@pytest.mark.filterwarnings("ignore::UserWarning")
@pytest.mark.parametrize("matcher", ["naive", "inverted", "xpush"])
def test_every_matcher_gives_the_same(matcher: MatcherName) -> None:
    broker = Broker(BrokerSettings(matcher=matcher))
    assert not broker.register_many([(query, query, "xpath3") for query in FILTERS]).refused
    assert set(broker.match(ORDER)) == {query for query, matches in FILTERS.items() if matches}


@pytest.mark.parametrize("form", ["//l[xs:int(q) = #]", "//l[format-number(q, '0') = '#']"])
def test_filters_that_differ_in_a_constant_are_indexed(form: str) -> None:
    broker = Broker()
    assert not broker.register_many([(str(n), form.replace("#", str(n)), "xpath3") for n in range(2000)]).warnings
    assert sorted(map(int, broker.match(ORDER))) == [1, 2, 5, 10]


def test_other_sites_and_databases_miss_nothing() -> None:
    tables = filters_of(announced(*(Subscription(query, query, "xquery") for query in QUERIES)))
    decomposed = Decomposed(engine.transformation_table({"subscription_id": one, "query": one} for one in QUERIES))
    root = reference_tree.build(libxml2.parse(ORDER))
    assert [query for row, query in enumerate(QUERIES) if not list(decomposed.holding(row, root))] == []
    for broker in (naive(tables[0]), naive(*tables)):
        assert set(broker.match(ORDER)) == set(QUERIES)


def test_projections_give_the_same() -> None:
    told: Counter[str] = Counter()
    for query in QUERIES:
        compare([query], [ORDER], None, told)
    assert told["everything"] == 0
    assert told["part"] < told["bytes"] * 0.7


def test_saved_and_opened(tmp_path: Path) -> None:
    sound = [query for query in QUERIES if not engine.evaluate(query, ORDER).error]
    broker = Broker()
    rows = [*((query, query, "xquery") for query in sound), *((query, query, "xpath3") for query in FILTERS)]
    assert not broker.register_many(rows).refused
    broker.save(tmp_path / "index")
    opened = Broker.open(tmp_path / "index")
    assert opened.transform(ORDER) == {query: engine.evaluate(query, ORDER).text for query in sound}
    assert set(opened.match(ORDER)) == {*sound, *(query for query, matches in FILTERS.items() if matches)}


@pytest.mark.parametrize(
    ("query", "kind"),
    [
        ("declare variable $a := $b; declare variable $b := $a; 1", "variable"),
        ("declare variable $a := $l; for $l in //l return $a", "variable"),
        ("declare variable $a := 1; declare variable $a := 2; 1", "query_syntax"),
        ("declare variable $a := 1; declare namespace p = 'u'; 1", "query_syntax"),
        ("declare variable $a := p:a; <r xmlns:p='u'>{$a}</r>", "unbound_prefix"),
        ("declare variable $a := matches(., '(' || ''); 1", "query_syntax"),
        ("declare variable $a := <a/>; $a/b", "unsupported"),
        ("let $k := 1 return for $l in //l group by $k return 1", "variable"),
        ("for $l in //l let $e := <e/> group by $l return $e/b", "unsupported"),
        ("(switch (1) case 1 return <a/> default return ())/b", "unsupported"),
        ("switch (1) case 1 default return 2", "query_syntax"),
        ("element {} {}", "query_syntax"),
        ("for $l in //l " + "where 1 " * 500 + "return 1", "query_limit"),
        (f"declare variable $a := '{'x' * 100_000}'; ({'$a, ' * 20} 1)", "query_limit"),
    ],
    ids=lambda value: value[:60],
)
def test_refusals(query: str, kind: str) -> None:
    with pytest.raises(errors.SubscriptionError) as caught:
        Broker().register("q", query, language="xquery")
    assert caught.value.kind == kind


@pytest.mark.parametrize("query", ["switch (a) case 1 return 1 default return 2", "for $a in a group by $a return 1"])
def test_xpath3_has_no_forms_of_xquery(query: str) -> None:
    with pytest.raises(errors.UnsupportedError, match="XQuery, not xpath3"):
        Broker().register("q", query, language="xpath3")


@pytest.mark.parametrize(
    "query",
    [
        "declare variable $c := 'none'; <r>{//l[c = $c]}</r>",
        "declare variable $found := for $l in //l where $l/c = 'none' return $l; <r>{$found}</r>",
        "element {//status} {for $l in //l where $l/c = 'none' return $l}",
        "<r>{for $l in //l group by $c := $l/c where $c = 'none' return $l}</r>",
    ],
)
def test_tags_around_nothing_are_no_result(query: str) -> None:
    for strategy in engine.STRATEGIES:
        index = engine.transformations([{"subscription_id": "q", "query": query}], strategy=strategy)
        assert engine.transformed(index, ORDER) == ([], {})


COUNT = 200
ITEM = "<item><tag>w7</tag><q>7</q><day>2007-01-01</day></item>"


@pytest.mark.parametrize(
    "form",
    [
        "for $i in //item where $i/tag = 'w#' group by $q := $i/q return count($i)",
        "for $i in //item group by $t := $i/tag where $t = 'w#' return count($i)",
        "for $i in //item group by $t := string($i/tag) where $t = 'w#' return count($i)",
        "for $i in //item group by $q := xs:int($i/q) where $q = # return count($i)",
        "for $i in //item where $i/q > 1 let $t := $i/tag where $t = 'w#' return $t",
        "for $i in //item where $i/q > 1 for $t in $i/tag where $t = 'w#' return $t",
        "for $i in //item order by $i/q where $i/tag = 'w#' return $i/q",
        "declare variable $tag := 'w#'; <r>{//item[tag = $tag]/q}</r>",
        "declare variable $q := # * 2; for $i in //item where $i/q * 2 = $q return $i/tag",
        "switch (//tag) case 'v#' case 'w#' return <hit/> default return ()",
        "for $i in //item return switch ($i/tag) case 'v#' return 1 case 'w#' return 2 default return ()",
        "for $i in //item where $i/tag = 'w#' return element {$i/tag} {}",
        "element {name(/*)} {//item[tag = 'w#']/q}",
        "for $i in //item where xs:int($i/q) = # return $i/tag",
        "for $i in //item where format-number($i/q, '0') = '#' return $i/tag",
        "for $i in //item where format-date($i/day, '[Y01]') = '0#' return $i/tag",
    ],
)
def test_only_plans_with_a_result_are_looked_at(form: str) -> None:
    rows = [{"subscription_id": str(n), "query": form.replace("#", str(n))} for n in range(COUNT)]
    index = engine.transformations(rows)
    assert [key for key, _ in index.transform(ITEM)] == ["7"]
    assert index.profile_transformations([_core.Document.parse(ITEM)])["candidates"] == 1
    assert not Broker().register_many([(row["subscription_id"], row["query"], "xquery") for row in rows]).warnings


def test_many_thresholds_on_the_totals_of_groups_are_not_reported() -> None:
    form = "for $i in //item group by $t := $i/tag where sum($i/q) > {} return $t"
    assert not Broker().register_many([(str(n), form.format(n), "xquery") for n in range(COUNT)]).warnings


def test_a_declared_constant_gives_the_plan_of_its_literal() -> None:
    written = "for $i in //item where $i/q > 5 return element a {$i/tag}"
    declared = "declare variable $n := 5; for $i in //item where $i/q > $n return element {'a'} {$i/tag}"
    index = engine.transformations([{"subscription_id": query, "query": query} for query in (written, declared)])
    assert index.stats()["plans"] == 1


RECORDS = 3000
LARGE = ("<o>" + "".join(f"<l><c>c{n // 3}</c><x>{n}</x></l>" for n in range(RECORDS)) + "</o>").encode()


def _failures(query: str, units_per_record: int, strategy: str) -> dict[str, str]:
    rows = [{"subscription_id": "q", "query": query}]
    index = engine.transformations(rows, strategy=strategy, cost_limit=units_per_record * RECORDS)
    return engine.transformed(index, LARGE)[1]


@pytest.mark.parametrize("strategy", ["shared", "naive"])
@pytest.mark.parametrize(
    "query",
    [
        "for $l in //l group by $c := $l/c return <g>{sum($l/x)}</g>",
        "let $all := //l for $l in $all group by $c := $l/c order by $c return count($l)",
        "declare variable $sum := sum(for $l in //l return $l/x * 2); for $l in //l return $l/x div $sum",
        "declare variable $last := for $l in //l where $l/x > 2998 return $l/c; for $l in //l return <r>{$last}</r>",
        "for $l in //l return element {$l/c} {format-number($l/x, '#,##0.00')}",
        "for $l in //l return switch ($l/c) case 'c1' return 1 default return 2",
    ],
)
def test_cost_is_linear_and_charged(query: str, strategy: str) -> None:
    assert _failures(query, 300, strategy) == {}
    assert _failures(query, 10, strategy) == {"q": "cost_limit"}


def _result(query: str, xml: str, **limits: int) -> str:
    broker = Broker(BrokerSettings(limits=Limits(**limits)))
    broker.register("q", query, language="xquery")
    report = broker.publish(xml)
    return "".join([*(str(each.result) for each in report), *(each.message for each in report.dead_letters)])


def test_a_constructor_in_a_loop_is_written_at_once() -> None:
    query = "for $o in /o return <r>{for $l in //l return <a><b>{$l/c/text()}</b><d>{$l/x/text()}</d></a>}</r>"
    result = _result(query, f"<o>{'<l><c>1</c><x>2</x></l>' * 500}</o>", cost_limit=100_000)
    assert result == f"<r>{'<a><b>1</b><d>2</d></a>' * 500}</r>"


@pytest.mark.parametrize("start", ["p:a", "a p:b='2'"])
def test_a_copied_attribute_rebinds_no_prefix_of_its_start_tag(start: str) -> None:
    name = start.split()[0]
    result = _result(f"<r xmlns:p='urn:1'><{start}>{{//n/@*}}</{name}></r>", "<o xmlns:p='urn:p'><n p:c='1'/></o>")
    (element,) = ElementTree.fromstring(result)
    assert {element.tag, *element.attrib} - {"a"} == {"{urn:1}a" if name == "p:a" else "{urn:1}b", "{urn:p}c"}


def test_the_computed_namespaces_of_an_element_are_limited() -> None:
    query = "<r>{for $f in //f return attribute {$f/@n} {1}}</r>"
    many, one = ("".join(f"<f n='Q{{u{n % count}}}a{n}'/>" for n in range(300)) for count in (300, 1))
    assert "more than 256 times" in _result(query, f"<o>{many}</o>")
    assert len(ElementTree.fromstring(_result(query, f"<o>{one}</o>")).attrib) == 300


def test_a_bounded_integer_type_is_routed_like_an_integer() -> None:
    routed = [announced(Subscription("s", f"//l[xs:{to}(q) > 5]", "xpath3"))["query"] for to in ("int", "integer")]
    assert routed[0] == routed[1]
