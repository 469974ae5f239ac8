"""An outage delays an absence until sources and publishers have caught up, but does not lengthen its window."""

import shutil
import signal
import time
from dataclasses import replace
from datetime import timedelta

import pytest
import requests

from sardonyx import Broker
from sardonyx.store.joins import join_snapshots
from tests.service.deadlines.conftest import (
    GRACE,
    UNSHIPPED,
    Rig,
    for_both_owners,
    on_both,
    order,
    ship,
    without_lateness,
)
from tests.service.deadlines.inputs import Depot, certain, other, seconds, send, start_with, undated
from tests.service.process import serving
from tests.support.kafka_admin import until


@for_both_owners
@pytest.mark.parametrize("is_busy", [False, True])
def test_a_reply_that_waited_in_a_failing_source_is_in_time(past, tenant, is_busy):
    rig, poll = past, start_with(past, depot := Depot())
    rig.become(tenant)
    rig.subscribe()
    rig.subscribe(UNSHIPPED.replace("depot/ship", "shop/payment"), "unpaid")
    rig.subscribe(UNSHIPPED.replace("NOT ", ""), "shipped")
    began = rig.clock.now()
    poll()
    send(rig, order(1), order(2))

    def step():
        poll()
        if is_busy:
            other(rig)

    rig.idle(18, step)
    depot.is_up, depot.waiting = False, [undated(ship(2, 0))]
    rig.idle(198, step)
    assert (rig.absent(), sorted(rig.absent("unpaid"))) == ([], ["o1", "o2"])
    depot.is_up = True
    poll()
    rig.idle(197, step)
    assert rig.absent() == []
    rig.idle(1, step)
    ((name, due, outages),) = certain(rig)
    assert (name, round((due - began).total_seconds(), 3), outages) == ("o1", 60, ())
    assert (rig.told("shipped"), rig.service.dead_letters()) == ([], [])


@pytest.mark.combinations_in_soak
@on_both
@for_both_owners
def test_replies_that_waited_for_the_service_are_in_time_also_through_further_restarts(past, tenant):
    past.settings["publisher_retry_seconds"] = 60
    rig, poll = past, start_with(past, depot := Depot())
    rig.become(tenant)
    rig.subscribe()
    began = rig.clock.now()
    poll()
    send(rig, *map(order, (1, 2, 3, 4)))
    rig.idle(18, poll)
    for end, name in ((Rig.crash, 2), (Rig.stop, 3), (Rig.crash, 4)):
        end(rig)
        if rig.store is not None:
            rig.folder /= "standby"  # a process on another machine has only the database
        rig.clock.move(timedelta(hours=1))
        poll = start_with(rig, depot)
        other(rig)
        rig.idle(9)
        send(rig, ship(name, 0))
        poll()
        rig.idle(9, poll)
    assert rig.account.pending("watch").next_due == (due := began + seconds(60))
    rig.idle(5, poll)
    assert rig.absent() == []
    rig.idle(2 + GRACE, poll)
    # Publishers have had their whole minute only after the first outage.
    assert [(*row[:2], [outage.cause for outage in row[2]]) for row in certain(rig)] == [("o1", due, 2 * ["down"])]
    broker, name = Broker(), f"@{tenant}:watch" if tenant else "watch"
    broker.register_many([(name, UNSHIPPED, "xscl")])
    broker.publish(replace(order(1), timestamp=began))
    assert rig.told()[0].notification_id == broker.advance(due + seconds(1)).notifications[0].notification_id


@for_both_owners
def test_a_rebuilt_state_has_the_pauses(rig, tenant):
    rig.start()
    rig.become(tenant)
    rig.subscribe()
    rig.clock.move(seconds(5))
    began = rig.clock.now()
    send(rig, order(1), order(2))
    rig.idle(9)
    rig.clock.move(seconds(100))
    send(rig, ship(2, 0))
    data = rig.service.stages.settings.data
    join_snapshots.save(rig.service.store, {tenant or "": None})
    rig.crash()
    shutil.rmtree(data / "joins", ignore_errors=True)
    rig.start()
    assert [(each.documents, each.due) for each in rig.account.pending("watch").pending] == [
        (("o1",), began + seconds(60))
    ]


