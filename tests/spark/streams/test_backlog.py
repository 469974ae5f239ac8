"""A stream that catches up on several Kafka partitions reports no false absence."""

import time
import uuid
from collections import Counter
from unittest.mock import Mock, patch

import pytest
from confluent_kafka import Producer

pytest.importorskip("pyspark")
from sardonyx import JoinSettings, Limits, spark
from sardonyx.joins.progress import InputProgress
from sardonyx.spark.joins.timing import SetTime
from sardonyx.spark.streams.backlog import Backlog
from sardonyx.spark.streams.state_advice import StateAdvice
from tests.support.simulator.runners.cluster import running_with

pytestmark = pytest.mark.timeout(900)

UNSHIPPED = "/order[id->a] NOT FOLLOWED BY{a = b, 30 min} /ship[id->b]"
MINUTE_MS = 60_000
ORDERS, FORGOTTEN = 300, (3, 150, 260)
EXPECTED = Counter(f"<result><order><id>{n}</id></order></result>" for n in FORGOTTEN)
BATCH = 300
"""The topics have exactly three batches, so a full batch does not prove that there is a backlog."""


@pytest.fixture(scope="module")
def running(spark_with_kafka, cluster):
    with running_with(spark_with_kafka, cluster[0]) as started:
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
    source |= {"includeHeaders": "true", "kafka.isolation.level": "read_committed"}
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


def test_a_stream_without_the_columns_of_partitions_waits_and_is_warned_once(options, tmp_path, caplog):
    caplog.set_level("INFO", "sardonyx")
    rows = []
    records = spark.local_session().readStream.format("kafka").options(**options).load()
    each = spark.match_each_batch(
        lambda: (1, records.sparkSession.createDataFrame([("s", UNSHIPPED, "xscl")], ["id", "query", "language"])),
        tmp_path, lambda *_: None, payload="value", document_id="id", timestamp="timestamp",
        write_joined=lambda joined, _: rows.extend(joined.collect()),
    )  # fmt: skip
    documents = records.selectExpr("value", "concat(topic, offset) AS id", "timestamp")
    each.attach(documents).trigger(availableNow=True).start().awaitTermination()
    assert sum("lacks the columns topic and partition" in each for each in caplog.messages) == 1
    assert Counter(row.result for row in rows) == EXPECTED
    assert caplog.text.count("batch 0: a backlog holds the watermarks") == 1


def test_such_a_stream_makes_progress_although_it_never_catches_up():
    backlog, source, found = Backlog(JoinSettings(), Limits()), Mock(), []
    for batch in range(5):
        source.batch_offsets.return_value = {("t", 0): batch}, {("t", 0): batch + 2}
        found.append(backlog._progress_without_partitions(source))
        backlog.note(Mock(), Mock(), (), {1: SetTime(100 + batch, None, 0)})
    assert found == [None, None, None, 100, 101]


@pytest.mark.soak
@pytest.mark.parametrize("joins_on", ["driver", "executors"])
def test_a_job_takes_the_records_as_they_are(options, tmp_path, caplog, joins_on):
    caplog.set_level("INFO", "sardonyx")
    rows, records = [], spark.local_session().readStream.format("kafka").options(**options).load()
    match = spark.match_each_batch(
        lambda: (1, [{"subscription_id": "s", "query": UNSHIPPED, "language": "xscl"}]), tmp_path, lambda *_: None,
        write_joined=lambda joined, _: rows.extend(joined.collect()), joins_on=joins_on,
    )  # fmt: skip
    match.attach(records).trigger(availableNow=True).start().awaitTermination()
    assert Counter(row.result for row in rows) == EXPECTED
    assert caplog.text.count("batch 0: a backlog holds") == 1


@pytest.mark.soak
def test_the_size_of_the_state_is_reported_a_batch_before_the_hold_ends(spark_with_kafka, tmp_path, caplog):
    was_warned, rows = False, []
    match = spark.match_each_batch(
        lambda: (1, [{"subscription_id": "s", "query": UNSHIPPED, "language": "xscl"}]), tmp_path, lambda *_: None,
        payload="xml", document_id="id", timestamp="sent", write_joined=lambda joined, _: rows.extend(joined.collect()),
        joins=JoinSettings(state_bytes=400_000),
    )  # fmt: skip
    xml = "concat('<order><id>', id, '</id>', repeat('x', 10000), '</order>') AS xml"
    with patch.object(Backlog, "progress", return_value=[InputProgress(None, None)]):
        for batch_id in range(4):
            assert not rows
            was_warned = "the join state has grown" in caplog.text
            numbers = spark_with_kafka.range(10 * batch_id, 10 * batch_id + 10, numPartitions=1)
            match(numbers.selectExpr("id", xml, "1700000000 + 3600 * id AS sent"), batch_id)
    assert was_warned
    assert {row.uncertainty for row in rows} == {"unread_input"}


@pytest.mark.parametrize(("joins_on", "loss"), [("driver", "may be late"), ("executors", "state_limit")])
def test_a_state_that_grows_behind_a_backlog_is_reported_before_it_is_full(caplog, joins_on, loss):
    caplog.set_level("INFO", "sardonyx")
    advice = StateAdvice(1000, joins_on)
    for batch_id, size in enumerate([None, 200, 400, 600, 100, 900, 900]):
        advice.before_batch(batch_id, size, is_held=batch_id not in (4, 5), is_limited=True)
    assert [message.partition(":")[0] for message in caplog.messages] == ["batch 0", "batch 2", "batch 6"]
    assert [record.levelname for record in caplog.records] == ["INFO", "WARNING", "WARNING"]
    assert all(loss in message and "state_bytes" in message for message in caplog.messages)
    StateAdvice(1000, joins_on).before_batch(0, None, is_held=False, is_limited=False)
    assert ("does not limit its batches" in caplog.text) == (joins_on == "executors")
