"""An edited join starts from the stored documents."""

from datetime import timedelta

import pytest
import sqlalchemy as sa

from sardonyx import Document, Subscription
from sardonyx.service.accounts import editing
from sardonyx.store import suspension, tables
from tests.service.deadlines.conftest import (
    GRACE,
    SPENT,
    UNSHIPPED,
    at,
    for_both_owners,
    on_both,
    order,
    payment,
    ship,
    without_lateness,
)
from tests.service.deadlines.inputs import Feed, start
from tests.support.expired import expire

SHIPPED = "shop/order[id->a] FOLLOWED BY{a = b, 1 min} depot/ship[order->b]"
UNORDERED = "depot/ship[order->b] NOT PRECEDED BY{b = a, 1 min} shop/order[id->a]"


def within(seconds, query=UNSHIPPED):
    return query.replace("1 min", f"{seconds} s")


def tick(seconds):
    """A document that only moves the time of all joins, also of a tenant's."""
    return ship(f"at{seconds}", seconds)


def waiting(rig, name="watch"):
    return [each.documents[-1] for each in rig.account.pending(name).pending]


def rebuilt_states(rig):
    return len(rig.service.stages.joins._deadlines.engine(rig.account.scope.prefix).rebuilt)


def take_turns(rig, count):
    """Returns whether the replay has more to do."""
    return all(rig.service.stages.joins.rebuild() for _ in range(count))


@without_lateness
@pytest.mark.combinations_in_soak
@on_both
@for_both_owners
@pytest.mark.parametrize("then", ["nothing", "crash", "lost snapshot"])
def test_a_longer_window_keeps_open_deadlines_and_reports_no_request_again(rig, tenant, then):
    rig.start()
    rig.become(tenant)
    rig.publish(order("earlier", 0))
    rig.subscribe()
    rig.publish(order("reported", 1), order("open", 30), order("shipped", 31), order("slow", 32), ship("shipped", 70))
    rig.subscribe("SELECT <late>{$a}</late> FROM " + within(100))  # which also changes the ids
    rig.publish(order("new", 71))
    if then != "nothing":
        with rig.service.store.writing() as connection:
            connection.execute(sa.delete(tables.join_snapshot).where(sa.literal(then == "lost snapshot")))
        rig.crash()
        for file in rig.folder.rglob("*.state") if then == "lost snapshot" else ():
            file.unlink()
        rig.start()
        rig.idle(0)
    assert (rig.absent(), waiting(rig)) == (["oreported"], ["oopen", "oslow", "onew"])
    rig.publish(ship("slow", 120), tick(135))
    assert rig.absent() == ["oreported", "oopen"]
    rig.idle(40 + GRACE)
    assert rig.absent() == ["oreported", "oopen", "onew"]
    assert not any(each.details.uncertainty for each in rig.told())


@without_lateness
@for_both_owners
def test_a_shorter_window_fires_the_overdue_deadlines_once(rig, tenant):
    rig.start()
    rig.become(tenant)
    rig.subscribe(within(100))
    rig.publish(*(order(number, 0) for number in range(40)), order("overdue", 60), order("shipped late", 61))
    rig.publish(order("open", 100), ship("shipped late", 110))
    reported = rig.absent()
    rig.subscribe(within(20))
    rig.subscribe(within(30))  # before the overdue deadline has fired
    rig.idle(0)
    assert (len(reported), rig.absent(), waiting(rig)) == (40, [*reported, "ooverdue"], ["oopen"])
    rig.subscribe(within(200))
    rig.idle(200 + GRACE)
    assert rig.absent() == [*reported, "ooverdue", "oopen"]


@without_lateness
def test_a_request_is_not_reported_again_after_its_notification_is_deleted(rig):
    rig.start()
    rig.subscribe()
    rig.publish(order(1), tick(70))
    with rig.service.store.writing() as connection:
        assert connection.execute(sa.delete(tables.notification)).rowcount == 1
    rig.subscribe(within(100))
    rig.subscribe(within(200))
    rig.publish(tick(300))
    assert rig.absent() == []


