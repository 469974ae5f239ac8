"""The records behind another producer's open transaction are a backlog of a stream with `read_committed`."""

import time
import uuid
from datetime import UTC, datetime
from unittest.mock import Mock

import pytest

pytest.importorskip("pyspark")
from sardonyx import JoinSettings, spark
from sardonyx.spark.publishing.each_batch import PublishEachBatch
from sardonyx.spark.sites.sources import may_hide_documents
from tests.spark.spark_support import configured
from tests.support.kafka_admin import until
from tests.support.kafka_transactions import Transactions
from tests.support.simulator.runners.cluster import running_with

pytestmark = pytest.mark.timeout(900)

UNANSWERED = "/request[@id->a] NOT FOLLOWED BY{a = b, 2 s} /reply[@to->b]"


@pytest.fixture(scope="module")
def running(spark_with_kafka, cluster):
    with running_with(spark_with_kafka, cluster[0]) as started:
        yield started


class Topic:
    """Two partitions, with transactions on the first."""

    def __init__(self, running):
        self._admin, self._name = running.admin, uuid.uuid4().hex
        self._admin.create(self._name, partitions=2)
        self.transactions = Transactions(self._admin, self._name)
        self.options = {"kafka.bootstrap.servers": running.servers, "subscribe": self._name, "includeHeaders": "true"}
        self.options["startingOffsets"] = "earliest"

    def send(self, payload, second=0, partition=0):
        self._admin.send(self._name, [(None, payload)], partition=partition, timestamp=(1_746_000_000 + second) * 1000)

    def records(self, level="read_committed"):
        reader = spark.local_session().readStream.format("kafka").options(**self.options)
        return reader.option("kafka.isolation.level", level).load()


def follow_one_run(records, checkpoint, on_batch=lambda *_: None):
    """The times that `follow` reports of a run with `availableNow`."""
    each = PublishEachBatch(Mock(), run := Mock(), (), 1)
    writer = records.writeStream.foreachBatch(on_batch).option("checkpointLocation", str(checkpoint))
    each.follow(writer.trigger(availableNow=True).start())
    return [call.kwargs["completed_until"] for call in run.report.mock_calls if "completed_until" in call.kwargs]


@pytest.mark.parametrize("fetches_with_consumer", ["false", pytest.param("true", marks=pytest.mark.soak)])
def test_a_later_run_reports_the_moment_whose_hidden_records_it_has_read(running, tmp_path, fetches_with_consumer):
    setting = {"spark.sql.streaming.kafka.useDeprecatedOffsetFetching": fetches_with_consumer}
    (topic := Topic(running)).send("<request/>")
    topic.transactions.begin()
    with configured(spark.local_session(), setting):
        assert follow_one_run(topic.records("read_uncommitted"), tmp_path / "uncommitted")
        before = datetime.now(UTC)
        assert follow_one_run(topic.records(), tmp_path / "committed") == []
        between = datetime.now(UTC)
        topic.transactions.begin()
        topic.transactions.end(commits=False)
        (completed_until,) = follow_one_run(topic.records(), tmp_path / "committed")
    assert before <= completed_until <= between


@pytest.mark.parametrize("is_transaction", [False, True])
def test_records_that_appear_during_a_batch_hold_only_if_a_transaction_hid_them(running, tmp_path, is_transaction):
    def on_batch(batch, _):
        topic.transactions.end() if is_transaction else topic.send("<reply/>")
        seen_by_site.append(may_hide_documents(batch.sparkSession))

    topic, seen_by_site = Topic(running), []
    topic.send("<request/>")
    if is_transaction:
        topic.transactions.begin()
    reported = follow_one_run(topic.records(), tmp_path, on_batch)
    assert (seen_by_site, reported == []) == ([is_transaction], is_transaction)


def subscriptions_in(folder):
    (file := folder / "subscriptions.yaml").write_text(f"- {{id: s, language: xscl, query: '{UNANSWERED}'}}")
    return str(file)


@pytest.mark.parametrize("joins_on", ["driver", pytest.param("executors", marks=pytest.mark.soak)])
def test_a_pipeline_waits_for_a_transaction_but_not_for_the_next_one(running, tmp_path, joins_on):
    topic, sink = Topic(running), str(tmp_path / "results")
    settings = spark.PipelineSettings(
        source={"format": "kafka", "options": topic.options}, subscriptions=subscriptions_in(tmp_path), sink=sink,
        checkpoint=str(tmp_path / "state"), joins_on=joins_on,
    )  # fmt: skip
    for number, second in enumerate((0, 0, 120)):
        topic.send(f'<request id="{number}"/>', second, partition=1)
    topic.transactions.begin()
    topic.send('<reply to="0"/>', 1)
    spark.run_pipeline(settings)
    topic.transactions.begin()
    topic.transactions.end(commits=False)
    spark.run_pipeline(settings)
    rows = spark.read_results(spark.local_session(), sink).collect()
    assert [row.error or row.result for row in rows] == ['<result><request id="1"/></result>']


@pytest.mark.soak
@pytest.mark.parametrize("joins_on", ["driver", "executors"])
def test_the_clock_of_a_job_waits_for_a_transaction_but_not_for_aborted_ones(running, tmp_path, joins_on):
    def has_fired_after_next_transaction():
        topic.transactions.begin()
        topic.transactions.end(commits=False)
        time.sleep(3)
        return bool(results)

    topic, results = Topic(running), []
    for number in range(2):
        topic.send(f'<request id="{number}"/>')
    topic.transactions.begin()
    topic.send('<reply to="0"/>', 1)
    each = spark.match_each_batch(
        subscriptions_in(tmp_path), tmp_path / "state", lambda *_: None, payload="value", document_id="id",
        timestamp="timestamp", joins=JoinSettings(lateness=0, grace="1 s"), joins_on=joins_on,
        write_joined=lambda joined, _: results.extend(row.result for row in joined.collect()),
    )  # fmt: skip
    documents = topic.records().selectExpr("value", "string(offset) AS id", "timestamp")
    query = each.attach(documents).trigger(processingTime="1 second").start()
    try:
        until(lambda: sum("addBatch" in batch["durationMs"] for batch in query.recentProgress) >= 3, "two ticks")
        assert results == []
        until(has_fired_after_next_transaction, "the absence")
    finally:
        query.stop()
    assert results == ['<result><request id="1"/></result>']
