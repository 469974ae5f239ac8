"""Deletes the notifications and dead letters that refer to no stored document, each by the limit of its stream."""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from datetime import timedelta
from functools import cache, partial
from typing import Any

import sqlalchemy as sa

from sardonyx.store import tables
from sardonyx.store.details import Details
from sardonyx.store.joins.orphans import NO_PUBLISHER
from sardonyx.store.service.counters.writing import cursor_of
from sardonyx.store.service.delivery.deleted import LastDeleted
from sardonyx.store.service.maintenance.batches import Batches, OwedError
from sardonyx.store.service.maintenance.cascade import delete_notifications
from sardonyx.store.service.maintenance.limits import Limits
from sardonyx.store.service.maintenance.owed import IS_OWED, LAST, Owed, Span, hull

__all__ = ["Detached", "details_of"]

_PAGE_ROWS = 1000
_notification = tables.notification.c
_letter = tables.dead_letter.c
_subscription = tables.subscription.c
_derived = tables.derived_document.c
_STREAM_OF_FILTER = sa.select(_subscription.stream).where(
    _subscription.subscription_id == _notification.subscription_id, _subscription.language != "xscl"
)
_NOTIFICATIONS = (
    sa.select(
        *_notification["number", "notified_at", "subscription_id", "details"],
        _STREAM_OF_FILTER.scalar_subquery(),
        IS_OWED,
    )
    .where(_notification.document.is_(None))
    .order_by(_notification.document, _notification.number)
)
_IS_DETACHED = _letter.document.is_(None) & (_letter.kind != NO_PUBLISHER)
_LETTERS = sa.select(
    _letter.number,
    _letter.refused_at,
    sa.case((_IS_DETACHED, _letter.subscription_id)),
    sa.null(),
    sa.case((_IS_DETACHED, _letter.stream)),
    sa.false(),
).order_by(_letter.number)
"""The columns of `_NOTIFICATIONS`. The other dead letters have neither a subscription nor a stream here, and stay."""


def details_of(text: str | None) -> Details | None:
    """The details of a notification; None if it has none, or if another program has made them unreadable."""
    try:
        return Details.of(text) if text else None
    except ValueError:
        return None


class Detached:
    """For one run of retention. `stored` are the streams that have documents or settings."""

    def __init__(
        self, batches: Batches, limits: Limits, owed: Owed, stored: Collection[str], stop: threading.Event
    ) -> None:
        self._batches = batches
        self._owed = owed
        self._stop = stop
        self._cutoff_of = cache(partial(limits.cutoff_of, stored=stored))

    def delete_dead_letters(self) -> None:
        """Delete the expired dead letters of refused documents, of sources and of joins."""
        self._delete_expired(_letter.number, _LETTERS)

    def delete_notifications(self, *, keeps_uncounted: bool) -> None:
        """Delete the expired alarms and notifications of derived documents, unless they are undelivered."""
        is_counted = _notification.number <= cursor_of(tables.notification) if keeps_uncounted else sa.true()
        self._delete_expired(_notification.number, _NOTIFICATIONS.where(is_counted), delete_notifications)
        if not self._owed.has_spans(tables.derived_document):
            is_notified = sa.exists().where(
                _notification.document.is_(None), _notification.document_id == _derived.document_id
            )
            self._batches.delete_all(_derived.document_id, _derived.document.is_(None) & ~is_notified)
            self._owed.remember(tables.derived_document, Span(0, LAST))

    def _delete_expired(
        self,
        key: sa.Column[int],
        rows: sa.Select[*tuple[Any, ...]],
        delete: Callable[[sa.Connection, list[Any]], Sequence[LastDeleted]] | None = None,
    ) -> None:
        for start, end in self._owed.unread(key.table):
            after = start
            while after < end and not self._stop.is_set():
                with self._batches.reading() as connection:
                    page = connection.execute(rows.where(key > after, key <= end).limit(_PAGE_ROWS)).all()
                if end == LAST and not page:
                    break
                last = end if len(page) < _PAGE_ROWS and end < LAST else page[-1].number
                expired, span = self._examine(page, Span(after, last))
                with suppress(OwedError):
                    if expired:
                        self._batches.delete_all(key, key.in_(expired), delete)
                    self._owed.remember(key.table, span)
                after = span.last

    def _examine(self, page: Sequence[Any], span: Span) -> tuple[list[int], Span]:
        """The numbers of the rows to delete, and the span with its reasons for keeping the other rows."""
        expired = []
        held = []
        lasts = span.lasts
        for number, made_at, subscription_id, text, stream, is_owed in page:
            details = details_of(text)
            if (cutoff := self._cutoff_of((details and details.stream) or stream, subscription_id)) is None:
                continue
            if (left := made_at - cutoff) >= timedelta():
                lasts = min(lasts, left)
            elif is_owed:
                held.append(number)
            else:
                expired.append(number)
        return expired, span._replace(owed=hull(held), lasts=lasts)