def test_an_edit_after_downtime_keeps_the_deadlines_that_wait_for_retries(past):
    rig = past
    rig.start()
    rig.subscribe()
    rig.publish(Document("o1", order(1).payload, "shop"), Document("o2", order(2).payload, "shop"))
    rig.idle(1)
    rig.stop()
    with rig.start().store.writing() as connection:
        connection.execute(tables.document.update().values(received_at=rig.clock.now()))
        connection.execute(tables.subscription.update().values(changed_at=rig.clock.now() - timedelta(minutes=1)))
    rig.stop()
    rig.clock.move(timedelta(seconds=200))
    rig.start()
    rig.publish(Document("s1", ship(1, 0).payload, "depot"))
    rig.subscribe(within(61))
    rig.idle(100)
    assert rig.absent() == []
    rig.idle(100 + 2 * GRACE)
    assert rig.absent() == ["o2"]


@without_lateness
@pytest.mark.parametrize("has_crashed", [False, True])
@pytest.mark.parametrize("is_replayed", [False, True])
def test_a_request_that_has_waited_in_a_source_is_uncertain_if_older_than_the_replay(
    rig, is_replayed, has_crashed, monkeypatch
):
    """The replay reaches back to the last document before the source failed."""
    monkeypatch.setattr("sardonyx.service.joins.engines.replay._RELEASE_US", 0)  # advances have the machine's time
    start(rig, shop := Feed(rig, "shop"))
    rig.subscribe()
    if not is_replayed:
        shop.poll(order("early", 0), tick(499))
        rig.idle(500, shop.poll)
    shop.is_up = False
    rig.idle(315, shop.poll)  # its hold ends
    rig.publish(*([tick(0)] if is_replayed else []), tick(500))
    rig.subscribe(within(61))
    if has_crashed:
        rig.crash()
        start(rig, shop)
    shop.is_up = True
    shop.poll(order("late", 50), order("timely", 490))
    rig.idle(400, shop.poll)
    marks = {each.document_id: each.details.uncertainty for each in rig.told() if each.document_id != "oearly"}
    assert marks == {"olate": None if is_replayed else "before_start", "otimely": None}


@without_lateness
@for_both_owners
def test_replayed_documents_count_for_later_pairs_and_totals(rig, tenant):
    rig.start()
    rig.become(tenant)
    rig.subscribe(within(10, SHIPPED), "pairs")
    rig.subscribe(SPENT + "0", "spent")
    rig.publish(order(1, 0), order(2, 0), payment("p1", 600, 1), payment("p2", 600, 2), ship(1, 30))
    rig.account.register_many([("pairs", SHIPPED, "xscl"), ("spent", SPENT, "xscl")])
    rig.idle(2 * GRACE)
    assert (rig.told("pairs"), [each.details.total for each in rig.told("spent")]) == ([], ["1200"])
    rig.subscribe(SPENT.replace("1000", "1500"), "spent")
    rig.publish(ship(2, 40), payment("p3", 600, 41))
    rig.idle(2 * GRACE)
    assert (rig.absent("pairs"), [each.details.total for each in rig.told("spent")]) == (["s2"], ["1200", "1800"])


@without_lateness
def test_a_total_that_was_about_to_be_notified_still_is(rig):
    rig.start()
    rig.subscribe(SPENT)
    rig.publish(payment("p1", 600, 1), payment("p2", 600, 2))
    rig.subscribe(SPENT.replace("1000", "1100"))
    rig.idle(2 * GRACE)
    assert rig.absent() == ["p2"]


@without_lateness
def test_a_quiet_period_continues(rig):
    query = "shop/payment[card->c][amount > 100] QUIET{c, 1 min}"
    rig.start()
    rig.subscribe(query)
    rig.publish(payment("p1", 600, 0), payment("p2", 600, 50))
    rig.subscribe(query.replace("100", "200"))
    rig.publish(payment("p3", 600, 100), payment("p4", 600, 200), payment("p5", 0, 300))
    assert rig.absent() == ["p1", "p4"]


