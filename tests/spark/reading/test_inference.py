"""`infer_fields`, and `read` without fields."""

import gzip
import pickle
import re
from collections import Counter
from datetime import date
from decimal import Decimal

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import yaml
from lxml import etree

pytest.importorskip("pyspark")
from pyspark.sql import functions as sf

from sardonyx import Fields, read_tables
from sardonyx.errors import SettingsError
from sardonyx.spark import field_reader, infer_fields, read
from sardonyx.spark.sources.frames import map_in_workers
from tests.spark.spark_support import configured, wait_until
from tests.support.business_tables import FORMATS
from tests.support.storage import mount

SCHEMA = """<xs:schema xmlns:xs="http://www.w3.org/2001/XMLSchema">
<xs:element name="order"><xs:complexType><xs:sequence>
<xs:element name="code" type="xs:string"/><xs:element name="due" type="xs:date" minOccurs="0"/>
</xs:sequence></xs:complexType></xs:element></xs:schema>"""


def orders(count):
    """The last third has a note."""
    notes = ["<note>gift</note>" * (n >= count * 2 / 3) for n in range(count)]
    return [f"<order n='{n}'><city> Leeds </city>{note}</order>" for n, note in enumerate(notes)]


def compare(values, specs, node, prefixes):
    """Compare the values of a row with those of lxml, and return the texts that these have covered."""
    covered = Counter()
    for name, given in specs.items():
        value, spec = values[name], {"path": given} if isinstance(given, str) else given
        if "each" in spec:
            for element, child in zip(value or [], node.xpath(spec["each"], namespaces=prefixes), strict=True):
                covered += compare(element, spec["fields"], child, prefixes)
        elif "path" in spec and isinstance(found := node.xpath(spec["path"], namespaces=prefixes), list):
            texts = [(each if isinstance(each, str) else each.text or "").strip() for each in found]
            own = (value or []) if spec.get("type", "").startswith("array") else [value] * (value is not None)
            casts = {bool: "true".__eq__, date: date.fromisoformat}
            assert own == [casts.get(type(each), type(each))(text) for each, text in zip(own, texts, strict=True)], name
            covered.update(filter(None, texts))
    return covered


@pytest.mark.parametrize("kind", ["ubl", "cii"])
def test_a_column_of_real_invoices_becomes_a_typed_table_in_two_lines(spark, tmp_path, kind):
    files = FORMATS[kind].files()
    df = spark.createDataFrame([(n, file.read_text("utf-8")) for n, file in enumerate(files)], "id int, xml string")

    fields = infer_fields(df, "xml", save_fields=tmp_path / "draft.yaml")
    table = df.select("id", field_reader(fields)("xml").alias("x")).select("id", "x.fields.*", "x.error")

    rows = table.orderBy("id").collect()
    assert len(rows) == len(files) > 5
    assert all(each in table.schema.simpleString() for each in ("decimal(", "array<struct<", ":date"))
    draft = yaml.safe_load((tmp_path / "draft.yaml").read_text("utf-8"))
    specs, namespaces = draft["fields"], draft["field_options"]["namespaces"]
    for row, file in zip(rows, files, strict=True):
        tree = etree.parse(file)
        used = {etree.QName(element).namespace for element in tree.iter("*")}
        uris = {prefix: [each] if isinstance(each, str) else each for prefix, each in namespaces.items()}
        prefixes = {prefix: min(each, key=lambda uri: uri not in used) for prefix, each in uris.items()}
        everything = tree.xpath("//text() | //@*[not(contains(local-name(), 'chemaLocation'))]")
        assert compare(row, specs, tree, prefixes) == Counter(filter(None, map(str.strip, everything))), file
        assert (row.error, row.rescued) == (None, None)


def test_the_sample_of_a_column_spans_it_whatever_its_partitions(spark, tmp_path):
    payloads = [gzip.compress(text.encode(), mtime=0) for text in orders(300)]
    df = spark.createDataFrame([(each,) for each in [None, b"<", *payloads, *payloads[:1] * 300]], "payload binary")
    fields = infer_fields(df, samples=20, save_fields=tmp_path / "draft.yaml")
    assert fields.names == ("_n", "city", "note", "rescued")
    assert Fields.read(tmp_path / "draft.yaml").schema == fields.schema
    infer_fields(df.repartition(3), samples=20, save_fields=tmp_path / "draft.yaml")  # the same file, with its examples
    with pytest.raises(SettingsError, match="exists, with other fields"):
        infer_fields(df, samples=20, all_strings=True, save_fields=tmp_path / "draft.yaml")


def test_what_cannot_be_inferred_is_refused(spark):
    with pytest.raises(SettingsError, match=r'restart would change its schema.*save_fields="fields.yaml"'):
        infer_fields(spark.readStream.format("rate").load(), sf.col("value").cast("string"))
    with pytest.raises(SettingsError, match="a column of bigint"):
        infer_fields(spark.range(1), "id")
    with pytest.raises(SettingsError, match="no document could be read"):
        infer_fields(spark.range(1), sf.lit("<a>"))


