"""Work that transformations must not do: plans that a document has nothing for, and values computed again."""

import pyarrow as pa
import pytest

from sardonyx import Broker, BrokerSettings, Limits, _core
from tests.support.drivers import engine

COUNT = 300
ITEM = "<item><title>On W7x</title><tag>w7x</tag><p>7.50</p><day>2007-01-01</day><text>a W9x b</text></item>"


@pytest.mark.parametrize(
    ("condition", "matches"),
    [
        ("$i/tag eq 'w{n}x'", [7]),
        ("'w{n}x' eq normalize-space($i/tag)", [7]),
        ("$i/tag = ('v{n}x', 'w{n}x')", [7]),
        ("ends-with($i/title, 'W{n}x')", [7]),
        ("contains(lower-case($i/title), lower-case('W{n}X'))", [7]),
        ("contains(lower-case($i/title), 'w{n}x') or contains(lower-case($i/text), 'w{n}x')", [7, 9]),
        ("matches($i/title, 'w{n}xs?$', 'i')", [7]),
        ("sx:contains-words(($i/title, $i/text), 'w{n}x')", [7, 9]),
        ("xs:decimal($i/p) > {n}", range(8)),
        ("$i/p = ({n}.5, -1)", [7]),
        ("xs:date($i/day) >= xs:date('2{n:03}-01-01')", range(8)),
        ("xs:dateTime($i/day || 'T00:00:00') > current-dateTime() - xs:dayTimeDuration('P{n}D')", []),
    ],
)
@pytest.mark.parametrize("form", ["for $i in //item where {} return $i/tag", "//item[{}]/tag"])
def test_only_plans_with_a_result_are_looked_at(condition: str, matches: list[int], form: str) -> None:
    condition = condition if "$i" in form else condition.replace("$i/", "")
    rows = [{"subscription_id": str(n), "query": form.format(condition.format(n=n))} for n in range(COUNT)]
    index = engine.transformations(rows)
    assert sorted(int(key) for key, _ in index.transform(ITEM)) == list(matches)
    assert index.profile_transformations([_core.Document.parse(ITEM)])["candidates"] == len(matches)


@pytest.mark.parametrize(
    ("condition", "item"),
    [
        ("$i/tag eq 'w'", "<tag/><tag/>"),
        ("$i/p eq 1", "<p>2</p>"),
        ("ends-with($i/tag, 'w')", "<tag/><tag/>"),
        ("matches(substring($i/tag, 2), 'w')", "<tag/><tag/>"),
        ("$i/p = (1, 2)", "<p>0</p><p>x</p>"),
        ("xs:decimal($i/p) > 5", "<p>1e0</p>"),
        ("xs:date($i/day) > xs:date('2024-01-01')", "<day>Monday</day>"),
        ("xs:duration($i/p) < xs:dayTimeDuration('P1D')", "<p>P2D</p>"),
        ("$i/tag = xs:date('2024-13-01')", ""),
        ("matches($i/tag, concat($pattern, $i/p))", ""),
    ],
)
def test_a_document_on_which_a_condition_fails_is_looked_at(condition: str, item: str) -> None:
    query = f"let $pattern := '(' for $i in //item where {condition} return 1"
    index = engine.transformations([{"subscription_id": "q", "query": query}])
    assert engine.transformed(index, f"<item>{item}</item>".encode()) == ([], {"q": "dynamic_error"})


def test_a_quantifier_in_a_predicate_keeps_the_context() -> None:
    index = engine.transformations([{"subscription_id": "q", "query": "//a[some $x in b satisfies $x/c = d]/d"}])
    assert index.transform("<r><a><b><c>1</c></b><d>1</d></a></r>") == [("q", "<d>1</d>")]


@pytest.mark.parametrize("strategy", engine.STRATEGIES)
@pytest.mark.parametrize(
    "query",
    [
        "//l[normalize-space(@c) != normalize-space(//c)]",
        "for $l in //l[normalize-space(@c) != normalize-space(//c)] return $l",
        "for $l in //l where normalize-space($l/@c) != normalize-space(//c) return $l",
        "for $l at $n in //l return (string(//c)[. = 'x'], $l[@c = 'USD'])",
    ],
)
def test_what_ignores_the_context_is_computed_once(query: str, strategy: str) -> None:
    """Once for each of 4,000 lines would cost 30 million units."""
    document = "<r><c>EUR</c>" + "<l c='EUR'/>" * 4_000 + "<l c='USD'/></r>"
    index = engine.transformations([{"subscription_id": "q", "query": query}], strategy=strategy, cost_limit=1_000_000)
    assert index.transform(document) == [("q", '<l c="USD"/>')]


