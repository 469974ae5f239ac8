"""Joins go on from states of release 9a070ee, which kept a tuple for each threshold."""

import pickle
from pathlib import Path

import pytest

from sardonyx import Broker, BrokerSettings, Subscription
from tests.releases.archives import extract
from tests.releases.writers.thresholds import BEFORE, BUCKETS, SETTINGS, scenario

FIXTURE = Path(__file__).with_name("fixtures") / "9a070ee" / "thresholds" / "run.tar.xz"
NEWCOMER = Subscription("new", "/order->o[t > -9][k->a] JOIN{a = b, 9 s} /order->p[t < 9][k->b]", "xscl")


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    extract(FIXTURE, tmp_path)
    return tmp_path


@pytest.mark.parametrize("saved_again", [False, True])
def test_a_broker_goes_on(folder: Path, saved_again: bool) -> None:
    subscriptions, documents = scenario(folder / "scenario.json")
    restored, running = (Broker(BrokerSettings(joins=SETTINGS)) for _ in range(2))
    for broker in (restored, running):
        broker.register_many(subscriptions)
    running.publish_many(documents[:BEFORE], together=True)
    restored.restore_state(folder / "joins.state")
    if saved_again:
        restored.save_state(folder / "again.state")
        restored.restore_state(folder / "again.state")
    found, wanted = (list(broker.publish_many(documents[BEFORE:], together=True)) for broker in (restored, running))
    assert found == wanted
    earlier = {document.document_id for document in documents[:BEFORE]}
    assert sum(bool(earlier.intersection(one.documents)) for one in wanted) > 500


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
        assert found.total() > 100
