"""`WHERE`, `NEXT`, `NOT FOLLOWED BY` and `GROUP`: what registers, and what is refused with which message."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pyarrow as pa
import pytest

from sardonyx import Broker, Document, _core
from sardonyx.errors import (
    CycleError,
    QueryLimitError,
    QuerySyntaxError,
    QueryTypeError,
    SubscriptionError,
    UnsupportedError,
)

NOON = datetime(2026, 5, 1, 12, tzinfo=UTC)
LEFT, RIGHT = "/a->x[k->a][s->s]", "/b->y[k->b][p->p]"
HOUR_US = 3_600_000_000


def where(condition: str) -> str:
    return f"{LEFT} JOIN{{a = b WHERE {condition}, 1 h}} {RIGHT}"


@pytest.mark.parametrize("word", ["next", "NEXT", "not", "group", "GROUP", "where", "WHERE", "having", "distinct"])
def test_the_new_words_are_still_names(word: str) -> None:
    broker = Broker()
    query = f"{word}/{word}->x[{word}->{word}] JOIN{{{word} = b AND b = {word}, 1}} {word}/b[k->b] PUBLISH out"
    broker.register("released", query, language="xscl")
    broker.register("publishes", f"S/{word} PUBLISH {word}", language="xscl")
    broker.register("path", f"{word}/{word}->{word} JOIN{{{word}/{word} = b, 1}} {word}/b[k->b]", language="xscl")
    condition = f"{word}/{word}[{word}->{word}] JOIN{{{word} = b WHERE {word} = 1, 1}} {word}/b[k->b]"
    broker.register("condition", condition, language="xscl")
    broker.register("total", f"T/a[k->{word}] GROUP{{{word}, 1}} HAVING count(distinct {word}) > 1", language="xscl")
    broker.publish(Document("left", f"<{word}><{word}>1</{word}></{word}>", word, NOON))
    report = broker.publish(Document("right", "<b><k>1</k></b>", word, NOON + timedelta(seconds=1)))
    assert sorted(each.subscription_id for each in report) == ["condition", "path", "released"]


@pytest.mark.parametrize(
    ("query", "error", "place", "message"),
    [
        (f"{LEFT} JOIN{{WHERE p < s, 1}} {RIGHT}", QuerySyntaxError, "WHERE", "WHERE follows at least one equality"),
        (f"{LEFT} JOIN{{p < s, 1}} {RIGHT}", QuerySyntaxError, "< s", "other comparisons follow WHERE"),
        (f"{LEFT} JOIN{{a = b WHERE p < s}} {RIGHT}", QuerySyntaxError, "} /b", "a comma and a window"),
        (where(""), QuerySyntaxError, ", 1 h", "a condition such as p < s"),
        (where("p <"), QuerySyntaxError, ", 1 h", "the expression ends"),
        (where("p < z"), QueryTypeError, "z", "nothing binds the variable z; bind it in a block"),
        (where("s-p > 5"), QueryTypeError, "s-p", "to subtract, put spaces around the -"),
        (where("ab(p) > 5"), QueryTypeError, "ab(", r"ab\(\) is not an XPath 1.0 function"),
        (where("p < c") + " JOIN{b = c, 1} /c[k->c]", QueryTypeError, "c, 1 h", "bound only in a later block"),
        (where("p < @n"), UnsupportedError, "@n", "WHERE has no context node"),
        (where("p < //n"), UnsupportedError, "//n", "WHERE has no context node"),
        (where("string-length() > p"), UnsupportedError, "string-length", "WHERE has no context node"),
        (where("position() = p"), UnsupportedError, "position", "WHERE has no context node"),
        (where("id(p)"), UnsupportedError, "id", "WHERE has no context node"),
        (where("x/n[. > $p]"), QueryTypeError, "$p", "a predicate in WHERE cannot use variables"),
        (where("x/$p"), QuerySyntaxError, "$p", "a variable cannot follow a /"),
        (where("(x/n | y/n) > 1"), UnsupportedError, "y/n", "unites nodes of one variable"),
        (where("x/n->v"), UnsupportedError, "->v", "WHERE binds no variables"),
        (
            where("sum(for $l in x/line return xs:decimal($l/price)) > 1"),
            UnsupportedError,
            "/price",
            r"only the value of \$l.* sum\(i/line/\(xs:decimal\(price\) \* xs:decimal\(qty\)\)\)",
        ),
        *(
            (f"{LEFT} NOT FOLLOWED BY{{a = b, {window}}} {RIGHT}", QuerySyntaxError, place, "a window is a constant")
            for window, place in [("s", "s}"), ("$s", "$s"), ("UNTIL s", "UNTIL"), ("0 s TO s", "s}")]
        ),
        (f"{LEFT} FOR 10 min", UnsupportedError, "FOR", r"GROUP\{s, 10 min\} HAVING min\(c\) > 100"),
        (f"{LEFT} GROUP BY a HAVING avg(s) > 80", QuerySyntaxError, "BY", r"as in GROUP\{s, 10 min\}"),
        (f"{LEFT} GROUP{{a, 1 h}} HAVING max(s) - min(s) > 20", UnsupportedError, "- min", r"WHERE abs\(p - q\) > 20"),
        (f"{LEFT} GROUP{{a, 1 h}} HAVING AVG(s) > 80", QuerySyntaxError, "AVG", "write avg, not AVG"),
        ("a_mon NOT FOLLOWED BY{10 min} a_mon", QuerySyntaxError, "NOT", r"write a_mon/\*"),
        (f"{LEFT} NOT{{a = b, 1}} {RIGHT}", QuerySyntaxError, "{", "where PRECEDED BY or FOLLOWED BY is expected"),
        (f"{LEFT} NOT FOLLOWED BY{{a = b, INF}} {RIGHT}", UnsupportedError, "INF", "give a finite window"),
        (
            f"{LEFT} NOT FOLLOWED BY{{a = b, 1}} {RIGHT} NEXT{{a = c, 1}} /c[k->c]",
            UnsupportedError,
            "NEXT",
            "NOT FOLLOWED BY is the last operator of its query: PUBLISH",
        ),
        (
            f"SELECT <r>{{$p}}</r> FROM {LEFT} NOT FOLLOWED BY{{a = b, 1}} {RIGHT}",
            QueryTypeError,
            "$p",
            "in the document that did not come",
        ),
        (f"{LEFT} GROUP{{a}} HAVING count() > 1", QuerySyntaxError, "a} HAVING", "its keys and then a window"),
        (f"{LEFT} NEXT{{1 h}} {RIGHT}", QuerySyntaxError, "1 h", "only NOT FOLLOWED BY and GROUP work without a key"),
        (f"{LEFT} NOT PRECEDED BY{{a = b, INF}} {RIGHT}", UnsupportedError, "INF", "needs a finite window"),
        (f"{LEFT} PRECEDED BY{{a = b, 5 s TO 1 h}} {RIGHT}", UnsupportedError, "5 s", "have a lower bound"),
        (f"{LEFT} QUIET{{a, a, 1 h}}", QueryTypeError, "a, 1 h", "QUIET has the key a twice"),
        (f"{LEFT} QUIET{{a, 1 h}} JOIN{{a = b, 1}} {RIGHT}", QuerySyntaxError, "JOIN", "PUBLISH or the end"),
        (f"{LEFT} NOT FOLLOWED BY{{a = b, 1}} {RIGHT} QUIET{{b, 9}}", QueryTypeError, "b, 9", "did not come"),
        (f"{LEFT} GROUP{{a, 1}} HAVING count() > 1 QUIET{{s, 9}}", QueryTypeError, "s, 9", "is no key of GROUP"),
        (f"SELECT <r>{{$avg}}</r> FROM {LEFT} GROUP{{1}} HAVING count() > 1", QueryTypeError, "$avg", "the numbers"),
        (f"{LEFT} GROUP{{1}} HAVING {'count() > 1 or ' * 32}sum(s) > 1", QueryLimitError, "sum(s)", "more than 32"),
        (f"{LEFT} GROUP{{a, $a, 1 h}} HAVING count() > 1", QueryTypeError, "$a", "the key a twice"),
        (f"{LEFT} GROUP{{z, 1 h}} HAVING count() > 1", QueryTypeError, "z", "nothing binds the variable z"),
        (f"{LEFT} GROUP{{a, 1 h}} PUBLISH n", QuerySyntaxError, "PUBLISH", "HAVING with a threshold"),
        (f"{LEFT} GROUP{{a, 1 h}} HAVING median(s) > 1", QuerySyntaxError, "median", r"min\(v\) or max\(v\)"),
        (f"{LEFT} GROUP{{a, 1 h}} HAVING count(s) > 1", QuerySyntaxError, "s) >", r"count\(distinct v\)"),
        (f"{LEFT} GROUP{{a, INF}} HAVING count() < 5", UnsupportedError, "count", "give a finite window"),
        (f"{LEFT} GROUP{{a, 1 h}} HAVING count() = 5", UnsupportedError, "= 5", "< 1 for none"),
        (f"{LEFT} GROUP{{a, 1 h}} HAVING sum(s) > a PUBLISH n", QuerySyntaxError, "a PUBLISH", "a decimal number"),
        (
            f"{LEFT} GROUP{{a, 1}} HAVING count() > 1 JOIN{{a = b, 1}} {RIGHT}",
            UnsupportedError,
            "JOIN",
            "only operator",
        ),
        (
            f"{LEFT} JOIN{{a = b, 1}} {RIGHT} GROUP{{a, 1}} HAVING count() > 1",
            UnsupportedError,
            "GROUP",
            "only operator",
        ),
        (
            f"SELECT <r>{{$s}}</r> FROM {LEFT} GROUP{{a, 1}} HAVING sum(s) > 1",
            QueryTypeError,
            "$s",
            "is no key of GROUP",
        ),
        (
            "SELECT <r>{$total}</r> FROM /a[k->total] GROUP{total, 1} HAVING count() > 1",
            QueryTypeError,
            "$total",
            "give the key another name",
        ),
    ],
)
def test_refusals_name_cause_place_and_remedy(
    query: str, error: type[SubscriptionError], place: str, message: str
) -> None:
    broker = Broker()
    with pytest.raises(error, match=message) as refused:
        broker.register("q", query, language="xscl")
    assert refused.value.column == query.index(place) + 1
    assert len(broker) == 0


@pytest.mark.parametrize(
    ("query", "reads", "window_us", "last_stream", "operators", "having"),
    [
        ("A/a[k->a] next{a = b, 1 h} B/b[k->b]", ["A", "B"], HOUR_US, "B", ["next"], None),
        ("A/a[k->a] not followed by{a = b, 1 h} B/b[k->b]", ["A", "B"], HOUR_US, "A", ["absence"], None),
        (
            "A/a[k->a] JOIN{a = b, 2 h} B/b[k->b] NOT FOLLOWED BY{b = c, 1 h} C/c[k->c]",
            ["A", "B", "C"],
            2 * HOUR_US,
            "B",
            ["join", "absence"],
            None,
        ),
        ("A/a[k->a][v->v] group{a, 1 h} having sum(v) >= -0.50", ["A"], HOUR_US, "A", [], "sum(v) >= -0.50"),
        ("A/a[k->a] GROUP{a, INF} HAVING count() > 1", ["A"], None, "A", [], "count() > 1"),
    ],
)
def test_what_a_join_reads_and_keeps(
    query: str, reads: list[str], window_us: int | None, last_stream: str, operators: list[str], having: str | None
) -> None:
    broker = Broker()
    broker.register("q", query, language="xscl")
    assert broker.index.join_extent("q") == (reads, window_us)
    assert broker.index.last_block_stream("q") == last_stream
    outline = broker.index.join_outline("q")
    assert outline is not None
    assert (outline["streams"], outline["operators"], outline["having"]) == (reads, operators, having)
    assert not outline["reads_derived"]
    broker.register("feeds", "Z/z PUBLISH A", language="xscl")
    assert broker.index.join_outline("q") == {**outline, "reads_derived": True, "origins": ["Z"]}


@pytest.mark.parametrize(
    "query",
    ["A/a[k->a] NOT FOLLOWED BY{a = b, 1} B/b[k->b] PUBLISH B", "B/a[k->a] GROUP{a, 1} HAVING count() > 1 PUBLISH B"],
)
def test_absent_blocks_and_totals_close_cycles(query: str) -> None:
    with pytest.raises(CycleError):
        Broker().register("q", query, language="xscl")


@pytest.mark.parametrize(
    ("query", "condition"),
    [
        ("/a->x[k->a] NEXT{a = b WHERE count(x/v) > p, 1} /b[k->b][p->p]", "(/a[./k]) or (/b[./k][./p])"),
        ("/a[k->a] NOT FOLLOWED BY{a = b, 1} /b[k->b]", "(/a[./k]) or (/b[./k])"),
        ("/a[k->a][v > 5] GROUP{a, 1} HAVING sum(a/n) > 1", "/a[v > 5][./k[./n]]"),
    ],
)
def test_other_sites_are_asked_for_the_documents_of_all_blocks(query: str, condition: str) -> None:
    table = pa.table({"subscription_id": ["q"], "query": [query], "language": ["xscl"]})
    assert pa.record_batch(_core.conditions(table))["query"].to_pylist() == [condition]


@pytest.mark.parametrize(
    ("written", "meant"),
    [
        *((keys, f"{keys}, 10 min") for keys in ("$a", "a", "Part", "a, $Part", "lower-case(a)")),
        ("", "10 min"),
        ("a,", "a, 10 min"),
    ],
)
@pytest.mark.parametrize(
    "form", ["JOIN{{a = b, 1 h}} /b[k->b] QUIET{{{}}}", "QUIET{{{}}}", "GROUP{{{}}} HAVING count() > 1"]
)
def test_keys_without_a_window_show_what_to_write(form: str, written: str, meant: str) -> None:
    broker, form = Broker(), "/a[k->a][p->Part] " + form
    with pytest.raises(QuerySyntaxError) as refused:
        broker.register("q", form.format(written), language="xscl")
    assert f"write {'QUIET' if 'QUIET' in form else 'GROUP'}{{{meant}}}" in str(refused.value)
    broker.register("q", form.format(meant), language="xscl")


def test_a_window_before_the_keys_is_told_its_place() -> None:
    with pytest.raises(QuerySyntaxError, match="put the window last"):
        Broker().register("q", "/a[k->a] QUIET{1 h, a}", language="xscl")
