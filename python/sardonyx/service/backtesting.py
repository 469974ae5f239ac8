"""Trying a draft on stored documents before it is saved, with the engine that matches in production."""

from __future__ import annotations

import warnings as python_warnings
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import date

from sardonyx.broker import Broker
from sardonyx.errors import DocumentError
from sardonyx.explanation import Explanation, Part
from sardonyx.model import Document, Subscription
from sardonyx.profiles import Profile
from sardonyx.service.areas.geometry import read_area, swapped
from sardonyx.service.areas.selection import Areas, document_area, select
from sardonyx.store.queries import Queries
from sardonyx.store.records import Backtest

__all__ = ["backtest", "misplaced", "warnings", "with_area"]

Select = Callable[[Document, Sequence[str]], Sequence[str]]
"""Chooses among the subscriptions that a document satisfies those that want to know."""
ProfileOf = Callable[[str | None], Profile | None]
"""Gives the format of a stream."""

_AT_A_TIME = 200
_SHOWN = 100
_TRIED_FOR_WARNING = 1000


def _all(_document: Document, subscription_ids: Sequence[str]) -> Sequence[str]:
    return subscription_ids


def backtest(queries: Queries, draft: Subscription, documents: int, select: Select = _all) -> Backtest:
    """Which of the newest stored documents a draft would have matched; of its stream only, if it has one.

    `select` leaves out those that are about other areas. A join is tried with each document alone, so it matches none.
    Raises `SubscriptionError`.
    """
    broker = Broker(queries.broker_settings)
    with python_warnings.catch_warnings():
        # That it can never match shows in the answer.
        python_warnings.simplefilter("ignore")
        broker.register(draft)
    tried = 0
    matched: list[int] = []
    per_day: dict[date, tuple[int, int]] = {}
    before: int | None = None
    since = None
    while tried < documents:
        listed = queries.documents(stream=draft.stream, before=before, limit=min(_AT_A_TIME, documents - tried))
        rows = [row for each in listed if (row := queries.document(each.number))]
        if not rows:
            break
        given = [Document(str(row.number), row.payload, row.stream or None) for row in rows]
        for row, tried_on, names in zip(rows, given, broker.match_batch(given).ids(), strict=True):
            found = names and select(tried_on, names)
            day = row.received_at.date()
            total, fitting = per_day.get(day, (0, 0))
            per_day[day] = (total + 1, fitting + bool(found))
            if found:
                matched.append(row.number)
        tried += len(rows)
        before, since = rows[-1].number, rows[-1].received_at
    shown = [document for number in matched[:_SHOWN] if (document := queries.document(number)) is not None]
    return Backtest(tried, len(matched), tuple(shown), per_day, since)


def with_area(
    said: Explanation, subscription: Subscription, document: Document, area: str, profile_of: ProfileOf
) -> Explanation:
    """An explanation with the area of a subscription as its last part; `area` is GeoJSON."""
    own = Areas()
    own.update({subscription.subscription_id: area})
    names = [subscription.subscription_id]
    is_here = bool(select(document, profile_of(document.stream), names, own, lambda _: subscription))
    reason = "the document is about this area, or names none" if is_here else "the document is about another area"
    return replace(said, matched=said.matched and is_here, parts=(*said.parts, Part("area", 0, is_here, reason)))


class _Places:
    """Notes which places the documents name that a draft matches; `area` is its own, as GeoJSON."""

    def __init__(self, area: str, profile_of: ProfileOf) -> None:
        other = swapped(area)
        self._here = read_area(area)
        self._there = None if other is None else read_area(other)
        self._profile_of = profile_of
        self._is_here = self._is_swapped = False
        self._elsewhere = 0

    def note(self, document: Document, names: Sequence[str]) -> Sequence[str]:
        """Look at a document, for `backtest`, which counts it whatever it says."""
        profile = None if self._is_here else self._profile_of(document.stream)
        place = None
        with suppress(DocumentError):  # the limits with which profiles read may be lower
            place = None if profile is None else document_area(profile, document.payload or b"").shape
        if place is not None:
            self._is_here = place.intersects(self._here)
            self._is_swapped = self._is_swapped or (self._there is not None and place.intersects(self._there))
            self._elsewhere += 1
        return names

    def hint(self) -> str | None:
        """What may be wrong with the area, if documents name places, but none in it."""
        if self._is_here or not self._elsewhere:
            return None
        number = "1 document" if self._elsewhere == 1 else f"{self._elsewhere:,} documents"
        found = f"{number} would match, but none of them is about this area."
        return f"{found} Are latitude and longitude swapped?" if self._is_swapped else found


def misplaced(queries: Queries, draft: Subscription, area: str, profile_of: ProfileOf) -> str | None:
    """What may be wrong with an area, if documents that a draft matches name places, but none of them in the area."""
    places = _Places(area, profile_of)
    backtest(queries, draft, _TRIED_FOR_WARNING, places.note)
    return places.hint()


def warnings(queries: Queries, subscription: Subscription, area: str | None, profile_of: ProfileOf) -> list[str]:
    """A warning if a subscription would have told of none of the stored documents; joins are not tried."""
    if subscription.language == "xscl":
        return []
    places = None if area is None else _Places(area, profile_of)
    found = backtest(queries, subscription, _TRIED_FOR_WARNING, _all if places is None else places.note)
    if found.matched or not found.tried:
        hint = None if places is None else places.hint()
        return [] if hint is None else [hint]
    where = "" if subscription.stream is None else f" of the stream {subscription.stream}"
    return [f"it matches none of the last {found.tried:,} documents{where}"]
