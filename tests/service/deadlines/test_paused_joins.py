"""Resuming a join reports nothing of its pause: no false absence, and no flood."""

import pytest

from sardonyx import Document
from sardonyx.service.accounts import editing
from tests.service.deadlines.conftest import GRACE, SPENT, for_both_owners, order, payment, ship


@for_both_owners
@pytest.mark.parametrize("restart", [None, "while paused", "after resuming"])
def test_a_resumed_join_starts_empty(rig, tenant, restart):
    def restart_if(moment):
        if restart == moment:
            rig.crash()
            rig.start()

    rig.start()
    rig.become(tenant)
    rig.subscribe()
    rig.subscribe(SPENT, "spent")
    rig.publish(order("answered"), order("unanswered"), payment("p1", 600, 1))
    assert "2 open deadlines are dropped" in str(editing.pause(rig.account, "watch").warnings)
    editing.pause(rig.account, "spent")
    rig.publish(ship("answered", 5), order("meanwhile", 6))
    restart_if("while paused")
    rig.idle(61 + GRACE)
    for name in ("watch", "spent"):
        assert "it was paused" in str(editing.resume(rig.account, name).warnings)
    restart_if("after resuming")
    rig.publish(order("later", 100), payment("p2", 600, 101))
    rig.idle(161 + GRACE)
    assert (rig.absent(), rig.told("spent")) == (["olater"], [])


def test_a_request_of_the_pause_that_arrives_after_it_is_uncertain(past):
    def dated(name, document):
        return Document(name, document.payload, document.stream, past.clock.now())

    past.start(broker={"joins": {"lateness": "30 s"}})
    past.subscribe()
    editing.pause(past.account, "watch")
    late = dated("late", order(1))
    past.idle(2)
    past.publish(dated("reply", ship(1, 0)))
    past.idle(2)
    editing.resume(past.account, "watch")
    past.idle(2)
    past.publish(late, dated("new", order(2)))
    past.idle(120 + GRACE)
    assert {each.document_id: each.details.is_uncertain for each in past.told()} == {"late": True, "new": False}


def test_a_name_and_an_endpoint_change_no_deadline(rig):
    rig.start()
    rig.subscribe()
    rig.publish(order(1))
    editing.rename(rig.account, "watch", "Unshipped orders")
    known = rig.account.subscription("watch")
    rig.account.register(known.subscription, display_name="Late orders")
    rig.idle(61 + GRACE)
    assert (rig.absent(), rig.account.subscription("watch").shown_name) == (["o1"], "Late orders")
