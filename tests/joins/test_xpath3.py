"""Operands in `xpath3` in blocks and in `WHERE`."""

from datetime import UTC, datetime, timedelta

import pytest

from sardonyx import Broker, Document, JoinSettings, Subscription
from sardonyx.errors import SardonyxError
from sardonyx.subscriptions.unreadable import UnreadableTally

START = datetime(2026, 5, 1, tzinfo=UTC)
END = START + timedelta(days=60)
PAIR = "/order->o[id->a][v->p] FOLLOWED BY{{a = b WHERE {}, 1 h}} /ship->s[id->b][v->q]"
OVERDUE = "/order[id->a][v->due] NOT FOLLOWED BY{{a = b WHERE {}, 30 d}} /ship[id->b][v->day]"


def event(name, second, value, more="", key=7):
    xml = f"<{name}><id>{key}</id><v>{value}</v>{more}</{name}>"
    return Document(f"{name}{second}", xml, timestamp=START + timedelta(seconds=second))


def joining(query):
    broker = Broker()
    broker.register("j", query, language="xscl")
    return broker


def notified(query, *documents):
    broker = joining(query)
    report = broker.publish_many(documents)
    assert not report.dead_letters
    return len(report.notifications) + len(broker.advance(END))


@pytest.mark.parametrize(
    ("condition", "p", "q", "holds"),
    [
        ("xs:date(q) <= xs:date(p)", "2026-05-10", "2026-05-09", True),
        ("xs:date(q) <= xs:date(p)", "2026-05-10", "2026-05-11", False),
        ("xs:date($q) le xs:date($p)", "2026-05-10", "2026-05-10", True),
        ("xs:dateTime(q) < xs:dateTime(p)", "2026-05-10T10:00:00Z", "2026-05-10T11:00:00+02:00", True),
        ("sx:parse-dateTime(q) > sx:parse-dateTime(p)", "Mon, 04 May 2026 13:30:00 GMT", "2026-05-05", True),
        ("xs:date(q) > xs:date(p) + xs:dayTimeDuration('P3D')", "2026-05-10", "2026-05-13", False),
        ("xs:date(q) > xs:date(p) + xs:dayTimeDuration('P3D')", "2026-05-10", "2026-05-14", True),
        ("xs:decimal(p) + 0.2 = xs:decimal(q)", "0.1", "0.3", True),
        ("p + 0.2 = q", "0.1", "0.3", False),
        ("abs(p - q) > 5", "1", "7", True),
        ("round(abs(p - q)) = 6", "1", "7.2", True),
        ("(xs:decimal(p) + 1) * 2 > 3", "0.6", "", True),
        ("p castable as xs:date? AND not(q castable as xs:date)", "2026-05-10", "soon", True),
        ("p cast as xs:integer eq 3", "3", "", True),
        ("if (p = 'eur') then xs:decimal(q) > 10 else false()", "eur", "11", True),
        ("p || q = 'ab'", "a", "b", True),
        ("q = ('x', 'y')", "", "y", True),
        ("xs:time(q) < xs:time(p) + xs:dayTimeDuration('PT3H')", "10:00:00", "12:00:00", True),
        ("xs:time(q) < xs:time(p) + xs:dayTimeDuration('PT3H')", "22:00:00", "23:00:00", False),
        ("xs:date(q) > xs:date('2026-05-20+02:00') + xs:dayTimeDuration(p)", "P1D", "2026-05-21+02:00", False),
        ("xs:date(q) < xs:date('2026-01-31') + xs:yearMonthDuration(p)", "P1M", "2026-02-28", False),
        ("p => abs() = 9", "-9", "", True),
        ("xs:integer(p)", "0", "", False),
        ("xs:integer(p) or q", "0", "", True),
        ("(let $d := xs:decimal(q) - xs:decimal(p) return $d * $d > 3)", "1", "3", True),
        # The operands beside one in xpath3 keep their meaning: as strings, 10 would be less than 9.
        ("abs(p) > 0 and p < q", "9", "10", True),
        ("not(abs(p) < 0 or q < p)", "9", "10", True),
        ("(xs:integer(p) and p < q)", "9", "10", True),
        # An error makes a condition unknown.
        ("xs:date(q) > xs:date(p)", "soon", "2026-05-10", False),
        ("not(xs:date(q) > xs:date(p))", "soon", "2026-05-10", False),
        ("xs:date(q) > xs:date(p) or p = 'soon'", "soon", "2026-05-10", True),
    ],
)
def test_a_condition(condition, p, q, holds):
    assert notified(PAIR.format(condition), event("order", 0, p), event("ship", 1, q)) == holds


