"""Retention: deletes old documents, samples, notifications, attempts, dead letters and keys of `once_per`."""

from __future__ import annotations

import math
import threading
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial
from typing import Any

import sqlalchemy as sa

from sardonyx.store import Store, once, tables
from sardonyx.store.joins import included_samples, join_advances, reported_requests
from sardonyx.store.joins.join_windows import JoinWindow
from sardonyx.store.service.counters.writing import cursor_of
from sardonyx.store.service.delivery.deleted import forget_unregistered
from sardonyx.store.service.ledgers import entries, heads
from sardonyx.store.service.maintenance import backlogs, held_documents
from sardonyx.store.service.maintenance.batches import Batches, OwedError
from sardonyx.store.service.maintenance.cascade import among
from sardonyx.store.service.maintenance.detached import Detached
from sardonyx.store.service.maintenance.limits import Limits, is_of_notices
from sardonyx.store.service.maintenance.owed import Owed, Span, hull
from sardonyx.store.service.maintenance.rounds import Backlog, Rounds, Step, usable_connections

__all__ = ["delete_dead_letter", "delete_old"]

_AT_A_TIME = 20_000
_FIRST_ROWS = 500
"""The rows that are read of a stream in which nothing has expired."""
_UNFINISHED = (tables.waiting_document, tables.notification_batch, tables.held_notification)

_document = tables.document.c
_told = tables.notification.c
_unjoined = tables.pipeline_document.c
_letter = tables.dead_letter.c
_attempt = tables.attempt.c
_outline = tables.alert_outline.c
_sample = tables.sample.c
_key = tables.document_key.c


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
    joins: Sequence[JoinWindow] = (),
    backlog_bytes: Mapping[str, int] | None = None,
    owed: Owed | None = None,
    spared: Callable[[], Container[int]] = frozenset,
    is_start: bool = False,
    is_disk_full: bool = False,
    is_resumed: bool = False,
    keeps_uncounted: bool = False,
    connections: int = 1,
    seconds: float = math.inf,
    stop: threading.Event | None = None,
) -> list[str]:
    """Delete the documents, alarms and dead letters that are older than their stream keeps them, unless they are owed.

    A stream that `keep_days` does not name keeps everything. Undelivered notifications stay with their documents, and
    so do the windows of `joins` and the documents of open invoices.
    Give each run the same `owed`, or it reads again the rows that the last run has kept.
    Beyond its `backlog_bytes`, which are by prefix, a tenant loses its oldest undelivered notifications. Their
    endpoints are added to `gaps`, each with the number of the last one; those are there also after an error.

    Documents after the number `up_to` stay. With `is_start`, so does a document with a notification without an
    endpoint, which a reader may yet ask for, and so do the keys of `once_per`, which all have to be read.
    `spared` is called in each step, on any thread, for the numbers of further documents that must stay.
    With `keeps_uncounted`, whatever the counters of the charts have not reached stays too.
    If the disk is full, deleted content is not overwritten with zeros.

    The streams take turns, on PostgreSQL on up to so many `connections`. Returns the streams that are unfinished after
    about `seconds`, or when `stop` is set. A run that `is_resumed` deletes only documents and outlines.
    A database error in one stream is raised after the other streams have had their turns.
    """
    stop = stop or threading.Event()
    limits = Limits(keep_days, now, joins)
    owed = owed or Owed()
    owed.refresh(store, limits)
    batches = Batches(store, None, is_disk_full, spared)
    documents = _Documents(batches, owed, now, up_to, is_start, keeps_uncounted)
    streams = _streams(store, _document.stream)
    expired = [Backlog(stream, documents.steps(stream, before)) for stream, before in _cutoffs(streams, limits.cutoff)]
    expired += [
        Backlog(stream, _outline_steps(batches, stream, before))
        for stream, before in _cutoffs(_streams(store, _outline.stream), limits.expiry)
    ]
    if backlog_bytes and not is_start and not is_resumed:
        backlogs.trim(Batches(store, gaps, is_disk_full, spared), limits, owed, backlog_bytes, stop)
        if gaps:
            owed.refresh(store, limits)
    rounds = Rounds(usable_connections(store, connections), stop)
    unfinished = rounds.run(expired, seconds)
    if not is_resumed and not stop.is_set():
        for stream, before in _cutoffs(_streams(store, _sample.stream), limits.cutoff):
            is_expired = (_sample.stream == stream) & (_sample.received_at < before)
            is_needed = heads.is_unread_sample() | entries.is_needed(_sample.number, now)
            batches.delete_all(_sample.number, is_expired & ~is_needed)
        if any(days is not None for days in keep_days.values()):
            stored = [stream for stream in {*streams, *keep_days} if not is_of_notices(stream)]
            detached = Detached(batches, limits, owed, stored, stop)
            detached.delete_dead_letters()
            if not is_start:
                detached.delete_notifications(keeps_uncounted=keeps_uncounted)
        _delete_other_rows(batches, now, is_start, keeps_uncounted)
    if rounds.errors:
        raise rounds.errors[0]
    return unfinished


