"""Documents that are ahead of a slower input wait in the store, so that a backlog does not fill the join state."""

from dataclasses import replace
from datetime import timedelta

import pytest

from sardonyx import Broker, Document, Subscription
from sardonyx.service.accounts import editing
from sardonyx.service.joins.engines.join_state import JoinMemory
from sardonyx.service.joins.time.queues import JoinQueues
from sardonyx.store.service.maintenance import retention
from tests.service.conftest import stop_jobs
from tests.service.deadlines.conftest import (
    GRACE,
    SPENT,
    UNSHIPPED,
    Rig,
    at,
    for_both_owners,
    on_both,
    order,
    payment,
    ship,
)
from tests.service.deadlines.inputs import SHIPPED, Feed, kinds, rebuild, start, take_over, undated

LIMIT = 400_000
"""Half of the orders would fill it, and one window has three."""
ORDERS = [replace(order(n, 30 * n), payload=f"<order><id>{n}</id>{f'{n:02}' * 10_000}</order>") for n in range(40)]
SHIPS = [*(ship(n, 30 * n + 5) for n in range(40) if n % 10), ship("last", 2000)]
UNANSWERED = ["o0", "o10", "o20", "o30"]
QUERIES = {"watch": UNSHIPPED, "shipped": SHIPPED}


def set_up(rig, tenant=None, joins=None, **settings):
    rig.joins = {"lateness": 0}  # `LIMIT` has room for one window
    shop, depot = Feed(rig, "shop"), Feed(rig, "depot")
    broker = {"notification_ids": "without_stream", "joins": joins or ({} if tenant else {"state_bytes": LIMIT})}
    start(rig, shop, depot, broker=broker, **settings)
    rig.become(tenant, join_state_bytes=LIMIT)
    for name, query in QUERIES.items():
        rig.subscribe(query, name)
    return shop, depot


def queued_bytes(rig):
    return rig.service.stages.joins.status.queued_bytes()


def conditions(rig):
    found = rig.service.stages.publishing.conditions.of(rig.account.scope.prefix, "")
    return {key.kind for key in found}


def catch_up(rig, *feeds):
    rig.idle(18 + GRACE, lambda: [feed.poll() for feed in feeds])


def assert_as_if_sorted(rig):
    broker = Broker()
    broker.register_many([(rig.account.scope.prefix + name, query, "xscl") for name, query in QUERIES.items()])
    expected = broker.publish_many(sorted(ORDERS + SHIPS, key=lambda document: document.timestamp)).notifications
    told = rig.told() + rig.told("shipped")
    assert sorted(row.notification_id for row in told) == sorted(row.notification_id for row in expected)
    assert {row.details.uncertainty for row in rig.told()} == {None}
    assert rig.service.dead_letters() == []
    assert (len(told), queued_bytes(rig)) == (40, 0)


@pytest.mark.parametrize(
    ("rig", "tenant", "end"),
    [
        ("sqlite", None, Rig.crash),
        pytest.param("sqlite", "acme", rebuild, marks=pytest.mark.soak),
        pytest.param("postgresql", "acme", take_over, marks=pytest.mark.soak),
    ],
    indirect=["rig"],
)
def test_a_backlog_gives_the_notifications_of_the_sorted_documents_through_a_restart(rig, tenant, end):
    shop, depot = set_up(rig, tenant)
    rig.account.register(Subscription("orders", "/order", stream="shop"))
    shop.poll(*ORDERS)
    assert len(rig.told("orders")) == 40
    depot.poll(*SHIPS[:10])
    rig.idle(0)
    assert len(rig.told("shipped")) == 10
    assert (waiting := queued_bytes(rig)) > 0
    end(rig)
    start(rig, shop, depot)
    assert queued_bytes(rig) == waiting
    depot.poll(*SHIPS[10:])
    catch_up(rig, shop, depot)
    assert_as_if_sorted(rig)
    assert len(rig.told("orders")) == 40


def test_waiting_documents_outlast_retention_an_edit_and_a_failed_transaction(rig, monkeypatch):
    shop, depot = set_up(rig, "acme")
    shop.poll(*ORDERS, Document("broken", "<order>", "shop", at(1500)))
    rig.subscribe(SHIPPED.replace("1 min", "2 min"), "added")
    assert [letter.document_id for letter in rig.service.dead_letters()] == ["broken"]
    retention.delete_old(rig.service.store, {"shop": 1}, rig.clock.now() + timedelta(days=2), {})
    assert 30 < len(kept := rig.service.documents(stream="shop")) < 40
    depot.poll(*SHIPS)
    remove = JoinQueues.remove

    def fail(*arguments):
        remove(*arguments)
        raise OSError("the disk fails")

    with monkeypatch.context() as patch, pytest.raises(OSError, match="the disk fails"):
        patch.setattr(JoinQueues, "remove", fail)
        rig.idle(0)
    catch_up(rig, shop, depot)
    assert_as_if_sorted(rig)
    assert len(rig.told("added")) == len({document.document_id for document in kept} - set(UNANSWERED))


