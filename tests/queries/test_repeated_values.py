"""Long lists, values of ancestors and nearest matches: linear in every place, with the answers and errors of a scan."""

import random
from typing import Any

import pytest
from lxml import etree

from sardonyx import Broker, BrokerSettings, Fields, Limits, MatchReport
from tests.property.profiles import SEED, rounds
from tests.support.drivers import engine

pytestmark = pytest.mark.filterwarnings("ignore:field .* is in no document")

ROWS = 1_200
LINEAR = BrokerSettings(limits=Limits(cost_limit=300 * ROWS))
"""A quarter of a unit for each pair of rows."""
REPORT = "<o><h n='1'>A</h>{}<h n='2'>B</h>{}</o>".format(
    "".join(f"<l><k>k{n}</k><x>{n}</x></l>" for n in range(ROWS)),
    "".join(f"<p id='p{n}' no='{n or 'none'}'>N{n}</p>" for n in range(300)),
)
LISTS = {"CODES": str(tuple(f"k{n}" for n in range(-900, 7))), "NUMBERS": str(tuple(range(ROWS - 7, ROWS + 900)))}

# A condition on the row `$l`, and for how many rows it holds.
IN_XPATH = {
    "$l/../p[@id = 'p1'] = 'N1'": ROWS,
    "$l/k/ancestor::o/p[last()] = 'N299'": ROWS,
    "count($l/../l | $l/../p) - 1493 > $l/x": 7,
    "$l/parent::o[count(l[x > 5]) > 5]": ROWS,
    "not(contains($l/.., 'absent'))": ROWS,
    "$l/preceding-sibling::h[1] = 'A'": ROWS,
    "$l/preceding-sibling::*[@n][1] = 'A'": ROWS,
    "$l/preceding-sibling::l[last()]/k = 'k0'": ROWS - 1,
    "($l/preceding-sibling::l)[last()]/x < 7": 7,
    "sum($l/preceding-sibling::l[position() <= 3]/x) = 6": 1,
    "$l/k/preceding::*[not(self::k or self::x or self::l)][1] = 'A'": ROWS,
    "$l/following-sibling::p[2] = 'N1'": ROWS,
    "$l/following::h[@n = 2][1] = 'B'": ROWS,
    "$l/preceding-sibling::h": ROWS,
    "not($l/x + 7 = $l/../l/x)": 7,
    "not(number($l/x) < $l/preceding-sibling::l/x)": ROWS,
    "not($l/following-sibling::l/x < number($l/x))": ROWS,
}
IN_XPATH3 = IN_XPATH | {
    "$l/k = CODES": 7,
    "not(CODES = lower-case($l/k))": ROWS - 7,
    "$l/x = NUMBERS": 7,
    "$l/k[. = CODES]": 7,
    "exists(index-of(CODES, $l/k))": 7,
    "(some $c in CODES satisfies $c = $l/k)": 7,
    "(let $k := $l/k return exists(CODES[. = $k]))": 7,
    "(every $p in $l/../p satisfies starts-with($p, 'N'))": ROWS,
    "$l/x + 7 > max(for $m in $l/../l return $m/x * 1)": 7,
    "(let $o := $l/.. return $l/x + 1493 < count(($o/l, $o/p)))": 7,
    "exists(for $c in CODES return if ($c = $l/k) then 1 else ())": 7,
    "(every $m in //l satisfies $m/k is $l/k or $m/k != $l/k)": ROWS,
    "(every $m in //l satisfies $m/x < $l/x + 7)": 7,
    "max($l/following-sibling::l/x) <= $l/x + 7": 7,
    "avg($l/preceding-sibling::l/x) <= 3": 7,
}
CASES = [(condition, "xpath") for condition in IN_XPATH] + [(condition, "xpath3") for condition in IN_XPATH3]


def written_out(query: str) -> str:
    for name, values in LISTS.items():
        query = query.replace(name, values)
    return query


def read(document: str | bytes, path: str, language: Any, broker: Broker, rows: str = "//l") -> MatchReport:
    fields = Fields({"rows": {"each": rows, "fields": {"v": path}}}, language=language)
    return broker.match_batch([document], fields=fields)


def values_of(report: MatchReport) -> list[str | None]:
    return [row["v"] for row in report.fields["rows"][0].as_py()]


@pytest.mark.parametrize(("condition", "language"), CASES)
def test_filters_and_fields_are_linear(condition: str, language: str) -> None:
    count, relative = IN_XPATH3[condition], written_out(condition).replace("$l/", "")
    for query, holds in ((f"count(//l[{relative}]) = {count}", True), (f"//l[{relative}][not(k)]", False)):
        broker = Broker(LINEAR)
        assert not broker.register_many([("s", query, language)]).refused
        assert broker.match(REPORT) == ["s"] * holds
    found = values_of(read(REPORT, f"self::l[{relative}]/k", language, Broker(LINEAR)))
    assert ROWS - found.count(None) == count


