"""An absence is not reported if the delay of a source can explain it, and is uncertain if a partner may be lost."""

import os
import time
from dataclasses import replace
from datetime import timedelta

import pytest

from sardonyx import Document, Subscription
from sardonyx.inputs.messages import Message
from sardonyx.service.contracts.sources import MessageBatch
from sardonyx.service.joins.engines.deadlines import DueDeadlines
from sardonyx.store import tables
from sardonyx.store.joins import join_advances
from sardonyx.store.service.maintenance import retention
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
from tests.service.deadlines.inputs import (
    SHIPPED,
    Feed,
    certain,
    other,
    pairs,
    pending,
    rebuild,
    seconds,
    send,
    start,
    take_over,
    undated,
)
from tests.support.feeds import folder_poller, item, rss, run

UNTIMED = "<ship at='soon'><order>1</order></ship>"


@pytest.mark.parametrize(
    ("tenant", "query"), [("acme", UNSHIPPED), (None, UNSHIPPED.replace("shop/", "/").replace("depot/", "/"))]
)
def test_what_the_poll_after_a_deadline_finds_counts_but_not_what_the_next_finds(past, tenant, query):
    start(past, depot := Feed(past, "depot"))
    past.become(tenant)
    past.subscribe(query)
    past.subscribe(query.replace("1 min", "3 min"), "longer")
    past.subscribe(SHIPPED, "shipped")
    depot.poll()
    began = past.clock.now()
    send(past, order(1), order(2), order(3))
    past.idle(90, lambda: other(past))
    assert (past.absent(), past.account.pending("watch").open) == ([], 3)
    depot.poll(undated(ship(2, 0)))
    past.clock.move(seconds(2))
    depot.poll(undated(ship(3, 0)))
    past.idle(126, lambda: other(past))
    depot.poll()
    past.idle(0)
    told = [(name, round((due - began).total_seconds()), outages) for name, due, outages in certain(past)]
    assert told == [("o1", 60, ()), ("o3", 60, ())]
    assert (past.absent("longer"), past.told("shipped"), past.service.dead_letters()) == (["o1"], [], [])


@pytest.mark.parametrize(
    ("tenant", "is_failing", "is_reply_late"), [(None, False, False), ("acme", True, False), (None, True, True)]
)
def test_a_reply_counts_that_has_overtaken_its_request(past, tenant, is_failing, is_reply_late):
    past.joins = {"lateness": 0} if is_reply_late else {}
    start(past, shop := Feed(past, "shop"))
    past.become(tenant)
    past.subscribe()
    send(past, ship(1, 0))
    past.idle(9)
    shop.poll()
    shop.is_up = not is_failing
    past.idle(9, shop.poll if is_failing else lambda: None)
    send(past, ship(7, 0))
    if is_reply_late:
        past.publish(replace(ship(2, 0), timestamp=past.clock.now() - seconds(3), arrival=past.clock.now()))
    else:
        send(past, ship(2, 0))
    past.idle(90, lambda: send(past, ship(past.clock.now().timestamp(), 0)))
    shop.is_up = True
    shop.poll(undated(order(1)), undated(order(2)))
    past.idle(72 + GRACE, shop.poll)
    assert [(name, outages) for name, _, outages in certain(past)] == [("o1", ())]
    if is_reply_late:  # arrivals move the watermark again one window and `hold_timeout` after a dated document
        past.idle(180, shop.poll)
    for name in (8, 9):  # the replies within `grace` of the watermark have been kept
        past.idle(9, shop.poll)
        send(past, ship(name, 0))
    assert past.service.stages.joins._deadlines.broker(past.account.scope.prefix).stats()["join_state_units"] < 3


def test_a_dated_reply_counts_that_was_sent_while_its_request_waited_for_a_poll(past):
    start(past, shop := Feed(past, "shop"))
    past.subscribe()
    shop.poll()
    polled = past.clock.now()
    past.idle(18)
    shop.poll(undated(order(1)), undated(order(2)))
    past.stop()
    start(past, shop)
    past.publish(*(replace(ship(name, 0), timestamp=polled + seconds(gap)) for name, gap in ((1, -1), (2, 1))))
    assert pending(past) == ["o1"]


