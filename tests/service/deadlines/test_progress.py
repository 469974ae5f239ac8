"""Sources hold the watermark of their streams, and a hold ends visibly."""

import asyncio
import os
import time
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from sardonyx import Document, _core
from sardonyx.inputs.messages import Message
from sardonyx.joins.idle import Idle
from sardonyx.service.contracts.sources import MessageBatch, Source, SourceError
from sardonyx.service.delivery import timed
from sardonyx.service.joins.time.frontiers import ClockHistory
from sardonyx.store.joins import join_advances
from tests.service.deadlines.conftest import (
    GRACE,
    SPENT,
    UNSHIPPED,
    Rig,
    at,
    for_both_owners,
    order,
    payment,
    ship,
    without_lateness,
)
from tests.service.deadlines.inputs import (
    SHIPPED,
    Feed,
    kinds,
    notices,
    pairs,
    rebuild,
    send,
    start,
    start_with,
    take_over,
    undated,
)
from tests.support.feeds import folder_poller

FIRST = UNSHIPPED.replace("NOT FOLLOWED BY", "NEXT")
HOLD_TIMEOUT = 300


@without_lateness
@for_both_owners
def test_a_backlog_is_not_late_for_a_join_without_deadlines(past, tenant):
    start(past, shop := Feed(past, "shop"), depot := Feed(past, "depot"))
    past.become(tenant)
    past.subscribe(SHIPPED)
    depot.poll(*(ship(name, 100 * name + 1) for name in range(20)))
    shop.poll(*(order(name, 100 * name) for name in range(20)))
    assert (len(past.told()), kinds(past)) == (20, [])
    past.idle(18, lambda: (shop.poll(), depot.poll()))
    depot.poll(ship(99, 1902))
    assert past.service.stages.joins._deadlines.engine(past.account.scope.prefix).stats()["join_state_units"] < 3


@without_lateness
@pytest.mark.parametrize(
    ("rig", "tenant", "end"),
    [
        ("sqlite", None, Rig.crash),
        ("sqlite", "acme", Rig.crash),
        ("sqlite", None, rebuild),
        ("postgresql", None, take_over),
    ],
    indirect=["rig"],
)
def test_a_replay_holds_the_watermark_as_the_first_run_did(rig, tenant, end):
    start(rig, north := Feed(rig, "depot"), south := Feed(rig, "depot"))
    rig.become(tenant)
    rig.subscribe(FIRST)
    rig.publish(order(1))
    north.poll(ship(1, 30), ship(7, 500))
    end(rig)
    start(rig, north, south)
    south.poll(replace(ship(1, 10), document_id="nearer"))
    rig.idle(18, lambda: (north.poll(), south.poll()))
    assert (pairs(rig), kinds(rig)) == ([("nearer", None)], [])
    assert rig.told()[0].document == rig.service.documents(stream="depot")[0].number


@pytest.mark.parametrize(("ahead", "own", "is_refused"), [("1 h", "10 d", False), ("10 d", "1 h", True)])
def test_a_timestamp_in_the_future_is_progress_only_if_joins_accept_it(past, ahead, own, is_refused):
    start(past, depot := Feed(past, "depot"), broker={"joins": {"ahead": ahead, "ahead_by_stream": {"depot": own}}})
    past.subscribe(SHIPPED)
    depot.poll(replace(ship(1, 0), timestamp=datetime.now(UTC) + timedelta(days=1)))
    ((source,),) = (each.inputs for each in past.service.stages.joins._timekeeper.outages.progress())
    assert (kinds(past), source.largest_us is None) == (["future_timestamp"] * is_refused, is_refused)


@for_both_owners
def test_a_document_that_states_its_time_is_parsed_once(past, tenant):
    start(past, shop := Feed(past, "shop"), broker={"joins": {"timestamps": {"shop": "/*/@at"}}})
    past.become(tenant)
    past.subscribe(SHIPPED.replace("depot/", "shop/"))
    ordered = Message(f"<order at='{at(0).isoformat()}'><id>1</id></order>")
    shipped = Document("s1", f"<ship at='{at(1).isoformat()}'><order>1</order></ship>", "shop")
    before = _core.parse_count()
    shop.poll(ordered, shipped)
    assert (_core.parse_count() - before, len(past.told())) == (2, 1)


@without_lateness
def test_the_only_source_of_a_join_delays_no_pair_and_logs_no_report(past):
    start(past, shop := Feed(past, "shop"))
    past.subscribe(FIRST.replace("depot/", "shop/"))
    for name in range(3):
        shop.poll(order(name, 10 * name), replace(ship(name, 10 * name + 1), stream="shop"))
        assert pairs(past)[name:] == [(f"s{name}", None)]
    assert not any(each.advance.progress for each in join_advances.after(past.service.store, 0, 0, [""]))


