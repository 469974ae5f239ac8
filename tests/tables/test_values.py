"""A new draft reads values as they were meant: trimmed, with nulls, and with times and versions of the right type."""

import json
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path

import pyarrow as pa
import pytest
from click.testing import CliRunner

from sardonyx import Fields, read_tables
from sardonyx.cli import main
from sardonyx.errors import SettingsError

pytestmark = pytest.mark.filterwarnings("error")
NAMES = pytest.mark.parametrize("names", ["path", "short"])
NANOSECONDS = ["2026-05-04T10:11:12.1234567Z", "2026-05-04T10:11:13.765432199Z"]


def column(texts, name="v", **options):
    """The values of one element, after a check that nothing is rescued and that the saved draft gives the same."""
    documents = [f"<r><{name}>{text}</{name}></r>" for text in texts]
    tables = read_tables(documents, **options)
    tables.save_fields("draft.yaml", overwrite=True)
    assert read_tables(documents, "draft.yaml")["documents"] == tables["documents"]
    assert (tables.report.rescued_values, tables.report.rows["dead_letters"]) == (0, 0)
    return tables["documents"][name].to_pylist()


@NAMES
def test_strings_are_trimmed(names):
    texts = ["  North ", "North", "\n\tNorth\n", " a  b", " ", "<![CDATA[ x ]]> <!-- --> ", "\xa0x"]
    assert column(texts, names=names) == ["North", "North", "North", "a  b", "", "x", "\xa0x"]


def test_xml_and_preserved_space_are_not_trimmed():
    document = (
        "<r a=' 1a '><t k='x'> t </t><l> x</l><l>y </l><p> one <b>two</b> three </p>"
        "<s xml:space='preserve'><in> kept </in><d xml:space='default'> d </d></s><after> z </after></r>"
    )
    (row,) = read_tables([document])["documents"].to_pylist()
    assert [row[name] for name in ("_a", "t", "l", "s__d", "after")] == ["1a", "t", ["x", "y"], "d", "z"]
    assert (row["p"], row["s__in"], row["rescued"]) == ("<p> one <b>two</b> three </p>", " kept ", None)


def test_written_fields_trim_only_on_request():
    specs = {"a": "/r", "on": {"path": "/r", "trim": True}, "off": {"path": "/r", "trim": False}, "made": "string(/r)"}
    for fields, first in ((specs, " x "), (Fields(specs, trim=True), "x")):
        (row,) = read_tables(["<r> x </r>"], fields)["documents"].to_pylist()
        assert [row[name] for name in specs] == [first, "x", " x ", " x "]


@NAMES
@pytest.mark.parametrize("samples", [1, 1000])
def test_times_lose_their_digits_below_a_microsecond(names, samples, caplog):
    caplog.set_level("INFO", "sardonyx")
    texts = ["2026-05-04T10:11:11Z", *NANOSECONDS]
    times = [datetime(2026, 5, 4, 10, 11, *end, UTC) for end in ((11, 0), (12, 123456), (13, 765432))]
    assert column(texts, names=names, samples=samples) == times
    local = column([text.removesuffix("Z") for text in texts], names=names, samples=samples)
    assert local == [time.replace(tzinfo=None) for time in times]
    assert {record.levelname for record in caplog.records} == {"INFO"}
    assert f"were cut from 'v', as in {NANOSECONDS[0]}" in caplog.text


def test_the_summary_says_that_digits_were_cut():
    Path("in.xml").write_text(f"<r><seen>{NANOSECONDS[0]}</seen><sent>2026-05-04T10:11:12.1234560Z</sent></r>")
    result = CliRunner().invoke(main, ["convert", "in.xml", "-o", "out.csv"])
    assert (result.stdout.splitlines()[1], result.stderr) == ("digits below a microsecond were cut from seen", "")


@NAMES
@pytest.mark.parametrize("samples", [1, 1000])
@pytest.mark.parametrize("texts", [["1.1", "1.10"], ["1.10", "1.1"], ["3", "3.11", "3.12", "3.10", "3.9"]])
def test_versions_stay_strings(texts, names, samples, caplog):
    assert column(texts, "python", names=names, samples=samples) == texts
    assert caplog.messages == []


@pytest.mark.parametrize(("name", "texts"), [("price", ["1.1", "1.10"]), ("v", ["1.10", "1.25"])])
def test_amounts_stay_numbers(name, texts):
    assert column(texts, name) == list(map(Decimal, texts))


