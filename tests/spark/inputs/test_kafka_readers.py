"""A pipeline reads a topic from its beginning, and a reader of the user's must state its options."""

from __future__ import annotations

import json
import uuid
from unittest.mock import Mock

import pytest

pytest.importorskip("pyspark")
from sardonyx import Subscription
from sardonyx.errors import SettingsError
from sardonyx.spark import PipelineSettings, match_each_batch, publish_each_batch, read_results, run_pipeline
from sardonyx.spark.settings import SourceSettings
from sardonyx.spark.sources.options import source_files
from sardonyx.spark.sources.skipped.reader_options import check_kafka_readers, check_readers
from tests.service.conftest import client_of, make
from tests.support.kafka_admin import until
from tests.support.kafka_transactions import Transactions
from tests.support.simulator.runners.cluster import running_with

pytestmark = pytest.mark.timeout(900)


@pytest.fixture(scope="module")
def running(spark_with_kafka, cluster):
    with running_with(spark_with_kafka, cluster[0]) as started:
        yield started


@pytest.fixture
def options(running, tmp_path):
    """A topic with an aborted record, and a committed record whose id is in a header."""
    (tmp_path / "s.txt").write_text("/*\n")
    running.admin.create(topic := uuid.uuid4().hex)
    transactions = Transactions(running.admin, topic)
    for name in ("aborted", "committed"):
        transactions.begin("<order/>", headers={"document-id": name})
        transactions.end(commits=name == "committed")
    return {"kafka.bootstrap.servers": running.servers, "subscribe": topic}


def test_a_new_pipeline_starts_at_the_beginning_and_a_checkpoint_keeps_its_offsets(spark, running, options, tmp_path):
    def run(name, **start):
        places = {"sink": f"{tmp_path}/{name}/out", "checkpoint": f"{tmp_path}/{name}/state"}
        source = {"format": "kafka", "options": options | start}
        run_pipeline(PipelineSettings(source=source, subscriptions=f"{tmp_path}/s.txt", **places), spark=spark)
        return [row.document_id for row in read_results(spark, places["sink"]).collect()]

    assert run("new") == ["committed"]
    assert run("existing", startingOffsets="latest") == []
    running.admin.send(options["subscribe"], [(None, "<order/>")])
    assert run("existing") == [f"{options['subscribe']}-0-4"]


def test_a_reader_of_the_user_is_refused_until_it_states_its_options(spark, options, tmp_path):
    found = []
    each = match_each_batch(tmp_path / "s.txt", tmp_path / "state", lambda rows, _: found.extend(rows.collect()))
    reader = spark.readStream.format("kafka").options(**options, startingOffsets="earliest")
    with pytest.raises(SettingsError, match=r"kafka\.isolation\.level=.* includeHeaders="):
        each.attach(reader.load())
    records = reader.options(**{"includeHeaders": True, "kafka.isolation.level": "read_committed"}).load()
    each.attach(records).trigger(availableNow=True).start().awaitTermination()
    assert [row.document_id for row in found] == ["committed"]


def test_a_re_created_topic_repeats_no_notification_id(spark, running, store_database, tmp_path):
    """Equal records get one offset in both topics. A second reading of the new topic repeats its ids."""
    (tmp_path / "s.txt").write_text("/*\n")
    running.admin.create(topic := uuid.uuid4().hex)
    options = {"kafka.bootstrap.servers": running.servers, "subscribe": topic, "startingOffsets": "earliest"}
    options |= {"includeHeaders": "true", "kafka.isolation.level": "read_committed"}
    settings = {"store": store_database, "streams": {"shop": {"sources": [{"pipeline": "job"}]}}}
    (file := tmp_path / "service.yaml").write_text(json.dumps(settings))

    def read(name):
        places = {"subscriptions": f"{tmp_path}/s.txt", "sink": f"{tmp_path}/{name}/out"}
        run_pipeline(PipelineSettings(source={"format": "kafka", "options": options}, **places), spark=spark)
        writer = spark.readStream.format("kafka").options(**options).load().writeStream.trigger(availableNow=True)
        writer.option("checkpointLocation", f"{tmp_path}/{name}/state")
        writer.foreachBatch(publish_each_batch(file, "job")).start().awaitTermination()
        (row,) = read_results(spark, places["sink"]).collect()
        assert row.document_id == f"{topic}-0-0"
        return row.notification_id, len(service.notifications())

    with client_of(service := make(tmp_path, **settings)):
        service.register(Subscription("all", "/order"))
        until(lambda: any(source.pipeline for source in service.sources()), "the grant")
        running.admin.send(topic, [(None, "<order/>")])
        first_id, first_count = read("first")
        running.admin.recreate(topic)
        running.admin.send(topic, [(None, "<order/>")])
        second_id, second_count = read("second")
        assert first_id != second_id
        assert (first_count, second_count) == (1, 2)
        assert read("again") == (second_id, 2)


def test_missing_headers_are_refused_where_the_options_are_hidden(monkeypatch):
    monkeypatch.setattr("sardonyx.spark.sources.skipped.reader_options.is_connect", lambda _: True)
    with pytest.raises(SettingsError, match=r"includeHeaders=.* start the stream with EachBatch\.attach"):
        check_readers(Mock(isStreaming=False, columns=["value"]), reads_headers=True)
    assert not check_readers(Mock(isStreaming=False, columns=["value", "headers"]), reads_headers=True)


@pytest.mark.parametrize("start", ["STARTINGOFFSETS", "startingTimestamp", "startingOffsetsByTimestamp"])
def test_a_stated_start_is_the_only_one(start):
    files = source_files(Mock(), SourceSettings(format="kafka", options={start: "0"}))
    assert [name for name in files.options if name.lower().startswith("starting")] == [start]


def test_each_kafka_source_needs_its_own_options():
    stated = {"kafka.bootstrap.servers": "a", "Kafka.Isolation.Level": "read_uncommitted"}
    check_kafka_readers([stated, {"rowsPerSecond": "1"}], lacks_headers=False)
    check_kafka_readers([stated | {"includeHeaders": "False"}], lacks_headers=True)
    with pytest.raises(SettingsError, match="aborted Kafka transactions"):
        check_kafka_readers([stated, {"kafka.bootstrap.servers": "b"}], lacks_headers=False)
    with pytest.raises(SettingsError, match="keep that column"):
        check_kafka_readers([stated | {"includeHeaders": "true"}], lacks_headers=True)
