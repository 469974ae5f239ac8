"""The counts of the last day, as `sardonyx.service.summary` had them."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

import sqlalchemy as sa

from sardonyx.store import tables
from sardonyx.store.reading.queries import MANY, Queries

_BARS = 48
_SHORTEST = timedelta(minutes=8)
_document, _notification, _letter = tables.document.c, tables.notification.c, tables.dead_letter.c


@dataclass(frozen=True, slots=True)
class Activity:
    """The counts of recent documents and matches."""

    since: datetime
    """When the time begins."""
    documents: int
    """Documents that came; counted up to 10,000."""
    notifications: int
    """Notifications that were made; counted up to 10,000."""
    dead_letters: int
    """Dead letters; counted up to 10,000."""
    bars: tuple[tuple[datetime, int, int], ...]
    """The documents in equal parts of the time: when each part begins, how many came, and how many matched."""


def activity(queries: Queries, now: datetime | None = None, span: timedelta = timedelta(days=1)) -> Activity:
    """What happened in a time up to now.

    The bars begin with the first document, if it came in that time, and cover the last 10,000 documents at most.
    """
    now = now or datetime.now(UTC)
    since = now - span
    scope = queries.scope
    is_own = scope.owns(_notification.subscription_id)
    has_matched = sa.exists().where(
        _notification.document == _document.number, scope.owns_row(_notification.subscription_id)
    )
    newest = scope.newest_documents(sa.select(_document.received_at, has_matched), None, MANY)
    with queries.store.reading() as connection:
        rows = [(moment, bool(matched)) for moment, matched in connection.execute(newest)]
        told = _recent(connection, _notification.notified_at, is_own, since)
        refused = _recent(connection, _letter.refused_at, scope.owns(_letter.subscription_id), since)
    recent = [(moment, matched) for moment, matched in rows if moment > since]
    # A new service has no long past, and what is not counted is not shown.
    is_part = len(recent) == MANY or (len(rows) == len(recent) and recent)
    start = min(recent[-1][0], now - _SHORTEST) if is_part else since
    width = max((now - start) / _BARS, timedelta(seconds=1))
    bars = [[0, 0] for _ in range(_BARS)]
    for moment, matched in recent:
        bar = bars[min(int((moment - start) / width), _BARS - 1)]
        bar[0] += 1
        bar[1] += matched
    shown = tuple((start + width * number, came, matched) for number, (came, matched) in enumerate(bars))
    return Activity(start, len(recent), told, refused, shown)


def _recent(
    connection: sa.Connection, moment: sa.Column[datetime], is_own: sa.ColumnElement[bool], since: datetime
) -> int:
    newest = sa.select(moment).where(is_own).order_by(moment.table.c.number.desc()).limit(MANY).subquery()
    return connection.execute(sa.select(sa.func.count()).where(newest.c[0] > since)).scalar_one()