@pytest.mark.parametrize("name", ["temp", "stars"])
def test_a_saved_draft_of_tenths_takes_other_numbers(name, caplog):
    column(["1.5", "21.5"], name)
    texts = ["1.25", "2", "3.5"]
    rows = read_tables([f"<r><{name}>{text}</{name}></r>" for text in texts], "draft.yaml")["documents"].to_pylist()
    assert [(row[name], row["rescued"]) for row in rows] == [(Decimal(text), None) for text in texts]
    assert caplog.messages == []


def test_the_root_can_name_an_amount():
    table = read_tables(["<price value='1.1'/>", "<price value='1.10'/>"])["documents"]
    assert table["_value"].to_pylist() == [Decimal("1.1")] * 2


@NAMES
def test_null_values_are_null_and_decide_no_type(names):
    options = {"names": names, "null_values": ["N/A", "-999"]}
    assert column(["N/A", "1", " N/A ", "-999", "2"], **options) == [None, 1, None, None, 2]
    assert column(["1", "N/A", "2"], samples=1, **options) == [1, None, 2]
    assert column(["1", "N/A", "n/a"], samples=1, **options) == ["1", None, "n/a"]


def test_a_sample_of_nulls_decides_no_type():
    assert column(["N/A", "1"], samples=1, null_values="N/A") == [None, 1]


def test_null_values_in_attributes_arrays_and_single_fields():
    fields = {
        "a": ("/r/@a", "int"),
        "list": ("/r/v", "array<int>"),
        "own": {"path": "/r/w", "null_values": [""]},
        "kept": {"path": "/r/x", "null_values": []},
        "xml": ("/r/x", "xml"),
        "rescued": {"type": "rescued"},
    }
    tables = read_tables(["<r a='-'><v>1</v><v>-</v><w/><x>-</x></r>"], Fields(fields, null_values="-"))
    assert list(tables["documents"].to_pylist()[0].values()) == ["0", None, [1, None], None, "-", "<x>-</x>", None]


@NAMES
def test_all_strings(names):
    document = "<r n='1'><d>2026-05-04</d><e/><p> 2.50 </p><p/><b>true</b></r>"
    table = read_tables([document], names=names, all_strings=True)["documents"].drop_columns(["document_id", "rescued"])
    assert sorted(map(json.dumps, table.to_pylist()[0].values())) == [
        *('""', '"1"', '"2026-05-04"', '"true"', '["2.50", ""]')
    ]


def test_all_strings_prevails_over_a_schema():
    pytest.importorskip("xmlschema")
    Path("r.xsd").write_text("<schema xmlns='http://www.w3.org/2001/XMLSchema'><element name='r' type='int'/></schema>")
    assert read_tables(["<r>7</r>"], xsd="r.xsd", all_strings=True).fields.schema[0].type == pa.large_string()


def test_the_commands_take_the_options():
    Path("in.xml").write_text("<r><a>N/A</a><b>7</b></r>")
    options = ["in.xml", "--null-value", "N/A", "--all-strings"]
    CliRunner().invoke(main, ["convert", *options, "-o", "drafted.jsonl"], catch_exceptions=False)
    Path("draft.yaml").write_text(CliRunner().invoke(main, ["fields", *options]).stdout)
    CliRunner().invoke(main, ["convert", "in.xml", "--fields", "draft.yaml", "-o", "saved.jsonl"])
    for file in ("drafted.jsonl", "saved.jsonl"):
        assert json.loads(Path(file).read_text()) == {"document_id": "in.xml", "a": None, "b": "7", "rescued": None}


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("field_options: {null_values: [NULL, -999]}\nfields: {a: /a}", "put null and numbers in quotes"),
        ("fields: {a: {path: /a, null_values: [0]}}", "field 'a': null_values is"),
        ("fields: {a: {path: /a, type: xml, trim: true}}", "trim is for the type string"),
        ("field_options: {trim: all}\nfields: {a: /a}", "true or false: .*trim"),
    ],
)
def test_a_wrong_option_is_named(text, message):
    Path("fields.yaml").write_text(text)
    with pytest.raises(SettingsError, match=message):
        Fields.read("fields.yaml")


@pytest.mark.parametrize("option", [{"null_values": ["-"]}, {"all_strings": True}, {"names": "short"}])
def test_given_fields_take_no_option_of_drafts(option):
    with pytest.raises(SettingsError, match=f"{next(iter(option))} is for drafting"):
        read_tables(["<a/>"], {"a": "/a"}, **option)
