"""Queries that relate the records of one document: their cost is linear, and their answers are those of a scan."""

import math
import random
import re

import pytest
from benchmarks.record_shapes import EVERYDAY, JOINS, RecordShape, shop
from benchmarks.records import require_right_answer
from lxml import etree

from sardonyx import Broker, BrokerSettings, Limits
from tests.property.profiles import SEED, rounds
from tests.support.drivers import engine

ORDERS = 2_000
LARGE, SMALL = shop(ORDERS), shop(160)
UNITS = 400
"""What the default budget has for each order of the largest document, and less than one for each pair of records."""

SPELLINGS = [
    RecordShape(query, language, query)
    for language, query in (
        ("xpath", "//order[sum(preceding-sibling::order/total) > 9000]"),
        ("xpath", "//order[sum((preceding-sibling::order | .)/total) > 9000]"),
        ("xpath", "//order[sum(total | preceding-sibling::order/total) > 9000]"),
        ("xquery", "for $o in //order return round(sum(($o/preceding-sibling::order | $o)/total))"),
        ("xquery", "for $o in //order return round(sum(($o/preceding-sibling::order, $o)/total))"),
        ("xquery", "for $o in //order return round(sum(($o/preceding-sibling::order/total, $o/total)))"),
        ("xpath", "//order[not(following-sibling::refund)]"),
        ("xpath", "//order[concat('c', buyer) = //customer/@id]"),
        ("xpath", "//order[total * 1.1 > ../order/total]"),
        ("xpath3", "//order[number(total) > max(preceding-sibling::order/number(total))]"),
        ("xpath3", "//order[number(buyer) = //customer/@no]"),
        ("xpath3", "/shop[not(orders/order/string(@id) = products/product/string(@sku))]"),
        ("xpath3", "//customer[every $o in //order satisfies not($o/@customer = @id)]"),
        ("xpath3", "for $o in //order, $c in //customer return if ($c/@id = $o/@customer) then $c else ()"),
        ("xquery", "for $o in //order return round(sum($o/preceding-sibling::order/xs:decimal(total)))"),
        ("xquery", "let $all := //order for $o at $i in $all return round(sum($all[position() <= $i]/total))"),
        ("xquery", "let $all := //order/total for $o at $i in $all return round(sum(subsequence($all, 1, $i)))"),
        ("xquery", "for $o in //order return $o/preceding-sibling::order[@customer = $o/@customer][1]/total"),
        ("xquery", "for $o in //order return //customer[@id = $o/@customer][1]/name"),
        ("xquery", "for $o in //order where count($o/following-sibling::order) < 3 return $o/total"),
        ("xquery", "for $o in //order where $o/@customer = $o/../../customers/customer/@id return $o/total"),
        ("xquery", "for $o in //order, $c in //customer let $k := $c/@id where $k = $o/@customer return $c/name"),
        ("xquery", "for $o in //order, $c in //customer let $k := +$c/@no, $v := +$o/buyer where $v eq $k return 1"),
        ("xpath3", "//order[some $c in //customer satisfies (let $k := $c/@id return $k = @customer)]"),
        ("xquery", "for $d in distinct-values(//date/xs:date(.)) return count(//order[xs:date(date) eq $d])"),
        ("xquery", "for $o in //order return count($o/../order[number(total) > number($o/total)])"),
        ("xquery", "for $o in //order let $v := +$o/total return $o/following-sibling::order[total > $v][1]/total"),
        ("xquery", "for $o in //order let $v := +$o/total return $o/preceding-sibling::order[total < $v][1]/total"),
        ("xquery", "for $o in //order return count((//order except $o)[@customer = $o/@customer])"),
    )
]


def _named(shape: RecordShape) -> str:
    return shape.name


@pytest.mark.parametrize("shape", EVERYDAY + JOINS + SPELLINGS, ids=_named)
def test_a_shape_is_right_and_linear(shape: RecordShape) -> None:
    require_right_answer(shape, SMALL, Broker())
    is_nearest = "$v][1]" in shape.name  # the mean distance grows with the logarithm of the records
    units = 2 * UNITS if is_nearest or shape.name == "three lists" else UNITS
    broker = Broker(BrokerSettings(limits=Limits(cost_limit=units * ORDERS)))
    broker.register_many([shape.subscription()])
    assert broker.match(LARGE) == [shape.name]


