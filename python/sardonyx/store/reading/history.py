"""Reads recent documents and notifications in bounded memory, however large their payloads and results are."""

from __future__ import annotations

import heapq
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from itertools import chain, takewhile
from operator import attrgetter
from typing import Any

import sqlalchemy as sa

from sardonyx.inputs.given_times import TimeForm, with_form
from sardonyx.model import Document, Stamp, from_microseconds, to_microseconds
from sardonyx.store import Store, samples, tables
from sardonyx.store.reading.by_subscription import by_subscription
from sardonyx.store.scope import EVERYTHING, TENANT_NOTICES, Scope

_PAGE_ROWS = 50
_LATER_PAGE_ROWS = 200
_INLINE_BYTES = 64 * 1024
_KEPT_QUERIES = 64
"""The queries of a trial are cached for this many combinations of scope and stream."""
_FIRST_US = -62_000_000_000_000_000
"""A time in the year 5, which every time zone can show."""
_document, _notification, _sample = tables.document.c, tables.notification.c, tables.sample.c
_IS_OWN = ~sa.exists().where(tables.pipeline_document.c.document == _document.number)
"""Whether no pipeline has stored a document."""
PUBLISHED = sa.select(
    *(column for column in _document if column.name != "payload"),
    sa.func.length(_document.payload).label("size"),
    sa.case((sa.func.length(_document.payload) <= _INLINE_BYTES, _document.payload)).label("payload"),
    sa.false().label("is_sample"),
)
INLINE_SAMPLE = sa.case((sa.func.length(_sample.payload) <= _INLINE_BYTES, _sample.payload)).label("payload")
_BRIEF = sa.select(*PUBLISHED.selected_columns["number", "stream", "received_at", "size", "payload"])


def newest_documents(
    store: Store,
    stream: str | None,
    scope: Scope = EVERYTHING,
    *,
    only_own_samples: bool = False,
    is_brief: bool = False,
) -> Iterator[Any]:
    """Rows of documents and samples with their `size`, newest first, to try a draft on. A large payload is None.

    With `only_own_samples`, the operator does not get the samples of tenants. If it `is_brief`, a row may have
    only the columns that `StoredBatch` needs.
    """
    published = newest_published(store, stream, scope, is_brief=is_brief)
    both = (published, _newest_samples(store, stream, scope, only_own_samples))
    yield from heapq.merge(*both, key=attrgetter("number"), reverse=True)


@lru_cache(_KEPT_QUERIES)
def _sample_page(scope: Scope, stream: str | None, only_own: bool) -> sa.Select[*tuple[Any, ...]]:
    page = samples.newest(scope, stream, None, _PAGE_ROWS).add_columns(INLINE_SAMPLE, sa.true().label("is_sample"))
    return page.where(_sample.owner == scope.prefix) if only_own else page


def _newest_samples(store: Store, stream: str | None, scope: Scope, only_own: bool) -> Iterator[Any]:
    page = first = _sample_page(scope, stream, only_own)
    while True:
        with store.reading() as connection:
            rows = connection.execute(page).all()
        yield from rows
        if len(rows) < _PAGE_ROWS:
            return
        page = first.where(_sample.number < rows[-1].number)


@lru_cache(_KEPT_QUERIES)
def _published_pages(
    scope: Scope, stream: str | None, columns: sa.Select[*tuple[Any, ...]]
) -> tuple[sa.Executable, sa.Executable]:
    """The queries for the first page, and for the page `before` a number."""
    is_earlier = _document.number < sa.bindparam("before")
    first = scope.newest_documents(columns, stream, _PAGE_ROWS)
    return first, scope.newest_documents(columns, stream, _LATER_PAGE_ROWS, is_earlier)


def newest_published(
    store: Store, stream: str | None, scope: Scope, *conditions: Any, is_brief: bool = False
) -> Iterator[Any]:
    """As `newest_documents`, without samples."""
    columns = _BRIEF if is_brief else PUBLISHED
    first, later = _published_pages(scope, stream, columns)
    if conditions:
        first = scope.newest_documents(columns, stream, _PAGE_ROWS, *conditions)
    with store.reading() as connection:
        rows = connection.execute(first).all()
    yield from rows
    if len(rows) < _PAGE_ROWS:
        return
    while True:
        with store.reading() as connection:
            rows = connection.execute(later, {"before": rows[-1].number}).all()
        yield from rows
        if len(rows) < _LATER_PAGE_ROWS:
            return


