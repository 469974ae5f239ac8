"""Structs and arrays of structs: each value stays with its own element, at a cost that is linear in the elements."""

import pickle
import warnings
from pathlib import Path
from typing import Any

import pytest
from lxml import etree

from sardonyx import Broker, BrokerSettings, Fields, Limits, MatchReport
from sardonyx.errors import SettingsError
from sardonyx.fields import FieldTally
from tests.support import business_tables
from tests.support.shared_data import needs_data

pytestmark = pytest.mark.filterwarnings("ignore:field .* is in no document")

ORDER = "<o id='7'><l n='A'><q>1</q></l><c>EUR</c><l n='B'><q>x</q><d>5</d><d>6</d></l><l/></o>"
LANGUAGES = pytest.mark.parametrize("language", ["xpath", "xpath3"])


def read(document: str, fields: dict[str, Any], language: Any = "xpath", **limits: int) -> MatchReport:
    broker = Broker(BrokerSettings(limits=Limits(json_documents=True, **limits)))
    return broker.match_batch([document], fields=pickle.loads(pickle.dumps(Fields(fields, language=language))))


def lines(**members: Any) -> dict[str, Any]:
    return {"lines": {"each": "/o/l", "fields": members}}


@needs_data
@pytest.mark.parametrize("name", business_tables.FORMATS)
def test_invoices_and_statements_have_the_values_of_lxml(name: str) -> None:
    files, fields = business_tables.FORMATS[name].files(), business_tables.FORMATS[name].fields
    typed = Fields(fields, business_tables.NAMESPACES)
    report = Broker().match_batch([file.read_bytes() for file in files], fields=typed, threads=2)
    wanted = [business_tables.expected(file, fields) for file in files]
    assert (report.fields.to_pylist(), report.dead_letters()) == (wanted, [])
    assert sum(len(each["lines"]) for each in wanted) > len(files) > 5


@LANGUAGES
def test_each_value_stays_with_its_element(language: str) -> None:
    members = {"n": "@n", "q": ("q", "int"), "d": ("d", "array<int>"), "of": "../@id", "c": "/o/c"}
    report = read(ORDER, lines(**members, place="concat(position(), '/', last())"), language)
    assert report.fields["lines"][0].as_py() == [
        {"n": "A", "q": 1, "d": None, "of": "7", "c": "EUR", "place": "1/3"},
        {"n": "B", "q": None, "d": [5, 6], "of": "7", "c": "EUR", "place": "2/3"},
        {"n": None, "q": None, "d": None, "of": "7", "c": "EUR", "place": "3/3"},
    ]
    [error] = report.field_errors.to_pylist()
    assert (error["field"], error["value"]) == ("lines.q", "x")
    assert error["message"].startswith('field "lines.q" in element 2: "x" is no number')


@LANGUAGES
@pytest.mark.parametrize(
    "path",
    [
        ".",
        "..",
        "../..",
        "*",
        "@*",
        "text()",
        "./b/.",
        "../b",
        "../@*",
        "/*/*/b",
        "*/text()",
        "b/..",
        "b[2]",
        "*/b[1]",
        "../*[1]",
        "//b",
        "@k/b",
    ],
)
def test_paths_from_every_node_select_what_lxml_does(path: str, language: str) -> None:
    document = "<a k='1'>t<b k='2' b='3'>u<b>v</b><!--c--><b k='4'/>w</b><c><b>x</b></c></a>"
    fields = {"all": {"each": "//*", "fields": {"v": {"path": path, "type": "array<string>", "text": "all"}}}}
    found = [each["v"] or [] for each in read(document, fields, language).fields["all"][0].as_py()]
    for element, values in zip(etree.fromstring(document).iter("*"), found, strict=True):
        count = int(element.xpath(f"count({path})"))
        assert values == [element.xpath(f"string(({path})[{number + 1}])") for number in range(count)]


def test_structs() -> None:
    fields = {
        "first": {"path": "/o/l[1]", "fields": {"n": "@n", "inner": {"fields": {"q": ("q", "int")}}}},
        "absent": {"path": "/o/z", "fields": {"n": "@n"}},
        "none": {"each": "/o/z", "fields": {"n": "@n"}},
        "several": {"path": "/o/l", "fields": {"n": "@n"}},
        "computed": {"path": "name(/*)", "fields": {"n": "@n"}},
    }
    report = read(ORDER, fields)
    assert report.fields.to_pylist() == [dict.fromkeys(fields) | {"first": {"n": "A", "inner": {"q": 1}}}]
    several, computed = report.field_errors["message"].to_pylist()
    assert "write each in place of path" in several
    assert "must select nodes" in computed


def test_a_nil_element_keeps_its_attributes() -> None:
    document = "<o xmlns:i='http://www.w3.org/2001/XMLSchema-instance'><l n='B' i:nil='true'/><l i:nil='true'/></o>"
    assert read(document, lines(n="@n", v=".")).fields["lines"][0].as_py() == [{"n": "B", "v": None}, None]