def test_an_absence_is_uncertain_if_its_request_was_among_single_entries_that_failed(past):
    class Patchy(Feed):
        async def batches(self):
            yield MessageBatch([undated(order(1))]) if self.is_up else MessageBatch(problem="a link fails")

    start(past, shop := Patchy(past, "shop"))
    past.subscribe()
    shop.is_up = False
    send(past, ship(1, 0))
    past.idle(18, shop.poll)
    shop.is_up = True
    past.idle(81 + GRACE, shop.poll)
    assert [(each.cause, each.stream) for each in past.told()[0].details.outages] == [("failing", "shop")]


def test_the_documents_of_one_stream_keep_their_order(past):
    start(past, depot := Feed(past, "depot"), Feed(past, "shop"))
    past.subscribe("/beat[id->a] NOT FOLLOWED BY{a = b, 1 min} /beat[id->b]")
    depot.poll()
    past.idle(9)
    depot.poll(*(Document(name, "<beat><id>1</id></beat>", "depot") for name in ("first", "last")))
    assert pending(past) == ["last"]


def test_an_absence_is_undecided_if_there_was_no_room_for_the_replies_before_it(past):
    start(past, shop := Feed(past, "shop"), broker={"joins": {"state_bytes": 20_000}})
    past.subscribe()
    shop.poll()
    past.idle(9)
    send(past, *(ship(name, 0) for name in range(100)))
    shop.poll(undated(order(0)), undated(order(99)))
    past.idle(72 + GRACE, shop.poll)
    assert past.absent() == []
    assert [(each.kind, each.subscription_id) for each in past.service.dead_letters()] == [("state_limit", "watch")]


@for_both_owners
def test_sources_that_catch_up_one_after_another_end_their_deadlines(rig, tenant):
    start(rig, north := Feed(rig, "depot"), south := Feed(rig, "depot"))
    rig.become(tenant)
    rig.subscribe()
    rig.subscribe(SHIPPED, "shipped")
    rig.publish(order(1), order(2), order(3), order(4))
    rig.idle(9, lambda: (north.poll(), south.poll()))
    north.poll(ship(4, 10), ship(7, 100_000))
    rig.idle(18)
    assert rig.absent() == []
    south.poll(ship(2, 60), ship(3, 61))
    rig.idle(9, lambda: (north.poll(), south.poll()))
    assert sorted(certain(rig)) == [("o1", at(60), ()), ("o3", at(60), ())]
    assert (rig.absent("shipped"), rig.account.dead_letters()) == (["s4", "s2"], [])


@without_lateness
def test_a_late_reply_ends_only_open_absences_also_after_a_restart(rig):
    items = "shop/order[id->a] NOT FOLLOWED BY{a = b, 1 min} depot/ship[order->b]"
    rig.start()
    rig.subscribe(items)
    rig.subscribe("depot/ship[order->b] FOLLOWED BY{b = c, 1 h} shop/bill[id->c]", "billed")
    rig.subscribe(UNSHIPPED.replace("NOT FOLLOWED BY", "NEXT"), "next")
    rig.publish(Document("o", "<order><id>1</id><id>2</id></order>", "shop", at(0)), ship(7, 50), ship(1, 20))
    rig.stop()
    rig.start()
    rig.publish(Document("b", "<bill><id>1</id></bill>", "shop", at(61)))
    assert [each.details.summary for each in rig.told()] == ["No ship followed order 2 within 1 minute"]
    assert (rig.told("billed"), rig.told("next")) == ([], [])


