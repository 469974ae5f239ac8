"""Finds the invoices that one bank message has settled, for the page of that message."""

from __future__ import annotations

import heapq
import time
from collections.abc import Iterator
from contextlib import suppress
from datetime import datetime, timedelta
from itertools import islice
from operator import attrgetter
from typing import Any, NamedTuple

from sardonyx.errors import SubscriptionError
from sardonyx.service.accounts.account import Account
from sardonyx.service.rules.directions import payment_rules
from sardonyx.service.rules.reply_search import Allowance, ReplySearch
from sardonyx.service.rules.rule import Rule
from sardonyx.service.rules.settlements import Settlement, settlements_in
from sardonyx.store.reading import history
from sardonyx.store.records import StoredDocument, StoredSubscription

__all__ = ["SettledInvoices", "invoices_settled_by"]

_AT_A_TIME = 300


class SettledInvoices(NamedTuple):
    """What a bank message has settled for one payment rule."""

    alert: StoredSubscription
    payments: list[tuple[StoredDocument, Settlement]]
    """Each with its invoice, the newest invoice first."""
    searched_since: datetime | None
    """If the search has reached its limit, when the oldest invoice that it has read arrived."""
    has_failed: bool
    """Whether a limit on costs has refused the message or an invoice."""


def invoices_settled_by(account: Account, message: StoredDocument) -> list[SettledInvoices]:
    """An entry for each of the account's payment rules that reads the message. It blocks.

    The invoices are read from the newest on, for each rule within the limits of a backtest.
    """
    found = []
    for known, rule in payment_rules(account):
        with suppress(SubscriptionError):  # a limit may have been lowered; the alert's page says so
            search = ReplySearch(account, known)
            is_included = not message.is_sample or any(row.number == message.number for row in search.samples)
            if is_included and search.outline.streams[1] in (None, message.stream):
                found.append(_search(account, known, rule, search, message))
    return found


def _search(
    account: Account, known: StoredSubscription, rule: Rule, search: ReplySearch, message: StoredDocument
) -> SettledInvoices:
    limits = account.settings.limits
    allowance = Allowance(limits.backtest_seconds, limits.backtest_bytes)
    deadline = time.thread_time() + limits.backtest_seconds
    rows = _invoices(account, search, message)
    payments = list[Settlement]()
    has_failed = False
    searched_since = None
    oldest = message.received_at
    size = 0
    while part := list(islice(rows, _AT_A_TIME)):
        if time.thread_time() > deadline or size > limits.backtest_bytes:
            searched_since = oldest
            break
        settlements = settlements_in(search, rule, message, {row: search.time_of(row) for row in part}, allowance)
        payments += settlements.payments
        has_failed |= not settlements.is_complete
        oldest = part[-1].received_at
        size += sum(row.size for row in part)
    payments.sort(key=lambda payment: -payment.invoice)
    numbers = [payment.invoice for payment in payments]
    invoices = {invoice.number: invoice for invoice in account.documents(numbers=numbers, limit=len(numbers))}
    listed = [(invoices[payment.invoice], payment) for payment in payments if payment.invoice in invoices]
    return SettledInvoices(known, listed, searched_since, has_failed)


def _invoices(account: Account, search: ReplySearch, message: StoredDocument) -> Iterator[Any]:
    """Rows of the documents that the message may have settled, newest first. A sample stands for its published copy."""
    stream = search.outline.streams[0]
    lower_us, _ = search.outline.windows_us[0]
    is_by_arrival = message.is_sample or message.stream in account.references.streams.by_arrival
    last_arrival = message.received_at - timedelta(microseconds=lower_us or 0) if is_by_arrival else None
    copies = {row.published_copy for row in search.samples}
    published = history.published_until(account.store, stream, account.scope, last_arrival)
    samples = (row for row in reversed(search.samples) if stream in (None, row.stream))
    rows = heapq.merge(published, samples, key=attrgetter("number"), reverse=True)
    return (row for row in rows if row.number not in copies)
