"""A stream with `clock: arrival` ignores the dates of its documents and messages."""

from dataclasses import replace
from datetime import datetime, timedelta

import pytest

from sardonyx import Document
from sardonyx.errors import SettingsError
from sardonyx.inputs.messages import Message
from sardonyx.service import ServiceSettings
from tests.service.deadlines.conftest import GRACE, at, order, ship
from tests.service.deadlines.inputs import Depot, kinds, pending
from tests.service.scripted_sources import Given
from tests.support.invoices import passing_the_limit, rules, shuffled_invoices
from tests.support.shared_data import needs_data


def start_polling(rig, **settings):
    """Start the service; returns a function that polls all its sources."""
    runners = rig.start(**settings).stages.supervisor.runners
    for runner in runners:
        rig.run(runner.open())
    return lambda: [rig.run(runner.read()) for runner in runners]


@needs_data
@pytest.mark.parametrize(("way", "tenant"), [("folder", None), ("upload", "acme")])
def test_shuffled_invoices_all_count_across_a_crash_and_a_backlog(past, way, tenant):
    rig, invoices, inbox = past, shuffled_invoices(), past.folder / "inbox"
    inbox.mkdir()
    sources = [{"folder": inbox}] if way == "folder" else []
    streams = {"invoices": {"profile": "ubl", "clock": "arrival", "sources": sources}, "payments": {"clock": "arrival"}}
    poll = start_polling(rig, streams=streams)
    rig.become(tenant, ("invoices", "payments"), join_window_seconds=None)
    rig.account.register_many(rules("1 min"))

    def deliver(*batch):
        for invoice in batch:
            if way == "folder":
                (inbox / f"{invoices.index(invoice):02}.xml").write_bytes(invoice.payload)
            else:
                issued = datetime.fromisoformat(invoice.issued)
                rig.publish(Document(invoice.document_id, invoice.payload, "invoices", issued))
        poll()
        poll()  # a new file is read once it has stopped changing

    rig.publish(Document("prepaid", invoices[-1].payment, "payments", at(0)))
    for invoice in invoices[:5]:
        deliver(invoice)
    rig.idle(9, poll)
    with rig.service.store.writing() as connection:  # the store does not use the simulated clock
        connection.exec_driver_sql("UPDATE document SET received_at = timestamp")
    rig.crash()
    rig.clock.move(timedelta(minutes=10))
    poll = start_polling(rig, publisher_retry_seconds=60)
    deliver(*invoices[5:])
    rig.publish(Document("paid", invoices[0].payment, "payments", at(-999)))
    rig.idle(GRACE + 1, poll)
    assert (rig.absent("total"), rig.absent("unpaid")) == (passing_the_limit(invoices), [])
    rig.idle(63, poll)
    assert rig.absent("unpaid") == [invoice.document_id for invoice in invoices[1:-1]]
    assert kinds(rig) == []


def test_a_retried_reply_counts_although_the_stream_was_dated_before(past):
    rig, depot = past, Depot()
    sources = [Given(label="depot", make=lambda _: depot, interval=5)]
    rig.start()
    rig.subscribe()
    now = rig.clock.now()
    rig.publish(*(replace(document, timestamp=now, arrival=now) for document in (order(1), ship(0, 0))))
    rig.stop()
    poll = start_polling(rig, streams={"shop": {"clock": "arrival"}, "depot": {"clock": "arrival", "sources": sources}})
    poll()
    rig.publish(order(2))
    assert pending(rig) == ["o1", "o2"]
    depot.is_up = False
    rig.idle(90, poll)
    depot.is_up = True
    rig.idle(9, poll)
    depot.waiting = [Message(ship(2, 0).payload, "s2", timestamp=at(-999))]
    rig.idle(99, poll)
    assert (rig.absent(), kinds(rig)) == (["o1"], [])


def test_a_stream_has_only_one_clock():
    with pytest.raises(SettingsError, match=r"streams\.shop\.clock is arrival, but broker\.joins\.timestamps"):
        ServiceSettings(streams={"shop": {"clock": "arrival"}}, broker={"joins": {"timestamps": {"shop": "/*/@at"}}})
