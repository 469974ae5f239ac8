"""A look-back accepts an undated document that may have waited in another input since before the request."""

import pytest

from sardonyx import Broker, Document, Subscription
from sardonyx.joins.engine import Pause
from sardonyx.model import from_microseconds

START_US = 1_750_000_000_000_000
UNBILLED = "bank/payment[@id->a] NOT PRECEDED BY{a = b, 1 h} bills/invoice[@id->b]"
ANYWHERE = "//payment[@id->a] NOT PRECEDED BY{a = b, 1 h} //invoice[@id->b]"


def time_us(second):
    return START_US + second * 1_000_000


def report(broker, bills_second, dated=(), separate=("bank", "bills")):
    read = [("bank", time_us(9000)), ("bills", time_us(bills_second))]
    broker.joins.pause(time_us(bills_second), Pause([], [], dated, read, True, separate))


def restarted(broker, subscriptions):
    successor = Broker()
    successor.register_many(subscriptions)
    successor.joins.restore(broker.joins.save())
    return successor


def alarms(query, later='<invoice id="1"/>', frontier=0, **inputs):
    """Whether a payment at second 10 notifies, if `later` is read at second 20 from an input with that frontier."""
    # The second subscription stays open, so that the watch is saved with its partner.
    other = query.replace("PRECEDED BY{a = b, 1 h}", "FOLLOWED BY{a = b, 1 min TO 1 h}")
    subscriptions = [Subscription("tested", query, "xscl"), Subscription("other", other, "xscl")]
    broker, found = Broker(), []
    broker.register_many(subscriptions)
    report(broker, frontier, **inputs)
    for stream, xml, second in (("bank", '<payment id="1"/>', 10), ("bills", later, 20)):
        found += broker.publish(Document(stream, xml, stream, from_microseconds(time_us(second))))
        broker = restarted(broker, subscriptions)
    report(broker, 9000, **inputs)
    found += broker.advance(from_microseconds(time_us(9000)))
    return ("tested", "bank") in {(absence.subscription_id, absence.document_id) for absence in found}


@pytest.mark.parametrize("query", [UNBILLED, ANYWHERE])
@pytest.mark.parametrize("case", [{}, {"frontier": 10}, {"separate": ["bank"]}, {"separate": ["bills"]}])
def test_an_invoice_that_may_have_waited_counts(query, case):
    assert not alarms(query, **case)


@pytest.mark.parametrize(
    "case", [{"frontier": 11}, {"dated": ["bills"]}, {"separate": []}, {"later": '<invoice id="2"/>'}]
)
def test_other_invoices_hide_no_alarm(case):
    assert alarms(UNBILLED, **case)


def test_a_later_document_of_the_same_kind_is_no_predecessor():
    assert alarms(ANYWHERE.replace("invoice", "payment"), '<payment id="1"/>')
    assert alarms(ANYWHERE, '<both><invoice id="1"/><payment id="1"/></both>')
    assert not alarms(ANYWHERE, '<both><invoice id="1"/><payment id="2"/></both>')


def test_other_windows_still_take_the_document_for_later():
    forward = ANYWHERE.replace("PRECEDED", "FOLLOWED")
    assert not alarms(forward, '<both><invoice id="1"/><payment id="1"/></both>')
    assert alarms(forward.replace("1 h", "0 s TO 0 s"))


@pytest.mark.parametrize("is_billed", [False, True])
def test_a_reader_waits_for_a_held_publisher_with_the_same_due_time(is_billed):
    broker = Broker()
    broker.register("unbilled", UNBILLED + " PUBLISH unbilled", language="xscl")
    billed = UNBILLED.replace("bank/payment", "bank/receipt").replace("bills/invoice", "unbilled//payment")
    broker.register("billed", billed, language="xscl")
    report(broker, 0)
    found = []
    for root in ("receipt", "payment"):
        found += broker.publish(Document(root, f'<{root} id="1"/>', "bank", from_microseconds(time_us(10))))
    found += broker.advance(from_microseconds(time_us(15)))
    assert not found
    if is_billed:
        found += broker.publish(Document("i", '<invoice id="1"/>', "bills", from_microseconds(time_us(20))))
    report(broker, 9000)
    found += broker.advance(from_microseconds(time_us(9000)))
    assert [absence.subscription_id for absence in found] == ["billed" if is_billed else "unbilled"]
