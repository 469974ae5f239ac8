"""The records of a dump stay in Arrow, and give the output that documents as objects give."""

import json
import os
import subprocess
import sys
import threading
import time
from datetime import UTC, datetime

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from click.testing import CliRunner

from sardonyx import Broker, Document, _core, read_documents
from sardonyx.cli import codes, main
from sardonyx.cli.matched import BatchMatcher
from sardonyx.inputs import file_batches, files
from sardonyx.inputs.documents import FileReader

NAME = os.fsdecode(b'd\xc3\xbcmp "\xff.xml')
RECORDS = 1500
SUBSCRIPTIONS = [
    {"subscription_id": "z", "query": "/order[@n mod 2 = 0]"},
    {"subscription_id": 'Zürich "\\', "query": "/order[@n mod 3 = 0]"},
    {"subscription_id": "10", "query": "/order[total > 400]"},
    {"subscription_id": "9", "query": "/order[@n mod 5 = 0]", "stream": "shop"},
    {"subscription_id": "copy", "query": 'for $o in /order[@n mod 7 = 0] return <a b="ä">{$o/total}</a>',
     "language": "xquery"},
    {"subscription_id": "fails", "query": "for $o in /order[@n mod 100 = 1] return xs:decimal($o/total)",
     "language": "xquery"},
]  # fmt: skip
FIELDS = ["-f", "n:int=/order/@n", "-f", "total:float=/order/total", "-f", "all:array<string>=/order/*"]


def record(n):
    total = "1,5" if n % 200 == 1 else n / 10 * 3
    return f"<order n='{n}'><total>{total}</total>{'&undeclared;' * (n % 400 == 7)}</order>"


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(files, "_RUN_BYTES", 30_000)
    (tmp_path / NAME).write_text(f"<orders>{''.join(map(record, range(RECORDS)))}</orders>")
    (tmp_path / "few.xml").write_text(f"<orders>{record(6)}</orders>")
    (tmp_path / "rules.jsonl").write_text("\n".join(map(json.dumps, SUBSCRIPTIONS)))


def match(*options):
    names = ("few.xml", NAME, "few.xml")
    result = CliRunner().invoke(main, ["match", "-s", "rules.jsonl", "--record", "order", *options, *names])
    assert result.exception is None or isinstance(result.exception, SystemExit), result.exception
    return result.exit_code, result.stdout, result.stderr


@pytest.mark.parametrize("many_ids", [0, 100])
def test_json_lines_have_the_answers_of_the_library(monkeypatch, many_ids):
    monkeypatch.setattr("sardonyx.inputs.payloads._MANY_IDS", many_ids)
    _, printed, _ = match("--json", "--stream", "shop")
    broker = Broker()
    broker.register_many(SUBSCRIPTIONS)
    read = [
        each for name in ("few.xml", NAME, "few.xml") for each in read_documents(name, record="order", stream="shop")
    ]
    report = broker.match_batch(read)
    wanted = [
        (document.document_id, who, results.get(who))
        for document, ids, results in zip(read, report.ids(), report.results(), strict=True)
        for who in ids
    ]
    lines = list(map(json.loads, printed.splitlines()))
    found = [
        (each["document_id"], each["subscription_id"], each.get("result")) for each in lines if "error" not in each
    ]
    assert found == wanted
    assert len(lines) - len(found) == report.errors.num_rows > 5
    assert printed.splitlines() == list(map(json.dumps, lines))


@pytest.mark.parametrize("threads", ["1", "2"])
@pytest.mark.parametrize("options", [["--json"], ["--json", *FIELDS], ["--json", "--nodes", "--stream", "shop"]])
def test_arrays_give_the_output_of_objects(monkeypatch, options, threads):
    in_arrow = match("--threads", threads, *options)
    monkeypatch.setattr(file_batches, "_FEW_RECORDS", RECORDS + 1)
    assert in_arrow == match("--threads", "1", *options)


def test_the_table_has_a_row_for_each_parsed_record():
    match("-o", "out.parquet", *FIELDS)
    rows = pq.read_table("out.parquet").to_pylist()[1:-1]
    assert [row["n"] for row in rows] == [n for n in range(RECORDS) if n % 400 != 7]
    assert rows[0] == {
        "document_id": 'dümp "\\udcff.xml#0',
        "subscription_ids": ['Zürich "\\', "copy", "z"],
        "subscription_results": [{"subscription_id": "copy", "result": '<a b="ä"><total>0.0</total></a>'}],
        "n": 0,
        "total": 0.0,
        "all": ["0.0"],
    }
    assert (rows[1]["subscription_ids"], rows[1]["total"]) == ([], None)
    assert rows[-1]["subscription_ids"] == ["10"]


