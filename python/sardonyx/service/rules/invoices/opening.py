"""Begins the ledger of a rule, and decides which stored invoices it watches.

Every ledger reads all stored documents, since an earlier payment may be for a new invoice, and a new payment for an
earlier invoice.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import timedelta
from typing import Any

from sardonyx.model import Subscription, from_microseconds
from sardonyx.service.accounts.account import Account
from sardonyx.service.rules.invoices import upgrade
from sardonyx.service.rules.invoices.ledger import Ledger, stored_streams, unseen_before
from sardonyx.service.rules.rule import Rule
from sardonyx.store.interests import checksum_of
from sardonyx.store.joins import included_samples
from sardonyx.store.reading import history
from sardonyx.store.records import StoredSubscription
from sardonyx.store.service.ledgers import balances, heads
from sardonyx.store.service.ledgers.heads import Head
from sardonyx.store.subscriptions import next_version

__all__ = ["include", "left_out", "opening"]


def opening(
    account: Account,
    known: StoredSubscription | None,
    saved: Subscription,
    rule: Rule,
    replay: bool | None,
    with_samples: bool,
) -> Callable[[Any], None]:
    """The function that begins a rule's ledger in the transaction that saves the rule. It blocks.

    `saved` is the rule's subscription, and `known` the subscription that it replaces. `replay` and `with_samples` are
    as in `Account.register`. A rule that has a ledger keeps it.
    """
    stored_id = account.scope.stored(saved.subscription_id)
    now = account.clock.now()
    unseen = unseen_before(account, rule)
    is_join = known is not None and known.subscription.language == "xscl"
    inherited = upgrade.inherited(account, known, rule, unseen) if known is not None and is_join else None
    invoice_stream, bank_stream = stored_streams(account, rule)

    def create(connection: Any, number: int) -> None:
        if inherited is not None:
            heads.create(connection, inherited[0]._replace(direction=rule.direction))
            balances.write(connection, number, inherited[1])
            return
        first = heads.newest_document(connection) + 1
        included_at = None if replay is False else now
        head = Head(number, first_document=first, included_at=included_at, unseen_before=unseen)
        heads.create(connection, head._replace(direction=rule.direction))
        if replay and with_samples:
            included_samples.include(connection, account.scope, stored_id, [side.stream for side in rule.selections])

    def begin(connection: Any) -> None:
        """Retention and prefilters keep the documents of a ledger's streams, also before its first step."""
        if (number := heads.number_of(connection, stored_id)) is None:
            return
        if heads.head_of(connection, number) is None:
            create(connection, number)
        heads.set_streams(connection, number, invoice_stream, bank_stream, checksum_of(saved.query))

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