@pytest.mark.parametrize(
    ("condition", "holds"),
    [
        ("sum(o/l/xs:decimal(.)) = 0.3", True),
        ("sum(o/l) = 0.3", False),
        ("sum(o/l/(xs:decimal(.) * xs:decimal(@n))) = xs:decimal(q)", True),
        ("o/l/xs:decimal(.) = xs:decimal(q) - 0.6", True),
        ("max(o/l) > min(s/l)", True),
        ("count(o/l) idiv 2 = 1", True),
        ("(every $x in o/l satisfies xs:decimal($x) < xs:decimal(q))", True),
        ("(some $x in o/l satisfies $x = s/l)", True),
        ("count(o/l[xs:decimal(.) > 0.1]) = 1", True),
        ("upper-case(local-name(o/*:l[1])) eq 'L'", True),
        ("o/l/@*:n = 2 and o/child::*:l = 0.2", True),
        ("sx:search(s/note, '\"red fox\" OR o''neil') eq true()", True),
        ("if (s/empty) then true() else false()", True),
        ("empty(o/none) and sx:search(s/note, 'fox') eq true()", True),
        ("s/note/xs:date(.) = xs:date('2026-01-01') or not(s/note/xs:date(.) = xs:date('2026-01-01'))", False),
    ],
)
def test_a_condition_with_paths(condition, holds):
    order = event("order", 0, 1, "<l n='2'>0.1</l><l n='3'>0.2</l>")
    ship = event("ship", 1, "0.8", "<l>0.1</l><empty/><note>red <b>fox</b></note>")
    assert notified(PAIR.format(condition), order, ship) == holds


@pytest.mark.parametrize(
    ("condition", "holds"),
    [
        ("[xs:date(v) > xs:date('2026-05-01')]", True),
        ("[xs:date(v) > xs:date('2026-06-01')]", False),
        ("[v castable as xs:date and m < n]", True),
        ("[id->c and xs:date(v) lt xs:date('2026-06-01')]", True),
        ("[id->c and xs:integer(m)]", True),
        ("[m > 5][abs(n) = 10]", True),
        ("[(m, n)[2] = 10]", True),
        ("[m[xs:integer(.) - 8]]", True),
        ("[some $x in (m, n) satisfies $x = 10]", True),
        ("[not(xs:date(m) > xs:date(v))]", False),
    ],
)
@pytest.mark.parametrize(
    "query",
    ["/order[id->a]{} FOLLOWED BY{{a = b, 1 h}} /ship[id->b]", "/order[id->a]{} GROUP{{a, 1 h}} HAVING count() > 0"],
)
def test_a_condition_in_a_block(query, condition, holds):
    order = event("order", 0, "2026-05-10", "<m>9</m><n>10</n>")
    assert notified(query.format(condition), order, event("ship", 1, "")) == holds


@pytest.mark.parametrize("rest", ["", " or z[{}]"])
def test_operands_that_differ_only_in_their_language_are_not_shared(rest):
    broker, operands = Broker(), {"3.1": "m || '' = '1'", "1.0": "concat(m, '') = '1'"}
    for (name, own), other in zip(operands.items(), reversed(operands.values()), strict=True):
        broker.register(name, f"/order[{own}{rest.format(other)}]", language="xscl")
    assert [each.subscription_id for each in broker.publish(event("order", 0, "", "<m>1</m><m>2</m>"))] == ["1.0"]


@pytest.mark.parametrize(
    ("condition", "message"),
    [
        ("p is q", "needs nodes"),
        ("deep-equal(o, s)", r"deep-equal\(\) needs nodes"),
        ("(some $l in o/l satisfies name($l) = 'l')", r"name\(\) needs nodes"),
        ("if (p > 1) then p else q", r"write exists\("),
        ("xs:date(p) < current-date()", "use a window"),
        ("xs:dat(p) = q", "xs:dat"),
        ("xs:date(p) < xs:date('tomorrow')", "tomorrow"),
        ("abs(p) >", "ends"),
        ("abs(r) > 1", "variable r"),
    ],
)
def test_a_refused_condition_names_its_cause(condition, message):
    with pytest.raises(SardonyxError, match=message):
        joining(PAIR.format(condition))


def test_a_block_has_no_current_time():
    with pytest.raises(SardonyxError, match="use a window"):
        joining("/order[id->a][count(v[xs:date(.) < current-date()]) > 0] GROUP{a, 1 h} HAVING count() > 0")


@pytest.mark.parametrize(("day", "is_overdue"), [("2026-05-09", False), ("2026-05-11", True)])
def test_only_an_unpunctual_order_is_overdue(day, is_overdue, caplog):
    query = OVERDUE.format("xs:date(day) <= xs:date(due)")
    assert notified(query, event("order", 0, "2026-05-10"), event("ship", 1, day)) == is_overdue
    assert not caplog.messages


