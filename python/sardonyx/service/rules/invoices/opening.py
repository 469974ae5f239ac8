"""Begins the ledger of a rule: decides which stored invoices it watches, and takes over from a former join.

Every ledger reads all stored documents, since an earlier payment may be for a new invoice, and a new payment for an
earlier invoice.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import datetime, timedelta
from typing import Any

from sardonyx.model import Subscription, from_microseconds
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.changes import Definition
from sardonyx.service.joins import MOST_LISTED
from sardonyx.service.rules.invoices.ledger import Ledger, stored_streams, unseen_before
from sardonyx.service.rules.invoices.reading import terms_of
from sardonyx.service.rules.queries import payment_rule_in
from sardonyx.service.rules.rule import Rule
from sardonyx.service.summaries.rule_comments import comment_in
from sardonyx.store.documents import is_storable
from sardonyx.store.joins import included_samples, join_rebuilds, reported_requests
from sardonyx.store.reading import history
from sardonyx.store.records import StoredSubscription
from sardonyx.store.service.activity import unique_numbers
from sardonyx.store.service.ledgers import balances, heads
from sardonyx.store.service.ledgers.balances import State
from sardonyx.store.service.ledgers.heads import Head
from sardonyx.store.status import Status
from sardonyx.store.subscriptions import next_version

__all__ = ["former_second_alerts", "include", "left_out", "opening", "without_join"]

_FORMER_SUFFIXES = ("~second-alert", "~third-alert", "~fourth-alert")
"""The ids of the alerts that accompanied a rule for missing payments while it was a join."""


def opening(
    account: Account, known: StoredSubscription | None, name: str, rule: Rule, replay: bool | None, with_samples: bool
) -> Callable[[Any], None]:
    """The function that begins a rule's ledger in the transaction that saves the rule. It blocks.

    `known` is the subscription that the rule replaces. `replay` and `with_samples` are as in `Account.register`. A rule
    that has a ledger keeps it.
    """
    stored_id = account.scope.stored(name)
    now = account.clock.now()
    unseen = unseen_before(account, rule)
    is_join = known is not None and known.subscription.language == "xscl"
    inherited = _inherited(account, known, rule, unseen) if known is not None and is_join else None
    invoice_stream, bank_stream = stored_streams(account, rule)

    def create(connection: Any, head: Head) -> None:
        """Retention waits for the streams of a ledger, also before its first step."""
        head = head._replace(direction=rule.direction, invoice_stream=invoice_stream, bank_stream=bank_stream)
        heads.create(connection, head)

    def begin(connection: Any) -> None:
        number = heads.number_of(connection, stored_id)
        if number is None or heads.head_of(connection, number) is not None:
            return
        if inherited is not None:
            create(connection, inherited[0])
            balances.write(connection, number, inherited[1])
            return
        first = heads.newest_document(connection) + 1
        included_at = None if replay is False else now
        create(connection, Head(number, first_document=first, included_at=included_at, unseen_before=unseen))
        if replay and with_samples:
            included_samples.include(connection, account.scope, stored_id, [side.stream for side in rule.selections])

    return begin


def left_out(ledger: Ledger) -> tuple[bool, Sequence[int]]:
    """Whether recent documents precede a rule that has not included them, and the recent samples that it lacks."""
    account = ledger.account
    head = ledger.head
    streams = [side.stream for side in ledger.rule.selections]
    since = from_microseconds(0) + max(account.clock.now() - from_microseconds(0) - ledger.terms.window, timedelta())
    with account.store.reading() as connection:
        recent = included_samples.left_out(connection, account.scope, head.subscription, streams, since)
        samples = sorted(set(recent) - heads.samples_of(connection, head.subscription))
    earlier = history.published_before(account.store, streams[0], account.scope, head.first_document)
    newest = None if head.included_at else next(earlier, None)
    return newest is not None and newest.received_at >= since, samples


def include(ledger: Ledger) -> None:
    """Let a rule count the documents and samples that it has `left_out`."""
    account = ledger.account
    number = ledger.saved.number
    _, samples = left_out(ledger)
    with account.store.writing() as connection:
        next_version(connection)
        included_samples.add(connection, number, sorted(heads.samples_of(connection, number).union(samples)))
        heads.read_again(connection, [number], included_at=ledger.head.included_at or account.clock.now())
    account.stages.publishing.refresh()


def _inherited(
    account: Account, join: StoredSubscription, rule: Rule, unseen: datetime | None
) -> tuple[Head, list[State]]:
    """The ledger that continues a join, and the invoices that the join has reported or still awaits payments for.

    The ledger watches all invoices that the join has watched, including those that the join took for paid. Only if
    retention has deleted their possible payments does the join's word count.
    """
    name = join.subscription.subscription_id
    terms = terms_of(account, rule)
    saved_at = min(alert.changed_at for alert in (join, *former_second_alerts(account, name)))
    awaited = _awaited(account, join.subscription, rule)
    with account.store.reading() as connection:
        began = join_rebuilds.beginning(connection, account.scope.stored(name)) or saved_at
        last = heads.newest_document(connection)
        reported = reported_requests.all_of(connection, join.number)
        samples = {sample.number for sample in included_samples.of_join(connection, join.number)}
        has_included = began == from_microseconds(0)
        first = heads.first_document_since(connection, saved_at - terms.window if has_included else began)
        first = min([first, *(reported - samples)])
        if unseen is not None:
            first = max(first, heads.first_document_since(connection, unseen + terms.earlier))
    # The state of a paused join cannot be asked.
    included_at = join.suspended_at if has_included or unseen else None
    head = Head(join.number, first_document=first, included_at=included_at, unseen_before=unseen)
    watched = sorted({*awaited, *reported, *samples})
    return head, [State(number, True, reported_return=last if number in reported else None) for number in watched]


def _awaited(account: Account, join: Subscription, rule: Rule) -> set[int]:
    """The numbers of the published invoices for which a running join has an open deadline."""
    deadlines = account.stages.joins.status.open_deadlines_of(account.scope.stored(join.subscription_id), MOST_LISTED)
    ids = [name for pending in (deadlines.pending if deadlines else ()) for name in pending.documents[:1]]
    streams = ["", *account.stored_streams()] if rule.documents.stream is None else [rule.documents.stream]
    return set(unique_numbers(account, streams, list(filter(is_storable, ids)))) if ids else set()


def without_join(account: Account, known: StoredSubscription | None) -> Definition | Status:
    """The change that saves a rule again which an earlier release has written as a join.

    A suspended rule stays as it is until it is resumed.
    """
    if known is None or known.subscription.language != "xscl" or not (known.is_active or known.paused):
        return Status()
    if (rule := payment_rule_in(account, known.subscription)) is None:
        return Status()
    return Definition(
        rule.subscription(account, known.subscription.subscription_id), known.wishes, known.delay, Status()
    )


def former_second_alerts(account: Account, name: str) -> list[StoredSubscription]:
    """The alerts for returns and shared references that were saved with a rule. Its ledger replaces them."""
    found = (account.subscription(name + suffix) for suffix in _FORMER_SUFFIXES)
    return [known for known in found if known is not None and comment_in(known.subscription.query) is not None]
