"""Comparisons between the records of one document: their answers, and that their cost is linear in the records."""

import random
from collections import Counter

import pytest
from lxml import etree

from sardonyx import Broker, BrokerSettings, Limits
from tests.property.profiles import SEED, rounds
from tests.support.drivers import engine

RECORDS = 1_000
LINES = "<o>{}</o>".format(
    "".join(f"<l id='i{n}'><k>k{n}</k><c>c{n % 250}</c><x>{n}</x><r>i{n + 1}</r></l>" for n in range(RECORDS))
)
LINEAR = BrokerSettings(limits=Limits(cost_limit=400 * RECORDS))
"""Less than a unit for each pair of records."""


@pytest.mark.parametrize("language", ["xpath", "xpath3"])
@pytest.mark.parametrize(
    ("query", "holds"),
    [
        ("//l[k = preceding-sibling::l/k]", False),
        ("//l[following-sibling::*/k = k]", False),
        ("//k[. = preceding::k]", False),
        ("//l[normalize-space(k) = following::l/k/text()]", False),
        ("count(//l[not(c = preceding-sibling::l/c)]) = 250", True),
        ("count(//l[r = ../l/@id]) = 999", True),
    ],
)
def test_records_are_compared_with_others_in_linear_time(query: str, holds: bool, language: str) -> None:
    broker = Broker(LINEAR)
    broker.register_many([("s", query, language)])
    assert broker.match(LINES) == ["s"] * holds


@pytest.mark.parametrize(
    "members",
    ["//l[c = $c]", "/o/l[$c = c and x >= 0]", "//l[k][c = $c][x]", "(//l)[c = $c]", "$all[c = $c]", "//c[. = $c]/.."],
)
def test_grouping_by_distinct_values_is_linear(members: str) -> None:
    broker = Broker(LINEAR)
    query = f"let $all := //l for $c in distinct-values(//l/c) return <g>{{sum({members}/x)}}</g>"
    broker.register_many([("s", query, "xquery")])
    sums = Counter[int]()
    for n in range(RECORDS):
        sums[n % 250] += n
    done = broker.match_batch([LINES])
    assert done.matches["result"].to_pylist() == ["".join(f"<g>{total}</g>" for total in sums.values())]


@pytest.mark.parametrize("previous", ["$all[$i - 1]", "(//l)[$i - 1]"])
def test_an_item_is_picked_by_its_position_at_once(previous: str) -> None:
    broker = Broker(LINEAR)
    query = f"let $all := //l return count(for $l at $i in $all where $l/x - {previous}/x = 1 return $i)"
    broker.register_many([("s", query, "xquery")])
    assert broker.match_batch([LINES]).matches["result"].to_pylist() == [str(RECORDS - 1)]


@pytest.mark.parametrize(
    ("query", "language", "holds"),
    [
        ("//l[c = ../../h/c]", "xpath", False),
        ("//l[c = ../../long/c]", "xpath", False),
        ("//l[c = ../following-sibling::long/c]", "xpath3", False),
        ("//l[../../h/c = /o/codes/z]", "xpath", False),
        ("//l[../../long/c = /o/codes/z]", "xpath", False),
        ("count(//l[x = ../../codes/z]) = 1000", "xpath", True),
        ("some $l in //l satisfies $l/../../long[c = $l/c]", "xpath3", False),
        ("every $l in //l satisfies //l[c = $l/c]", "xpath3", True),
    ],
)
def test_a_value_that_all_records_have_is_not_looked_up_for_a_short_path(
    query: str, language: str, holds: bool
) -> None:
    lines = "".join(f"<l><c>USD</c><x>{n}</x></l>" for n in range(RECORDS))
    codes = "".join(f"<z>{n}</z>" for n in range(RECORDS))
    broker = Broker(BrokerSettings(limits=Limits(cost_limit=600 * RECORDS)))
    broker.register_many([("s", query, language)])
    document = f"<o><h><c>EUR</c></h><ls>{lines}</ls><long>{'<c>EUR</c>' * 20}</long><codes>{codes}</codes></o>"
    assert broker.match(document) == ["s"] * holds


