"""The one sentence that says why a saved alert has or has not got a stored document."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime
from typing import Literal, NamedTuple

from sardonyx.errors import SardonyxError
from sardonyx.explanation import Explanation, Part
from sardonyx.model import Document
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.ownership import with_owner
from sardonyx.service.console.clauses import essential
from sardonyx.service.rules import Alert, Rule, made_in_form, states_of, unmet_condition
from sardonyx.store.records import StoredDocument, StoredSubscription
from sardonyx.store.status import pauses_of
from sardonyx.wording import cut

__all__ = ["Verdict", "verdict_of"]

_CLAUSE_CHARACTERS = 200
_SEARCHED_TEXT = ", in the text "
"""Ends the cause in the core's reason for a failed search."""
_SEARCH_CAUSES = {
    "lacks ": "its {} lacks ",
    "none of: ": "its {} has none of these: ",
    "excluded by ": "its {} has the excluded ",
    "too far apart: ": "in its {}, these words are too far apart: ",
}


class Verdict(NamedTuple):
    """The answer to "Why not"."""

    sentence: str
    tone: Literal["good", "missed", "quiet"] = "missed"
    hides_query: bool = False
    """Whether a form has made the query, so that its clauses mean little to the reader."""
    due: datetime | None = None
    """The document's open deadline."""


def verdict_of(
    account: Account, known: StoredSubscription, stored: StoredDocument, explanation: Explanation | None
) -> Verdict:
    """A join has no `explanation`. It blocks."""
    made = made_in_form(account, known)
    if isinstance(made, Rule) and made.awaits_payments:
        return _about_invoice(account, known, stored)
    absence = _absence(account, known, stored)
    if explanation is None or (isinstance(made, Rule) and made.kind != "filter"):
        also = f", and this document {absence}" if absence and not stored.is_sample else ""
        return Verdict(
            f"This alert judges several documents together, so one document does not decide it{also}.", "quiet"
        )
    if not explanation.matched:
        cause = _cause(account, known, made, stored, explanation)
        also = f", and it {absence}" if absence else ""
        return Verdict(f"This document does not match: {cause}{also}.", hides_query=made is not None)
    name = known.subscription.subscription_id
    if account.notifications(subscription_id=name, document=stored.number, limit=1):
        return Verdict("This document matches, and the alert got it.", "good", made is not None)
    if absence is None and stored.received_at < known.changed_at:
        absence = "came before the alert was last saved"
    if absence is None:
        return Verdict("This document matches.", "good", made is not None)
    return Verdict(f"This document matches, but it {absence}, so it was not sent.", hides_query=made is not None)


def _about_invoice(account: Account, known: StoredSubscription, stored: StoredDocument) -> Verdict:
    owner, _ = with_owner(account, known)
    for state in states_of(owner, [stored]).by_number.get(stored.number, ()):
        if state.alert.number == known.number:
            return Verdict(f"Its state is “{state.label}”. {state.reason}", "quiet", hides_query=True, due=state.due)
    return Verdict("This document is no invoice that the alert watches.", "quiet", hides_query=True)


def _absence(account: Account, known: StoredSubscription, stored: StoredDocument) -> str | None:
    """Why the alert was not asked about a document, as a predicate."""
    if stored.is_sample:
        return "is only a sample"
    if known.suspended_at is not None and known.suspended_at <= stored.received_at:
        return "came while the alert was suspended"
    with account.store.reading() as connection:
        pauses = pauses_of(connection, known.number)
    is_in_pause = any(start <= stored.received_at < end for start, end in pauses)
    is_in_pause |= known.paused_at is not None and known.paused_at <= stored.received_at
    return "came while the alert was paused" if is_in_pause else None


def _cause(
    account: Account, known: StoredSubscription, made: Alert | Rule | None, stored: StoredDocument, said: Explanation
) -> str:
    """Why a document does not match, as a clause."""
    wanted = known.subscription.stream
    if wanted is not None and stored.stream != wanted:
        place = f"is in the stream {stored.stream}" if stored.stream else "has no stream"
        return f"it {place}, and the alert reads only {wanted}"
    failed = [part for part in essential(said.parts) if part.held is False]
    if isinstance(made, Alert):
        return _failed_search(said.parts, "title" if made.only_title else "text") or f"it lacks “{made.words}”"
    if isinstance(made, Rule):
        owner, _ = with_owner(account, known)
        with suppress(SardonyxError):
            return unmet_condition(owner, made, Document("this document", stored.payload, made.stream))
    if not failed:
        return "the query gives no result for it"
    deepest = max(failed, key=lambda part: part.depth)
    return _failed_search(failed, "text") or f"“{cut(deepest.text, _CLAUSE_CHARACTERS)}” does not hold"


def _failed_search(parts: Sequence[Part], place: str) -> str | None:
    for part in parts:
        cause, is_search, _ = part.reason.partition(_SEARCHED_TEXT)
        for start, wording in _SEARCH_CAUSES.items() if is_search and part.held is False else ():
            if (position := cause.find(start)) >= 0:
                return wording.format(place) + cause[position + len(start) :]
    return None