def test_a_text_is_put_in_lower_case_once() -> None:
    """Once for each plan would cost 1.5 million units."""
    query = "for $i in /item where contains(lower-case($i/title), 'w{0}x') or contains(lower-case($i/text), 'w{0}x')"
    rows = [{"subscription_id": str(n), "query": query.format(n) + " return 1"} for n in range(COUNT)]
    text = " ".join(f"W{n}X" for n in range(COUNT)).ljust(10_000)
    assert len(engine.transformations(rows, cost_limit=600_000).transform(f"<item><text>{text}</text></item>")) == COUNT


@pytest.mark.parametrize(
    ("form", "is_reported"),
    [
        ("<n>{{count(/r/i[c = 'k{n}'])}}</n>", True),
        ("for $i in /r/i where $i/c = 'k' and concat($i/t, 'w{n}') = $i/u return 1", True),
        ("for $i in /r/(i|j) where $i/c = 'k{n}' return 1", False),
        ("for $i in /r/i[contains-token(t, 'w{n}')] return 1", False),
        ("for $i in /r/i where $i/c != 'k{n}' return 1", False),
        ("for $i in /r/i where $i/c = 'k{n}' return 1", False),
        ("for $i in /r/i where $i/c = 'k' return <x{n}/>", False),
    ],
)
def test_many_plans_that_are_tried_one_by_one_are_reported(form: str, is_reported: bool) -> None:
    rows = [{"id": str(n), "query": form.format(n=n), "language": "xquery"} for n in range(COUNT)]
    warnings = Broker().register_many(rows).warnings
    assert [f"{COUNT} queries have this form" in warning for warning in warnings] == [True] * is_reported


@pytest.mark.parametrize(
    "form",
    [
        "for $l at $i in //line let $p := //line[$i - 1] where $l/price - $p/price > {n} return $l/sku",
        "for $l at $i in /o/line where $l/price - (/o/line)[$i - 1]/price > {n} return $l/sku",
        "for $l at $i in //line where $l/price * $i > {n} * 10 return $i",
        "for $l at $i in //line where $i > {n} return $l/sku",
    ],
)
def test_conditions_on_positions_are_looked_up(form: str) -> None:
    rows = [{"subscription_id": str(n), "query": form.format(n=n)} for n in range(40)]
    shared, naive = (engine.transformations(rows, strategy=strategy) for strategy in ("shared", "naive"))
    for prices in ((), (5,), (5, 9, 8, 20, 3), (5, "", 7), (1, 3, "x", 9), (1, "2</price><price>3", 9)):
        payload = "<o>" + "".join(f"<line><sku>s</sku><price>{price}</price></line>" for price in prices) + "</o>"
        found, expected = (index.match_batch(pa.array([payload.encode()])) for index in (shared, naive))
        for own, right in zip(found, expected, strict=True):
            own, right = (sorted(pa.record_batch(table).to_pylist(), key=str) for table in (own, right))
            assert own == right, payload
        if all(isinstance(price, int) for price in prices):
            candidates = shared.profile_transformations([_core.Document.parse(payload)])["candidates"]
            assert candidates == len(pa.record_batch(found[0]))


@pytest.mark.parametrize("op", ["=", "!=", "<", "<=", ">", ">="])
def test_long_lists_are_not_compared_pair_by_pair(op: str) -> None:
    lists = [("1", "1"), ("1", "2"), ("2", "1"), ("12", "23"), ("23", "12"), ("2", "13"), ("2", "12"), ("2", "23")]

    def document(copies: int) -> str:
        records = (("".join(f"<a>{x}</a>" for x in a) + "".join(f"<b>{x}</b>" for x in b)) * copies for a, b in lists)
        return "<o>{}</o>".format("".join(f"<r n='{n}'>{record}</r>" for n, record in enumerate(records)))

    query = f"for $r in /o/r where $r/a {op} $r/b return string($r/@n)"
    broker = Broker(BrokerSettings(limits=Limits(cost_limit=200_000)))
    broker.register("q", query, language="xquery")
    assert broker.transform(document(500)) == broker.transform(document(1))