def _delete_other_rows(batches: Batches, now: datetime, is_start: bool, keeps_uncounted: bool) -> None:
    store = batches.store
    is_counted = _attempt.number <= cursor_of(tables.attempt) if keeps_uncounted else sa.true()
    while _delete_first(batches, _attempt.attempted_at, now, 3, is_counted):
        pass
    if not is_start:
        # Keys are left over where another program has deleted documents, or where indexing has raced with retention.
        batches.delete_all(_key.document, _key.document < sa.select(sa.func.min(_document.number)).scalar_subquery())
        once.delete_expired(store, now)
        forget_unregistered(store)
        _delete_orphans(batches, tables.included_sample, included_samples.IS_ORPHAN)
        _delete_orphans(batches, tables.reported_request, reported_requests.IS_ORPHAN)
    join_advances.delete_old(store, now - timedelta(days=30))


def _delete_orphans(batches: Batches, table: sa.Table, is_orphan: sa.ColumnElement[bool]) -> None:
    """Delete rows of a table whose key has several columns. The search for them does not block writers."""
    key = list(table.primary_key)
    delete = sa.delete(table).where(*(column == sa.bindparam(f"old_{column.name}") for column in key))
    orphans = sa.select(*(column.label(f"old_{column.name}") for column in key)).where(is_orphan).limit(_AT_A_TIME)
    while True:
        with batches.reading() as connection:
            rows = [row._asdict() for row in connection.execute(orphans)]
        if not rows:
            return
        with batches.writing() as connection:
            connection.execute(delete, rows)


def _streams(store: Store, column: sa.Column[str]) -> list[str]:
    """The distinct values of a column that an index begins with."""
    streams = []
    first = sa.select(sa.func.min(column))
    with store.reading() as connection:
        stream = connection.scalar(first)
        while stream is not None:
            streams.append(stream)
            stream = connection.scalar(first.where(column > stream))
    return streams


def _cutoffs(streams: Sequence[str], cutoff: Callable[[str], datetime | None]) -> list[tuple[str, datetime]]:
    """Each of some streams that has a limit, with the time before which its rows have expired."""
    return [(stream, before) for stream in streams if (before := cutoff(stream)) is not None]


def _outline_steps(batches: Batches, stream: str, before: datetime) -> Iterator[Step]:
    """The outline of an unwanted document is kept as long as the document would have been."""
    remaining = expired = (_outline.stream == stream) & (_outline.received_at < before)
    while True:
        page = sa.select(_outline.received_at).where(remaining).order_by(_outline.received_at).limit(batches.rows)
        with batches.reading() as connection:
            last = connection.scalar(sa.select(sa.func.max(page.subquery().c.received_at)))
        if last is None:
            return
        yield Step(partial(_delete_outlines, batches, remaining & (_outline.received_at <= last)), last)
        remaining = expired & (_outline.received_at > last)


def _delete_outlines(batches: Batches, chosen: sa.ColumnElement[bool]) -> None:
    with batches.writing() as connection:
        connection.execute(sa.delete(tables.alert_outline).where(chosen))


