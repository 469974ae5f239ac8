"""Typed fields in `Broker.match_batch`: exact values, reported failures, and one parse."""

import math
import pickle
import random
import warnings
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal, localcontext
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo

import pyarrow as pa
import pytest

from sardonyx import Broker, BrokerSettings, Document, Fields, Limits, _core, read_documents
from sardonyx.errors import KINDS, SettingsError
from tests.support import field_oracle

pytestmark = pytest.mark.filterwarnings("ignore:field .* is in no document")


def read(document: str, path: str, kind: str | dict[str, Any], **options: Any) -> tuple[Any, list[dict[str, Any]]]:
    """The value of one field, and its errors."""
    spec = (path, kind) if isinstance(kind, str) else {"path": path, **kind}
    broker = Broker(BrokerSettings(limits=Limits(json_documents=True)))
    report = broker.match_batch([document], fields=Fields({"f": spec}, **options))
    assert report.errors.num_rows == 0
    return report.fields["f"][0].as_py(), report.field_errors.to_pylist()


def test_fields_are_those_of_lxml_in_every_encoding(tmp_path: Path) -> None:
    wanted = []
    for document in field_oracle.documents(40):
        values = field_oracle.expected(document)
        for form in field_oracle.forms(document):
            (tmp_path / f"{len(wanted):05}.xml").write_bytes(form)
            wanted.append(values)
    documents = [each for file in sorted(tmp_path.iterdir()) for each in read_documents(file)]
    report = Broker().match_batch(documents, fields=Fields(field_oracle.FIELDS, field_oracle.NAMESPACES), threads=2)
    assert report.dead_letters() == []
    assert report.fields.to_pylist() == wanted
    assert sum(column.null_count < len(column) for column in report.fields.columns) >= 10


def test_matches_and_fields_come_from_one_parse() -> None:
    broker = Broker()
    broker.register("big", "/order[total > 100]")
    broker.register("copy", "<c>{/order/total}</c>", language="xquery")
    documents = [b"<order><total>250</total></order>", "<order><total>x</total></order>", b"<order", None, "<other/>"]
    fields = {"root": "name(/*)", "total": ("/order/total", "int")}
    before = _core.parse_count()
    report = broker.match_batch(documents, fields=fields)
    assert _core.parse_count() - before == 4
    assert report.ids() == broker.match_batch(documents).ids() == [["big", "copy"], ["copy"], [], [], []]
    assert report.fields.to_pydict() == {"root": ["order", "order", None, None, "other"], "total": [250, *[None] * 4]}
    assert report.field_errors.drop_columns("message").to_pylist() == [
        {"document": 1, "field": "total", "value": "x", "kind": "cast"}
    ]
    letters = report.dead_letters(list("abcde"))
    assert [(each.document_id, each.kind) for each in letters][-1] == ("b", "cast")
    assert str(letters[-1]).startswith("""document 'b': field "total": "x" is no number""")
    assert len(letters) == 3
    assert "cast" in KINDS


def test_without_fields_or_documents() -> None:
    for nothing in (None, {}):
        report = Broker().match_batch(["<a/>"], fields=nothing)
        assert (report.fields, report.field_errors) == (None, None)
    fields = Fields({"n": ("/a", "array<int>")})
    assert Broker().match_batch([], fields=fields).fields == fields.schema.empty_table()


