"""Classifies the errors of both database drivers, and repeats a transaction that has lost to another writer."""

from __future__ import annotations

import logging
import random
import time
from collections.abc import Callable
from typing import Any, Literal

from sqlalchemy import PrimaryKeyConstraint, UniqueConstraint, exc

from sardonyx.store.tables import metadata

DATABASE_ERRORS = (exc.DBAPIError, exc.TimeoutError)
VALUE_ERRORS = (exc.StatementError, OverflowError)
"""What a parameter can raise that its column cannot hold."""
_CONFLICTS = ("40001", "40P01")
"""A serialisation failure, and a deadlock."""
UNTRANSLATABLE = ("22021", "22P05")
"""Bytes that are invalid in an encoding, and a character that an encoding lacks."""
_REFUSED_VALUES = (*UNTRANSLATABLE, "22001", "22008", "22009")
"""Also a text that is too long for its column, and a time or UTC offset out of range."""
_VIOLATIONS = ("23514", "54000")
"""A check, and the size of an index entry. Without a constraint's name they concern all rows, as when a partition is
missing or transaction ids have run out."""
_DUPLICATE = "23505"
_OWN_CONSTRAINTS = {constraint.name for table in metadata.tables.values() for constraint in table.constraints}
"""A duplicate in a constraint of Sardonyx is no fault of the value: a sequence may be behind after a restore."""
_OWN_KEYS = {
    ", ".join(f"{table.name}.{column.name}" for column in constraint.columns)
    for table in metadata.tables.values()
    for constraint in table.constraints
    if isinstance(constraint, PrimaryKeyConstraint | UniqueConstraint)
}
"""The unique constraints of Sardonyx, as SQLite's errors name them."""
_ATTEMPTS = 30
_PAUSE_SECONDS = 0.01
_OUTAGE_SECONDS = 120.0
"""How long `OutageWaiter` waits for the database, as in a switchover."""
_RECONNECT_SECONDS = 1.0


class ConflictError(exc.TimeoutError):
    """What a transaction has decided is outdated by another writer's commit. If that lasts, the store is too busy."""


def retried[T](work: Callable[[], T]) -> T:
    """Call a function again while its transaction ends in a conflict or a deadlock, some dozen times at most."""
    for attempt in range(1, _ATTEMPTS):
        try:
            return work()
        except (ConflictError, exc.DBAPIError) as error:
            if isinstance(error, exc.DBAPIError) and getattr(error.orig, "sqlstate", None) not in _CONFLICTS:
                raise
        time.sleep(random.uniform(0, attempt * _PAUSE_SECONDS))  # noqa: S311  it only spreads the writers out
    return work()


class OutageWaiter:
    """Waits out one outage of the database, for a caller whose failure would end a whole job. For one thread."""

    def __init__(self) -> None:
        self._deadline: float | None = None

    def wait(self, error: Exception) -> None:
        """Return when it is time for another attempt. Raises the error if it is no outage, or that lasts too long."""
        if failure_of(error) != "unavailable" or (self._deadline is not None and time.monotonic() >= self._deadline):
            raise error
        if self._deadline is None:  # a new connection may succeed at once
            self._deadline = time.monotonic() + _OUTAGE_SECONDS
            warning = "the store is unavailable; retrying for %g s: %s"
            logging.getLogger("sardonyx").warning(warning, _OUTAGE_SECONDS, getattr(error, "orig", error))
        else:
            time.sleep(_RECONNECT_SECONDS)

    def call[T](self, work: Callable[[], T]) -> T:
        """Call a function until it succeeds; raises as `wait` does."""
        while True:
            try:
                return work()
            except DATABASE_ERRORS as error:
                self.wait(error)


def code_of(error: BaseException) -> str:
    """SQLite's name or PostgreSQL's SQLSTATE for an error; empty if it has neither."""
    cause = getattr(error, "orig", error)
    return getattr(cause, "sqlite_errorname", None) or getattr(cause, "sqlstate", None) or ""


def failure_of(error: BaseException) -> Literal["disk_full", "io_error", "out_of_range", "unavailable"] | None:
    """Why a database operation failed; None for any other error. Unavailable: down, locked or read-only."""
    if isinstance(error, exc.TimeoutError):
        return "unavailable"
    cause = getattr(error, "orig", error)
    code = code_of(error)
    if code in ("SQLITE_FULL", "53100"):
        return "disk_full"
    if isinstance(cause, OverflowError) or code in ("22003", "22008", "22009"):  # number, time, UTC offset
        return "out_of_range"
    if code.startswith("SQLITE_IOERR"):
        return "io_error"
    if not isinstance(error, exc.DBAPIError):
        return None
    import psycopg  # slow to import, and SQLite does not need it

    is_lost = error.connection_invalidated or isinstance(cause, psycopg.OperationalError) or is_read_only(cause)
    return "unavailable" if is_lost or code.startswith("SQLITE_BUSY") else None


def is_read_only(error: BaseException | None) -> bool:
    """Whether an error of psycopg says that the server does not accept writes."""
    code = getattr(error, "sqlstate", None)
    # A replica refuses a serializable transaction before its first write. Its hint has these words in every language.
    return code == "25006" or (code == "0A000" and "repeatable read" in str(error).lower())


def is_refused_value(error: BaseException) -> bool:
    """Whether the database has refused a value, so that repeating is useless, but other rows may succeed."""
    cause: Any = getattr(error, "orig", error)
    code = code_of(error)
    if code == _DUPLICATE:
        name = cause.diag.constraint_name
        return name is not None and name not in _OWN_CONSTRAINTS and not name.endswith("_pkey")
    if code == "SQLITE_CONSTRAINT_UNIQUE":
        return str(cause).partition(": ")[2] not in _OWN_KEYS
    if code in _VIOLATIONS:
        return cause.diag.constraint_name is not None
    return code in (*_REFUSED_VALUES, "SQLITE_TOOBIG", "SQLITE_CONSTRAINT_CHECK")


def is_disconnect(error: BaseException) -> bool:
    """Whether the connection was lost or has turned read-only, so that a new one may succeed."""
    return isinstance(error, exc.DBAPIError) and (error.connection_invalidated or is_read_only(error.orig))
