"""Subscription files as spreadsheets, Windows and people write them: the same rows, and true line numbers."""

import bz2
import csv
import gzip
import io
import json
import sys
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet
import pytest
from click.testing import CliRunner

from sardonyx import Broker
from sardonyx.broker import open_broker
from sardonyx.cli import main
from sardonyx.errors import MissingExtraError, SubscriptionFileError
from sardonyx.subscriptions import is_index
from tests.support.workbooks import workbook

DOCUMENT = "<trip km='40'><to>Zürich</to><x:bike xmlns:x='urn:x'/></trip>"
HEADER = ["subscription_id", "query", "ignore_namespaces"]
ROWS: list[list[Any]] = [
    ["far", "/trip[@km > 30]", False],
    ["bike", "//bike", True],
    ["7", "//to[contains(., \"Zürich\") or . = 'a;b']", False],
    ["bad", "/trip[", False],
]
OBJECTS = [dict(zip(HEADER, row, strict=True)) for row in ROWS]
JSONL = "".join(json.dumps(row, ensure_ascii=False) + "\n" for row in OBJECTS)


def table(delimiter: str = ",", header: list[str] = HEADER) -> str:
    out = io.StringIO()
    csv.writer(out, delimiter=delimiter, lineterminator="\n").writerows([header, *ROWS])
    return out.getvalue()


def write(path: Path, content: str | bytes) -> Path:
    path.write_bytes(content.encode() if isinstance(content, str) else content)
    return path


# The content, the place of the bad row, and a part of the only warning.
FILES: dict[str, tuple[str | bytes, str, str]] = {
    "clean.csv": (table(), ":5", ""),
    "semicolons.csv": (table(";").replace("True", "WAHR").replace("False", "FALSCH"), ":5", ""),
    "tabs.csv": (table("\t"), ":5", ""),
    "tabs.tsv": (table("\t"), ":5", ""),
    "sep.csv": ("sep=~\r\n" + table("~"), ":6", ""),
    "upper.csv": (table(header=[name.upper() for name in HEADER]), ":5", ""),
    "spaces.csv": (table(header=[f"{name} " for name in HEADER]), ":5", ""),
    "words.csv": (table(header=["Subscription ID", "Query", "Ignore\nNamespaces"]), ":6", ""),
    "typed.csv": (table(";").replace(";", "; "), ":5", ""),
    "comments.csv": ('# from the 12" list\n# id of each query\n' + table(), ":7", ""),
    "title.csv": ("Trips, by query;;\n;;\n" + table(";"), ":7", ""),
    "row-above.csv": (
        "Trips\nall;count(//to)\n" + table(";"),
        ":7",
        ":3: the rows above this header are skipped, such as 'all'",
    ),
    "blank-rows.csv": (table().replace("bad,", ",,\n\n \nbad,") + ",,\n", ":8", ""),
    "two-headers.csv": (table().replace("bad,", ",".join(HEADER) + "\nbad,"), ":6", ""),
    "trailing-commas.csv": (table().replace("e\n", "e,,\n"), ":5", ""),
    "cr.csv": (table().replace("\n", "\r"), ":5", ""),
    "cr-cr-lf.csv": (table().replace("\n", "\r\r\n"), ":5", ""),
    "utf-16.csv": (table("\t").encode("utf-16"), ":5", ""),
    "utf-16-unmarked.csv": (table().encode("utf-16-be"), ":5", ""),
    "windows.csv": (table().encode("cp1252"), ":5", ":4: not UTF-8, so read as Windows-1252 ('Zürich')"),
    "gzip.csv": (gzip.compress(table().encode()), ":5", ""),
    "bzip2.csv": (bz2.compress(table().encode()), ":5", ""),
    "cr.jsonl": (JSONL.replace("\n", "\r"), ":4", ""),
    "camel-case.jsonl": (JSONL.replace("subscription_id", "subscriptionId"), ":4", ""),
    "export.jsonl": (JSONL.replace("}", ', "number": 1, "endpoint": "e"}'), ":4", "only the service uses endpoint"),
    "named.jsonl": (JSONL.replace("}", ', "display_name": "Trips", "paused": false}'), ":4", ""),
    "language.jsonl": (JSONL.replace("}", ', "language": "XPath "}'), ":4", ""),
    "array.jsonl": (json.dumps(OBJECTS, indent=1), ":17", ""),
    "array.json": (json.dumps(OBJECTS, indent=1), ":17", ""),
    "long.json": (json.dumps([{**row, "description": "é" * 50_000} for row in OBJECTS], indent=1), ":20", ""),
    "wrapped.json": (json.dumps({"subscriptions": OBJECTS, "namespaces": {"p": "urn:p"}}, indent=1), ":18", ""),
    "lines.json": (JSONL, ":4", ""),
    "windows.yaml": (JSONL.replace("{", "- {").replace("\n", "\r").encode("cp1252"), ":4", ":3: not UTF-8"),
    "plain.xlsx": (workbook(Trips=[[], HEADER, *ROWS[:2], [], [7.0, ROWS[2][1]], ROWS[3]]), "[Trips]:7", ""),
    "sheets.xlsx": (
        workbook(
            Notes=[["hello"], ["See https://example.org/trips [draft]"]],
            Bare=[["/trip"]],
            Relative=[["trip[@days > 3]"]],
            Counted=[["count(//to) > 1"]],
            A=[HEADER, *ROWS[:2]],
            Hidden=[HEADER, ["old", "/*"]],
            B=[HEADER, *ROWS[2:]],
        ),
        "[B]:3",
        "skipped: 'Bare', 'Relative', 'Counted', 'Hidden'",
    ),
}


