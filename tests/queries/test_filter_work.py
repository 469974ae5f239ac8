"""Filters as people write them: how many rows a document is compared with, and what registration and `explain` say."""

from datetime import UTC, datetime

import pytest

from sardonyx import Broker, Document
from sardonyx.errors import SubscriptionError


def registered(form, count, language="xpath"):
    """A broker with filters for `count` numbers `n`, where `m` is the next number, and the warnings."""
    broker = Broker()
    rows = ({"id": str(n), "query": form.format(n=n, m=n + 1), "language": language} for n in range(count))
    report = broker.register_many(rows)
    assert not report.refused
    return broker, report.warnings


def matches(broker, document):
    """`match` raises if a filter is undecided."""
    return sorted(map(int, broker.match(document)))


@pytest.mark.parametrize(
    "test",
    [
        "contains(translate(d, 'W', 'w'), 'w{}x')",
        "contains(lower-case(d), 'w{}x')",
        "sx:contains-words(d, 'w{}x')",
    ],
)
@pytest.mark.parametrize(("joint", "expected"), [("{} and {}", range(2999)), ("{} and not({})", [2999])])
def test_two_keywords_are_decided_from_one_search(test, joint, expected):
    broker, warnings = registered("/i[" + joint.format(test.format("{n}"), test.format("{m}")) + "]", 3000)
    assert matches(broker, "<i><d>" + " ".join(f"W{n}x" for n in range(3000)) + "</d></i>") == list(expected)
    assert (broker.stats()["verified_rows"], warnings) == (0, ())


def test_translate_with_the_letters_of_each_word_is_looked_up():
    words = [f"{a}{b}{c}" for a in "abcdefgh" for b in "ijklmnop" for c in "qrstuvwx"]
    broker = Broker()
    broker.register_many((word, f"/i[contains(translate(t, '{word.upper()}', '{word}'), '{word}')]") for word in words)
    assert broker.match("<i><t>AiQ and hpx</t></i>") == ["aiq", "hpx"]
    assert broker.stats()["candidate_rows"] == 2


@pytest.mark.parametrize(
    ("form", "language"),
    [
        ("//a[not(not(x{n}))]", "xpath"),
        ("(//a|//c)[x{n}]", "xpath"),
        ("//a[not(not(x{n}) or @hidden)]", "xpath"),
        ("//a[k = concat('v', '{n}')]", "xpath"),
        ("//a[ends-with(t, ' {n}.')]", "xpath"),
        ("//a[matches(t, 'NUMBER\\s{n}\\.', 'i')][k = 'v{n}']", "xpath"),
        ("//a[k eq 'v{n}']", "xpath3"),
        ("//a[k = ('u{n}', 'v{n}')]", "xpath3"),
        ("//a[some $k in k satisfies $k = 'v{n}']", "xpath3"),
        ("//a[sx:contains-words(k, ('u{n}', 'v{n}'))]", "xpath3"),
        ("//a[tokenize(t, ' ') = '{n}.']", "xpath3"),
    ],
)
def test_no_spelling_hides_a_condition(form, language):
    broker, warnings = registered(form, 1000, language)
    assert matches(
        broker, "<r>" + "<a/>" * 50 + "<a><x7/><k>v7</k><t>number 7.</t><id>1007000000000000123</id></a></r>"
    ) == [7]
    assert broker.stats()["candidate_rows"] <= 2
    assert warnings == ()


def test_a_long_number_hides_no_condition_and_is_warned_of_as_rounded():
    broker, warnings = registered("//a[id = 1{n:03}000000000000123]", 1000, "xpath3")
    assert matches(broker, "<r>" + "<a/>" * 50 + "<a><id>1007000000000000123</id></a></r>") == [7]
    assert broker.stats()["candidate_rows"] <= 2
    assert all("more than 15 digits" in each for each in warnings[:-1])
    assert warnings[-1].startswith("980 more warnings")


def test_a_condition_without_constants_is_decided_once_for_its_group():
    broker, _ = registered("//s[not(@d)][@n - {n} != 0]", 1000)
    assert matches(broker, "<r>" + "<s d='1' n='1'/>" * 100 + "</r>") == []
    assert [broker.stats()[name] for name in ("columnar_rows", "verified_rows")] == [1000, 0]
    assert matches(broker, "<r><s d='1' n='2'/><s n='1'/></r>") == [0, *range(2, 1000)]


@pytest.mark.parametrize("form", ["//s[substring(., {n}) = @b]", "//s[@a > 3 and concat(., '{n}') = @b]"])
def test_what_stays_linear_is_reported(form):
    broker, (warning,) = registered(form, 1000)
    assert matches(broker, "<s a='5' b='x'>text</s>") == []
    assert broker.stats()["verified_rows"] == 1000
    assert "queries have this form" in warning
    assert registered(form, 10)[1] == ()


@pytest.mark.parametrize("form", ["//s[@n != {n}]", "//s[@a * {n} > @b]", "//s[not(contains(., 'w{n}'))]"])
def test_what_is_evaluated_together_is_not_reported(form):
    broker, warnings = registered(form, 1000)
    assert len(matches(broker, "<s n='1' a='1' b='0'>w0</s>")) == 999
    assert (broker.stats()["verified_rows"], warnings) == (0, ())