@pytest.mark.parametrize(
    ("kind", "text", "value"),
    [
        ("string", " a\nb ", " a\nb "),
        ("string", "", ""),
        ("int", " \n", None),
        ("int", " +007 ", 7),
        ("INTEGER", "12.00", 12),
        ("int", "1.5e3", 1500),
        ("tinyint", "-128", -128),
        ("short", "32767", 32767),
        ("bigint", "9007199254740993", 9007199254740993),
        ("long", "-9223372036854775808", -(2**63)),
        ("decimal(4, 2)", "-99.990", Decimal("-99.99")),
        ("decimal(2,2)", ".5", Decimal("0.5")),
        ("decimal", "0e99", 0),
        ("decimal(38)", "9" * 38, Decimal("9" * 38)),
        ("double", "1e-3", 0.001),
        ("double", "-INF", -math.inf),
        ("float", "0.5", 0.5),
        ("float", "0.0e5", 0),
        ("boolean", "True", True),
        ("boolean", "0", False),
        ("date", "2026-05-04+14:00", date(2026, 5, 4)),
        ("date", "2026-05-04T00:00:00-05:00", date(2026, 5, 4)),
        ("date", "18991231", date(1899, 12, 31)),
        ("timestamp", "2026-05-04T13:30:00.123456789+02:00", datetime(2026, 5, 4, 11, 30, 0, 123456, UTC)),
        ("timestamp", "Mon, 04 May 2026 13:30:00 CEST", datetime(2026, 5, 4, 11, 30, tzinfo=UTC)),
        ("timestamp_ntz", "20260504133000", datetime(2026, 5, 4, 13, 30)),
        ("timestamp_ntz", "20260504-13:30:00.250", datetime(2026, 5, 4, 13, 30, 0, 250000)),
        ("timestamp_ntz", "2026-05-04 13:30", datetime(2026, 5, 4, 13, 30)),
    ],
)
def test_values(kind: str, text: str, value: Any) -> None:
    assert read(f"<a>{text}</a>", "/a", kind) == (value, [])
    assert read(f"<r><a>{text}</a><a>{text}</a></r>", "//a", f"array<{kind}>") == ([value, value], [])
    assert read("<b/>", "/a", kind) == read("<b/>", "/a", f"array< {kind} >") == (None, [])


@pytest.mark.parametrize(
    ("kind", "text", "reason"),
    [
        *[("int", text, "is no number") for text in ("1,5", "1 000", "0x10", ".", "-", "1e", "--1", "NaN", "٣")],
        ("int", "1.5", "more decimal places than int"),
        ("int", "2147483648", "outside the range of int"),
        ("tinyint", "-129", "outside the range of tinyint"),
        ("bigint", "1e2000000000", "outside the range"),
        ("decimal(12,2)", "0.005", "more decimal places than decimal(12,2)"),
        ("decimal(4,2)", "100", "outside the range of decimal(4,2)"),
        ("decimal(38)", "9" * 39, "outside the range"),
        ("double", "1e400", "outside the range of double"),
        ("float", "1e-60", "outside the range of float"),
        ("double", "inf", "is no number"),
        ("boolean", "yes", "is no boolean"),
        ("timestamp", "2026-05-04T09:00:00", "has no time zone; give the field a time_zone"),
        ("timestamp", "2026-05-04", "has no time zone"),
        ("date", "2026-02-30", "is no date"),
        ("date", "04/05/2026", "the day or the month may come first"),
        ("date", "2026-05-04T13:30:00Z", "has a time of day"),
        ("date", "20260504-13:30:00", "has a time of day"),
        ("date", "31/12/2025", "give the field a format"),
        ("double", "1,5", "give the field the decimal_mark ','"),
        ("decimal(9,2)", "1,200.00", "give the field the decimal_mark '.'"),
        ("int", "1,000", "give the field a decimal_mark"),
        ("timestamp", "1714011200", "does not say its unit"),
        ("timestamp", "0001-01-01T00:00:00+01:00", "years 1 to 9999"),
        ("timestamp_ntz", "2026-05-04T13:30:00Z", "has a time zone"),
    ],
)
def test_a_value_that_does_not_fit_is_null_and_reported(kind: str, text: str, reason: str) -> None:
    value, [error] = read(f"<a>{text}</a>", "/a", kind)
    assert (value, error["document"], error["field"], error["value"], error["kind"]) == (None, 0, "f", text, "cast")
    assert reason in error["message"]
    assert read(f"<r><a>{text}</a></r>", "//a", f"array<{kind}>") == ([None], [error])


