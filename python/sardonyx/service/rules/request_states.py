"""Whether the requests of absences are answered, waiting or overdue. Every page and export asks here.

For a join, its state says which requests wait. Answered needs a stored reply. Overdue needs a notification, or else
proof that no reply has come. A request without such evidence is not watched or unknown, and never counts as answered.
For a rule for missing payments, the ledger has the state of each invoice.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from datetime import datetime
from decimal import Decimal
from itertools import takewhile
from typing import Literal, NamedTuple

from sardonyx.errors import SubscriptionError
from sardonyx.joins.outline import JoinOutline
from sardonyx.model import to_microseconds
from sardonyx.service.accounts.account import Account
from sardonyx.service.joins import MOST_LISTED
from sardonyx.service.rules.invoices.outcome import Payment
from sardonyx.service.rules.invoices.views import InvoiceState, invoice_states, ledgers_of
from sardonyx.service.rules.queries import rule_of
from sardonyx.service.rules.reply_search import Allowance, ReplySearch
from sardonyx.service.rules.rule import Rule
from sardonyx.store.joins import join_rebuilds, reported_requests
from sardonyx.store.joins.included_samples import id_in_join
from sardonyx.store.joins.lookup import JoinLookup
from sardonyx.store.records import StoredDocument, StoredSubscription
from sardonyx.store.scope import NOTICES, prefix_in
from sardonyx.store.service import activity

__all__ = ["RequestState", "RequestStates", "has_requests", "states_of"]

_MOST_ALERTS = 20
_Kind = Literal["superseded", "overdue", "returned", "waiting", "answered", "unknown", "not watched"]
_TONES = {
    "superseded": "quiet",
    "overdue": "bad",
    "returned": "bad",
    "waiting": "wait",
    "answered": "good",
    "unknown": "quiet",
    "not watched": "quiet",
}
"""The most urgent state is first, after "superseded", which makes the other states of a document obsolete."""


class RequestState(NamedTuple):
    """The state of one request for one alert."""

    alert: StoredSubscription
    kind: _Kind
    word: str
    """The value in an export: the kind, or the profile's word for it, such as "paid"."""
    label: str
    """What pages say. They leave "due" and "overdue" to the date that an invoice itself states."""
    reason: str
    """A sentence for the document's page."""
    due: datetime | None = None
    """The earliest open deadline."""
    payments: Sequence[Payment] = ()
    """For an invoice, the transactions that pay it."""
    owed: Decimal | None = None
    """For the version of an invoice that counts, the amount still owed."""

    @property
    def tone(self) -> str:
        """As in `console.states.State`."""
        return _TONES[self.kind]


class RequestStates(NamedTuple):
    """The states of some documents."""

    by_number: dict[int, list[RequestState]]
    """Only requests have an entry, with the most urgent state first."""
    has_more_alerts: bool
    """Whether alerts beyond `_MOST_ALERTS` were left out."""
    searched_for_payments: Collection[int] = ()
    """The numbers of the documents in which a running rule has looked for payments or credit notes."""

    def first(self, number: int | None) -> RequestState | None:
        """The most urgent state of a document, which lists and exports show."""
        return next(iter(self.by_number.get(number or 0, ())), None)

    def owed(self, number: int | None) -> Decimal | None:
        """The amount owed on a document, according to the most urgent rule that keeps its balance."""
        states = takewhile(lambda state: state.kind != "superseded", self.by_number.get(number or 0, ()))
        return next((state.owed for state in states if state.owed is not None), None)


def has_requests(outline: JoinOutline) -> bool:
    """Whether a join is an absence of two blocks, but neither a look-back nor a heartbeat."""
    return outline.operators == ("absence",) and outline.awaits_replies and not outline.is_reflexive


