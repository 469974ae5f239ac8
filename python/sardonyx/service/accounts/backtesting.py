"""Trying a draft on stored documents before it is saved, with the engine that matches in production."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from dataclasses import replace
from datetime import date
from itertools import islice
from typing import Any

import pyarrow as pa

from sardonyx.broker import Broker
from sardonyx.errors import DocumentError, SubscriptionError
from sardonyx.explanation import Explanation, Part
from sardonyx.model import Document, Subscription
from sardonyx.publishing.areas.geometry import read_area, swapped
from sardonyx.publishing.recipients import DraftRecipient
from sardonyx.publishing.references import References
from sardonyx.publishing.tenants.strikes import STRIKES
from sardonyx.service.accounts.plain_words import misunderstanding
from sardonyx.service.settings import RequestLimits
from sardonyx.settings import BrokerSettings
from sardonyx.store.reading import history
from sardonyx.store.reading.queries import Queries
from sardonyx.store.records import Backtest
from sardonyx.store.reference_data.alone import Alone
from sardonyx.subscriptions.unreadable import UnreadableTally
from sardonyx.wording import counted

__all__ = [
    "SHOWN",
    "Select",
    "alone",
    "backtest",
    "cautions",
    "holding",
    "misplaced",
    "over_budget",
    "warnings",
    "with_recipient",
]

Select = Callable[[Document, Sequence[str]], Sequence[str]]
"""Given a document, whose id is its number, and the subscriptions that it satisfies, names those to notify."""

_LARGE_DOCUMENT = threading.Lock()
"""Concurrent backtests hold one large document in memory between them."""
_LARGE_BYTES = 1024 * 1024
_BATCH_DOCUMENTS = 256
"""Of a draft with look-ups, so many documents share a query."""
SHOWN = 100
"""Matching documents in the result."""
_TRIED_FOR_WARNING = 1000
_TRIED_FOR_COST = 20


def _all(_document: Document, subscription_ids: Sequence[str]) -> Sequence[str]:
    return subscription_ids


def holding(size: int) -> AbstractContextManager[object]:
    """A block that loads stored documents of this size. Blocks with large ones take turns."""
    return _LARGE_DOCUMENT if size > _LARGE_BYTES else nullcontext()


def alone(queries: Queries, draft: Subscription, settings: BrokerSettings | None = None) -> Alone:
    """A subscription by itself, with the look-ups and by default the budget of a scope. Raises `SubscriptionError`."""
    tenant = queries.scope.tenant
    return Alone(
        draft, settings or queries.broker_settings, queries.store.lookups, tenant.tenant_id if tenant else None
    )


def cautions(broker: Broker | Alone, subscription_id: str, query: str) -> list[str]:
    """Why a subscription of a broker, which was written as `query`, can never match, or may mislead."""
    ids = pa.array([subscription_id])
    never = [f"It can never match: {reason}" for _, reason in broker.index.never_matching(ids)]
    return [*never, *(f"Note: {reason}" for _, reason in broker.index.warnings(ids, pa.array([query])))]


def backtest(
    queries: Queries,
    limits: RequestLimits,
    draft: Subscription,
    documents: int,
    select: Select = _all,
    is_enough: Callable[[], bool] = lambda: False,
    *,
    with_samples: bool = True,
) -> Backtest:
    """Which of the newest stored documents a draft would have matched; of its stream only, if it has one.

    `select` applies areas and references. Joins have `join_backtests`.
    It stops at one of the `limits`, or after a match if `is_enough()`. Raises `SubscriptionError`.
    """
    tested = alone(queries, draft)
    tried = undecided = size = 0
    matched: list[int] = []
    per_day: dict[date, tuple[int, int]] = {}
    since = cut_short = reason = None
    unreadable = UnreadableTally(tested.index)
    scale = max(1, documents / 1000) if queries.scope.tenant is None else 1
    deadline = time.thread_time() + scale * limits.backtest_seconds
    read = history.newest_documents if with_samples else history.newest_published
    newest = islice(read(queries.store, draft.stream, queries.scope), max(documents, 0))
    for rows in _batches(newest, _BATCH_DOCUMENTS if tested.uses_lookups else 1):
        size += sum(row.size for row in rows)
        is_too_large = size > scale * limits.backtest_bytes
        if tried and (is_too_large or time.thread_time() > deadline):
            cut_short = "limits.backtest_bytes" if is_too_large else "limits.backtest_seconds"
            break
        with holding(rows[-1].size):
            answers, error = _matches(queries, tested, rows, select, unreadable)
        reason = reason or error
        for row, found in zip(rows, answers, strict=True):
            tried, undecided, since = tried + 1, undecided + (found is None), row.received_at
            total, fitting = per_day.get(since.date(), (0, 0))
            per_day[since.date()] = (total + 1, fitting + bool(found))
            if found:
                matched.append(row.number)
        if any(answers) and is_enough():
            break
    shown = queries.documents(numbers=matched[:SHOWN], limit=SHOWN)
    faults = (undecided, reason, unreadable.found, unreadable.cut_short)
    return Backtest(tried, len(matched), tuple(shown), per_day, since, cut_short, *faults)


def _batches(rows: Iterable[Any], most: int) -> Iterator[list[Any]]:
    """They start small and double, so that the limits are checked early; a large document ends its batch."""
    batch, size, length = [], 0, 1
    for row in rows:
        batch.append(row)
        size += row.size
        if len(batch) == length or size > _LARGE_BYTES:
            yield batch
            batch, size, length = [], 0, min(2 * length, most)
    if batch:
        yield batch


def _matches(
    queries: Queries, draft: Alone, rows: Sequence[Any], select: Select, unreadable: UnreadableTally
) -> tuple[list[bool | None], str | None]:
    """Whether each stored document would have notified, or None if the draft fails on it; and the first such error."""
    documents = [
        Document(
            str(row.number),
            row.payload or history.payload_of(queries.store, row.number),
            queries.scope.shown(row.stream) or None,
            arrival=row.received_at,
        )
        for row in rows
    ]
    found = draft.match(documents)
    unreadable.add(documents)
    failed = {letter.document_id for letter in found.letters}
    answers = [
        None if each.document_id in failed else bool(select(each, found.ids[each.document_id])) for each in documents
    ]
    return answers, next((letter.message for letter in found.letters), None)


def over_budget(queries: Queries, draft: Subscription) -> int:
    """On how many of the newest documents a draft exceeds its budget, if that is on all or enough to suspend it."""
    if draft.language == "xscl":
        return 0
    try:
        tested = alone(queries, draft)
    except SubscriptionError:
        return 0  # registration reports it
    rows = islice(history.newest_documents(queries.store, draft.stream, queries.scope), _TRIED_FOR_COST)
    tried = failed = 0
    for row in (each for each in rows if each.size <= _LARGE_BYTES):
        tried += 1
        payload = row.payload or history.payload_of(queries.store, row.number)
        found = tested.match([Document("", payload, queries.scope.shown(row.stream), arrival=row.received_at)])
        failed += any(letter.kind == "cost_limit" for letter in found.letters)
        if failed == STRIKES:
            return failed
    return failed if failed == tried else 0


def with_recipient(said: Explanation, recipient: DraftRecipient, document: Document, number: int) -> Explanation:
    """An explanation with the parts `area` and `references`, where these count."""
    if recipient.has_area:
        is_here = recipient.is_in_area(document, number)
        reason = "the document is about this area, or names none" if is_here else "the document is about another area"
        reason = reason if recipient.undecided is None else recipient.undecided.message
        said = replace(said, matched=said.matched and is_here, parts=(*said.parts, Part("area", 0, is_here, reason)))
    if not said.matched and (earlier := recipient.followed(document, number)) is not None:
        reason = f"the document updates or cancels {earlier.document.document_id!r}, which this subscription gets"
        said = replace(said, matched=True, parts=(*said.parts, Part("references", 0, True, reason)))
    return said


class _Places:
    """Notes which places the documents name that a draft matches; `area` is its own, as GeoJSON."""

    def __init__(self, area: str, references: References) -> None:
        other = swapped(area)
        self._here = read_area(area)
        self._there = None if other is None else read_area(other)
        self._references = references
        self._is_here = self._is_swapped = False
        self._elsewhere = self._nowhere = 0

    def note(self, document: Document, names: Sequence[str]) -> Sequence[str]:
        """Look at a document, for `backtest`, which counts it whatever it says."""
        profile = None if self._is_here or not names else self._references.streams.profile(document.stream)
        place = None
        with suppress(DocumentError):  # the limits with which profiles read may be lower
            if profile is not None:
                place = self._references.area(profile, document, int(document.document_id)).shape
        if place is not None:
            self._is_here = place.intersects(self._here)
            self._is_swapped = self._is_swapped or (self._there is not None and place.intersects(self._there))
            self._elsewhere += 1
        elif profile is not None and (profile.document.area or profile.document.geocode):
            self._nowhere += 1
        return names

    def is_enough(self) -> bool:
        """Whether a document has named a place in the area, which rules out a hint."""
        return self._is_here

    def hint(self) -> str | None:
        """What may be wrong with the area, if no document names a place in it."""
        if self._is_here:
            return None
        found = []
        if self._nowhere:
            found.append(
                f"The area does not filter {counted(self._nowhere, 'document')} without coordinates or a known "
                "geocode: these count as everywhere."
            )
        if self._elsewhere:
            others = " with a location" if self._nowhere else ""
            found.append(
                f"{counted(self._elsewhere, 'document')}{others} would match, but none of them is about this area."
            )
        if self._is_swapped:
            found.append("Are latitude and longitude swapped?")
        return " ".join(found) or None


def misplaced(
    queries: Queries, limits: RequestLimits, draft: Subscription, area: str, references: References
) -> str | None:
    """What may be wrong with an area, if none of the documents that a draft matches names a place in it."""
    places = _Places(area, references)
    backtest(queries, limits, draft, _TRIED_FOR_WARNING, places.note, places.is_enough)
    return places.hint()


def warnings(
    queries: Queries, limits: RequestLimits, subscription: Subscription, area: str | None, references: References
) -> list[str]:
    """Warnings if a subscription matches no stored document or every one, or cannot read values. Not for joins."""
    places = None if area is None else _Places(area, references)
    note, is_enough = (_all, lambda: True) if places is None else (places.note, places.is_enough)
    found = backtest(queries, limits, subscription, _TRIED_FOR_WARNING, note, is_enough)
    others = [*map(str, found.unreadable), *filter(None, [misunderstanding(subscription, found.matched > 0)])]
    if found.matched or not found.tried:
        hint = None if places is None else places.hint()
        return [*([] if hint is None else [hint]), *others]
    where = "" if subscription.stream is None else f" of the stream {subscription.stream}"
    return ["; ".join([f"it matches none of the last {found.tried:,} documents{where}", *found.caveats]), *others]


def key_warnings(
    queries: Queries, limits: RequestLimits, subscription: Subscription, has_key: Callable[[Document], bool]
) -> list[str]:
    """A warning if `once_per` finds a key in none of the stored documents that a subscription matches."""
    found: list[bool] = []

    def note(document: Document, names: Sequence[str]) -> Sequence[str]:
        if names and not any(found[-1:]):
            found.append(has_key(document))
        return names

    backtest(queries, limits, subscription, _TRIED_FOR_WARNING, note, lambda: any(found[-1:]))
    if any(found) or not found:
        return []
    documents = counted(len(found), "document")
    return [f"once_per finds no key in the {documents} that it matches, and would suppress none of them"]