@for_both_owners
def test_a_look_back_is_right_and_certain_until_the_main_state_takes_over(rig, tenant):
    rig.start()
    rig.become(tenant)
    rig.subscribe(UNORDERED)
    rig.publish(order(0, 0), order(1, 1000))
    rig.subscribe(within(100, UNORDERED))
    rig.publish(ship(1, 1010))
    rig.publish(ship(2, 1020), order(3, 4700), ship(4, 4710))
    assert rebuilt_states(rig) == 1
    rig.publish(ship(3, 4790), ship(5, 4800), order(6, 4900))
    assert rebuilt_states(rig) == 0
    assert [(each.document_id, each.details.uncertainty) for each in rig.told()] == [(f"s{n}", None) for n in (2, 4, 5)]


@without_lateness
@pytest.mark.combinations_in_soak
@on_both
@for_both_owners
@pytest.mark.parametrize("then", ["nothing", "crash", "edit", "edit of the ids"])
def test_documents_that_arrive_during_a_replay_notify_once(rig, stepwise, tenant, then):
    rig.start()
    rig.become(tenant)
    rig.subscribe(SHIPPED)
    rig.subscribe(SHIPPED, "unchanged")
    rig.publish(order(1, 0), order(2, 0), order(3, 0), ship(1, 1))
    rig.subscribe(within(100, SHIPPED))
    rig.publish(order(4, 2), ship(4, 3), ship(2, 4))
    assert (rig.absent(), rig.absent("unchanged")) == (["s1"], ["s1", "s4", "s2"])
    while rig.absent() == ["s1"]:
        assert take_turns(rig, 1)
    rig.publish(order(5, 5), ship(5, 6))
    if then == "crash":
        rig.crash()
        rig.start()
    elif then == "edit":
        rig.subscribe(within(200, SHIPPED))
    elif then == "edit of the ids":
        rig.subscribe("SELECT <shipped>{$a}</shipped> FROM " + within(100, SHIPPED))
    rig.idle(0)
    rig.publish(ship(3, 90))
    assert rig.absent() == ["s1", "s4", "s2", "s5", "s3"]


@without_lateness
def test_a_second_edit_during_a_replay_reaches_back_as_far_as_the_first_query(rig, stepwise):
    rig.start()
    rig.subscribe(within(1000))
    rig.publish(order("first", 0), order("second", 1), tick(900))
    rig.subscribe(within(10))
    assert take_turns(rig, 2)
    rig.subscribe(within(20))
    rig.idle(0)
    assert rig.absent() == ["ofirst", "osecond"]


@without_lateness
@pytest.mark.parametrize("how", ["removed", "suspended"])
def test_a_join_that_was_removed_or_suspended_has_no_past(rig, how):
    rig.start()
    rig.subscribe()
    rig.publish(order(1))
    rig.subscribe(within(100))
    join = Subscription("watch", within(100), "xscl")
    if how == "removed":
        rig.account.unregister("watch")
    else:
        with rig.service.store.writing() as connection:
            suspension.suspend(connection, {"watch": "it costs too much"}, rig.clock.now(), None)
        editing.pause(rig.account, "watch")
    rig.account.register(join, paused=False)
    rig.publish(order(2, 1))
    assert waiting(rig) == ["o2"]
    rig.subscribe(within(200))
    assert waiting(rig) == ["o2"]


@without_lateness
def test_an_import_lets_each_join_begin_at_its_own_time(rig):
    rig.start()
    for name in "ab":
        rig.subscribe(name=name)
        rig.publish(order(name))
    rig.account.register_many([(name, within(100), "xscl") for name in "ab"])
    assert (waiting(rig, "a"), waiting(rig, "b"), rebuilt_states(rig)) == (["oa", "ob"], ["ob"], 1)


