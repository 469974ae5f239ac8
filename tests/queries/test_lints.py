"""A misleading query gets the same warning wherever it stands, and the spelling in that warning does what was meant."""

import pickle
import re
import warnings
from datetime import UTC, datetime, timedelta

import pytest
from click.testing import CliRunner

from sardonyx import Broker, BrokerSettings, Document, Fields, Subscription, _core, literal
from sardonyx.cli import main
from sardonyx.store import Store

pytestmark = pytest.mark.allows_misleading
NOON = datetime(2026, 5, 1, 12, tzinfo=UTC)
PLACES = {
    "xpath": ("xpath", "/e[CONDITION]"),
    "block": ("xscl", "/s[k->a] JOIN{a = b, 1 h} /e[CONDITION][k->b]"),
    "inner block": ("xscl", "/s[k->a] JOIN{a = b, 1 h} /e[self::e[CONDITION]/k->b]"),
    "total": ("xscl", "/e[CONDITION][k->a] GROUP{a, 1 h} HAVING count() >= 1"),
    "where": ("xscl", "/s[k->a] JOIN{a = b WHERE x[CONDITION], 1 h} /e->x[k->b]"),
    "where itself": ("xscl", "/s[k->a] JOIN{a = b WHERE CONDITION, 1 h} /e[v->v][k->b]"),
    "field": ("xpath", "boolean(/e[CONDITION])"),
    "xpath3": ("xpath3", "/e[CONDITION]"),
    "xquery": ("xquery", "for $e in /e where $e[CONDITION] return <found/>"),
    "constructor": ("xquery", "for $e in /e return <r>{for $f in $e[CONDITION] return <found/>}</r>"),
    "select": ("xscl", "SELECT <r>{$x[CONDITION] ! <found/>}</r> FROM /s[k->a] JOIN{a = b, 1 h} /e->x[k->b]"),
    "xpath3 field": ("xpath3", "boolean(/e[CONDITION])"),
}
OLD, MODERN, ALL = list(PLACES)[:7], list(PLACES)[7:], list(PLACES)
OF_NAMES = [place for place in ALL if place != "where itself"]
"""In a `WHERE`, a name is a variable, and one that nothing binds is refused."""
DATELESS = [place for place in OLD if place != "where itself"]
"""A `WHERE` orders dates; a predicate in XPath 1.0 does not."""
LONG = "1234567890123456789"


def search(written, meant, found, missed):
    return f"sx:search(v, {written!r})", f"sx:search(v, {meant!r})", found, missed, ALL


