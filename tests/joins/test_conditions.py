"""`WHERE` in joins: XPath's meaning, one choice of nodes, chains, sharing, limits and saved state."""

from __future__ import annotations

import itertools
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from lxml import etree

from sardonyx import Broker, BrokerSettings, Document, JoinSettings, Limits

NOON = datetime(2026, 5, 1, 12, tzinfo=UTC)
LONG = "x" * 100


def at(seconds: float, name: str, payload: str) -> Document:
    return Document(name, payload, timestamp=NOON + timedelta(seconds=seconds))


def query(condition: str, window: object = "1 h", operator: str = "FOLLOWED BY") -> str:
    return f"/a->x[k->a][s->s] {operator}{{a = b WHERE {condition}, {window}}} /b->y[k->b][p->p]"


def left(s: object, more: str = "", key: object = 1) -> str:
    return f"<a n='7'><k>{key}</k><s>{s}</s>{more}</a>"


def right(p: object, more: str = "", key: object = 1) -> str:
    return f"<b n='7'><k>{key}</k><p>{p}</p>{more}</b>"


def broker_of(queries: dict[str, str], settings: BrokerSettings | None = None) -> Broker:
    broker = Broker(settings)
    assert not broker.register_many((name, text, "xscl") for name, text in queries.items()).refused
    return broker


def notified(broker: Broker, document: Document) -> list[str]:
    report = broker.publish(document)
    assert not report.dead_letters
    return sorted(each.subscription_id for each in report)


CONDITIONS = [
    *(f"$s {op} $p" for op in ("=", "!=", "<", "<=", ">", ">=")),
    *(f"$s - $p {op} {n}" for op in ("=", "!=", "<", "<=", ">", ">=") for n in ("0", "-0", "2", "-2")),
    *(f"$s {op} $p {by} {n}" for op in ("<", ">=") for by in ("*", "+", "-", "div") for n in ("0", "1.5", "-2")),
    *(f"$s div 0 {op} {n} * ($p div 0)" for op in ("<=", ">=", ">") for n in ("0", "3", "-3")),
    *("2 < $s - $p", "2 + $p < $s", "2 - $p < $s", "$s * 2 > 7", "-$s < $p mod 2", "$s > 1 and $s < 5 and $p = 3"),
    *("$s = 'abc'", "'abc' = $p", "$s = ''", "$s = 3", "$s = '3'", "$s < '4'", "$s + 0 = '3'", "$s = 3 or $p = 3"),
    *("$s", "not($s)", "string($s)", "number($s)", "$s = true()", "$s > false()", "($s < $p) = ($p < 4)", "1 = 1"),
    *("($s < $p) = 2", "($s < $p) > 0", "contains($s, $p)", "starts-with(concat($s, $p), '33')", "$a = $b"),
    *("string-length($s) > 100", "substring($s, 101) = 'a'", "normalize-space($s) = $p", "round($s) = floor($p)"),
    *("$x/v = $y/v", "$x/v != $y/v", "$x/v > $y/v", "not($x/v = $p)", "$x/v > 4", "$x/v + 1 = 2", "$x/v = false()"),
    *("count($x/v) > count($y/v)", "sum($x/v) > $p", "sum($x/*) != sum($x/*)", "$x/v[. > 4] and not($y/v[2])"),
    *("($x/v)[last()] = 5", "($x/v | $x/s) = $p", "name($x/*[3]) = local-name($y/v)", "$s/../@n = $y/@n"),
    *("$y/v = ($x/v = $p) + 4", "$x/v/text() = $y//text()", "count($s/following-sibling::v) = 2"),
]
VALUES = ["3", "5", " 3 ", "-1.5", "0", "", "abc", LONG + "a", LONG + "b"]
MORE = ["", "<v>1</v><v>5</v>", "<v>5</v>", "<v/><v>3</v>"]


@pytest.mark.parametrize("results", [True, False])
def test_conditions_mean_what_they_do_in_xpath(results: bool) -> None:
    queries = {text: query(text if results else text.replace("$", "")) for text in CONDITIONS}
    broker = broker_of(queries, BrokerSettings(joins=JoinSettings(results=results)))
    compiled = {text: etree.XPath(f"boolean({text})") for text in CONDITIONS}
    more = itertools.cycle(itertools.product(MORE, MORE))
    for key, (s, p) in enumerate(itertools.product(VALUES, VALUES)):
        first, second = next(more)
        texts = left(s, first, key), right(p, second, key)
        x, y = (etree.fromstring(text) for text in texts)
        both = etree.Element("both")
        both.extend([x, y])
        nodes = {"x": [x], "y": [y], "a": [x[0]], "b": [y[0]], "s": [x[1]], "p": [y[1]]}
        assert notified(broker, at(2 * key, f"a{key}", texts[0])) == []
        expected = sorted(text for text, holds in compiled.items() if holds(both, **nodes))
        assert notified(broker, at(2 * key + 1, f"b{key}", texts[1])) == expected, texts


