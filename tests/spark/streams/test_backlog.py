"""A stream that catches up on several Kafka partitions reports no false absence."""

import time
import uuid
from collections import Counter
from unittest.mock import patch

import pytest
from confluent_kafka import Producer

pytest.importorskip("pyspark")
from sardonyx import spark
from tests.support.simulator.runners import cluster

pytestmark = pytest.mark.timeout(900)

UNSHIPPED = "/order[id->a] NOT FOLLOWED BY{a = b, 30 min} /ship[id->b]"
MINUTE_MS = 60_000
ORDERS, FORGOTTEN = 300, (3, 150, 260)
EXPECTED = Counter(f"<result><order><id>{n}</id></order></result>" for n in FORGOTTEN)
BATCH = 300
"""The topics have exactly three batches, so a full batch does not prove that there is a backlog."""


@pytest.fixture(scope="module")
def running(spark_with_kafka):
    with cluster.running_with(spark_with_kafka) as started:
        yield started


@pytest.fixture(scope="module")
def options(running):
    """Two topics in perfect order. One begins with a burst, so equal shares of their offsets are not equal times."""
    orders, ships = (f"{name}-{uuid.uuid4().hex}" for name in ("orders", "ships"))
    running.admin.create(orders, ships)
    producer, start = Producer({"bootstrap.servers": running.servers}), int(time.time() * 1000) - 400 * MINUTE_MS
    for _ in range(ORDERS + len(FORGOTTEN)):
        producer.produce(ships, "<stock/>", partition=0, timestamp=start)
    for n in range(ORDERS):
        producer.produce(orders, f"<order><id>{n}</id></order>", partition=0, timestamp=start + n * MINUTE_MS)
        if n not in FORGOTTEN:
            producer.produce(ships, f"<ship><id>{n}</id></ship>", partition=0, timestamp=start + (n + 1) * MINUTE_MS)
    assert producer.flush(60) == 0
    source = {"kafka.bootstrap.servers": running.servers, "subscribe": f"{orders},{ships}"}
    return source | {"startingOffsets": "earliest", "maxOffsetsPerTrigger": str(BATCH)}


def run_pipeline(folder, options, joins_on):
    (subscriptions := folder / "subscriptions.yaml").write_text(f"- {{id: s, language: xscl, query: '{UNSHIPPED}'}}")
    places = {"subscriptions": str(subscriptions), "sink": str(folder / "results"), "checkpoint": str(folder / "state")}
    source, reports = {"format": "kafka", "options": options}, []
    spark.run_pipeline(spark.PipelineSettings(source=source, joins_on=joins_on, **places), reports.append)
    rows = spark.read_results(spark.local_session(), folder / "results").collect()
    return len(reports), Counter(row.error.kind if row.error else row.result for row in rows)


@pytest.mark.parametrize("joins_on", ["driver", "executors"])
def test_a_pipeline_waits_for_the_slowest_partition(options, tmp_path, joins_on):
    assert run_pipeline(tmp_path, options, joins_on) == (3, EXPECTED)


def test_a_batch_that_is_replayed_after_a_restart_waits_too(options, tmp_path):
    """The first batch fails when Spark has logged its offsets, and before the joins have logged anything."""
    crashing = patch("sardonyx.spark.streams.backlog.Backlog.progress", side_effect=OSError("crash"))
    with crashing, pytest.raises(Exception, match="crash"):
        run_pipeline(tmp_path, options, "driver")
    assert run_pipeline(tmp_path, options, "driver") == (3, EXPECTED)


def test_a_stream_without_the_columns_of_partitions_is_warned_once(options, tmp_path, caplog):
    records = spark.local_session().readStream.format("kafka").options(**options).load()
    each = spark.match_each_batch(
        lambda: (1, records.sparkSession.createDataFrame([("s", UNSHIPPED, "xscl")], ["id", "query", "language"])),
        tmp_path, lambda *_: None, payload="value", document_id="id", timestamp="timestamp",
        write_joined=lambda *_: None,
    )  # fmt: skip
    documents = records.selectExpr("value", "concat(topic, offset) AS id", "timestamp")
    each.attach(documents).trigger(availableNow=True).start().awaitTermination()
    assert sum("lacks the columns topic and partition" in each for each in caplog.messages) == 1