TRANSFORMATIONS = {f"for $l in //l where {condition} return <r/>": count for condition, count in IN_XPATH3.items()} | {
    "declare variable $codes := CODES; for $l in //l where $l/k = $codes return <r/>": 7,
    "for $l in //l return if ($l/k = CODES) then <r/> else ()": 7,
    "for $l in //l, $c in CODES where $l/k = $c return <r/>": 7,
    "let $rate := count(//h) for $l in //l where $l/x * 2 + 14 > max($l/../l/(x * $rate)) return <r/>": 7,
    "for $l in //l, $c in CODES return if ($l/k = $c) then <r/> else ()": 7,
    "for $l in //l return for $c in CODES return if ($l/k != $c) then () else <r/>": 7,
    "for $h in //l/preceding-sibling::h[1] return <r/>": 1,
}


@pytest.mark.parametrize("query", TRANSFORMATIONS)
def test_transformations_are_linear(query: str) -> None:
    broker = Broker(LINEAR)
    assert not broker.register_many([("s", written_out(query), "xquery")]).refused
    assert broker.transform(REPORT) == {"s": "<r/>" * TRANSFORMATIONS[query]}


@pytest.mark.parametrize(
    "block",
    [
        "/o/g[sum(l/x) > {}]/l[k->a]",
        "/o/g[l/x > {}]/l[k->a]",
        "/o/g[l[xs:decimal(x) > {}]]/l[k->a]",
        "/o/g/l[../l/x > {}][k->a]",
        "/o/g/l[x + sum(../l/x) > {}][k->a]",
    ],
)
def test_a_block_of_a_join_measures_each_ancestor_once(block: str) -> None:
    works = []
    for count in (150, 300):
        broker = Broker()
        for limit in (1, 50):
            broker.register(str(limit), block.format(limit) + " JOIN{a = b, 1 h} /s[k->b]", language="xscl")
        rows = "<l><k>other</k><x>0</x></l>" * count
        broker.publish("<o>" + "".join(f"<g>{rows}<l><k>{x}</k><x>{x}</x></l></g>" for x in (5, 70)) + "</o>")
        works.append(broker.stats()["join_work"])
        for key, expected in ((5, ["1"]), (70, ["1", "50"])):
            assert sorted(found.subscription_id for found in broker.publish(f"<s><k>{key}</k></s>")) == expected
    assert works[1] < 2.5 * works[0]


def growth(query: str, language: str) -> float:
    """The work for twice the rows against the work for some rows, which are in two groups."""
    works = []
    for count in (200, 400):
        broker = Broker()
        assert not broker.register_many([("s", query, language)]).refused
        broker.match("<o>" + "".join(f"<l><c>{n % 2}</c><x>{n}</x><y>{n + 1}</y></l>" for n in range(count)) + "</o>")
        works.append(broker.stats()["transformation_work" if language == "xquery" else "filter_work"])
    return works[1] / works[0]


@pytest.mark.parametrize(
    "value",
    [
        "count(//l[x = $l/y or y = $l/x])",
        "count(//l[x <= number($l/x) and y > number($l/x)])",
        "count($l/../l[. << $l])",
        "sum($l/../l[c = $l/c]/x)",
        "sum(for $m in //l return if ($m/c = string($l/c)) then $m/x * 2 else ())",
        "sum($l/preceding-sibling::l[c = $l/c]/x)",
        "$l/preceding-sibling::l[c = $l/c][1]/x",
        "count($l | //l[c = $l/c][1])",
    ],
)
def test_alternatives_ranges_and_groups_are_linear(value: str) -> None:
    assert growth(f"some $l in //l satisfies {value} < 0", "xpath3") < 2.5
    assert growth(f"for $l in //l return <r>{{{value}}}</r>", "xquery") < 2.5


def test_a_sliding_window_does_not_filter_all_rows() -> None:
    """Each value of `$v` comes twice, which does not pay for testing the rows outside its windows."""
    window = "(//l)[position() >= $i and position() < $i + 32]"
    query = f"for $l at $i in //l let $v := $i mod (count(//l) idiv 2) return count({window}[x != $v])"
    assert growth(query, "xquery") < 2.5


@pytest.mark.parametrize("path", ["../p[@no = 5]", "/o/p[@no = 5]", "concat(k, /o/p[@no = 5])", "sum(../p/@no)"])
def test_a_shared_error_is_reported_for_each_row(path: str) -> None:
    report = read(REPORT, path, "xpath3", Broker(LINEAR))
    assert report.field_errors["kind"].to_pylist() == ["dynamic_error"] * ROWS