@pytest.mark.parametrize(
    ("rig", "end"),
    [("sqlite", Rig.stop), ("sqlite", Rig.crash), ("sqlite", rebuild), ("postgresql", take_over)],
    indirect=["rig"],
)
def test_held_deadlines_and_overtaking_replies_outlive_the_process(rig, end):
    def traffic():
        rig.publish(Document(f"x{rig.clock.now():%M%S}", "<a/>", "other"))

    rig.clock.move(timedelta(days=-7))
    start(rig, shop := Feed(rig, "shop"), depot := Feed(rig, "depot"))
    rig.subscribe()
    rig.idle(9, lambda: (shop.poll(), depot.poll()))
    shop.poll(undated(order(1)), undated(order(2)), Document("o", "<order><id>4</id><id>5</id></order>", "shop"))
    rig.idle(72, traffic)
    rig.publish(undated(ship(3, 0)), undated(ship(4, 0)))
    rig.idle(9, traffic)
    end(rig)
    rig.clock.move(timedelta(hours=1))
    start(rig, shop, depot)
    rig.idle(9, traffic)
    assert (rig.absent(), pending(rig)) == ([], ["o", "o1", "o2"])
    shop.poll(undated(order(3)))
    depot.poll(undated(ship(2, 0)))
    assert pending(rig) == ["o", "o1"]
    rig.idle(9, lambda: (shop.poll(), depot.poll(), traffic()))
    rig.idle(9, traffic)
    assert sorted(rig.absent()) == ["o", "o1"]


def test_derived_streams_wait_and_a_held_absence_is_not_late_for_its_readers(past):
    start(past, depot := Feed(past, "depot"))
    clean = "SELECT <ship><order>{string($b)}</order></ship> FROM depot/ship[order->b] PUBLISH clean"
    past.subscribe(clean, "clean")
    past.subscribe(UNSHIPPED.replace("depot/", "clean/") + " PUBLISH missing")
    past.subscribe("missing//order[id->c] GROUP{c, 1 h} HAVING count() >= 1", "counted")
    depot.poll()
    send(past, order(1), order(2), order(3))
    past.idle(90, lambda: other(past))
    depot.poll(undated(ship(2, 0)))
    depot.is_up = False
    send(past, order(4))
    past.idle(90, lambda: (depot.poll(), other(past)))
    depot.is_up = True
    depot.poll(undated(ship(4, 0)))
    past.idle(90, lambda: (depot.poll(), other(past)))
    assert (sorted(past.absent()), len(past.told("counted")), past.service.dead_letters()) == (["o1", "o3"], 2, [])


def test_packed_deadlines_are_held_through_an_outage(past):
    start(past, depot := Feed(past, "depot"), broker={"joins": {"state_bytes": 400_000}})
    past.subscribe()
    depot.poll()
    began = past.clock.now()
    send(past, ship("none", 0), *map(order, range(200)))  # a stream that may be dated would hold the watermark
    depot.is_up = False
    past.idle(90, lambda: (depot.poll(), other(past)))
    stats = past.service.stages.joins._deadlines.broker("").stats()
    assert stats["join_state_documents"] < stats["join_deadlines"] == 200
    assert round((past.service.deadlines().next_due - began).total_seconds()) == 60
    depot.is_up = True
    depot.poll(*(undated(ship(name, 0)) for name in range(2, 200)))
    past.idle(90, depot.poll)
    assert sorted(past.absent()) == ["o0", "o1"]


def test_deadlines_behind_a_held_watermark_are_packed_before_the_state_is_full(past):
    start(past, depot := Feed(past, "depot"), broker={"joins": {"state_bytes": 400_000}})
    past.subscribe()
    depot.poll()
    depot.is_up = False
    for first in range(0, 1500, 100):  # unpacked, fewer than half of them fit
        send(past, *map(order, range(first, first + 100)))
        past.idle(2, depot.poll)
    past.idle(90, lambda: (depot.poll(), other(past)))
    depot.is_up = True
    depot.poll(*(undated(ship(name, 0)) for name in range(2, 1500)))
    past.idle(120, depot.poll)
    assert (sorted(pairs(past)), past.account.dead_letters()) == ([("o0", None), ("o1", None)], [])