@pytest.mark.filterwarnings("ignore:.*leading zeros")
def test_decimals_are_exact_or_refused() -> None:
    draw = random.Random(7)

    def digits() -> str:
        return "".join(draw.choices("00019", k=draw.randint(0, 7)))

    texts = [
        f"{draw.choice('+- ')}{digits()}0.{digits()}{draw.choice(['', '', 'e2', 'E-3', 'e+40'])}" for _ in range(3000)
    ]
    texts += [f"{sign}{digits()}1{point}" for sign in "- " for point in ("", ".", ".5", ".125") for _ in range(20)]
    report = Broker().match_batch([f"<a>{text}</a>" for text in texts], fields={"f": ("/a", "decimal(8,3)")})
    with localcontext(prec=100):
        wanted = [each if abs(each) < 10**5 and each * 1000 % 1 == 0 else None for each in map(Decimal, texts)]
    assert report.fields["f"].to_pylist() == wanted
    assert report.field_errors["document"].to_pylist() == [row for row, each in enumerate(wanted) if each is None]


def test_usual_dates_and_doubles_are_those_of_python() -> None:
    draw = random.Random(7)
    days = [date(year, 1, 1) + timedelta(day) for year in (1, 1900, 2000, 2023, 2024, 9999) for day in range(365)]
    numbers = [f"{draw.uniform(-1, 1) * 10 ** draw.randrange(10):.{draw.randrange(10)}f}" for _ in days]
    document = f"<r>{''.join(f'<d>{day}</d><n>{number}</n>' for day, number in zip(days, numbers, strict=True))}</r>"
    assert read(document, "/r/d", "array<date>") == (days, [])
    assert repr(read(document, "/r/n", "array<double>")[0]) == repr(list(map(float, numbers)))


def test_several_formats_also_without_a_day() -> None:
    kind = {"type": "array<date>", "format": ["yyyy-MM-dd", "yyyy-MM", "yyyy"]}
    values, [error] = read("<r><a>1974-12-25</a><a>1974-12</a><a>1974</a><a>1974-13</a></r>", "/r/a", kind)
    assert values == [date(1974, 12, 25), date(1974, 12, 1), date(1974, 1, 1), None]
    assert 'the format "yyyy-MM-dd" or "yyyy-MM" or "yyyy"' in error["message"]


def test_an_element_as_xml_has_its_namespaces() -> None:
    document = "<r xmlns='urn:r' xmlns:p='urn:p'><a type='p:T'>1</a></r>"
    assert read(document, "/*/*", "array<xml>") == (['<a xmlns="urn:r" xmlns:p="urn:p" type="p:T">1</a>'], [])
    assert "needs nodes" in read(document, "name(/*)", "xml")[1][0]["message"]


def test_several_values_need_an_array() -> None:
    value, [error] = read(f"<r><a>{'x' * 300}</a><a>2</a><a>3</a></r>", "//a", "string")
    assert (value, error["value"]) == (None, "x" * 200 + "…")
    assert "there are 3 values" in error["message"]
    assert "array<string>" in error["message"]


def test_computed_values() -> None:
    document = "<r><a>0.1</a><a>0.2</a><t>noon</t></r>"
    assert read(document, "count(//a) > 1", "boolean") == (True, [])
    assert read(document, "string(//none)", "int") == (None, [])
    assert "missing or is no number" in read(document, "//none * 2", "double")[1][0]["message"]
    assert read(document, "sum(//a)", "decimal(5,2)")[1][0]["value"] == "0.30000000000000004"
    assert read(document, "sum(//a/xs:decimal(.))", "decimal(5,2)", language="xpath3") == (Decimal("0.3"), [])
    assert read(document, "format-number(sum(//a), '0.00')", "string", language="xpath3") == ("0.30", [])
    assert read(document, "xs:byte(//a[1] * 100)", "int", language="xpath3") == (10, [])
    assert read(document, "tokenize('1 2')", "array<int>", language="xpath3") == ([1, 2], [])
    assert read(document, "xs:integer(//t)", "int", language="xpath3")[1][0]["kind"] == "dynamic_error"


def test_an_error_in_a_predicate_is_not_hidden_by_other_items() -> None:
    document = "<r><p>5</p><p>1,200.00</p></r>"
    for path, kind in [("sum(//p[. > 0]/xs:decimal(.))", "decimal(9,2)"), ("//p[. > 0]", "array<string>")]:
        value, [error] = read(document, path, kind, language="xpath3")
        assert (value, error["kind"]) == (None, "dynamic_error")
        assert "1,200.00" in error["message"]


