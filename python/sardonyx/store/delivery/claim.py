"""`Claim`: one process delivers from a store; two would deliver everything twice."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from filelock import lock_descriptor

from sardonyx.errors import SettingsError
from sardonyx.store import Store
from sardonyx.store.db import engines
from sardonyx.store.db.namespace import Lock

__all__ = ["Claim", "alone"]

_PATIENCE_SECONDS = 10.0
"""A process that was just killed may still hold it."""


@contextmanager
def alone(folder: Path) -> Iterator[None]:
    """Keep services from starting on a folder. Raises `SettingsError` if one runs there."""
    # `FileLock` manages the file itself, but a file of this name may be the user's.
    file = os.open(folder / "lock", os.O_RDWR | os.O_CREAT, 0o600)
    try:
        if not lock_descriptor(file, blocking=False):
            raise SettingsError(f"a service runs in {folder}; stop it first")
        yield
    finally:
        os.close(file)


class Claim:
    """Holds a store until it is released, or the process ends."""

    def __init__(self, store: Store, folder: Path) -> None:
        """Raises `SettingsError` if another process holds it."""
        self._connection: Any = None
        self._file = os.open(folder / "lock", os.O_RDWR | os.O_CREAT, 0o600)
        self._engine = store.engine
        self._key = store.namespace.lock(Lock.DELIVERY)
        self._is_pooled = False
        if self._engine.dialect.name == "postgresql":
            self._connection = self._connect()
        if not self._wait():
            self.release()
            raise SettingsError(f"another process serves {folder}, or its store; stop it first")

    def holds(self) -> bool:
        """Whether it still holds the store. A restart of the database ends it; then it is taken again, if it is free.

        Raises the driver's error while the database does not answer.
        """
        if self._connection is None:
            return True
        try:
            self._connection.execute("SELECT 1")
        except self._engine.dialect.loaded_dbapi.Error:
            self._connection.close()
            self._connection = self._connect()
            return self._wait()
        return True

    def _connect(self) -> Any:
        connection = engines.private_connection(self._engine)
        self._is_pooled = engines.is_pooled(connection)
        if self._is_pooled:
            # A pooler lends a session for one transaction only, so one stays open. It has neither a transaction id nor
            # a snapshot, and does not hold back VACUUM.
            connection.execute("BEGIN ISOLATION LEVEL READ COMMITTED")
            connection.execute("SET LOCAL idle_in_transaction_session_timeout = 0")
            if connection.info.server_version >= 170_000:
                connection.execute("SET LOCAL transaction_timeout = 0")
        return connection

    def _wait(self) -> bool:
        started = time.monotonic()
        while not self._take():
            if time.monotonic() - started > _PATIENCE_SECONDS:
                return False
            time.sleep(0.05)
        return True

    def _take(self) -> bool:
        if not lock_descriptor(self._file, blocking=False):
            return False
        if self._connection is None:
            return True
        function = "pg_try_advisory_xact_lock" if self._is_pooled else "pg_try_advisory_lock"
        asked = self._connection.execute(f"SELECT {function}({self._key})")
        return bool(asked.fetchone()[0])

    def release(self) -> None:
        """Let others have it."""
        if self._connection is not None:
            self._connection.close()
            self._connection = None
        os.close(self._file)
