"""Requests that an outage has held up get their absences, and no false ones, whatever has overtaken them."""

import random
from dataclasses import replace
from datetime import timedelta

import pytest

from sardonyx import Broker, Document, JoinSettings
from sardonyx.service.joins.details.uncertain_totals import may_affect
from sardonyx.store.details import Outage
from sardonyx.store.joins.lookup import JoinLookup
from tests.service.deadlines.conftest import GRACE, UNSHIPPED, Rig, at, for_both_owners, order, ship, without_lateness
from tests.service.deadlines.inputs import SHIPPED, Feed, kinds, pending, rebuild, seconds, send, start, take_over


def restart(rig, *feeds, end=Rig.crash):
    end(rig)
    rig.clock.move(timedelta(hours=1))
    start(rig, *feeds)


@pytest.mark.parametrize(
    ("rig", "tenant", "end"),
    [
        ("sqlite", None, Rig.stop),
        ("sqlite", "acme", Rig.crash),
        ("sqlite", None, rebuild),
        ("postgresql", None, take_over),
    ],
    indirect=["rig"],
)
def test_requests_that_waited_in_a_queue_get_their_absences_also_through_further_restarts(rig, tenant, end):
    # The notice of the outage has the time of the simulated clock.
    start(rig, shop := Feed(rig, "shop"), broker={"joins": {"ahead": "1 d"}})
    rig.become(tenant)
    rig.subscribe()
    rig.publish(ship(7, 0))
    rig.idle(9, shop.poll)
    restart(rig, shop)
    rig.publish(ship(1, 130), ship(2, 171), ship(8, 3600))
    shop.is_up = False
    rig.idle(1000, shop.poll)
    rig.publish(ship(9, 3600))  # the hold has ended, so this moves the watermark
    shop.is_up, shop.waiting = True, [order(1, 100), order(2, 110), order(3, 120), order(4, 130)]
    shop.poll()
    assert pending(rig) == ["o2", "o3", "o4"]
    rig.publish(ship(5, 150))  # it is late for no known reason, but counts
    restart(rig, shop, end=end)
    rig.publish(ship(4, 190))
    shop.poll(order(5, 140), order(6, 150))
    rig.idle(9 + GRACE, shop.poll)
    broker = Broker()
    broker.register_many([(f"@{tenant}:watch" if tenant else "watch", UNSHIPPED, "xscl")])
    expected = broker.publish_many([order(2, 110), order(3, 120), order(6, 150), ship(8, 3600)]).notifications
    assert sorted(each.notification_id for each in rig.told()) == sorted(each.notification_id for each in expected)
    assert (len(expected), kinds(rig)) == (3, ["late_document"])


@without_lateness
def test_other_operators_do_not_see_a_late_request(rig):
    start(rig, shop := Feed(rig, "shop"))
    rig.subscribe(UNSHIPPED.replace("1 min", "1 h"))
    for name, query in (("shipped", SHIPPED), ("next", UNSHIPPED.replace("NOT FOLLOWED BY", "NEXT"))):
        rig.subscribe(query.replace("1 min", "1 h"), name)
    shop.is_up = False
    rig.idle(315, shop.poll)  # its hold ends
    rig.publish(ship(7, 0), ship(8, 100))
    shop.is_up = True
    shop.poll(order(1, 50), order(2, 50))
    restart(rig, shop, end=Rig.stop)
    rig.publish(ship(1, 200), ship(9, 4000))
    rig.idle(9 + GRACE, shop.poll)
    assert (rig.absent(), rig.told("shipped"), rig.told("next")) == (["o2"], [], [])
    assert kinds(rig) == 2 * ["late_document"]


