"""`Fence`: once another process has taken a PostgreSQL store over, none of this one's writes can commit.

Each write transaction begins by taking an advisory lock in shared mode and then reading the fencing token. A takeover
replaces the token under the same lock in exclusive mode. So a write either ends before the takeover, or is refused.

A process can lose the service's lock without noticing, and TCP keepalives do not detect a frozen process. `SELECT … FOR
SHARE` on the token would write to its row in every transaction.
"""

from __future__ import annotations

import logging
import secrets
from collections.abc import Callable
from typing import ClassVar, TypeVar

import sqlalchemy as sa

from sardonyx.errors import SettingsError
from sardonyx.store import tables
from sardonyx.store.db.catalog import Execute, executor
from sardonyx.store.db.namespace import Lock, Namespace, literal

__all__ = ["DisplacedError", "Fence", "TokenFence", "fence_of"]

_DRAIN_TIMEOUT = "2s"
"""How long a takeover waits for the former process's transactions before it aborts them."""
_LOCK_NOT_AVAILABLE = "55P03"
_NO_PRIVILEGE = "42501"
_T = TypeVar("_T")
_log = logging.getLogger("sardonyx")


class DisplacedError(SettingsError):
    """Another process has taken the store over; what this one has in memory is stale for good."""

    def __init__(self, message: str = "another process serves this store now") -> None:
        super().__init__(message)


class TokenFence:
    """Lets an engine write only while a table holds a token. Thread-safe."""

    table: ClassVar[sa.Table]
    lock: ClassVar[Lock]
    error: ClassVar[Callable[[], SettingsError]]
    """What a write raises once the token is replaced."""
    writers: ClassVar[str]
    """The log's name for the holders of the former token."""

    def __init__(self, engine: sa.Engine, namespace: Namespace, token: str) -> None:
        self.is_lost = False
        self._engine, self._namespace, self._token = engine, namespace, token
        self._key = namespace.lock(self.lock)
        self.select_token = f"SELECT token FROM {namespace.qualified(self.table.name)}"
        self.prologue = f"SELECT pg_advisory_xact_lock_shared({self._key}); {self.select_token}"
        """What a write transaction begins with, in READ COMMITTED; `verify` takes the last result."""

    def install(self) -> None:
        """Check the token in every later write transaction of the engine."""
        self._engine.update_execution_options(fence=self)

    def verify(self, rows: object) -> None:
        """Raise `error` unless the result of `select_token` is this fence's token."""
        if rows != [(self._token,)]:
            self.is_lost = True
        self.check()

    def check(self) -> None:
        """Raise `error` if another token has been noticed; does not ask the database."""
        if self.is_lost:
            raise type(self).error()

    def exclusively(self, write: Callable[[sa.Connection], _T]) -> _T:
        """Run the transaction that replaces the token, once the open fenced transactions have ended or been aborted."""
        while True:
            try:
                with self._engine.begin() as connection:
                    executor(connection)(
                        f"SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SET LOCAL lock_timeout = '{_DRAIN_TIMEOUT}'; "
                        f"SET LOCAL statement_timeout = 0; SELECT pg_advisory_xact_lock({self._key})"
                    )
                    return write(connection)
            except sa.exc.DBAPIError as error:
                if getattr(error.orig, "sqlstate", None) != _LOCK_NOT_AVAILABLE:
                    raise
            self._abort_writers()

    def _abort_writers(self) -> None:
        """A frozen or unreachable process never ends its transactions. Only fenced writers take this lock."""
        holders = self._namespace.select_holders(self.lock)
        try:
            with self._engine.begin() as connection:
                aborted = executor(connection)(f"SELECT pg_terminate_backend(pid) FROM ({holders}) AS holders")
        except sa.exc.DBAPIError as error:
            if getattr(error.orig, "sqlstate", None) != _NO_PRIVILEGE:
                raise
            _log.warning("waiting for transactions of %s, which this role may not abort", self.writers)
        else:
            _log.warning("aborted %d open transactions of %s", len(aborted), self.writers)


class Fence(TokenFence):
    """The exclusive right of one engine to write as the service. Thread-safe."""

    table, lock, error, writers = tables.fence, Lock.WRITING, DisplacedError, "the former service"

    def __init__(self, engine: sa.Engine, namespace: Namespace, on_restore: Callable[[Execute], None]) -> None:
        """Take that right, as soon as the former owner's open transactions have ended or been aborted.

        `on_restore` runs in that transaction if the store was loaded from a dump after the former owner had taken it.
        """
        super().__init__(engine, namespace, "")
        self._token = self.exclusively(lambda connection: self._replace_token(executor(connection), on_restore))
        self.install()

    def _replace_token(self, execute: Execute, on_restore: Callable[[Execute], None]) -> str:
        """A token ends with the ids of its table and its transaction. The row of a restored token has other ids."""
        table = self._namespace.qualified(self.table.name)
        for token, actual_origin in execute(f"DELETE FROM {table} RETURNING token, concat(tableoid, '-', xmin)"):
            if token.partition("@")[2] not in ("", actual_origin):
                on_restore(execute)
        origin = f"{literal(table)}::regclass::oid, '-', pg_current_xact_id()::xid"
        # Random, since a counter would repeat itself after a restore.
        token = f"concat('{secrets.token_hex(16)}@', {origin})"
        return str(execute(f"INSERT INTO {table} (token) VALUES ({token}) RETURNING token")[0][0])


def fence_of(connection: sa.Connection | sa.Engine) -> TokenFence | None:
    """The fence of an engine's writes; None unless a service has claimed its store, or it is that of a Spark task."""
    fence: TokenFence | None = connection.get_execution_options().get("fence")
    return fence
