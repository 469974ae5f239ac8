"""Values that a filter cannot read are counted and shown; readable data gives no word."""

import json
import re
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest
from benchmarks.rules import SYNTAXES, invoices, rules_of
from click.testing import CliRunner

from sardonyx import Broker, BrokerSettings, Document, Limits, Subscription
from sardonyx.cli import codes, main
from sardonyx.subscriptions.unreadable import Unreadable, UnreadableTally
from tests.cli.output import json_lines
from tests.support.shared_data import needs_data

PROBE = (
    "<probe site='north'><m kind='rate' v='-INF'/><m kind='shift' v='+INF'/><m kind='ok' v='yes'/>"
    "<m kind='level' v='7'/><price>1,5</price><note>n/a</note><blank/><due>4 May 2025</due><tags>1 x 3</tags></probe>"
)


def found(broker: Broker, *documents: Document | str) -> tuple[Unreadable, ...]:
    tally = UnreadableTally(broker.index)
    tally.add(documents)
    assert not tally.cut_short
    return tally.found


def values(query: str, document: str, **fields: Any) -> list[str]:
    broker = Broker()
    broker.register("s", query, **fields)
    return sorted(example.value for each in found(broker, document) for example in each.examples)


@pytest.mark.parametrize(
    ("language", "query", "expected"),
    [
        ("xpath", "//m[@v < 1]", ["+INF", "-INF"]),
        ("xpath", "//m[@kind = 'rate' and @v < 1]", ["-INF"]),
        ("xpath", "//m[@v < 1][@kind = 'shift']", ["+INF"]),
        ("xpath", "//m[@kind = 'rate']/@v < 1", ["-INF"]),
        ("xpath", "//m[2][@v < 1]", ["+INF"]),
        ("xpath", "//m[@v < 1][1]", ["+INF", "-INF"]),
        ("xpath", "//m[@kind = 'level' and @v < 1]", []),
        ("xpath", "//m[@kind != 'shift' or @v < 1]", ["+INF"]),
        ("xpath", "/probe[@site = 'south']/price[. > 1]", []),
        ("xpath", "/other[price > 1]", []),
        ("xpath", "/probe[not(price > 1)]", ["1,5"]),
        ("xpath", "/probe[price = 2 and m/@v = 2]", ["1,5"]),
        ("xpath", "/probe[price > 1 and m[1]/@v > 0]", ["-INF", "1,5"]),
        ("xpath", "sum(//price) > 1 or //price/text() * 2 = 3", ["1,5"]),
        ("xpath", "//price[number() > 1]", ["1,5"]),
        ("xpath", "//*[. > 100]", ["1,5", "4 May 2025"]),
        ("xpath", "/probe[normalize-space(price) > 1]", ["1,5"]),
        ("xpath", "/probe[translate(price, ',', '.') > 1]", []),
        ("xpath", "/probe[price > 1 or translate(price, ',', '.') > 1]", []),
        ("xpath", "/probe[price = '1,5' or note > 1 or blank > 1 or tags > 1 or count(m) > 9]", []),
        ("xpath3", "//m[@v < 1]", ["yes"]),
        ("xpath3", "//m[@kind = ('rate', 'level') and @v < 1]", []),
        ("xpath3", "//m[@v castable as xs:double and @v < 1]", []),
        ("xpath3", "//m[if (@kind = 'ok') then @v = 'yes' else @v < 1]", []),
        ("xpath3", "//m[@kind = 'rate'][xs:decimal(@v) < 1]", ["-INF"]),
        ("xpath3", "/probe[note > 1 and blank > 1]", ["n/a"]),
        ("xpath3", "/probe[number(note) > 1 or number(price) > 1]", ["1,5"]),
        ("xpath3", "/probe[avg(price) > 1]", ["1,5"]),
        ("xpath3", "/probe[due < current-date() - xs:dayTimeDuration('P1D')]", ["4 May 2025"]),
        ("xpath3", "/probe[year-from-date(due) = 2025]", ["4 May 2025"]),
        ("xpath3", "/probe[sx:parse-dateTime(due) > sx:parse-dateTime(note)]", ["n/a"]),
        ("xpath3", "some $m in //m satisfies $m/@kind = 'ok' and $m/@v > 1", ["yes"]),
        ("xpath3", "some $m in //m satisfies $m/@kind = 'level' and $m/@v > 1", []),
        ("xpath3", "let $p := normalize-space(//price) return xs:decimal($p) > 1", ["1,5"]),
        ("xpath3", "/probe[tokenize(tags)[xs:integer(.) > 5]]", ["x"]),
        ("xpath3", "//price/xs:double(.) > 1", ["1,5"]),
        ("xscl", "/probe->a[price > 1][@site->x] JOIN{x = y, 1 h} /other[@site->y]", ["1,5"]),
    ],
)
def test_only_values_that_the_query_gets_to_are_reported(language: str, query: str, expected: list[str]) -> None:
    assert values(query, PROBE, language=language) == expected