@without_lateness
def test_a_backlog_of_heartbeats_tells_only_of_the_gaps(rig):
    def beat(name, second):
        return Document(f"{name}{second}", f"<beat><id>{name}</id></beat>", "shop", at(second))

    start(rig, shop := Feed(rig, "shop"))
    rig.subscribe("shop/beat[id->a] NOT FOLLOWED BY{a = b, 1 min} shop/beat[id->b] PUBLISH silent")
    rig.subscribe("silent//beat[id->a] NOT FOLLOWED BY{a = b, 1 s} depot/repair[id->b]", "unrepaired")
    shop.poll(beat("a", 0), beat("b", 0))
    restart(rig, shop)
    rig.publish(Document("x", "<a/>", "other", at(220)))
    shop.poll(*(beat("a", second) for second in (50, 100, 150, 200)), beat("b", 100))
    rig.idle(9 + GRACE, shop.poll)
    assert (sorted(rig.absent()), len(rig.told("unrepaired")), kinds(rig)) == (["b0", "b100"], 2, [])


@for_both_owners
def test_a_dated_request_that_is_sent_again_after_downtime_gets_its_absence(rig, tenant):
    rig.start()
    rig.become(tenant)
    rig.subscribe()
    rig.publish(ship(7, 0))
    restart(rig)
    rig.publish(ship(1, 110), ship(8, 3600))
    rig.idle(890)
    rig.publish(order(1, 100), order(2, 100), order(3, 100), ship(3, 110))
    rig.idle(10)
    assert (rig.absent(), kinds(rig)) == (["o2"], [])
    rig.publish(order(4, 100))
    assert (pending(rig), kinds(rig)) == ([], ["late_document"])
    assert rig.service.stages.joins._deadlines.broker(rig.account.scope.prefix).stats()["join_state_units"] < 2


@without_lateness
def test_a_request_stays_late_if_there_was_no_room_for_the_replies_after_it(rig):
    joins = {"state_bytes": 20_000, "timestamps": {"shop": "/*/@at"}}
    start(rig, shop := Feed(rig, "shop"), broker={"joins": joins}, join_queue_bytes=0)
    rig.subscribe()
    rig.publish(*(ship(name, name + 1) for name in range(100)))
    shop.poll(order(0, 0), order(98, 98), order(100, 98))
    assert (pending(rig), kinds(rig)) == (["o100"], ["late_document"])


@without_lateness
@pytest.mark.parametrize("seed", range(3))
def test_sources_that_catch_up_in_any_order_give_the_absences_of_the_documents_in_time_order(rig, seed):
    chance, feeds = random.Random(seed), [Feed(rig, name) for name in ("shop", "shop", "depot", "depot")]
    queries = {"watch": UNSHIPPED, "longer": UNSHIPPED.replace("1 min", "3 min")}
    documents = [
        replace(chance.choice((order, ship))(chance.randrange(12), second), document_id=f"d{second}")
        for second in range(10, 1200, 10)
    ]
    start(rig, *feeds, broker={"joins": {"timestamps": dict.fromkeys(("shop", "depot"), "/*/@at")}})
    for name, query in queries.items():
        rig.subscribe(query, name)
    rig.publish(Document("first", "<a/>", "other", at(0)))
    for each in documents:
        chance.choice([feed for feed in feeds if feed.stream == each.stream]).waiting.append(each)
    for feed in chance.sample(feeds, len(feeds)):
        if chance.random() < 0.5:
            restart(rig, *feeds, end=chance.choice((Rig.crash, Rig.stop)))
        feed.poll()
        rig.idle(2)
    rig.idle(190 + GRACE, lambda: [feed.poll() for feed in feeds])
    broker = Broker()
    broker.register_many([(name, query, "xscl") for name, query in queries.items()])
    expected = [*broker.publish_many(documents).notifications, *broker.advance(at(10**6)).notifications]
    told = [each.notification_id for name in queries for each in rig.told(name)]
    assert (sorted(told), kinds(rig)) == (sorted(each.notification_id for each in expected), [])


def doubts(rig, name="watch"):
    return {each.document_id: [it.cause for it in each.details.outages] for each in rig.told(name)}


