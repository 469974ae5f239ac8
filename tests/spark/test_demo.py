"""`sardonyx demo` shows what the pipeline and the broker say of its data."""

from __future__ import annotations

import re
from importlib.resources import as_file, files

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import yaml

pytest.importorskip("pyspark")
from click.testing import CliRunner
from lxml import etree

from sardonyx import Broker, BrokerSettings, Document, _core
from sardonyx.broker import open_broker
from sardonyx.cli import main
from sardonyx.settings import JoinSettings
from sardonyx.spark import dead_letter_rows, notification_rows
from sardonyx.spark.demo import has_results
from sardonyx.workloads import marketplace

REPORTS = {"raised-flags", "signals", "sky-report"}
MADE = REPORTS | {"located"}


def test_the_marketplace_fits_two_screens_and_is_true(spark):
    done = CliRunner().invoke(main, ["demo"])
    assert done.exit_code == 0, done.output
    lines = done.output.splitlines()
    assert len(lines) <= 48
    assert max(map(len, lines)) <= 100

    broker = Broker()
    broker.register_many(entry.subscription for entry in marketplace.subscriptions(100_000))
    assert len(broker) == 100_000
    days = [list(marketplace.documents(day, 800)) for day in range(5)]
    monday = [row for row in broker.publish_many(days[0], together=True) if row.due is None]
    assert f"{len(days[0]):,} documents -> {len(monday):,} notifications" in done.output
    names = {document.document_id for documents in days for document in documents}
    unshipped = {name for name in names if name.replace("order", "shipment") not in names}
    assert f" {len(unshipped)} orders were not shipped" in done.output

    order = etree.fromstring(re.search(r"<order .*</order>", done.output, re.DOTALL)[0])
    assert f"order-{order.get('id')}" in unshipped
    assert order.xpath(re.search(r"A match: .*\n(.*)", done.output)[1])
    assert f'<label to="{order.get("city")}" pieces="{order.xpath("sum(item/@count)"):.0f}"/>' in done.output


def test_the_demonstration_shows_matches_results_and_dead_letters(spark, tmp_path):
    kept = tmp_path / "kept"
    done = CliRunner().invoke(main, ["demo", "--keep", str(kept)], env={"COLUMNS": "200"})
    assert done.exit_code == 0, done.output
    sections = re.findall(r"^(\d)\. ", done.output, re.MULTILINE)
    assert sections == list("123456")

    with as_file(files("sardonyx") / "demo") as data:
        assert has_results(data, kept)
        settings = BrokerSettings(joins=JoinSettings(timestamps={"alerts": "/*/Who/Date"}))
        broker, report = open_broker(data / "subscriptions.yaml", settings)
        documents = [Document(path.name, path.read_bytes(), "alerts") for path in (data / "alerts").iterdir()]
    assert (len(documents), len(broker), len(report.refused)) == (100, 37, 1)
    said = main.commands["demo"].help
    assert said is not None
    assert "100 astronomical alerts against 38 subscriptions" in said
    published = broker.publish_many(documents, together=True)
    expected = {(item.document_id, item.subscription_id, item.result) for item in published}
    matched = spark.read.parquet(str(kept / "matched"))
    rows = notification_rows(matched).withColumnRenamed("alert", "document_id").drop("content").collect()
    rows += spark.read.parquet(str(kept / "joined")).collect()
    assert {(row.document_id, row.subscription_id, row.result) for row in rows} == expected
    assert len(rows) == len(expected)
    assert {row.subscription_id for row in rows if row.result is not None} == MADE
    assert [row.kind for row in dead_letter_rows(matched).collect()] == ["not_well_formed"]
    letters = done.output.split("\n4. ")[1].split("\n5. ")[0]
    assert re.findall(r"not_well_formed|query_syntax", letters) == ["query_syntax", "not_well_formed"]

    results = done.output.split("\n3. ")[1].split("\n4. ")[0]
    shown = "".join(line.split("│")[2].strip() for line in results.splitlines() if line.startswith("│"))
    for name in MADE:
        texts = [result for _, who, result in expected if who == name and len(result) <= 300]
        longest = [text for text in texts if len(text) == max(map(len, texts))]
        assert any(text.replace(" ", "") in shown.replace(" ", "") for text in longest)


@pytest.mark.parametrize("name", sorted(REPORTS))
def test_results_are_those_of_the_exact_evaluator(name):
    with as_file(files("sardonyx") / "demo") as data:
        content = yaml.safe_load((data / "subscriptions.yaml").read_text(encoding="utf-8"))
        broker, _ = open_broker(data / "subscriptions.yaml")
        documents = [path.read_bytes() for path in (data / "alerts").iterdir() if "truncated" not in path.name]
    query = next(item["query"] for item in content["subscriptions"] if item["subscription_id"] == name)
    made = [
        (row[name], _core.evaluate_xquery(query, payload, content["namespaces"]))
        for payload, row in zip(documents, broker.match_batch(documents).results(), strict=True)
        if name in row
    ]
    assert len(made) >= 15
    assert all(result == exact for result, exact in made)


@pytest.mark.parametrize("name", ["matched/notes.txt", "matched/part-0.parquet", "joined/part-0.parquet", "joined"])
def test_the_demo_replaces_only_its_own_results(tmp_path, name):
    (tmp_path / name).parent.mkdir(exist_ok=True)
    table = pa.table({"document_id": ["invoice-7"]})
    pq.write_table(table, tmp_path / name)
    done = CliRunner().invoke(main, ["demo", "--keep", str(tmp_path)])
    assert done.exit_code != 0
    assert "is not the result of a demo" in done.output
    assert pq.read_table(tmp_path / name) == table
