"""A join that has started without the stored documents includes them later."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from sardonyx import Subscription
from sardonyx.errors import InvalidFieldError
from sardonyx.service.accounts import editing, inclusion
from tests.service.deadlines.conftest import SPENT, UNSHIPPED, for_both_owners, on_both, order, payment, ship
from tests.service.deadlines.inputs import send
from tests.service.deadlines.samples import become, finish_replay, upload


def start_empty(rig, query):
    rig.account.register(Subscription("watch", query, "xscl"), replay=False)
    rig.clock.move(datetime.now(UTC) - rig.clock.now())  # the store has recorded the start by the real clock


def is_left_out(rig):
    return bool(inclusion.left_out(rig.account, rig.account.subscription("watch")))


def reported(rig):
    return sorted(name.partition("~")[0] for name in rig.absent())


@on_both
@for_both_owners
def test_open_requests_are_added_and_none_is_reported_twice(rig, tenant):
    rig.start(publisher_retry_seconds=1)
    become(rig, tenant)
    send(rig, order("stored"), order("shipped"), ship("shipped", 0))
    start_empty(rig, UNSHIPPED.replace("1 min", "10 min"))
    upload(rig, order("sample"))
    send(rig, order("new"))
    assert (is_left_out(rig), rig.account.pending("watch").open) == (True, 1)
    for _ in range(2):  # the operator presses the button twice
        inclusion.include(rig.service, rig.account.scope.stored("watch"))
    finish_replay(rig)
    assert (is_left_out(rig), rig.account.pending("watch").open) == (False, 3)
    rig.idle(700)
    upload(rig, order("second sample"))
    inclusion.include(rig.account, "watch")
    rig.crash()
    rig.start()
    finish_replay(rig)
    rig.idle(700)
    assert reported(rig) == ["onew", "osample", "osecond sample", "ostored"]


def test_an_overdue_request_is_reported_only_if_the_join_was_watching_it(rig):
    rig.start()
    upload(rig, order("overdue sample"))
    start_empty(rig, UNSHIPPED)
    send(rig, order("watched"))
    rig.clock.move(timedelta(seconds=30))
    upload(rig, order("open sample"))
    rig.clock.move(timedelta(seconds=35))
    inclusion.include(rig.account, "watch")
    finish_replay(rig)
    rig.idle(100)
    assert reported(rig) == ["oopen sample", "owatched"]


def test_a_total_notifies_of_the_keys_that_only_the_included_documents_take_past_the_limit(rig, stepwise):
    def paid(name, card, amount):
        document = payment(name, amount, 0)
        return replace(document, payload=document.payload.replace("4711", card))

    rig.start()
    send(rig, paid("a1", "a", 600), paid("b1", "b", 600))
    start_empty(rig, SPENT)
    send(rig, paid("a2", "a", 600), paid("b2", "b", 2000), paid("c1", "c", 600))
    rig.idle(30)
    assert rig.absent() == ["b2"]
    inclusion.include(rig.account, "watch")
    upload(rig, paid("c2", "c", 500))
    inclusion.include(rig.account, "watch")
    finish_replay(rig)
    rig.idle(30)
    assert reported(rig) == ["a2", "b2", "c2"]


def test_nothing_is_offered_beyond_the_window_or_during_a_pause(rig):
    rig.start()
    send(rig, order("stored"))
    start_empty(rig, UNSHIPPED)
    assert is_left_out(rig)
    editing.pause(rig.account, "watch")
    assert not is_left_out(rig)
    with pytest.raises(InvalidFieldError, match="resume"):
        inclusion.include(rig.account, "watch")
    editing.resume(rig.account, "watch")
    assert is_left_out(rig)
    rig.clock.move(timedelta(minutes=2))
    assert not is_left_out(rig)


@on_both
@for_both_owners
def test_a_sample_that_equals_a_reported_request_is_not_offered(rig, tenant):
    rig.start()
    become(rig, tenant)
    start_empty(rig, UNSHIPPED)
    send(rig, order("late"))
    rig.idle(200)
    upload(rig, replace(order("late"), document_id="saved.xml"))
    assert not is_left_out(rig)
    upload(rig, order("lath"))
    inclusion.include(rig.account, "watch")
    finish_replay(rig)
    rig.idle(200)
    assert reported(rig) == ["olate", "olath"]


def test_a_sample_is_not_reported_after_its_later_copy(rig):
    rig.start()
    start_empty(rig, UNSHIPPED)
    upload(rig, replace(order("late"), document_id="saved.xml"))
    send(rig, order("late"))
    rig.idle(100)
    rig.subscribe(UNSHIPPED.replace("1 min", "5 min"))
    inclusion.include(rig.account, "watch")
    finish_replay(rig)
    editing.pause(rig.account, "watch")
    editing.resume(rig.account, "watch")
    finish_replay(rig)
    rig.idle(400)
    assert reported(rig) == ["olate"]


def test_deadlines_can_be_listed_while_another_thread_gives_up_a_rebuilt_join(rig, monkeypatch):
    rig.start()
    send(rig, order("stored"))
    rig.account.register(Subscription("watch", UNSHIPPED, "xscl"), replay=True)
    finish_replay(rig)
    engine = rig.service.stages.joins._deadlines.engine("")
    (state,) = engine.rebuilt
    assert engine.pending("watch", 1)[0] == 1
    monkeypatch.setattr(type(state), "answers_for", lambda *_: True)
    state.joins = {}
    assert engine.pending("watch", 1) == (0, [])