def test_later_functions_capitals_comments_and_namespaces() -> None:
    conditions = {
        "case": "lower-case(s) = lower-case(p)",
        "pattern": "matches(s, '^R.d') AND x/@n = 1 OR ends-with(p, 'ED')",
        "words": "sx:contains-words(x/n:v, p) (: in any of them :)",
        "exists": "exists(x/n:v) and not(exists(y/n:v))",
        "no": "sx:contains-words(x/n:v, 'green')",
    }
    broker = Broker()
    for name, condition in conditions.items():
        broker.register(name, query(condition), language="xscl", namespaces={"n": "urn:n"})
    broker.publish(at(0, "a", left("Red", "<v xmlns='urn:n'>blue</v><v xmlns='urn:n'>dark red</v>")))
    assert notified(broker, at(1, "b", right("RED"))) == ["case", "exists", "pattern", "words"]


def test_one_choice_of_nodes_satisfies_equalities_and_condition() -> None:
    chain = "/order[line[sku->a][n->s]] JOIN{{a = b WHERE {}, 1 h}} /ship[line[sku->b][n->p]]"
    broker = broker_of(
        {
            "short": "SELECT <r>{$a/text()}</r> FROM " + chain.format("p < s"),
            "by 1": chain.format("s - p > 1"),
            "by 2": chain.format("s - p > 2"),
            "apart": chain.format("s = 9 and p = 1"),
            "together": chain.format("s = 9 and p = 7"),
        }
    )

    def lines(root: str, **counts: int) -> str:
        return f"<{root}>{''.join(f'<line><sku>{k}</sku><n>{n}</n></line>' for k, n in counts.items())}</{root}>"

    broker.publish(at(0, "o", lines("order", K=1, L=9, M=5)))
    report = broker.publish(at(1, "s", lines("ship", K=1, L=7, M=4)))
    assert [each.subscription_id for each in report] == ["by 1", "short", "short", "together"]
    assert [each.result for each in report if each.subscription_id == "short"] == ["<r>L</r>", "<r>M</r>"]


def test_conditions_read_the_earlier_blocks_of_a_chain() -> None:
    last = " FOLLOWED BY{{b = c WHERE {}, 1 h}} /c[k->c][q->q]"
    broker = broker_of(
        {
            "rest": query("p < s") + last.format("p + q = s"),
            "more": query("p < s") + last.format("p + q > s"),
            "path": query("p < s") + last.format("count(x/v) = q"),
            "never": query("p > s") + last.format("p + q = s"),
        }
    )
    broker.publish(at(0, "a", left(10, "<v/><v/><v/>")))
    broker.publish(at(1, "b", right(7)))
    assert notified(broker, at(2, "c1", "<c><k>1</k><q>3</q></c>")) == ["path", "rest"]
    assert notified(broker, at(3, "c2", "<c><k>1</k><q>4</q></c>")) == ["more"]


def test_a_condition_changes_no_id_and_join_looks_both_ways() -> None:
    plain = "/a->x[k->a][s->s] JOIN{a = b, 1 h} /b->y[k->b][p->p]"
    found = []
    for text in (plain, query("p < s", operator="JOIN")):
        broker = broker_of({"q": text})
        broker.publish(at(0, "b", right(1)))
        found.append(list(broker.publish(at(1, "a", left(2)))))
    assert found[0] == found[1] and len(found[0]) == 1


def test_a_saved_state_keeps_what_conditions_read(tmp_path: Path) -> None:
    chain = query("s != p") + " JOIN{b = c WHERE contains(s, q) and string-length(p) > 3, 1 h} /c[k->c][q->q]"
    queries = {"pair": query("substring(s, 101) = p"), "chain": chain}
    settings = BrokerSettings(joins=JoinSettings(results=False))
    broker = broker_of(queries, settings)
    broker.publish(at(0, "a", left(LONG + "end")))
    broker.publish(at(1, "b1", right("other")))
    broker.save_state(tmp_path / "state")
    again = broker_of({"first": query("p > 1"), **dict(reversed(queries.items()))}, settings)
    again.restore_state(tmp_path / "state")
    assert notified(again, at(2, "b2", right("end"))) == ["pair"]
    assert notified(again, at(3, "c", "<c><k>1</k><q>xen</q></c>")) == ["chain"]