@pytest.mark.parametrize("is_up", [True, False])
def test_a_quiet_or_failed_source_delays_no_pair_while_the_state_has_room(rig, is_up):
    shop, depot = set_up(rig)
    depot.is_up = is_up
    shop.poll()
    depot.poll()
    rig.idle(2)
    for number in range(1, 7):
        rig.publish(ORDERS[number])
        rig.publish(SHIPS[number - 1])
        assert len(rig.told("shipped")) == number


def test_the_queue_of_one_tenant_delays_no_other_and_goes_with_its_last_join(rig):
    shop, depot = set_up(rig, "acme")
    rig.become("large")
    rig.subscribe(SHIPPED)
    catch_up(rig, shop, depot)
    rig.publish(*ORDERS, *SHIPS)
    assert len(rig.told()) == 36
    rig.become("acme")
    rig.run(rig.service.report_conditions())
    assert "joins-waiting" in conditions(rig)
    for name in QUERIES:
        rig.account.unregister(name)
    rig.idle(0)
    rig.run(rig.service.report_conditions())
    assert (queued_bytes(rig), conditions(rig)) == (0, set())


def test_the_wait_ends_when_the_slower_source_turns_out_to_be_empty(rig):
    shop, depot = set_up(rig)
    shop.poll(*ORDERS)
    catch_up(rig, shop, depot)
    assert (rig.absent(), kinds(rig), queued_bytes(rig)) == ([f"o{n}" for n in range(38)], [], 0)


@on_both
def test_an_absence_is_uncertain_if_its_request_was_waiting_when_the_join_was_added(rig):
    shop, depot = set_up(rig)
    shop.poll(*ORDERS[:6])
    rig.subscribe(UNSHIPPED.replace("ship[", "approval["), "added")
    catch_up(rig, shop, depot)
    assert {row.details.outages[0].cause for row in rig.told("added")} == {"rebuilt"}
    assert {row.details.outages for row in rig.told()} == {()}


def test_an_absence_is_certain_if_its_request_was_waiting_when_the_join_was_edited(rig):
    shop, depot = set_up(rig)
    shop.poll(*ORDERS[:6])
    rig.subscribe(UNSHIPPED.replace("1 min", "59 s"))
    catch_up(rig, shop, depot)
    assert rig.absent()[:3] == ["o0", "o1", "o2"]
    assert {row.details.outages for row in rig.told()} == {()}


def test_a_full_queue_is_reported_and_suspends_no_join(rig):
    shop, _ = set_up(rig, "acme", join_queue_bytes=50_000)
    shop.poll(*(replace(document, timestamp=at(0)) for document in ORDERS))
    rig.idle(0)
    assert 0 < queued_bytes(rig) <= 50_000
    assert "join-queue-full" in conditions(rig)
    assert kinds(rig).count("state_limit") > 3
    assert len(rig.service.stages.joins.status.tenant_extents("@acme:")) == 2


def running_joins(rig):
    return len(rig.service.stages.joins.status.tenant_extents("@acme:"))


def test_requests_wait_for_a_failing_source_within_the_hold_timeout(rig):
    shop, depot = set_up(rig, "acme", joins={"hold_timeout": "1 h"})
    rig.account.unregister("shipped")
    depot.is_up = False
    depot.poll()
    shop.poll(*ORDERS[:30])
    catch_up(rig, shop)
    shop.poll(*ORDERS[30:])
    assert (rig.absent(), kinds(rig)) == ([], [])
    depot.is_up = True
    depot.poll(*SHIPS)
    catch_up(rig, shop, depot)
    assert (rig.absent(), kinds(rig), queued_bytes(rig)) == (UNANSWERED, [], 0)


def test_a_dead_source_of_requests_stops_no_join_beyond_the_hold_timeout(rig):
    shop, depot = set_up(rig, "acme", joins={"hold_timeout": "40 s"})
    rig.subscribe(SHIPPED.replace("1 min", "450 s"), "shipped")
    catch_up(rig, shop, depot)
    shop.is_up = False
    shop.poll()
    rig.idle(10, depot.poll)
    rig.publish(*sorted(ORDERS + SHIPS, key=lambda document: document.timestamp))
    catch_up(rig, depot)
    catch_up(rig, depot)
    assert (rig.absent(), len(rig.told("shipped")), queued_bytes(rig)) == (UNANSWERED, 36, 0)


