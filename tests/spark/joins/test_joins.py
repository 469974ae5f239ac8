"""Joins on Spark are as defined: in streams, however they are cut and begun again, and over DataFrames."""

from __future__ import annotations

import dataclasses
import os
from datetime import UTC, datetime, timedelta
from functools import cache
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

pytest.importorskip("pyspark")
from pyspark.sql import functions as sf

from sardonyx import Broker, Document, Subscription
from sardonyx.errors import SettingsError
from sardonyx.generations import publish_generation
from sardonyx.settings import BrokerSettings, JoinSettings
from sardonyx.spark import join, match_each_batch
from sardonyx.spark.joins import batch as joining
from sardonyx.spark.joins import state as join_state
from tests.property.profiles import PAIRS, SEED, shortened
from tests.spark.joins.join_support import Told, apply, batches_of, documents_of, expected, merged
from tests.support.drivers import join_runs
from tests.support.generators.joins import Action, Scenario, scenario

SCENARIOS = PAIRS // 300
LATENESS_US = 1_000_000
MOST = 500_000
COLUMNS = {name: name for name in ("payload", "document_id", "stream", "timestamp")}


@cache
def _scenarios(count: int) -> tuple[Scenario, join_runs.Outcome]:
    made = merged([scenario(seed, 1_000_000) for seed in range(SEED, SEED + count)], LATENESS_US)
    return made, expected(made, MOST)


@shortened(SCENARIOS)
def test_random_scenarios_in_a_stream_that_is_begun_again_are_as_defined(spark, tmp_path, monkeypatch, count):
    made, told = _scenarios(count)
    assert count < 60 or min(sum(map(len, told.late)), sum(told.repetitions), len(told.told)) > 5
    monkeypatch.setattr(join_state, "SNAPSHOT_BATCHES", 2)
    batches = batches_of(made)
    source, store, checkpoint = (tmp_path / name for name in ("in", "store", "checkpoint"))
    source.mkdir()
    broker, found, refused = Broker(), Told(), []
    publish_generation(broker, store)

    def run(numbers: range) -> None:
        for number in numbers:
            place = source / f"{number:03}.parquet"
            pq.write_table(pa.Table.from_batches([documents_of(batches[number][1])]), place)
            os.utime(place, (1_700_000_000 + number,) * 2)

        def write_joined(joined: Any, batch_id: int) -> None:
            found.rows[batch_id] = joined.toArrow()

        each = match_each_batch(
            store,
            checkpoint,
            lambda _matched, _batch_id: None,
            write_joined=write_joined,
            joins=JoinSettings(lateness=timedelta(microseconds=LATENESS_US)),
            **COLUMNS,
        )
        each._joins._backlog = None  # each file stands for a batch that arrives by itself

        def on_batch(batch: Any, batch_id: int) -> None:
            refused.extend(apply(broker, batches[batch_id][0]))
            publish_generation(broker, store)
            found.rows[batch_id] = pa.table({name: [] for name in ("document_ids", "error")})
            each(batch, batch_id)
            found.repetitions[batch_id] = each.join_stats.get("repetitions", 0)

        documents = (
            spark.readStream.option("maxFileAge", "36500d")
            .schema("document_id string, payload string, stream string, timestamp timestamp")
            .option("maxFilesPerTrigger", 1)
        )
        writer = documents.parquet(str(source)).writeStream.foreachBatch(on_batch)
        query = writer.option("checkpointLocation", checkpoint.as_uri()).trigger(availableNow=True).start()
        try:
            assert query.awaitTermination(250)
            assert query.exception() is None
        finally:
            query.stop()

    half = len(batches) // 2
    run(range(half))
    run(range(half, len(batches)))
    outcome = found.outcome()
    outcome.refused = refused
    assert told.difference(outcome) is None
    assert len(set(outcome.ids)) == len(outcome.ids)


@pytest.mark.parametrize("joins_on", ["driver", "executors"])
@shortened(SCENARIOS)
def test_random_scenarios_over_a_dataframe_are_as_defined(spark, monkeypatch, joins_on, count):
    """All documents in any order, in many chunks: nothing is late, and what is registered at the end always was."""
    made, _ = _scenarios(count)
    before = [action for action in made.actions if not action.messages]
    told = expected(
        dataclasses.replace(made, actions=(*before, Action("publish", messages=tuple(made.messages)))), MOST
    )
    broker = Broker()
    refused = apply(broker, before)
    monkeypatch.setattr(joining, "CHUNK_DOCUMENTS", 100)
    documents = documents_of(sorted(made.messages, key=lambda message: message.xml))
    frame = spark.createDataFrame(pa.Table.from_batches([documents]))
    results = join(
        frame, broker, joins_on=joins_on, joins=JoinSettings(lateness=timedelta(seconds=5)), **COLUMNS
    ).toArrow()
    outcome = Told({0: results}, {0: told.repetitions[0]}).outcome()
    outcome.refused = refused
    assert told.difference(outcome) is None


VOEVENT = {"v": "http://www.ivoa.net/xml/VOEvent/v2.0"}
SAME_TRIGGER = """
    SELECT <news of="{$a}">{$x/Date}{$y/Date}</news>
    FROM /v:VOEvent[Who->x and .//Param[@name = 'TrigID']/@value->a]
         FOLLOWED BY{a = b, 1 d}
         /v:VOEvent[Who->y and .//Param[@name = 'TrigID']/@value->b]
"""