# What is written, what was meant, a value for which that holds, one for which it does not, and where it misleads.
CASES = [
    ("v = true", "v = 'true'", "true", "false", OF_NAMES),
    ("False != v", "v != 'false'", "true", "false", OF_NAMES),
    ("v != null", "boolean(v)", "x", None, OF_NAMES),
    ("v = null", "not(v)", None, "x", OF_NAMES),
    ("v is null", "not(v)", None, "x", MODERN),
    ("contains(v, 'a') = false", 'not(contains(v, "a"))', "b", "a", OF_NAMES),
    ("v = true()", "v = 'true'", "true", "false", OLD),
    ("v != false()", "v != 'false'", "true", "false", OLD),
    ("v = 'net' or 'dns'", 'v = "net" or v = "dns"', "dns", "disk", ALL),
    ("v = 1 or 2 or 3 or 4 or 5", "v = 1 or v = 2 or v = 3 or v = 4 or v = 5", "5", "6", ALL),
    ("v = ('net' or 'dns')", '(v = "net" or v = "dns")', "dns", "disk", ALL),
    ("v != 'net' and 'dns'", 'v != "net" and v != "dns"', "disk", "dns", ALL),
    ("v != 'net' or 'dns'", 'v != "net" and v != "dns"', "disk", "dns", ALL),
    ("v != ('net' or 'dns')", '(v != "net" and v != "dns")', "disk", "net", ALL),
    ("v != 'x' and v = 'net' or 'dns'", 'v != "x" and (v = "net" or v = "dns")', "dns", "disk", ALL),
    ("v = 'net' or 'dns' and v != 'net'", '(v = "net" or v = "dns") and v != "net"', "dns", "net", ALL),
    ("contains(v, 'a') and 'b'", 'contains(v, "a") and contains(v, "b")', "ab", "a", ALL),
    ("contains(v, 'a' or 'b')", '(contains(v, "a") or contains(v, "b"))', "b", "c", OLD),
    ("10 < v < 20", "v > 10 and v < 20", "15", "50", OLD),
    ("0 < v > 5", "v > 0 and v > 5", "6", "3", OLD),
    ("9 > v < 5", "v < 9 and v < 5", "3", "6", OLD),
    ("20 >= v > 10", "v <= 20 and v > 10", "15", "5", OLD),
    (f"v = {LONG}", f"'{LONG}'", LONG, LONG[:-1] + "8", ALL),
    (f"v = -{LONG}", f"'-{LONG}'", f"-{LONG}", f"-{LONG[:-1]}8", OLD),
    ("v > '2026-01-01' or v = 'x'", "v[translate(., '-', '') > 20260101]", "2026-02-01", "2025-02-01", DATELESS),
    search("fox,owl,hare", "fox OR owl OR hare", "A fox", "A cat"),
    search("fox, owl, hare", "fox OR owl OR hare", "A fox", "A cat"),
    search('"red fox", owl', '"red fox" OR owl', "A red fox", "A fox"),
    search('"red fox",owl', '"red fox" OR owl', "An owl", "A fox"),
    search("fox, owl -red", "(fox OR owl) -red", "A fox", "A red fox"),
    search("-red fox, owl", "-red (fox OR owl)", "An owl", "A red owl"),
    search("fox, owl AND red", "(fox OR owl) AND red", "A red fox", "A fox"),
    search("den (fox, owl -(red OR grey))", "den ((fox OR owl) -(red OR grey))", "A fox den", "A red fox den"),
    search("den (fox, owl) -red", "den (fox OR owl) -red", "A fox den", "A red fox den"),
    search("東京、大阪", "東京 OR 大阪", "大阪", "京都"),
    search("fox[tiab]", "fox", "A fox", "A cat"),
    search('"red fox"[Title/Abstract] OR owl[mh]', '"red fox" OR owl', "A red fox", "A fox"),
    search("fox !red", "fox -red", "A fox", "A red fox"),
    search("fox \u2013red", "fox -red", "A fox", "A red fox"),
    search("fox - red", "fox -red", "A fox", "A red fox"),
    search('fox !"red fox"', 'fox -"red fox"', "A fox", "A red fox"),
    search("intitle:fox", "fox", "A fox", "A cat"),
    search('title:"red fox"', '"red fox"', "A red fox", "A fox"),
    search("'red fox' den", '"red fox" den', "A red fox den", "A fox, red, den"),
    ("sx:contains-words(v, 'pyth*')", "sx:search(v, '\"pyth*\"')", "Python", "Rust", ALL),
    ("sx:search(v, '.NET')", "v[contains(., '.NET')]", "In .NET", "A net", ALL),
]


def outcome(place, condition, values=()):
    """The warnings of a condition in a place, and whether it holds for each value."""
    language, form = PLACES[place]
    query = form.replace("CONDITION", condition)
    events = [f"<e><k>1</k>{'' if value is None else f'<v>{value}</v>'}</e>" for value in values]
    if "field" in place:
        with warnings.catch_warnings(record=True, action="always") as told:
            fields = Fields({"f": (query, "boolean")}, language=language)
        return [str(each.message) for each in told], Broker().match_batch(events, fields=fields).fields["f"].to_pylist()
    report = Broker().register_many([("q", query, language)])
    assert not report.refused

    def holds(event):
        broker = Broker()
        broker.register_many([("q", query, language)])
        documents = [Document("s", "<s><k>1</k></s>", timestamp=NOON), Document("e", event, timestamp=NOON)]
        notified = [*broker.publish_many(documents), *broker.advance(NOON + timedelta(days=1))]
        return any("<found/>" not in query or "<found/>" in each.result for each in notified)

    return list(report.warnings), [holds(event) for event in events]