@pytest.mark.parametrize(
    "query",
    [
        OVERDUE.format("day - due <= 0"),
        "/order[id->a][v->p][v->q] FOLLOWED BY{a = b, 1 h} /x[id->b] FOLLOWED BY{a = c WHERE p - q > 1, 1 h} /y[id->c]",
    ],
)
def test_a_date_in_arithmetic_is_warned_of_once(query, caplog):
    broker = joining(query)
    broker.register("text", OVERDUE.format("day != due"), language="xscl")
    broker.publish_many([event("order", 0, "5"), event("ship", 1, "-2026")])
    assert not broker.joins.for_owners
    for second in (2, 4):
        broker.publish_many([event("order", second, "2026-05-10"), event("ship", second + 1, "2026-05-09")])
    assert broker.joins.for_owners == {("unreadable_value", "j")}
    assert sum("a date in arithmetic" in each for each in caplog.messages) == 1


def test_explain_shows_the_values_of_a_condition():
    broker = joining(PAIR.format("sum(o/l/xs:decimal(.)) > xs:decimal(q)"))
    for lines, shown in (("<l>0.1</l><l>0.2</l>", "0.3"), ("<l>1,5</l>", "cannot be read")):
        assert shown in str(broker.explain("j", event("order", 0, 1, lines), event("ship", 1, "7")))


@pytest.mark.parametrize("condition", ["xs:decimal(q) > xs:decimal(p) * 1.5", "abs(q - p) > 50"])
def test_a_busy_key_is_not_quadratic(condition):
    broker = joining(PAIR.format(condition).replace("/ship", "/order"))
    assert not broker.publish_many(event("order", second, 100 + second % 7) for second in range(1000)).notifications
    assert broker.stats()["join_pairs"] < 10 * 1000


@pytest.mark.parametrize(
    "condition",
    ["xs:decimal(p) < xs:decimal(q)", "xs:date(q) <= xs:date(p)", "abs(p - q) > 5", "sum(o/v/xs:decimal(.)) > 1"],
)
def test_the_values_that_a_condition_cannot_cast_are_counted(condition):
    tally = UnreadableTally(joining(PAIR.format(condition)).index)
    tally.add([event("order", 0, "1,50"), event("other", 1, "2,50")])
    assert {example.value for each in tally.found for example in each.examples} == {"1,50"}


@pytest.mark.parametrize(
    ("condition", "good", "bad"),
    [
        ("xs:decimal(p) < xs:decimal(q)", "0.10", "0,10"),
        ("p < q", "-0.10", "0,10"),
        ("round(p) = 3", "3", "1,200"),
        ("xs:date(q) <= xs:date(p)", "2026-11-02", "02.11.2026"),
        ("p <= xs:date(q)", "2026-11-02", "20261102"),
        ("sx:parse-dateTime(p) < sx:parse-dateTime(q)", "02.11.2026", "soon"),
        ("abs(p - q) > 5", "1e3", "n/a"),
        ("sum(o/v/xs:decimal(.)) > 1", "1", "1,5"),
    ],
)
def test_a_value_that_a_condition_cannot_read_is_warned_of_once_an_hour(condition, good, bad, caplog):
    broker = joining(PAIR.format(condition))
    broker.register("text", PAIR.format("p != q"), language="xscl")
    broker.register("guarded", PAIR.format("p castable as xs:time and xs:time(p) < xs:time(q)"), language="xscl")
    broker.register("spelled", PAIR.format("p != 'n/a' and xs:decimal(p) < xs:decimal(q)"), language="xscl")
    for second, value, count in ((0, good, 0), (1, bad, 1), (2, bad, 1), (3601, good, 1), (3602, bad, 2)):
        assert not broker.publish(event("order", second, value)).dead_letters
        assert sum("cannot read" in each for each in caplog.messages) == count
    assert broker.joins.for_owners == {("unreadable_value", "j")}


def is_warned_of(condition, value, more=""):
    broker = joining(PAIR.format(condition))
    assert not broker.publish(event("order", 0, value, more)).dead_letters
    assert broker.joins.for_owners <= {("unreadable_value", "j")}
    return bool(broker.joins.for_owners)


@pytest.mark.parametrize(
    ("condition", "good"),
    [
        *((own, "2026-05-10") for own in ("xs:date(q) <= xs:date(p)", "p <= xs:date(q)", "p < xs:date('2026-06-01')")),
        *((own, "2026-05-10") for own in ("xs:date(q) <= xs:date(o/v)", "xs:date(q) <= xs:date(normalize-space(p))")),
        ("p <= xs:date(q) + xs:dayTimeDuration('P3D')", "2026-05-10"),
        ("sx:parse-dateTime(q) < sx:parse-dateTime(p)", "2026-05-10"),
        *((own, "5") for own in ("p < q", "p > 1", "-p < 1", "number(p) != number(q)", "o/v > q", "o/v * 2 > q")),
        *((own, "5") for own in ("xs:decimal(p) < xs:decimal(q)", "abs(p) > 1", "abs(q) > p", "abs(number(p)) > 1")),
        *((own, "5") for own in ("sum(o/v) > q", "sum(o/v) > abs(q)", "sum((p, q)) > 1", "sum(o/v/number(.)) > 1")),
        ("q != '' and o/v/@unit != 'x' and p < q", "5"),
    ],
)
@pytest.mark.parametrize("bad", ["", " \n ", "soon"])
def test_a_blank_value_or_a_word_is_unreadable(condition, good, bad):
    assert (is_warned_of(condition, good), is_warned_of(condition, bad)) == (False, True)


