"""`KeptWriter`: the write transactions of publishing on SQLite, all on one connection."""

from __future__ import annotations

from contextlib import AbstractContextManager, suppress

import sqlalchemy as sa

from sardonyx.store.db import engines, wal

__all__ = ["KeptWriter"]

_SETTINGS = ("cache_size = -12000", "temp_store = MEMORY")
"""With the default cache of 2 MB, 500 documents displace the pages of the indexes, which are then written and read
several times in one transaction. Each statement also copies the old pages that it changes to a temporary journal."""


class KeptWriter:
    """A reusable context manager that gives a connection in a write transaction, as `Database.writing` does.

    A connection from the pool costs more than storing a document: SQLAlchemy sets it up anew, and SQLite drops its page
    cache if another connection has written meanwhile. So this one stays open. For SQLAlchemy it is in one transaction
    throughout, while the real transactions begin and end on the driver. Thread-safe, since `turns` admits one writer.
    """

    _connection: sa.Connection
    """The connection of the transaction in progress."""

    def __init__(self, engine: sa.Engine, turns: AbstractContextManager[None]) -> None:
        self._engine, self._turns = engine, turns
        self._check_file = engine.get_execution_options()["check_file"]
        self._idle: list[sa.Connection] = []
        """The connection between transactions. Whoever pops it owns it."""
        self._pool = engine.pool
        self._is_closed = False

    def __enter__(self) -> sa.Connection:
        """Wait for the turn, and begin."""
        self._turns.__enter__()
        try:
            self._check_file()
            if self._pool is not self._engine.pool:  # the engine was disposed of
                self._close_idle()
                self._pool = self._engine.pool
            try:
                self._connection = connection = self._idle.pop()
            except IndexError:
                self._connection = connection = self._engine.connect().execution_options(is_kept=True)
                connection.begin()
                for setting in _SETTINGS:
                    engines.execute(connection, f"PRAGMA {setting}")
            try:
                engines.execute(connection, "BEGIN IMMEDIATE")
            except BaseException:
                connection.close()
                raise
        except BaseException:
            self._turns.__exit__(None, None, None)
            raise
        return connection

    def __exit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        """Commit, or roll back after an error."""
        connection, is_reusable = self._connection, False
        try:
            if error_type is None:
                engines.execute(connection, "COMMIT")
                # The driver keeps a copy of large parameters for as long as the connection lives.
                if connection.info.pop("has_large_parameters", False):
                    connection.invalidate()
                else:
                    is_reusable = True
        finally:
            try:
                if is_reusable:
                    self._idle.append(connection)
                else:
                    connection.close()  # rolls back what is not committed
                if self._is_closed:
                    self._close_idle()
                wal.limit(self._engine)
            finally:
                self._turns.__exit__(None, None, None)

    def close(self) -> None:
        """Close the connection now, or at the end of the transaction in progress."""
        self._is_closed = True
        self._close_idle()

    def _close_idle(self) -> None:
        with suppress(IndexError):
            self._idle.pop().close()