@without_lateness
@for_both_owners
@pytest.mark.parametrize("is_busy", [False, True])
def test_a_total_waits_for_a_failing_source_until_the_timeout_and_is_then_uncertain(past, tenant, is_busy):
    def step():
        bank.poll()
        if is_busy:
            past.publish(Document(f"x{past.clock.now():%M%S}", "<a/>", "shop", at(2)))

    start(past, bank := Feed(past, "shop"))
    past.become(tenant)
    past.subscribe(SPENT)
    past.subscribe(UNSHIPPED.replace("depot/", "shop/"), "absent")
    bank.poll()
    bank.is_up = False
    past.publish(order(1), payment("p", 2000, 1))
    past.idle(HOLD_TIMEOUT - 12, step)
    assert (past.told(), notices(past)) == ([], [])
    past.idle(90, step)
    (told,) = past.told()
    assert (told.details.uncertainty, [each.cause for each in told.details.outages]) == ("unread_input", ["failing"])
    assert timed.heading(told.details, "").startswith("Uncertain: ")
    assert timed.fields_of(told.details)["uncertainty"] == "unread_input"
    assert (past.told("absent"), len(notices(past))) == ([], 1)
    bank.is_up = True
    past.idle(18, bank.poll)
    past.publish(payment("q", 2000, 5000))
    past.idle(18 + GRACE, bank.poll)
    assert (pairs(past)[1:], pairs(past, "absent")) == ([("q", None)], [("o1", None)])


@without_lateness
def test_a_pair_of_next_that_fires_past_a_failing_source_is_uncertain(past):
    start(past, depot := Feed(past, "depot"), broker={"joins": {"hold_timeout": "20 s"}})
    past.subscribe(FIRST)
    depot.is_up = False
    past.idle(36, depot.poll)
    past.publish(order(1), ship(1, 5))
    assert pairs(past) == [("s1", "unread_input")]


@without_lateness
def test_a_source_holds_again_from_the_first_document_of_its_backlog(past):
    class Unsorted(Feed):
        async def batches(self):
            for each in (ship(1, 30), order(1)) if self.is_up else ():
                yield MessageBatch([replace(each, stream="depot")], is_in_order=False)
            raise SourceError("it is down")

    start(past, depot := Unsorted(past, "depot"), broker={"joins": {"hold_timeout": "20 s"}})
    past.subscribe(SHIPPED.replace("shop/", "depot/"))
    depot.is_up = False
    past.idle(45, depot.poll)
    depot.is_up = True
    depot.poll()
    assert (past.absent(), kinds(past)) == (["s1"], [])


@without_lateness
def test_a_slow_poll_is_no_stall_and_a_source_that_no_join_reads_gives_no_notice(past):
    start(past, hourly := Feed(past, "shop"), blog := Feed(past, "blog"), broker={"joins": {"hold_timeout": "20 s"}})
    past.subscribe(SPENT)
    hourly.poll()
    blog.is_up = False
    past.publish(payment("p", 2000, 1), payment("q", 1, 2))
    past.idle(90, blog.poll)
    assert (past.told(), past.service.deadlines().held) == ([], ())
    hourly.poll()
    past.idle(0)
    assert (pairs(past), notices(past)) == ([("p", None)], [])


def test_a_failing_source_of_undated_documents_holds_no_watermark(past):
    start(past, depot := Feed(past, "depot"))
    past.subscribe(FIRST)
    depot.poll(undated(ship(7, 0)))
    depot.is_up = False
    past.idle(9, depot.poll)
    send(past, order(1), ship(1, 0))
    assert pairs(past) == [("s1", None)]


@without_lateness
def test_each_partition_holds_the_watermark_until_it_is_read_or_found_empty(rig):
    class Topic(Source):
        partitions = (0, 1, 2)

        async def batches(self):
            while True:
                asked.set()
                yield await given.get()

    async def push(*documents, **options):
        messages = [Message(it.payload, "", it.document_id, it.timestamp, partition=at) for at, it in documents]
        await asked.wait()
        asked.clear()
        given.put_nowait(MessageBatch(messages, is_caught_up=False, **options))
        await asked.wait()

    async def follow():
        return asyncio.create_task(rig.service.stages.supervisor.runners[0].run())

    given, asked = asyncio.Queue(), asyncio.Event()
    start_with(rig, Topic(), interval=None)
    rig.subscribe(FIRST.replace("shop/", "depot/"))
    task = rig.run(follow())
    rig.run(push((0, order(1)), (0, ship(1, 30)), (0, ship(7, 500))))
    rig.run(push((1, replace(ship(1, 10), document_id="nearer")), (1, ship(8, 20))))
    rig.idle(2)
    rig.run(push((1, ship(9, 40))))
    assert rig.told() == []
    rig.run(push(caught_up_partitions=[2]))
    rig.idle(2)
    rig.run(push((1, ship(6, 50))))
    assert (pairs(rig), kinds(rig)) == ([("nearer", None)], [])
    task.cancel()


