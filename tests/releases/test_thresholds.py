"""Joins go on from states of release 9a070ee, which kept a tuple for each threshold."""

import pickle
from pathlib import Path

import pytest

from sardonyx import Broker, BrokerSettings, Subscription
from tests.releases.archives import extract
from tests.releases.writers.thresholds import BATCH, BEFORE, BUCKETS, SETTINGS, record_batch, scenario

FIXTURE = Path(__file__).with_name("fixtures") / "9a070ee" / "thresholds" / "run.tar.xz"
NEWCOMER = Subscription("new", "/order->o[t > -9][k->a] JOIN{a = b, 9 s} /order->p[t < 9][k->b]", "xscl")


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    extract(FIXTURE, tmp_path)
    return tmp_path


@pytest.mark.parametrize("version", ["SDXJOIN1", "SDXJOIN2", "SDXJOIN5"])
def test_a_broker_goes_on(folder: Path, version: str) -> None:
    subscriptions, documents = scenario(folder / "scenario.json")
    restored, running = (Broker(BrokerSettings(joins=SETTINGS)) for _ in range(2))
    for broker in (restored, running):
        broker.register_many(subscriptions)
    running.publish_many(documents[:BEFORE], together=True)
    state = folder / "joins.state"
    if version == "SDXJOIN1":
        # That format has the same content without a checksum.
        state.write_bytes(b"SDXJOIN1" + state.read_bytes()[24:])
    elif version == "SDXJOIN5":
        restored.restore_state(state)
        restored.save_state(state)
    assert state.read_bytes().startswith(version.encode())
    restored.restore_state(state)
    found, wanted = (list(broker.publish_many(documents[BEFORE:], together=True)) for broker in (restored, running))
    assert found == wanted
    earlier = {document.document_id for document in documents[:BEFORE]}
    assert sum(bool(earlier.intersection(one.documents)) for one in wanted) > 100


def test_buckets_go_on(folder: Path) -> None:
    """Also where a subscription goes, and another comes."""
    pytest.importorskip("pyspark")
    from tests.support.drivers.join_buckets import Cluster, MapState, Oracle

    subscriptions, documents = scenario(folder / "scenario.json")
    oracle, cluster = Oracle(SETTINGS), Cluster(folder / "buckets", SETTINGS, BUCKETS)
    cluster.saved, stores = pickle.loads((folder / "stores.pickle").read_bytes())
    cluster.stores.update({label: MapState(store) for label, store in stores.items()})
    cluster.was_dated = True
    oracle.change(subscriptions)
    oracle.publish(documents[:BEFORE])
    steps = [(subscriptions, documents[BEFORE:][:2]), ([*subscriptions[9:], NEWCOMER], documents[BEFORE:][2:])]
    for current, batch in steps:
        oracle.change(current)
        cluster.change(current)
        found = cluster.publish(batch)
        assert found == oracle.publish(batch)
        assert found.total() > 50


@pytest.mark.parametrize("repeated", [0, 1])
def test_the_driver_goes_on(folder: Path, repeated: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its state is rebuilt from logged batches, whose witnesses number a pattern node for each threshold."""
    pytest.importorskip("pyspark")
    from tests.spark.join_support import Driver

    subscriptions, documents = scenario(folder / "scenario.json")
    batches = [documents[start:][:BATCH] for start in range(0, len(documents), BATCH)]
    broker = Broker(BrokerSettings(joins=SETTINGS))
    broker.register_many(subscriptions)
    wanted = [
        sorted((one.subscription_id, one.documents, one.result) for one in broker.publish_many(batch, together=True))
        for batch in batches
    ]
    driver = Driver(folder / "driver", SETTINGS, monkeypatch, snapshot_batches=4)
    first = BEFORE // BATCH - repeated
    for number in range(first, len(batches)):
        driver.batch(number, record_batch(batches[number]))
        rows = driver.told.notifications(number)
        found = sorted((row["subscription_id"], tuple(row["document_ids"]), row["result"]) for row in rows)
        assert found == wanted[number]
        if number == BEFORE // BATCH:
            # Now the log has batches of both releases.
            driver.restart()
    assert sum(map(len, wanted[first:])) > 100