def test_digits_with_several_points_are_unreadable():
    values = ["1.250", "1.", ".5", "1.250.000", "10.05.2026", "."]
    assert [is_warned_of("p < q", value) for value in values] == [False] * 3 + [True] * 3


@pytest.mark.parametrize("condition", ["translate(p, '-', '') < q", "xs:date(substring(p, 1, 10)) < xs:date(q)"])
def test_a_blank_value_is_unreadable_after_a_function_on_text(condition):
    assert [is_warned_of(condition, value) for value in ("2026-05-10T10", "")] == [False, True]


@pytest.mark.parametrize("use", ["xs:date(p) < xs:date(q)", "p < q"])
@pytest.mark.parametrize(
    "form",
    [
        "p != '' and {}",
        "normalize-space(p) and {}",
        "not(normalize-space(p)) or {}",
        "normalize-space(p) = '' or {}",
        "string(p) and {}",
        "string-length(p) > 0 and {}",
        "p/text() and {}",
        "p[. != ''] and {}",
        "p ne '' and {}",
    ],
)
def test_a_test_for_blank_values_excuses_only_these(form, use):
    assert [is_warned_of(form.format(use), value) for value in ("", " ", "1,5")] == [False, False, True]


def test_a_test_for_the_empty_text_excuses_no_spaces():
    condition = "p = '' or xs:date(q) <= xs:date(p)"
    assert [is_warned_of(condition, value) for value in ("", " ")] == [False, True]


@pytest.mark.parametrize(
    "condition",
    [
        "p != q",
        "p = 5",
        "xs:string(p) = q",
        "concat('0', p) > q",
        "number(p) = number(p) and p < q",
        "string(number(p)) != 'NaN' and p < q",
        "matches(p, '^[0-9]+$') and p < q",
        "p castable as xs:decimal and p < q",
        "not(p = ('', 'soon')) and xs:date(p) < xs:date(q)",
        "sum(o/v[number(.) = number(.)]) > q",
        "o/v != 'soon' and o/v * 2 > q",
        "o/discount and o/discount * 2 > q",
        "o/discount > q",
        "sum(o/discount) > q",
        "xs:date(o/due) < xs:date(q)",
    ],
)
def test_a_condition_that_provides_for_a_value_is_not_warned_of_it(condition):
    assert not any(is_warned_of(condition, value) for value in ("", "soon"))


@pytest.mark.parametrize("due", ["v[normalize-space()]->due", "v->due][v != ''"])
def test_a_block_can_keep_blank_values_out(due):
    broker = joining(OVERDUE.format("xs:date(day) <= xs:date(due)").replace("v->due", due))
    broker.publish(event("order", 0, ""))
    assert not broker.joins.for_owners


def test_an_order_with_a_blank_date_is_not_overdue_in_silence(caplog):
    query = OVERDUE.format("xs:date(day) <= xs:date(due)")
    assert notified(query, event("order", 0, "2026-05-10"), event("ship", 1, "")) == 1
    assert "blank or malformed value" in caplog.text


@pytest.mark.parametrize("condition", ["xs:date(day) <= xs:date(due)", "sum(due) > day"])
def test_the_buckets_of_spark_warn_of_a_blank_value(condition, tmp_path):
    pytest.importorskip("pyspark")
    from sardonyx.spark.joins.buckets.results import warnings_of
    from tests.support.drivers.join_buckets import Cluster

    cluster = Cluster(tmp_path, JoinSettings(), 3)
    cluster.change([Subscription("j", OVERDUE.format(condition), "xscl")])
    cluster.publish([event("order", 0, "")])
    assert set(warnings_of(cluster.reports)) == {("unreadable_value", "j")}


@pytest.mark.parametrize("having", ["sum(p) > 1", "avg(p) > 1", "min(p) < 1", "count() > 5 or max(p) > 1"])
@pytest.mark.parametrize("value", ["", " "])
def test_a_blank_value_of_a_total_is_a_dead_letter(having, value):
    broker = joining(f"/order[id->a][v->p] GROUP{{a, 1 h}} HAVING {having}")
    (letter,) = broker.publish(event("order", 0, value)).dead_letters
    assert letter.subscription_id == "j"