def test_an_absence_without_open_deadlines_delays_no_pair_beyond_the_hold_timeout(rig):
    shop, depot = set_up(rig, "acme", joins={"hold_timeout": "5 s"})
    rig.subscribe(UNSHIPPED.replace("order[", "quote["))
    rig.subscribe(SHIPPED.replace("1 min", "1 h"), "shipped")
    depot.is_up = False
    depot.poll()
    rig.publish(*ORDERS[:16], SHIPS[13])
    catch_up(rig, shop)
    assert (len(rig.told("shipped")), kinds(rig), queued_bytes(rig)) == (1, [], 0)


def test_a_backlog_does_not_fill_the_memory_that_tenants_share(rig):
    shop, depot = set_up(rig, "acme", joins={"state_bytes": LIMIT})
    rig.become("large")
    rig.subscribe()
    depot.poll()
    shop.poll()
    rig.idle(0)
    rig.publish(*ORDERS)
    for _ in range(2):
        assert rig.service.stages.joins._tenant_joins.measure() == {}
        rig.idle(0)
    depot.poll(*SHIPS)
    catch_up(rig, shop, depot)
    assert (rig.absent(), kinds(rig), queued_bytes(rig)) == (UNANSWERED, [], 0)


def test_an_outage_beyond_the_hold_timeout_suspends_no_join(rig):
    shop, depot = set_up(rig, "acme")
    depot.is_up = False
    depot.poll()
    shop.poll(*ORDERS)
    rig.idle(330, shop.poll)
    assert kinds(rig).count("state_limit") > 3
    assert running_joins(rig) == 2


@pytest.mark.parametrize("is_backlog", [True, False])
def test_undated_documents_give_strikes_unless_a_backlog_has_filled_the_state(past, is_backlog):
    shop, depot = set_up(past, "acme")
    catch_up(past, *([depot] if is_backlog else [shop, depot]))
    (shop.poll if is_backlog else past.publish)(*map(undated, ORDERS[:30]))
    catch_up(past, shop, depot)
    past.publish(*map(undated, ORDERS[30:]))
    assert "state_limit" in kinds(past)
    assert (running_joins(past) == 2) == is_backlog


@for_both_owners
def test_a_join_that_is_paused_and_resumed_gets_the_waiting_documents(rig, tenant):
    shop, depot = set_up(rig, tenant)
    shop.poll(*ORDERS)
    assert queued_bytes(rig)
    assert editing.pause(rig.account, "watch").warnings == ()
    editing.resume(rig.account, "watch")
    depot.poll(*SHIPS)
    catch_up(rig, shop, depot)
    assert rig.absent() == UNANSWERED


def test_a_reply_that_comes_after_its_absence_in_a_backlog_is_a_dead_letter(rig):
    shop, depot = set_up(rig)
    rig.account.unregister("shipped")
    shop.poll(*ORDERS)
    depot.poll(*SHIPS[:20])
    rig.idle(0)
    assert "o0" in rig.absent()
    depot.poll(ship(0, 5))
    assert kinds(rig) == ["late_document"]


@pytest.mark.parametrize("down_seconds", [0, 60])
def test_a_reply_after_its_absence_is_also_a_dead_letter_just_after_a_restart(rig, down_seconds):
    shop, depot = set_up(rig)
    rig.account.unregister("shipped")
    shop.poll(*ORDERS)
    depot.poll(*SHIPS[:15])
    rig.idle(0)
    rig.stop()
    rig.clock.move(timedelta(seconds=down_seconds))
    start(rig, shop, depot)
    depot.poll(ship(0, 5))
    rig.idle(0)
    depot.poll(ship(10, 305))
    shop.poll(order("next", 1300))
    depot.poll(*SHIPS[15:25])
    rig.idle(0)
    assert rig.absent() == UNANSWERED[:3]
    depot.poll(ship(20, 605))
    assert kinds(rig) == ["late_document"] * 3


def test_what_documents_have_made_due_behind_a_hold_does_not_wait_for_grace(rig):
    start(rig, shop := Feed(rig, "shop"), broker={"joins": {"lateness": 0, "grace": "1 d"}})
    rig.subscribe(f"{SPENT} QUIET{{c, 1 h}}")
    rig.publish(payment("large", 2000, 0), payment("later", 1, 5))
    rig.idle(9)
    assert rig.absent() == []
    rig.idle(9, shop.poll)
    assert rig.absent() == ["large"]