def test_the_document_node_is_no_child_of_itself() -> None:
    query = "let $all := (/, //l) for $v in (1 to 9) ! 'x' return count($all/node()[o/@k = $v])"
    assert engine.evaluate(query, LINES.replace("<o>", "<o k='x'>")).text == " ".join("0" * 9)


def nested_document(chance: random.Random) -> bytes:
    """Some hundred nodes, with few names and values."""

    def element(depth: int) -> str:
        name, key = chance.choice("llk"), f" k='{chance.randrange(25)}'" * chance.randrange(2)
        if depth == 3 or chance.random() < 0.5:
            return f"<{name}{key}>{chance.choice(('', *range(25)))}</{name}>"
        return f"<{name}{key}>{''.join(element(depth + 1) for _ in range(chance.randint(1, 3)))}</{name}>"

    halves = ("".join(element(1) for _ in range(30)) for _ in range(2))
    return "<o><l>{}</l><l>{}</l></o>".format(*halves).encode()


_KEYS = ("k", "@k", ".", "l/k", "*/@k", "text()", "k/text()", "*")
_AXES = ("preceding-sibling::", "following-sibling::", "preceding::", "following::", "../", "../../descendant::")


@rounds(3, 300)
def test_comparisons_along_axes_agree_with_libxml2(count: int) -> None:
    for seed in range(count):
        chance = random.Random(SEED * 1_000_003 + seed)
        payload = nested_document(chance)
        root = etree.fromstring(payload)
        for axis in _AXES:
            for _ in range(2):
                other = f"{axis}{chance.choice(('l', 'k', '*', 'node()'))}/{chance.choice(_KEYS)}"
                path = f"//{chance.choice(('l', '*', 'text()'))}[{chance.choice(_KEYS)} = {other}]"
                assert engine.evaluate(f"count({path})", payload).text == f"{root.xpath(f'count({path})'):.0f}", path


@rounds(3, 300)
def test_equalities_with_variables_agree_with_libxml2(count: int) -> None:
    forms = (
        "//l[{}]",
        "/o/l/*[{}]",
        "/o/l[1]/k[{}]",
        "(//*)[k][{}]",
        "//k[{} and @k]",
        "/o/l[2]/*[3]/following::l[{}]",
    )
    for seed in range(count):
        chance = random.Random(SEED * 1_000_003 + seed)
        payload = nested_document(chance)
        root, values = etree.fromstring(payload), [*map(str, range(12)), ""]
        for form in (*forms, "//l[{}][2]", "//l[2][{}]", "//*/l[{}]", "//@k[{}]"):
            path = form.format(f"{chance.choice(_KEYS)} = $v")
            expected = " ".join(f"{root.xpath(f'count({path})', v=value):.0f}" for value in values)
            assert engine.evaluate(f"for $v in {tuple(values)} return count({path})", payload).text == expected, path


@pytest.mark.parametrize(
    ("query", "text", "error"),
    [
        ("for $v in (1 to 9) return count(//l[x = $v * 1.0])", " ".join("1" * 9), None),
        ("for $v in (1 to 9) return count(//l[k = ('k1', concat('k', $v))])", "1" + " 2" * 8, None),
        ("for $v in ((1 to 9) ! string(), 1) return count(//l[k = $v])", None, "FORG0001"),
        ("for $v in (1 to 9) return count(//l[k = string(1 idiv (9 - $v))])", None, "FOAR0001"),
        ("for $v in (1 to 9) return count(//l[1 idiv (9 - $v) >= 0][k = string($v)])", None, "FOAR0001"),
        ("for $v in (1 to 9) let $s := (//l, $v[. = 9]) return count($s[k = string($v)])", None, "XPTY0019"),
        ("for $i in (-1, 0, 1, 1000, 1001, 2.0, 2.5) return string((//l)[$i]/x)", "  0 999  1 ", None),
        ("let $s := (5, 6, 7) for $i in (0 to 4) return $s[$i][1]", "5 6 7", None),
    ],
)
def test_other_types_and_errors_are_those_of_a_scan(query: str, text: str | None, error: str | None) -> None:
    outcome = engine.evaluate(query, LINES)
    assert (outcome.text, outcome.error) == (text, error)
