"""Which event time the joins of a pipeline use, and what the pipeline says if that time makes them miss pairs."""

from __future__ import annotations

import json
import os
from unittest.mock import patch

import pytest

pytest.importorskip("pyspark")
from sardonyx import Broker
from sardonyx.errors import SettingsError
from sardonyx.generations import publish_generation
from sardonyx.spark import PipelineSettings, read_results, run_pipeline
from sardonyx.spark.joins.buckets.stream import STATE_STORE
from sardonyx.spark.joins.timestamps import EventTimes
from sardonyx.spark.pipeline.advice import JoinAdvice
from sardonyx.spark.pipeline.times import time_source
from sardonyx.system.storage import LocalFolder
from tests.spark.spark_support import configured, drop, source_documents

JOIN = {"id": "j", "language": "xscl", "query": "//order->o[sku->a] FOLLOWED BY{a = b, 1 h} //ship->s[sku->b]"}
ORDER = "<order at='2014-04-01T08:00:00Z'><sku>K</sku></order>"
SHIP = "<ship at='2014-04-01T08:20:00Z'><sku>K</sku></ship>"
DECLARED = {"timestamps": {"shop": "/*/@at"}}


def run(spark, folder, source, **changes) -> list[tuple]:
    drop(folder, "s.jsonl", json.dumps(JOIN))
    places = {"subscriptions": f"{folder}/s.jsonl", "sink": f"{folder}/out"}
    run_pipeline(PipelineSettings(source={"path": f"{folder}/in", **source}, **places, **changes), spark=spark)
    return [(row.document_ids, row.error and row.error.kind) for row in read_results(spark, folder / "out").collect()]


@pytest.mark.parametrize("joins", [DECLARED, {}])
def test_records_join_by_their_own_time_or_a_warning_says_that_they_share_one(spark, tmp_path, caplog, joins):
    drop(tmp_path / "in", "dump.xml", f"<all>{ORDER}{SHIP}</all>")
    rows = run(
        spark, tmp_path, {"record": "order|ship", "stream": "shop", "timestamp": "modificationTime"}, joins=joins
    )
    assert rows == [(["dump.xml#0", "dump.xml#1"], None)]
    assert ("share the modification time" in caplog.text) == (not joins)


@pytest.mark.parametrize("is_stream", [False, True])
def test_a_join_over_files_without_a_time_is_refused_before_any_work(spark, tmp_path, is_stream):
    drop(tmp_path / "in", "order.xml", ORDER)
    with pytest.raises(SettingsError, match=r"no time of arrival.*set source\.timestamp to modificationTime"):
        run(spark, tmp_path, {}, checkpoint=f"{tmp_path}/state" if is_stream else None)
    assert not [*tmp_path.glob("out"), *tmp_path.glob("state/offsets/*")]


@pytest.mark.parametrize(
    ("source", "joins", "fault"),
    [
        ({"format": "kafka"}, {}, None),
        ({"format": "kinesis"}, {}, None),
        ({"format": "delta"}, {}, "name it in source.timestamp; current_timestamp()"),
        ({"format": "delta", "timestamp": "sent"}, {}, None),
        ({"stream": "shop"}, DECLARED, None),
        ({"stream_column": "path"}, DECLARED, None),
        ({}, DECLARED, "names 'shop', but the documents have no stream"),
        ({"stream": "news"}, DECLARED, "have the stream 'news'"),
    ],
)
def test_which_sources_have_a_time(source, joins, fault):
    found = time_source(PipelineSettings(source=source, subscriptions="", joins=joins, checkpoint="state")).fault
    assert found is None if fault is None else fault in found


def test_documents_need_no_time_if_no_join_reads_their_stream(tmp_path):
    broker = Broker()
    broker.register("j", JOIN["query"], language="xscl", stream="shop")
    generation = publish_generation(broker, tmp_path)

    def check(stream):
        time_source(PipelineSettings(source={"path": "in", "stream": stream}, subscriptions="")).check(generation)

    check("news")
    with pytest.raises(SettingsError, match="no time of arrival"):
        check("shop")