@pytest.fixture
def made(monkeypatch):
    """The objects that are made of documents."""
    made, check = [], Document.__post_init__
    monkeypatch.setattr(Document, "__post_init__", lambda self: (made.append(self), check(self)))
    return made


def test_no_record_becomes_an_object_or_is_parsed_twice(made):
    before = _core.parse_count()
    _, _, warnings = match("--json", "-o", "out.parquet", *FIELDS)
    assert 0 < len(made) < 100
    assert "8 unreadable values of total" in warnings
    assert RECORDS < _core.parse_count() - before < RECORDS + 100


def test_records_with_a_dtd_or_errors_between_them_stay_in_arrow(tmp_path, monkeypatch, made):
    (tmp_path / "names.dtd").write_text('<!ENTITY uuml "ü">')
    doctype = '<!DOCTYPE orders [<!ATTLIST order kind CDATA "plain"><!ATTLIST other a CDATA "b">]>'
    orders = [f"<order n='{n}'>M&uuml;ller</order>".encode() for n in range(RECORDS)]
    orders[300] = b"<order>\xff</order>"
    (tmp_path / NAME).write_bytes(b"%b<orders>%b</orders>" % (doctype.encode(), b"".join(orders)))
    options = ("--json", "--dtd", "names.dtd", "-f", "who=concat(/order, ' ', /order/@kind)")
    in_arrow = match(*options)
    assert len(made) < 200
    assert in_arrow[1].count('"who": "M\\u00fcller plain"') >= RECORDS - 1
    assert '#300", "error": {"kind": "encoding"' in in_arrow[1]
    monkeypatch.setattr(file_batches, "_FEW_RECORDS", RECORDS + 1)
    assert in_arrow == match(*options)


@pytest.mark.parametrize(
    ("columns", "stays"),
    [
        ({}, True),
        ({"document_id": ['ä"', None, "b"], "stream": ["shop", "", None]}, True),
        (
            {"document_id": [1, 2, None], "stream": [None] * 3, "timestamp": [datetime(2026, 5, 4, tzinfo=UTC)] * 3},
            True,
        ),
        ({"timestamp": ["2026-05-04", "never", None]}, False),
        ({"stream": [1, 2, 3]}, False),
    ],
)
def test_rows_of_parquet_give_the_output_of_objects(monkeypatch, made, columns, stays):
    payloads = [None if n == 9 else record(n) for n in range(RECORDS)]
    pq.write_table(pa.table({"payload": payloads} | {name: each * 500 for name, each in columns.items()}), "in.parquet")

    def run():
        options = ["-s", "rules.jsonl", "--json", *FIELDS, "--stream", "till", "-o", "out.parquet", "--overwrite"]
        result = CliRunner().invoke(main, ["match", *options, "in.parquet"])
        assert result.exit_code == codes.REFUSED
        return result.stdout, result.stderr, pq.read_table("out.parquet")

    in_arrow = run()
    assert (len(made) < 100) == stays
    monkeypatch.setattr(file_batches, "_FEW_RECORDS", RECORDS + 1)
    assert in_arrow == run()


@pytest.mark.parametrize(("threads", "readers"), [("1", 1), ("2", 2)])
def test_a_second_thread_reads_ahead(monkeypatch, threads, readers):
    seen, runs = set(), FileReader.runs

    def noting(*given, **options):
        for run in runs(*given, **options):
            seen.add(threading.get_ident())
            yield run

    monkeypatch.setattr(FileReader, "runs", noting)
    match("--json", "--threads", threads)
    assert len(seen) == readers


@pytest.mark.parametrize(
    ("query", "count", "is_long"), [("/order", 10, True), ("/order", 1000, False), ("<a>{/order}</a>", 1, False)]
)
def test_batches_are_long_only_if_their_output_is_small(tmp_path, monkeypatch, query, count, is_long):
    sizes, match_all = [], BatchMatcher.match

    def noting(self, batch):
        sizes.append(len(batch))
        return match_all(self, batch)

    monkeypatch.setattr(BatchMatcher, "match", noting)
    monkeypatch.setattr(files, "_RUN_BYTES", 10**6)
    row = {"query": query.replace("/order", "/none"), "language": "xquery" if "{" in query else "xpath"}
    (tmp_path / "rules.jsonl").write_text(
        "\n".join(json.dumps(row | {"subscription_id": f"s{n}"}) for n in range(count))
    )
    match("-o", "out.parquet")
    assert max(sizes) == (RECORDS if is_long else file_batches.DOCUMENTS)