@dataclass(frozen=True, slots=True)
class _Documents:
    """Deletes the expired documents of one run. The fields are as in `delete_old`."""

    batches: Batches
    owed: Owed
    now: datetime
    up_to: int | None
    is_start: bool
    keeps_uncounted: bool

    def steps(self, stream: str, before: datetime) -> Iterator[Step]:
        """Ranges of a stream's numbers, without the ranges known to be held. Each begins where the last one ended.

        Between two held ranges, and after the last, they go on until a page has no expired document.
        """
        batches = self.batches
        # Documents that came while the clock was ahead must not hold up later documents.
        candidates = (_document.stream == stream) & (_document.received_at <= self.now)
        if self.up_to is not None:
            candidates &= _document.number <= self.up_to
        for start, end in self.owed.unread((tables.document, stream)):
            after = start
            limit = min(_FIRST_ROWS, batches.rows)
            while True:
                remaining = candidates & (_document.number > after) & (_document.number <= end)
                page = sa.select(_document.number, _document.received_at).where(remaining).order_by(_document.number)
                number, received_at = page.limit(limit).subquery().c
                ends = sa.select(sa.func.min(number), sa.func.max(number), sa.func.max(received_at))
                with batches.reading() as connection:
                    first, last, newest = connection.execute(ends.where(received_at < before)).one()
                if last is None:
                    break
                yield Step(partial(self._delete, stream, before, after, first, last), newest)
                batches.keep_pace()
                after = last
                limit = batches.rows

    def _delete(self, stream: str, before: datetime, after: int, first: int, last: int) -> None:
        """Delete the expired documents from `first` to `last`. If only owed documents stay, remember the range."""
        owed = self.owed
        expired = (_document.stream == stream) & (_document.received_at < before)
        chosen: list[sa.ColumnElement[bool]] = [expired, _document.number.between(first, last)]
        held: dict[int, int] = {}
        if owed.oldest:
            with self.batches.reading() as connection:
                witnesses = held_documents.witnesses(connection, sa.and_(*chosen))
                if held := {number: witness for number, witness in witnesses.items() if witness is not None}:
                    owed.note_holders(stream, held_documents.holders_of(connection, held))
                    chosen.append(among(connection, _document.number, sorted(witnesses.keys() - held.keys())))
        with suppress(OwedError):  # the next run finds these documents held
            self.batches.delete_documents(
                stream, sa.and_(*chosen, *map(sa.not_, self._unfinished(stream, first, last)))
            )
        if held or owed.has_spans((tables.document, stream)):
            left = sa.select(sa.func.count()).where(
                _document.stream == stream, _document.number.between(after + 1, last)
            )
            with self.batches.reading() as connection:
                if connection.scalar(left) == len(held):
                    owed.remember((tables.document, stream), Span(after, last, hull(held.values())))

    def _unfinished(self, stream: str, first: int, last: int) -> list[sa.ColumnElement[bool]]:
        """The conditions for a document in a range that the service has yet to match, join, count or see paid."""

        def has_row(table: sa.Table, *conditions: sa.ColumnElement[bool]) -> sa.Exists:
            # PostgreSQL does not infer the range, and might read the whole table for a join.
            return sa.exists().where(
                table.c.document == _document.number, table.c.document.between(first, last), *conditions
            )

        needed: list[sa.ColumnElement[bool]] = [*map(has_row, _UNFINISHED)]
        needed.append(has_row(tables.pipeline_document, _unjoined.source_id.is_not(None)))
        needed.append(has_row(tables.join_queue, tables.join_queue.c.stream.is_not(None)))
        needed += (heads.is_unread(stream), entries.is_needed(_document.number, self.now))
        if self.keeps_uncounted:
            needed.append(_document.number > cursor_of(tables.document))
            needed.append(has_row(tables.notification, _told.number + 0 > cursor_of(tables.notification)))
        if self.is_start:
            needed.append(has_row(tables.notification, _told.endpoint.is_(None)))
        return needed


def _delete_first(batches: Batches, moment: sa.Column[datetime], now: datetime, days: float, *conditions: Any) -> bool:
    """Delete the oldest rows of a column's table if they are older than a time; False when none is left."""
    before, key = now - timedelta(days=days), moment.table.c.number
    asked = sa.select(key, moment).where(moment <= now, *conditions).order_by(key).limit(_AT_A_TIME)
    with batches.store.reading() as connection:
        rows = connection.execute(asked).all()
    old = [number for number, made in rows if made < before]
    if old:
        batches.delete_all(key, sa.and_(key <= old[-1], *conditions))
    return len(old) == _AT_A_TIME
