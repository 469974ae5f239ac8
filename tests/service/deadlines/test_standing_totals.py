"""A total that is past its limit when its join is saved notifies once."""

from dataclasses import replace
from datetime import timedelta

import pytest

from sardonyx import Document
from sardonyx.service.accounts import editing
from sardonyx.store import suspension
from tests.service.deadlines.conftest import GRACE, SPENT, at, for_both_owners, on_both, payment
from tests.service.deadlines.inputs import send

WAIT = 60 + 2 * GRACE


def spent(name, card, amount, seconds=0):
    payload = f"<payment><card>{card}</card><amount>{amount}</amount></payment>"
    return Document(name, payload, "shop", at(seconds))


def totals(rig, name="watch"):
    while rig.service.stages.joins.rebuild():
        pass
    return sorted((told.document_id, told.details.total) for told in rig.told(name))


@on_both
def test_it_notifies_once_with_its_present_value(rig):
    rig.start()
    rig.publish(payment("z", 5000, 0), payment("a", 4000, 1))
    rig.subscribe(SPENT)
    rig.subscribe(SPENT.replace("sum(v) > 1000", "count() > 1"), "count")
    assert (totals(rig), totals(rig, "count")) == ([("a", "9000")], [("a", "2")])
    for number, seconds in enumerate(range(10, 1500, 80)):
        if number in (1, 4):
            rig.crash()
            rig.start()
        if number == 6:
            editing.pause(rig.account, "watch")
            editing.resume(rig.account, "watch")
        rig.publish(payment(f"p{number}", 600, seconds))
    rig.publish(payment("again", 2000, 3000))
    rig.idle(WAIT)
    assert (rig.absent(), rig.absent("count")) == (["a", "again"], ["a"])


@for_both_owners
def test_only_the_keys_that_are_still_past_the_limit_notify(past, tenant):
    past.start()
    past.become(tenant)
    send(past, spent("expired", "expired", 2000), spent("half expired", "half", 900))
    past.clock.move(timedelta(minutes=4))
    send(past, spent("half", "half", 900), spent("high", "high", 1001), spent("low", "low", 1000))
    send(past, spent("bought", "refunded", 2000), spent("refund", "refunded", -1500))
    past.clock.move(timedelta(minutes=7))
    past.subscribe(SPENT)
    past.idle(WAIT)
    assert totals(past) == [("high", "1001")]


@pytest.mark.parametrize(("having", "expected"), [("avg(v) > 1000", ["high"]), ("min(v) < 500", ["low", "second"])])
def test_other_aggregates_are_those_of_the_whole_window(rig, having, expected):
    rig.start()
    rig.publish(spent("first", "mixed", 1100), spent("second", "mixed", 100, 1))
    rig.publish(spent("high", "high", 1100, 2), spent("low", "low", 100, 3))
    rig.subscribe(SPENT.replace("sum(v) > 1000", having))
    rig.idle(WAIT)
    assert sorted(rig.absent()) == expected


def test_a_lower_limit_notifies_only_the_keys_that_the_former_limit_did_not(rig):
    rig.start()
    rig.subscribe(SPENT)
    rig.publish(spent("high", "high", 2000), spent("middle", "middle", 700, 1), spent("low", "low", 100, 2))
    rig.idle(WAIT)
    rig.subscribe(SPENT.replace("1000", "500"))
    rig.subscribe(SPENT.replace("1000", "600"))
    rig.idle(WAIT)
    assert totals(rig) == [("high", "2000"), ("middle", "700")]


def test_an_edit_keeps_a_notification_that_was_about_to_be_sent(rig):
    rig.start()
    rig.subscribe(SPENT)
    rig.publish(payment("p1", 700, 0))
    rig.idle(WAIT)
    rig.publish(payment("p2", 700, 100))
    assert totals(rig) == []
    rig.subscribe(SPENT.replace("1000", "500"))
    rig.idle(WAIT)
    assert totals(rig) == [("p2", "1400")]


def test_a_new_document_counts_although_it_is_not_newer_than_a_silent_result(rig):
    rig.start()
    rig.publish(spent("stored", "first", 2000, 10))
    rig.subscribe(SPENT)
    rig.publish(spent("new", "second", 2000, 10), spent("more", "first", 1, 10))
    rig.idle(WAIT)
    assert rig.absent() == ["stored", "new"]


