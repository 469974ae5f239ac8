"""The ids of a stream's notifications, for files and Kafka's records, and across an upgrade."""

import json

import pytest

pytest.importorskip("pyspark")
from sardonyx import Broker, read_documents
from sardonyx.notification_ids import notification_id
from sardonyx.spark import PipelineSettings, match_each_batch, read_results, run_pipeline
from sardonyx.spark.streams.checkpoint import RECORD
from tests.spark.spark_support import drop, orders

pytestmark = pytest.mark.spark


def test_a_replayed_batch_of_an_earlier_release_keeps_its_ids_and_the_next_has_those_of_the_library(spark, tmp_path):
    drop(tmp_path, "s.json", json.dumps([{"id": "s", "query": "/order"}]))
    places = {"subscriptions": f"{tmp_path}/s.json", "sink": f"{tmp_path}/out", "checkpoint": f"{tmp_path}/state"}
    settings = {"source": {"path": f"{tmp_path}/in", "stream": "shop"}, **places}
    orders(tmp_path / "in", [1])
    run_pipeline(PipelineSettings(**settings, notification_ids="without_stream"), spark=spark)
    record = tmp_path / "state" / RECORD
    record.write_text(json.dumps(json.loads(record.read_text()) | {"format": 0}))
    for name in ("0", ".0.crc"):
        (tmp_path / "state" / "commits" / name).unlink(missing_ok=True)
    orders(tmp_path / "in", [2])
    run_pipeline(PipelineSettings(**settings), spark=spark)
    (new,) = Broker.open({"s": "/order"}).publish_many(read_documents(tmp_path / "in" / "002.xml", stream="shop"))
    found = {row.document_id: row.notification_id for row in read_results(spark, tmp_path / "out").collect()}
    assert found == {"001.xml": notification_id("001.xml", "s"), "002.xml": new.notification_id}


def test_records_at_one_position_differ_by_their_times_except_in_a_stream_of_an_earlier_release(spark, tmp_path):
    def ids(batch_id):
        rows = []
        each = match_each_batch(lambda: (1, [("s", "/a")]), tmp_path, lambda matched, _: rows.extend(matched.collect()))
        each(records, batch_id)
        return [row.matches.notifications[0].notification_id for row in rows]

    records = spark.range(3, numPartitions=1).selectExpr(
        "binary('<a/>') AS value", "'t' AS topic", "0 AS partition", "7L AS offset",
        "timestamp_millis(id) AS timestamp",
        "if(id = 2, array(struct('document-id' AS key, binary('given') AS value)), NULL) AS headers",
    )  # fmt: skip
    first, second, stated = ids(0)
    assert first != second
    assert stated == notification_id("given", "s")
    record = tmp_path / RECORD
    record.write_text(json.dumps(json.loads(record.read_text()) | {"format": 0}))
    assert ids(0) == ids(1) == [*[notification_id("t-0-7", "s")] * 2, stated]