def records(chance: random.Random) -> bytes:
    """Keys that are equal as numbers but not as texts; in some documents a few are missing, doubled or no numbers."""
    odd = chance.sample(["", "<k>1</k><k>2</k>", "<k>x</k>", "<k>NaN</k>", "<k>-0</k>"], chance.choice((0, 0, 1, 2)))

    def record() -> str:
        value = chance.choice(("{}", "{}", "0{}", "{}.0")).format(chance.randrange(30))
        key = chance.choice(odd) if odd and chance.random() < 0.03 else f"<k>{value}</k>"
        inner = "<l n='1'><k>3</k></l>" * (len(odd) == 2 and chance.random() < 0.05)
        return f"<l n='{chance.randrange(9)}'>{key}{inner}</l>"

    return "<o><g>{}</g><g>{}</g></o>".format(*("".join(record() for _ in range(n)) for n in (75, 8))).encode()


_KEYS = (
    *("{}/k", "{}/k", "{}/@n", "string({}/k)", "number({}/k)", "{}/k * 1", "xs:decimal({}/k)", "xs:float({}/k)"),
    *("xs:integer({}/@n)", "{}/k/number()", "({}/k, {}/@n)", "({}/k > 9)", "({}/@n, 7)", "{}/k[. > 9]"),
    *("count({}/preceding::l)", "(count({}/following::l) idiv 4)", "({}/@n mod 2)", "string({}/@n)"),
)
_LOOPS = (
    "for $b in {all} where {b} {op} {a} return $b/@n/string()",
    "for $b at $j in {all} let $z := 1 idiv $b/@n where $z = 0 and {a} {op} {b} return $j",
    "for $b in {all}, $c in $b/k where {b} {op} {a} return string($c)",
    "for $b in {all}, $c in 1 idiv ($b/@n + $i - 70) where {b} {op} {a} return $c",
    "for $b in {all} let $k := {b}, $v := {a}, $w := $k where $w {op} $v return count($k)",
    "for $b at $j in {all} let $k := ({b}, $j) where $k {op} {a} return $j",
    "for $b in {all} let $v := ({a}, $b/@n) where {b} {op} $v return count($v)",
    "$a/(for $b in {all} let $k := ({b}, @n) where $k {op} {a} return count($k))",
    "some $b in {all} satisfies (let $k := {b} return $k {op} {a})",
    "for $b in {all}/self::*[{own} {op} {a}] return $b/@n/string()",
    "some $b in {all} satisfies ($b/@n > 4 and {b} {op} {a})",
    "every $b in {all} satisfies not({b} {op} {a})",
    "count({all}[{own} {op} {a}])",
    "{all}[@n > 2][{own} {op} {a}][last()]/@n/string()",
    "{all}/k[string(../@n) {op} string($a/@n)][1]/string()",
    "{a} {op} {all}/({own})",
    "{all}[position() {op} $i]/({own}) {op} {a}",
    "{all}/({own}) {op} {all}/(@n + $i)",
    "index-of({all}/({own}), {a})",
    "{total}({all}[position() {op} $i - 9]/({own}))",
    "{total}(subsequence({all}, 1, $i)/k)",
    "count({all}[position() > $i - 50 and position() <= $i]/k[. = $a/k])",
    "for $b in {all} return if ({b} {op} {a}) then $b/@n/string() else ()",
    "for $b in {all} where 1 idiv ($b/@n + $i - 70) < 9 return if ({b} {op} {a}) then () else 1",
    "for $b at $j in {all} return if ({b} {op} {a}) then $j else if ($j {op} $i) then 0 else ()",
    "for $b at $j in {all} where $j {op} $i - 9 and not({b} {op} {a}) return $j",
    "every $b in {all} satisfies ($b is $a or {b} {op} {a})",
    "sum({all}[{own} {op} {a} or k = $a/@n]/@n)",
    "sum({all}[not({own} {op} {a} or . >> $a)]/@n)",
    "sum({all}[. << $a][{own} {op} {a}]/@n)",
    "sum({all}[{own} {op} {a}]/@n)",
    "sum(for $b in {all} where {b} {op} {a} return $b/@n * $a/@n)",
    "{total}({all}[position() > $i]/({own}))",
    "({all} except $a)[{own} {op} {a}][position() < 3]/@n/string()",
)
_SEQUENCES = ("//l", "$all", "reverse($all)", "$a/../l", "$a/preceding-sibling::l", "$a/following::l[@n > 1]")
_SEQUENCES += ("$a/preceding-sibling::l[@n > 2] | $a",)


