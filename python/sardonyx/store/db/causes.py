"""Names the cause of a database error in fixed words, because the drivers' messages contain hosts and users."""

from __future__ import annotations

from sqlalchemy import exc

from sardonyx.store.db.failures import ConflictError, code_of, failure_of, is_read_only
from sardonyx.store.db.sessions import READ_ONLY

__all__ = ["cause_of", "contention_of"]

_CONFLICT = "a database transaction conflicted with another"
_LOCKED = "another transaction holds a lock in the database"
_CONTENTION = {
    "40001": _CONFLICT,
    "40P01": "a database transaction ended in a deadlock",
    "55P03": _LOCKED,
    "57014": "a database statement timed out or was cancelled",
}
_BY_CODE = {
    "42501": "the database role lacks a privilege",
    "42P01": "a table of the store is missing",
    "SQLITE_CANTOPEN": "the store's file cannot be opened",
    "SQLITE_CORRUPT": "the store's file is damaged",
}
_BY_FAILURE = {
    "disk_full": "the database's disk is full",
    "io_error": "the store's disk cannot be read or written",
    "unavailable": "the database is unavailable",
}
_CONNECTION_ERRORS = {
    "the database refuses the login": ("authentication failed", "no password supplied", "pg_hba.conf"),
    "the database has too many connections": ("too many clients", "too many connections", "connection slots"),
    "the database is starting or shutting down": ("the database system is",),
    "the database's host name cannot be resolved": ("resolve host", "translate host name"),
    "the database refuses connections": ("connection refused", "not currently accepting connections"),
    "the database does not respond": ("timeout expired", "timed out"),
}
"""The phrases that identify each cause: a failed connection attempt has no SQLSTATE."""


def contention_of(error: BaseException) -> str | None:
    """Why an operation failed on a database that is up but busy; None for any other error."""
    if isinstance(error, exc.TimeoutError):
        return _CONFLICT if isinstance(error, ConflictError) else "all connections to the database are in use"
    code = code_of(error)
    return _LOCKED if code.startswith("SQLITE_BUSY") else _CONTENTION.get(code)


def cause_of(error: BaseException) -> str | None:
    """Why a database operation failed, in words that anybody may read; None if the cause is unknown."""
    original = getattr(error, "orig", error)
    text, failure = str(original).lower(), failure_of(error)
    if READ_ONLY in text or is_read_only(original):
        return READ_ONLY
    if known := contention_of(error) or _BY_CODE.get(code_of(error)):
        return known
    if failure == "unavailable":
        for cause, phrases in _CONNECTION_ERRORS.items():
            if any(phrase in text for phrase in phrases):
                return cause
    return _BY_FAILURE.get(failure or "")
