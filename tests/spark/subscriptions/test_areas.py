"""Spark applies the areas of a store's subscriptions, or says in a dead letter that it cannot."""

from __future__ import annotations

import json
from dataclasses import replace
from unittest.mock import patch

import pyarrow as pa
import pytest

pytest.importorskip("pyspark")

from sardonyx import Limits, Subscription
from sardonyx.errors import GenerationError
from sardonyx.generations import pin, unpin
from sardonyx.spark import (
    PipelineSettings,
    dead_letter_rows,
    matcher,
    notification_rows,
    prepare,
    read_results,
    run_pipeline,
)
from sardonyx.spark.column.task import MatchTask
from sardonyx.spark.streams.followed import FollowedSubscriptions
from sardonyx.spark.worker import IndexReference
from sardonyx.store import Store
from sardonyx.store.subscriptions import Delivery
from sardonyx.system.storage import LocalFolder
from tests.spark.spark_support import drop

NEAR, FAR = "<circle>10,10 50</circle>", "<circle>40,40 50</circle>"
CODE = "<geocode><valueName>UGC</valueName><value>X1</value></geocode>"
CANCEL = "<msgType>Cancel</msgType><references>s,0,2026-05-04T10:00:00+00:00</references>"


def at(degrees: int) -> Delivery:
    return Delivery(area=json.dumps({"type": "Point", "coordinates": [degrees, degrees]}))


def alert(head: str = "", **areas: str) -> str:
    parts = "".join(f"<info><event>{event}</event><area>{area}</area></info>" for event, area in areas.items())
    identity = "<identifier>1</identifier><sender>s</sender>"
    return f"<alert xmlns='urn:oasis:names:tc:emergency:cap:1.2'>{identity}{head}{parts}</alert>"


@pytest.fixture
def store(tmp_path):
    with Store(tmp_path / "store.db") as opened:
        opened.register_many([("anywhere", "/*")])
        opened.register_many([("here", "/*")], delivery=at(10))
        yield opened


def outcomes(store, payloads):
    """For each payload, the notified subscriptions and, after `!`, the undecided ones."""
    population = prepare(store)
    index = IndexReference(Limits(), population.generation.path, population.generation.content_hash)
    with patch("pyspark.SparkFiles.get", str):
        parts = list(MatchTask(index, areas=population.areas)([(pa.array(payloads), pa.array(payloads))]))
    for row in pa.concat_arrays(parts).to_pylist():
        assert all(letter["kind"] == "area" and "--service" in letter["message"] for letter in row["undecided"])
        notified = {notification["subscription_id"] for notification in row["notifications"]}
        yield notified | {f"!{letter['subscription_id']}" for letter in row["undecided"]}


@pytest.mark.filterwarnings("ignore:.*subscriptions with an area")
def test_a_match_is_notified_dropped_or_undecided(store):
    storms = Subscription("storms", "//*:info[*:event = 'storm']", "xpath3")
    text = replace(storms, subscription_id="text", query=f"for $i in {storms.query} return $i", language="xquery")
    assert not store.register_many([storms, text], delivery=at(10)).refused
    cases = {
        alert(storm=NEAR): "here storms text",
        alert(storm=FAR): "",
        alert(storm=FAR, fog=NEAR): "here",
        alert(storm=FAR + CODE): "",
        alert(storm=""): "here storms text",
        alert(storm=CODE): "!here !storms !text",
        alert(storm=CODE, fog=NEAR): "here !storms !text",
        alert(storm=FAR, fog=CODE): "!here",
        alert(CANCEL): "!here",
        alert(CANCEL, fog=NEAR): "here",
        "<order/>": "!here",
    }
    assert list(outcomes(store, list(cases))) == [{"anywhere", *names.split()} for names in cases.values()]
    with patch("sardonyx.spark.column.areas._loaded", return_value=None):  # as without the extra
        assert list(outcomes(store, [alert(fog=NEAR)])) == [{"anywhere", "!here"}]


@pytest.mark.filterwarnings("ignore:.*subscriptions with an area")
def test_a_column_applies_areas(spark, store):
    rows = [("near", alert(storm=NEAR)), ("far", alert(storm=FAR)), ("coded", alert(storm=CODE))]
    documents = spark.createDataFrame(rows, "id string, payload string").coalesce(1)
    matched = documents.select("id", matcher(store)("payload", document_id="id").alias("matches"))
    for results, expected in ((notification_rows(matched), ["near"]), (dead_letter_rows(matched), ["coded"])):
        assert [row.id for row in results.where("subscription_id = 'here'").collect()] == expected


def test_a_replayed_batch_has_the_areas_of_its_first_attempt(store, tmp_path):
    first = FollowedSubscriptions(store, tmp_path / "index", Limits()).refresh()[0]
    pinned = pin(tmp_path / "index", tmp_path, 0)
    store.register_many([("here", "/*")], delivery=at(40))
    restarted = FollowedSubscriptions(store, tmp_path / "index", Limits())
    latest = restarted.refresh()[0]
    restarted.clean(LocalFolder(tmp_path))
    assert latest.generation != pinned
    assert restarted.population(pinned).areas == first.areas != latest.areas
    unpin(tmp_path, 1)
    restarted.clean(LocalFolder(tmp_path))
    with pytest.raises(GenerationError, match="areas of subscriptions"):
        restarted.population(pinned)
    store.register_many([("here", "/*")])
    assert restarted.refresh()[0].areas is None


@pytest.mark.filterwarnings("ignore:.*subscriptions with an area")
@pytest.mark.parametrize("is_stream", [True, pytest.param(False, marks=pytest.mark.soak)])
def test_a_pipeline_notifies_nobody_outside_their_area(spark, store, tmp_path, is_stream):
    query = "/order[@n->a] JOIN{a = b, INF} /ship[@n->b]"
    store.register_many([Subscription("join", query, "xscl")])
    store.register_many([Subscription("join here", query, "xscl")], delivery=at(10))
    files = {"near": alert(storm=NEAR), "far": alert(storm=FAR), "order": "<order n='1'/>", "ship": "<ship n='1'/>"}
    for name, payload in files.items():
        drop(tmp_path / "in", name, payload)
    settings = PipelineSettings(
        source={"path": f"{tmp_path}/in", "profile": None if is_stream else "cap", "timestamp": "modificationTime"},
        sink=f"{tmp_path}/out", subscriptions=str(store.engine.url),
        checkpoint=f"{tmp_path}/state" if is_stream else None,
    )  # fmt: skip
    run_pipeline(settings, spark=spark)
    rows = read_results(spark, tmp_path / "out").collect()
    notified = {(row.document_id, row.subscription_id) for row in rows if row.notification_id}
    assert notified == {("near", "here"), ("ship", "join"), *((name, "anywhere") for name in files)}
    letters = {(row.document_id, row.subscription_id) for row in rows if row.error and "--service" in row.error.message}
    assert letters == {("order", "here"), ("ship", "here"), ("ship", "join here")}
