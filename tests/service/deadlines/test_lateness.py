"""Ordinary disorder loses nothing, undated documents do not wait for it, and a change of `lateness` repeats nothing."""

import asyncio
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pyarrow as pa
import pytest

from sardonyx import Document
from sardonyx.inputs.columns import DocumentColumns
from sardonyx.model import Stamp, to_microseconds
from sardonyx.store.reading import history
from tests.service.deadlines.conftest import GRACE, UNSHIPPED, Rig, at, for_both_owners, on_both, order, ship
from tests.service.deadlines.inputs import SHIPPED, kinds, pending, rebuild, send
from tests.support.databases import sql
from tests.support.migrated import BACK_TO_0031

each_end = pytest.mark.parametrize("end", [Rig.stop, Rig.crash, rebuild])


def test_four_publishers_that_state_the_current_time_get_all_their_pairs_at_once(rig):
    service = rig.start()
    rig.subscribe(SHIPPED, "pairs")
    rig.subscribe(UNSHIPPED.replace("depot/ship", "depot/paid"))

    async def sell(publisher):
        for number in range(publisher, 200, 4):
            for document in (order(number), ship(number, 0)):
                stated = replace(document, timestamp=datetime.now(UTC))
                await asyncio.sleep(0.001 * (number % 5))
                await service.publish(stated)

    async def sell_all():
        await asyncio.gather(*map(sell, range(4)))

    rig.run(sell_all())
    timestamps = [document.timestamp for _, document in history.documents_after(service.store, 0, None)]
    assert timestamps != sorted(timestamps)
    assert (len(rig.told("pairs")), rig.account.deadlines().open, kinds(rig)) == (200, 200, [])


def test_an_absence_of_dated_documents_waits_for_a_minute_of_disorder(rig):
    rig.start()
    rig.subscribe()
    rig.publish(order(1), order(2), order(3, 110))
    rig.publish(ship(1, 55))
    rig.idle(10 + GRACE)
    assert rig.absent() == []
    rig.idle(1)
    assert (rig.absent(), kinds(rig)) == (["o2"], [])


@for_both_owners
@each_end
def test_an_absence_of_undated_documents_waits_only_for_the_grace(past, tenant, end):
    past.start(publisher_retry_seconds=0)
    past.become(tenant)
    past.subscribe()
    past.publish(replace(order(1), timestamp=None))
    end(past)
    past.start()
    past.idle(59 + GRACE)
    assert past.absent() == []
    past.idle(2)
    assert past.absent() == ["o1"]


@on_both
@pytest.mark.parametrize("dated_count", [0, 1])
def test_the_store_knows_which_documents_of_a_bulk_request_were_stamped(past, dated_count):
    service = past.start()
    past.subscribe()
    orders = [order(number) for number in range(100)]
    ids = pa.array([document.document_id for document in orders], pa.large_string())
    payloads = pa.array([document.payload.encode() for document in orders], pa.large_binary())
    times_us = [to_microseconds(past.clock.now())] * dated_count + [None] * (100 - dated_count)
    past.run(service.stages.publishing.accept(DocumentColumns(ids, payloads, pa.array(times_us, pa.int64()), "shop")))
    stored = history.documents_after(service.store, 0, None)
    assert [isinstance(document.timestamp, Stamp) for _, document in stored] == [us is None for us in times_us]
    past.idle(61 + GRACE)
    assert len(past.absent()) == (0 if dated_count else 100)


@for_both_owners
@pytest.mark.parametrize("place", [0, 1])
def test_an_undated_document_makes_no_dated_one_late(past, tenant, place):
    past.start()
    past.become(tenant)
    past.subscribe(SHIPPED)
    earlier = past.clock.now() - timedelta(minutes=10)
    documents = [replace(order(1), timestamp=earlier), replace(ship(1, 0), timestamp=earlier + timedelta(seconds=5))]
    documents.insert(place, replace(order(2), timestamp=None))
    for document in documents:
        past.publish(document)
        past.crash()
        past.start()
    assert (past.absent(), kinds(past)) == (["s1"], [])


def test_a_notice_is_undated_and_makes_no_document_late(past):
    past.start()
    past.subscribe("/*[id->a] FOLLOWED BY{a = b, 1 min} /*[order->b]")
    past.publish(order(1))
    send(past, Document("n", "<notice/>", "other"))
    past.publish(ship(1, 5))
    assert (past.absent(), kinds(past)) == (["s1"], [])


@for_both_owners
@each_end
@pytest.mark.parametrize("is_upgrade", [False, True])
def test_more_lateness_repeats_no_alarm_and_loses_none(rig, tenant, end, is_upgrade):
    rig.start(broker={"joins": {"lateness": 0}}, publisher_retry_seconds=0)
    rig.become(tenant)
    rig.subscribe()
    documents = [order(1), order(2, 30), order(3, 65)]
    for document in documents:
        rig.publish(document)
    assert rig.absent() == ["o1"]
    end(rig)
    if is_upgrade:
        sql(rig.folder / "data" / "sardonyx.db", *BACK_TO_0031)
    for _ in range(2):
        rig.start(broker={})
        assert all(published.is_duplicate for published in rig.publish(*documents))
        assert pending(rig) == ["o2", "o3"]
        join = rig.service.stages.joins.status.find(rig.account.scope.stored("watch"))
        (stream_set,) = join.broker.joins.stream_sets()
        assert (stream_set.watermark_us, stream_set.lateness_us) == (to_microseconds(at(65)), 60_000_000)
        end(rig)
    rig.start()
    rig.idle(121 + GRACE)
    assert (rig.absent(), kinds(rig)) == (["o1", "o2", "o3"], [])


@pytest.mark.parametrize("end", [Rig.crash, rebuild])
def test_an_upgrade_keeps_the_deadlines_of_undated_documents_that_were_waiting_for_lateness(past, end):
    past.start(broker={"joins": {"lateness": "5 min"}}, publisher_retry_seconds=0)
    past.subscribe()
    for seconds in (0, 100):
        past.publish(replace(order(seconds), timestamp=past.clock.now() + timedelta(seconds=seconds)))
    end(past)
    sql(past.folder / "data" / "sardonyx.db", "UPDATE sardonyx_dated_stream SET is_dated = false", *BACK_TO_0031)
    past.start()
    assert pending(past) == ["o0", "o100"]
    past.idle(400)
    assert past.absent() == ["o0", "o100"]


@pytest.mark.parametrize("end", [Rig.crash, rebuild])
def test_an_upgrade_repeats_no_alarm_that_an_undated_document_has_fired_in_a_join_without_streams(rig, end):
    rig.start(broker={"joins": {"lateness": 0}}, publisher_retry_seconds=0)
    rig.subscribe(UNSHIPPED.replace("shop/", "/").replace("depot/", "/"))
    now = rig.clock.now()
    rig.publish(replace(order(1), timestamp=now - timedelta(minutes=10)))
    rig.publish(replace(order(2), stream="web", timestamp=now))
    end(rig)
    undate = "UPDATE sardonyx_dated_stream SET is_dated = false WHERE stream = 'web'"
    sql(rig.folder / "data" / "sardonyx.db", undate, *BACK_TO_0031)
    rig.start(broker={})
    assert (rig.absent(), pending(rig)) == (["o1"], ["o2"])
    rig.idle(121 + GRACE)
    assert rig.absent() == ["o1", "o2"]
