"""`Horizon`: how far PostgreSQL's log of notifications can be read by number without skipping one."""

from __future__ import annotations

import logging
import threading
import time

from sardonyx.errors import SettingsError
from sardonyx.store.db.catalog import Execute
from sardonyx.store.db.namespace import Namespace, literal

__all__ = ["Horizon", "ReplicaHorizon", "check_sequence", "sequence_sql"]

_COUNTED = 10_000
"""Up to so many new rows are counted to rule out a gap, which spares the server a look at all its locks."""
_WARN_SECONDS = 30.0

# An INSERT locks the table, and the sequence before it draws a number; both locks last until its commit is visible.
# Either lock alone is harmless: a DELETE takes the first, and whoever inspects the sequence may take the second.
_WRITERS = """
SELECT virtualtransaction, max(pid) FROM pg_locks
WHERE locktype = 'relation' AND mode = 'RowExclusiveLock' AND granted
    AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
    AND relation IN ({table}::regclass, {sequence})
GROUP BY virtualtransaction HAVING count(DISTINCT relation) = 2
"""
_RECOVERED = "-1/"
"""A prepared transaction gets a new virtual id with this prefix when the server restarts."""

_log = logging.getLogger("sardonyx")


def check_sequence(namespace: Namespace, execute: Execute) -> None:
    """Raise `SettingsError` unless all sessions draw numbers in ascending order, as `Horizon` assumes."""
    ((name, cache),) = execute(
        "SELECT format('%s.%I', relnamespace::regnamespace, relname), seqcache FROM pg_sequence "
        f"JOIN pg_class ON oid = seqrelid WHERE seqrelid = {sequence_sql(namespace)}"
    )
    if cache > 1:
        raise SettingsError(
            f"each session caches {cache} notification numbers, so notifications would be skipped; "
            f"run ALTER SEQUENCE {name} CACHE 1"
        )


def sequence_sql(namespace: Namespace, of: str = "notification") -> str:
    """SQL for the sequence of the numbers. A table that was rebuilt, to partition it for example, may not own it."""
    table, default = (literal(namespace.qualified(name)) for name in (of, f"{of}_number_seq"))
    return f"coalesce(pg_get_serial_sequence({table}, 'number'), {default})::regclass"


class Horizon:
    """The number up to which no notification can appear any more. Thread-safe.

    Numbers are drawn before the commit, so a gap may still be filled, but only by a transaction that was inserting
    notifications when the gap was seen. Any other transaction will draw greater numbers, and is not waited for.
    """

    def __init__(self, namespace: Namespace, end: int = 0, of: str = "notification") -> None:
        """With `of`, the same for another table with a `number`."""
        self._of, self._table = of, namespace.qualified(of)
        self._select_writers = _WRITERS.format(table=literal(self._table), sequence=sequence_sql(namespace, of))
        self._advancing = threading.Lock()
        self._end = self._candidate = end
        self._awaited: dict[str, int | None] = {}
        self._warn_at = self._held_since = 0.0

    @property
    def is_waiting(self) -> bool:
        """Whether committed notifications are held back by an open transaction."""
        return bool(self._awaited)

    @property
    def held_seconds(self) -> float:
        """For how long the awaited transactions have held notifications back."""
        return time.monotonic() - self._held_since if self._awaited else 0.0

    def advance(self, execute: Execute) -> int:
        """The horizon now; does not block. `execute` must be in autocommit mode, for a new snapshot each time."""
        with self._advancing:
            return self._advance(execute)

    def _advance(self, execute: Execute) -> int:
        if self._awaited:
            writers = self._writers(execute).items()
            self._awaited = {name: pid for name, pid in writers if name in self._awaited or name.startswith(_RECOVERED)}
            if self._awaited:
                if time.monotonic() >= self._warn_at:
                    self.warn()
                return self._end
            self._end = self._candidate
        ((last, count),) = execute(
            f"SELECT (SELECT coalesce(max(number), 0) FROM {self._table}), count(*) FROM {self._table} "
            f"WHERE number > {self._end} AND number <= {self._end + _COUNTED}"
        )
        if last > self._end + count:
            self._held_since = time.monotonic()
            self._candidate, self._awaited = last, self._writers(execute)
            self._warn_at = time.monotonic() + _WARN_SECONDS
        if not self._awaited:
            self._end = max(self._end, last)
        return self._end

    def warn(self) -> None:
        """Log who holds notifications back."""
        names = sorted(f"process {pid}" if pid else "a prepared transaction" for pid in self._awaited.values())
        _log.warning(
            "%ss are held back until PostgreSQL transactions that inserted into %s end: %s",
            self._of,
            self._table,
            ", ".join(names),
        )
        self._warn_at = time.monotonic() + _WARN_SECONDS

    def _writers(self, execute: Execute) -> dict[str, int | None]:
        return {row[0]: row[1] for row in execute(self._select_writers)}


class ReplicaHorizon:
    """The same on a replica, which cannot see who inserts notifications, and so waits for every writer. Thread-safe."""

    def __init__(self, namespace: Namespace) -> None:
        self._table = namespace.qualified("notification")
        self._advancing = threading.Lock()
        self._end = 0
        self._candidate: tuple[int, int] | None = None
        """A last number, and the first transaction id that had not been assigned when that number was seen."""

    @property
    def is_waiting(self) -> bool:
        """Whether committed notifications may be held back by an open transaction."""
        return self._candidate is not None

    def advance(self, execute: Execute) -> int:
        """As `Horizon.advance`."""
        with self._advancing:
            # Unlike a snapshot's xmax, `age` also counts the open transactions that began last.
            ((last, oldest_open, ids_since),) = execute(
                f"SELECT (SELECT coalesce(max(number), 0) FROM {self._table}), oldest::text::bigint, age(oldest::xid) "
                "FROM pg_snapshot_xmin(pg_current_snapshot()) AS oldest"
            )
            newest = (last, oldest_open + ids_since)
            for number, next_id in (self._candidate or newest, newest):
                if oldest_open < next_id:
                    self._candidate = (number, next_id)
                    break
                self._end = max(self._end, number)
                self._candidate = None
            return self._end
