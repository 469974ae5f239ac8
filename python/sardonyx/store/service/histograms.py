"""Counts of documents, matches and delivery attempts over time.

No index orders these rows by time, so each histogram reads a limited number of the newest rows.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import datetime, timedelta
from typing import Any, NamedTuple

import sqlalchemy as sa

from sardonyx.store import tables
from sardonyx.store.reading.by_subscription import by_subscription
from sardonyx.store.reading.queries import MANY, Queries, is_matched
from sardonyx.store.scope import NOTICES, TENANT_NOTICES

__all__ = ["Histogram", "of_attempts", "of_documents", "of_matches"]

_document, _notification, _attempt = tables.document.c, tables.notification.c, tables.attempt.c
_STREAM = sa.func.coalesce(_document.stream, "")
_IS_NO_NOTICE = (_STREAM != NOTICES) & _STREAM.not_like(TENANT_NOTICES)
_EARLIER = -1
"""The bucket of the rows before the first start."""
_STATES = 3
_IGNORED, _PLAIN, _MARKED = range(_STATES)


class Histogram(NamedTuple):
    """A count for each bucket. A bucket lasts until the next bucket starts, and the last has no end."""

    counts: list[int]
    marked: list[int]
    """How many of the documents have matched, or how many of the attempts have failed."""
    incomplete: int = 0
    """So many of the first buckets may have rows that the limit has left out."""


def of_documents(
    queries: Queries, starts: Sequence[datetime], stream: str | None = None, limit: int = MANY
) -> Histogram:
    """The visible documents of one stream or of all streams by their arrival, without notices."""
    rows = _rows(_document.received_at, starts, _IS_NO_NOTICE, is_matched(queries.scope))
    with queries.store.reading() as connection:
        groups = connection.execute(_grouped(queries.scope.newest_documents(rows, stream, limit + 1)))
        return _histogram(groups.all(), len(starts), limit)


def of_matches(
    queries: Queries, starts: Sequence[datetime], subscription_ids: Iterable[str], limit: int = MANY
) -> dict[str, Histogram]:
    """The notifications of each of some subscriptions, without notices."""
    rows = _rows(_notification.notified_at, starts, _IS_NO_NOTICE, sa.false())
    rows = rows.select_from(tables.notification.outerjoin(tables.document))
    query = _grouped(by_subscription(rows, sa.bindparam("name", type_=sa.Text), newest=True).limit(limit + 1))
    with queries.store.reading() as connection:
        return {
            name: _histogram(connection.execute(query, {"name": queries.scope.stored(name)}).all(), len(starts), limit)
            for name in subscription_ids
        }


def of_attempts(queries: Queries, starts: Sequence[datetime], endpoint_id: str) -> Histogram:
    """The attempts to deliver to an endpoint."""
    rows = _rows(_attempt.attempted_at, starts, sa.true(), _attempt.status.is_(None) | (_attempt.status >= 300))
    rows = rows.where(_attempt.endpoint == queries.scope.stored(endpoint_id)).order_by(_attempt.number.desc())
    with queries.store.reading() as connection:
        return _histogram(connection.execute(_grouped(rows.limit(MANY + 1))).all(), len(starts), MANY)


def _rows(
    moment: sa.ColumnElement[datetime],
    starts: Sequence[datetime],
    is_counted: sa.ColumnElement[bool],
    is_marked: sa.ColumnElement[bool],
) -> sa.Select[*tuple[Any, ...]]:
    """One integer for each row, which is cheaper to group than three columns: its bucket and its state."""
    state = sa.case((~is_counted, _constant(_IGNORED)), (is_marked, _constant(_MARKED)), else_=_constant(_PLAIN))
    return sa.select((_bucket(moment, starts, _EARLIER, len(starts) - 1) * _constant(_STATES) + state).label("code"))


def _constant(number: int) -> sa.ColumnElement[int]:
    return sa.literal_column(str(number), sa.Integer)


def _bucket(
    moment: sa.ColumnElement[datetime], starts: Sequence[datetime], first: int, last: int
) -> sa.ColumnElement[int]:
    """A binary search among the buckets from `first` to `last`."""
    if first == last:
        return _constant(first)
    middle = (first + last + 1) // 2
    # SQLite compares text, in which a whole second is less than the same moment with a fraction.
    is_before = moment <= starts[middle] - timedelta(microseconds=1)
    return sa.case((is_before, _bucket(moment, starts, first, middle - 1)), else_=_bucket(moment, starts, middle, last))


def _grouped(rows: sa.Select[*tuple[Any, ...]]) -> sa.Select[*tuple[Any, ...]]:
    code = rows.subquery().c.code
    return sa.select(code, sa.func.count()).group_by(code)


def _histogram(groups: Sequence[Any], size: int, limit: int) -> Histogram:
    counts, marked = [0] * size, [0] * size
    for code, count in groups:
        bucket, state = divmod(code, _STATES)
        if bucket != _EARLIER and state != _IGNORED:
            counts[bucket] += count
            marked[bucket] += count if state == _MARKED else 0
    is_cut = sum(count for _, count in groups) > limit
    return Histogram(counts, marked, min(code for code, _ in groups) // _STATES + 1 if is_cut else 0)
