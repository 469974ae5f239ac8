"""`LogPages`: reading the log of notifications with a cursor, without passing one that commits late."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

import sqlalchemy as sa

from sardonyx.store import tables
from sardonyx.store.db import engines
from sardonyx.store.db.database import Database
from sardonyx.store.horizon import Horizon, ReplicaHorizon, check_sequence

__all__ = ["LogPages"]

_WAIT_SECONDS = 2.0
"""How long an empty page waits for open transactions. Without it, a short-lived reader could never pass a gap."""
_POLL_SECONDS = 0.05


class LogPages:
    """Pages of a store's log that end at its `Horizon`. Thread-safe."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self._on_primary = Horizon(database.namespace)
        self._on_replica = ReplicaHorizon(database.namespace)

    @contextmanager
    def read(self, select: sa.Select[Any], after: int, limit: int) -> Iterator[tuple[sa.Connection, Sequence[Any]]]:
        """The rows of a query on `notification` after a number, with the connection whose snapshot has them."""
        number = tables.notification.c.number
        page = select.where(number > after).order_by(number).limit(limit)
        with self._database.reading() as connection:
            rows = connection.execute(page).all()
            # SQLite's single writer commits in order.
            if connection.dialect.name == "sqlite" or not rows or rows[-1].number == after + len(rows):
                yield connection, rows
                return
        end = self._end(None if rows[0].number == after + 1 else rows[0].number)
        with self._database.reading() as connection:  # a gap may have been filled since the first snapshot
            yield connection, _up_to_gap(connection.execute(page).all(), after, end)

    def _end(self, needed: int | None) -> int:
        """The number up to which the log is complete. It waits briefly for the log to be complete up to `needed`."""
        deadline = time.monotonic() + _WAIT_SECONDS
        with engines.autocommit(self._database.engine) as execute:
            check_sequence(self._database.namespace, execute)
            horizon = self._on_replica if execute("SELECT pg_is_in_recovery()")[0][0] else self._on_primary
            while True:
                end = horizon.advance(execute)
                if needed is None or end + 1 >= needed or not horizon.is_waiting or time.monotonic() > deadline:
                    return end
                time.sleep(_POLL_SECONDS)


def _up_to_gap(rows: Sequence[Any], after: int, end: int) -> Sequence[Any]:
    """The rows before the first missing number above `end`."""
    for position, row in enumerate(rows):
        if row.number > max(after, end) + 1:
            return rows[:position]
        after = row.number
    return rows
