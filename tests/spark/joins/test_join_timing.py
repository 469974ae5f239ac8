"""Time in the joins on the driver, without Spark: idle stream sets, holds that end, and their replay."""

import os
from types import SimpleNamespace

import pytest

pytest.importorskip("pyspark")
from sardonyx import Broker, JoinSettings
from sardonyx.joins.progress import InputProgress
from sardonyx.spark.joins.timing import Advance, SetTime, Timing
from sardonyx.spark.sources.logs import SparkLogs
from sardonyx.spark.streams.idle import IdleTime
from sardonyx.system.storage import open_folder
from tests.spark.joins.join_support import Driver, documents_of
from tests.support.oracles.join_queries import Message

QUERIES = {
    "unshipped": "shop/order[id->a] NOT FOLLOWED BY{a = b, 10 s} depot/ship[id->b]",
    "many": "shop/order[id->a] GROUP{a, 10 s} HAVING count() >= 2",
}


def at(second):
    return (1_700_000_000 + second) * 1_000_000


def event(element, key, second):
    stream = {"order": "shop", "ship": "depot"}.get(element, "other")
    return Message(f"{element}-{key}-{second}", stream, at(second), f"<{element}><id>{key}</id></{element}>")


@pytest.fixture(params=["runs on", "restarts", "replays"])
def join(request, tmp_path, monkeypatch):
    """Joins the next batch, and gives subscription, document and uncertainty of its rows, or the kind of error."""
    monkeypatch.setattr(os, "fsync", lambda _descriptor: None)
    driver, broker = Driver(tmp_path, JoinSettings(lateness=0), monkeypatch, snapshot_batches=2), Broker()
    for name, query in QUERIES.items():
        broker.register(name, query, language="xscl")
    driver.publish(broker)

    def join(*events, **timing):
        number = len(driver.told.rows)
        driver.batch(number, documents_of(events), Timing(**timing))
        if request.param != "runs on":
            driver.restart()
        if request.param == "replays":  # the logged timing counts, and not that of now
            driver.batch(number, documents_of(events))
        rows = driver.told.rows[number].to_pylist()
        return sorted(
            (row["error"]["kind"] if row["error"] else row["subscription_id"], row["document_id"], row["uncertainty"])
            for row in rows
        )

    sets = {each.has_absences: each.stream_set_id for each in broker.joins.stream_sets()}
    join.absences = sets[True]
    return join


def test_time_passes_for_an_idle_stream_set_and_other_streams_fire_nothing(join):
    assert join(event("order", 1, 0), event("order", 2, 0)) == []
    assert join(event("noise", 1, 100)) == []
    assert join(event("ship", 1, 5), advances=[Advance(join.absences, at(0), at(11))]) == [], "it was not idle"
    found = join(event("noise", 1, 101), advances=[Advance(join.absences, at(5), at(11))])
    assert found == [("unshipped", "order-2-0", None)]


def test_when_a_hold_ends_totals_are_uncertain_and_absences_still_wait(join):
    orders = [event("order", key, second) for key, second in [(1, 1), (2, 2), (2, 3), (3, 4), (4, 5)]]
    assert join(event("ship", 0, 0)) == []
    assert join(*orders, event("order", 9, 50), progress=[InputProgress(None, None)]) == []
    ended = [InputProgress(None, None, holds=False)]
    assert join(event("order", 8, 51), progress=ended) == [("many", "order-2-3", "unread_input")]
    assert join(progress=ended, advances=[Advance(join.absences, at(51), at(55))]) == []
    back = [event("ship", 1, 6), event("ship", 2, 7)]
    assert join(*back, progress=[InputProgress(None, at(7))]) == []
    found = join(event("ship", 3, 8), event("ship", 4, 30), progress=[InputProgress(None, at(52))])
    found += join(event("ship", 9, 52))
    assert found == [("unshipped", "order-4-5", None)], "the shipment of 4 came after its window"
    assert join(event("ship", 0, 70)) == [("unshipped", "order-8-51", None)]


@pytest.fixture
def idle_time(tmp_path, monkeypatch):
    """Starts the idle time of a query, without the thread that counts."""
    monkeypatch.setattr(IdleTime, "_watch", lambda _: None)
    home = open_folder(tmp_path, "checkpoint")
    return lambda **settings: IdleTime(
        SimpleNamespace(spark=None, logs=SparkLogs(home)), home, JoinSettings(grace="0 s", **settings)
    )


def test_each_stream_set_keeps_its_own_idle_time(idle_time):
    (idle := idle_time()).note({1: SetTime(100, 150, 0), 2: SetTime(9000, None, 0)})
    idle._uptime.total_us += 50
    assert idle.timing(is_tick=False, has_clock=True).advances == []
    idle.note({1: SetTime(100, 150, 0), 2: SetTime(9500, None, 0)})
    idle._uptime.total_us += 1
    idle._save()
    assert idle_time().timing(is_tick=True, has_clock=True) == ((), None, [(1, 100, 151), (2, 9500, 9501)], None)


def test_stream_sets_continue_the_idle_time_of_a_release(idle_time, tmp_path):
    (tmp_path / "sardonyx-idle.json").write_text('{"uptime_us": 70, "idle": [100, 10], "next_us": 150}')
    assert idle_time().timing(is_tick=True, has_clock=True).advance_us == 160 - 60_000_000
    idle = idle_time(lateness=0)
    assert idle.timing(is_tick=True, has_clock=True).advance_us == 160
    assert idle.timing(is_tick=False, has_clock=True).advance_us is None
    idle.note({1: SetTime(100, 150, 0)})
    assert idle.timing(is_tick=False, has_clock=True).advances == [(1, 100, 160)]
    idle.note({2: SetTime(100, 150, 0)})  # a join without a stream has another id now
    assert idle.timing(is_tick=False, has_clock=False).advances == []
    assert idle.timing(is_tick=True, has_clock=False).advances == [(2, 100, 160)]


def test_only_stream_sets_with_dated_documents_wait_for_lateness(idle_time):
    (idle := idle_time()).note({1: SetTime(100, 150, 0), 2: SetTime(100, 150, 60_000_000)})
    idle._uptime.total_us += 51
    idle._save()
    assert idle_time().timing(is_tick=True, has_clock=True).advances == [(1, 100, 151), (2, 100, 151 - 60_000_000)]
