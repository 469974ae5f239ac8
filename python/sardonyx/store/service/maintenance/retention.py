"""Retention: deletes old documents, notifications, attempts, dead letters and keys of `once_per`."""

from __future__ import annotations

import sqlite3
from bisect import bisect_right
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from datetime import datetime, timedelta
from functools import partial
from itertools import accumulate
from typing import Any

import sqlalchemy as sa

from sardonyx.store import Store, join_advances, once, tables
from sardonyx.store.db.failures import failure_of
from sardonyx.store.orphans import NO_PUBLISHER
from sardonyx.store.reading.history import last_document
from sardonyx.store.reading.queries import next_stream
from sardonyx.store.scope import NOTICES, prefix_in
from sardonyx.store.service.delivery.deleted import forget_unregistered, note
from sardonyx.store.sizes import bytes_of

__all__ = ["delete_dead_letter", "delete_old"]

_AT_A_TIME = 20_000
_DELETED_AT_A_TIME = 500
_MOST_DELETED_AT_A_TIME = 100_000
_BATCH_BYTES = 8 * 2**20
"""What a transaction deletes may pass through the write-ahead log, so deleting needs this much room."""
_ROW_BYTES = 256
"""A row's short columns and its entries in indexes."""
_KEPT_DAYS = {NOTICES: 30.0}
_UNFINISHED = (tables.waiting_document, tables.notification_batch, tables.held_notification)
_PARTS = (tables.notification, tables.shared_result, tables.derived_document, tables.dead_letter)
"""What is deleted with a document, and may be large."""

_document, _told, _unjoined = tables.document.c, tables.notification.c, tables.pipeline_document.c
_endpoint, _letter, _attempt = tables.endpoint.c, tables.dead_letter.c, tables.attempt.c
_IS_ON_SCHEDULE = sa.and_(
    _endpoint.time_zone.is_not(None),
    _endpoint.paused_at.is_(None),
    _endpoint.attempts == 0,
    sa.func.coalesce(_endpoint.confirmation, "confirmed") == "confirmed",
)
"""Whether an endpoint's notifications wait only for its digest or the end of its quiet hours: about a day at most."""

_Rows = Sequence[tuple[Any, int]]
"""The keys of rows, each with the bytes that are deleted with it."""
_Delete = Callable[[sa.Connection, list[Any]], Mapping[str, int]]
"""Deletes the rows of some keys, and returns the gaps of endpoints."""


def delete_dead_letter(store: Store, dead_letter: int) -> None:
    """Remove a dead letter."""
    with store.writing() as connection:
        connection.execute(sa.delete(tables.dead_letter).where(_letter.number == dead_letter))


def delete_old(
    store: Store,
    keep_days: Mapping[str, float | None],
    now: datetime,
    gaps: dict[str, int],
    up_to: int | None = None,
    *,
    is_start: bool = False,
    is_disk_full: bool = False,
) -> None:
    """Delete documents that are older than their stream keeps them, with their notifications.

    Streams that `keep_days` does not name keep everything: the store may have been there before the service.
    Adds to `gaps` the endpoints that had not received some of these, each with the number of the last one; those are
    there also after an error. Documents after the number `up_to` stay. With `is_start`, so does whatever has a
    notification that no endpoint has received, and so do the keys of `once_per`, which all have to be read.
    If the disk is full, deleted content is not overwritten with zeros.
    """
    batches = _Batches(store, gaps, is_disk_full)
    stream: str | None = _next_stream(store, None)
    while stream is not None:
        days = keep_days.get(stream, _KEPT_DAYS.get(stream.removeprefix(prefix_in(stream))))
        while days is not None and (numbers := _old_documents(store, stream, now, days, batches.rows, up_to, is_start)):
            _delete_documents(batches, numbers)
            batches.keep_pace()
        stream = _next_stream(store, stream)
    _delete_outlines(store, keep_days, now)
    while _delete_first(batches, _attempt.attempted_at, now, 3):
        pass
    while _delete_first(batches, _letter.refused_at, now, 30, _letter.kind != NO_PUBLISHER):
        pass
    month_ago, derived = now - timedelta(days=30), tables.derived_document.c
    if not is_start:
        # What joins have made belongs to no document.
        batches.delete_all(_told.number, _told.document.is_(None) & (_told.notified_at < month_ago), _drop_notified)
        batches.delete_all(derived.document_id, derived.document.is_(None) & (derived.made_at < month_ago))
        once.delete_expired(store, now)
        forget_unregistered(store)
    join_advances.delete_old(store, month_ago)


def _delete_outlines(store: Store, keep_days: Mapping[str, float | None], now: datetime) -> None:
    """The outline of an unwanted alert is kept as long as the alert would have been."""
    outline = tables.alert_outline.c
    with store.reading() as connection:
        if connection.scalar(sa.select(outline.stream).limit(1)) is None:
            return
    for stream, days in list(keep_days.items()):
        if days is not None:
            is_old = (outline.stream == stream) & (outline.received_at < now - timedelta(days=days))
            some = sa.select(outline.document_id).where(is_old).limit(_DELETED_AT_A_TIME).correlate(None)
            delete = sa.delete(tables.alert_outline).where(outline.stream == stream, outline.document_id.in_(some))
            deleted = _DELETED_AT_A_TIME
            while deleted == _DELETED_AT_A_TIME:
                with store.writing() as connection:
                    deleted = connection.execute(delete).rowcount


