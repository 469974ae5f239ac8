"""From documents to tables of their repeated elements: `sardonyx fields`, `--fields`, `--explode`, and ancestors."""

import csv
import json
import re
import warnings
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import CliRunner, Result
from lxml import etree
from pyarrow import parquet

from sardonyx import Broker, Fields, Limits, read_documents
from sardonyx.cli import codes, main
from sardonyx.fields import exploding
from tests.support import business_tables
from tests.support.shared_data import needs_data

FIELDS = """
fields:
  id: /o/@id
  boxes:
    each: /o/b
    fields:
      box: "@n"
      lines: {each: l, fields: {sku: "@sku", weight: {path: ., type: float, decimal_mark: ","}}}
  tags: [/o/t, array<string>]
"""
CHANGES = """<!DOCTYPE osmChange [<!ATTLIST delete if-unused CDATA "no"><!ENTITY me "Zoë">]>
<osmChange xmlns:x='urn:x' x:by='&me;'><create><node id='1'/><node id='2'/></create>
<delete><node id='1'><x:a/></node></delete></osmChange>"""


@pytest.fixture(autouse=True)
def place(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("f.yaml").write_text(FIELDS)
    Path("a.xml").write_text("<o id='1'><b n='x'><l sku='A'>0,1</l><l sku='B'/></b><b n='y'/><t>u</t><t>v</t></o>")
    Path("b.xml").write_text("<o id='2'/>")


def run(*arguments: Any) -> Result:
    return CliRunner().invoke(main, list(map(str, arguments)), catch_exceptions=False)


def draft(*documents: str, options: tuple[str, ...] = ()) -> dict[str, Any]:
    for number, document in enumerate(documents):
        Path(f"sample{number}").write_text(document, encoding="utf-8")
    result = run("fields", "--names", "short", *options, "sample*")
    assert (result.exit_code, result.stderr) == (codes.FOUND, "")
    drafted = yaml.safe_load(result.stdout)
    assert drafted["fields"].pop("rescued") == {"type": "rescued"}
    return drafted


@needs_data
@pytest.mark.parametrize("name", business_tables.FORMATS)
def test_the_table_of_lines_has_the_values_of_lxml(name: str) -> None:
    files, fields = business_tables.FORMATS[name].files(), business_tables.FORMATS[name].fields
    Path("f.yaml").write_text(
        json.dumps({"fields": fields, "field_options": {"namespaces": business_tables.NAMESPACES}})
    )
    assert (
        run("match", "--fields", "f.yaml", "--explode", "lines", "-o", "out.parquet", *files).exit_code == codes.FOUND
    )
    wanted = []
    for file in files:
        header = {"document_id": str(file), "subscription_ids": []} | business_tables.expected(file, fields)
        wanted += [header | line for line in header.pop("lines")]
    assert parquet.read_table("out.parquet").to_pylist() == wanted


def test_inner_arrays_keep_the_values_of_their_parents_and_nothing_is_dropped() -> None:
    run("match", "--fields", "f.yaml", "-f", "n:int=count(//l)", "--explode", "boxes.lines", "-o", "out.csv", "?.xml")
    with open("out.csv", encoding="utf-8-sig", newline="") as file:
        assert [row[2:] for row in csv.reader(file)] == [
            ["id", "box", "sku", "weight", "tags", "n"],
            ["1", "x", "A", "0.1", '["u", "v"]', "2"],
            ["1", "x", "B", "", '["u", "v"]', "2"],
            ["1", "y", "", "", '["u", "v"]', "2"],
            ["2", "", "", "", "", "0"],
        ]


def test_large_parents_are_repeated_in_parts_of_a_bounded_size(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(exploding, "_PART_BYTES", 20_000)
    orders = [("a", [3, 0]), ("b" * 3000, [0, 40, 2]), ("c", []), ("d" * 30_000, [2]), ("e", [1])]
    documents = [
        f"<o id='{name}'>"
        + "".join(
            f"<b n='{at}'>" + "".join(f"<l sku='{n}'/>" for n in range(size)) + "</b>" for at, size in enumerate(sizes)
        )
        + "</o>"
        for name, sizes in orders
    ]
    fields = Fields.read("f.yaml")
    with warnings.catch_warnings(action="ignore"):
        table = Broker().match_batch(documents, fields=fields).fields
    parts = list(exploding.Explosion(fields._columns, "boxes.lines", (), "")(table))
    assert all(part.nbytes < 21_000 or len(part) == 1 for part in parts)
    assert [(row["id"], row["box"], row["sku"]) for part in parts for row in part.to_pylist()] == [
        (name, str(at) if sizes else None, sku)
        for name, sizes in orders
        for at, size in enumerate(sizes or [0])
        for sku in list(map(str, range(size))) or [None]
    ]


@pytest.mark.parametrize("output", ["o.csv", "o.jsonl"])
def test_of_two_equally_near_spellings_a_float_has_the_even_one(output: str) -> None:
    Path("c.xml").write_text("<o><w>2550690.2</w></o>")
    fields = {
        "f": ["/o/w", "float"],
        "a": ["/o/w", "array<float>"],
        "s": {"each": "/o", "fields": {"w": ["w", "float"]}},
    }
    Path("f.yaml").write_text(json.dumps({"fields": fields}))
    run("match", "--fields", "f.yaml", "-o", output, "b.xml", "c.xml")
    assert Path(output).read_text(encoding="utf-8").count("2550690.2") == 3


def test_arrays_of_values_explode_and_structs_are_json() -> None:
    Path("c.xml").write_text("<torn")
    run("match", "--fields", "f.yaml", "--explode", "tags", "-o", "out.jsonl", "?.xml")
    rows = list(map(json.loads, Path("out.jsonl").read_text().splitlines()))
    assert [(row["id"], row["tags"]) for row in rows] == [("1", "u"), ("1", "v"), ("2", None)]
    assert rows[0]["boxes"][0] == {"box": "x", "lines": [{"sku": "A", "weight": 0.1}, {"sku": "B", "weight": None}]}
    assert (
        json.loads(run("match", "--fields", "f.yaml", "--json", "a.xml").stdout)["fields"]["boxes"] == rows[0]["boxes"]
    )


@pytest.mark.parametrize("output", ["out.parquet", "out.csv", "out.jsonl"])
def test_a_table_without_rows(output: str) -> None:
    Path("c.xml").write_text("<torn")
    result = run("match", "--fields", "f.yaml", "--explode", "boxes.lines", "-o", output, "c.xml")
    assert (result.exit_code, Path(output).exists()) == (codes.REFUSED, True)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--explode", "boxes"], "--explode is for the table of --output"),
        (["--explode", "lines", "-o", "o.csv"], "one of the arrays boxes, boxes.lines, tags"),
        (["-f", "Box=/o", "--explode", "boxes", "-o", "o.csv"], "the fields 'boxes.box' and 'Box' the same name"),
        (["-f", "id=/o"], "both --field and f.yaml declare it"),
    ],
)
def test_mistakes(options: list[str], message: str) -> None:
    result = run("match", "--fields", "f.yaml", *options, "a.xml")
    assert (result.exit_code, Path("o.csv").exists()) == (codes.FAILED, False)
    assert message in result.stderr


