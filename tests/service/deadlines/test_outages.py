"""An outage of a source, or of the service, is not taken for silence."""

import asyncio
from datetime import timedelta

import pytest
import sqlalchemy as sa

from sardonyx import Document
from sardonyx.service.contracts.sources import MessageBatch, Source
from sardonyx.store import Store
from tests.service.deadlines.conftest import (
    GRACE,
    UNSHIPPED,
    Rig,
    at,
    for_both_owners,
    on_both,
    order,
    ship,
    without_lateness,
)
from tests.service.deadlines.inputs import Depot, start_with


@without_lateness
@for_both_owners
def test_deadlines_wait_for_a_failing_source_of_their_streams(rig, tenant):
    poll = start_with(rig, depot := Depot())
    rig.become(tenant)
    rig.subscribe()
    rig.subscribe(UNSHIPPED.replace("depot/ship", "shop/payment"), "unpaid")
    poll()
    began = rig.clock.now()
    rig.publish(order(1), order(2))
    depot.is_up, depot.waiting = False, [ship(2, 30)]
    rig.idle(200, poll)
    assert (rig.absent(), sorted(rig.absent("unpaid"))) == ([], ["o1", "o2"])
    (held,) = rig.account.pending("watch").held
    assert (held.cause, held.stream, held.since, held.until) == ("failing", "depot", began, None)
    assert held.source == (None if tenant else "warehouse")
    assert (rig.account.pending("unpaid").held, rig.told("unpaid")[0].details.outages) == ((), ())
    assert b'sardonyx_join_time_held{cause="failing",stream="depot"} 1.0' in rig.service.metrics.text()
    depot.is_up = True
    rig.idle(50, poll)
    (told,) = rig.told()
    assert told.document_id == "o1"
    assert [(each.cause, each.since, each.until > began) for each in told.details.outages] == [("failing", began, True)]
    assert rig.account.deadlines().held == ()


@without_lateness
@pytest.mark.parametrize(("has_failed", "causes"), [(False, []), (True, ["failing"])])
def test_a_backlog_of_dated_replies_that_has_been_read_leaves_no_doubt(rig, has_failed, causes):
    poll = start_with(rig, depot := Depot())
    rig.subscribe()
    depot.waiting = [ship(7, 0)]
    poll()
    rig.publish(order(1), order(2))
    depot.is_up = not has_failed
    depot.waiting = [ship(2, 30)]
    rig.idle(200, poll if has_failed else lambda: None)
    assert (rig.absent(), [held.cause for held in rig.account.pending("watch").held]) == ([], causes or ["backlog"])
    depot.is_up = True
    rig.idle(50, poll)
    assert [(told.document_id, [it.cause for it in told.details.outages]) for told in rig.told()] == [("o1", causes)]


@without_lateness
def test_a_notice_during_an_outage_fires_nothing_and_makes_nothing_late(rig):
    poll = start_with(rig, depot := Depot())
    rig.subscribe()
    rig.publish(order(1))
    depot.is_up, depot.waiting = False, [ship(1, 30)]
    poll()
    rig.run(
        rig.service.stages.publishing.notices.about_endpoint("endpoint-failing", "hook", rig.clock.now(), "no answer")
    )
    assert len(rig.service.documents(stream="notices")) == 1
    depot.is_up = True
    poll()
    assert (rig.absent(), rig.service.dead_letters(), rig.service.deadlines().open) == ([], [], 0)


@without_lateness
def test_a_deadline_waits_for_the_next_poll(rig):
    poll = start_with(rig, depot := Depot(), interval=300)
    rig.subscribe()
    rig.publish(order(1), order(2))
    poll()
    depot.waiting = [ship(2, 0.5)]
    rig.idle(300)
    assert (rig.absent(), rig.service.deadlines().held) == ([], ())
    poll()
    rig.idle(300)
    poll()
    rig.idle(0)
    assert [(each.document_id, each.details.outages) for each in rig.told()] == [("o1", ())]


