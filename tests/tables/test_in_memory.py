"""`read_tables` takes the documents that `match_batch` takes, and a table's column of documents can be named."""

import io
import json
import tracemalloc
from decimal import Decimal
from pathlib import Path
from xml.etree import ElementTree

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from click.testing import CliRunner

from sardonyx import Broker, Document, Limits, read_documents, read_tables
from sardonyx.cli import main
from sardonyx.errors import SettingsError
from sardonyx.tables import in_memory

TEXTS = ["<order><total>2</total></order>", "<order><total>3.50</total><note>Köln</note></order>"]
ROWS = [{"note": None, "total": Decimal(2)}, {"note": "Köln", "total": Decimal("3.5")}]
POSITIONS, IDS = ["0", "1"], ["a", "b"]


def pandas():
    return pytest.importorskip("pandas")


def polars():
    return pytest.importorskip("polars")


SOURCES = {
    "texts": (lambda: TEXTS, POSITIONS),
    "bytes": (lambda: tuple(text.encode() for text in TEXTS), POSITIONS),
    "an iterator": (lambda: iter(TEXTS), POSITIONS),
    "documents": (lambda: map(Document, IDS, TEXTS, strict=True), IDS),
    "elements": (lambda: map(ElementTree.fromstring, TEXTS), POSITIONS),
    "open files": (lambda: [io.BytesIO(text.encode()) for text in TEXTS], POSITIONS),
    "an array": (lambda: pa.array(TEXTS), POSITIONS),
    "chunks": (lambda: pa.chunked_array([TEXTS[:1], [], TEXTS[1:]], pa.string()).dictionary_encode(), POSITIONS),
    "a table": (lambda: pa.table({"payload": TEXTS, "document_id": ["a", None]}), ["a", "1"]),
    "a stream": (lambda: pa.table({"payload": TEXTS}).to_reader(), POSITIONS),
    "a dict": (lambda: {"payload": TEXTS, "document_id": IDS}, IDS),
    "a column of pandas": (lambda: pandas().Series(TEXTS), POSITIONS),
    "a frame of pandas": (lambda: pandas().DataFrame({"payload": TEXTS, "document_id": IDS, "read": [{}, 1]}), IDS),
    "a column of Polars": (lambda: polars().Series(TEXTS), POSITIONS),
    "a frame of Polars": (lambda: polars().DataFrame({"payload": TEXTS}), POSITIONS),
}


def rows_of(tables):
    return tables["documents"].select(["note", "total"]).to_pylist()


@pytest.mark.parametrize("kind", SOURCES)
def test_documents_in_memory_get_a_second_pass(kind):
    source, ids = SOURCES[kind]
    assert Broker.open({"all": "/order"}).match_batch(source()).ids() == [["all"], ["all"]]
    tables = read_tables(source(), samples=1)
    assert (rows_of(tables), tables.report.rescued_values) == (ROWS, 0)
    assert tables["documents"]["document_id"].to_pylist() == ids


def test_a_long_iterator_is_not_held_in_memory(monkeypatch):
    monkeypatch.setattr(in_memory, "_HELD_BYTES", 100_000)
    fields = {"n": ("/r/n", "int")}
    read_tables(iter(TEXTS), fields)  # the imports take memory too
    tracemalloc.start()
    try:
        tables = read_tables((f"<r><n>{number}</n>{'x' * 50_000}</r>" for number in range(200)), fields)
        peak_bytes = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak_bytes < 2_000_000
    assert [tables.stream().read_all()["n"].to_pylist() for _ in range(2)] == [list(range(200))] * 2


def test_a_long_column_is_read_in_order():
    texts = [f"<r><n>{number}</n><pad>{'x' * 1000}</pad></r>" for number in range(5000)] + ["<r><late>1</late></r>"]
    table = read_tables(pa.array(texts))["documents"]
    assert table["document_id"].to_pylist() == list(map(str, range(5001)))
    assert (table["n"].to_pylist(), table["late"][-1].as_py()) == ([*range(5000), None], 1)


@pytest.mark.parametrize("form", [list, iter, pa.array, lambda texts: pandas().Series(texts)])
def test_an_unreadable_document_is_a_dead_letter(form):
    with pytest.warns(UserWarning, match="dead letter"):
        tables = dict(read_tables(form(["no XML", None, "<order>", *TEXTS])))
    assert (rows_of(tables), tables["dead_letters"]["document_id"].to_pylist()) == (ROWS, ["0", "1", "2"])


def test_paths_in_a_column_or_an_iterator_stay_paths():
    Path("in").mkdir()
    for number, text in enumerate(TEXTS):
        Path(f"in/{number}.xml").write_text(text)
    for source in (Path().glob("i*"), pandas().Series(["in/0.xml", "in/1.xml"]), ["[i]n/*"], read_documents("in")):
        assert rows_of(read_tables(source)) == ROWS


def test_a_record_splits_each_document():
    declared = f"<?xml version='1.0' encoding='ISO-8859-1'?><all>{''.join(TEXTS)}</all>"
    assert rows_of(read_tables({"payload": [declared]}, record="order")) == ROWS


def test_json_documents():
    table = read_tables([{"n": 1}, '{"n": 2}'], limits=Limits(json_documents=True))["documents"]
    assert table["n"].to_pylist() == [1, 2]


def test_a_repeated_id_in_linked_tables_is_named():
    with pytest.warns(UserWarning, match="several documents have the id '7'"):
        dict(read_tables({"payload": TEXTS, "document_id": [7, 7]}, linked=True))


@pytest.mark.parametrize("form", [dict, pa.table, lambda columns: pa.table(columns).to_reader()])
def test_the_column_can_be_named(form):
    assert rows_of(read_tables(form({"body": TEXTS, "payload": [1, 2]}), payload="body")) == ROWS
    with pytest.raises(SettingsError, match="no column 'xml', only body, payload; name"):
        read_tables(form({"body": TEXTS, "payload": [1, 2]}), payload="xml")


@pytest.mark.parametrize("file", ["in.parquet", "in.jsonl"])
def test_the_commands_name_the_column(file):
    pq.write_table(pa.table({"body": TEXTS}), "in.parquet")
    Path("in.jsonl").write_text("".join(json.dumps({"body": text}) + "\n" for text in TEXTS))
    assert CliRunner().invoke(main, ["convert", file, "--payload", "body", "-o", "out.parquet"]).exit_code == 0
    assert pq.read_table("out.parquet", columns=["note", "total"]).to_pylist() == ROWS
    assert "/order/note" in CliRunner().invoke(main, ["fields", file, "--payload", "body"]).stdout
    assert "--payload" in CliRunner().invoke(main, ["convert", file, "-o", "other.parquet"]).stderr
