"""Without `payload` and `document_id`, the functions for a user's own job read Kafka's DataFrame as the commands do."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from unittest.mock import Mock, patch

import pytest

pytest.importorskip("pyspark")

from sardonyx import Document, JoinSettings, Subscription
from sardonyx.errors import SettingsError
from sardonyx.inputs.messages import MessageReader
from sardonyx.spark import match_each_batch, publish_each_batch
from sardonyx.spark.publishing.each_batch import PublishEachBatch
from sardonyx.spark.publishing.rows import messages_of
from tests.service.conftest import client_of, make
from tests.support.cases.messages import CASES, TIME, assert_read_alike, case, stored_by
from tests.support.kafka_admin import until

SCHEMA = (
    "key binary, value binary, topic string, partition int, offset long, timestamp timestamp, timestampType int, "
    "headers array<struct<key: string, value: binary>>"
)
SENT = datetime(2026, 5, 4, 7, 59, 59, tzinfo=UTC)
"""One second before `TIME`."""


def records_of(spark, cases):
    rows = [
        (key, body, "shop", 0, offset, SENT, 0, [(name, value.encode()) for name, value in headers.items()] or None)
        for offset, (_, body, headers, key, _) in enumerate(cases)
    ]
    return spark.createDataFrame(spark.sparkContext.parallelize(rows, 1), SCHEMA)


def test_match_each_batch_reads_the_table_of_messages(spark, tmp_path, caplog):
    """A join with the first record, which has only Kafka's time, shows which documents are dated `TIME`."""
    cases = [message for message in CASES if not message.key] + [case("a key is no id", key=b"id-9")]
    records = records_of(spark, [case("mark", encode=lambda _: "<mark>Zürich</mark>".encode()), *cases])
    subscriptions = [
        Subscription("copy", "for $r in /r return $r", "xquery"),
        Subscription("dated", "/mark->a FOLLOWED BY{a = b, 1 s TO 1 s} /r->b", "xscl"),
    ]
    rows, pairs = [], []
    match = match_each_batch(
        lambda: (1, subscriptions), tmp_path, lambda matched, _: rows.extend(matched.collect()),
        write_joined=lambda joined, _: pairs.extend(joined.collect()),
    )  # fmt: skip
    match(records, 0)
    times = {pair.document_id: datetime.fromisoformat(TIME) for pair in pairs}
    documents = [
        Document(row.document_id, notification.result, row.stream, times.get(row.document_id))
        for row in rows
        for notification in row.matches.notifications
    ]
    assert_read_alike("pipeline", documents, [row.matches.error.kind for row in rows if row.matches.error], cases)
    assert list(rows[0].asDict()) == [*records.columns, "document_id", "stream", "matches"]
    assert rows[0].document_id == "shop-0-0"
    assert "dated by Kafka's timestamp, because its header timestamp is 'soon'" in caplog.text


@pytest.mark.parametrize("time_zone", [None, "Europe/Berlin"])
def test_a_local_time_in_a_header_gets_the_zone_or_is_refused(spark, tmp_path, time_zone):
    local = case("local", headers={"timestamp": "2026-05-04T10:00:00"}, encode=lambda _: b"<r>1</r>")
    records = records_of(spark, [case("mark", encode=lambda _: b"<mark>1</mark>"), local])
    subscriptions = [Subscription("dated", "/mark->a FOLLOWED BY{a = b, 1 s} /r->b", "xscl")]
    rows = []
    options = {
        "joins": JoinSettings(time_zone=time_zone),
        "write_joined": lambda joined, _: rows.extend(joined.collect()),
    }
    match = match_each_batch(lambda: (1, subscriptions), tmp_path, lambda *_: None, **options)
    match(records, 0)
    (row,) = rows
    assert row.document_id == "shop-0-1"
    assert row.error is None if time_zone else "Set time_zone" in row.error.message


def test_publish_each_batch_reads_the_table_of_messages(spark, store_database, tmp_path):
    settings = {
        "store": store_database,
        "streams": {"shop": {"sources": [{"pipeline": "job", "obey_stream_header": True}]}},
    }
    (file := tmp_path / "service.yaml").write_text(json.dumps(settings))
    with client_of(service := make(tmp_path, **settings)):
        service.register(Subscription("all", "/r"))
        until(lambda: any(source.pipeline for source in service.sources()), "the grant")
        publish_each_batch(file, "job")(records_of(spark, CASES), 0)
        assert_read_alike("kafka", *stored_by(service))


def test_named_columns_keep_their_id_and_stream_and_get_the_time_of_the_record(spark, caplog):
    records = records_of(spark, [case("a", headers={"document-id": "ignored", "stream": "ignored"}, key=b"ignored")])
    publish = PublishEachBatch(Mock(), Mock(), ("value", "offset", None), 1)
    with patch("sardonyx.spark.publishing.each_batch.Execution"):  # as in a stream
        (rows,) = publish._rows(records).toArrow().to_batches()
        assert publish._rows(records.select("value", "offset", "timestamp")).columns == ["payload", "name"]
    (message,) = messages_of(rows, MessageReader("shop"))
    assert (message.document_id, message.stream, message.timestamp) == ("0", None, SENT)
    assert messages_of(rows, MessageReader("shop", dated_streams={"shop"}))[0].timestamp is None
    assert caplog.text.count("names no timestamp") == 1


def test_mistakes_are_named(spark, tmp_path):
    arguments, records = (lambda: (1, [("all", "/*")]), tmp_path, lambda *_: None), records_of(spark, [])
    with pytest.raises(TypeError, match="document_id is missing"):
        match_each_batch(*arguments, payload="value")
    match = match_each_batch(*arguments)
    with pytest.raises(SettingsError, match=r"lacks partition \(int\)"):
        match.attach(records.drop("partition"))
    with pytest.raises(SettingsError, match="has a column 'stream' already"):
        match(records.withColumnRenamed("key", "stream"), 0)