@pytest.mark.parametrize(
    ("text", "number"),
    [("1,5", 1.5), ("1,250.5", 1250.5), ("1.250,5", 1250.5), ("1 250,5", 1250.5), ("1'250", 1250), ("1,250", 1250),
     ("$12.5", 12.5), ("12 kg", 12), ("EUR 7,25", 7.25), ("-5%", -5), ("\N{MINUS SIGN}3", -3), ("7\xa0", 7)],
)  # fmt: skip
def test_the_advice_for_a_number_works(text: str, number: float) -> None:
    said = Broker().explain(Subscription("s", f"/a[. = {number}]"), f"<a>{text}</a>")
    (advice,) = re.findall("`(.*)`", said.hints[0])
    better = Broker().explain(Subscription("s", f"/a[{advice.replace('…', '.')} = {number}]"), f"<a>{text}</a>")
    assert (said.matched, better.matched, better.hints) == (False, True, ())


@pytest.mark.parametrize("text", ["A1", "3a", "1.2.3", "1,2,3", "12-34", "room 12", "AB-12", "-", "NaN", " 12 "])
def test_text_in_which_nobody_sees_a_number_is_no_fault_in_xpath(text: str) -> None:
    assert values("/a[. > 1]", f"<a>{text}</a>") == []


def test_explain_points_to_xpath3_and_that_helps() -> None:
    query = "//m[@kind = 'rate' and @v < 0.001]"
    said = Broker().explain(Subscription("s", query), PROBE)
    assert not said.matched
    assert said.hints == ('"-INF" at /probe/m[1]/@v is not a number; the language `xpath3` reads it',)
    better = Broker().explain(Subscription("s", query, "xpath3"), PROBE)
    assert (better.matched, better.hints) == (True, ())


def test_dates_of_feeds_are_reported_or_read() -> None:
    dates = ["2025-03-09T14:00:00Z", "Sun, 09 Mar 2025 15:00:00 CET", "Sun, 09 Mar 25 14:00 GMT", "9 Mar 2025 14:00 Z"]
    items = [f"<item><pubDate>{date}</pubDate></item>" for date in dates]
    broker = Broker()
    for name in ("parse-ietf-date", "sx:parse-dateTime"):
        query = f"//item[{name}(pubDate) > current-dateTime() - xs:dayTimeDuration('P2D')]"
        broker.register(name, query, language="xpath3")
    assert broker.match_batch(items, arrival=datetime(2025, 3, 10)).ids() == [["sx:parse-dateTime"]] * 4
    assert broker.match_batch(items, arrival=datetime(2025, 3, 12)).ids() == [[]] * 4
    assert [(each.problem, each.values, each.subscription_ids) for each in found(broker, *items)] == [
        ("cannot be read by parse-ietf-date()", 3, ("parse-ietf-date",)),
        ("is put in the 1900s by parse-ietf-date()", 1, ("parse-ietf-date",)),
    ]


def test_among_many_subscriptions_those_are_found_that_read_the_value() -> None:
    broker = Broker()
    broker.register_many((f"{n}", f"/quote[symbol = 'S{n}' and price > {n}]") for n in range(20_000))
    broker.register("elsewhere", "/quote[price > 0]", stream="other")
    broker.unregister("7")

    def quote(symbol: str, stream: str | None = None) -> Document:
        return Document(symbol, f"<quote><symbol>{symbol}</symbol><price>2,5</price></quote>", stream)

    assert found(broker, quote("S7"), quote("unknown")) == ()
    (each,) = found(broker, quote("S7"), quote("S19999"), quote("S12"), quote("unknown", "other"))
    assert (each.name, each.values, each.documents) == ("price", 3, 3)
    assert (each.subscription_ids, each.examples[0].document_id) == (("12", "19999", "elsewhere"), "S19999")