@pytest.mark.parametrize(("written", "meant", "found", "missed", "places"), CASES, ids=[case[0] for case in CASES])
def test_a_warning_gives_the_spelling_that_was_meant(written, meant, found, missed, places):
    # Some spellings replace only a part.
    whole = f"v = {meant}" if LONG in written else meant
    for place in places:
        (warning,), _ = outcome(place, written)
        assert f"`{meant}`" in warning.replace("./v", "v"), place
        assert outcome(place, whole, [found, missed]) == ([], [True, False]), place


def test_a_date_in_a_where_needs_no_other_spelling():
    assert outcome("where itself", "v > '2026-01-01' or v = 'x'", ["2026-02-01", "2025-02-01"]) == ([], [True, False])


@pytest.mark.parametrize("place", ALL)
@pytest.mark.parametrize(
    ("written", "said"),
    [
        ("lower-case(v) = 'X'", 'never has "X": write "x"'),
        ("v[0]", "positions are 1, 2"),
        ("v/@a/text()", "an attribute has no `text()`"),
        ("sx:search(v, 'py*on')", "can only end a word"),
    ],
)
def test_other_warnings_are_given_everywhere(place, written, said):
    (warning,), _ = outcome(place, written)
    assert said in warning


@pytest.mark.parametrize(
    "condition",
    [
        "v = 'true' or v = 'null'",
        "v > 10 and v < 20",
        "(v > 1) = (v < 5)",
        f"v > {LONG} or v = 123456789012345 or v = '{LONG}'",
        "v = 'a' or 0",
        "sx:search(v, '“red fox” Macy’s cafe\u0301 no\u00a0break')",
        "sx:contains-words(v, 'Macy’s')",
        'sx:search(v, \'"salt and pepper" "Smith, John" 1,000 e-mail +fox 10:30\')',
        "sx:search(v, 'fox -red, -grey')",
        "sx:search(v, '(fox | owl) AND NOT (red OR grey)')",
        "sx:search(v, 'pyth* -\"machine learn*\" café*', 'prefixes')",
        "sx:search(v, \"rock 'n' roll\")",
        "sx:search(v, 'or')",
        "sx:search(v, '(fox or owl) and pyth* NEAR/3 C++ wom?n (a|b) CYP2D6*4')",
        "sx:search(v, 'near miss near the A2')",
        "sx:search(v, " + literal("""Macy's "red fox" “owl” cafe\u0301""") + ")",
    ],
)
def test_what_works_gets_no_warning(condition):
    assert {place: told for place in ALL if (told := outcome(place, condition)[0])} == {}


def test_curly_quotes_beside_a_search_still_get_one():
    (warning,), _ = outcome("xpath", "sx:search(v, '“a b”') and w = 'Macy’s'")
    assert "U+2019" in warning


def test_a_warning_has_the_names_of_variables():
    query = "for $order in /o, $line in $order/l where $line/late = true return $order/id"
    (warning,) = Broker().register_many([("q", query, "xquery")]).warnings
    assert "write `$line/late = 'true'`" in warning


def warnings_of(query, language):
    report = Broker().register_many([("q", query, language)])
    assert not report.refused
    return list(report.warnings)


def test_a_string_that_looks_like_a_variable_stays():
    (warning,) = warnings_of("for $e in /e where $e/v = '$v1' or '$v0' return $e", "xquery")
    assert 'write `$e/v = "$v1" or $e/v = "$v0"`' in warning


def test_a_variable_may_be_named_like_a_value():
    join = "/a->x[k->null][{}] JOIN{{null = q WHERE {}, 1 h}} /b[k->q]"
    assert warnings_of(join.format("v", "q = null"), "xscl") == []
    assert "write `not(v)`" in warnings_of(join.format("v = null", "q = null"), "xscl")[0]


@pytest.mark.parametrize(
    ("remainder", "is_rounded"),
    [
        ("$i/xs:integer(n) ! (. mod 97)", False),
        ("xs:integer($i/n)[. mod 97 = 1]", False),
        ("xs:integer($i/n) ! <r>{. mod 97}</r>", False),
        ("$i/n ! (. mod 97)", True),
        ("$i/number(n) ! (. mod 97)", True),
        ("$i/n[. mod 97 = 1]", True),
        ("$i/n mod 97", True),
    ],
)
def test_check_digits_get_a_warning_only_where_they_are_rounded(remainder, is_rounded):
    assert len(warnings_of(f"for $i in /a/i return {remainder}", "xquery")) == is_rounded


