"""Each way in which `read` uses Spark. The rules of listing and reading are tested without a JVM."""

from __future__ import annotations

import pytest

pytest.importorskip("pyspark")
from sardonyx.errors import SettingsError
from sardonyx.spark import read
from tests.spark.reading.orders import FIELDS, SUBSCRIPTIONS, counted, expected, write_dump, write_inbox
from tests.spark.spark_support import configured, wait_until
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


def test_storage_that_only_hadoop_knows(spark, tmp_path):
    inbox, (lake, options) = write_inbox(tmp_path / "in [1]", 3), mount(tmp_path)
    rows = read([uri := f"{lake}/in [1]", f"{uri}/*.zip"], FIELDS, options=options)
    assert counted(rows.collect()) == expected(inbox, shown_as=uri)
    with pytest.raises(FileNotFoundError, match="missing"):
        read(f"{lake}/missing", FIELDS, options=options)
    (inbox / "_delta_log").mkdir()
    with pytest.raises(SettingsError, match="Delta Lake"):
        read(uri, FIELDS, options=options)


def test_a_stream_continues_from_its_checkpoint(spark, tmp_path):
    inbox, found = write_inbox(tmp_path / "in [1] %41", 3), []
    for name in ("first.xml", "at 10:30.xml"):
        (inbox / name).write_text("<order n='1'/>")
        rows = read(inbox, FIELDS, streaming=True)
        writer = rows.writeStream.foreachBatch(lambda batch, _: found.extend(batch.collect()))
        writer.trigger(availableNow=True).start(checkpointLocation=str(tmp_path / "state")).awaitTermination()
        assert counted(found) == expected(inbox)


def test_a_running_stream_names_the_files_that_spark_skips(spark, tmp_path, monkeypatch, caplog):
    monkeypatch.setattr("sardonyx.spark.streams.skipped.CHECK_INTERVAL_S", 0.1)
    monkeypatch.setattr("sardonyx.spark.streams.skipped._PAUSE_FACTOR", 0)
    (inbox := tmp_path / "in").mkdir()
    (inbox / "_early.xml").write_text("<order/>")
    writer = read(inbox, FIELDS, streaming=True, spark=spark).writeStream.trigger(processingTime="1 hour")
    query = writer.start(format="noop", checkpointLocation=str(tmp_path / "state"))
    try:
        (inbox / "_late.xml").write_text("<order/>")
        wait_until(lambda: "_late.xml" in caplog.text, 120, "the warning")
    finally:
        query.stop()
    assert caplog.text.count("_early.xml") == 1