def test_an_interrupt_stops_the_reader_in_a_file_without_records(tmp_path, monkeypatch):
    (tmp_path / "rare.xml").write_text(f"<all>{'<other/>' * 500_000}</all>")
    reads, is_reading, read = [], threading.Event(), files._StoppableFile.read

    def waiting(self, size):
        is_reading.set()
        assert self._stop.wait(60)
        reads.append(size)
        return read(self, size)

    def interrupt(*_):
        assert is_reading.wait(60)
        raise KeyboardInterrupt

    monkeypatch.setattr(files, "_RUN_BYTES", 10**6)
    monkeypatch.setattr(files._StoppableFile, "read", waiting)
    monkeypatch.setattr(BatchMatcher, "match", interrupt)
    arguments = ["match", "-s", "rules.jsonl", "--record", "order", "--threads", "2", NAME, "rare.xml"]
    assert CliRunner().invoke(main, arguments).exit_code == codes.INTERRUPTED
    assert len(reads) == 1


@pytest.mark.parametrize("timestamp", ["fileOrder", "/order/@n[. mod 500 != 3] + 1000000000"])
@pytest.mark.parametrize("given", [["--record", "order", "few.xml", "all.xml"], ["few.xml", "in.parquet"]])
def test_joins_take_arrays_and_give_the_output_of_objects(tmp_path, monkeypatch, made, given, timestamp):
    (tmp_path / "all.xml").write_text(f"<orders>{''.join(map(record, range(3000)))}</orders>")
    times = [datetime(2026, 5, 4, 1, n // 60, n % 60, tzinfo=UTC) if n % 3 else None for n in range(3000)]
    pq.write_table(pa.table({"payload": list(map(record, range(3000))), "timestamp": times}), "in.parquet")
    join = "/order[@n->a] FOLLOWED BY{a = b, 1 h} /order[total->b]"
    rules = [*SUBSCRIPTIONS[:3], {"subscription_id": "join", "query": join, "language": "xscl"}]
    (tmp_path / "rules.jsonl").write_text("\n".join(map(json.dumps, rules)))
    (tmp_path / "all.xml").write_text((tmp_path / "all.xml").read_text().replace(".0<", "<"))
    monkeypatch.setattr(files, "_RUN_BYTES", 1_000_000)

    def run():
        result = CliRunner().invoke(main, ["match", "-s", "rules.jsonl", "--json", "--timestamp", timestamp, *given])
        assert result.exit_code == codes.REFUSED, result.stderr
        return result.stdout, result.stderr

    in_arrow = run()
    assert len(made) < 1000
    assert "in.parquet" in given or in_arrow[0].count('"subscription_id": "join"') > 100
    monkeypatch.setattr(file_batches, "_FEW_RECORDS", 3001)
    assert in_arrow == run()


@pytest.mark.parametrize(("pattern", "layout"), [("*", "{}"), ("all", '{{"all": [{}]}}')])
def test_no_record_of_json_becomes_an_object(tmp_path, made, pattern, layout):
    records = (json.dumps({"n": n}) for n in range(20_000))
    (tmp_path / "in.json").write_text(layout.format(("\n" if pattern == "*" else ",\n").join(records)))
    options = ["--limit", "json_documents=true", "--record", pattern, "-f", "n:int=/json/n", "-o", "out.parquet"]
    assert CliRunner().invoke(main, ["match", *options, "in.json"]).exit_code == 0
    rows = pq.read_table("out.parquet")
    assert rows["n"].to_pylist() == list(range(20_000))
    assert (rows["document_id"][-1].as_py(), len(made) < 100) == ("in.json#19999", True)


def test_records_can_have_the_ids_of_convert(tmp_path):
    (tmp_path / "two.xml").write_text("<all><r>1</r><r>2</r></all>")
    options = ["--record", "r", "--record-ids", "offset", "-f", "n=/r", "--json"]
    lines = CliRunner().invoke(main, ["match", *options, "two.xml"]).stdout.splitlines()
    assert [json.loads(line)["document_id"] for line in lines] == ["two.xml@5", "two.xml@13"]


def test_sigterm_leaves_no_unfinished_table(tmp_path):
    command = [sys.executable, "-m", "sardonyx", "match", "-f", "n=/a", "-o", "out/table.parquet", "-"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
        while process.poll() is None and not any(tmp_path.glob("out/.table*")):
            time.sleep(0.05)
        time.sleep(0.05)
        process.terminate()
        assert process.wait() == codes.INTERRUPTED
    assert os.listdir("out") == []
