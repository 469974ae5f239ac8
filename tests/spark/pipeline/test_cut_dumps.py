"""Joins and SQL expressions need the records in the JVM. They get the same records from cut dumps and envelopes."""

from __future__ import annotations

import json

import pytest

pytest.importorskip("pyspark")
from sardonyx.spark import PipelineSettings, read_results, run_pipeline
from tests.spark.pipeline.invoices import dump
from tests.spark.spark_support import configured, drop, source_documents
from tests.support.formats import alert, edxl
from tests.support.storage import mount

SMALL_TASKS = {"spark.sql.files.maxPartitionBytes": "3k"}


def test_expressions_see_the_same_records_in_a_cut_dump(spark, tmp_path):
    drop(tmp_path, "a b.xml", dump(300)[:-20])
    drop(tmp_path, "other.xml", "<invoice/>")
    source = {"record": "invoice", "record_ids": "offset", "stream_column": "concat(right(path, 7), record)"}
    lake, options = mount(tmp_path)
    with configured(spark, SMALL_TASKS):
        cut, whole = (
            source_documents(spark, PipelineSettings(source=source | place, subscriptions="s.txt"))
            for place in ({"path": str(tmp_path)}, {"path": lake, "options": options})
        )
    rows = cut.selectExpr("struct(*) AS document", "spark_partition_id() AS task").collect()
    assert len({row.task for row in rows if row.document.document_id.startswith("a b.xml@")}) > 1
    assert sorted(row.document for row in rows) == sorted(whole.collect())


@pytest.mark.soak
@pytest.mark.parametrize("is_stream", [False, True])
def test_a_join_finds_partners_in_other_ranges_and_in_envelopes(spark, tmp_path, is_stream):
    envelopes = "".join(edxl(alert(f"n{number}"), alert(f"n{39 - number}")) for number in range(40))
    drop(tmp_path / "in", "a.xml", f"<all>{envelopes}</all>")
    query = "/cap:alert[cap:identifier->a] JOIN{a = b, INF} /cap:alert[cap:identifier->b]"
    drop(tmp_path, "s.jsonl", json.dumps({"subscription_id": "twice", "query": query, "language": "xscl"}))
    source = {"path": f"{tmp_path}/in", "record": "/all/*", "record_ids": "offset", "profile": "cap"}
    source["timestamp"] = "modificationTime"
    places = {"subscriptions": f"{tmp_path}/s.jsonl", "sink": f"{tmp_path}/out"}
    settings = PipelineSettings(source=source, **places, checkpoint=f"{tmp_path}/state" if is_stream else None)
    with configured(spark, SMALL_TASKS):
        run_pipeline(settings, spark=spark)
    rows = read_results(spark, tmp_path / "out").collect()
    assert [row.error for row in rows] == [None] * 80
    assert len({tuple(row.document_ids) for row in rows}) == 80
