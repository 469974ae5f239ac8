"""Previews a rule for missing payments on the newest stored documents."""

from __future__ import annotations

import heapq
import time
from collections import Counter
from itertools import islice
from operator import attrgetter
from typing import Any

from sardonyx.errors import DocumentError, EvaluationError
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.backtesting import SHOWN
from sardonyx.service.rules.invoices.balances import settle
from sardonyx.service.rules.invoices.facts import Fact
from sardonyx.service.rules.invoices.ledger import unseen_before
from sardonyx.service.rules.invoices.reading import Reader, terms_of
from sardonyx.service.rules.rule import Rule
from sardonyx.store.reading import history
from sardonyx.store.records import Backtest

__all__ = ["preview"]


def preview(account: Account, rule: Rule, documents: int, *, with_samples: bool) -> Backtest:
    """As `Account.backtest`. The open invoices whose deadlines have passed match. Raises `SubscriptionError`."""
    limits = account.settings.limits
    scale = max(1, documents / 1000) if account.tenant_id is None else 1
    deadline = time.thread_time() + scale * limits.backtest_seconds
    reader = Reader(account, rule)
    streams = {side.stream for side in rule.selections}
    newest = (
        history.newest_documents(account.store, stream, account.scope, only_own_samples=True)
        if with_samples
        else history.newest_published(account.store, stream, account.scope)
        for stream in ([None] if None in streams else streams)
    )
    rows: list[Any] = []
    facts: list[Fact] = []
    errors = []
    cut_short = None
    size = 0
    stored = heapq.merge(*newest, key=attrgetter("number"), reverse=True)
    for row in islice(stored, max(documents, 0)):
        size += row.size
        if rows and (size > scale * limits.backtest_bytes or time.thread_time() > deadline):
            cut_short = "limits.backtest_bytes" if size > scale * limits.backtest_bytes else "limits.backtest_seconds"
            break
        rows.append(row)
        try:
            facts += reader.facts(row)
        except (DocumentError, EvaluationError) as error:
            errors.append(error.message)
    now = account.clock.now()
    terms = terms_of(account, rule)._replace(unseen_before=unseen_before(account, rule))
    unpaid = [balance for balance in settle(facts, terms) if balance.is_selected and balance.is_open]
    overdue = {balance.documents[-1] for balance in unpaid if balance.deadline <= now}
    tried = Counter(row.received_at.date() for row in rows)
    matched = Counter(row.received_at.date() for row in rows if row.number in overdue)
    return Backtest(
        len(rows),
        len(overdue),
        tuple(account.documents(numbers=sorted(overdue)[-SHOWN:], limit=SHOWN)),
        {day: (count, matched[day]) for day, count in tried.items()},
        rows[-1].received_at if rows else None,
        cut_short,
        len(errors),
        next(iter(errors), None),
        notifications=len(overdue),
        open_deadlines=len(unpaid) - len(overdue),
        samples=sum(row.is_sample for row in rows),
        has_older=cut_short is not None or next(stored, None) is not None,
    )
