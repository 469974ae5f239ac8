"""Retention: deletes old documents, notifications, attempts, dead letters and keys of `once_per`."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime, timedelta

import sqlalchemy as sa

from sardonyx.store import Store, join_advances, once, tables
from sardonyx.store.reading.history import last_document
from sardonyx.store.reading.queries import next_stream
from sardonyx.store.scope import NOTICES, prefix_in

__all__ = ["delete_dead_letter", "delete_old"]

_AT_A_TIME = 20_000
_DELETED_AT_A_TIME = 500
_MOST_DELETED_AT_A_TIME = 100_000
_KEPT_DAYS = {NOTICES: 30.0}
_UNFINISHED = (tables.waiting_document, tables.notification_batch, tables.held_notification)

_document, _told = tables.document.c, tables.notification.c
_endpoint, _letter, _attempt = tables.endpoint.c, tables.dead_letter.c, tables.attempt.c
_IS_ON_SCHEDULE = sa.and_(
    _endpoint.time_zone.is_not(None),
    _endpoint.paused_at.is_(None),
    _endpoint.attempts == 0,
    sa.func.coalesce(_endpoint.confirmation, "confirmed") == "confirmed",
)
"""Whether an endpoint's notifications wait only for its digest or the end of its quiet hours: about a day at most."""


def delete_dead_letter(store: Store, dead_letter: int) -> None:
    """Remove a dead letter."""
    with store.writing() as connection:
        connection.execute(sa.delete(tables.dead_letter).where(_letter.number == dead_letter))


def delete_old(
    store: Store, keep_days: Mapping[str, float | None], now: datetime, gaps: dict[str, int], up_to: int | None = None
) -> None:
    """Delete documents that are older than their stream keeps them, with their notifications.

    Streams that `keep_days` does not name keep everything: the store may have been there before the service.
    Adds to `gaps` the endpoints that had not received some of these, each with the number of the last one; those are
    there also after an error. Documents after the number `up_to` stay.
    """
    stream: str | None = _next_stream(store, None)
    last, size = last_document(store), _DELETED_AT_A_TIME
    while stream is not None:
        days = keep_days.get(stream, _KEPT_DAYS.get(stream.removeprefix(prefix_in(stream))))
        while days is not None and (numbers := _old_documents(store, stream, now, days, size, up_to)):
            gaps.update(_delete_documents(store, numbers))
            if store.engine.dialect.name != "sqlite":
                # Nobody takes turns.
                continue
            # Publishers take turns with this. It deletes more than they write, or the store would grow for ever.
            before, last = last, last_document(store)
            size = min(max(_DELETED_AT_A_TIME, 2 * (last - before)), _MOST_DELETED_AT_A_TIME)
        stream = _next_stream(store, stream)
    for table, moment, days in (
        (tables.attempt, _attempt.attempted_at, 3),
        (tables.dead_letter, _letter.refused_at, 30),
    ):
        while _delete_first(store, table, moment, now, days):
            pass
    month_ago = now - timedelta(days=30)
    while numbers := _old_of_joins(store, month_ago):
        gaps.update(_delete_notifications(store, numbers))
    _delete_derived(store, month_ago)
    join_advances.delete_old(store, month_ago)
    once.delete_expired(store, now)


def _delete_derived(store: Store, before: datetime) -> None:
    """Delete the old derived documents that belong to no document."""
    derived = tables.derived_document.c
    asked = sa.select(derived.document_id).where(derived.document.is_(None), derived.made_at < before)
    while True:
        with store.reading() as connection:
            names = connection.scalars(asked.limit(_DELETED_AT_A_TIME)).all()
        if not names:
            return
        with store.writing() as connection:
            connection.execute(sa.delete(tables.derived_document).where(derived.document_id.in_(names)))


def _next_stream(store: Store, after: str | None) -> str | None:
    with store.reading() as connection:
        return next_stream(connection, after)


def _old_documents(store: Store, stream: str, now: datetime, days: float, limit: int, up_to: int | None) -> list[int]:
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
    )
    before = now - timedelta(days=days)
    with store.reading() as connection:
        if connection.scalar(sa.select(sa.exists().where(_IS_ON_SCHEDULE))):
            asked = asked.where(~held)
        rows = connection.execute(asked.order_by(_document.number).limit(limit)).all()
    return [number for number, received in rows if received < before and (up_to is None or number <= up_to)]


def _delete_documents(store: Store, numbers: list[int]) -> Mapping[str, int]:
    """Delete documents in one transaction, with few in each statement."""
    gaps: dict[str, int] = {}
    with store.writing() as connection:
        for start in range(0, len(numbers), _DELETED_AT_A_TIME):
            some = numbers[start : start + _DELETED_AT_A_TIME]
            gaps.update(_note_deleted(connection, _told.document.in_(some)))
            connection.execute(sa.delete(tables.document).where(_document.number.in_(some)))
    return gaps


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
    return gaps


def _delete_first(store: Store, table: sa.Table, moment: sa.Column[datetime], now: datetime, days: float) -> bool:
    """Delete the oldest rows of a table if they are older than a time; False when none is left."""
    before = now - timedelta(days=days)
    asked = sa.select(table.c.number, moment).where(moment <= now).order_by(table.c.number).limit(_AT_A_TIME)
    with store.reading() as connection:
        rows = connection.execute(asked).all()
    old = [number for number, made in rows if made < before]
    if old:
        with store.writing() as connection:
            connection.execute(sa.delete(table).where(table.c.number <= old[-1]))
    return len(old) == _AT_A_TIME


def _old_of_joins(store: Store, before: datetime) -> list[int]:
    """Some old notifications of joins, which belong to no document."""
    asked = sa.select(_told.number).where(_told.document.is_(None), _told.notified_at < before)
    with store.reading() as connection:
        return sorted(connection.scalars(asked.limit(_AT_A_TIME)))


def _delete_notifications(store: Store, numbers: list[int]) -> Mapping[str, int]:
    gaps: dict[str, int] = {}
    with store.writing() as connection:
        for start in range(0, len(numbers), _DELETED_AT_A_TIME):
            some = _told.number.in_(numbers[start : start + _DELETED_AT_A_TIME])
            gaps.update(_note_deleted(connection, some))
            connection.execute(sa.delete(tables.notification).where(some))
    return gaps
