"""The set-up of every PostgreSQL connection: which server it uses, and how times are exchanged.

A direct connection gets its settings once. Behind a pooler, session state would reach other clients, so there each
transaction begins with `local_settings`.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import ExitStack
from datetime import datetime
from functools import cache
from typing import Any, Literal
from weakref import WeakSet

from sardonyx.store.db import timeouts

__all__ = ["READ_ONLY", "Purpose", "connect", "execute_alone", "is_pooled", "local_settings"]

Purpose = Literal["writing", "either", "reading", "lookup"]
"""What a connection is for.

- `writing` needs a writable server.
- `either` prefers one, unless the user has set `target_session_attrs`, but can also read from a replica.
- `reading` takes any server.
- `lookup` runs the user's queries on any server. It keeps the user's time zone, on which their results may depend.
"""

READ_ONLY = "the database is read-only, or a replica"
_DATE_STYLE, _TIME_ZONE = "DateStyle = ISO", "TimeZone = 'UTC'"
_QUESTIONS = """
SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
SELECT pg_backend_pid(), current_setting('transaction_read_only') = 'off',
    pg_is_in_recovery() AND current_setting('default_transaction_isolation') = 'serializable'
"""
"""A replica refuses every serializable query, even if that level is its default."""
_pooled: WeakSet[Any] = WeakSet()


def connect(purpose: Purpose, parameters: Mapping[str, Any]) -> Any:
    """Open and set up a psycopg connection. Raises psycopg's `OperationalError` if no server suits the purpose."""
    import psycopg  # slow to import, and SQLite does not need it

    # The server is asked first, since libpq would believe what a pooler has cached about an earlier server.
    connection, is_writable = _open(purpose, parameters)
    if is_writable or purpose in ("reading", "lookup"):
        return connection
    if purpose == "either" and parameters["target_session_attrs"] is not None:
        return connection
    with ExitStack() as stack:
        stack.callback(connection.close)
        try:
            other, is_writable = _open(purpose, {**parameters, "target_session_attrs": "read-write"})
        except psycopg.OperationalError as error:
            detail = f" ({' '.join(str(error).split())})"
        else:
            if is_writable:
                return other
            other.close()
            detail = ""
        if purpose == "writing":
            raise psycopg.OperationalError(f"{READ_ONLY}; name the primary, or all servers, in the URL{detail}")
        stack.pop_all()
    return connection


def _open(purpose: Purpose, parameters: Mapping[str, Any]) -> tuple[Any, bool]:
    """A connection that is set up, and whether it can write."""
    import psycopg

    # COPY sends UTF-8, whatever the encoding of the database is.
    options: dict[str, Any] = {**parameters, "client_encoding": "UTF8"}
    connection: Any = psycopg.connect(**options)
    try:
        connection.adapters.register_loader("timestamptz", _time_loader())
        process, is_writable, refuses_default_level = connection.execute(_QUESTIONS).set_result(-1).fetchone()
        # A pooler announces a process id of its own making, since it has to route cancel requests.
        if process != connection.info.backend_pid:
            _pooled.add(connection)
            connection.prepare_threshold = None  # prepared statements are session state
        else:
            timeouts.set_on_server(connection)
            connection.execute(_settings("SESSION", purpose))
            if refuses_default_level:  # for statements in autocommit mode
                connection.execute("SET default_transaction_isolation = 'repeatable read'")
        connection.commit()
        if refuses_default_level:
            connection.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
    except BaseException:
        connection.close()
        raise
    return connection, is_writable


def is_pooled(connection: Any) -> bool:
    """Whether a connection from `connect` goes through a pooler, so that session state would reach other clients."""
    return connection in _pooled


def local_settings(connection: Any, purpose: Purpose = "either") -> str:
    """The statements to put before the first one of a transaction; empty for a direct connection."""
    return _settings("LOCAL", purpose) if is_pooled(connection) else ""


def execute_alone(connection: Any, statement: str) -> Any:
    """Run a statement in autocommit mode, and return its cursor. Statements sent together share a transaction."""
    return connection.execute(local_settings(connection) + statement, prepare=False).set_result(-1)


def _settings(scope: str, purpose: Purpose) -> str:
    return f"SET {scope} {_DATE_STYLE}; " + ("" if purpose == "lookup" else f"SET {scope} {_TIME_ZONE}; ")


@cache
def _time_loader() -> type:
    from psycopg.adapt import Loader

    class TimeLoader(Loader):
        """Reads a time that Python cannot hold, such as `infinity`, as bytes, so that it fails no other row.

        psycopg's loader also goes by the session's settings, to which those of `execute_alone` have already returned.
        """

        def load(self, data: Any) -> datetime | bytes:
            try:
                return datetime.fromisoformat(str(data, "ascii"))
            except ValueError:
                return bytes(data)

    return TimeLoader