def test_a_schema_gives_the_types_and_the_absent_fields(spark, tmp_path):
    (xsd := tmp_path / "order.xsd").write_text(SCHEMA)
    (file := tmp_path / "a.xml").write_text("<order><code>12</code></order>")
    rows = read(file, xsd=xsd)
    assert (rows.dtypes[1:3], rows.first()[1:]) == ([("code", "string"), ("due", "date")], ("12", None, None, None))
    assert infer_fields(spark.range(0), sf.lit("<order/>"), xsd=xsd).names == ("code", "due", "rescued")


@pytest.mark.parametrize("way", ["driver", "tasks", "listed by Spark", "Hadoop"])
def test_read_gives_the_table_of_read_tables(spark, tmp_path, monkeypatch, caplog, way):
    (folder := tmp_path / "in").mkdir()
    (folder / "dump.xml").write_text(f"<orders>{''.join(orders(300))}</orders>")
    (folder / "dump.xml.gz").write_bytes(gzip.compress(f"<orders>{''.join(orders(30))}</orders>".encode()))
    path, options = str(folder), {"pathGlobFilter": "*.xml*"} if way == "listed by Spark" else None
    if way == "Hadoop":
        path, options = mount(folder)
    if way != "driver":
        monkeypatch.setattr("sardonyx.spark.drafts.files._DRIVER_BYTES", 0)
    with configured(spark, {"spark.sql.files.maxPartitionBytes": "6k"}):
        rows = read(path, options=options, samples=20).collect()
    found = [row.asDict() | {"document_id": row.document_id.replace(path, str(folder))} for row in rows]
    expected = [row | {"error": None} for row in read_tables(folder)["documents"].to_pylist()]
    assert {row["document_id"]: row for row in found} == {row["document_id"]: row for row in expected}
    assert (len(found), caplog.messages) == (330, [])


def test_a_scan_for_the_hashes_gives_the_same_sample_and_tasks_send_no_other_document(spark, tmp_path, monkeypatch):
    (dump := tmp_path / "dump.xml").write_text(
        f"<all>{''.join(f'<a><only{n}>x</only{n}></a>' for n in range(900))}</all>"
    )
    on_driver = read(dump, record="a", samples=10).columns
    monkeypatch.setattr("sardonyx.spark.drafts.files._DRIVER_BYTES", 0)
    monkeypatch.setattr("sardonyx.spark.drafts.files._ONE_SCAN_BYTES", 0)
    sent = []

    def merge(of_tasks, *arguments):
        sent.extend(len(list(pickle.loads(row[0]).documents())) for row in of_tasks.collect())
        return map_in_workers(of_tasks, *arguments)

    monkeypatch.setattr("sardonyx.spark.drafts.files.map_in_workers", merge)
    with configured(spark, {"spark.sql.files.maxPartitionBytes": "9k"}):
        assert read(dump, record="a", samples=10).columns == on_driver
    assert (len(on_driver), sum(sent), len(sent) > 1) == (13, 10, True)


def test_read_takes_the_options_of_a_draft_for_tables_and_concatenated_files(spark, tmp_path):
    texts = [f"<order><error>{n}</error><line><price>{n}.50</price></line></order>" for n in range(3)]
    (folder := tmp_path / "in").mkdir()
    pq.write_table(pa.table({"body": [texts[0].replace("0.50", "N/A")]}), folder / "a.parquet")
    (folder / "week.xml").write_text("".join(f"<?xml version='1.0'?>{text}" for text in texts[1:]))
    rows = read(folder, payload="body", explode="line", null_values="N/A", save_fields=tmp_path / "draft.yaml")
    values = [(0, None, None, None), (1, Decimal("1.50"), None, None), (2, Decimal("2.50"), None, None)]
    assert sorted(row[1:] for row in rows.collect()) == values
    assert read(folder, tmp_path / "draft.yaml", payload="body", explode="line").collect() == rows.collect()
    strings = read(folder, payload="body", all_strings=True, names="short")
    assert dict(strings.dtypes)["price"] == "string"


def test_the_run_counts_the_values_that_the_sample_lacked(spark, tmp_path, monkeypatch, caplog):
    for n in range(8):
        (tmp_path / f"{n}.xml").write_text(f"<order><only{n}>x</only{n}></order>")
    with configured(spark, {"spark.sql.files.maxPartitionBytes": "9k"}):
        rows = read(tmp_path, samples=1)
    assert rows.rdd.getNumPartitions() > 2

    def counts():
        return [int(found[1]) for each in caplog.messages if (found := re.search(r"(\d+) values are in the col", each))]

    assert sum(len(row.rescued or ()) for row in rows.collect()) == 7
    assert counts() == [7]
    # The tasks of the other rows never report.
    rows.unionAll(rows).select("document_id").unionAll(spark.range(1).selectExpr("string(id)")).collect()
    wait_until(lambda: counts() == [7, 14], 60, "the warning")

    monkeypatch.setattr("sardonyx.spark.reading.is_connect", lambda _: True)
    warnings = read(tmp_path, samples=1).where("error.kind = 'warning'").select("error.message").collect()
    assert sum(int(row.message.split()[0]) for row in warnings) == 7
