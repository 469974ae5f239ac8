"""The reads of a search for documents. Each is bounded in rows, and restricted to a scope."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from datetime import datetime
from typing import Any, NamedTuple

import sqlalchemy as sa

from sardonyx.store import Store, samples, tables
from sardonyx.store.charsets import charset_of
from sardonyx.store.details import Details
from sardonyx.store.joins import reported_requests
from sardonyx.store.reading.by_subscription import by_subscription
from sardonyx.store.scope import Scope
from sardonyx.store.service.ledgers import balances, heads

__all__ = ["Candidate", "DocumentReads"]

_REFUSED_AT_A_TIME = 20
_document, _sample, _notification = tables.document.c, tables.sample.c, tables.notification.c
_key, _day, _letter = tables.document_key.c, tables.document_day.c, tables.dead_letter.c
_outline = tables.alert_outline.c
_DOCUMENTS = sa.select(
    *_document["number", "document_id", "stream", "received_at"],
    sa.func.length(_document.payload),
    sa.select(_key.day).where(_key.document == _document.number).scalar_subquery(),
)


class Candidate(NamedTuple):
    """A document, a sample, a notification or an open deadline that a search has to examine."""

    position: int
    """The cursor of pages: the number of the document or notification, or one that falls as `due` rises."""
    number: int | None
    """None for a notification or deadline whose document is not stored."""
    document_id: str
    stream: str
    received_at: datetime
    size: int = 0
    day: int | None = None
    """The day that it states, if the index has it."""
    is_sample: bool = False
    details: Details | None = None
    is_repeat: bool = False
    """Whether a later notification has the same document."""
    due: datetime | None = None
    """For an open deadline, its time."""


class DocumentReads:
    """The reads of one search, in one stream or in all. Results are newest first. Not thread-safe."""

    def __init__(self, store: Store, scope: Scope, stream: str | None) -> None:
        self._store, self._scope, self._stream = store, scope, stream
        self._last_notifications: dict[int, int] = {}

    def _rows(self, query: sa.Executable) -> Sequence[Any]:
        with self._store.reading() as connection:
            return connection.execute(query).all()

    def _is_visible(self, stream: sa.ColumnElement[str]) -> sa.ColumnElement[bool]:
        is_readable = self._scope.reads(stream)
        return (
            is_readable if self._stream is None else is_readable & (stream == self._scope.stored_stream(self._stream))
        )

    def _can_store(self, text: str) -> bool:
        return not charset_of(self._store.engine.dialect).missing(text)

    def documents(self, after: int, before: int, limit: int) -> list[Candidate]:
        """The published documents between two numbers."""
        between = (_document.number > after, _document.number < before)
        rows = self._rows(self._scope.newest_documents(_DOCUMENTS, self._stream, limit, *between))
        return [Candidate(row[0], *row) for row in rows]

    def samples(self, after: int, before: int, limit: int) -> list[Candidate]:
        """The samples between two numbers."""
        return self._samples(before, limit, _sample.number > after)

    def _samples(self, before: int | None, limit: int, condition: sa.ColumnElement[bool]) -> list[Candidate]:
        return self._as_samples(samples.newest(self._scope, self._stream, before, limit).where(condition))

    def _as_samples(self, query: sa.Select[*tuple[Any, ...]]) -> list[Candidate]:
        return [
            Candidate(number, number, name, stream, received_at, size, day, is_sample=True)
            for number, name, stream, *_, received_at, size, day in self._rows(query.add_columns(_sample.day))
        ]

    def with_key(self, search_key: bytes, limit: int) -> list[Candidate]:
        """Up to `limit` indexed documents with a search key, and as many samples, in no order."""
        is_visible = sa.select(self._is_visible(_document.stream)).where(_document.number == _key.document)
        query = sa.select(_key.document).where(_key.search_key == search_key, is_visible.scalar_subquery()).limit(limit)
        published = self.by_number([number for (number,) in self._rows(query)])
        return [*published.values(), *self._samples(None, limit, _sample.search_key == search_key)]

    def with_id(self, document_id: str, streams: Collection[str]) -> list[Candidate]:
        """The published documents with an id in some streams, in no order."""
        if not self._can_store(document_id):
            return []
        is_in_streams = _document.stream.in_(list(map(self._scope.stored_stream, streams)))
        query = _DOCUMENTS.where(
            _document.document_id == document_id, is_in_streams, self._is_visible(_document.stream)
        )
        return [Candidate(row[0], *row) for row in self._rows(query)]

    def by_number(self, numbers: Collection[int]) -> dict[int, Candidate]:
        """The visible documents and samples with some numbers."""
        # With the streams in the query, SQLite might prefer their index.
        rows = self._rows(_DOCUMENTS.where(_document.number.in_(numbers))) if numbers else ()
        streams = self._scope.streams
        rows = [row for row in rows if (self._scope.has(row.stream) if streams is None else row.stream in streams)]
        found = {row[0]: Candidate(row[0], *row) for row in rows}
        if missing := list(set(numbers) - found.keys() - {0}):
            uploaded = samples.newest(self._scope, None, None, len(missing), missing)
            found |= {sample.position: sample for sample in self._as_samples(uploaded)}
        return found

    def unanswered(self, subscription_id: str, _after: int, before: int, limit: int) -> list[Candidate]:
        """The reported requests of an alert below a number for which no reply is known, whatever their streams."""
        join = sa.select(tables.subscription.c.number).filter_by(subscription_id=self._scope.stored(subscription_id))
        with self._store.reading() as connection:
            number = connection.scalar(join) or 0
            listed = reported_requests.unanswered if heads.head_of(connection, number) is None else balances.overdue
            numbers = listed(connection, number, before, limit)
        found = self.by_number(numbers)
        return [found[number] for number in numbers if number in found]

    def span(self, first_day: int, last_day: int, *, is_stated: bool) -> tuple[int, int] | None:
        """The first and the last number of the indexed documents of some days; None if there are none."""
        ends = sa.select(sa.func.min(_day.first_document), sa.func.max(_day.last_document))
        ((first, last),) = self._rows(ends.where(_day.is_stated == is_stated, _day.day.between(first_day, last_day)))
        return None if first is None else (first, last)

    def notifications(self, subscription_id: str | None, after: int, before: int, limit: int) -> list[Candidate]:
        """The notifications between two numbers, of one subscription or of all, whatever their streams."""
        query = sa.select(*_notification["number", "document", "document_id", "notified_at", "details"])
        query = query.where(_notification.number > after, _notification.number < before).limit(limit)
        if subscription_id is None:
            rows = self._rows(
                query.where(self._scope.owns(_notification.subscription_id)).order_by(_notification.number.desc())
            )
            self._load_last_notifications({row.document for row in rows if row.document})
        else:
            rows = self._rows(by_subscription(query, self._scope.stored(subscription_id), newest=True))
        all_details = [Details.of(row.details) if row.details else None for row in rows]
        numbers = [
            row.document or (details.document if details else None) or 0
            for row, details in zip(rows, all_details, strict=True)
        ]
        documents, found = self.by_number(set(numbers)), []
        for row, details, number in zip(rows, all_details, numbers, strict=True):
            stream = (details.stream if details else None) or ""
            candidate = documents.get(number) or Candidate(0, None, row.document_id, stream, row.notified_at)
            is_repeat = details is None and row.number < self._last_notifications.get(number, 0)
            moment = row.notified_at if details else candidate.received_at
            found.append(
                candidate._replace(position=row.number, received_at=moment, details=details, is_repeat=is_repeat)
            )
        return found

    def _load_last_notifications(self, documents: set[int]) -> None:
        """A document may have thousands of notifications, so the result is kept for the next call."""
        known = {number: self._last_notifications[number] for number in documents & self._last_notifications.keys()}
        if missing := documents - known.keys():
            is_own = self._scope.owns_row(_notification.subscription_id)
            query = sa.select(_notification.document, sa.func.max(_notification.number))
            query = query.where(_notification.document.in_(missing), is_own).group_by(_notification.document)
            known.update((document, last) for document, last in self._rows(query))
        self._last_notifications = known

    def refused(self, payload_bytes: int) -> Iterator[Any]:
        """Rows of the dead letters whose documents are not stored, with their first bytes. Tenants get none."""
        start = sa.func.substr(_letter.payload, 1, payload_bytes, type_=sa.LargeBinary).label("payload")
        query = sa.select(*_letter["number", "document_id", "refused_at"], start).where(
            _letter.document.is_(None), _letter.subscription_id.is_(None), self._is_visible(_letter.stream)
        )
        page = query = query.where(_letter.endpoint.is_(None)).order_by(_letter.number.desc()).limit(_REFUSED_AT_A_TIME)
        while self._scope.tenant is None and (rows := self._rows(page)):
            yield from rows
            page = query.where(_letter.number < rows[-1].number)

    def outlined_streams(self) -> list[str]:
        """The visible streams in which a pipeline or a prefilter has left out unwanted documents."""
        first, streams = sa.select(sa.func.min(_outline.stream)).where(self._is_visible(_outline.stream)), []
        with self._store.reading() as connection:
            stream = connection.scalar(first)
            while stream is not None:
                streams.append(stream)
                stream = connection.scalar(first.where(_outline.stream > stream))
        return streams

    def outlines(self, stream: str, text: str, examined: int, limit: int) -> list[Any]:
        """Rows of a stream's unwanted documents whose id is a text, or, among the newest `examined`, contains it."""
        if not self._can_store(text):
            return []
        own = sa.select(_outline.document_id, _outline.received_at).where(_outline.stream == stream)
        own = own.where(self._is_visible(_outline.stream))
        newest = own.order_by(_outline.received_at.desc()).limit(examined).subquery()
        similar = newest.select().where(newest.c.document_id.icontains(text, autoescape=True))
        similar = similar.order_by(sa.func.length(newest.c.document_id)).limit(limit)
        return list(self._rows(own.where(_outline.document_id == text)) or self._rows(similar))
