"""Finds the paid invoices whose payments have come back.

Banks report one booking in several messages, and these arrive in any order. So the days of booking are counted: an
invoice is returned if it has returns on at least as many days as it has full payments. A return belongs to an invoice
if it names the invoice, or if it repeats the payer's id and an amount of one of the invoice's payments.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from xml.etree.ElementTree import fromstring

from sardonyx.service.accounts.reply_search import Allowance, ReplySearch
from sardonyx.service.accounts.rules import Rule
from sardonyx.store.records import StoredDocument

__all__ = ["returned_invoices"]


def returned_invoices(
    search: ReplySearch, rule: Rule, paid: Mapping[StoredDocument, int], allowance: Allowance
) -> tuple[set[int], bool]:
    """The numbers of the returned invoices, and whether all bank messages could be searched.

    `search` is that of the rule's subscription, and `paid` has the time of each invoice. It blocks.
    """
    results, is_complete = search.results(_queries(rule), paid, allowance)
    days: dict[tuple[str, int], set[str]] = defaultdict(set)
    invoices_of: dict[tuple[str, float], set[int]] = defaultdict(set)
    returns: list[tuple[str, list[tuple[str, float]]]] = []
    for query, invoice, message, result in results:
        booking = fromstring(result).attrib  # noqa: S314  the query has built this element
        day = booking["day"] or f"message {message}"
        keys = [(booking["id"], float(amount)) for amount in booking["amounts"].split() if booking["id"]]
        if invoice is None:
            returns.append((day, keys))
            continue
        days[query, invoice].add(day)
        for key in keys if query == "payments" else ():
            invoices_of[key].add(invoice)
    for day, keys in returns:
        for invoice in set[int]().union(*(invoices_of.get(key, ()) for key in keys)):
            days["returns", invoice].add(day)
    numbers = (invoice.number for invoice in paid)
    return {n for n in numbers if len(days["returns", n]) >= max(len(days["payments", n]), 1)}, is_complete


def _queries(rule: Rule) -> dict[str, str]:
    """The pairs of invoices with their payments and with their returns, and all returns by themselves."""
    payments = rule.payments
    assert payments
    amounts = f"($entry/*, $payment//*)[{payments.currency}][number() > 0]"
    result = (
        f'<booking day="{{substring(normalize-space(($entry/{payments.day})[1]), 1, 10)}}" '
        f'id="{{normalize-space(($payment/{payments.payer_id})[1])}}" amounts="{{{amounts}}}"/>'
    )
    queries = {}
    for name, is_returned in (("payments", False), ("returns", True)):
        invoice, link, bank, payment = rule.settling(is_returned=is_returned)
        block = f"{bank}//{payments.entry}->entry/descendant-or-self::{payment}"
        queries[name] = f"SELECT {result}\nFROM {invoice} FOLLOWED BY{{{link}, INF}} {block}"
    return queries | {"all returns": f"SELECT {result}\nFROM {block}"}