@pytest.mark.parametrize("place", ["block", "where", "total"])
def test_nodes_that_an_operand_of_a_join_compares_as_strings_get_a_warning(place):
    condition, values = "sum(v[{}]/xs:decimal(m)) = 9", ["<m>9</m><n>10</n>", "<m>9</m><n>8</n>"]
    (warning,), holds = outcome(place, condition.format("m < n"), values)
    assert "write `number(m) < number(n)`" in warning
    assert holds == [False, False]
    assert outcome(place, condition.format("number(m) < number(n)"), values) == ([], [True, False])
    assert outcome(place, "v[m < n] and xs:decimal(v/m) = 9", values) == ([], [True, False])


def underpaid(condition):
    """The warnings of a condition, and the payments that it reports for an invoice of 0.10 + 0.20."""
    query = f"/invoice->i[id->a] FOLLOWED BY{{a = b WHERE {condition}, 1 d}} /payment[@ref->b][@sum->p]"
    broker = Broker()
    report = broker.register_many([("q", query, "xscl")])
    assert not report.refused
    lines = "".join(f"<line><price>{price}</price><qty>1</qty></line>" for price in ("0.10", "0.20"))
    documents = [Document("i", f"<invoice><id>1</id>{lines}</invoice>", timestamp=NOON - timedelta(hours=1))]
    documents += [Document(paid, f'<payment ref="1" sum="{paid}"/>', timestamp=NOON) for paid in ("0.30", "0.29")]
    return list(report.warnings), sorted(each.document_id for each in broker.publish_many(documents))


@pytest.mark.parametrize(
    "form",
    ["xs:decimal(p) < {}", "{} gt xs:decimal(p) * 1", "xs:decimal(p) < xs:decimal({})", "{} - xs:decimal(p) > 0"],
)
@pytest.mark.parametrize(
    ("written", "meant"),
    [
        ("sum(i/line/price)", "sum(i/line/xs:decimal(price))"),
        ("sum(i//price)", "sum(i//price/xs:decimal(.))"),
        ("sum(i/line/price | i/fee)", "sum((i/line/price | i/fee)/xs:decimal(.))"),
        ("sum(i/line/(price * qty))", "sum(i/line/(xs:decimal(price) * xs:decimal(qty)))"),
    ],
)
def test_a_sum_of_doubles_beside_a_decimal_gets_a_warning_in_a_join(form, written, meant):
    (warning,), reported = underpaid(form.format(written))
    assert f"write `{meant}`" in warning
    assert reported == ["0.29", "0.30"]
    assert underpaid(form.format(meant)) == ([], ["0.29"])


@pytest.mark.parametrize(
    "form",
    [
        "abs(xs:decimal(p) - {}) > 0.005",
        "not(abs({} - xs:decimal(p)) lt 0.001)",
        "round(xs:decimal(p) - {}, 2) < 0",
        "round(({} - xs:decimal(p)) * 100) > 0",
        "xs:decimal(p) < round(xs:decimal({}), 2)",
        "xs:decimal(p) < round-half-to-even(xs:decimal({}), 2)",
        "xs:decimal(p) < round({}, 2)",
        "format-number({} - xs:decimal(p), '0.00') != '0.00'",
        "{} - xs:decimal(p) > 0.005",
        "xs:decimal(p) + 0.005 < {}",
        "xs:decimal(p) + 0.005 < xs:decimal({})",
        "(let $d := xs:decimal(p) - {} return abs($d) > 0.005)",
    ],
)
def test_a_sum_that_is_rounded_or_has_a_tolerance_gets_none(form):
    assert underpaid(form.format("sum(i/line/price)")) == ([], ["0.29"])


@pytest.mark.parametrize("form", ["abs(xs:decimal(p) - {}) > 0", "round(p) = 0 and xs:decimal(p) < {}"])
def test_a_function_that_does_not_hide_the_error_of_a_sum_keeps_the_warning(form):
    (warning,), reported = underpaid(form.format("sum(i/line/price)"))
    assert "adds doubles" in warning
    assert reported == ["0.29", "0.30"]