@pytest.mark.parametrize(
    ("document", "kind"),
    [
        ('{"a": {"net": 100, "tax": 19}}', "int"),
        ('{"a": {"net": 100, "tax": 19}}', "string"),
        ('{"a": {"net": 100}}', "double"),
        ('{"a": {"net": null}}', "string"),
        ('{"a": [[1, 2]]}', "int"),
        ("<r><a><net>100</net><tax>19</tax></a></r>", "int"),
        ("<r><a>1<br/>2</a></r>", "int"),
        ("<r><a><b>1</b>2</a></r>", "double"),
        ("<r><a><y>2026</y><m>05</m><d>04</d></a></r>", "date"),
    ],
)
def test_several_values_are_not_glued_together(document: str, kind: str) -> None:
    value, [error] = read(document, "/*/a", kind)
    assert (value, error["kind"]) == (None, "cast")
    assert "make the field a struct" in error["message"]
    assert read(document, "/*/a", f"array<{kind}>") == ([None], [error])


def test_one_value_inside_markup_is_read() -> None:
    assert read("<a>\n<b>12</b> <c/></a>", "/a", "int") == read("<a>1<!-- -->2</a>", "/a", "int") == (12, [])
    assert read("<a>x <b>y</b></a>", "/a", "string") == ("x y", [])


def test_nulls_stay_null() -> None:
    assert read('{"a": ["x", null, ""]}', "/json/a", "array<string>") == (["x", None, ""], [])
    elements = "<a i:nil='true'/><a i:nil=' 1 '> </a><a i:nil='false'/><a nil='true' null='true'/><a i:nil='true'>x</a>"
    document = f"<r xmlns:i='http://www.w3.org/2001/XMLSchema-instance'>{elements}</r>"
    assert read(document, "/r/a", "array<string>") == ([None, None, "", "", "x"], [])
    assert read(document, "/r/a[1]", "string", language="xpath3") == (None, [])


@pytest.mark.parametrize(
    ("mark", "text", "value"),
    [
        (",", "1.000", "1000"),
        (",", "-1.234.567,5", "-1234567.5"),
        (",", "1\u00a0234,50", "1234.5"),
        (",", ",5", "0.5"),
        (",", "1,5e2", "150"),
        (".", "1,200.00", "1200"),
        (".", "1'200", "1200"),
        *[(",", text, None) for text in ("1.5", "0.123", "1.0000", "1234.567", "1.000 000", "1,000.5", "1,2,3", "x")],
        (".", "1,5", None),
    ],
)
def test_a_decimal_mark(mark: str, text: str, value: str | None) -> None:
    for kind, number in {"decimal(12,2)": Decimal, "double": float}.items():
        found, errors = read(f"<a>{text}</a>", "/a", {"type": kind, "decimal_mark": mark})
        assert found == (value and number(value))
        assert [f"decimal_mark {mark!r}" in each["message"] for each in errors] == [True] * (value is None)


def test_a_notation_is_for_texts_and_not_for_computed_values() -> None:
    comma, days = {"type": "double", "decimal_mark": ","}, {"type": "date", "format": "dd/MM/yyyy"}
    assert read("<a/>", "1125 div 1000", comma) == read("<a>1,125</a>", "string(/a)", comma) == (1.125, [])
    assert read("<a>2026-05-04</a>", "xs:date(/a)", days, language="xpath3") == (date(2026, 5, 4), [])


@pytest.mark.parametrize(
    ("form", "text", "value"),
    [
        ("dd/MM/yyyy", "04/05/2026", "2026-05-04"),
        ("M/d/yy h:mm a", "4/5/26 12:07 am", "2026-04-05T00:07"),
        ("M/d/yy h:mm a", "12/31/99 1:07 PM", "2099-12-31T13:07"),
        ("yyyyMMddHHmmssSSS", "20260504133000250", "2026-05-04T13:30:00.250"),
        ("EEE, d MMMM yyyy 'at' HH'h'", "Mon, 4 May 2026 at 13h", "2026-05-04T13:00"),
        ("ddMMMyy''HH", "04SEP26'13", "2026-09-04T13:00"),
        ("yyyy年M月d日 HH:mmXXX", "2026年5月4日 13:30+02:00", "2026-05-04T11:30"),
        *[("dd/MM/yyyy", text, None) for text in ("31/04/2026", "04/05/26", "4/5/2026", "2026-05-04", "04/05/2026 1")],
        ("EEE dd/MM/yyyy", "Tue 04/05/2026", None),
        ("dd/MM/yyyy HHXXX", "04/05/2026 13", None),
        ("dd/MM/yyyy HH", "04/05/2026 24", None),
    ],
)
def test_a_format(form: str, text: str, value: str | None) -> None:
    found, errors = read(f"<a>{text}</a>", "/a", {"type": "timestamp", "format": form, "time_zone": "UTC"})
    assert found == (value and datetime.fromisoformat(value).replace(tzinfo=UTC))
    assert [f'the format "{form}"' in each["message"] for each in errors] == [True] * (value is None)