def test_a_search_that_reaches_a_limit_says_so() -> None:
    many = Broker()
    many.register_many((f"{n}", f"/q[starts-with(symbol, 'S{n}') and price > 1]") for n in range(1100))
    poor = Broker(BrokerSettings(limits=Limits(cost_limit=1000)))
    poor.register("s", "/q[price > 1]")
    for broker in (many, poor):
        tally = UnreadableTally(broker.index)
        tally.add([f"<q><symbol>other</symbol>{'<price>1,5</price>' * 50}</q>", "<q><price>1</price></q>"])
        assert tally.cut_short == 1


@pytest.mark.parametrize("options", [["--json"], ["--nodes"], ["--matcher", "xpush"]])
def test_match_counts_them_on_standard_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, options: list[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("s.txt").write_text("/a[p > 1]\n")
    for name, prices in {"one": ["1,5", "INF"], "two": ["1,5"], "fine": ["5"]}.items():
        Path(f"{name}.xml").write_text(f"<a>{''.join(f'<p>{price}</p>' for price in prices)}</a>")
    assert CliRunner().invoke(main, ["match", "-s", "s.txt", *options, "fine.xml"]).stderr == ""
    result = CliRunner().invoke(main, ["match", "-s", "s.txt", *options, "one.xml", "fine.xml", "two.xml"])
    assert result.exit_code == codes.FOUND
    assert result.stderr.splitlines() == [
        "warning: 3 unreadable values of p in 2 documents, for subscriptions such as '1':",
        """  one.xml: "1,5" at /a/p[1] is not a number; `translate(…, ',', '.')` reads it""",
        '  one.xml: "INF" at /a/p[2] is not a number; the language `xpath3` reads it',
    ]


@pytest.mark.parametrize("options", [[], ["--nodes"]])
def test_a_failed_cast_in_a_transformation_is_a_dead_letter_and_hides_no_match(
    tmp_path: Path, options: list[str]
) -> None:
    cast = {"id": "cast", "language": "xquery", "query": "for $a in /a where $a/p > 1 return $a"}
    (tmp_path / "s.json").write_text(json.dumps([cast, {"id": "all", "query": "/a"}]))
    (tmp_path / "a.xml").write_text("<a><p>1,5</p></a>")
    result = CliRunner().invoke(main, ["match", "--json", *options, "-s", f"{tmp_path}/s.json", f"{tmp_path}/a.xml"])
    letter, match = json_lines(result.stdout)
    assert (letter["subscription_id"], match["subscription_id"]) == ("cast", "all")
    assert '"1,5"' in letter["error"]["message"]


def test_explain_names_a_cast_and_no_other_language_for_a_join() -> None:
    join = Subscription("s", "/probe->a[m/@v < 1][@site->x] JOIN{x = y, 1 h} /other[@site->y]", "xscl")
    hints = Broker().explain(join, PROBE, "<other site='north'/>").hints
    assert hints[0] == '"-INF" at /probe/m[1]/@v is not a number; `xs:double(…)` reads it'


@pytest.mark.parametrize("day", ["2026-05-02", "2026-05-02T10:00:00Z"])
def test_dates_that_a_block_compares_as_numbers_are_reported(day: str) -> None:
    join = Subscription("s", "/ship[day <= due][@id->x] JOIN{x = y, 1 h} /other[@id->y]", "xscl")
    hints = Broker().explain(join, f"<ship id='1'><day>{day}</day><due>{day}</due></ship>", "<other id='1'/>").hints
    assert hints[0].endswith("compare it as a date, with `sx:parse-dateTime()`")


def test_a_long_condition_is_searched_within_the_budget() -> None:
    broker = Broker(BrokerSettings(limits=Limits(cost_limit=5_000_000)))
    broker.register("s", f"/a[@on][{' or '.join(f'p = {n}' for n in range(5000))}]")
    assert [each.values for each in found(broker, "<a on=''><p>1,5</p></a>")] == [1]
    tally = UnreadableTally(broker.index)
    tally.add(["<a><p>1,5</p></a>"])
    assert (tally.found, tally.cut_short) == ((), 1)


@needs_data
@pytest.mark.parametrize("syntax", SYNTAXES)
def test_real_rules_read_all_values_of_valid_invoices(syntax: str) -> None:
    rules, broker = rules_of(syntax), Broker()
    broker.register_many(
        Subscription(str(number), each.query, "xpath3", rules.namespaces) for number, each in enumerate(rules.asserts)
    )
    documents = [Document(str(number), payload) for number, payload in enumerate(invoices(syntax))]
    assert found(broker, *documents) == ()
    damaged = re.sub(rb"(PayableAmount[^>]*>[-\d]+)\.", rb"\1,", invoices(syntax)[0])
    assert any(each.name.endswith("PayableAmount") for each in found(broker, Document("damaged", damaged)))


@pytest.mark.parametrize(
    ("text", "number"),
    [
        ("(1,250.00)", -1250),
        ("($12)", -12),
        ("1.2k", 1.2),
        ("3 bn", 3),
        ("12kg", 12),
        ("1.250,00-", 1250),
        ("07:04", 704),
        ("1:30:15", 13015),
        ("١٢٫٥", 12.5),
        ("१२३", 123),
        ("１２", 12),
    ],
)
def test_other_ways_to_write_a_number_are_counted_and_the_advice_reads_them(text: str, number: float) -> None:
    broker = Broker()
    broker.register_many([("old", "/v > 1"), ("new", "number(/v) > 1", "xpath3")])
    results = found(broker, f"<v>{text}</v>")
    assert [each.subscription_ids for each in results] == [("new", "old")]
    call = str(results[0].examples[0].advice).split("`")[1].replace("…", "/v")
    broker.register("advised", f"{call} = {number}")
    assert broker.match(f"<v>{text}</v>") == ["advised"]


@pytest.mark.parametrize("text", ["(none)", "3a", "A1", "1:2", "10:75", "a:10", "2001:db8::1", "()", "١a"])
def test_names_with_digits_are_not_counted(text: str) -> None:
    assert values("/v > 1", f"<v>{text}</v>") == []


@pytest.mark.parametrize(
    ("language", "query", "is_rounded"),
    [
        ("xpath", "//v[. mod 97 = 1]", True),
        ("xpath", "//v[number(concat(., '00')) mod 97 = 1]", True),
        ("xpath", "//v = 3214282912345698765432161182", True),
        ("xpath", "//v[. > 5 and . != '1']", False),
        ("xpath3", "//v[. mod 97 = 1]", True),
        ("xpath3", "//v[xs:double(.) idiv 10 = 1]", True),
        ("xpath3", "//v[xs:integer(.) mod 97 = 1]", False),
    ],
)
@pytest.mark.allows_misleading
def test_digits_that_a_double_rounds_are_counted_where_they_matter(language: str, query: str, is_rounded: bool) -> None:
    broker = Broker()
    broker.register("s", query, language=language)
    results = found(
        broker, "<a><v>3214282912345698765432161182</v><v>0000000000000000098</v><v>10000000000000000</v></a>"
    )
    assert [(each.problem, each.values) for each in results] == [
        ("has more digits than a double keeps", 1)
    ] * is_rounded


@pytest.mark.parametrize(
    ("language", "query"), [("xquery", "<r>{# mod 97}</r>"), ("xscl", "SELECT <r>{# mod 97}</r> FROM /a->a")]
)
def test_check_digits_in_a_result_get_a_warning_without_a_cast(language: str, query: str) -> None:
    def warnings(operand: str) -> tuple[str, ...]:
        report = Broker().register_many([("s", query.replace("#", operand), language)])
        assert not report.refused
        return report.warnings

    path = "$a/iban" if language == "xscl" else "/a/iban"
    assert [f"write `xs:integer({path}) mod 97`" in each for each in warnings(path)] == [True]
    assert warnings(f"xs:integer({path})") == ()
