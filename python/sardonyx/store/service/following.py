"""Follows stored rows in the order of their numbers, for a background job with a cursor."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import sqlalchemy as sa

from sardonyx.store import Store, tables
from sardonyx.store.db import engines
from sardonyx.store.horizon import Horizon

__all__ = ["DocumentFollower", "SettledEnd", "counted_documents", "settled_document"]

_BATCH_ROWS, _BATCH_BYTES = 1000, 8 * 2**20
_document = tables.document.c
_waiting = (
    sa.select(_document.number, _document.received_at, sa.func.length(_document.payload).label("size"))
    .where(_document.number > sa.bindparam("after"), _document.number <= sa.bindparam("up_to"))
    .order_by(_document.number)
    .limit(sa.bindparam("rows", type_=sa.Integer))
    .subquery()
    .c
)
_ARRIVALS = sa.select(
    _waiting.received_at,
    sa.func.min(_waiting.number).label("first"),
    sa.func.max(_waiting.number).label("last"),
    sa.func.count().label("documents"),
    sa.func.sum(_waiting.size).label("size"),
).group_by(_waiting.received_at)
"""The next documents, with one row for all documents that arrived together."""


class _QuietHorizon(Horizon):
    def warn(self) -> None:
        """An open transaction only delays the job, and delivery warns of it if it matters."""


class SettledEnd:
    """The number up to which no row of a table can commit any more. For one thread at a time."""

    def __init__(self, store: Store, table: sa.Table = tables.document) -> None:
        self._store = store
        self._table = table
        self._horizon: Horizon | None = None

    def advance(self, cursor: int) -> int:
        """The end now, given a number that is known to be settled. It does not wait for other transactions."""
        if self._store.engine.dialect.name == "sqlite":  # its single writer commits in order
            with self._store.reading() as connection:
                return int(connection.scalar(sa.select(sa.func.max(self._table.c.number))) or 0)
        if self._horizon is None or not self._horizon.is_waiting:
            self._horizon = _QuietHorizon(self._store.namespace, cursor, self._table.name)
        with engines.autocommit(self._store.engine) as execute:
            return self._horizon.advance(execute)


def counted_documents(store: Store) -> int:
    """The number up to which the charts have counted the documents. None of these can commit any more."""
    with store.reading() as connection:
        return int(connection.execute(sa.select(tables.counted.c.document)).scalar_one())


def settled_document(store: Store) -> int:
    """A number up to which no document can commit any more. While others write, it may be somewhat behind."""
    return SettledEnd(store).advance(counted_documents(store))


class DocumentFollower:
    """For one thread at a time. Make a new one after an error, since after a failover numbers may be issued again."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._end = SettledEnd(store)
        self._settled = 0
        """The number up to which no document can commit any more."""

    def next_arrivals(self, cursor: int) -> Sequence[Any]:
        """The next batch after a number, as rows of `received_at`, `first`, `last`, `documents` and `size`."""
        self._settle(cursor)
        if self._settled <= cursor:
            return []
        with self._store.reading() as connection:
            arrivals = _next_arrivals(connection, cursor, self._settled)
        if not arrivals:
            self._settled = 0
        return arrivals

    def has_more(self, cursor: int) -> bool:
        """Whether `next_arrivals` has seen documents after a number."""
        return cursor < self._settled

    def _settle(self, cursor: int) -> None:
        # While other processes write to PostgreSQL without a pause, each new horizon has to wait for them.
        if self._store.engine.dialect.name == "sqlite" or cursor >= self._settled:
            self._settled = self._end.advance(cursor)


def _next_arrivals(connection: sa.Connection, after: int, up_to: int) -> Sequence[Any]:
    """Rows of `_ARRIVALS` for as many documents as fit into a batch, but at least for one."""
    limit = _BATCH_ROWS
    while True:
        arrivals = connection.execute(_ARRIVALS, {"after": after, "up_to": up_to, "rows": limit}).all()
        size = sum(arrival.size for arrival in arrivals)
        if size <= _BATCH_BYTES or limit == 1:
            return arrivals
        limit = max(1, min(limit // 2, sum(arrival.documents for arrival in arrivals) * _BATCH_BYTES // size))