@pytest.mark.parametrize("name", ["Europe/Berlin", "Australia/Lord_Howe", "America/Boa_Vista", "Pacific/Apia"])
def test_a_time_zone_is_that_of_python(name: str) -> None:
    zone = ZoneInfo(name)
    days = [
        datetime(year, 1, 1) + timedelta(day) for year in (1700, 1893, 2000, 2011, 2400, 9998) for day in range(365)
    ]
    times = [day.replace(hour=hour, minute=15) for day in days for hour in (0, 2)]
    fields = {"f": {"path": "/r/a", "type": "array<timestamp>", "time_zone": name}}
    report = Broker().match_batch([f"<r>{''.join(f'<a>{each}</a>' for each in times)}</r>"], fields=fields)
    readings = [{each.replace(tzinfo=zone, fold=fold).astimezone(UTC) for fold in (0, 1)} for each in times]
    wanted = [each.pop() if len(each) == 1 else None for each in readings]
    assert report.fields["f"][0].as_py() == wanted
    assert sum("in the time_zone" in each for each in report.field_errors["message"].to_pylist()) == wanted.count(None)


def test_a_time_zone_is_for_times_that_state_none() -> None:
    kind = {"type": "array<timestamp>", "time_zone": "-03:30"}
    document = "<r><a>2026-05-04T08:30</a><a>2026-05-04T12:00Z</a></r>"
    assert read(document, "/r/a", kind) == ([datetime(2026, 5, 4, 12, tzinfo=UTC)] * 2, [])


def test_a_computed_local_time_needs_a_zone_too() -> None:
    value, (error,) = read("<a>2026-05-04T09:00:00</a>", "xs:dateTime(/a)", "timestamp", language="xpath3")
    assert (value, "has no time zone" in error["message"]) == (None, True)


def test_the_current_time_is_the_arrival() -> None:
    noon = datetime(2026, 5, 1, 12, tzinfo=UTC)
    fields = Fields({"now": ("current-dateTime()", "timestamp")}, language="xpath3")
    assert Broker().match_batch([Document("d", "<a/>", arrival=noon)], fields=fields).fields["now"][0].as_py() == noon


@pytest.mark.parametrize(
    "options", [{"namespaces": {"": "urn:2"}}, {"namespaces": {"": ["urn:1", "urn:2"]}}, {"ignore_namespaces": True}]
)
def test_namespaces(options: dict[str, Any]) -> None:
    fields = pickle.loads(pickle.dumps(Fields({"b": {"path": "/a/b"}, "same": ["/a/b", "int"]}, **options)))
    report = Broker().match_batch(pa.array(["<a xmlns='urn:2'><b>1</b></a>"]), fields=fields)
    assert report.fields.to_pylist() == [{"b": "1", "same": 1}]


@pytest.mark.parametrize(
    ("limits", "path", "setting"),
    [
        (Limits(cost_limit=20_000), "//a[preceding::a[last() - position() = 0]]", "cost_limit"),
        (Limits(output_bytes=2_000), "//a", "output_bytes"),
    ],
)
def test_a_field_beyond_the_limits_spoils_no_other(limits: Limits, path: str, setting: str) -> None:
    fields = {"before": "/r/@n", "large": (path, "array<date>"), "after": ("count(//a)", "int")}
    report = Broker(BrokerSettings(limits=limits)).match_batch([f"<r n='x'>{'<a>1</a>' * 500}</r>"], fields=fields)
    assert report.fields.to_pylist() == [{"before": "x", "large": None, "after": 500}]
    [error] = report.field_errors.to_pylist()
    assert (error["field"], error["kind"]) == ("large", "cost_limit")
    assert setting in error["message"]


