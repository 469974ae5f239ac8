"""The door for the rules for missing payments that release 0.7.0 and earlier saved or exported as joins.

No migration can convert these rules, since the running join knows which invoices it still watches.
"""

from __future__ import annotations

from datetime import datetime

from sardonyx.model import Subscription, from_microseconds
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.changes import Definition
from sardonyx.service.joins import MOST_LISTED
from sardonyx.service.rules.invoices.reading import terms_of
from sardonyx.service.rules.queries import payment_rule_in
from sardonyx.service.rules.rule import Rule
from sardonyx.service.summaries.rule_comments import comment_in
from sardonyx.store.documents import is_storable
from sardonyx.store.joins import included_samples, join_rebuilds, reported_requests
from sardonyx.store.records import StoredSubscription
from sardonyx.store.service.activity import unique_numbers
from sardonyx.store.service.ledgers import heads
from sardonyx.store.service.ledgers.balances import State
from sardonyx.store.service.ledgers.heads import Head
from sardonyx.store.status import Status

__all__ = ["former_second_alerts", "inherited", "without_join"]

_FORMER_SUFFIXES = ("~second-alert", "~third-alert", "~fourth-alert")
"""The ids of the alerts that accompanied a rule for missing payments while it was a join."""


def inherited(
    account: Account, join: StoredSubscription, rule: Rule, unseen: datetime | None
) -> tuple[Head, list[State]]:
    """The ledger that continues a join, and the invoices that the join has reported or still awaits payments for.

    The ledger watches all invoices that the join has watched, including the invoices that it took for paid. Only
    if retention has deleted their possible payments does the join's word count.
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