@without_lateness
def test_the_files_of_one_listing_do_not_make_each_other_late(past, tmp_path, monkeypatch):
    monkeypatch.setattr("sardonyx.service.connectors.folder._BYTES", 1)
    (folder := tmp_path / "in").mkdir()
    for name, xml in (("a", "<ship at='{}'><order>1</order></ship>"), ("b", "<order at='{}'><id>1</id></order>")):
        (folder / name).write_text(xml.format(at(30 if name == "a" else 0).isoformat()))
        os.utime(folder / name, (1e9, 1e9))
    past.start(broker={"joins": {"timestamps": {"shop": "/*/@at"}}})
    past.subscribe(SHIPPED.replace("depot/", "shop/"))
    poller = folder_poller(past.service, "shop", folder)
    past.service.stages.supervisor.runners[:] = [poller.runner]
    past.run(poller.look())
    assert (past.absent(), kinds(past)) == (["a"], [])


def dated_folder(rig, folder):
    folder.mkdir()
    rig.start(broker={"joins": {"timestamps": {"shop": "/*/@at"}, "hold_timeout": "20 s"}})
    poller = folder_poller(rig.service, "shop", folder)
    rig.service.stages.supervisor.runners[:] = [poller.runner]
    return poller


def drop(path, xml, second, changed_at=1e9):
    path.write_text(xml.format(at(second).isoformat()))
    os.utime(path, (changed_at, changed_at))


@without_lateness
def test_a_file_that_is_still_being_copied_is_not_overtaken(past, tmp_path):
    poller = dated_folder(past, folder := tmp_path / "in")
    past.subscribe(SHIPPED.replace("depot/", "shop/"))
    drop(folder / "a", "<ship at='{}'><order>1</order></ship>", 30)
    drop(folder / "b", "<order at='{}'><id>1</id></order>", 0, changed_at=time.time() + 3600)
    past.run(poller.look())
    assert len(past.service.documents(stream="shop")) == 1
    os.utime(folder / "b", (1e9, 1e9))
    past.run(poller.look())
    assert (past.absent(), kinds(past)) == (["a"], [])


@without_lateness
def test_the_hold_of_a_folder_with_a_lasting_fault_ends_although_files_keep_coming(past, tmp_path):
    def step():
        second = next(seconds)
        drop(folder / str(second), "<payment at='{}'><card>1</card><amount>600</amount></payment>", second)
        past.run(poller.look())

    poller, seconds = dated_folder(past, folder := tmp_path / "in"), iter(range(100))
    (folder / "broken").symlink_to("gone")
    past.subscribe(SPENT)
    past.idle(90, step)
    assert (pairs(past), len(notices(past))) == ([("1", "unread_input")], 1)


@without_lateness
@pytest.mark.parametrize("fails", [False, True])
def test_an_absence_with_a_slow_clock_does_not_share_the_frontier_of_another(past, fails):
    start(past, depot := Feed(past, "depot"))
    past.subscribe()
    past.subscribe(UNSHIPPED.replace("shop/", "office/"), "ahead")
    past.publish(order(0), replace(order(9, 7200), stream="office"))
    past.idle(18, depot.poll)
    depot.is_up = not fails
    past.idle(HOLD_TIMEOUT + 18 if fails else 9, depot.poll)
    past.publish(order(1, 20))
    past.publish(order(2, 1200))
    assert past.absent() == []
    depot.is_up = True
    depot.poll(ship(0, 30), ship(1, 30))
    past.idle(72 + GRACE, depot.poll)
    assert (past.absent(), past.absent("ahead")) == (["o2"], ["o9"])


@without_lateness
@pytest.mark.parametrize("end", [Rig.stop, Rig.crash])
def test_a_stream_is_still_dated_after_a_restart(past, end):
    start(past, depot := Feed(past, "depot"))
    past.subscribe()
    began = past.clock.now()
    depot.poll(replace(ship(7, 0), timestamp=began))
    past.publish(replace(order(1), timestamp=began))
    past.idle(0)
    end(past)
    start(past, depot)
    past.idle(45)
    past.idle(27 + GRACE, depot.poll)
    assert [each.details.due for each in past.told()] == [began + timedelta(minutes=1)]


@without_lateness
def test_streams_that_no_join_reads_get_no_dead_letters_and_change_no_deadline(past):
    start(past, blog := Feed(past, "blog"))
    past.subscribe(UNSHIPPED.replace("depot/", "shop/"))
    for name in range(3):
        send(past, Document(f"i{name}", "<invoice/>", "invoices"))
        past.publish(replace(order(name), timestamp=past.clock.now() - timedelta(seconds=2)))
    blog.poll(Document("entry", "<item/>", "blog", at(0)))
    assert (past.service.deadlines().open, kinds(past)) == (3, [])


def test_a_thinned_history_of_a_clock_is_never_ahead_and_not_far_behind():
    history = ClockHistory()
    for second in range(100_000):
        history.add(Idle(second, second))
    for age in (1, 10, 3600, 86_400):
        assert 0 < 100_000 - age - history.before(100_000 - age).clock_us <= max(age // 3, 1)
