"""Runs the steps of retention for all streams in turn, on as many connections as it takes to keep up."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import NamedTuple

from sardonyx.store import Store
from sardonyx.store.db.failures import DATABASE_ERRORS, is_disconnect
from sardonyx.store.db.sessions import is_pooled

__all__ = ["Backlog", "Rounds", "Step", "usable_connections"]

_PACE = 3
"""Retention aims to delete rows so many times as fast as they had arrived."""
_SINGLE_CONNECTION_SECONDS = 2.0
_FREE_CONNECTIONS = """
SELECT least(
    current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int
        - coalesce(current_setting('reserved_connections', true)::int, 0) - count(datid),
    (SELECT nullif(rolconnlimit, -1) FROM pg_roles WHERE rolname = session_user)
        - count(*) FILTER (WHERE usename = session_user),
    (SELECT nullif(datconnlimit, -1) FROM pg_database WHERE datname = current_database())
        - count(*) FILTER (WHERE datname = current_database())
) FROM pg_stat_activity
"""
_POOLED_CONNECTIONS = (
    "SELECT count(*) FROM pg_stat_activity WHERE usename = session_user AND datname = current_database()"
)


class Step(NamedTuple):
    """The deletion of a range of rows. It may run beside other steps."""

    delete: Callable[[], None]
    received_at: datetime
    """The arrival of the newest of these rows."""


@dataclass(eq=False)
class Backlog:
    """The expired rows of one stream in one table, oldest first."""

    stream: str
    steps: Iterator[Step]
    first_received_at: datetime | None = None
    has_failed: bool = False


def usable_connections(store: Store, wanted: int) -> int:
    """How many connections retention may use: one on SQLite, and at most half of those that PostgreSQL has left.

    Behind a pooler, retention shares a pool of unknown size with the publishers, so it gets half of the open sessions.
    """
    if store.engine.dialect.name == "sqlite" or wanted == 1:
        return 1
    with store.reading() as connection:
        query = _POOLED_CONNECTIONS if is_pooled(connection.connection.dbapi_connection) else _FREE_CONNECTIONS
        available: int = connection.exec_driver_sql(query).scalar_one()
    return max(min(wanted, available // 2), 1)


def _is_too_slow(covered: timedelta, elapsed_seconds: float) -> bool:
    """Whether it has taken too long to delete the rows that had arrived within the time `covered`."""
    return covered.total_seconds() < _PACE * (elapsed_seconds - _SINGLE_CONNECTION_SECONDS)


class Rounds:
    """One run, in which each round takes one step of every backlog. For one thread, which starts the others."""

    def __init__(self, most_connections: int, stop: threading.Event) -> None:
        self._most_connections, self._connections, self._stop = most_connections, 1, stop
        self._threads = ThreadPoolExecutor(most_connections, "sardonyx-retention")
        self._running: set[Future[None]] = set()
        self._began, self._keeps_pace = time.monotonic(), True
        self.errors: list[Exception] = []
        """The database errors that have each ended one backlog, while the others went on."""

    def run(self, backlogs: Iterable[Backlog], seconds: float) -> list[str]:
        """Work until all is done, `stop` is set, or a round ends after `seconds`; returns the unfinished streams."""
        with self._threads:
            unfinished = self._round(backlogs)
            while unfinished and not self._stop.is_set() and time.monotonic() - self._began < seconds:
                unfinished = self._round(unfinished)
            self._wait_for_fewer_than(1)
        return sorted({backlog.stream for backlog in unfinished})

    def _round(self, backlogs: Iterable[Backlog]) -> list[Backlog]:
        self._keeps_pace = True
        unfinished = [backlog for backlog in backlogs if self._stop.is_set() or self._start_step(backlog)]
        if self._keeps_pace:
            self._connections = max(self._connections - 1, 1)
        return unfinished

    def _start_step(self, backlog: Backlog) -> bool:
        """Start the next step of a backlog, and wait for a free connection. Returns False if there is no such step."""
        step = None
        with self._isolating(backlog):
            step = None if backlog.has_failed else next(backlog.steps, None)
        if step is None:
            return False
        if backlog.first_received_at is None:
            backlog.first_received_at = step.received_at
        elif _is_too_slow(step.received_at - backlog.first_received_at, time.monotonic() - self._began):
            self._keeps_pace, self._connections = False, min(self._connections + 1, self._most_connections)
        self._running.add(self._threads.submit(self._delete, backlog, step))
        self._wait_for_fewer_than(self._connections)
        return True

    def _delete(self, backlog: Backlog, step: Step) -> None:
        with self._isolating(backlog):
            step.delete()

    def _wait_for_fewer_than(self, steps: int) -> None:
        while len(self._running) >= steps:
            done, self._running = wait(self._running, return_when=FIRST_COMPLETED)
            for future in done:
                future.result()

    @contextmanager
    def _isolating(self, backlog: Backlog) -> Iterator[None]:
        """A row that cannot be deleted, for example because of a user's foreign key, stops only its own stream."""
        try:
            yield
        except DATABASE_ERRORS as error:
            if is_disconnect(error) or getattr(error, "statement", "") is None:  # lost, or never connected
                raise
            backlog.has_failed = True
            self.errors.append(error)
