"""`sardonyx match --field`: typed values in JSON lines, on the terminal, and in the table of `--output`."""

import csv
import gzip
import json
import math
import random
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path

import pyarrow as pa
import pytest
from click.testing import CliRunner, Result
from pyarrow import parquet

from sardonyx.cli import codes, main
from sardonyx.tables.texts import json_objects

FIELDS = ["-f", "who=/o/who", "-f", "total:decimal(20,2)=/o/total", "-f", "days:array<date>=//day[@on = 'y']"]
LARGE = "123456789012345678.90"
ROWS = [
    {"document_id": "in/a.xml", "subscription_ids": ["1", "2"], "who": "Müller", "total": Decimal(LARGE), "days": None},
    {"document_id": "in/b.xml.gz", "subscription_ids": [], "who": "=1+1", "total": -5, "days": [date(2026, 5, 4)]},
]


@pytest.fixture(autouse=True)
def place(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A working folder with subscriptions and two orders."""
    monkeypatch.chdir(tmp_path)
    Path("q.txt").write_text("/o[total > 0]\n/o[who = 'Müller']\n", encoding="utf-8")
    Path("in").mkdir()
    Path("in/a.xml").write_text(f"<o><who>Müller</who><total>{LARGE}</total></o>", encoding="utf-16")
    other = b"<o><who>=1+1</who><total>-5</total><day on='y'>2026-05-04</day></o>"
    Path("in/b.xml.gz").write_bytes(gzip.compress(other))


def match(*arguments: str) -> Result:
    return CliRunner().invoke(main, ["match", *arguments])


def lines(text: str) -> list[dict]:
    return [json.loads(line, parse_float=Decimal) for line in text.splitlines()]


@pytest.mark.parametrize("more", [[], ["--nodes"]])
def test_json_lines_have_the_fields_of_every_parsed_document(more: list[str]) -> None:
    Path("in/c.xml").write_text("<o><total>1,5</total></o>")
    Path("in/d.xml").write_text("<o")
    result = match("-s", "q.txt", *FIELDS, "--json", *more, "in")
    found = lines(result.stdout)
    a = {"who": "Müller", "total": Decimal(LARGE), "days": None}
    assert [(line["document_id"], line.get("subscription_id"), line.get("fields")) for line in found] == [
        ("in/a.xml", "1", a),
        ("in/a.xml", "2", a),
        ("in/b.xml.gz", None, {"who": "=1+1", "total": -5, "days": ["2026-05-04"]}),
        ("in/c.xml", None, None),
        ("in/c.xml", None, dict.fromkeys(a)),
        ("in/d.xml", None, None),
    ]
    assert (found[3]["field"], found[3]["value"], found[3]["error"]["kind"]) == ("total", "1,5", "cast")
    assert result.exit_code == codes.REFUSED


def test_values_are_spelled_as_python_spells_them() -> None:
    draw = random.Random(3)
    doubles = [
        0.0,
        -0.0,
        1e16,
        1e15,
        1e-4,
        9.9e-5,
        5e-324,
        *(draw.random() * 10.0 ** draw.randint(-30, 30) for _ in range(999)),
    ]
    times = [datetime(1, 1, 1), datetime(1969, 12, 31, 23, 59, 59, 999000), datetime(9999, 12, 31, 0, 0, 0, 1)]
    decimals = [Decimal(text) for text in ("0.00", "-0.05", "-99.99", "10.00")]
    cases = [
        (pa.array(doubles), map(repr, doubles)),
        (pa.array([0.1, 3e38, math.nan, math.inf], pa.float32()), ["0.1", "3e+38", '"NaN"', '"Infinity"']),
        (pa.array(texts := [*map(chr, range(300)), "a\U0001f600b", None]), map(json.dumps, texts)),
        (pa.array(times), (f'"{each.isoformat()}"' for each in times)),
        (pa.array(times, pa.timestamp("us", "UTC")), (f'"{each.replace(tzinfo=UTC).isoformat()}"' for each in times)),
        (pa.array([date(1, 2, 3)]), ['"0001-02-03"']),
        (pa.array(decimals, pa.decimal128(4, 2)), map(str, decimals)),
        (pa.array([Decimal("-0.5")], pa.decimal128(2, 2)), ["-0.50"]),
        (pa.array(nested := [[1], None, [None, 2], []])[1:], map(json.dumps, nested[1:])),
        (pa.array(structs := [{"a": True}, None, {"a": None}])[1:], map(json.dumps, structs[1:])),
    ]
    for values, wanted in cases:
        assert json_objects(pa.table({"v": values})).to_pylist() == [f'{{"v": {each}}}' for each in wanted]


def test_a_sum_of_decimals_is_exact_in_xpath3() -> None:
    Path("sum.xml").write_text("<o><p>0.10</p><p>0.20</p></o>")
    field = ["-f", "total:decimal(12,2)=sum(//p/xs:decimal(.))", "--field-language", "xpath3"]
    assert lines(match(*field, "--json", "sum.xml").stdout)[0]["fields"] == {"total": Decimal("0.30")}


@pytest.mark.parametrize("more", [[], ["--nodes"]])
def test_the_terminal_shows_fields_without_subscriptions(more: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "200")  # a narrow table would fold the values
    result = match(*FIELDS, "-f", "ratio:float=0.1", "-f", "lost=/order/who", *more, "in")
    assert result.exit_code == codes.FOUND
    assert all(text in result.stdout for text in ("Müller", LARGE, '["2026-05-04"]', "0.1", "null"))
    assert "0.1000" not in result.stdout
    assert result.stderr.startswith("warning: field 'lost' is in no document")
    assert result.stderr.count("warning") == 1


def test_parquet_and_json_keep_types_and_texts() -> None:
    Path("in/d.xml").write_text("<o")
    assert match("-s", "q.txt", *FIELDS, "-o", "out.parquet", "in").exit_code == codes.REFUSED
    assert parquet.read_table("out.parquet").to_pylist() == ROWS
    match("-s", "q.txt", *FIELDS, "-o", "out.jsonl", "in")
    assert lines(Path("out.jsonl").read_text()) == [ROWS[0], ROWS[1] | {"days": ["2026-05-04"]}]


@pytest.mark.parametrize("formula", ["=1+1", "+1", "-1+2", "@SUM(A1)", " =1", "\t1", "\uff1d1"])
def test_csv_is_safe_in_a_spreadsheet(formula: str) -> None:
    Path("=c.xml").write_text(f"<o><who>{formula}</who><total>-5</total></o>", encoding="utf-8")
    result = match("-s", "q.txt", *FIELDS, "-f", "@n:double=-1.5", "-o", "out.csv", "in/a.xml", "=c.xml")
    with open("out.csv", encoding="utf-8", newline="") as file:
        assert list(csv.reader(file)) == [
            ["\ufeffdocument_id", "subscription_ids", "who", "total", "days", "'@n"],
            ["in/a.xml", '["1", "2"]', "Müller", LARGE, "", "-1.5"],
            ["'=c.xml", "[]", f"'{formula}", "-5.00", "", "-1.5"],
        ]
    assert "an apostrophe was added to 3 texts" in result.stderr


@pytest.mark.parametrize(
    ("text", "safe"), [("a;=1", "a;'=1"), ('a; "@b"', 'a; "\'@b"'), (" \n=1", "' \n'=1"), ("a; b-c", "a; b-c")]
)
def test_csv_is_safe_where_a_spreadsheet_splits_at_other_signs(text: str, safe: str) -> None:
    Path("c.xml").write_text(f"<o><who>{text}</who></o>")
    match("-f", "who=/o/who", "-f", "all:array<string>=concat(';', '=1')", "-o", "out.csv", "c.xml")
    with open("out.csv", encoding="utf-8", newline="") as file:
        assert list(csv.reader(file))[1][2:] == [safe, '[";\'=1"]']


@pytest.mark.parametrize(
    ("output", "inputs"),
    [
        ("in/d.jsonl", ["in/d.jsonl"]),
        ("in/../in/d.jsonl", ["in"]),
        ("rules/s.csv", ["-s", "rules/s.csv", "in"]),
        ("rules/s.csv", ["-s", "rules", "in"]),
    ],
)
def test_an_input_is_never_replaced(output: str, inputs: list[str]) -> None:
    Path("rules").mkdir()
    Path("rules/s.csv").write_text("id,query\nall,/o\n")
    Path("in/d.jsonl").write_text('{"payload": "<o/>"}\n')
    before = Path(output).read_text()
    result = match(*FIELDS, "-o", output, "--overwrite", *inputs)
    assert (result.exit_code, Path(output).read_text()) == (codes.FAILED, before)
    assert "is read by this command" in result.stderr


def test_a_file_is_replaced_only_on_request() -> None:
    Path("out.csv").write_text("mine")
    refused = match("-s", "q.txt", "-o", "out.csv", "in")
    assert (refused.exit_code, Path("out.csv").read_text()) == (codes.FAILED, "mine")
    assert "--overwrite" in refused.stderr
    assert match("-s", "q.txt", "-o", "out.csv", "--overwrite", "in").exit_code == codes.FOUND
    assert len(Path("out.csv").read_text(encoding="utf-8").splitlines()) == 3


def test_paths_use_the_prefixes_of_the_command() -> None:
    Path("n.xml").write_text("<o xmlns='urn:o'><who>Ann</who></o>")
    for options in (["-n", "p=urn:o", "-f", "who=/p:o/p:who"], ["--ignore-namespaces", "-f", "who=/o/who"]):
        assert lines(match(*options, "--json", "n.xml").stdout)[0]["fields"] == {"who": "Ann"}


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ([], "Missing option '-s'"),
        (["-f", "/o/who"], "NAME:TYPE=PATH"),
        (["-f", "a=/o", "-f", "a:int=/o"], "'a' is given twice"),
        (["-f", "a:money=/o"], "field 'a': 'money' is no type"),
        (["-f", "a=/o["], "field 'a': "),
        (["-f", "a=/o", "-o", "out.xlsx"], "must end in .parquet, .csv, .jsonl"),
        (["-f", "document_id=/o", "-o", "out.csv"], "has a column of this name"),
    ],
)
def test_mistakes(options: list[str], message: str) -> None:
    result = match(*options, "in")
    assert result.exit_code == codes.FAILED
    assert message in result.stderr
    assert sorted(path.name for path in Path().iterdir()) == ["in", "q.txt"]


def test_the_column_of_the_documents_can_be_named() -> None:
    parquet.write_table(pa.table({"document_id": ["a"], "body": ["<x/>"]}), "rows.parquet")
    line = json.loads(match("-q", "/x", "--payload", "body", "--json", "rows.parquet").stdout)
    assert line == {"document_id": "a", "subscription_id": "/x"}


def test_the_command_says_how_its_table_differs_from_the_notifications() -> None:
    Path("x.xml").write_text("<x>1</x>")
    assert match("-q", "/x", "-o", "all.csv", "x.xml").stderr == ""
    said = match("-q", "/x", "--language", "xquery", "-o", "some.csv", "x.xml", "in/a.xml").stderr
    assert "some.csv also has 1 row without a match" in said
    assert "warning" not in said


@pytest.mark.parametrize("name", ["out.parquet", "out.jsonl", "out.csv"])
def test_the_table_has_the_results_of_transformations_and_joins(name: str) -> None:
    Path("1.xml").write_text("<order at='2026-05-01T10:00:00Z' n='1'><name>Pen</name></order>")
    Path("2.xml").write_text("<order at='2026-05-01T11:00:00Z' n='2'><name>Pen</name></order>")
    queries = {
        "names": ("<r>{/order[@n = 1]/name}</r>", "xquery"),
        "again": ("/order[name->a] FOLLOWED BY{a = b, 1 d} /order[name->b]", "xscl"),
        "unpaid": ("/order[@n = 1][name->a] NOT FOLLOWED BY{a = b, 1 min} /payment[name->b]", "xscl"),
    }
    rows = [{"id": who, "query": query, "language": language} for who, (query, language) in queries.items()]
    Path("s.json").write_text(json.dumps(rows))
    result = match("-s", "s.json", "--timestamp", "/*/@at", "-f", "n=/*/@n", "--json", "-o", name, "1.xml", "2.xml")
    printed = [line for line in map(json.loads, result.stdout.splitlines()) if "result" in line]
    assert sorted(line["subscription_id"] for line in printed) == ["again", "names", "unpaid"]
    if name == "out.parquet":
        table = parquet.read_table(name).to_pylist()
    elif name == "out.jsonl":
        table = list(map(json.loads, Path(name).read_text().splitlines()))
    else:
        table = list(csv.DictReader(Path(name).read_text("utf-8-sig").splitlines()))
        table = [row | {"subscription_results": json.loads(row["subscription_results"])} for row in table]
    written = [each | {"document_id": row["document_id"]} for row in table for each in row["subscription_results"]]
    keys = ("document_id", "subscription_id", "result", "documents")
    assert [list(map(each.get, keys)) for each in written] == [list(map(line.get, keys)) for line in printed]
    assert [row["n"] or None for row in table] == ["1", "2", None, None]
    (absence,) = (each for each in written if each["kind"] == "absence")
    assert datetime.fromisoformat(str(absence["due"])) == datetime(2026, 5, 1, 10, 1, tzinfo=UTC)