@pytest.mark.parametrize(
    ("rig", "tenant", "stream"),
    [("sqlite", None, "depot"), ("sqlite", "acme", "shop"), ("postgresql", None, None)],
    indirect=["rig"],
)
def test_an_absence_is_uncertain_if_its_request_may_have_been_sent_again_after_its_reply(rig, tenant, stream):
    def reply(name):
        return replace(ship(name, 0), stream=depot.stream, timestamp=None, arrival=rig.clock.now())

    rig.clock.move(timedelta(days=-7))
    start(rig, depot := Feed(rig, stream or "depot"))
    rig.become(tenant)
    rig.subscribe(UNSHIPPED.replace("depot/", f"{stream or ''}/"))
    send(rig, ship(7, 0))
    restart(rig, depot)
    depot.poll(reply(1), reply(3))
    rig.idle(27, depot.poll)
    send(rig, order(1), order(2))
    rig.idle(900, depot.poll)
    send(rig, order(3))
    rig.idle(72 + GRACE, depot.poll)
    assert doubts(rig) == {"o1": ["down"], "o2": [], "o3": []}


@without_lateness
def test_a_dated_reply_may_also_come_after_a_request_that_was_sent_again(past):
    past.start(publisher_retry_seconds=60)
    past.subscribe()
    restart(past, end=Rig.stop)
    past.idle(9)
    send(past, order(1), order(2))
    past.publish(replace(ship(1, 0), timestamp=past.clock.now() - seconds(100), arrival=past.clock.now()))
    past.idle(72 + GRACE)
    assert doubts(past) == {"o1": ["down"], "o2": []}


@pytest.mark.parametrize("limit", ["_DOCUMENTS", "_BYTES", None])
def test_an_absence_after_downtime_is_uncertain_if_an_earlier_reply_cannot_be_ruled_out(past, monkeypatch, limit):
    past.start()
    if limit is None:
        past.subscribe("SELECT <ship><order>{string($b)}</order></ship> FROM depot/ship[order->b] PUBLISH clean", "c")
    else:
        monkeypatch.setattr(f"sardonyx.service.joins.details.overtaking.{limit}", 1)
    past.subscribe(UNSHIPPED if limit else UNSHIPPED.replace("depot/", "clean/"))
    restart(past, end=Rig.stop)
    past.idle(9)
    send(past, ship(7, 0), ship(8, 0), order(1))
    past.idle(72 + GRACE)
    assert doubts(past) == {"o1": ["down"]}


@without_lateness
def test_a_count_that_falls_during_downtime_is_uncertain(rig):
    rig.start()
    rig.subscribe("shop/order GROUP{1 min} HAVING count() < 1")
    rig.publish(order(1))
    restart(rig)
    rig.idle(72 + GRACE)
    assert doubts(rig) == {"o1": ["down"]}


@without_lateness
@pytest.mark.parametrize(
    ("having", "causes"),
    [
        ("count() >= 2 or count() < 1", [[], ["down"]]),
        ("count(distinct a) >= 2 and min(a) <= 1 or max(a) < 0", [[]]),
        ("count() >= 2 and avg(a) > 1 or max(a) < 0", [["down"]]),
        ("count() >= 3 or count() >= 1 and count() < 2", [["down"]]),
        ("avg(a) > 1", [["down"]]),
        ("max(a) > 1", [[]]),
    ],
)
def test_a_total_is_certain_if_its_window_has_reached_all_that_it_asks(rig, having, causes):
    rig.start()
    rig.subscribe(f"shop/order[id->a] GROUP{{1 min}} HAVING {having}")
    rig.publish(order(1))
    restart(rig)
    rig.publish(order(2, 5))
    rig.idle(72 + GRACE)
    found = sorted(rig.told(), key=lambda each: each.details.due)
    assert [[it.cause for it in each.details.outages] for each in found] == causes