@pytest.mark.parametrize(
    ("down", "settings", "wait"), [(100, {}, 100), (864_000, {}, 3600), (5000, {"publisher_retry_seconds": 3700}, 3700)]
)
def test_an_overdue_deadline_waits_for_retries_as_long_as_the_outage_up_to_a_limit(past, down, settings, wait):
    past.clock.move(timedelta(days=-10))
    past.start(**settings)
    past.subscribe()
    past.subscribe(UNSHIPPED.replace("1 min", "20 s TO 1 min"), "bounded")
    due = past.clock.now() + seconds(60)
    send(past, order(1), order(2))
    past.idle(9)
    past.stop()
    past.clock.move(seconds(down))
    past.start()
    past.idle(wait - 1)
    send(past, ship(2, 0))
    waiting = past.account.pending("watch")
    assert (past.absent(), waiting.next_due, [outage.cause for outage in waiting.held]) == ([], due, ["down"])
    past.idle(1)
    assert certain(past) == certain(past, "bounded") == [("o1", due, ())]


@pytest.mark.parametrize("is_dated", [False, True])
def test_nights_without_the_service_do_not_add_up(past, is_dated):
    past.joins = {"lateness": 0} if is_dated else {}
    past.start(publisher_retry_seconds=18)
    past.subscribe(UNSHIPPED.replace("1 min", "3 d"))
    began = past.clock.now()
    past.publish(replace(order(1), timestamp=began if is_dated else None, arrival=began))
    for day in (1, 2, 3):
        past.idle(27)
        past.stop()
        past.clock.move(began + timedelta(days=day, seconds=-45) - past.clock.now())
        past.start()
    past.idle(45 + GRACE)
    assert past.absent() == []
    past.idle(1)
    assert [due for _, due, _ in certain(past)] == [began + timedelta(days=3)]


def test_the_wait_for_retries_outlasts_a_crash_before_the_first_tick(past):
    past.start()
    past.subscribe()
    send(past, *map(order, (1, 2, 3)))
    past.idle(9)
    past.stop()
    past.clock.move(seconds(100))
    for name in (2, 3):
        past.start()
        send(past, ship(name, 0))
        past.crash()
        past.clock.move(seconds(1))
    past.start()
    past.idle(102)
    assert past.absent() == ["o1"]


def test_an_outage_without_an_open_deadline_excuses_no_later_reply(past):
    past.start()
    past.subscribe()
    past.stop()
    past.clock.move(timedelta(hours=8))
    past.start()
    send(past, order(1))
    past.idle(61)
    send(past, ship(1, 0))
    assert past.absent() == ["o1"]


@for_both_owners
@pytest.mark.parametrize(("has_deadline", "has_reply"), [(True, True), (True, False), (False, True)])
def test_the_owner_is_told_of_windows_that_are_shorter_than_the_wait_for_retries(past, tenant, has_deadline, has_reply):
    past.start()
    past.become(tenant)
    past.subscribe()
    past.subscribe(UNSHIPPED.replace("1 min", "1 d"), "longer")
    if has_deadline:
        send(past, order(1))
    past.stop()
    past.clock.move(timedelta(hours=8))
    publishing = past.start().stages.publishing
    past.idle(18, publishing.joins.report_backlogs)
    send(past, ship(1, 0) if has_reply else order(2))
    past.idle(18, publishing.joins.report_backlogs)
    told = [
        (key.subject, condition.events, "may lose absences: 'watch'." in condition.text)
        for key, condition in publishing.conditions.all().items()
        if key.kind == "join-order"
    ]
    assert told == [(past.account.scope.prefix, 1, True)] * (has_deadline and has_reply)


def test_dated_replies_give_no_notice_of_the_wait_for_retries(past):
    past.start()
    past.subscribe("/order[id->a] NOT FOLLOWED BY{a = b, 1 min} /ship[order->b]")
    past.publish(replace(order(1), timestamp=past.clock.now(), arrival=past.clock.now()))
    past.stop()
    past.clock.move(timedelta(hours=8))
    publishing = past.start().stages.publishing
    past.idle(18, publishing.joins.report_backlogs)
    past.publish(replace(order(2), timestamp=past.clock.now(), arrival=past.clock.now()))
    past.idle(18, publishing.joins.report_backlogs)
    assert [key for key in publishing.conditions.all() if key.kind == "join-order"] == []