@for_both_owners
def test_retention_keeps_the_documents_since_the_last_snapshot_if_the_next_one_fails(rig, tenant, monkeypatch):
    def fail(*_):
        raise OSError("the disk is full")

    stop_jobs(monkeypatch, "retention", "following subscriptions")
    rig.start(streams={"shop": {"keep_days": 1}, "depot": {"keep_days": 1}})
    rig.become(tenant)
    rig.subscribe()
    rig.publish(order(1), order(2))
    rig.service.stages.joins.save()
    rig.publish(ship(1, 5))
    with monkeypatch.context() as patch:
        patch.setattr(JoinMemory, "_save", fail)
        patch.setattr(rig.service._maintenance._join_windows, "read", lambda *_: [])  # the window would spare all three
        rig.run(rig.service._maintenance._delete_old(rig.clock.now() + timedelta(days=2), 60))
    assert [document.document_id for document in rig.service.documents()] == ["s1"]
    rig.crash()
    rig.start()
    rig.publish(ship(9, 1000))
    assert rig.absent() == ["o2"]


UNHEARD = "/unheard[id->a] FOLLOWED BY{a = b, 1 min} /unheard[id->b]"
LAST_YEAR = -365 * 86_400


def without_streams(query):
    return query.replace("shop/", "/").replace("depot/", "/")


def archived(number):
    return Document(f"a{number}", f"<unheard><id>{number}</id></unheard>", "archive", at(LAST_YEAR + number))


def set_up_joins(rig, *queries):
    """Start with one quiet source, and return its poll."""
    start(rig, depot := Feed(rig, "depot"), broker={"joins": {"state_bytes": LIMIT, "lateness": 0}})
    for number, query in enumerate(queries):
        rig.subscribe(query, f"other {number}" if number else "watch")
    depot.poll()
    rig.idle(0)
    return depot.poll


@pytest.mark.parametrize("heard", [0, 1], ids=["no time", "slow time"])
def test_no_document_waits_for_the_time_of_a_join_that_does_not_follow_its_stream(rig, heard):
    poll = set_up_joins(rig, SHIPPED.replace("1 min", "1 h"), UNHEARD)
    rig.publish(*map(archived, range(heard)), *ORDERS[:16], SHIPS[13])
    rig.idle(0)
    assert queued_bytes(rig)
    rig.idle(2, poll)
    assert (len(rig.told()), queued_bytes(rig), kinds(rig)) == (1, 0, [])


def test_documents_do_not_wait_for_the_time_that_they_would_give_a_join(rig):
    poll = set_up_joins(rig, SHIPPED.replace("1 min", "1 h"), UNHEARD)
    rig.publish(*ORDERS[:16])
    rig.publish(*(replace(archived(number), timestamp=at(500 + number)) for number in (1, 2)))
    assert "archive" in rig.service.stages.joins._timekeeper.queues.of("")
    rig.idle(0)
    rig.idle(2, poll)
    assert (queued_bytes(rig), kinds(rig)) == (0, [])


def test_waiting_documents_without_a_stream_move_the_time_of_their_join(rig):
    poll = set_up_joins(rig, without_streams(UNSHIPPED))
    rig.publish(*(replace(each, stream=None) for each in ORDERS[:14]))
    assert queued_bytes(rig)
    rig.idle(0)
    rig.idle(2, poll)
    assert (rig.absent(), queued_bytes(rig)) == ([f"o{n}" for n in range(11)], 0)


@pytest.mark.parametrize("query", [SHIPPED, without_streams(SHIPPED)], ids=["named", "unnamed"])
def test_a_join_that_has_no_time_keeps_no_document_in_the_state_of_another(rig, query):
    poll = set_up_joins(rig, query, UNHEARD)
    rig.publish(*ORDERS[:5], order("last", 1000))
    rig.idle(0)
    rig.idle(2, poll)
    rig.publish(order("next", 1001))
    assert rig.service.stages.joins._deadlines.engine("").stats()["join_state_bytes"] < len(ORDERS[0].payload)


def test_a_busy_stream_with_a_slow_clock_delays_no_join_that_names_other_streams(rig):
    poll = set_up_joins(rig, UNSHIPPED.replace("1 min", "1 s"), UNHEARD)
    rig.publish(order(1))
    for number in range(3):
        rig.idle(9, lambda number=number: (poll(), rig.publish(archived(number))))
    assert rig.absent() == ["o1"]


def test_a_new_stream_of_old_documents_does_not_borrow_the_time_of_a_live_one(rig):
    def archive(name, number, stream, second):
        return Document(f"{name}{number}", f"<{name}><id>{number}</id></{name}>", stream, at(LAST_YEAR + second))

    poll = set_up_joins(rig, "/request[id->a] NOT FOLLOWED BY{a = b, 1 min} /reply[id->b]", UNSHIPPED)
    rig.publish(order(1, 0))
    rig.idle(0)
    rig.idle(2, poll)
    rig.publish(archive("request", 1, "archive", 0), archive("request", 2, "archive", 500), order(2, 1))
    rig.idle(0)
    poll(archive("reply", 1, "depot", 5))
    rig.idle(0)
    assert (rig.absent(), kinds(rig)) == ([], [])
