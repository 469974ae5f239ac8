"""`ClosingPool`: a connection pool that leaves no connection open once it is disposed of."""

from __future__ import annotations

import threading
from typing import Any, cast

import sqlalchemy as sa

__all__ = ["ClosingPool"]


class ClosingPool(sa.QueuePool):
    """Closes the connections that are returned after `dispose`. Thread-safe.

    `QueuePool.dispose` closes only the idle connections. Those that other threads are using would return to a pool that
    the engine has replaced, and keep their sessions on the server until the garbage collector finds that pool.
    """

    # SQLAlchemy would name the logger after this module, and the pool's messages would appear in Sardonyx's log.
    _sqla_logger_namespace = "sqlalchemy.pool.impl.QueuePool"

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self._is_disposed = False
        self.engine_closed = threading.Event()
        """Once it is set, neither this pool nor those that replace it keep a connection."""

    def dispose(self) -> None:
        """Close the idle connections now, and the others when they are returned."""
        self._is_disposed = True
        super().dispose()

    def recreate(self) -> ClosingPool:
        """An empty pool with the same options."""
        pool = cast("ClosingPool", super().recreate())
        pool.engine_closed = self.engine_closed
        return pool

    def _do_return_conn(self, record: sa.pool.ConnectionPoolEntry) -> None:
        # Returning first and checking afterwards leaves no moment at which a concurrent `dispose` misses a connection.
        super()._do_return_conn(record)
        if self._is_disposed or self.engine_closed.is_set():
            super().dispose()