@without_lateness
@for_both_owners
def test_a_new_join_replays_on_request_and_reports_nothing_that_is_overdue(rig, tenant):
    rig.start()
    rig.become(tenant)
    rig.publish(order("overdue", 0), order("open", 50), order("shipped", 51), ship("shipped", 70))
    rig.account.register(Subscription("watch", UNSHIPPED, "xscl"), replay=True)
    assert waiting(rig) == ["oopen"]
    rig.idle(60 + GRACE)
    assert rig.absent() == ["oopen"]


@without_lateness
def test_retention_marks_absences_and_takes_nothing_from_other_joins(rig):
    rig.clock.move(at(200) - rig.clock.now() + timedelta(days=1))
    rig.start(streams={"shop": {"keep_days": None}, "depot": {"keep_days": 1}})
    rig.subscribe(within(1000))
    rig.subscribe(within(1000), "unchanged")
    rig.publish(order(1, 100), ship(1, 150), order(2, 300))
    with rig.service.store.writing() as connection:
        connection.execute(tables.subscription.update().values(changed_at=at(0)))
        connection.execute(tables.document.update().filter_by(stream="depot").values(received_at=at(200)))
    expire(rig.service.store, "depot", "s1")
    rig.subscribe(within(1001))
    rig.publish(tick(2000))
    assert [(each.document_id, each.details.uncertainty) for each in rig.told()] == [
        ("o1", "before_start"),
        ("o2", None),
    ]
    assert rig.absent("unchanged") == ["o2"]
    ((key, condition),) = rig.service.stages.publishing.conditions.all().items()
    assert (key.subject, key.kind) == ("watch", "subscription-rebuilt")
    assert "of the stream 'depot' from before 2025-05-01 00:03 UTC are past keep_days" in condition.text


def test_a_store_that_is_younger_than_its_retention_has_lost_nothing(rig):
    rig.start(streams={"shop": {"keep_days": 1}, "depot": {"keep_days": 1}})
    rig.publish(Document("o1", order(1).payload, "shop"))
    rig.account.register(Subscription("watch", UNSHIPPED.replace("1 min", "-30 d TO 30 d"), "xscl"), replay=True)
    assert (waiting(rig), rig.service.stages.publishing.conditions.all()) == (["o1"], {})


@pytest.mark.parametrize(("tenant", "left_out_by"), [(None, "spark"), ("acme", "prefilter")])
def test_a_join_that_wants_other_documents_is_told_if_only_wanted_ones_were_stored(rig, tenant, left_out_by):
    def notices():
        return [each.text for each in publishing.conditions.all().values()]

    publishing, express = rig.start().stages.publishing, UNSHIPPED.replace("ship[", "ship[express][")
    rig.become(tenant)
    for name in ("watch", "longer"):
        rig.subscribe(express, name)
    rig.publish(order(1))
    if left_out_by == "prefilter":
        publishing.population.streams.filtered.add("depot")
    else:
        with rig.service.store.writing() as connection:
            outline = {"stream": "depot", "document_id": "s1", "alias": "", "outline": "{}"}
            connection.execute(tables.alert_outline.insert().values(**outline, received_at=rig.clock.now()))
    rig.subscribe(within(100, express), "longer")
    assert notices() == []
    rig.clock.move(timedelta(minutes=5))
    rig.subscribe(UNSHIPPED)
    rig.subscribe(within(100))  # the mark outlasts an edit of the window
    rig.publish(Document("later", "<ship><order>0</order><express/></ship>", "depot", at(200)))
    assert [each.details.uncertainty for name in ("watch", "longer") for each in rig.told(name)] == [
        "before_start",
        None,
    ]
    assert ["were stored only if a subscription wanted them" in text for text in notices()] == [True]


def test_an_unfinished_replay_is_shown_to_its_owner(rig, stepwise):
    rig.start()
    rig.become("other")
    other = rig.account
    rig.become("acme")
    rig.subscribe()
    rig.subscribe(within(100))
    rig.subscribe(SHIPPED, "pairs")
    rig.subscribe(within(100, SHIPPED), "pairs")
    assert [each.deadlines().is_rebuilding for each in (rig.account, rig.service, other)] == [True, True, False]
    assert "its replay is unfinished" in str(editing.losses_by_pause(rig.account, rig.account.subscription("pairs")))
    assert editing.losses_by_pause(rig.account, rig.account.subscription("watch")) == []
    rig.idle(0)
    assert not (rig.account.deadlines().is_rebuilding or rig.account.pending("watch").is_rebuilding)