def test_a_comparison_with_true_has_the_meaning_of_its_language():
    document = "<a><b>false</b></a>"
    first, (warning,) = registered("/a[b = true()]", 1)
    assert matches(first, document) == [0]
    assert "only asks whether `b` exists" in warning
    later, warnings = registered("/a[b = true()]", 1, "xpath3")
    assert (matches(later, document), warnings) == ([], ())


@pytest.mark.parametrize("condition", ["xs:decimal(b) > 1", "not(xs:decimal(b) > 1)"])
def test_explain_shows_the_error_that_made_a_condition_unknown(condition):
    broker, _ = registered(f"/a[{condition}]", 1, "xpath3")
    explanation = broker.explain("0", "<a><b>x</b></a>")
    assert not explanation.matched
    assert 'FORG0001: "x" is no xs:decimal' in str(explanation)


@pytest.mark.allows_misleading
@pytest.mark.parametrize(
    ("condition", "advice"),
    [
        ("xs:dateTime(t) > current-dateTime() - 2", "always an error"),
        ("xs:dateTime(t) > current-dateTime() - 'P2D'", "always an error"),
        ("xs:dateTime(t) > current-date() - xs:dayTimeDuration('P2D')", "always an error"),
        ("xs:dateTime(t) > '2026-01-01T00:00:00Z'", "always an error"),
        ("t gt xs:date('2026-01-01')", "always an error"),
        ("xs:decimal(t) = '10.30'", "always an error"),
        ("t = ('a' | 'b')", "`|` takes nodes"),
        ("contains(lower-case(t), 'Python')", 'write "python"'),
        ("'python' = upper-case(t)", 'write "PYTHON"'),
        ("sx:contains-words(t, ('rust', 'C++'))", "ignores"),
        ("t[0]", "positions are 1, 2"),
    ],
)
def test_a_condition_that_cannot_hold_gets_a_warning(condition, advice):
    (warning,) = registered(f"/a[{condition}]", 1, "xpath3")[1]
    assert advice in warning


@pytest.mark.parametrize(
    "condition",
    [
        "t > xs:date('2026-01-01')",
        "t eq 'x' and t = 5 and t = true()",
        "xs:date(t) - xs:date(u) > xs:dayTimeDuration('P1D') * 2",
        "t * xs:yearMonthDuration('P1M') = xs:duration('P1Y')",
        "xs:decimal(t) div 3 = count(u) and lower-case(t) = 'é'",
    ],
)
def test_types_that_fit_get_none(condition):
    assert registered(f"/a[{condition}]", 1, "xpath3")[1] == ()


@pytest.mark.parametrize("matcher", ["inverted", "xpush", "naive"])
def test_word_search_takes_any_of_several_phrases(matcher):
    broker = Broker(matcher=matcher)
    broker.register("any", "/a[sx:contains-words(t, ('rust', 'new york'))]", language="xpath3")
    broker.register("none", "/a[not(sx:contains-words(t, ('rust', 'new york')))]", language="xpath3")
    broker.register("own", "/a[sx:contains-words(t, k)]", language="xpath3")
    assert broker.match("<a><t>x</t><t>In New York</t><k>y</k><k>york</k></a>") == ["any", "own"]
    assert broker.match("<a><t>trusty york</t></a>") == ["none"]


def test_the_age_of_the_context_node_is_looked_up():
    broker, warnings = registered("//b[. < current-date() - xs:dayTimeDuration('P{n}D')]", 200, "xpath3")
    document = Document("d", "<a><b>2026-05-01</b></a>", arrival=datetime(2026, 5, 4, tzinfo=UTC))
    assert (matches(broker, document), warnings) == ([0, 1, 2], ())


@pytest.mark.parametrize(
    ("query", "advice"),
    [("/a[matches(t, '\bword\b')]", "XPath has no \\\\b"), ("/a[t = ('x', 'y')]", "`or` for values")],
)
def test_refusals_say_what_to_write(query, advice):
    with pytest.raises(SubscriptionError, match=advice):
        Broker().register("s", query)


def test_a_failed_cast_of_an_rss_date_names_the_function_that_reads_it():
    broker, _ = registered("/a[xs:dateTime(t) < current-dateTime()]", 1, "xpath3")
    assert "parse-ietf-date()" in str(broker.explain("0", "<a><t>Mon, 04 May 2026 13:30:00 +0200</t></a>"))


@pytest.mark.parametrize(
    ("frame", "terms"), [("//l[{}]", 1), pytest.param("/o[l[{}] and @k]", 12, marks=pytest.mark.soak)]
)
def test_columns_judge_more_records_than_one_formula_holds(frame, terms):
    """Rows are satisfied by the first record, by the last, at the borders of windows, and by none."""
    count = 70_000 if terms == 1 else 20_000
    places = [0, 4_999, 5_000, 32_767, 32_768, count - 1, count, *range(3, 3 * count, count // 9)]
    near = "(@x - {0}) * (@x - {0}) + (@x - {0}) * (@x - {0}) < 0.5"
    condition = " or ".join([near] * terms)
    broker = Broker()
    broker.register_many((str(place), frame.format(condition.format(place))) for place in places)
    document = "<o k='1'>" + "".join(f"<l x='{n}'/>" for n in range(count)) + "</o>"
    assert matches(broker, document) == sorted({place for place in places if place < count})
    assert broker.stats()["verified_rows"] == 0
