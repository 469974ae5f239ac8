"""Counts the requests that a join has reported, and that are still unanswered.

The join forgets a request when it reports it, so a late reply has to be found among the stored documents. That search
runs only when a page asks, and the store keeps its progress. So a page reads only what has arrived since the last one.
A rule for missing payments needs no search, since its ledger is current.
"""

from __future__ import annotations

import time
import zlib
from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple

from sardonyx.errors import SubscriptionError
from sardonyx.joins.outline import JoinOutline
from sardonyx.service.accounts.account import Account
from sardonyx.service.rules.invoices.ledger import Ledger
from sardonyx.service.rules.invoices.views import ledgers_of
from sardonyx.service.rules.reply_search import Allowance, ReplySearch
from sardonyx.service.rules.request_states import has_requests
from sardonyx.service.tenants.throttle import ThrottledError
from sardonyx.store.db.failures import DATABASE_ERRORS
from sardonyx.store.joins import reported_requests
from sardonyx.store.joins.reported_requests import SearchState
from sardonyx.store.reading import history
from sardonyx.store.reading.queries import MANY
from sardonyx.store.records import StoredSubscription
from sardonyx.store.service import activity
from sardonyx.store.service.following import settled_document
from sardonyx.store.service.ledgers import balances

__all__ = ["Unanswered", "all_unanswered", "unanswered_of"]

_AT_A_TIME = 100
_MOST_ALERTS = 100
_END = 2**63 - 1
_FIRST_PAGE_SECONDS = 0.5
"""The CPU time for the searches of all alerts together."""


class Unanswered(NamedTuple):
    """How many reported requests of an alert have no known reply."""

    alert: StoredSubscription
    requests: int
    """It ends at `MANY`."""
    is_exact: bool
    """False if not all possible replies could be read, so that some requests may be answered."""


def all_unanswered(account: Account) -> list[Unanswered]:
    """The account's own alerts that have such requests, the largest number first. It blocks."""
    limits = account.settings.limits
    allowance = Allowance(min(_FIRST_PAGE_SECONDS, limits.backtest_seconds), limits.backtest_bytes)
    names = activity.possible_absences(account, _MOST_ALERTS, only_unanswered=True)
    counts = [unanswered_of(account, known, allowance) for known in filter(None, map(account.subscription, names))]
    counts += map(_unpaid, ledgers_of(account))
    return sorted((count for count in counts if count and count.requests), key=lambda count: -count.requests)


def unanswered_of(account: Account, known: StoredSubscription, allowance: Allowance | None = None) -> Unanswered | None:
    """The count for one subscription; None if it has no requests. It blocks.

    The search for replies stays within an allowance, by default the limits of a backtest.
    """
    if known.subscription.language != "xscl":
        return next((_unpaid(ledger) for ledger in ledgers_of(account) if ledger.known.number == known.number), None)
    limits = account.settings.limits
    allowance = allowance or Allowance(limits.backtest_seconds, limits.backtest_bytes)
    running = account.stages.joins.status.find(account.scope.stored(known.subscription.subscription_id))
    try:
        outline = ReplySearch(account, known).outline if running is None else running.outline
    except SubscriptionError:  # a limit may have been lowered; the alert's page says so
        return None
    if not has_requests(outline):
        return None
    is_exact = False
    with suppress(SubscriptionError, ThrottledError, OSError, *DATABASE_ERRORS), account.metered():
        is_exact = not outline.reads_derived and _search(account, known, outline, allowance)
    with account.store.reading() as connection:
        is_exact = is_exact and not reported_requests.has_doubtful(connection, known.number)
        return Unanswered(known, reported_requests.count_unanswered(connection, known.number, MANY), is_exact)


def _unpaid(ledger: Ledger) -> Unanswered:
    with ledger.account.store.reading() as connection:
        count = balances.count_overdue(connection, ledger.known.number, MANY)
    return Unanswered(ledger.known, count, is_exact=ledger.read_up_to is not None)


def _search(account: Account, known: StoredSubscription, outline: JoinOutline, allowance: Allowance) -> bool:
    """Bring the searches of all reported requests up to date; returns False if the allowance ends before."""
    join = known.subscription
    streams = None if outline.streams[1] is None else [account.scope.stored_stream(outline.streams[1])]
    meaning = (join.query, join.stream, join.ignore_namespaces, sorted((join.namespaces or {}).items()))
    with account.store.reading() as connection:
        state = SearchState(
            zlib.crc32(repr(meaning).encode()) + 1, history.previous_document(connection, streams, _END)
        )
    search = None
    before = _END
    while True:
        with account.store.reading() as connection:
            searched = reported_requests.to_search(connection, known.number, state, before, _AT_A_TIME)
        if not searched or allowance.is_spent:
            return not searched and not allowance.is_spent
        search = search or ReplySearch(account, known)
        _search_part(account, known, search, state, searched, allowance)
        before = min(searched)


def _search_part(
    account: Account,
    known: StoredSubscription,
    search: ReplySearch,
    state: SearchState,
    searched: Mapping[int, int],
    allowance: Allowance,
) -> None:
    """Continue the search for some requests, each given with the last document that its search has covered."""
    deadline = time.thread_time() + allowance.cpu_seconds
    settled = settled_document(account.store)
    requests = search.requests_among(account.documents(numbers=list(searched), limit=len(searched)))
    numbers = {request.number for request in requests}
    closed = searched.keys() - numbers  # an edit has narrowed the rule
    last_reply = state.last_reply
    if requests:
        closed |= search.answered(requests, allowance, min(searched.values()))[0]
        if allowance.is_spent:  # only a new search reads the replies that came before their requests
            last_reply = search.last_read if search.last_read >= min(numbers) else 0
    with account.store.writing() as connection:
        covered = SearchState(state.checksum, min(last_reply, settled))
        is_doubtful = bool(requests) and search.is_doubtful
        reported_requests.save_search(connection, known.number, covered, searched, closed, is_doubtful=is_doubtful)
    allowance.cpu_seconds = deadline - time.thread_time()