def test_other_sums_get_none():
    assert underpaid("p < sum(i/line/price)")[0] == []
    assert underpaid("xs:decimal(p) < sum(i/line/price) - 0.005") == ([], ["0.29"])
    for language in ("xpath3", "xquery"):
        assert warnings_of("/i[xs:decimal(p) < sum(line/price)]", language) == []


@pytest.mark.parametrize("place", ["xpath3", "xquery", "block", "select", "xpath3 field"])
@pytest.mark.parametrize(
    ("function", "written", "meant", "value", "text"),
    [
        ("date", "dd.MM.yyyy", "[D01].[M01].[Y0001]", "2026-03-04", "04.03.2026"),
        ("date", "YYYY-mm-DD", "[Y0001]-[M01]-[D01]", "2026-03-04", "2026-03-04"),
        ("date", "%d %B %Y", "[D01] [MNn] [Y0001]", "2026-03-04", "04 March 2026"),
        ("date", "long", "[D01].[M01].[Y0001]", "2026-03-04", "04.03.2026"),
        ("date", "%-d.%m.", "[D01].[M01].[Y0001]", "2026-03-04", "04.03.2026"),
        ("date", "DDD", "[D01].[M01].[Y0001]", "2026-03-04", "04.03.2026"),
        ("dateTime", "mm:ss", "[m01]:[s01]", "2026-03-04T15:06:07", "06:07"),
        ("time", "HH:MM", "[H01]:[m01]", "15:06:07", "15:06"),
        ("dateTime", "MM/dd HH:mm:ss", "[M01]/[D01] [H01]:[m01]:[s01]", "2026-03-04T15:06:07", "03/04 15:06:07"),
        ("dateTime", "[H01]:[M01]", "[H01]:[m01]", "2026-03-04T15:06:07", "15:06"),
        ("dateTime", "[Y]-[m01]-[D01] [H]:[m]", "[Y]-[M01]-[D01] [H]:[m]", "2026-03-04T15:06:07", "2026-03-04 15:06"),
        ("number", "%.2f", "0.00", "12.5", "12.50"),
        ("number", "EUR %06.1f", "EUR 0000.0", "12.5", "EUR 0012.5"),
        ("number", "%03d", "000", "12", "012"),
    ],
)
def test_a_picture_of_another_language_gets_a_warning(place, function, written, meant, value, text):
    condition = f"format-{function}(v, '{{}}') = '{text}'"
    (warning,), holds = outcome(place, condition.format(written), [value])
    assert f'"{meant}"' in warning
    assert holds == [False]
    assert outcome(place, condition.format(meant), [value]) == ([], [True])


@pytest.mark.parametrize("picture", ["0.0%", "%0.0", "0% off", "#,##0.00"])
def test_a_picture_of_a_percentage_gets_none(picture):
    assert warnings_of(f"/e[format-number(v, '{picture}') = '1']", "xpath3") == []


@pytest.mark.parametrize("place", [place for place in ALL if place not in {"xpath", "field"}])
@pytest.mark.parametrize(("picture", "text"), [("0,00", "1234,50"), ("#.###,## EUR", "1.234,5 EUR")])
def test_the_advice_for_a_decimal_comma_works_in_its_place(place, picture, text):
    (warning,), holds = outcome(place, f"format-number(v, '{picture}') = '{text}'", ["1234.5"])
    assert holds == [False]
    assert outcome(place, f"{warning.split('`')[1]} = '{text}'", ["1234.5"]) == ([], [True])


def test_a_transformation_is_shown_the_declaration_of_a_decimal_comma():
    query, broker = "format-number(/e, '0,00')", Broker()
    (warning,) = warnings_of(query, "xquery")
    declaration = warning.split("`")[3]
    assert not broker.register_many([("q", declaration + query, "xquery")]).warnings
    assert broker.transform("<e>1234.5</e>") == {"q": "1234,50"}
    (warning,) = warnings_of(declaration + query.replace("0,00", "0.00"), "xquery")
    assert 'write "0,00"' in warning