def test_a_record_with_ancestors_tells_a_deletion_from_a_creation() -> None:
    Path("changes.osc").write_text(CHANGES, encoding="utf-16")
    fields = ["-f", "action=name(/*/*)", "-f", "id:int=/*/*/node/@id", "-f", "by=/*/@x:by", "-f", "u=/*/*/@if-unused"]
    result = run("match", "--record", "node with ancestors", "-n", "x=urn:x", *fields, "--json", "changes.osc")
    assert [
        (each["document_id"], *each["fields"].values()) for each in map(json.loads, result.stdout.splitlines())
    ] == [
        ("changes.osc#0", "create", 1, "Zoë", None),
        ("changes.osc#1", "create", 2, "Zoë", None),
        ("changes.osc#2", "delete", 1, "Zoë", "no"),
    ]
    assert "--record 'node with ancestors'" in run("match", "--record", "node", *fields[-2:], "changes.osc").stderr


def test_json_has_no_ancestors() -> None:
    [letter] = read_documents(b'{"a": [{}]}', record="a with ancestors", limits=Limits(json_documents=True))
    assert "is for XML" in letter.message


@pytest.mark.parametrize(
    ("name", "values", "kind"),
    [
        ("count", ["12", "-3"], "bigint"),
        ("count", ["12", "007"], "string"),
        ("count", ["+49", "1"], "string"),
        ("count", ["1" * 19], "string"),
        ("PostalZone", ["12345"], "string"),
        ("orderID", ["12"], "string"),
        ("price", ["12", "0.5"], "decimal(18,2)"),
        ("price", ["1" * 15 + ".125"], "decimal(38,3)"),
        ("price", ["1,5", "2"], "string"),
        ("n", ["3.10", "3.9"], "string"),
        ("flux", ["1.5e-3", "2"], "double"),
        ("paid", ["true", "false"], "boolean"),
        ("day", ["2026-05-04", "2026-05-05+02:00"], "date"),
        ("day", ["2026-02-30"], "string"),
        ("day", ["04/05/2026"], "string"),
        ("IssueDate", ["20260504"], "date"),
        ("sent", ["2026-05-04T13:30:00Z", "Mon, 04 May 2026 13:30:00 GMT"], "timestamp"),
        ("sent", ["2026-05-04T13:30:00"], "timestamp_ntz"),
        ("sent", ["2026-05-04T13:30:00", "2026-05-04T13:30:00Z"], "string"),
    ],
)
def test_a_drafted_type_changes_no_value(name: str, values: list[str], kind: str) -> None:
    [spec] = draft(*(f"<r><{name}>{value}</{name}></r>" for value in values))["fields"].values()
    assert spec == (f"/r/{name}" if kind == "string" else {"path": f"/r/{name}", "type": kind})