@pytest.mark.parametrize("more", ["", "<s>0</s>"], ids=["one node", "several nodes"])
def test_constants_windows_and_thresholds_are_searched(more: str) -> None:
    """The budget would not cover one evaluation for each subscription."""
    forms = {
        "difference": lambda n: query(f"s - p > {n}", 1 + n % 10),
        "factor": lambda n: query(f"s > p * {n + 1}", 10),
        "text": lambda n: query(f"s != p and p = '{n}'", 10),
        "block": lambda n: query(f"s > p + {n + 1}", 10).replace("/a->x", f"/a->x[@n > {n}]"),
    }
    broker = Broker(BrokerSettings(limits=Limits(cost_limit=40_000)))
    report = broker.register_many((f"{name} {n}", form(n), "xscl") for name, form in forms.items() for n in range(500))
    assert report.warnings == ()
    broker.publish(at(0, "a", left(12, more)))
    expected = [f"difference {n}" for n in (4, 5, 6, 7, 8)] + [f"factor {n}" for n in (0, 1, 2)] + ["text 3"]
    assert notified(broker, at(5, "b", right(3))) == sorted(expected + [f"block {n}" for n in range(7)])
    assert broker.stats()["join_pairs"] == 1


@pytest.mark.parametrize(
    "condition", ["p mod {} = 1", "s > p * {} + 1 or p > 1", "not(contains(s, 'w{}'))", "count(x/v[. > {}]) > p"]
)
def test_constants_that_are_not_searched_are_reported(condition: str) -> None:
    report = Broker().register_many((str(n), query(condition.format(n)), "xscl") for n in range(100))
    (warning,) = report.warnings
    assert "differ in constants of WHERE that cannot be searched" in str(warning)


def test_a_costly_condition_is_undecided_and_harms_no_other() -> None:
    queries = {f"costly {n}": query(f"x/v = y/v and s > {n}") for n in range(3)}
    plain = "/a->x[k->a][s->s] FOLLOWED BY{a = b, 1 h} /b->y[k->b][p->p]"
    broker = broker_of(
        {**queries, "cheap": query("s > p"), "plain": plain}, BrokerSettings(limits=Limits(cost_limit=100_000))
    )
    broker.publish(at(0, "a", left(9, "<v>1</v>" * 300)))
    report = broker.publish(at(1, "b", right(1, "<v>2</v>" * 300)))
    assert [each.subscription_id for each in report] == ["cheap", "plain"]
    assert [(each.subscription_id, each.kind) for each in report.dead_letters] == [(q, "cost_limit") for q in queries]


def test_a_costly_path_in_a_condition_harms_no_other_join_of_its_block() -> None:
    queries = {
        "costly": query("count(x/v[following-sibling::v[last() - position() = 0] = 2]) > 0"),
        "cheap": query("count(x/v) > p"),
    }
    broker = broker_of(queries, BrokerSettings(limits=Limits(cost_limit=100_000)))
    letters = broker.publish(at(0, "a", left(9, "<v>1</v>" * 1000))).dead_letters
    assert [(each.subscription_id, each.kind) for each in letters] == [("costly", "cost_limit")]
    assert notified(broker, at(1, "b", right(1))) == ["cheap"]


def test_long_values_count_towards_the_state() -> None:
    broker = broker_of({"q": query("s != p")}, BrokerSettings(joins=JoinSettings(results=False, state_bytes=50_000)))
    assert not broker.publish(at(0, "a1", left("x" * 30_000))).dead_letters
    assert [each.kind for each in broker.publish(at(1, "a2", left("y" * 30_000))).dead_letters] == ["state_limit"]
    broker.publish(at(7200, "other", "<z/>"))
    assert broker.stats()["join_state_bytes"] == 0


def test_a_new_condition_sees_only_later_documents() -> None:
    broker = broker_of({"old": query("s > 1"), "gone": query("count(x/v) = 0")})
    broker.publish(at(0, "a1", left(5)))
    broker.unregister(["gone"])
    broker.register("same form", query("s > 2"), language="xscl")
    broker.register("new form", query("name(x) != p"), language="xscl")
    broker.publish(at(1, "a2", left(5)))
    found = [(each.subscription_id, each.documents[0]) for each in broker.publish(at(2, "b", right(1)))]
    assert found == [("new form", "a2"), ("old", "a1"), ("old", "a2"), ("same form", "a2")]