@pytest.mark.parametrize("name", FILES)
def test_every_dialect_gives_the_same(name: str, tmp_path: Path) -> None:
    content, place, warning = FILES[name]
    path = write(tmp_path / name, content)
    for source in (path, tmp_path):
        broker, report = open_broker(source)
        assert sorted(broker.match(DOCUMENT)) == sorted(broker) == ["7", "bike", "far"]
        assert [letter.source for letter in report.refused] == [f"{path}{place}"]
        assert [warning in each for each in report.warnings] == ([True] if warning else [])


@pytest.mark.parametrize("end", ["\r", "\r\n", "\r\r\n"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
def test_ids_of_a_text_file_are_its_lines(end: str, encoding: str, tmp_path: Path) -> None:
    path = write(tmp_path / "q.txt", f"/trip{end}{end}//to[. = 'Zürich']{end}".encode(encoding))
    assert Broker.open(path).match(DOCUMENT) == ["1", "3"]


@pytest.mark.parametrize(
    ("name", "content", "message"),
    [
        ("s.csv", b"id,query\n1,/\xc3\xa9\n2,/\xe9\n", ":3: not UTF-8, though other parts"),
        (
            "s.csv",
            "sep=;\nName;Query\n",
            ":2: there must be one column 'subscription_id' or 'id'; the columns are 'Name'",
        ),
        ("s.csv", 'title\nid;query\n1;"/a\n', ":3: unexpected end of data"),
        ("s.csv", "ID,Query,QUERY\n", ":1: there must be one column 'query'"),
        ("s.json", '[\n{"id": 1, "query": "/a"},\n{"id": 2,\n "query" "/a"}]', ":4: not valid JSON"),
        ("s.json", '[\n{"id": 1, "query": "/a"}\n', ":3: not valid JSON: expected ',', found the end"),
        ("s.yaml", "- {id: 1, query: /a}\n---\n- {id: 2, query: /a}", ":2: a second YAML document"),
        ("s.json", "// mine\n[]", ":1: not valid JSON: expected '[', found '// mine"),
        ("s.xlsx", "id,query\n", ": cannot be read as an unencrypted .xlsx workbook"),
    ],
)
def test_errors_name_cause_and_line(name: str, content: str | bytes, message: str, tmp_path: Path) -> None:
    with pytest.raises(SubscriptionFileError) as raised:
        open_broker(write(tmp_path / name, content))
    assert raised.value.message.startswith(f"{tmp_path / name}{message}")


def test_no_break_spaces_in_yaml_are_named(tmp_path: Path) -> None:
    with pytest.raises(SubscriptionFileError, match=r"s\.yaml:2: .*no-break spaces"):
        open_broker(write(tmp_path / "s.yaml", "- id:\u00a01\n  query: /a"))


def test_a_guessed_encoding_is_reported_by_every_runner(tmp_path: Path) -> None:
    from sardonyx.spark import prepare

    path = write(tmp_path / "s.txt", "//Zürich".encode("cp1252"))
    for opener in (Broker.open, prepare):
        with pytest.warns(UserWarning, match="Windows-1252"):
            opener(path)
    for command in (["check"], ["relational", "register", str(tmp_path / "s.db"), "-s"]):
        assert "Windows-1252" in CliRunner().invoke(main, [*command, str(path)]).stderr


def test_exact_column_names_win(tmp_path: Path) -> None:
    path = write(tmp_path / "s.csv", "Subscription ID,id,QUERY,query\nbilling-7,1,all trips,/trip\n")
    with pytest.warns(UserWarning, match="ignored: 'Subscription ID', 'QUERY'"):
        assert Broker.open(path).match(DOCUMENT) == ["1"]


def test_beside_a_field_another_spelling_is_the_users_own(tmp_path: Path) -> None:
    own = {"Stream": ["Rhine"], "stream": ["trips"]}
    pyarrow.parquet.write_table(pa.table({"id": [" 1"], "query": ["/trip"], **own}), tmp_path / "s.parquet")
    write(tmp_path / "s.csv", "id,query,Stream,stream, note\n 1,/trip,Rhine,trips, x\n")
    for name in ("s.csv", "s.parquet"):
        broker, _ = open_broker(tmp_path / name)
        assert broker[" 1"].stream == "trips"
    for text in ("ID,Query,Stream\n1,/a,s", "id;query;Stream\n1;/a;s", "id,query,Stream,Language\n1,/a,s,XPath"):
        assert Broker.open(write(tmp_path / "s.csv", text))["1"].stream == "s"


def test_a_stray_carriage_return_changes_no_id(tmp_path: Path) -> None:
    with pytest.warns(UserWarning, match=r"q\.txt:1: a lone CR"):
        broker = Broker.open(write(tmp_path / "q.txt", "/trip[to\rand @km]\n\r//to\r \n/trip\n"))
    assert broker.match(DOCUMENT) == ["1", "2", "3"]
    path = write(tmp_path / "s.jsonl", '{"id": 1,\r"query": "/a"}\n{"id": 2, "query": "/a"}')
    assert sorted(Broker.open(path)) == ["1", "2"]


def test_spaces_around_a_stream_get_a_warning(tmp_path: Path) -> None:
    with pytest.warns(UserWarning, match=r"s\.csv:3: the spaces around stream 'b '"):
        Broker.open(write(tmp_path / "s.csv", "id,query,stream\n1,/a,\n2,/a,b \n"))


def test_yaml_aliases_and_late_namespaces(tmp_path: Path) -> None:
    text = "subscriptions:\n- {id: 1, query: &q '//x:bike'}\n- {id: 'null', query: *q}\nnamespaces: {x: 'urn:x'}"
    assert Broker.open(write(tmp_path / "s.yaml", text)).match(DOCUMENT) == ["1", "null"]


def test_unrelated_files_in_a_folder_are_left_out(tmp_path: Path) -> None:
    write(tmp_path / "trips.csv", "id,query\n1,/trip\n")
    others: dict[str, str | bytes] = {
        "trips.xlsx": workbook(A=[["id", "query"], [1, "/draft"]]),
        "~$trips.xlsx": "a lock",
        "budget.xlsx": workbook(A=[["id", "cost"], [1, 2]]),
        "package.json": '{"name": "x"}',
        "searches.json": '[{"id": 1, "query": "bike", "hits": 3}]',
        "broken.json": "{",
        "fares.tsv": "from\tto\n",
    }
    for name, content in others.items():
        write(tmp_path / name, content)
    (tmp_path / "gone.json").symlink_to("nowhere")
    Broker().save(tmp_path / "index.json")
    broker, report = open_broker(tmp_path)
    assert (list(broker), broker["1"].query, report.refused) == (["1"], "/trip", ())
    unmentioned = [name for name in (*others, "gone.json", "index.json") if name not in " ".join(report.warnings)]
    assert unmentioned == ["~$trips.xlsx"]


@pytest.mark.parametrize("suffix", [".json", ".tsv", ".xlsx", ".json.gz", ".csv"])
def test_a_saved_index_may_have_any_suffix(suffix: str, tmp_path: Path) -> None:
    broker = Broker()
    broker.register("1", "/trip")
    broker.save(path := tmp_path / f"index{suffix}")
    assert is_index(path)
    assert Broker.open(path).match(DOCUMENT) == ["1"]


def test_without_the_extra(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = write(tmp_path / "s.xlsx", FILES["plain.xlsx"][0])
    write(tmp_path / "q.txt", "/trip")
    monkeypatch.setitem(sys.modules, "openpyxl", None)
    with pytest.raises(MissingExtraError, match=r"\[xlsx\]"):
        Broker.open(path)
    with pytest.warns(UserWarning, match=r"need the extra `xlsx`: s\.xlsx"):
        assert list(Broker.open(tmp_path)) == ["q.txt:1"]


def test_a_subscription_with_prefixes_keeps_the_namespaces_of_its_file(tmp_path):
    file = tmp_path / "feeds.yaml"
    file.write_text("""
subscriptions:
  - {id: default, query: /feed/dc:x, namespaces: {dc: "urn:dc"}}
  - {id: prefix, query: /a:feed/dc:x, namespaces: {dc: "urn:dc"}}
  - {id: overridden, query: /feed/a:x, namespaces: {a: "urn:dc"}}
  - {id: no-default, query: /feed, namespaces: {"": ""}}
namespaces: {"": "urn:atom", a: "urn:atom"}
""")
    broker = Broker.open(file)
    assert broker.match("<feed xmlns='urn:atom'><x xmlns='urn:dc'/></feed>") == ["default", "overridden", "prefix"]
    assert broker.match("<feed/>") == ["no-default"]
