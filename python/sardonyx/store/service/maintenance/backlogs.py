"""Keeps the undelivered notifications of each tenant within its quota `backlog_bytes`."""

from __future__ import annotations

import threading
from collections.abc import Mapping

import sqlalchemy as sa

from sardonyx.store import tables
from sardonyx.store.contents import select_among
from sardonyx.store.prefixes import is_prefixed
from sardonyx.store.scope import prefix_in
from sardonyx.store.service.maintenance.batches import Batches
from sardonyx.store.service.maintenance.cascade import delete_notifications
from sardonyx.store.service.maintenance.detached import details_of
from sardonyx.store.service.maintenance.limits import Limits
from sardonyx.store.service.maintenance.owed import IS_OWED, LAST, Owed, Span
from sardonyx.store.sizes import bytes_of

__all__ = ["trim"]

_PAGE_ROWS = 2000
_ROW_BYTES = 200
_notification = tables.notification.c
_document = tables.document.c
_shared = tables.shared_result.c
_derived = tables.derived_document.c
_DERIVED = sa.select(bytes_of(_derived.payload)).where(
    _notification.document.is_(None), _derived.document_id == _notification.document_id
)
_SIZE = (
    _ROW_BYTES
    + bytes_of(*_notification["result", "details", "document_id", "subscription_id"])
    + sa.func.coalesce(_DERIVED.scalar_subquery(), 0)
)


def trim(batches: Batches, limits: Limits, owed: Owed, quotas: Mapping[str, int], stop: threading.Event) -> None:
    """Delete each tenant's oldest undelivered notifications beyond its quota. `quotas` has the bytes by prefix."""
    firsts: dict[str, int] = {}
    for endpoint_id, number in owed.oldest.items():
        if (prefix := prefix_in(endpoint_id)) in quotas:
            firsts[prefix] = min(number, firsts.get(prefix, LAST))
    for prefix, first in firsts.items():
        backlog = _Backlog(batches, limits, prefix)
        for start, end in owed.unread(prefix, first - 1, owed.end):
            after = start
            while after < end:
                if stop.is_set():
                    return
                last = backlog.end_of_page(after, end)
                owed.remember(prefix, Span(after, last, (after + 1, last), sum(backlog.sizes(after, last).values())))
                after = last
        spans = owed.spans(prefix)
        excess = sum(span.size for span in spans) - quotas[prefix]
        for span in spans:
            if excess <= 0 or stop.is_set():
                break
            if span.size:
                excess -= backlog.delete_oldest(span, excess)


class _Backlog:
    """The undelivered notifications of one tenant, in ranges of their numbers."""

    def __init__(self, batches: Batches, limits: Limits, prefix: str) -> None:
        self._batches = batches
        self._limits = limits
        self._is_own = is_prefixed(_notification.subscription_id, prefix)
        results = sa.select(sa.func.sum(bytes_of(_shared.result))).where(
            _shared.document == _document.number, is_prefixed(_shared.digest, prefix)
        )
        self._documents = sa.select(
            *_document["number", "stream", "received_at"], bytes_of(_document.payload), results.scalar_subquery()
        ).where(_document.number.in_(sa.bindparam("keys", expanding=True)))

    def end_of_page(self, after: int, end: int) -> int:
        """The last number of the next range, which has a bounded count of the tenant's notifications."""
        numbers = sa.select(_notification.number).where(self._is_within(after, end)).order_by(_notification.number)
        with self._batches.reading() as connection:
            return connection.scalar(numbers.offset(_PAGE_ROWS - 1).limit(1)) or end

    def sizes(self, after: int, last: int) -> dict[int, int]:
        """The bytes of each notification, in order. An expired document counts for the last one that needs it."""
        asked = sa.select(_notification.number, _notification.document, _notification.details, _SIZE)
        asked = asked.order_by(_notification.number)
        sizes: dict[int, int] = {}
        last_readers: dict[int | None, int] = {}
        with self._batches.reading() as connection:
            for number, document, text, size in connection.execute(asked.where(self._is_within(after, last), IS_OWED)):
                sizes[number] = size
                last_readers[details.document if (details := details_of(text)) and not document else document] = number
            for document, stream, received_at, size, shared in select_among(
                connection, self._documents, {*last_readers}
            ):
                is_expired = (cutoff := self._limits.cutoff(stream)) is not None and received_at < cutoff
                sizes[last_readers[document]] += int(shared or 0) + (size if is_expired else 0)
        return sizes

    def delete_oldest(self, span: Span, wanted_bytes: int) -> int:
        """Delete notifications of a span until some bytes are free, and return by how much the backlog has shrunk."""
        sizes = self.sizes(span.after, span.last)
        freed = max(span.size - sum(sizes.values()), 0)  # by deliveries since the span was measured
        oldest = []
        for number, size in sizes.items():
            if freed >= wanted_bytes:
                break
            oldest.append(number)
            freed += size
        if oldest:
            self._batches.delete_all(_notification.number, _notification.number.in_(oldest), delete_notifications)
        return freed

    def _is_within(self, after: int, last: int) -> sa.ColumnElement[bool]:
        return self._is_own & (_notification.number > after) & (_notification.number <= last)