def test_a_replay_that_starts_again_does_not_repeat_it(past, stepwise):
    past.start()
    send(past, payment("p1", 5000, 0))
    past.subscribe(SPENT)
    while not past.told():
        assert past.service.stages.joins.rebuild()
    assert past.account.is_rebuilding()
    past.crash()
    past.clock.move(timedelta(seconds=30))
    past.start()
    assert totals(past) == [("p1", "5000")]


def test_a_stream_may_state_its_time_in_the_documents(rig):
    def dated(name, seconds):
        payload = payment(name, 700, 0).payload.replace("<payment>", f"<payment at='{at(seconds).isoformat()}'>")
        return replace(payment(name, 0, 0), payload=payload, timestamp=None)

    rig.joins = {"timestamps": {"shop": "/*/@at"}}
    rig.start()
    rig.publish(dated("expired", 0), dated("p1", 500), dated("p2", 700))
    rig.subscribe(SPENT)
    assert totals(rig) == [("p2", "1400")]


@pytest.mark.parametrize("change", ["higher limit and back", "suspension", "pause during the replay"])
@pytest.mark.parametrize("kind", ["default result", "SELECT", "long key"])
def test_a_key_that_has_stayed_past_the_limit_is_not_reported_again(past, stepwise, change, kind):
    query = f"SELECT <high/> FROM {SPENT}" if kind == "SELECT" else SPENT
    card = "a" * 500 if kind == "long key" else "a"
    past.start()
    send(past, spent("p1", card, 2000))
    past.idle(9)
    send(past, spent("p2", card, 1))
    past.subscribe(query)
    while not past.told():
        assert past.service.stages.joins.rebuild()
    if change == "pause during the replay":
        editing.pause(past.account, "watch")
    elif change == "suspension":
        totals(past)
        with past.service.store.writing() as connection:
            suspension.suspend(connection, {"watch": "it costs too much"}, past.clock.now(), None)
        past.service.stages.publishing.refresh()
    else:
        totals(past)
        past.subscribe(query.replace("1000", "5000"))
        totals(past)
    past.idle(30)
    send(past, spent("p3", card, 1))
    past.idle(30)
    if change == "higher limit and back":
        past.subscribe(query)
    else:
        editing.resume(past.account, "watch")
    totals(past)
    past.idle(WAIT)
    assert totals(past) == [("p2", None if kind == "SELECT" else "2001")]


@for_both_owners
@pytest.mark.parametrize(
    "publisher", ["shop/payment", "shop/payment[card->a] NOT FOLLOWED BY{a = b, 1 min} depot/x->b"]
)
def test_a_total_of_a_derived_stream_notifies_once(past, tenant, publisher):
    past.start()
    past.become(tenant)
    past.subscribe(f"{publisher} PUBLISH checked", "check")
    send(past, spent("p1", "a", 700), spent("p2", "a", 800), spent("low", "b", 900))
    past.idle(100)
    past.subscribe(SPENT.replace("shop/", "checked//"))
    assert [total for _, total in totals(past)] == ["1500"]
    past.subscribe(SPENT.replace("shop/", "checked//").replace("1000", "800"))
    for number in range(6):
        totals(past)
        send(past, spent(f"more{number}", "a", 2000))
        past.idle(200)
    assert [told.details.total for told in past.told()] == ["1500", "900"]


def test_a_count_that_is_already_too_low_notifies_once(past):
    too_few = SPENT.replace("sum(v) > 1000", "count() < 4")
    past.start()
    for number in range(14):
        send(past, spent(f"rare{number}", "rare", 1))
        send(past, *(spent(f"busy{number}-{copy}", "busy", copy) for copy in range(4)))
        past.idle(280)
        if number == 5:
            past.subscribe(too_few)
            assert len(totals(past)) == 1
        if number == 7:
            past.subscribe(too_few.replace("< 4", "< 5"))
        if number == 9:
            editing.pause(past.account, "watch")
            editing.resume(past.account, "watch")
        totals(past)
    assert [told.details.key for told in past.told()] == [{"c": "rare"}]