def test_a_number_that_may_be_empty_gets_a_boolean_too() -> None:
    assert draft("<r><n>12</n></r>", "<r><n/></r>")["fields"] == {
        "n": {"path": "/r/n", "type": "bigint"},
        "n_exists": {"path": "boolean(/r/n)", "type": "boolean"},
    }


def test_a_whole_amount_is_drafted_with_room_for_cents() -> None:
    found = draft("<i><PayableAmount>100</PayableAmount><Count>100</Count></i>")["fields"]
    assert [each["type"] for each in found.values()] == ["decimal(18,2)", "bigint"]


def test_a_drafted_name_suggests_no_other_path() -> None:
    tax = "<tax><id>S</id><scheme><id>VAT</id></scheme></tax>"
    found = draft(f"<invoice><id>1</id><item><code><id>A</id></code>{tax}</item><total>{tax}</total></invoice>")
    assert {path: name for name, path in found["fields"].items() if "total" not in path} == {
        "/invoice/id": "id",
        "/invoice/item/code/id": "code_id",
        "/invoice/item/tax/id": "item_tax_id",
        "/invoice/item/tax/scheme/id": "item_tax_scheme_id",
    }


def test_a_draft_has_namespaces_arrays_and_distinct_names() -> None:
    first = "<o xmlns='urn:1' no='a'><id>1</id><l><id>x</id><t c='1'>2</t><t/></l><l/><p>a <b>b</b>\u2028#</p></o>"
    second = (
        "<c:k xmlns:c='urn:1' xml:lang='de'><documentId xmlns='urn:2'>2</documentId><n xmlns=''>a</n><n>b</n></c:k>"
    )
    exists = {"path": "boolean(.)", "type": "boolean"}
    taxes = {
        "each": "ns:t",
        "fields": {
            "t_value": {"path": ".", "type": "bigint"},
            "t_exists": exists,
            "c": {"path": "@c", "type": "bigint"},
        },
    }
    assert draft(first, second) == {
        "field_options": {"trim": True, "namespaces": {"ns": ["urn:1", "urn:2"]}},
        "fields": {
            "root": "local-name(/*)",
            "no": "/ns:o/@no",
            "id": "/ns:o/ns:id",
            "l": {"each": "/ns:o/ns:l", "fields": {"l_exists": exists, "l_id": "ns:id", "t": taxes}},
            "p": {"path": "/ns:o/ns:p", "type": "xml"},
            "lang": "/ns:k/@xml:lang",
            "k_document_id": "/ns:k/ns:documentId",
            "n": {"path": "/ns:k/n", "type": "array<string>"},
        },
    }