@pytest.mark.parametrize(
    ("query", "value"),
    [
        ("switch (/e/v) case 404", "404"),
        ("switch (string(/e/v)) case -1", "-1"),
        ("switch (/e/v) case true()", "true"),
        ("for $v in /e/v return switch ($v) case 1 case 2.5", "2.50"),
        ("for $e in /e group by $e := $e/v return switch ($e) case 404", "404"),
        ("for $e in /e let $code := $e/v return switch ($code) case 404", "404"),
    ],
)
def test_a_case_of_another_type_gets_a_warning(query, value):
    query, broker = f"{query} return 'taken' default return 'missed'", Broker()
    (warning,) = broker.register_many([("written", query, "xquery")]).warnings
    meant = re.sub(r"switch \S+", warning.split("`")[-2], query)
    assert not broker.register_many([("meant", meant, "xquery")]).warnings
    assert broker.transform(f"<e><v>{value}</v></e>") == {"written": "missed", "meant": "taken"}


@pytest.mark.parametrize(
    "query",
    [
        *(f"format-number(/e, '{picture}')" for picture in ("#,##0", "#,##,##0", "00,00,00", "#,#0.0")),
        *(f"format-dateTime(/e, '{picture}')" for picture in ("[Y][M01][D01][H01][m01]", "[H]-[M]-[D]", "[H]:[[M]]")),
        "switch (/e) case '404' case /f case () return 1 default return 2",
        "for $e at $i in /e return switch ($i) case 1 return 1 default return 2",
    ],
)
def test_sound_pictures_and_cases_get_no_warning(query):
    assert warnings_of(query, "xquery") == []


def test_a_fault_behind_many_operands_in_xpath3_has_its_place():
    operands = " or\n".join(f"xs:decimal(v) > {number}" for number in range(100))
    query = PLACES["block"][1].replace("CONDITION", f"{operands} or\n  v ≠ 1")
    (letter,) = Broker().register_many([("q", query, "xscl")]).refused
    assert (letter.line, letter.column) == (101, 5)


@pytest.mark.parametrize("language", ["xpath", "xpath3"])
def test_one_long_number_among_many_is_found(language):
    rows = [(str(n), f"/e[v = {LONG if n == 700 else n}]", language) for n in range(1000)]
    with Store() as store:
        for (warning,) in (Broker().register_many(rows).warnings, store.register_many(rows).warnings):
            assert re.search(f"'700' is registered.*`'{LONG}'`", warning)


def test_a_comparison_that_never_holds_gets_one_warning():
    with pytest.warns(UserWarning, match="can never match") as told:
        Broker().register("q", "/e[@day > '2026-01-01']")
    assert len(told) == 1


@pytest.mark.parametrize("place", ["block", "where", "where itself"])
def test_the_operands_of_a_join_that_are_in_xpath3_get_its_warnings(place):
    assert "write `xs:decimal(v)`" in outcome(place, "v gt 5")[0][0]
    assert outcome(place, "xs:decimal(v) gt 5", ["6", "5"]) == ([], [True, False])
    prefix = "if (v) then sx:search(v, 'pyth*', 'prefixes') else false()"
    assert outcome(place, prefix, ["Python", "Go"]) == ([], [True, False])


def test_a_reworded_join_has_the_warning_of_its_new_text():
    broker, form = Broker(), PLACES["block"][1].replace("CONDITION", "v = true()")
    for query in (form, form.replace(" JOIN", "  JOIN")):
        assert "only asks" in broker.register_many([("q", query, "xscl")], keep_state=True).warnings[0]
    assert not broker.register_many([("q", form.replace("true()", "'true'"), "xscl")], keep_state=True).warnings


def test_a_name_for_a_value_in_where_is_refused_with_the_spelling():
    query = PLACES["where itself"][1].replace("CONDITION", "v = true")
    assert "write 'true'" in Broker().register_many([("q", query, "xscl")]).refused[0].message


def test_fields_may_be_constants_and_warn_once_at_the_line_of_the_user():
    Fields({"source": "'shop'", "one": ("1", "int"), "no": ("false()", "boolean"), "yes": ("true()", "boolean")})
    with pytest.warns(UserWarning, match="field 'on' may be wrong") as told:
        fields = Fields({"on": ("/e/v = true()", "boolean")})
    assert [each.filename for each in told] == [__file__]
    assert pickle.loads(pickle.dumps(fields)).schema == fields.schema


