"""With no settings, micro-batches in ordinary disorder give the rows of the sorted whole. No JVM is needed."""

import os
from collections import Counter
from dataclasses import replace
from datetime import timedelta
from random import Random

import pyarrow as pa
import pytest

pytest.importorskip("pyspark")
from sardonyx import Broker, Document, JoinSettings, Subscription
from tests.spark.joins.join_support import Driver
from tests.support.drivers.join_buckets import Cluster, Oracle, counted, table_of
from tests.support.generators.mixed_joins import START

SUBSCRIPTIONS = [
    Subscription("shipped", "/order[id->a] FOLLOWED BY{a = b, 20 s} /ship[id->b]", "xscl"),
    Subscription("unshipped", "/order[id->a] NOT FOLLOWED BY{a = b, 20 s} /ship[id->b]", "xscl"),
]


@pytest.fixture(params=["driver", "executors"])
def join(request, tmp_path, monkeypatch):
    """Joins the next micro-batch. The driver is restarted after each."""
    if request.param == "executors":
        (cluster := Cluster(tmp_path, JoinSettings(), 3)).change(SUBSCRIPTIONS)
        return cluster.publish
    monkeypatch.setattr(os, "fsync", lambda _descriptor: None)
    driver, broker = Driver(tmp_path, JoinSettings(), monkeypatch), Broker()
    broker.register_many(SUBSCRIPTIONS)
    driver.publish(broker)

    def on_driver(documents):
        number, table = len(driver.told.rows), table_of(documents)
        times = table["timestamp"].cast(pa.timestamp("us", "UTC"))
        driver.batch(number, table.drop_columns("timestamp").append_column("timestamp", times).to_batches()[0])
        driver.restart()
        return counted(driver.told.rows[number].to_pylist())

    return on_driver


def event(name, key, second):
    return Document(f"{name}{key}", f"<{name}><id>{key}</id></{name}>", "shop", START + timedelta(seconds=second))


def test_thirty_seconds_of_disorder_lose_nothing(join):
    random = Random(30)
    documents = [event("order", key, 2 * key) for key in range(100)]
    documents += [event("ship", key, 2 * key + random.randint(1, 20)) for key in range(100) if key % 10]
    documents.sort(key=lambda each: each.timestamp + timedelta(seconds=random.randint(0, 30)))
    documents.append(event("ship", "last", 3600))
    (oracle := Oracle(JoinSettings())).change(SUBSCRIPTIONS)
    found = sum((join(documents[start : start + 10]) for start in range(0, len(documents), 10)), Counter())
    assert found == oracle.publish(documents)
    assert Counter(row[1] for row in found) == {"shipped": 90, "unshipped": 10}


def test_an_undated_document_of_live_input_makes_no_dated_one_late(join):
    assert not join([event("order", 1, 0)])
    assert not join([replace(event("order", 2, 0), timestamp=None)])
    assert [row[:2] for row in join([event("ship", 1, 5)])] == [("ship1", "shipped")]