def loop(chance: random.Random) -> tuple[str, str]:
    """A query, and the same on a sequence that is made anew in each turn, so that it is scanned."""
    key, other, form, items = (chance.choice(pool) for pool in (_KEYS, _KEYS, _LOOPS, _SEQUENCES))
    parts = {
        "a": (key if chance.random() < 0.4 else other).replace("{}", "$a"),
        "b": key.replace("{}", "$b"),
        "own": key.replace("{}", "."),
        "op": chance.choice(("=", "=", "=", "=", "eq", "<", ">=", "le", "gt", "!=", "ne")),
        "total": chance.choice(("sum", "min", "max", "count", "avg")),
    }
    around = "let $all := //l for $a at $i in $all[position() mod 3 = 0] let $i := 3 * $i return ({}, '|')"
    shared, scanned = (around.format(form.format(all=f"({it})", **parts)) for it in (items, f"tail(($i, {items}))"))
    return shared, scanned


@rounds(60, 5_000)
def test_results_and_errors_are_those_of_a_scan(count: int) -> None:
    for seed in range(count):
        chance = random.Random(SEED * 1_000_003 + seed)
        payload, (shared, scanned) = records(chance), loop(chance)
        assert engine.evaluate(shared, payload) == engine.evaluate(scanned, payload), (shared, payload)


_AXES = ("preceding-sibling::", "following-sibling::", "preceding::", "following::", "../", "ancestor::o//")
_RESTS = ("", "/k", "/@n", "//k", "[@n > 3]/k", "/k[1]", "/..", "[2]", "[k][last()]", "/k/../@n")
_TESTS = (
    "count({}) mod 3 = 1",
    "sum({}) mod 3 < 1",
    "k > {}",
    "@n * 4 >= {}",
    "string(k) = {}",
    "not({})",
    "@n * 4 = {}",
)
_VARIABLE_RESTS = ("[k = $v]", "[@n = $v][1]", "[k][@n = $v][last()]/k", "/k[. = $v][1]", "[3][@n = $v]", "/*[. = $v]")
_VARIABLE_RESTS += ("[@n != $v][2]", "[@n <= number($v)][k][last() - 1]", "[not(@n = $v)][position() < 4][@n > 2][1]")
_VARIABLE_RESTS += ("[@n > number($v)][1]", "[k][number(@n) < number($v)][2]/k")


def _exact_sum(_context, nodes) -> float:
    """`sum` with correctly rounded summands: libxml2 misreads the last bits of a number with very many digits."""
    total = 0.0
    for text in (each if isinstance(each, str) else "".join(each.itertext()) for each in nodes):
        total += float(text) if re.fullmatch(r"-?\d+\.?\d*", text) else math.nan
    return total


@rounds(40, 3_000)
def test_paths_among_many_siblings_agree_with_libxml2(count: int) -> None:
    for seed in range(count):
        chance = random.Random(SEED * 1_000_003 + seed)
        payload, step = records(chance), chance.choice(_AXES) + chance.choice("ll*")
        root, broker = etree.fromstring(payload), Broker()
        path = f"//l[{chance.choice(_TESTS).format(step + chance.choice(_RESTS))}]"
        selected = root.xpath(path.replace("sum(", "exact-sum("), extensions={(None, "exact-sum"): _exact_sum})
        broker.register("s", f"count({path}) = {len(selected)}")
        assert broker.match(payload) == ["s"], (path, payload)
        path = step + chance.choice(_VARIABLE_RESTS)
        found = (line.xpath(path, v=line.get("n")) for line in root.iter("l"))
        expected = " ".join(",".join(node.xpath("string()") for node in nodes) for nodes in found)
        query = f"for $l in //l let $v := $l/@n return string-join($l/{path}, ',')"
        assert engine.evaluate(query, payload).text == expected, (path, payload)
        path = step + "[k][@n > number($v)]"
        ranks = " ".join(str(len(line.xpath(path, v=line.get("n")))) for line in root.iter("l"))
        assert engine.evaluate(f"//l ! (let $v := @n return count({path}))", payload).text == ranks, (path, payload)


@pytest.mark.parametrize("before", ["$a/preceding-sibling::l", "$a/preceding-sibling::l[@n > 2]", "$a/preceding::k"])
@pytest.mark.parametrize("own", ["$a", "$a/k", "$a[@n > 4]", "$a/following-sibling::l[1]", "$a/preceding::l[1]"])
@pytest.mark.parametrize("form", ["{0} | {1}", "{1} | {0}", "{0}, {1}", "(), {0}, {1}, {1}", "{1}, {0}"])
def test_earlier_records_with_further_nodes_are_those_of_a_scan(before: str, own: str, form: str) -> None:
    payload = records(random.Random(SEED))
    query = "for $a in //l let $all := ({}) return (count($all), sum($all/@n), $all[last()]/string(), sum($all//@n))"
    shared, scanned = (query.format(form.format(each, own)) for each in (before, f"tail(($a, {before}))"))
    assert engine.evaluate(shared, payload) == engine.evaluate(scanned, payload)
