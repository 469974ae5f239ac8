"""Each way in which `read` uses Spark. The rules of listing and reading are tested without a JVM."""

from __future__ import annotations

import os
import time
from functools import partial

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

pytest.importorskip("pyspark")
from pyspark.errors import StreamingQueryException

from sardonyx import Fields, Subscription, read_tables
from sardonyx.errors import SettingsError
from sardonyx.spark import field_reader, read
from tests.spark.reading.orders import FIELDS, SUBSCRIPTIONS, counted, expected, write_dump, write_inbox
from tests.spark.spark_support import configured, drop, wait_until
from tests.support.storage import mount


def test_a_relative_path_with_a_dump_in_several_tasks(spark, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_dump(tmp_path / "a.xml", 1000)
    arguments = {"record": "order", "explode": "lines", "subscriptions": SUBSCRIPTIONS}
    with configured(spark, {"spark.sql.files.maxPartitionBytes": "3k"}):
        rows = read("*.xml", FIELDS, **arguments)
    assert rows.rdd.getNumPartitions() > 2
    assert counted(rows.collect()) == expected("*.xml", **arguments)
    (tmp_path / "empty").mkdir()
    assert read("empty", FIELDS).collect() == []


@pytest.mark.parametrize("options", [None, {"pathGlobFilter": "*.xml"}])
def test_the_current_time_is_that_of_the_call(spark, tmp_path, options):
    (tmp_path / "a.xml").write_text("<a/>")
    before = time.time_ns() // 10**6
    rows = read(tmp_path, Fields({"now": ("current-dateTime()", "timestamp")}, language="xpath3"), options=options)
    after = time.time_ns() // 10**6
    assert before <= rows.selectExpr("unix_millis(now)").collect()[0][0] <= after


@pytest.mark.parametrize("options", [None, {"pathGlobFilter": "*.xml"}])
def test_a_join_broadcasts_the_smaller_side(spark, tmp_path, options):
    with open(tmp_path / "dump.xml", "wb") as file:
        file.truncate(size := 400_000_000)  # it is never read
    rows = read(tmp_path, {"id": ("/order/@n", "long")}, options=options)
    try:
        for use in (lambda: rows, rows.cache):
            assert (
                size / 2
                < int(str(use().select("*")._jdf.queryExecution().optimizedPlan().stats().sizeInBytes()))
                < 8 * size
            )
            joined = rows.select("id").join(spark.range(1000), "id")
            assert "BuildRight" in joined._jdf.queryExecution().sparkPlan().toString()
    finally:
        rows.unpersist()


@pytest.mark.parametrize("options", [None, {"pathGlobFilter": "*"}])
@pytest.mark.parametrize(
    ("name", "subscriptions", "is_broadcast"),
    [("a.xml", None, True), ("a.xml.gz", None, False), ("a.xml", SUBSCRIPTIONS, False)],
)
def test_a_small_file_with_a_large_result_is_not_broadcast(spark, tmp_path, options, name, subscriptions, is_broadcast):
    (tmp_path / name).write_bytes(bytes(2_000_000))  # it is never read
    rows = read(tmp_path, FIELDS, subscriptions=subscriptions, options=options)
    joined = spark.range(10**9).selectExpr("string(id) AS document_id").join(rows, "document_id")
    assert ("Broadcast" in joined._jdf.queryExecution().sparkPlan().toString()) == is_broadcast


def test_an_order_that_varies_only_between_tasks_is_logged_once(spark, tmp_path, caplog):
    caplog.set_level("INFO", "sardonyx")
    for number, children in enumerate(["<a>1</a><b>2</b>", "<b>2</b><a>1</a>"] * 2):
        (tmp_path / f"{number}.xml").write_text(f"<r>{children}</r>")
    with configured(spark, {"spark.sql.files.maxPartitionBytes": "1"}):
        rows = read(tmp_path, {"a": "/r/a", "b": "/r/b", "rest": {"type": "rescued"}})
    assert len(set(rows.selectExpr("spark_partition_id()").collect())) == 4
    assert caplog.text.count("varying order in /r ") == 1


def test_arguments_outrank_columns_and_faults_of_the_job_raise(spark, tmp_path, caplog):
    table = pa.table({"body": ["<all><order/><order/></all>"], "stream": ["stdout"], "timestamp": [True]})
    pq.write_table(table, file := tmp_path / "_a.parquet")
    arguments = {"subscriptions": [Subscription("all", "/order", stream="shop")], "stream": "shop", "record": "order"}
    rows = read(tmp_path, **arguments, payload="body", options={"rowTag": "order"})
    assert [row.subscription_id for row in rows.collect()] == ["all", "all"]
    assert "rowTag has no effect" in caplog.text
    with pytest.raises(Exception, match="has no column 'payload', only body"):
        read(tmp_path, FIELDS).collect()
    with configured(spark, {"spark.sql.files.ignoreMissingFiles": "true"}):
        tolerant = read(tmp_path, FIELDS)
        read(tmp_path, FIELDS, options={"pathGlobFilter": "*"})
    assert caplog.text.count("ignoreMissingFiles is true, so Spark may skip") == 1
    file.unlink()
    assert [row.error.kind for row in tolerant.collect()] == ["missing_payload"]
    with pytest.raises(Exception, match="No such file"):
        rows.collect()


def test_storage_that_only_hadoop_knows(spark, tmp_path):
    inbox, (lake, options) = write_inbox(tmp_path / "in [1]", 3), mount(tmp_path)
    rows = read([uri := f"{lake}/in [1]", f"{uri}/*.zip"], FIELDS, options=options)
    assert counted(rows.collect()) == expected(inbox, shown_as=uri)
    with pytest.raises(FileNotFoundError, match="missing"):
        read(f"{lake}/missing", FIELDS, options=options)
    (inbox / "_delta_log").mkdir()
    with pytest.raises(SettingsError, match="Delta Lake"):
        read(uri, FIELDS, options=options)


def test_a_stream_continues_from_its_checkpoint_and_refuses_changed_files(spark, tmp_path, caplog):
    inbox, found, state = write_inbox(tmp_path / "in [1] %41", 3), [], f"{tmp_path}/state %41"
    for name in ("first.xml", "at 10:30.xml"):
        (inbox / name).write_text("<order n='1'/>")
        rows = read(inbox, FIELDS, streaming=True)
        writer = rows.writeStream.foreachBatch(lambda batch, _: found.extend(batch.collect()))
        writer.trigger(availableNow=True).start(checkpointLocation=state).awaitTermination()
        assert counted(found) == expected(inbox)
    assert "skips" not in caplog.text
    drop(inbox, "first.xml", "<order n='2'/>")
    found.clear()
    for _ in range(2):
        writer.start(checkpointLocation=state).awaitTermination()
    assert [(row.document_id, row.error.kind) for row in found] == [(f"{inbox}/first.xml", "source")]
    assert "skips" not in caplog.text
    (inbox / "_done").mkdir()
    (inbox / "at 10:30.xml").rename(inbox / "_done" / "at 10:30.xml")
    with pytest.raises(StreamingQueryException, match="would read it again as"):
        writer.start(checkpointLocation=state).awaitTermination()


def test_a_stream_does_not_read_its_checkpoint_or_its_sink(spark, tmp_path):
    drop(tmp_path, "_a.xml", "<order n='1'/>")
    for _ in range(2):
        writer = read(tmp_path, FIELDS, streaming=True).writeStream.trigger(availableNow=True)
        writer.start(f"{tmp_path}/_out", "parquet", checkpointLocation=f"{tmp_path}/_state").awaitTermination()
    assert [row.document_id for row in spark.read.parquet(f"{tmp_path}/_out").collect()] == [f"{tmp_path}/_a.xml"]


def test_a_running_stream_names_the_files_that_spark_skips(spark, tmp_path, monkeypatch, caplog):
    monkeypatch.setattr("sardonyx.spark.sources.skipped.checks.CHECK_INTERVAL_S", 0.1)
    monkeypatch.setattr("sardonyx.spark.sources.skipped.checks._PAUSE_FACTOR", 0)
    (inbox := tmp_path / "in").mkdir()
    (inbox / ".early.xml").write_text("<order/>")
    writer = read(inbox, FIELDS, streaming=True, spark=spark).writeStream.trigger(processingTime="1 hour")
    query = writer.start(format="noop", checkpointLocation=str(tmp_path / "state"))
    try:
        (inbox / ".late.xml").write_text("<order/>")
        wait_until(lambda: ".late.xml" in caplog.text, 120, "the warning")
    finally:
        query.stop()
    assert caplog.text.count(".early.xml") == 1


@pytest.mark.soak
def test_each_source_of_each_query_refuses_its_own_changed_files(spark, tmp_path, monkeypatch, caplog):
    monkeypatch.setattr("sardonyx.spark.sources.skipped.checks.CHECK_INTERVAL_S", 0.5)
    monkeypatch.setattr("sardonyx.spark.sources.skipped.checks._PAUSE_FACTOR", 0)
    (lake, options), slow = mount(tmp_path), tmp_path / "a" / "slow.xml"
    files = [tmp_path / name for name in ("a/unselected.txt", "a/1.xml", "b/2.xml")]
    for file in (*files, slow):
        drop(file.parent, file.name, "<order/>")
        os.utime(file, (time.time() - 60,) * 2)

    batches = [[], []]

    def write(found, batch, batch_id):
        if found is batches[0] and batch_id == 0:
            slow.write_text("<order n='1'/>")  # after Spark's listing, but before a task reads the file
        found.append([os.path.basename(row.document_id) for row in batch.where("error IS NOT NULL").collect()])

    def refused():
        return [sorted(name for batch in found for name in batch) for found in batches]

    local = read(f"{tmp_path}/a/**/*.xml", FIELDS, streaming=True)
    remote = read(f"{lake}/b", FIELDS, streaming=True, options=options)
    streams = zip([local.union(local).union(remote), remote], batches, strict=True)
    writers = [stream.writeStream.foreachBatch(partial(write, found)) for stream, found in streams]
    queries = [writer.trigger(processingTime="1 second").start() for writer in writers]
    try:
        wait_until(lambda: all(batches), 200, "the first batches")
        for file in files:
            drop(file.parent, file.name, "<order n='2'/>")
        wait_until(lambda: sum(map(len, refused())) >= 4, 120, "the dead letters")
    finally:
        for query in queries:
            query.stop()
    assert refused() == [["1.xml", "1.xml", "2.xml"], ["2.xml"]]
    assert "cannot check" not in caplog.text


def test_a_client_of_spark_connect_is_told_to_look_for_errors(spark, tmp_path, monkeypatch, caplog):
    (tmp_path / "a.xml").write_text("<")
    monkeypatch.setattr("sardonyx.spark.reading.is_connect", lambda _: True)
    read(tmp_path, {"a": "/a"}, error_column="fault")
    assert "check the rows in which 'fault' is not null" in caplog.text
    assert "rescued values" in caplog.text


def test_the_drafted_position_of_an_absent_element_is_null(spark, tmp_path):
    for name, children in {"1.xml": "<k>1</k><v>2</v><k>3</k>", "2.xml": "<k>4</k>"}.items():
        (tmp_path / name).write_text(f"<r>{children}</r>")
    fields = read_tables(tmp_path, names="path").fields
    for options in ({}, {"subscriptions": [("all", "/r")]}):
        assert [row.v_position_ for row in read(tmp_path, fields, **options).orderBy("document_id").collect()] == [
            2,
            None,
        ]
    files = spark.read.format("binaryFile").load(str(tmp_path)).orderBy("path")
    rows = files.select(field_reader(fields)("content").alias("read")).collect()
    assert [row.read.fields.v_position_ for row in rows] == [2, None]