@pytest.mark.parametrize(
    ("given", "reason"),
    [
        ("/order[", "column 8"),
        ("/s:order", "prefix"),
        (("/order", "money"), "'money' is no type"),
        (("/order", "array<array<int>>"), "is no type"),
        (("/order", "decimal(39,2)"), "precision must be 1 to 38"),
        (("/order", "decimal(2,3)"), "scale"),
        (("/order", "int", "more"), "a pair of path and type"),
        ({"path": "/order", "typ": "int"}, "a mapping of path and type"),
        (None, "must be a path"),
        (("/order", "array<struct<a:int>>"), "for an array of structs {each, fields}"),
        ({"each": "/order", "fields": {}}, "at least one name"),
        ({"each": "/order", "type": "int"}, "a mapping of each or path, and fields"),
        ({"path": "/order", "format": "yyyyMMdd"}, "format is for dates and timestamps"),
        ({"path": "/order", "type": "date", "time_zone": "UTC"}, "time_zone is for the type timestamp"),
        ({"path": "/order", "type": "timestamp", "time_zone": "Berlin"}, "a name such as Europe/Berlin"),
        ({"path": "/order", "type": "int", "decimal_mark": ";"}, "decimal_mark is ';'"),
        ({"path": "/order", "type": "date", "format": "dd/mm/yyyy"}, "mm is the minute"),
        ({"path": "/order", "type": "date", "format": ["yyyy", "yyyy-mm"]}, "mm is the minute"),
        ({"path": "/order", "type": "date", "format": "%d/%m/%Y"}, "unknown letters Y"),
        ({"path": "/order", "type": "timestamp", "format": "yyyyMMdd hh"}, "AM and PM"),
    ],
)
def test_a_wrong_field_is_named_at_once(given: Any, reason: str) -> None:
    with pytest.raises(SettingsError, match=rf"^field 'total': .*{reason}"):
        Broker().match_batch([], fields={"fine": "/a", "total": given})


def test_a_string_names_a_file_of_fields(tmp_path) -> None:
    path = tmp_path / "fields.yaml"
    with pytest.raises(SettingsError, match=r"fields\.yaml cannot be read"):
        Broker().match_batch(["<a>1</a>"], fields=str(path))
    path.write_text("fields: {a: /a}")
    assert Broker().match_batch(["<a>1</a>"], fields=str(path)).fields.to_pylist() == [{"a": "1"}]


@pytest.mark.parametrize("fields", [{"": "/a"}, {1: "/a"}, {"a": "/a", "A": "/b"}, ["/a"]])
def test_wrong_names(fields: Any) -> None:
    with pytest.raises(SettingsError, match=r"^field"):
        Broker().match_batch([], fields=fields)


@pytest.mark.parametrize(
    ("documents", "named"),
    [
        (["<o xmlns='urn:o' n='1'><t/></o>", "<o"], ["n", "t"]),
        (["<o n='1'/>"] * 19, []),
        (["<o n='x'/>"] * 20, ["t"]),
        (["<o n='1'/>"] * 20 + ["<o><t/></o>"], []),
        (["<o", None], []),
    ],
)
def test_a_field_that_no_document_has_gets_a_warning(documents: list[Any], named: list[str]) -> None:
    with warnings.catch_warnings(record=True, action="always") as caught:
        Broker().match_batch(documents, fields={"n": ("/o/@n", "int"), "t": "/o/t"})
    assert [str(each.message).partition(" is in no document")[0] for each in caught] == [f"field {n!r}" for n in named]


def test_many_fields_that_no_document_has_are_counted() -> None:
    with warnings.catch_warnings(record=True, action="always") as caught:
        Broker().match_batch(["<o/>"], fields={f"f{number}": f"/o/f{number}" for number in range(50)})
    assert (len(caught), str(caught[-1].message).rpartition(". ")[2]) == (10, "The same holds for 40 more fields")