@pytest.mark.parametrize("place", ["xpath", "xpath3", "xquery", "block", "where", "select"])
def test_the_library_the_store_and_the_command_line_warn(place, tmp_path):
    language, form = PLACES[place]
    subscription = Subscription("q", form.replace("CONDITION", "v = true"), language)
    with pytest.warns(UserWarning, match="v = 'true'"):
        Broker(BrokerSettings()).register(subscription)
    with Store() as store:
        assert "v = 'true'" in store.register_many([subscription]).warnings[0]
    file = tmp_path / "s.yaml"
    file.write_text(f"- id: q\n  language: {language}\n  query: '{subscription.query}'\n")
    assert "v = 'true'" in " ".join(CliRunner().invoke(main, ["check", str(file)]).stderr.split())


def test_the_command_line_warns_of_a_field():
    result = CliRunner().invoke(main, ["match", "-f", "on=/e/v = true()", "-"], input="<e/>")
    assert result.stderr.startswith("warning: field 'on' may be wrong: ")


@pytest.mark.parametrize("place", ALL)
def test_literal_quotes_any_search(place):
    search_text = literal('''Moody's "credit rating"''')
    values = ["Moody's cuts a credit rating", "Moody's rating of credit"]
    assert outcome(place, f"sx:search(v, {search_text})", values) == ([], [True, False])


def test_a_search_with_both_quotes_survives_its_canonical_text(tmp_path):
    broker = Broker.open({"q": "/e[sx:search(., " + literal('''Moody's "credit rating"''') + ")]"})
    broker.register("plain", "/e[sx:search(., 'credit')]")
    broker.save(tmp_path / "index.sdx")
    recompiled = _core.Index.load(str(tmp_path / "index.sdx"), recompile=True)
    for other in (Broker.open([broker["q"], broker["plain"]]), recompiled):
        assert other.match("<e>Moody's credit rating</e>") == ["plain", "q"]


SHOW = "20260504191500 +0800"
PLUS_EIGHT = "adjust-dateTime-to-timezone(sx:parse-dateTime(v), xs:dayTimeDuration('PT8H'))"


@pytest.mark.parametrize("place", [*MODERN, "block"])
@pytest.mark.parametrize(
    "form",
    [
        "hours-from-dateTime({}) >= 18",
        "day-from-dateTime({}) > 0 and hours-from-dateTime({}) = 19",
        "xs:time({}) > xs:time('18:00:00+08:00') and format-dateTime({}, '[H]') = '19'",
        "(let $start := {} return hours-from-dateTime($start) >= 18)",
    ],
)
def test_the_hour_of_a_parsed_time_gets_a_warning(place, form):
    (warning,), holds = outcome(place, form.replace("{}", "sx:parse-dateTime(v)"), [SHOW])
    assert ("is in UTC" in warning, "adjust-dateTime-to-timezone(sx:parse-dateTime(" in warning, holds) == (
        True,
        True,
        [False],
    )
    assert outcome(place, form.replace("{}", PLUS_EIGHT), [SHOW]) == ([], [True])


@pytest.mark.parametrize(
    "condition",
    [
        "xs:date(sx:parse-dateTime(v)) = current-date()",
        "exists(sx:parse-dateTime(v)) and (some $opens in w satisfies xs:time($opens) > xs:time('08:00:00'))",
        "format-dateTime(sx:parse-dateTime(v), '[H]:[m] UTC') = '11:15 UTC'",
        "(let $start := xs:dateTime(v) return hours-from-dateTime($start) > 1 and $start < sx:parse-dateTime(w))",
    ],
)
def test_other_uses_of_a_parsed_time_get_none(condition):
    assert outcome("xpath3", condition)[0] == []


@pytest.mark.parametrize("language", ["xpath", "xpath3", "xquery"])
def test_an_absolute_path_in_a_predicate_gets_a_warning_only_if_no_path_beside_it_is_relative(language):
    def told(query):
        return Broker().register_many([("q", query, language)]).warnings

    (warning,) = told("//line[//currency = 'EUR']")
    assert "`.//currency`" in warning and "`/*//currency` if you mean the whole document" in warning
    for query in ("[price > 5 and //currency = 'EUR']", "[price > 5][//currency = 'EUR']", "[/*//currency = 'EUR']"):
        assert told(f"//line{query}") == ()