@pytest.mark.parametrize(
    ("is_dated", "running", "causes"), [(False, 27, ["down"]), (False, 90, []), (True, 90, ["down"])]
)
def test_downtime_after_the_window_of_a_total_matters_only_if_documents_may_be_delayed(past, is_dated, running, causes):
    past.start(broker={"joins": {"lateness": "5 min"}})
    past.subscribe("shop/order GROUP{1 min} HAVING count() < 1")
    now = past.clock.now()
    past.publish(replace(order(1), timestamp=now if is_dated else None, arrival=now))
    past.idle(running)
    restart(past, end=Rig.stop)
    past.idle(400)
    assert doubts(past) == {"o1": causes}


def test_a_rising_count_is_certain_whatever_its_result_shows(rig):
    rig.start()
    rig.subscribe("SELECT <many/> FROM shop/order GROUP{1 min} HAVING count() >= 2")
    rig.publish(order(1))
    restart(rig)
    rig.publish(order(2, 5))
    rig.idle(72 + GRACE)
    assert doubts(rig) == {"o2": []}


@without_lateness
@pytest.mark.parametrize(("before", "held", "counts"), [(30, 0, True), (30, 200, True), (99, 200, False)])
def test_a_refused_document_counts_from_the_start_of_the_window_of_a_total(past, monkeypatch, before, held, counts):
    start(past, shop := Feed(past, "shop"))
    past.subscribe("shop/order[id->a] GROUP{1 min} HAVING avg(a) > 1")
    now, missed = past.clock.now(), JoinLookup.missed
    # A dead letter has the time of the machine's clock.
    then = now - timedelta(seconds=before)
    monkeypatch.setattr(JoinLookup, "missed", lambda *args: [each._replace(refused_at=then) for each in missed(*args)])
    past.publish(Document("broken", "<order>", "shop"), replace(order(2), timestamp=now, arrival=now))
    shop.is_up = not held
    past.idle(held, shop.poll)
    assert not past.told()
    shop.is_up = True
    past.idle(18 + GRACE, shop.poll)
    assert ("refused" in doubts(past)["o2"]) == counts


@without_lateness
@for_both_owners
@pytest.mark.parametrize(("stream", "causes"), [("depot", ["refused"]), ("shop", []), ("other", [])])
def test_a_refused_document_counts_only_for_the_streams_that_are_derived_from_its_own(rig, tenant, stream, causes):
    rig.start()
    rig.become(tenant, ("shop", "depot", "other"))
    rig.subscribe("depot/ship PUBLISH checked", "check")
    rig.subscribe("checked//ship PUBLISH cleaned", "clean")
    rig.subscribe(UNSHIPPED.replace("depot/", "cleaned//"))
    rig.publish(order(1))
    rig.publish(Document("broken", "<ship>", stream))
    rig.idle(72 + GRACE)
    assert doubts(rig) == {"o1": causes}


@pytest.mark.parametrize(("dated", "matters"), [(["shop"], False), ([], True)])
def test_a_backlog_changes_a_total_only_if_its_documents_are_undated(dated, matters):
    backlog = Outage("backlog", at(10), at(50), "queue", "shop")
    assert may_affect(backlog, (at(0), at(60)), at(0), ["shop"], dated, JoinSettings().grace) == matters


def test_a_quiet_period_outlasts_a_crash(rig):
    rig.start()
    rig.subscribe("shop/order QUIET{1 d}")
    rig.publish(order(1), order(2, 1))
    restart(rig)
    rig.publish(order(3, 3600), order(4, 3601))
    assert [(each.document_id, each.details.kind) for each in rig.told()] == [("o1", "match")]


def test_a_crash_before_the_first_document_is_downtime_too(rig):
    rig.start()
    rig.subscribe()
    rig.crash()
    rig.clock.move(timedelta(minutes=30))
    rig.start()
    rig.idle(9)
    send(rig, ship(1, 0), order(1))
    rig.idle(72 + GRACE)
    assert doubts(rig) == {"o1": ["down"]}