def published_until(store: Store, stream: str | None, scope: Scope, arrival: datetime) -> Iterator[Any]:
    """As `newest_published`, from the last document that had arrived at a time."""
    return newest_published(store, stream, scope, _document.received_at <= arrival)


def published_before(store: Store, stream: str | None, scope: Scope, number: int) -> Iterator[Any]:
    """As `newest_published`, from the last document before a number."""
    return newest_published(store, stream, scope, _document.number < number)


def published_around(
    store: Store, stream: str | None, scope: Scope, number: int, since: datetime | None, *, earlier_first: bool = False
) -> Iterator[Any]:
    """Rows as in `newest_published`: those from a number on, oldest first, and those back to any arrival `since`."""
    before = published_before(store, stream, scope, number)
    earlier = () if since is None else takewhile(lambda row: row.received_at >= since, before)
    later = _published_from(store, stream, scope, number)
    return chain(earlier, later) if earlier_first else chain(later, earlier)


def _published_from(store: Store, stream: str | None, scope: Scope, number: int) -> Iterator[Any]:
    is_wanted = sa.true() if stream is None else _document.stream == scope.stored_stream(stream)
    query, first = PUBLISHED.where(is_wanted, scope.documents()).order_by(_document.number).limit(_PAGE_ROWS), number
    while True:
        with store.reading() as connection:
            rows = connection.execute(query.where(_document.number >= first)).all()
        yield from rows
        if len(rows) < _PAGE_ROWS:
            break
        first = rows[-1].number + 1


def _is_in(streams: Collection[str] | None) -> sa.ColumnElement[bool]:
    # Through the index on `stream`, each page would sort all that is left.
    return _document.stream.not_like(TENANT_NOTICES) if streams is None else (_document.stream + "").in_(streams)


def previous_document(connection: sa.Connection, streams: Collection[str] | None, number: int) -> int:
    """The number of the last document of some streams before a number; 0 if there is none."""
    asked = sa.select(sa.func.max(_document.number)).where(_document.number < number)
    conditions = [_is_in(None)] if streams is None else [_document.stream == stream for stream in streams]
    return max((connection.scalar(asked.where(condition)) or 0 for condition in conditions), default=0)


def first_since(
    store: Store, streams: Collection[str] | None, numbers: range, since_us: int, arrived_us: int
) -> tuple[int | None, bool]:
    """The first number of the documents in a range that are dated from `since_us` and have arrived from `arrived_us`.

    Also returns whether the documents before the range have arrived earlier than that, or do not exist.
    """
    since, arrived = (from_microseconds(max(time_us, _FIRST_US)) for time_us in (since_us, arrived_us))
    is_dated = _document.timestamp.is_(None) | (_document.timestamp >= since)
    in_range = _document.number.between(numbers.start, numbers.stop - 1)
    first = sa.select(sa.func.min(_document.number)).where(in_range, _is_in(streams), is_dated)
    before = sa.select(_document.received_at).where(_document.number < numbers.start).order_by(_document.number.desc())
    with store.reading() as connection:
        arrival = connection.scalar(before.limit(1))
        return connection.scalar(first.where(_document.received_at >= arrived)), arrival is None or arrival < arrived


def documents_after(
    store: Store, number: int, streams: Collection[str] | None, last: int | None = None, *, with_pipelines: bool = False
) -> Iterator[tuple[int, Document]]:
    """The documents after a number and up to `last`, with their numbers, oldest first.

    Without `streams`, all but tenants' notices. Those that a pipeline has stored come only `with_pipelines`.
    """
    query = tables.document.select().where(_is_in(streams)).order_by("number").limit(_PAGE_ROWS)
    query = query if with_pipelines else query.where(_IS_OWN)
    query = query if last is None else query.where(_document.number <= last)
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
    return row.number, Document(row.document_id, row.payload, stream, timestamp_of(row), arrival=row.received_at)


def timestamp_of(row: Any) -> datetime | None:
    """The timestamp in the row of a document or sample, as joins must get it."""
    timestamp: datetime | None = row.timestamp
    if timestamp and row.time_form:
        return with_form(timestamp.astimezone(UTC), TimeForm(row.time_form))
    return Stamp.at(to_microseconds(timestamp)) if timestamp and row.is_stamped else timestamp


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