def test_a_dump_that_is_read_as_one_document() -> None:
    document, fields = f"<o>{'<l><a>1</a></l>' * 100}</o>", lines(**{name: name for name in "abcdefghij"})
    assert read(document, fields, output_bytes=10_000).dead_letters() == []
    report, tally = read(document, fields, output_bytes=5_000), FieldTally(Fields(fields))
    assert "--record" in report.dead_letters()[0].message
    tally.add(report.fields, report.errors, report.field_errors)
    assert tally.warnings(is_complete=True) == []


def test_json_keeps_its_nulls_and_its_inner_arrays() -> None:
    document = '{"l": [{"a": 1, "m": [[1, 2], [3]]}, null, {"a": null}]}'
    matrix = {"each": "m", "fields": {"row": ("item", "array<int>")}}
    report = read(document, {"l": {"each": "/json/l", "fields": {"a": ("a", "int"), "m": matrix}}})
    assert report.fields["l"][0].as_py() == [
        {"a": 1, "m": [{"row": [1, 2]}, {"row": [3]}]},
        None,
        {"a": None, "m": None},
    ]


def test_an_error_in_a_shared_value_is_reported_for_every_element() -> None:
    members = {"alone": ("count(//q[. > 0])", "int"), "mixed": ("count(q) + count(//q[. > 0])", "int")}
    report = read(ORDER, lines(**members), "xpath3")
    assert report.fields["lines"][0].as_py() == [dict.fromkeys(members)] * 3
    assert report.field_errors["kind"].to_pylist() == ["dynamic_error"] * 6


@LANGUAGES
@pytest.mark.parametrize(
    "path", ["q", "q[. = 1]", "../c", "/o/c", "//c", "q div sum(//q)", "string(../c)", "position()"]
)
def test_the_cost_is_linear_in_the_elements(path: str, language: str) -> None:
    for count in (300, 3000):
        report = read(f"<o>{'<l><q>1</q></l>' * count}<c>1</c></o>", lines(v=path), language, cost_limit=150 * count)
        assert (len(report.fields["lines"][0]), report.field_errors.num_rows) == (count, 0)


@pytest.mark.parametrize("limits", [{"cost_limit": 20_000}, {"output_bytes": 20_000}])
def test_an_array_beyond_the_limits_is_null_as_a_whole(limits: dict[str, int]) -> None:
    fields = {"before": "/o/@id", **lines(q=("q", "date"), n="concat(., /o, /o, /o)"), "after": "name(/*)"}
    report = read(f"<o id='7'>{'<l><q>1</q></l>' * 500}</o>", fields, **limits)
    assert report.fields.to_pylist() == [{"before": "7", "lines": None, "after": "o"}]
    [error] = report.field_errors.to_pylist()
    assert (error["field"], error["kind"]) == ("lines", "cost_limit")
    assert next(iter(limits)) in error["message"]


def test_a_member_that_no_document_has_gets_a_warning() -> None:
    fields = lines(n="@n", lost="/l/q") | {"absent": {"each": "/o/z", "fields": {"n": "@n"}}}
    with warnings.catch_warnings(record=True, action="always") as caught:
        Broker().match_batch([ORDER] * 20, fields=fields)
    lost, absent = (str(each.message) for each in caught)
    assert lost.startswith("field 'lines.lost' is in no document of a batch; check its path, which starts from /o/l,")
    assert absent.startswith("field 'absent' is in no document")


def test_a_wrong_member_is_named() -> None:
    endless: dict[str, Any] = {"fields": {}}
    endless["fields"]["a"] = endless
    for fields, message in [
        (lines(q="q["), r"^field 'lines\.q': "),
        (lines(q="q", Q="q"), "^field 'Q' of 'lines': Spark and SQL cannot tell"),
        (lines(q="q") | {"lines.q": "/o"}, "a member of a struct has this name too"),
        ({"a": endless}, "nested at most 16 deep"),
    ]:
        with pytest.raises(SettingsError, match=message):
            Fields(fields)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("fields:\n  a: /a\n  a: /b\n", "'a' occurs twice"),
        ("a: /a\n", "with the key fields"),
        ("fields: {a: /a}\nfield_options: {namespace: {}}\n", "it may have namespaces"),
        ("fields: {a: /a}\nfield_options: {namespaces: {p: 7}}\n", "field 'a'"),
        ("fields: {a: {path: /a, type: int, decimal_mark: ,}}\n", "put a text with a comma in quotes"),
        ("fields: {a: {path: (/a)[1]}}", "Put a value in quotes"),
        ("fields: [", "cannot be read"),
    ],
)
def test_a_wrong_file(tmp_path: Path, text: str, message: str) -> None:
    (tmp_path / "fields.yaml").write_text(text)
    with pytest.raises(SettingsError, match=message):
        Fields.read(tmp_path / "fields.yaml")
