"""Reports the invoices of a ledger whose deadlines have passed."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime

from sardonyx.model import Notification
from sardonyx.notification_ids import notification_id
from sardonyx.service.rules.invoices.ledger import Ledger
from sardonyx.service.rules.invoices.outcome import Balance
from sardonyx.service.summaries.wording import short
from sardonyx.store.details import Details, Outage, Unpaid
from sardonyx.store.joins import reported_requests
from sardonyx.store.joins.included_samples import id_in_join
from sardonyx.store.joins.lookup import UNTIMED, JoinLookup
from sardonyx.store.matching import Matches
from sardonyx.store.publishing import PublishTransaction
from sardonyx.store.reading import history
from sardonyx.store.records import StoredDocument
from sardonyx.store.service.ledgers import balances
from sardonyx.store.service.ledgers.balances import State
from sardonyx.store.service.ledgers.heads import Head
from sardonyx.wording import duration

__all__ = ["report"]

_AT_A_TIME = 100
_BATCH_BYTES = 2 * 2**20
_MOST_OUTAGES = 3


def report(ledger: Ledger, moment: datetime, losses: Sequence[Outage]) -> int:
    """Log the first notifications that are due at a moment, and return their number. It blocks.

    One transaction logs them and marks their invoices as reported. The rule's sources had the `losses`.
    """
    account = ledger.account
    saved = ledger.saved
    with account.store.reading() as connection:
        states = balances.due(connection, saved.number, moment, _AT_A_TIME)
    if not states:
        return 0
    due = {state.document: Balance.of(state.balance or "") for state in states}
    invoices = {invoice.number: invoice for invoice in account.documents(numbers=list(due), limit=len(due))}
    outages = [*losses, *_refusals(ledger, min(balance.start for balance in due.values()) - ledger.terms.earlier)]
    notifications = []
    described: dict[str, Details | None] = {}
    reported: list[State] = []
    size = 0
    for state in states:
        balance = due[state.document]
        invoice = invoices.get(state.document)
        payload = history.payload_of(account.store, state.document)
        name = notification_id(f"invoice {state.document}", saved.subscription_id, balance.last_return)
        result = None if payload is None else ledger.reader.as_result(payload)
        document_id = short(balance.number) if invoice is None else id_in_join(invoice)
        notifications.append(Notification(document_id, saved.subscription_id, name, result, kind="absence"))
        described[name] = _details(ledger, balance, invoice, outages)
        reported.append(
            state._replace(reported_return=balance.last_return, report_at=None, overdue_since=balance.deadline)
        )
        if (size := size + len(result or "")) > _BATCH_BYTES:
            break

    def write(transaction: PublishTransaction) -> Head | None:
        connection = transaction.connection
        if (head := ledger.change(connection)) is None:
            return None
        balances.write(connection, saved.number, reported)
        # If the rule is changed into a join, that join does not report them again.
        reported_requests.add(connection, [(saved.subscription_id, state.document) for state in reported])
        policy = transaction.policy._replace(describe=lambda *_: described)
        transaction._replace(policy=policy).advance(Matches(notifications=notifications))
        return head

    if (head := account.stages.publishing.write_in_turn(write)) is None:
        return 0
    ledger.follow(head)
    return len(notifications)


def _refusals(ledger: Ledger, since: datetime) -> Iterator[Outage]:
    """The newest documents that may have been payments, but could not be read."""
    head = ledger.head
    if head.unreadable_at is not None:
        yield Outage("refused", head.unreadable_at, head.unreadable_at)
    readable = ledger.account.scope.streams
    with ledger.account.store.reading() as connection:
        letters = JoinLookup(connection).missed(since)
    for letter in letters:
        is_read = head.bank_stream in (None, letter.stream) and (readable is None or letter.stream in readable)
        if is_read and letter.subscription_id is None and letter.kind not in (*UNTIMED, "join_state"):
            yield Outage("refused", letter.refused_at, letter.refused_at, stream=letter.stream or None)


def _details(ledger: Ledger, balance: Balance, invoice: StoredDocument | None, outages: Sequence[Outage]) -> Details:
    window = ledger.terms.window
    since = balance.start - ledger.terms.earlier
    is_by_due_date = balance.deadline > balance.start + window
    limit = "by its due date" if is_by_due_date else f"within {duration(window.total_seconds())}"
    unseen = ledger.head.unseen_before
    caveat = f"Payments before {unseen.day} {unseen:%B %Y} were not seen." if unseen and unseen > since else None
    owed = None if balance.owed is None else f"{balance.owed:f}"
    return Details(
        "absence",
        balance.deadline,
        f"No full payment followed {ledger.rule.documents.noun} {short(balance.number)} {limit}",
        window.total_seconds(),
        outages=tuple(outage for outage in outages if (outage.until or outage.since) >= since)[:_MOST_OUTAGES],
        document=balance.documents[-1],
        stream=None if invoice is None else invoice.stream,
        uncertainty="before_start" if caveat else None,
        caveat=caveat,
        unpaid=Unpaid(owed, balance.currency, balance.reason, balance.sentence),
    )