def states_of(account: Account, documents: Sequence[StoredDocument]) -> RequestStates:
    """The states for the account's joins that have requests, and for its rules for missing payments.

    It blocks. Replies are searched within the limits of a backtest, or up to ten times these for an export.
    """
    limits = account.settings.limits
    scale = min(max(len(documents) / 100, 1), 10)
    allowance = Allowance(scale * limits.backtest_seconds, scale * limits.backtest_bytes)
    documents = [document for document in documents if document.stream != prefix_in(document.stream) + NOTICES]
    only_stopped = not account.stages.joins.status.has_joins
    names = activity.possible_absences(account, _MOST_ALERTS + 1, only_stopped=only_stopped) if documents else []
    by_number: dict[int, list[RequestState]] = {}
    searched = set[int]()
    for known in filter(None, map(account.subscription, names[:_MOST_ALERTS])):
        with suppress(SubscriptionError):  # a limit may have been lowered; the alert's page says so
            search = ReplySearch(account, known)
            if not has_requests(search.outline):
                continue
            rule = rule_of(account, known)
            shown_as = _as_in_join(account, search, documents)
            for request, state in _states(account, known, rule, search, list(shown_as), allowance):
                for number in shown_as[request]:
                    by_number.setdefault(number, []).append(state)
    for ledger in ledgers_of(account) if documents else ():
        for number, invoice in invoice_states(ledger, documents).items():
            by_number.setdefault(number, []).append(_of_invoice(ledger.known, ledger.rule, invoice))
        if ledger.known.is_active:
            streams = {side.stream for side in ledger.rule.selections}
            searched.update(
                document.number for document in documents if document.stream in streams and not document.is_sample
            )
    for states in by_number.values():
        states.sort(key=_urgency)
    return RequestStates(by_number, len(names) > _MOST_ALERTS, searched)


def _urgency(state: RequestState) -> tuple[int, float]:
    return list(_TONES).index(state.kind), math.inf if state.due is None else state.due.timestamp()


def _as_in_join(
    account: Account, search: ReplySearch, documents: Sequence[StoredDocument]
) -> dict[StoredDocument, list[int]]:
    """The documents that a join has got, each with the numbers of those among `documents` that it stands for.

    A join has only the samples that it includes, and it has these in the place of their published copies.
    """
    included = {row.number for row in search.samples}
    sample_of = {row.published_copy: row.number for row in search.samples}
    numbers: dict[int, list[int]] = {}
    for document in documents:
        if not document.is_sample or document.number in included:
            numbers.setdefault(sample_of.get(document.number, document.number), []).append(document.number)
    by_number = {document.number: document for document in documents}
    if missing := list(numbers.keys() - by_number.keys()):
        by_number |= {sample.number: sample for sample in account.documents(numbers=missing, limit=len(missing))}
    return {by_number[number]: shown for number, shown in numbers.items() if number in by_number}