@without_lateness
def test_a_retried_reply_counts_without_a_dead_letter_if_its_stream_lags_behind_the_clock(past):
    past.start()
    past.subscribe()
    began = past.clock.now() - timedelta(minutes=10)
    past.publish(*(replace(order(name), timestamp=began, arrival=past.clock.now()) for name in (1, 2)))
    past.idle(9)
    past.stop()
    past.clock.move(seconds(100))
    past.start()
    past.publish(replace(order(3), timestamp=began + seconds(109)))
    past.idle(9)
    past.publish(replace(ship(2, 0), timestamp=began + seconds(30)))
    past.idle(100)
    assert (past.absent(), past.service.dead_letters()) == (["o1", "o3"], [])


def test_each_window_is_reported_once_although_a_pause_is_announced_late(past):
    rig, poll = past, start_with(past, depot := Depot(), interval=300)
    rig.subscribe()
    rig.subscribe(UNSHIPPED.replace("1 min", "2 min"), "longer")
    began = rig.clock.now()
    poll()
    send(rig, order(1))
    rig.idle(72)
    poll()
    rig.idle(27, lambda: other(rig))
    assert rig.absent() == ["o1"]
    depot.is_up = False
    poll()
    rig.idle(18)
    depot.is_up = True
    poll()
    rig.service.stages.joins._commits.count_notifications = (counts := []).append
    rig.idle(130, lambda: (poll(), other(rig)))
    assert (counts, certain(rig, "longer")) == ([1], [("o1", began + seconds(120), ())])


@without_lateness
def test_a_pause_does_not_excuse_a_reply_whose_own_time_is_too_late(past):
    past.start()
    past.subscribe()
    began = past.clock.now()
    send(past, order(1), order(2))
    past.idle(9)
    past.crash()
    past.clock.move(timedelta(hours=1))
    past.start(publisher_retry_seconds=60)
    past.publish(*(replace(ship(name, 0), timestamp=began + seconds(gap)) for name, gap in ((2, 59), (1, 61))))
    past.idle(61 + GRACE)
    assert [(each.document_id, [it.cause for it in each.details.outages]) for each in past.told()] == [("o1", ["down"])]


def test_an_absence_stays_uncertain_if_the_outage_may_have_held_up_its_own_document(past):
    poll = start_with(past, depot := Depot())
    past.subscribe(UNSHIPPED.replace("shop/", "depot/"))
    depot.is_up, depot.waiting = False, [undated(ship(1, 0)), replace(order(1), stream="depot", timestamp=None)]
    past.idle(18, poll)
    depot.is_up = True
    poll()
    past.clock.move(seconds(1))
    past.idle(63 + GRACE, poll)
    assert [each.cause for each in past.told()[0].details.outages] == ["failing"]


@without_lateness
def test_a_source_that_has_just_recovered_is_not_said_to_be_failing(rig):
    poll = start_with(rig, depot := Depot())
    rig.subscribe()
    rig.publish(order(1))
    depot.is_up, depot.waiting = False, [ship(2, 61)]
    rig.idle(20, poll)
    depot.is_up, held = True, []

    async def acknowledge(_batch):
        held.extend(rig.service.deadlines().held)

    depot.acknowledge = acknowledge
    poll()
    (outage,) = held
    assert "has had unread documents since" in str(outage)


@pytest.mark.soak
def test_after_a_kill_only_the_unanswered_request_is_reported(tmp_path):
    def call(method, path, **options):
        response = requests.request(method, f"{process.url}/v1/{path}", headers=process.headers, timeout=30, **options)
        response.raise_for_status()
        return response.json()

    (folder := tmp_path / "in").mkdir()
    settings = {"broker": {"joins": {"grace": "200 ms"}}, "streams": {"depot": {"sources": [{"folder": str(folder)}]}}}
    settings["publisher_retry_seconds"] = 30
    with serving(tmp_path, **settings) as process:
        call("PUT", "subscriptions/watch", json={"query": UNSHIPPED.replace("1 min", "30 s"), "language": "xscl"})
        for name in (1, 2, 3):
            call("PUT", f"streams/shop/documents/o{name}", data=order(name).payload)
        process.end(signal.SIGKILL)
    (folder / "s2.xml").write_text(ship(2, 0).payload)
    time.sleep(30)  # the window, which must be long enough for the requests before and after the kill
    with serving(tmp_path, **settings) as process:
        call("PUT", "streams/depot/documents/s3", data=ship(3, 0).payload)
        until(lambda: not call("GET", "deadlines")["open"] and call("GET", "notifications"), "the absence")
        time.sleep(0.5)
        assert [each["document_id"] for each in call("GET", "notifications")] == ["o1"]
