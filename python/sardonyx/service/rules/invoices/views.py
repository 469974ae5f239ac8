"""Reads the balances of an account's ledgers for pages and exports. The functions block."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import NamedTuple

from sardonyx.service.accounts.account import Account
from sardonyx.service.rules.invoices.keeper import LedgerKeeper
from sardonyx.service.rules.invoices.ledger import Ledger
from sardonyx.service.rules.invoices.outcome import Balance, Payment
from sardonyx.store import samples
from sardonyx.store.records import StoredDocument, StoredSubscription
from sardonyx.store.service.ledgers import balances, entries

__all__ = ["InvoiceState", "PaidInvoices", "invoice_states", "invoices_paid_by", "ledgers_of"]


class InvoiceState(NamedTuple):
    """The state of one invoice document in a ledger."""

    balance: Balance | None
    """None while the ledger is rebuilt."""
    due: datetime | None = None
    """The deadline, if a report is pending."""
    is_watched: bool = False
    is_reported: bool = False
    was_overdue: bool = False
    """Whether it is not watched because its deadline had passed when it was included."""
    is_replaced: bool = False
    """Whether another document is the version that counts. A sample and its published copy are one version."""
    is_doubtful: bool = False
    """Whether a document that may have paid it could not be read."""


class PaidInvoices(NamedTuple):
    """The invoices of one rule that a bank message has paid."""

    alert: StoredSubscription
    payments: list[tuple[StoredDocument, Payment]]
    """Each with its invoice, the newest invoice first."""


def ledgers_of(account: Account) -> list[Ledger]:
    """The ledgers of an account's rules, after they have had a moment to read the newest documents."""
    keeper = account.stages.ledgers
    assert isinstance(keeper, LedgerKeeper)
    return keeper.current(account.scope)


def invoice_states(ledger: Ledger, documents: Sequence[StoredDocument]) -> dict[int, InvoiceState]:
    """By number, the states of the invoices among some documents that satisfy the rule's conditions."""
    with ledger.account.store.reading() as connection:
        own = balances.read(connection, ledger.saved.number, {document.number for document in documents})
        latest = own | balances.read(
            connection, ledger.saved.number, {state.latest or 0 for state in own.values()} - own.keys()
        )
        pairs = {(number, state.latest) for number, state in own.items() if state.latest and state.latest != number}
        replaced = {number for number, _ in pairs - samples.copies_among(connection, pairs)}
    if ledger.is_rebuilding:
        stream = ledger.rule.documents.stream
        unread = (document.number for document in documents if document.stream == stream and not document.is_sample)
        return dict.fromkeys((*own, *unread), InvoiceState(None))
    unreadable_at = ledger.head.unreadable_at
    found = {}
    for number, version in own.items():
        if (state := latest.get(version.latest or 0)) is not None and state.balance is not None:
            balance = Balance.of(state.balance)
            found[number] = InvoiceState(
                balance,
                state.report_at,
                state.is_watched,
                is_reported=state.reported_return is not None,
                was_overdue=not state.is_watched and ledger.head.included_at is not None,
                is_replaced=number in replaced,
                is_doubtful=unreadable_at is not None and unreadable_at >= balance.start - ledger.terms.earlier,
            )
    return found


def invoices_paid_by(account: Account, message: StoredDocument) -> list[PaidInvoices]:
    """An entry for each of the account's rules that has read a bank message."""
    found = []
    for ledger in ledgers_of(account):
        number = ledger.saved.number
        with account.store.reading() as connection:
            own = entries.in_document(connection, number, message.number)
            linked = entries.linked(connection, number, own, set())
            states = balances.read(connection, number, set(map(entries.document_of, linked)))
        is_read = not message.is_sample and ledger.head.bank_stream in (None, message.stream)
        if own or is_read:
            paid = [
                (document, payment)
                for document in sorted(states, reverse=True)
                if (text := states[document].balance) is not None
                for payment in Balance.of(text).payments
                if message.number in payment.messages
            ]
            numbers = [document for document, _ in paid]
            invoices = {invoice.number: invoice for invoice in account.documents(numbers=numbers, limit=len(numbers))}
            listed = [(invoices[document], payment) for document, payment in paid if document in invoices]
            found.append(PaidInvoices(ledger.known, listed))
    return found