@without_lateness
def test_after_a_start_deadlines_wait_until_a_pushed_source_has_caught_up(rig):
    class Pushed(Source):
        async def batches(self):
            while True:
                yield await given.get()

        async def acknowledge(self, _batch):
            given.task_done()

    async def push(batch):
        given.put_nowait(batch)
        await given.join()
        while runner.health.is_disconnected:
            await asyncio.sleep(0.01)

    async def follow():
        return asyncio.create_task(runner.run())

    given = asyncio.Queue()
    start_with(rig, Pushed(), interval=None)
    (runner,) = rig.service.stages.supervisor.runners
    rig.subscribe()
    rig.publish(order(1))
    task = rig.run(follow())
    for batch in (MessageBatch(), MessageBatch([ship(7, 0)]), MessageBatch(is_caught_up=False)):
        rig.run(push(batch))
        rig.idle(40)
    assert (rig.absent(), [each.cause for each in rig.service.deadlines().held]) == ([], ["backlog"])
    rig.run(push(MessageBatch()))
    rig.idle(0)
    assert rig.absent() == ["o1"]
    task.cancel()


@without_lateness
@on_both
def test_other_streams_force_no_absence_and_it_names_the_outage_also_after_a_restart(rig):
    poll = start_with(rig, depot := Depot())
    rig.subscribe()
    poll()
    began = rig.clock.now()
    rig.publish(order(1))
    depot.is_up = False
    rig.idle(20, poll)
    rig.crash()
    rig.clock.move(timedelta(seconds=15))
    poll, restarted = start_with(rig, depot), rig.clock.now()
    rig.publish(Document("x", "<a/>", "shop", at(100)))
    rig.idle(20, poll)
    assert rig.absent() == []
    depot.is_up, depot.waiting = True, [ship(7, 100)]
    rig.idle(9, poll)
    said = {each.cause: each for each in rig.told()[0].details.outages}
    assert said.keys() == {"failing", "down"}
    assert (said["failing"].source, said["failing"].since) == ("warehouse", began)
    assert said["down"].until == restarted
    assert str(said["failing"]).startswith("The source warehouse of the stream depot was failing between ")


@without_lateness
@pytest.mark.combinations_in_soak
@on_both
@for_both_owners
@pytest.mark.parametrize("end", [Rig.stop, Rig.crash])
def test_downtime_does_not_count_but_each_run_does(rig, tenant, end):
    rig.start()
    rig.become(tenant)
    rig.subscribe()
    rig.publish(order(1))
    for _ in range(2):
        rig.idle(27)
        end(rig)
        rig.clock.move(timedelta(days=1))
        rig.start()
    rig.idle(6 + GRACE)
    assert rig.absent() == []
    rig.idle(1)
    (told,) = rig.told()
    assert [(each.cause, each.until - each.since) for each in told.details.outages] == 2 * [("down", timedelta(days=1))]


@without_lateness
def test_a_pause_of_the_process_does_not_count(rig):
    rig.start()
    rig.subscribe()
    rig.publish(order(1))
    rig.idle(9)
    rig.clock.move(timedelta(hours=1))
    rig.idle(50)
    assert rig.absent() == []


@without_lateness
def test_time_without_the_database_does_not_count(rig, monkeypatch):
    def fail(_store):
        raise sa.exc.OperationalError("", None, OSError("the database is away"))

    rig.start()
    rig.subscribe()
    rig.publish(order(1))
    rig.idle(9)
    with monkeypatch.context() as patch:
        patch.setattr(Store, "version", property(fail))
        for _ in range(5):
            rig.clock.move(timedelta(seconds=9))
            with pytest.raises(sa.exc.OperationalError):
                rig.idle(0)
    rig.idle(51 + GRACE)
    assert rig.absent() == []
    rig.idle(1)
    assert [each.cause for each in rig.told()[0].details.outages] == ["down"]
