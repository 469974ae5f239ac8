"""Reads recent documents and notifications in bounded memory, however large their payloads and results are."""

from __future__ import annotations

import heapq
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from datetime import datetime, timedelta
from itertools import takewhile
from operator import attrgetter
from typing import Any

import sqlalchemy as sa

from sardonyx.model import Document
from sardonyx.store import Store, samples, tables
from sardonyx.store.reading.by_subscription import by_subscription
from sardonyx.store.scope import EVERYTHING, TENANT_NOTICES, Scope

_PAGE_ROWS = 50
_INLINE_BYTES = 64 * 1024
_document, _notification, _sample = tables.document.c, tables.notification.c, tables.sample.c
_IS_OWN = ~sa.exists().where(tables.pipeline_document.c.document == _document.number)
"""Whether no pipeline has stored a document."""
_PUBLISHED = sa.select(
    *(column for column in _document if column.name != "payload"),
    sa.func.length(_document.payload).label("size"),
    sa.case((sa.func.length(_document.payload) <= _INLINE_BYTES, _document.payload)).label("payload"),
)


def newest_documents(store: Store, stream: str | None, scope: Scope = EVERYTHING) -> Iterator[Any]:
    """Rows of documents and samples with their `size`, newest first, to try a draft on. A large payload is None."""
    both = (newest_published(store, stream, scope), _newest_samples(store, stream, scope))
    yield from heapq.merge(*both, key=attrgetter("number"), reverse=True)


def _newest_samples(store: Store, stream: str | None, scope: Scope) -> Iterator[Any]:
    payload = sa.case((sa.func.length(_sample.payload) <= _INLINE_BYTES, _sample.payload)).label("payload")
    before = None
    while True:
        with store.reading() as connection:
            rows = connection.execute(samples.newest(scope, stream, before, _PAGE_ROWS).add_columns(payload)).all()
        yield from rows
        if len(rows) < _PAGE_ROWS:
            return
        before = rows[-1].number


def newest_published(store: Store, stream: str | None, scope: Scope, *conditions: Any) -> Iterator[Any]:
    """As `newest_documents`, without samples."""
    page = scope.newest_documents(_PUBLISHED, stream, _PAGE_ROWS, *conditions)
    while True:
        with store.reading() as connection:
            rows = connection.execute(page).all()
        yield from rows
        if len(rows) < _PAGE_ROWS:
            return
        page = scope.newest_documents(_PUBLISHED, stream, _PAGE_ROWS, _document.number < rows[-1].number)


def published_around(store: Store, stream: str | None, scope: Scope, number: int, since: datetime) -> Iterator[Any]:
    """Rows as in `newest_published`: those from a number on, oldest first, and then back to the arrival `since`."""
    is_wanted = sa.true() if stream is None else _document.stream == scope.stored_stream(stream)
    query, first = _PUBLISHED.where(is_wanted, scope.documents()).order_by(_document.number).limit(_PAGE_ROWS), number
    while True:
        with store.reading() as connection:
            rows = connection.execute(query.where(_document.number >= first)).all()
        yield from rows
        if len(rows) < _PAGE_ROWS:
            break
        first = rows[-1].number + 1
    earlier = newest_published(store, stream, scope, _document.number < number)
    yield from takewhile(lambda row: row.received_at >= since, earlier)


def documents_after(store: Store, number: int, streams: Collection[str] | None) -> Iterator[tuple[int, Document]]:
    """The documents after a number that no pipeline has stored, with their numbers, oldest first.

    Without `streams`, all but tenants' notices.
    """
    # Through the index on `stream`, each page would sort all that is left.
    is_wanted = _document.stream.not_like(TENANT_NOTICES) if streams is None else (_document.stream + "").in_(streams)
    query = tables.document.select().where(is_wanted, _IS_OWN).order_by("number").limit(_PAGE_ROWS)
    while True:
        with store.reading() as connection:
            rows = connection.execute(query.where(_document.number > number)).all()
        if not rows:
            return
        yield from map(_numbered, rows)
        number = rows[-1].number


def documents_in(connection: sa.Connection, numbers: Sequence[int]) -> list[tuple[int, Document]]:
    """Those of some documents that are still stored, with their numbers, in the given order."""
    rows = connection.execute(tables.document.select().where(_document.number.in_(numbers))) if numbers else ()
    found = dict(map(_numbered, rows))
    return [(number, found[number]) for number in numbers if number in found]


def _numbered(row: sa.Row[Any]) -> tuple[int, Document]:
    stream = row.stream or None
    return row.number, Document(row.document_id, row.payload, stream, row.timestamp, arrival=row.received_at)


def count_after(store: Store, number: int) -> tuple[Counter[str], int]:
    """By stream, how many documents after a number no pipeline has stored; and the last number, or else the same."""
    stream = _document.stream + sa.literal_column("''")  # or the whole index on `stream` might be read
    marked = tables.pipeline_document.c.document
    own = sa.func.count() - sa.func.count(marked)
    both = tables.document.outerjoin(tables.pipeline_document, (marked == _document.number) & (marked > number))
    asked = sa.select(stream, own, sa.func.max(_document.number)).select_from(both).where(_document.number > number)
    with store.reading() as connection:
        rows = connection.execute(asked.group_by(stream)).all()
    return Counter({name: count for name, count, _ in rows}), max((last for *_, last in rows), default=number)


def last_document(store: Store, before: datetime | None = None) -> int:
    """The number of the newest document, or of the newest that arrived `before` a time; 0 if there is none."""
    asked = sa.select(sa.func.max(_document.number))
    if before is not None:
        # SQLite compares text, in which the whole second of an older row is less than the same moment with a fraction.
        asked = asked.where(_document.received_at <= before - timedelta(microseconds=1))
    with store.reading() as connection:
        return int(connection.scalar(asked) or 0)


def first_arrival(store: Store, stream: str) -> datetime | None:
    """When the oldest document that a stream still has arrived; None if it has none."""
    asked = sa.select(_document.received_at).where(_document.stream == stream).order_by(_document.number).limit(1)
    with store.reading() as connection:
        arrival: datetime | None = connection.scalar(asked)
    return arrival


def payload_of(store: Store, number: int) -> bytes | None:
    """The payload of a document or sample; None if it has been deleted."""
    with store.reading() as connection:
        payload: bytes | None = connection.scalar(sa.select(_document.payload).where(_document.number == number))
        if payload is None:
            payload = connection.scalar(sa.select(_sample.payload).where(_sample.number == number))
    return payload


def newest_notifications(store: Store, subscription_id: str, limit: int) -> Sequence[Any]:
    """Rows of `document`, `document_id`, `notified_at` and `details` for one subscription, newest first."""
    query = sa.select(*(_notification[name] for name in ("document", "document_id", "notified_at", "details")))
    query = by_subscription(query, subscription_id, newest=True)
    with store.reading() as connection:
        return connection.execute(query.limit(limit)).all()