def test_a_draft_has_every_name_that_the_parser_takes() -> None:
    document = "<oraș xmlns:ț='urn:{é}'><ț:județ țară='é41é'>Iași</ț:județ><名前>1</名前></oraș>"
    drafted = draft(document)
    fields = Fields(drafted["fields"], **drafted["field_options"])
    assert Broker().match_batch([document], fields=fields).fields.to_pylist() == [
        {"județ": "Iași", "țară": "é41é", "名前": 1}
    ]


def test_a_draft_of_json_records() -> None:
    found = draft(
        '[{"first name": "a", "m": [null, 1], "z": null}]',
        options=("--record", "item", "--limit", "json_documents=true"),
    )
    assert found["fields"] == {
        "first_name": "/json/first_x0020_name",
        "m": {"path": "/json/m", "type": "array<bigint>"},
    }


def test_a_draft_says_what_it_leaves_out() -> None:
    Path("c.xml").write_text("<a>" * 40 + "1" + "</a>" * 40)
    Path("0.xml").write_text("<torn")
    result = run("fields", "--samples", "2", "0.xml", "c.xml", "a.xml")
    assert result.exit_code == codes.REFUSED
    assert all(text in result.stderr for text in ("0.xml", "leaves out paths"))
    assert result.stdout.count("# the draft knows only the first 2 documents") == 1
    assert run("fields", "0.xml").exit_code == codes.FAILED


@needs_data
@pytest.mark.parametrize("name", business_tables.FORMATS)
def test_a_draft_reads_every_value_of_its_samples(name: str) -> None:
    def count(value: Any) -> int:
        if isinstance(value, dict):
            return sum(count(cell) for name, cell in value.items() if name not in flags)
        if isinstance(value, list):
            return sum(map(count, value))
        return value is not None and str(value).strip() != ""

    files = business_tables.FORMATS[name].files()
    Path("f.yaml").write_text(run("fields", *files).stdout, encoding="utf-8")
    flags = re.findall(r'(\w+): {path: "boolean\(', Path("f.yaml").read_text(encoding="utf-8"))
    report = Broker().match_batch([file.read_bytes() for file in files], fields=Fields.read("f.yaml"))
    assert report.dead_letters() == []
    values = "count((//*[not(*)] | //@*[not(contains(namespace-uri(), 'XMLSchema-instance'))])[normalize-space()])"
    assert [count(row | {"root": None}) for row in report.fields.to_pylist()] == [
        etree.parse(file).xpath(values) for file in files
    ]


def test_beside_decimal_commas_a_point_may_separate_thousands() -> None:
    sample = "<i><b>20.000</b><c>0.125</c><d>7</d>{}</i>"
    assert draft(sample.format(""))["fields"]["b"] == {"path": "/i/b", "type": "decimal(18,3)"}
    assert draft(sample.format("<a>1.022,04</a>"))["fields"] == {
        "b": "/i/b",
        "c": {"path": "/i/c", "type": "decimal(18,3)"},
        "d": {"path": "/i/d", "type": "bigint"},
        "a": "/i/a",
    }
    Path("de.xml").write_text(sample.format("<a>22,04</a>"))
    assert run("fields", "de.xml").stdout.count("as a number, it needs a decimal_mark") == 2


def test_documents_without_any_of_the_fields_are_counted() -> None:
    documents = ["<i><a>1</a><b>1</b><c>1</c></i>", "<i><b>2</b></i>", "<i><a>x</a></i>", "<torn", "<k/>", "<k/>"]
    for number, each in enumerate(documents):
        Path(f"mixed{number}.xml").write_text(each)
    fields = ("-f", "a:int=/i/a", "-f", "b=/i/b", "-f", "c=/i/c")
    assert "2 documents have none of the fields" in run("match", *fields, "-o", "all.csv", "mixed*.xml").stderr
    assert "none of the fields" not in run("match", *fields, "-o", "some.csv", "mixed[0-3].xml").stderr