def _states(
    account: Account,
    known: StoredSubscription,
    rule: Rule | None,
    search: ReplySearch,
    documents: Sequence[StoredDocument],
    allowance: Allowance,
) -> Iterator[tuple[StoredDocument, RequestState]]:
    name = known.subscription.subscription_id
    stored_id = account.scope.stored(name)
    outline = search.outline
    joins = account.stages.joins.status
    now = account.clock.now()
    if not (requests := search.requests_among(documents)):
        return
    # The deadlines are read before the notifications, so that one that fires meanwhile is not missed in both.
    is_rebuilding = account.is_rebuilding(name)
    running = joins.find(stored_id)
    can_list = running is not None and running.broker.joins.open_deadlines <= MOST_LISTED
    deadlines = account.pending(name, MOST_LISTED) if can_list else None
    dues = {pending.documents[0]: pending.due for pending in reversed(deadlines.pending)} if deadlines else {}
    with account.store.reading() as connection:
        reported = reported_requests.among(connection, known.number, {request.number for request in requests})
        began = join_rebuilds.beginning(connection, stored_id) or known.changed_at
        watched_since = max(began, JoinLookup(connection).resumed({stored_id}).get(stored_id, began))
    closed = {request: time_us for request, time_us in requests.items() if id_in_join(request) not in dues}
    answered, is_complete = search.answered(closed, allowance) if closed else (set(), True)
    has_all_replies = is_complete and running is not None and not running.outline.reads_derived
    is_held = deadlines is None or bool(deadlines.held or joins.has_queued(account.scope.prefix))
    is_kept = account.keeps_state_in_pause(known)
    noun, words = _terms(rule)
    for request, time_us in requests.items():
        due = dues.get(id_in_join(request))
        is_reported = request.number in reported
        is_past = time_us + (outline.window_us or 0) < to_microseconds(now)
        kind: _Kind
        if request.number in answered:
            kind = "answered"
            reason = f"Its {noun} is stored.{' It had been reported as missing.' if is_reported else ''}"
        elif is_reported and (due or has_all_replies):
            kind = "overdue"
            reason = f"No {noun} has come since."
        elif is_reported:
            kind = "overdue"
            reason = f"A later {noun} may have been missed here."
        elif due is not None:
            kind = "waiting"
            reason = ""
        elif running is not None and not can_list:
            kind = "unknown"
            reason = f"No {noun} was found, and there are too many open deadlines to look for its own."
        elif is_kept and request.received_at >= watched_since:
            kind = "not watched"
            reason = f"No {noun} was found. The alert is paused, and will watch it again when it is resumed."
        elif not known.is_active:
            kind = "not watched"
            reason = f"The alert is not running, and no {noun} was found."
        elif request.received_at < watched_since:
            kind = "not watched"
            reason = f"It came before the alert began, and no {noun} was found."
        elif is_rebuilding:
            kind = "unknown"
            reason = f"No {noun} was found, and the alert is still reading the stored documents."
        elif is_past and has_all_replies and not is_held and search.keeps_replies(time_us):
            why = "Its deadline had passed when the alert was saved, or its notification was suppressed."
            kind = "overdue"
            reason = f"No {noun} has come. {why}"
        else:
            kind = "unknown"
            reason = f"It has no open deadline. Its {noun} may be deleted, or beyond this search."
        labels = {"waiting": f"no {noun} yet", "overdue": "reported" if is_reported else f"no {noun} in time"}
        word = words.get(kind, kind)
        label = (labels | words).get(kind, kind)
        yield request, RequestState(known, kind, word, label, reason, due)


def _of_invoice(known: StoredSubscription, rule: Rule, invoice: InvoiceState) -> RequestState:
    balance = invoice.balance
    if balance is None:
        return RequestState(known, "unknown", "unknown", "unknown", "The alert is still reading the stored documents.")
    doubt = "A document that may change this could not be read; see Health." if invoice.is_doubtful else ""
    if invoice.is_replaced:
        reason = " ".join(filter(None, ("A later version of this invoice counts.", balance.sentence, doubt)))
        return RequestState(known, "superseded", "superseded", "superseded", reason, payments=balance.payments)
    noun, words = _terms(rule)
    remark = ""
    kind: _Kind
    if not balance.is_open:
        kind = "answered"
        words |= {} if balance.payments else {kind: "cancelled"}
        remark = "It had been reported as unpaid." if invoice.is_reported else ""
    elif balance.returns:
        kind = "returned"
    elif invoice.is_reported:
        kind = "overdue"
    elif not known.is_active:
        kind = "not watched"
        remark = "The alert is not running, and will watch it again when it is resumed."
    elif invoice.is_watched:
        kind = "waiting"
    elif invoice.was_overdue:
        kind = "overdue"
        remark = "Its deadline had passed when the alert was saved."
    else:
        kind = "not watched"
        remark = "It came before the alert began."
    missing = f"no {'full ' if balance.payments or balance.shared else ''}{noun}"
    labels = {"waiting": f"{missing} yet", "overdue": "reported" if invoice.is_reported else f"{missing} in time"}
    reason = " ".join(filter(None, (balance.sentence, remark, doubt)))
    due = invoice.due if known.is_active else None
    word = words.get(kind, kind)
    return RequestState(
        known, kind, word, (labels | words).get(kind, kind), reason, due, balance.payments, balance.owed
    )


def _terms(rule: Rule | None) -> tuple[str, dict[str, str]]:
    """The name of a rule's replies, and their profile's words for the states."""
    if rule is None or (replies := rule.replies) is None or replies.vocabulary is None or not replies.type:
        return "reply", {}
    return replies.type, dict(replies.vocabulary.types[replies.type].states.items())
