"""Linked tables: joining them gives the nested table again, whatever the fields are called."""

import json
import pickle
import random
from pathlib import Path

import pyarrow as pa
import pytest

from sardonyx import Broker, Document, _core, read_tables
from sardonyx.errors import SettingsError
from sardonyx.inputs.file_batches import ListBatch
from sardonyx.tables import converter, layouts, writing

LINE = {"price": ("@price", "decimal(9,2)"), "tags": ("tag", "array<string>")}
FIELDS = {
    "number": ("/order/@number", "int"),
    "boxes": {"each": "/order/box", "fields": {"label": "@label", "lines": {"each": "line", "fields": LINE}}},
}
LEVELS = ["documents", "boxes", "lines", "tags"]
KEYS = ["document_id", "boxes_index", "lines_index", "tags_index"]


def orders(count):
    chance = random.Random(1)

    def some(make):
        return "".join(make(chance.randrange(1000)) for _ in range(chance.randrange(4)))

    def line(number):
        return f"<line price='{number}.25'>{some('<tag>t{}</tag>'.format)}</line>"

    def box(number):
        return f"<box label='b{number}'>{some(line)}</box>"

    return "".join(f"<order number='{number}'>{some(box)}</order>" for number in range(count)).encode()


def nest_with_duckdb(paths):
    import duckdb

    rows, element = f"'{paths['tags']}'", "tags"
    for level, members in ((2, "price, tags"), (1, "label, lines"), (0, "")):
        keys = ", ".join(KEYS[: level + 1])
        lists = (
            f"SELECT {keys}, list({element} ORDER BY {KEYS[level + 1]}) AS {LEVELS[level + 1]} FROM {rows} GROUP BY ALL"
        )
        rows = f"(FROM '{paths[LEVELS[level]]}' LEFT JOIN ({lists}) USING ({keys}))"
        element = f"struct_pack({members})"
    with duckdb.connect() as database:
        return pa.table(database.sql(f"FROM {rows} ORDER BY number")).to_pylist()


def nest_with_polars(paths):
    import polars as pl

    rows, element = pl.read_parquet(paths["tags"]), pl.col("tags")
    for level in (2, 1, 0):
        keys = KEYS[: level + 1]
        lists = rows.sort(KEYS[level + 1]).group_by(keys).agg(element.alias(LEVELS[level + 1]))
        rows = pl.read_parquet(paths[LEVELS[level]]).join(lists, keys, "left")
        element = pl.struct(rows.columns[level + 1 :])
    return rows.sort("number").to_dicts()


def nest_with_pandas(paths):
    import pandas as pd

    rows = pd.read_parquet(paths["tags"])
    elements = rows["tags"]
    for level in (2, 1, 0):
        keys, name = KEYS[: level + 1], LEVELS[level + 1]
        lists = rows.assign(**{name: elements}).sort_values(KEYS[level + 1]).groupby(keys)[name].agg(list)
        rows = pd.read_parquet(paths[LEVELS[level]]).join(lists, keys, validate="1:1")
        rows[name] = [value if isinstance(value, list) else None for value in rows[name]]
        elements = rows.drop(columns=keys).to_dict("records")
    return rows.to_dict("records")


@pytest.mark.parametrize("nest", [nest_with_duckdb, nest_with_polars, nest_with_pandas])
def test_joining_the_files_gives_the_nested_table(nest, monkeypatch):
    nested = read_tables(orders(100), FIELDS, record="order")["documents"].to_pylist()
    monkeypatch.setattr(converter, "_BATCH_DOCUMENTS", 37)
    monkeypatch.setattr(layouts, "_ID_BYTES", 400)
    monkeypatch.setattr(writing, "_WAITING_BYTES", 20_000)
    before = _core.parse_count()
    paths = read_tables(orders(100), FIELDS, record="order", linked=True).write("out")
    assert _core.parse_count() - before == len(nested) == 100
    assert nest(paths) == nested


def test_arrays_leave_their_structs():
    phones = {"phones": ("phone", "array<string>")}
    fields = {
        "buyer": {"path": "/o/b", "fields": {"name": "@name", **phones}},
        "seller": {"path": "/o/s", "fields": phones},
    }
    dump = b"<o/><o><b name='Ann'><phone>1</phone></b><s><phone>2</phone></s></o>"
    assert {name: rows.to_pylist() for name, rows in read_tables(dump, fields, record="o", linked=True).items()} == {
        "documents": [
            {"document_id": "-@0", "buyer": None, "seller": False},
            {"document_id": "-@4", "buyer": {"name": "Ann"}, "seller": True},
        ],
        "phones": [{"document_id": "-@4", "phones_index": 0, "phones": "1"}],
        "seller_phones": [{"document_id": "-@4", "seller_phones_index": 0, "phones": "2"}],
        "dead_letters": [],
    }


def test_no_drafted_name_is_refused_or_hides_a_key():
    names = ["documents", "DeadLetters", "document_id", "rescued", "a", "A", "a_index", "_", "名" * 100]
    attributes = "documentId='x' a_index='x' rescued_index='x' path='x'"
    document = ("<r>" + "".join(f"<{name} {attributes}/>" * 2 for name in names) + "</r>").encode()
    tables = read_tables(document, record="/*", linked=True)
    assert len(tables.write("out", format="jsonl")) == len(names) + 3
    assert sum(path.read_text().count('"x"') for path in Path("out").iterdir()) == document.count(b"'x'")
    for schema in tables.schemas.values():
        assert len(set(map(str.lower, schema.names))) == len(schema)
    for array in tables.fields.names[:-1]:
        assert read_tables(document, tables.fields, explode=array)["documents"].num_rows == 2


def test_a_field_cannot_name_a_file_elsewhere_or_replace_the_key():
    assert list(read_tables(b"<a/>", {"../b": ("/a", "array<string>")}, linked=True))[1] == "b"
    with pytest.raises(SettingsError, match="the table lines has a column of this name"):
        read_tables(b"<a/>", {"lines": {"each": "/a", "fields": {"Document_ID": "."}}}, linked=True)


def test_repeated_ids_of_rows_get_a_warning():
    Path("in.jsonl").write_text(2 * (json.dumps({"document_id": "7", "payload": "<a>1</a>"}) + "\n"))
    with pytest.warns(UserWarning, match="several documents have the id '7'"):
        assert read_tables("in.jsonl", linked=True).report.documents == 2


@pytest.mark.parametrize("layout", [{"linked": True}, {"explode": "boxes.lines"}])
def test_a_converter_survives_pickling(layout):
    original = read_tables(b"", FIELDS, **layout)._passes.converter
    batch = ListBatch([Document("good", orders(1)), Document("bad", b"<order>")])
    (first,), (second,) = (step.convert([batch], Broker()) for step in (original, pickle.loads(pickle.dumps(original))))
    tables = dict(first.tables)
    assert tables == dict(second.tables)
    assert tables["dead_letters"]["document_id"].to_pylist() == ["bad"]