def test_one_explicit_timestamp_does_not_make_later_replies_miss_their_pause(past):
    past.start()
    past.subscribe()
    past.publish(replace(ship(7, 0), timestamp=past.clock.now()))
    send(past, order(1))
    past.idle(9)
    past.clock.move(timedelta(hours=1))
    send(past, ship(1, 0))
    assert (past.absent(), past.service.deadlines().open) == ([], 0)


@without_lateness
def test_the_entries_of_one_poll_do_not_make_each_other_late(rig):
    def entry(name, content, second):
        return Message(f"<{name} at='{at(second).isoformat()}'>{content}</{name}>", f"{name}{second}")

    start(rig, shop := Feed(rig, "shop"), broker={"joins": {"timestamps": {"shop": "/*/@at"}}})
    rig.subscribe(UNSHIPPED.replace("depot/", "shop/"))
    shop.poll(entry("ship", "<order>2</order>", 30), entry("order", "<id>2</id>", 20), entry("order", "<id>1</id>", 10))
    assert (pending(rig), rig.service.dead_letters()) == (["order10"], [])


def test_a_feed_may_list_its_entries_in_any_order(tmp_path, monkeypatch):
    async def test(service, reader, site):
        service.register(
            Subscription("watch", "s//item[guid->a] NOT FOLLOWED BY{a = b, 1 h} s//item[title->b]", "xscl")
        )
        entries = (("reply", "q2", 1800), ("q1", "-", 600), ("q2", "-", 1200))
        site.put(
            "/feed",
            rss(
                *(
                    item(name, title, more=f"<pubDate>{at(second).isoformat()}</pubDate>")
                    for name, title, second in entries
                )
            ),
        )
        await reader.look()
        opened = [each.documents[0].partition("#")[0] for each in service.pending("watch").pending]
        assert (opened, service.dead_letters()) == (["q1", "reply"], [])

    monkeypatch.setattr("sardonyx.service.connectors.feed.source._ENTRIES_AT_A_TIME", 1)
    run(tmp_path, test)


def test_a_reply_may_overtake_a_file_that_was_too_young_for_the_last_poll(past, tmp_path):
    (folder := tmp_path / "in").mkdir()
    past.start()
    past.subscribe()
    poller = folder_poller(past.service, "shop", folder)
    past.run(poller.look())
    past.idle(9)
    (folder / "o1.xml").write_text(order(1).payload)
    os.utime(folder / "o1.xml", 2 * (time.time() + 1000,))  # it stays young, however slow the test is
    send(past, ship(1, 0))
    for _ in range(2):
        past.idle(1)
        past.run(poller.look())
    assert (len(past.service.documents(stream="shop")), pending(past)) == (1, [])


def test_an_idle_service_does_not_log_each_poll(past):

    start(past, depot := Feed(past, "depot"))
    past.subscribe(UNSHIPPED.replace("1 min", "1 h"))
    send(past, order(1), ship(7, 0))
    past.idle(9, depot.poll)
    before = join_advances.last(past.service.store)
    past.idle(90, depot.poll)
    assert join_advances.last(past.service.store) == before


@without_lateness
@pytest.mark.parametrize(
    ("rig", "tenant", "payload"),
    [("sqlite", "acme", UNTIMED), ("postgresql", None, UNTIMED), ("sqlite", None, "<ship>")],
    indirect=["rig"],
)
def test_an_absence_is_uncertain_if_a_document_of_the_awaited_stream_was_refused(rig, tenant, payload):
    rig.start(broker={"joins": {"timestamps": {"depot": "/*/@at"}}})
    rig.become(tenant)
    rig.subscribe()
    rig.subscribe(UNSHIPPED.replace("depot/ship", "shop/payment"), "unpaid")
    rig.publish(order(1))
    rig.publish(Document("s1", payload, "depot"), order(2, 61))
    if payload != UNTIMED:  # it is refused in the transaction that has just fired the first deadline
        rig.publish(order(3, 122))
    (doubt,) = rig.told()[-1].details.outages
    assert str(doubt).startswith("A document of the stream depot could not be joined at ")
    assert {each.details.outages for each in rig.told("unpaid")} == {()}