def test_alerts_about_one_trigger_are_those_that_a_broker_finds(spark, shared):
    """Real alerts, which say in their text when they were sent."""
    folder = shared / "data" / "docs" / "voevent-followups"
    settings = JoinSettings(timestamps={"alerts": "/*/Who/Date"}, lateness=timedelta(days=10**4))
    subscriptions = [
        Subscription("same-trigger", SAME_TRIGGER, "xscl", VOEVENT, "alerts"),
        Subscription("alerts", "/v:VOEvent", namespaces=VOEVENT),
    ]
    broker = Broker(BrokerSettings(joins=settings))
    assert not broker.register_many(subscriptions).refused
    files = {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}
    report = broker.publish_many([Document(name, text, "alerts") for name, text in files.items()], together=True)
    told = {(one.notification_id, one.documents, one.result) for one in report if one.documents}
    assert len(told) > 50
    frame = spark.createDataFrame(list(files.items()), "name string, content binary")
    rows = join(
        frame, broker, payload="content", document_id="name", stream=sf.lit("alerts"), joins=settings
    ).collect()  # fmt: skip
    found = {(row.notification_id, tuple(row.document_ids), row.result) for row in rows if row.error is None}
    assert found == told
    failed = {(row.document_id, row.error.kind) for row in rows if row.error is not None}
    assert failed == {(letter.document_id, letter.kind) for letter in report.dead_letters}


START = datetime(2026, 5, 1, tzinfo=UTC)


def test_a_mistake_in_the_settings_is_told_before_anything_runs(spark, tmp_path):
    settings = JoinSettings(timestamps={"S": "//["})
    publish_generation(Broker(), tmp_path / "store")
    with pytest.raises(SettingsError, match="timestamp of stream"):
        match_each_batch(tmp_path / "store", tmp_path, print, write_joined=print, joins=settings, **COLUMNS)
    documents = spark.createDataFrame([("o", "<order/>")], "document_id string, payload string")
    with pytest.raises(SettingsError, match="timestamp of stream"):
        join(
            documents,
            [Subscription("j", "//order->o", "xscl")],
            joins=settings,
            payload="payload",
            document_id="document_id",
        )


@pytest.mark.parametrize("joins_on", ["executors", "driver"])
def test_a_null_among_timestamps_is_a_dead_letter_unless_the_document_says_it(spark, joins_on):
    documents = spark.createDataFrame(
        [
            ("null", "<order/>", None, None),
            ("says", "<order at='2020-01-01T00:00:00Z'/>", "S", None),
            ("silent", "<order/>", "S", None),
            ("broken", "<order", "S", None),
            ("given", "<order/>", "S", START),
            (None, "<order/>", "S", START),
        ],
        "document_id string, payload string, stream string, timestamp timestamp",
    )
    settings = JoinSettings(timestamps={"S": "/order/@at"})
    query = "FROM //order->o JOIN{o = p, INF} //order->p"
    rows = join(documents, [Subscription("j", query, "xscl")], joins=settings, joins_on=joins_on, **COLUMNS).collect()
    found = {tuple(row.document_ids) for row in rows if row.error is None}
    names = ("says", "given")
    assert found == {(one, other) for one in names for other in names if one != other}
    assert {(row.document_id, row.error.kind) for row in rows if row.error is not None} == {
        ("null", "timestamp"),
        ("silent", "timestamp"),
        ("broken", "not_well_formed"),
        (None, "missing_document_id"),
    }


@pytest.mark.parametrize("joins_on", ["executors", "driver"])
@pytest.mark.parametrize(
    ("kind", "times"),
    [("string", ["2026-05-01T12:00:00Z", "Fri, 01 May 2026 12:10:00 GMT"]), ("bigint", [1777636800, 1777637400])],
)
def test_times_that_spark_does_not_read_are_no_nulls(spark, joins_on, kind, times):
    given = [(name, "<order/>", "S", time) for name, time in zip(("a", "b", "null"), [*times, None], strict=True)]
    documents = spark.createDataFrame(given, f"document_id string, payload string, stream string, timestamp {kind}")
    followed = Subscription("j", "//order->o FOLLOWED BY{o = p, INF} //order->p", "xscl")
    rows = join(documents, [followed], joins_on=joins_on, **COLUMNS).collect()
    assert [row.document_ids for row in rows if row.error is None] == [["a", "b"]]
    assert [(row.document_id, row.error.kind) for row in rows if row.error is not None] == [("null", "timestamp")]


def test_documents_that_joins_publish_are_matched_too(spark):
    documents = spark.createDataFrame(
        [("o", "<order><sku>K</sku></order>", 0), ("s", "<ship><sku>K</sku></ship>", 1)],
        "document_id string, payload string, seconds int",
    )
    subscriptions = [
        Subscription("shipped", "//order->o[sku->a] FOLLOWED BY{a = b, 10 s} //ship->s[sku->b] PUBLISH done", "xscl"),
        Subscription("seen", "for $s in //sku return <seen>{string($s)}</seen>", "xquery", stream="done"),
        Subscription("fails", "for $s in //sku return $s + 1", "xquery", stream="done"),
        Subscription("pairs", "/result[order]"),
        Subscription("orders", "/order"),
    ]
    rows = join(documents, subscriptions, payload="payload", document_id="document_id",
                timestamp=sf.timestamp_seconds("seconds")).collect()  # fmt: skip
    assert sorted((row.subscription_id, row.result, row.error and row.error.kind) for row in rows) == [
        ("fails", None, "dynamic_error"),
        ("pairs", None, None),
        ("seen", "<seen>K</seen><seen>K</seen>", None),
        ("shipped", "<result><order><sku>K</sku></order><ship><sku>K</sku></ship></result>", None),
    ]
