"""A rebuild delays alarms as an outage does: an undated reply counts if it is read before its deadline fires."""

import pytest

from sardonyx.store import tables
from sardonyx.store.joins import join_rebuilds
from tests.service.deadlines.conftest import GRACE, for_both_owners, order, ship, without_lateness
from tests.service.deadlines.inputs import rebuild, seconds, send

pytestmark = pytest.mark.usefixtures("stepwise")
DOWNTIME = 40


def unshipped(window, lower=-5):
    return f"shop/order[id->a] NOT FOLLOWED BY{{a = b, {lower} s TO {window} s}} depot/ship[order->b]"


def begin(rig, query, tenant=None):
    """Open the deadlines of the orders 1 and 2, and let enough time pass for a heartbeat."""
    rig.start()
    rig.become(tenant)
    rig.subscribe(query)
    with rig.service.store.writing() as connection:  # the store has used the machine's clock
        connection.execute(tables.subscription.update().values(changed_at=rig.clock.now() - seconds(1)))
    send(rig, order(1), order(2))
    rig.idle(70)


def finish_rebuild(rig):
    """Unlike `Rig.idle`, this fires no deadline."""
    while rig.service.stages.joins.rebuild():
        pass


def kill(rig):
    rig.crash()
    rig.clock.move(seconds(DOWNTIME))
    rig.start()


def interrupt(rig, moment, monkeypatch):
    """Kill the service at some moment of the rebuild that is due."""
    if moment == "during":
        assert all(rig.service.stages.joins.rebuild() for _ in range(3))
    elif moment == "saved":  # the state is saved, but the store still says that the rebuild is due
        with monkeypatch.context() as patched:
            patched.setattr(join_rebuilds, "finish", lambda *_: None)
            while not rig.service.stages.joins._deadlines.engine(rig.account.scope.prefix).rebuilt:
                rig.service.stages.joins.rebuild()
    elif moment == "finished":
        finish_rebuild(rig)
    kill(rig)


@pytest.mark.combinations_in_soak
@for_both_owners
@pytest.mark.parametrize("moment", ["before", "during", "saved", "finished"])
@pytest.mark.parametrize("reply", ["at the start", "after the rebuild"])
def test_a_kill_lets_no_deadline_fire_whose_reply_is_stored(past, monkeypatch, tenant, moment, reply):
    begin(past, unshipped(1000), tenant)
    past.subscribe(unshipped(5))
    interrupt(past, moment, monkeypatch)
    if reply == "after the rebuild":
        past.idle(DOWNTIME / 2)
    send(past, ship(1, 0))
    past.idle(2 * DOWNTIME + 2 * GRACE)
    assert past.absent() == ["o2"]


def test_a_deadline_that_a_rebuild_restores_waits_for_retries(past):
    begin(past, unshipped(80))
    past.subscribe(unshipped(90))  # due during the downtime
    kill(past)
    send(past, order(3))
    past.idle(DOWNTIME / 2)
    assert [outage.cause for outage in past.account.pending("watch").held] == ["down"]
    send(past, ship(1, 0))
    past.idle(2 * DOWNTIME + 2 * GRACE)
    assert past.absent() == ["o2", "o3"]


@pytest.mark.parametrize("then", ["edit during the rebuild", "later edits", "lost snapshot"])
def test_a_reply_that_is_read_during_a_rebuild_counts_for_good(past, then):
    begin(past, unshipped(1000))
    past.subscribe(unshipped(5))
    send(past, ship(1, 0), order(3))
    past.clock.move(seconds(8))
    send(past, ship(3, 0))
    if then == "edit during the rebuild":
        assert past.service.stages.joins.rebuild()
        past.subscribe(unshipped(6))
    finish_rebuild(past)
    if then == "later edits":
        for window in (6, 7):
            past.subscribe(unshipped(window))
            finish_rebuild(past)
    elif then == "lost snapshot":
        rebuild(past)
        past.start()
    past.idle(2 * DOWNTIME + 2 * GRACE)
    assert past.absent() == ["o2"]


def test_the_new_window_applies_to_replies_after_the_rebuild(past):
    begin(past, unshipped(1000))
    past.subscribe(unshipped(75))
    finish_rebuild(past)
    past.clock.move(seconds(8))
    send(past, ship(1, 0))
    past.idle(2 * GRACE)
    assert past.absent() == ["o1", "o2"]


def test_a_reply_during_a_rebuild_meets_a_positive_lower_bound(past):
    begin(past, unshipped(1000, lower=10))
    past.subscribe(unshipped(80, lower=10))
    send(past, ship(1, 0))
    past.idle(3 * GRACE)
    assert past.absent() == ["o2"]


@without_lateness
def test_a_dated_reply_is_too_late_however_long_the_rebuild_takes(rig):
    rig.start()
    rig.subscribe(unshipped(1000))
    rig.publish(order(1, 0), order(2, 20))
    rig.subscribe(unshipped(5))
    rig.publish(ship(1, 21), ship(2, 22))
    rig.idle(2 * GRACE)
    assert rig.absent() == ["o1"]