def test_an_absence_is_uncertain_if_retention_has_deleted_possible_partners_before_a_rebuild(rig):
    rig.start(streams={"depot": {"keep_days": 1}})
    rig.subscribe(UNSHIPPED.replace("1 min", "3 d"))
    rig.publish(
        replace(order(1), timestamp=(began := rig.clock.now())), replace(ship(1, 0), timestamp=began + seconds(1))
    )
    rig.clock.move(timedelta(days=2))
    retention.delete_old(rig.service.store, rig.service.settings.keep_days, rig.clock.now(), {})
    assert rig.service.documents(stream="depot") == []
    rebuild(rig)
    rig.start()
    publishing = rig.service.stages.publishing
    publishing._thread.call(lambda: publishing.joins._timers.fire([DueDeadlines("", 2**62, None)]))
    assert rig.told()[0].details.outages[0].cause == "rebuilt"


@without_lateness
@on_both
def test_an_absence_is_uncertain_if_another_program_has_stored_a_possible_partner(rig):
    rig.start()
    rig.subscribe()
    rig.subscribe(UNSHIPPED.replace("depot/ship", "shop/payment"), "unpaid")
    rig.idle(0)
    rig.publish(*2 * [replace(order(1), arrival=rig.clock.now())])
    rig.idle(0.5)
    with rig.service.store.writing() as connection:
        connection.execute(tables.document.insert(), {"document_id": "s1", "stream": "depot", "payload": b"<ship/>"})
    rig.idle(61 + GRACE)
    assert [(each.cause, each.stream) for each in rig.told()[0].details.outages] == [("bypassed", "depot")]
    assert rig.told("unpaid")[0].details.outages == ()


def test_registration_warns_of_sources_whose_order_cannot_be_made_up_for(rig):
    def warnings(query):
        return " ".join(rig.service.register(Subscription(query, query, "xscl")).warnings)

    feeds = [Feed(rig, name) for name in ("shop", "depot", "depot")]
    start(rig, *feeds, broker={"joins": {"timestamps": {"shop": "/*/@at"}}})
    chain = f"shop/offer[id->c] FOLLOWED BY{{c = a, 1 h}} {UNSHIPPED}"
    assert "'depot' has several sources" in warnings(UNSHIPPED.replace("shop/", "depot/"))
    assert warnings(UNSHIPPED.replace("shop/", "office/")) == warnings(SHIPPED) == warnings(UNSHIPPED) == ""
    assert warnings(chain) == ""  # the source holds the watermark


@without_lateness
@pytest.mark.parametrize(("busy", "delay"), [(None, GRACE + 0.5), ("other", GRACE + 0.5), ("shop", 1)])
def test_a_dated_absence_waits_for_the_grace_only_while_its_streams_get_no_document(rig, busy, delay):
    start(rig, depot := Feed(rig, "depot"))
    rig.subscribe(UNSHIPPED.replace("1 min", "2 s"))
    rig.idle(0)
    rig.publish(ship(7, 0), order(1))
    elapsed = 0
    while not rig.absent() and elapsed < 20:
        rig.clock.move(seconds(0.5))
        elapsed += 0.5
        depot.poll()
        rig.idle(0)
        if busy:
            rig.publish(Document(f"x{elapsed}", "<a/>", busy, at(elapsed)))
    assert elapsed - 2 == delay


@without_lateness
def test_a_join_of_a_faster_stream_does_not_move_the_frontier_of_an_absence(rig):
    start(rig, depot := Feed(rig, "depot"))
    rig.subscribe()
    rig.subscribe("/p[k->a] JOIN{a = b, 1 min} /q[k->b]", "any")
    rig.publish(Document("live", "<a/>", "other", at(7200)), ship(7, 0))
    rig.idle(18, depot.poll)
    depot.is_up = False
    rig.idle(9, depot.poll)
    rig.publish(order(1, 1))
    rig.publish(order(2, 1200))
    assert rig.absent() == []
    depot.is_up = True
    depot.poll(ship(1, 30))
    rig.idle(61 + 2 * GRACE, depot.poll)
    assert rig.absent() == ["o2"]