@without_lateness
@for_both_owners
def test_derived_streams(rig, tenant):
    unpaid = "late/result[order/id->a] NOT FOLLOWED BY{a = c, 1 min} shop/payment[card->c]"
    rig.start()
    rig.become(tenant)
    rig.subscribe(UNSHIPPED + " PUBLISH late")
    rig.subscribe(unpaid, "reader")
    rig.account.register(Subscription("filter", "/result", stream="late"))
    rig.publish(order(1, 0), order(2, 70), tick(130.5))
    rig.subscribe(within(100, unpaid), "reader")
    rig.publish(order(3, 200), tick(240))
    assert rig.absent("reader") == rig.absent("filter")[:2] != []
    rig.subscribe(within(100) + " PUBLISH late")
    rig.publish(tick(310))
    assert (rig.absent(), len(rig.told("filter"))) == (["o1", "o2", "o3"], 3)
    assert [(each.subscription_id, each.kind) for each in rig.account.dead_letters()] == [("reader", "join_state")]


@without_lateness
def test_a_tenants_replay_waits_for_its_cpu_time(rig, stepwise):
    rig.start()
    rig.become("acme", cpu_seconds_per_minute=6)
    rig.subscribe()
    rig.publish(order(1))
    rig.subscribe(within(1000))
    rig.account.throttle.charge(8)
    rig.idle(1)
    assert waiting(rig) == []
    rig.idle(60)
    assert waiting(rig) == ["o1"]


@without_lateness
def test_a_replay_that_does_not_fit_is_reported(rig):
    rig.start()
    rig.become("acme", join_state_bytes=50_000)
    rig.subscribe(within(1))
    rig.publish(*(order(number, number) for number in range(1000)))
    assert rig.account.dead_letters() == []
    rig.subscribe(within(10_000))
    rig.idle(0)
    assert ["had no room" in each.message for each in rig.account.dead_letters()] == [True]


@pytest.mark.parametrize(("tenant", "quiet"), [(None, ""), ("acme", " QUIET{n, 0 s}")])
def test_undated_requests_with_two_keys_are_reported_once_through_several_edits(past, tenant, quiet):
    """Each second brings an invoice. A payment comes before it, soon after it, between the two windows, or never."""
    rig, delays, count = past, [-3, 4, 25, None], 120
    query = "shop/bill[id->n][key->a] NOT FOLLOWED BY{{a = b WHERE v > 0, -5 s TO {} s}} depot/pay[key->b][sum->v]"
    edits = {40: 30, 70: 20, 100: 30}
    rig.start()
    rig.become(tenant)
    rig.subscribe(query.format(20) + quiet)
    for second in range(-3, count + 45):
        if second in edits:
            rig.subscribe(query.format(edits[second]) + quiet)
        keys = {number: f"<key>a{number}</key><key>b{number}</key>" for number in range(count)}
        paid = [number for number in keys if delays[number % 4] == second - number]
        documents = [Document(f"p{number}", f"<pay>{keys[number]}<sum>1</sum></pay>", "depot") for number in paid]
        if second in keys:
            documents.append(Document(str(second), f"<bill><id>{second}</id>{keys[second]}</bill>", "shop"))
        rig.publish(*documents, Document(f"t{second}", "<pay><key/><sum/></pay>", "depot"))
        rig.clock.move(timedelta(seconds=1))
        rig.idle(0)
    # A slow payment is too late if the short window ends while it applies, or has ended for an invoice that is open.
    slow = [number for number in range(2, count, 4) if number + 20 < 39 or (number + 25 >= 70 and number + 20 < 99)]
    expected = [*range(3, count, 4), *slow]
    assert sorted(map(int, rig.absent())) == sorted(expected * (1 if quiet else 2))
