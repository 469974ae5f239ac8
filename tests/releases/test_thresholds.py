"""Joins of release 9a070ee and totals of 65502f1 go on, although these kept a tuple for each threshold."""

import pickle
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from sardonyx import Broker, BrokerSettings, Subscription
from sardonyx.joins.state_file import last_save
from tests.releases.archives import extract
from tests.releases.writers import totals
from tests.releases.writers.thresholds import BATCH, BEFORE, BUCKETS, SETTINGS, record_batch, scenario

FIXTURES = Path(__file__).with_name("fixtures")
NEWCOMER = Subscription("new", "/order->o[t > -9][k->a] JOIN{a = b, 9 s} /order->p[t < 9][k->b]", "xscl")


@pytest.fixture(params=["9a070ee", "65502f1"])
def folder(tmp_path: Path, request: pytest.FixtureRequest) -> Path:
    extract(FIXTURES / request.param / "thresholds" / "run.tar.xz", tmp_path)
    return tmp_path


@pytest.mark.parametrize("folder", ["65502f1"], indirect=True)
@pytest.mark.parametrize("saves_again", [False, True])
@pytest.mark.parametrize("name", ["joins.state", "advanced.state"])
def test_totals_go_on(folder: Path, name: str, saves_again: bool) -> None:
    """What an advance has reported is not reported again, although documents come before that time."""
    subscriptions, documents = scenario(folder / "scenario.json")
    restored, running = (Broker(BrokerSettings(joins=SETTINGS)) for _ in range(2))
    for broker in (restored, running):
        broker.register_many(subscriptions)
    running.publish_many(documents[:BEFORE], together=True)
    if name == "advanced.state":
        assert len(running.advance(documents[BEFORE - 1].timestamp + timedelta(seconds=1))) > 20
    assert (folder / name).read_bytes().startswith(b"SDXJOIN4")
    restored.restore_state(folder / name)
    if saves_again:
        restored.save_state(folder / name)
        restored.restore_state(folder / name)
    found, wanted = (
        sorted((one.notification_id, one.documents, one.result) for one in broker.publish_many(documents[BEFORE:]))
        for broker in (restored, running)
    )
    assert found == wanted
    assert len(wanted) > 100


@pytest.mark.parametrize("folder", ["9a070ee"], indirect=True)
@pytest.mark.parametrize("version", ["SDXJOIN1", "SDXJOIN2", "SDXJOIN9"])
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
    elif version == "SDXJOIN9":
        restored.restore_state(state)
        restored.save_state(state)
    assert last_save(state.read_bytes()).state.startswith(version.encode())
    restored.restore_state(state)
    found, wanted = (list(broker.publish_many(documents[BEFORE:], together=True)) for broker in (restored, running))
    assert found == wanted
    earlier = {document.document_id for document in documents[:BEFORE]}
    assert sum(bool(earlier.intersection(one.documents)) for one in wanted) > 100


@pytest.mark.parametrize(("folder", "least"), [("9a070ee", (50, 50)), ("65502f1", (5, 100))], indirect=["folder"])
def test_buckets_go_on(folder: Path, least: tuple[int, int]) -> None:
    """Also where a subscription goes, and another comes."""
    pytest.importorskip("pyspark")
    from tests.support.drivers.join_buckets import Cluster, MapState, Oracle

    subscriptions, documents = scenario(folder / "scenario.json")
    oracle, cluster = Oracle(SETTINGS), Cluster(folder / "buckets", SETTINGS, BUCKETS)
    cluster.saved, stores = pickle.loads((folder / "stores.pickle").read_bytes())
    cluster.stores.update({label: MapState(store) for label, store in stores.items()})
    oracle.change(subscriptions)
    oracle.publish(documents[:BEFORE])
    steps = [(subscriptions, documents[BEFORE:][:2]), ([*subscriptions[9:], NEWCOMER], documents[BEFORE:][2:])]
    for (current, batch), count in zip(steps, least, strict=True):
        oracle.change(current)
        cluster.change(current)
        found = cluster.publish(batch)
        assert found == oracle.publish(batch)
        assert found.total() > count


@pytest.mark.parametrize("repeated", [0, 1])
def test_the_driver_goes_on(folder: Path, repeated: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its state is rebuilt from logged batches, whose witnesses number a pattern node for each threshold."""
    pytest.importorskip("pyspark")
    from tests.spark.joins.join_support import Driver

    subscriptions, documents = scenario(folder / "scenario.json")
    batches = [documents[start:][:BATCH] for start in range(0, len(documents), BATCH)]
    broker = Broker(BrokerSettings(joins=SETTINGS))
    broker.register_many(subscriptions)
    first = BEFORE // BATCH - repeated
    # The logged witnesses are those of a release for which `+2` was no number.
    logged = [[replace(one, payload=one.payload.replace(">+", ">plus")) for one in batch] for batch in batches[:first]]
    reports = [broker.publish_many(batch, together=True) for batch in logged + batches[first:]]
    wanted = [
        sorted((one.subscription_id, one.documents, one.result.replace(">plus", ">+")) for one in report)
        for report in reports
    ]
    driver = Driver(folder / "driver", SETTINGS, monkeypatch, snapshot_batches=4)
    for number in range(first, len(batches)):
        driver.batch(number, record_batch(batches[number]))
        rows = driver.told.notifications(number)
        found = sorted((row["subscription_id"], tuple(row["document_ids"]), row["result"]) for row in rows)
        assert found == wanted[number]
        if number == BEFORE // BATCH:
            # Now the log has batches of both releases.
            driver.restart()
    assert sum(map(len, wanted[first:])) > 100


@pytest.mark.parametrize(("name", "letters"), [("refused-e", ["total"]), ("refused-x", []), ("renumbered", [])])
def test_a_total_is_incomplete_only_after_a_refused_document_of_its_own(name: str, letters: list[str]) -> None:
    broker = totals.broker_of(total=totals.TOTAL, absence=totals.ABSENCE)
    broker.restore_state(FIXTURES / "65502f1" / "totals" / f"{name}.state")
    report = broker.publish_many([totals.event("e", 1), totals.event("e", 2), totals.event("other", 63)])
    assert [one.subscription_id for one in report] == ["total"]
    assert [one.subscription_id for one in report.dead_letters] == letters