def test_late_files_are_explained(spark, tmp_path, caplog):
    for modified_s, (name, content) in enumerate([("ship.xml", SHIP), ("order.xml", ORDER)], 1):
        drop(tmp_path / "in", name, content)
        os.utime(tmp_path / "in" / name, (modified_s, modified_s))
        rows = run(spark, tmp_path, {"stream": "shop"}, joins=DECLARED, checkpoint=f"{tmp_path}/state")
    assert rows == [(None, "late_document")]
    (warning,) = [each.message for each in caplog.records if each.name == "sardonyx"]
    assert warning.startswith("batch 1: 1 late document joins no pair and no total")
    assert "repeats an earlier one, nothing is lost" in warning
    assert "joins.lateness" in warning


@pytest.mark.parametrize(
    ("timestamp", "undated"), [("modificationTime", {"shop"}), ("timestamp_seconds(length)", set())]
)
def test_a_declared_xpath_replaces_only_the_time_of_the_file_and_only_in_its_stream(
    spark, tmp_path, timestamp, undated
):
    for name in ("shop", "other"):
        drop(tmp_path, name, ORDER)
    source = {"path": str(tmp_path), "stream_column": "element_at(split(path, '/'), -1)", "timestamp": timestamp}
    rows = source_documents(spark, PipelineSettings(source=source, subscriptions="", joins=DECLARED)).collect()
    assert len(rows) == 2
    assert {row.stream for row in rows if row.timestamp is None} == undated


def test_an_xpath_that_no_document_uses_is_reported_once(caplog):
    advice = JoinAdvice(PipelineSettings(source="in", subscriptions="", joins=DECLARED))
    for batch_id in (0, 1):
        advice.check(batch_id, shares_times=False, late_documents=0)
    (warning,) = caplog.messages
    assert "it names 'shop', but the documents have no stream" in warning


@pytest.mark.parametrize(
    ("options", "until", "warns"),
    [
        ({}, None, True),
        ({}, "2025-05-01T00:00:00Z", False),
        ({"kafka.isolation.level": "read_uncommitted"}, None, False),
    ],
)
def test_a_single_run_on_kafka_warns_of_open_transactions(caplog, options, until, warns):
    source = {"format": "kafka", "options": {"subscribe": "orders", **options}}
    JoinAdvice(PipelineSettings(source=source, subscriptions="", until=until)).check_single_run()
    assert ("open Kafka transaction" in caplog.text) == warns


@pytest.mark.parametrize("joins_on", ["driver", "executors"])
def test_a_stream_says_once_that_its_time_zone_has_changed(spark, tmp_path, caplog, joins_on):
    for number, time_zone in enumerate(["UTC", "-05:00", "-05:00"]):
        drop(tmp_path / "in", f"{number}.xml", f"<order at='2014-04-01T08:0{number}:00'><sku>K</sku></order>")
        joins = {**DECLARED, "time_zone": time_zone}
        with configured(spark, STATE_STORE):
            run(spark, tmp_path, {"stream": "shop"}, joins=joins, joins_on=joins_on, checkpoint=f"{tmp_path}/state")
        assert caplog.text.count("the time_zone of the stream 'shop' has changed") == min(number, 1)


def test_a_zone_for_all_documents_is_recorded_once_and_its_change_is_told(tmp_path, caplog):
    times = EventTimes(LocalFolder(tmp_path))
    times.note_time_zones({None: "Europe/Berlin"})
    with patch.object(LocalFolder, "write", side_effect=AssertionError("the record has not changed")):
        times.note_time_zones({None: "Europe/Berlin"})
    times.note_time_zones({None: "Asia/Tokyo"})
    (warning,) = caplog.messages
    assert warning.startswith("the time_zone of the documents has changed")
