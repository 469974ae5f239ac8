"""`sardonyx match` on files of many documents."""

import gzip
import json
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pyarrow as pa
import pytest
from click.testing import CliRunner
from pyarrow import parquet

from sardonyx.cli import codes, main
from sardonyx.inputs.items import each_document
from sardonyx.inputs.rows import read_runs
from sardonyx.model import Document

NOON = datetime(2026, 5, 1, 12, tzinfo=UTC)


@pytest.fixture(autouse=True)
def place(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A working folder with subscriptions."""
    monkeypatch.chdir(tmp_path)
    rows = [{"id": "a", "query": "/a"}, {"id": "news", "query": "/a", "stream": "news"}]
    Path("q.jsonl").write_text("\n".join(map(json.dumps, rows)))


def match(*arguments: str) -> tuple[list[tuple[str, str]], int]:
    """For each line the document and the subscription or the kind of error; and the exit code."""
    result = CliRunner().invoke(main, ["match", "--json", *arguments])
    lines = [json.loads(line) for line in result.stdout.splitlines()]
    return [
        (line["document_id"], line.get("subscription_id") or line["error"]["message"]) for line in lines
    ], result.exit_code


def lines(*rows: Any) -> bytes:
    return b"\n".join(row if isinstance(row, bytes) else json.dumps(row).encode() for row in rows)


@pytest.mark.parametrize("name", ["in.jsonl", "in.ndjson.gz", "in.parquet"])
def test_documents_say_who_they_are(name: str) -> None:
    rows = [
        {"document_id": "m1", "payload": "<a/>", "stream": None},
        {"document_id": None, "payload": "<a/>", "stream": "news"},
        {"document_id": "m3", "payload": "<b/>", "stream": None},
    ]
    if name.endswith(".parquet"):
        parquet.write_table(pa.Table.from_pylist([{**row, "other": 1} for row in rows]), name)
    else:
        Path(name).write_bytes(gzip.compress(lines(*rows)) if name.endswith(".gz") else lines(*rows))
    assert match("-s", "q.jsonl", name) == ([("m1", "a"), (f"{name}:2", "a"), (f"{name}:2", "news")], codes.FOUND)
    assert len(match("-s", "q.jsonl", "--stream", "news", name)[0]) == 4
    Path("folder").mkdir()
    Path("folder/a.xml").write_text("<a/>")
    Path(name).rename(Path("folder", name))
    assert [document for document, _ in match("-s", "q.jsonl", "folder")[0]][:2] == ["folder/a.xml", "m1"]


def test_rows_that_are_no_documents_stop_nothing() -> None:
    rows = [b'{"payload": ', b"", b"7", {"document_id": "x"}, {"payload": 7}, {"payload": "<a/>", "timestamp": "soon"}]
    Path("in.jsonl").write_bytes(lines(*rows, {"document_id": 5, "payload": "<a/>"}, {"payload": "<a>"}))
    found, code = match("-s", "q.jsonl", "in.jsonl")
    assert [document for document, _ in found] == [f"in.jsonl:{line}" for line in (1, 3, 4, 5, 6)] + ["5", "in.jsonl:8"]
    for (_, message), part in zip(
        found, ("not JSON", "no payload", "no payload", "payload is 7", "soon"), strict=False
    ):
        assert part in message
    assert code == codes.REFUSED


@pytest.mark.parametrize(("name", "content"), [("in.parquet", b"PAR1"), ("in.jsonl.gz", b"{}")])
def test_files_that_can_not_be_read(name: str, content: bytes) -> None:
    Path(name).write_bytes(content)
    ((document, _message),), code = match("-s", "q.jsonl", name)
    assert (document, code) == (name, codes.REFUSED)


def test_times_of_spark_and_of_json() -> None:
    table = pa.table({"payload": [b"<a/>"], "timestamp": pa.array([NOON], pa.timestamp("ns", "UTC"))})
    parquet.write_table(table, "in.parquet", use_deprecated_int96_timestamps=True)
    Path("in.jsonl").write_bytes(lines({"payload": "<a/>", "timestamp": "2026-05-01T12:00:00Z"}))
    for name in ("in.parquet", "in.jsonl"):
        (document,) = each_document(read_runs(name, None))
        assert isinstance(document, Document)
        assert document.timestamp is not None
        assert document.timestamp.replace(tzinfo=UTC) == NOON


@pytest.mark.parametrize("options", [[], ["--timestamp", "/*/@at", "--time-zone", "UTC"]])
def test_joins_hear_the_times_of_rows(options: list[str]) -> None:
    join = "//order->o[sku->a] FOLLOWED BY{a = b, 1 h} //ship->s[sku->b]"
    Path("j.jsonl").write_bytes(lines({"id": "j", "query": join, "language": "xscl"}))
    order, ship = "<order><sku>é</sku></order>", "<ship at='2026-05-01T12:30:00Z'><sku>é</sku></ship>"
    rows = [
        {"document_id": "late", "payload": order, "timestamp": "2026-05-01T09:00:00"},
        {"document_id": "order", "payload": order, "timestamp": "2026-05-01T12:00:00"},
        {"document_id": "ship", "payload": ship, "timestamp": None if options else "2026-05-01T12:30:00"},
    ]
    Path("in.jsonl").write_bytes(lines(*rows))
    result = CliRunner().invoke(main, ["match", "-s", "j.jsonl", "--json", *options, "in.jsonl"])
    assert [json.loads(line)["documents"] for line in result.stdout.splitlines()] == [["order", "ship"]]