class _Batches:
    """Deletes rows in transactions that are bounded in bytes, and in smaller ones if the disk has no room for these."""

    def __init__(self, store: Store, gaps: dict[str, int], is_disk_full: bool) -> None:
        self.store, self._gaps, self._is_disk_full = store, gaps, is_disk_full
        self._is_sqlite = store.engine.dialect.name == "sqlite"
        self.rows, self.bytes = _DELETED_AT_A_TIME, _BATCH_BYTES
        """How many documents to select next, and the bound of a transaction."""
        self._last, self._transactions, self._logged_bytes = last_document(store), 0, 0

    def keep_pace(self) -> None:
        """On SQLite, publishers take turns with this. It deletes more than they write, or the store would only grow."""
        if not self._is_sqlite:
            return
        before, self._last = self._last, last_document(self.store)
        self.rows = min(max(_DELETED_AT_A_TIME, 2 * (self._last - before)), _MOST_DELETED_AT_A_TIME)
        if not self._is_disk_full:
            written = sum(size for _, size in self.sizes(_document.number, _document.number > before, self.rows))
            self.bytes = max(_BATCH_BYTES, 2 * written // max(self._transactions, 1))
        self._transactions = 0

    def sizes(self, key: sa.Column[Any], chosen: sa.ColumnElement[bool], limit: int) -> _Rows:
        """Some chosen rows of a key's table, sorted."""
        with self.store.reading() as connection:
            rows = connection.execute(sa.select(key, _size(key.table)).where(chosen).limit(limit))
            return sorted((own, int(size)) for own, size in rows)

    def delete_all(self, key: sa.Column[Any], chosen: sa.ColumnElement[bool], delete: _Delete | None = None) -> None:
        """Delete the chosen rows of a key's table."""
        while rows := self.sizes(key, chosen, _AT_A_TIME):
            self.delete(rows, delete or partial(_drop, key))

    def delete(self, rows: _Rows, delete: _Delete, shrink: Callable[[Any], None] | None = None) -> None:
        """Delete rows in order. A row beyond the bound goes alone, after `shrink` has deleted what belongs to it."""
        offsets, start = list(accumulate((size for _, size in rows), initial=0)), 0
        while start < len(rows):
            end = max(bisect_right(offsets, offsets[start] + self.bytes) - 1, start + 1)
            size = offsets[end] - offsets[start]
            if size > self.bytes and shrink is not None:
                shrink(rows[start][0])
            try:
                self._commit([key for key, _ in rows[start:end]], size, delete)
            except sa.exc.DBAPIError as error:
                if failure_of(error) != "disk_full" or (self._is_disk_full and size > self.bytes):
                    raise
                self._is_disk_full, self.bytes = True, min(size, self.bytes) // 2
            else:
                start = end

    def _commit(self, keys: list[Any], size: int, delete: _Delete) -> None:
        if self._is_disk_full or self._logged_bytes + size > _BATCH_BYTES:
            # The transaction then reuses the write-ahead log. If the database cannot grow, the log may still have room.
            with suppress(sqlite3.OperationalError):
                self.store.checkpoint()
            self._logged_bytes = 0
        gaps: dict[str, int] = {}
        with self._writing() as connection:
            for start in range(0, len(keys), _DELETED_AT_A_TIME):
                gaps.update(delete(connection, keys[start : start + _DELETED_AT_A_TIME]))
        self._gaps.update(gaps)
        self._transactions, self._logged_bytes = self._transactions + 1, self._logged_bytes + size

    @contextmanager
    def _writing(self) -> Iterator[sa.Connection]:
        """Some builds of SQLite overwrite each freed page, which takes as much room in the log as it frees."""
        with self.store.writing() as connection:
            run = connection.exec_driver_sql
            if is_suspended := self._is_sqlite and self._is_disk_full and run("PRAGMA secure_delete").scalar() == 1:
                run("PRAGMA secure_delete = FAST").close()
            try:
                yield connection
            finally:
                if is_suspended:
                    run("PRAGMA secure_delete = ON").close()


def _size(table: sa.Table) -> sa.ColumnElement[int]:
    """The bytes of a row; for a document, with the rows that are deleted with it."""
    size: sa.ColumnElement[int] = sa.literal(_ROW_BYTES, sa.BigInteger)
    for column in table.columns:
        if isinstance(column.type, sa.LargeBinary):
            size += sa.func.coalesce(sa.func.length(column), 0)  # which does not read the bytes
        elif isinstance(column.type, sa.Text):
            size += bytes_of(column)
    for part in _PARTS if table is tables.document else ():
        total = sa.select(sa.func.sum(_size(part))).where(part.c.document == _document.number)
        size += sa.func.coalesce(total.scalar_subquery(), 0)
    return size


def _next_stream(store: Store, after: str | None) -> str | None:
    with store.reading() as connection:
        return next_stream(connection, after)


def _old_documents(
    store: Store, stream: str, now: datetime, days: float, limit: int, up_to: int | None, keeps_undelivered: bool
) -> list[int]:
    """The first documents of a stream that are too old, without those whose notifications are not made yet, or held."""
    held = sa.exists().where(
        _told.document == _document.number,
        _told.endpoint == _endpoint.endpoint_id,
        _told.number > _endpoint.cursor,
        _IS_ON_SCHEDULE,
    )
    asked = sa.select(_document.number, _document.received_at).where(
        _document.stream == stream,
        # What came while the clock was ahead must not hold up what came later.
        _document.received_at <= now,
        *(~sa.exists().where(table.c.document == _document.number) for table in _UNFINISHED),
        ~sa.exists().where(_unjoined.document == _document.number, _unjoined.source_id.is_not(None)),
    )
    before = now - timedelta(days=days)
    with store.reading() as connection:
        if keeps_undelivered:
            sent = tables.notification.outerjoin(tables.endpoint, _endpoint.endpoint_id == _told.endpoint)
            waits = (_told.document == _document.number) & (_told.number > sa.func.coalesce(_endpoint.cursor, 0))
            # Recent documents pass, so that they end the search.
            asked = asked.where((_document.received_at >= before) | ~sa.exists().select_from(sent).where(waits))
        elif connection.scalar(sa.select(sa.exists().where(_IS_ON_SCHEDULE))):
            asked = asked.where(~held)
        rows = connection.execute(asked.order_by(_document.number).limit(limit)).all()
    return [number for number, received in rows if received < before and (up_to is None or number <= up_to)]


def _delete_documents(batches: _Batches, numbers: list[int]) -> None:
    rows: list[tuple[Any, int]] = []
    for start in range(0, len(numbers), _DELETED_AT_A_TIME):
        some = numbers[start : start + _DELETED_AT_A_TIME]
        rows += batches.sizes(_document.number, _document.number.in_(some), len(some))
    batches.delete(
        rows, _drop_documents, lambda it: batches.delete_all(_told.number, _told.document == it, _drop_notified)
    )


def _drop(key: sa.Column[Any], connection: sa.Connection, keys: list[Any]) -> dict[str, int]:
    connection.execute(sa.delete(key.table).where(key.in_(keys)))
    return {}


def _drop_documents(connection: sa.Connection, numbers: list[int]) -> Mapping[str, int]:
    return _note_deleted(connection, _told.document.in_(numbers)) | _drop(_document.number, connection, numbers)


def _drop_notified(connection: sa.Connection, numbers: list[int]) -> Mapping[str, int]:
    return _note_deleted(connection, _told.number.in_(numbers)) | _drop(_told.number, connection, numbers)


def _note_deleted(connection: sa.Connection, *chosen: sa.ColumnElement[bool]) -> dict[str, int]:
    """Remember the greatest number among notifications that are about to be deleted, and which endpoints lack some."""
    # First this row, then endpoints, as whoever removes an endpoint does: otherwise each could wait for the other.
    connection.execute(sa.select(tables.store.c.version).with_for_update())
    undelivered = (
        sa.select(_told.endpoint, sa.func.max(_told.number))
        .join(tables.endpoint, _endpoint.endpoint_id == _told.endpoint)
        .where(*chosen, _told.number > _endpoint.cursor)
        .group_by(_told.endpoint)
    )
    gaps = {str(name): int(last) for name, last in connection.execute(undelivered)}
    for name, last in gaps.items():
        # Another stream may have made a gap that reaches further.
        is_further = sa.func.coalesce(_endpoint.gap_up_to, 0) < last
        gap = sa.update(tables.endpoint).where(_endpoint.endpoint_id == name, is_further)
        connection.execute(gap.values(gap_up_to=last))
    last = connection.scalar(sa.select(sa.func.max(_told.number)).where(*chosen))
    kept = tables.store.c.deleted_up_to
    if last is not None:
        connection.execute(sa.update(tables.store).where(kept < last).values(deleted_up_to=last))
        note(connection, *chosen)
    return gaps


def _delete_first(batches: _Batches, moment: sa.Column[datetime], now: datetime, days: float, *conditions: Any) -> bool:
    """Delete the oldest rows of a column's table if they are older than a time; False when none is left."""
    before, key = now - timedelta(days=days), moment.table.c.number
    asked = sa.select(key, moment).where(moment <= now, *conditions).order_by(key).limit(_AT_A_TIME)
    with batches.store.reading() as connection:
        rows = connection.execute(asked).all()
    old = [number for number, made in rows if made < before]
    if old:
        batches.delete_all(key, sa.and_(key <= old[-1], *conditions))
    return len(old) == _AT_A_TIME
