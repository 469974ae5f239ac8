"""Features that add documents of their own to a world, with the subscriptions that read them."""

from dataclasses import replace
from datetime import timedelta
from random import Random

from tests.support.simulator.model import ARRIVAL_STREAMS, START, Event, Input, Query

_BILLS, _BILL_BYTES, _BILL_SECONDS = 40, 50_000, 4
_BILLS_IN_STATE = 16
"""The window, `lateness`, `grace` and a poll together span seven bills. The rest is room for all other joins."""
_STATUS_MESSAGES = 80
_INVOICES = 8
_UBL = "urn:oasis:names:specification:ubl:schema:xsd"


def extended(world, seed, features):
    """The world with the workloads of some features. Each has its own random numbers."""
    owners = (None, "acme") if "tenants" in features else (None,)
    if "tight_state" in features:
        world = _with_large_bills(world, Random(f"bills {seed}"), owners)
    if "unequal_density" in features:
        world = _with_status_messages(world, Random(f"status {seed}"))
    if "business_dates" in features:
        world = _with_invoices(world, Random(f"invoices {seed}"), owners)
    return world


def _with_large_bills(world, random, owners):
    """The join state has room for the bills of a window, but not for those of a backlog."""
    events = []
    for number in range(_BILLS):
        second, scan = number * _BILL_SECONDS, random.randbytes(_BILL_BYTES // 2).hex()
        events.append(_event(f"bill{number}", "shop", second, f"<bill><id>{number}</id><scan>{scan}</scan></bill>"))
        if random.random() < 0.8:
            receipt = f"<receipt><id>{number}</id></receipt>"
            events.append(_event(f"receipt{number}", "depot", second + random.randint(1, 3), receipt))
    text = "shop/bill[id->a] NOT FOLLOWED BY{a = b, 0 s TO 3 s} depot/receipt[id->b]"
    query = Query("no-receipt", text, tenant=random.choice(owners))
    return replace(_merged(world, events, [query]), state_bytes=_BILLS_IN_STATE * _BILL_BYTES)


def _with_status_messages(world, random):
    """One input starts densely, so it falls behind if a reader takes equal numbers or equal shares of all inputs."""
    stream = random.choice(("depot", "depot", "shop"))
    events = [
        _event(f"status{number}", stream, random.randint(0, world.end // 4), f"<status>{number}</status>")
        for number in range(_STATUS_MESSAGES)
    ]
    return _merged(world, events)


def _with_invoices(world, random, owners):
    """Invoices were issued up to five days before they arrive, and a transfer may arrive before its invoice.

    The service separates equal arrival times by microseconds, so no window ends at a whole second.
    """
    events = []
    for number, second in enumerate(random.sample(range(3, max(world.end, 3 + _INVOICES)), _INVOICES)):
        issued = (START - timedelta(days=random.randint(0, 5))).date()
        invoice = (
            f'<u:Invoice xmlns:u="{_UBL}:Invoice-2"><IssueDate xmlns="{_UBL}:CommonBasicComponents-2">{issued}'
            f"</IssueDate><id>{number}</id><from>{random.choice('ab')}</from>"
            f"<sum>{random.randint(2, 6)}</sum></u:Invoice>"
        )
        events.append(_event(f"invoice{number}", "invoices", second, invoice))
        if random.random() < 0.6:
            transfer = f"<transfer><id>{number}</id></transfer>"
            events.append(_event(f"transfer{number}", "bank", second + random.randint(-3, 3), transfer))
    joins = {
        "invoice-total": "invoices/*[id][from->a][sum->s] GROUP{a, 40.5 s} HAVING sum(s) > 6",
        "invoice-unpaid": "SELECT <r>{string($a)}</r> FROM invoices/*[sum][id->a] "
        "NOT FOLLOWED BY{a = b, -8.5 s TO 8.5 s} bank/transfer[id->b]",
    }
    queries = [Query(name, text, tenant=random.choice(owners)) for name, text in joins.items()]
    inputs = (*world.inputs, *(Input(stream, (stream,)) for stream in ARRIVAL_STREAMS))
    return replace(_merged(world, events, queries), inputs=inputs)


def _event(name, stream, second, xml):
    return Event(name, stream, stream, second, second, xml)


def _merged(world, events, queries=()):
    in_order = sorted([*world.events, *events], key=lambda event: event.written)
    return replace(world, events=tuple(in_order), queries=(*world.queries, *queries))