@pytest.mark.parametrize("matcher", engine.MATCHERS)
def test_long_lists_of_one_form_stay_apart(matcher: Any) -> None:
    broker = Broker(BrokerSettings(matcher=matcher))
    lists = [(*(f"z{n}" for n in range(99)), last) for last in ("k1", "none", "k2")]
    broker.register_many([(codes[-1], f"count(//l[exists(index-of({codes}, k))]) = 1", "xpath3") for codes in lists])
    assert sorted(broker.match(REPORT)) == ["k1", "k2"]


def groups(chance: random.Random, values: str = "0123456") -> bytes:
    """Rows and a few headings, in groups that are nested and large enough for values to be remembered."""

    def rows(count: int) -> str:
        names = chance.choices("lh", (12, 1), k=count)
        return "".join(f"<{name} n='{chance.randrange(99)}'><k>{chance.choice(values)}</k></{name}>" for name in names)

    return f"<o><g n='1'>{rows(30)}<g n='2'>{rows(70)}</g>{rows(9)}</g><h n='3'>{rows(30)}</h></o>".encode()


_SIDEWAYS = ("preceding-sibling", "following-sibling", "preceding", "following")
_POSITIONS = (
    *("1", "1", "2", "40", "0", "1.5", "last()", "last() - 1", "last() div 2", "position() < 3", "3 >= position()"),
    *("position() > last() - 2", "position() != 2", "position() > 1 and position() <= 4", "position() mod 9 = 1"),
)
_UPWARD = ("..", "../..", "parent::g", "ancestor::g", "ancestor::*[2]", "ancestor-or-self::*[l][1]", "parent::g/..")


@rounds(40, 3_000)
def test_positions_and_ancestors_agree_with_libxml2(count: int) -> None:
    for seed in range(count):
        chance = random.Random(SEED * 1_000_003 + seed)
        pick, payload = chance.choice, groups(chance)
        step = f"{pick(('', '', 'k/', '../*[k = 1]/'))}{pick(_SIDEWAYS)}::{pick(('h', 'l', '*', 'node()'))}"
        step += pick(("", "", "[@n < 9]", "[*][@n]"))
        sideways = f"{pick((step, step, f'({step})'))}[{pick(_POSITIONS)}]{pick(('', '', '[k > 2]', '[1]'))}"
        upward = f"({pick(_UPWARD)}/l[k > 2] | {pick((*_UPWARD, '.'))}/*[@n < 50])"
        rows = list(etree.fromstring(payload).iter("l"))
        for total in (f"sum({sideways}/@n)", f"sum({upward}/@n)"):
            expected = [f"{row.xpath(total):.0f}" for row in rows]
            assert values_of(read(payload, total, "xpath", Broker())) == expected, (total, payload)
            assert engine.evaluate(f"//l/{total}", payload).text == " ".join(expected), (total, payload)


_OVER_ANCESTORS = (
    "sum(for $m in $l/{up}/l return $m/@n * {value})",
    "count($l/{up}/l[k > {value}])",
    "count($l/{up}/l[k > 3]) + {value}",
    "string-join($l/{up}/*/@n, string({value}))",
    "(every $m in $l/{up}/l satisfies $m/@n + {value} > 3)",
    "(let $g := $l/{up} return sum(($g/l/k, {value})))",
    "sum($l/{up} ! (count(*[@n > 9]) * position() + {value}))",
)
_VALUES = ("2", "$v", "$l/@n", "$l/../@n", "count($l/ancestor::*)")


@rounds(12, 1_000)
def test_values_and_errors_are_those_of_one_row_alone(count: int) -> None:
    for seed in range(count):
        chance = random.Random(SEED * 1_000_003 + seed)
        payload = groups(chance, "0123456" * 20 + "x")
        value = chance.choice(_OVER_ANCESTORS).format(up=chance.choice(_UPWARD), value=chance.choice(_VALUES))
        field = f"let $l := ., $v := number(@n) return {value}"
        together = values_of(read(payload, field, "xpath3", Broker()))
        query = f"for $v in (1, 2), $l in ROWS return concat({value}, '.')"
        results = engine.evaluate(query.replace("ROWS", "//l"), payload)
        for index in chance.sample(range(len(together)), 4):
            row = f"(//l)[{index + 1}]"
            assert values_of(read(payload, field, "xpath3", Broker(), row)) == [together[index]], (field, payload)
            if results.text is not None:
                alone = engine.evaluate(query.replace("ROWS", row), payload).text
                assert alone == " ".join(results.text.split()[index :: len(together)]), (query, payload)
