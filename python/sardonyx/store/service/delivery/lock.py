"""`ServiceLock`: elects the one process that serves a store. It needs no table, so it precedes any migration."""

from __future__ import annotations

import logging
import os
import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import sqlalchemy as sa
from filelock import lock_descriptor

from sardonyx.errors import SettingsError
from sardonyx.store.db import engines, sessions
from sardonyx.store.db.catalog import Catalog
from sardonyx.store.db.namespace import Lock, Namespace, literal
from sardonyx.store.db.schema import check_not_newer, locate

__all__ = ["HEARTBEAT_SECONDS", "ServiceLock", "open_lock_file"]

HEARTBEAT_SECONDS = 1.0
_LEASE_SECONDS = 20
"""PostgreSQL ends the lock's session after so long without a heartbeat."""
_PATIENCE_SECONDS = 10.0
"""A process that was just killed may still hold it."""
_IS_READ_ONLY = "SELECT pg_is_in_recovery() OR current_setting('default_transaction_read_only')::boolean"
_log = logging.getLogger("sardonyx")


def open_lock_file(folder: Path) -> int:
    """The descriptor of a data folder's lock file."""
    # `FileLock` manages the file itself, but a file of this name may be the user's.
    return os.open(folder / "lock", os.O_RDWR | os.O_CREAT, 0o600)


class ServiceLock:
    """The lock of a data folder and, given the URL of a PostgreSQL store, an advisory lock. Thread-safe.

    Once it is taken, a thread sends heartbeats, and takes it again after a lost connection if it is free. So it can be
    lost unnoticed for a moment: what keeps a second writer out is `Fence`.
    """

    def __init__(self, folder: Path, url: str | None = None, schema: str | None = None) -> None:
        self._engine = None if url is None else engines.create(url, purpose="writing")
        self._folder, self._schema = folder, schema
        self.reason_to_yield: Callable[[], str | None] = lambda: None
        """While this returns a reason, the advisory lock is left to a standby. It must not block."""
        self._file: int | None = open_lock_file(folder)
        self._connection: Any = None
        self._namespace = Namespace()
        self._is_pooled = self._is_held = False
        self._using = threading.Lock()
        self._released = threading.Event()
        self._heartbeat = threading.Thread(target=self._beat, name="sardonyx-heartbeat", daemon=True)

    def take(self) -> None:
        """Take it. Raises `SettingsError` if another process keeps it, and as `attempt` does."""
        started = time.monotonic()
        while self.attempt() is not None:
            if time.monotonic() - started > _PATIENCE_SECONDS:
                hint = "" if self._engine is None else ", or wait for it with --standby"
                raise SettingsError(f"another process serves {self._folder}, or its store; stop it first{hint}")
            time.sleep(0.05)

    def attempt(self) -> str | None:
        """Take or renew it without waiting: None if this process holds it now, else what is in the way.

        Raises SQLAlchemy's `DBAPIError` if the database fails, and `SettingsError` for the store of a later release.
        """
        with self._using:
            if self._file is None:
                return "the lock was released"
            if not lock_descriptor(self._file, blocking=False):
                return f"another process uses the folder {self._folder}"
            if self._engine is None:
                return None
            if (reason := self.reason_to_yield()) is not None:
                if self._is_held:
                    _log.error("giving up the store's lock, so that a standby can take over: %s", reason)
                self._disconnect()
                return reason
            with self._driver_errors(self._engine):
                obstacle = self._renew_or_take(self._engine)
            if obstacle is None and self._heartbeat.ident is None:
                self._heartbeat.start()
            return obstacle

    def connect(self) -> None:
        """Connect to the database without taking the lock. Raises as `attempt` does."""
        with self._using:
            if self._engine is not None and self._connection is None:
                with self._driver_errors(self._engine):
                    self._connect(self._engine)

    def release(self) -> None:
        """Let others have it."""
        self._released.set()
        with self._using:
            self._disconnect()
            if self._file is not None:
                os.close(self._file)
                self._file = None

    @contextmanager
    def _driver_errors(self, engine: sa.Engine) -> Iterator[None]:
        base = engine.dialect.loaded_dbapi.Error
        try:
            yield
        except base as error:
            self._disconnect()
            raise sa.exc.DBAPIError.instance(None, None, error, base) from error

    def _beat(self) -> None:
        while not self._released.wait(HEARTBEAT_SECONDS):
            try:
                self.attempt()
            except sa.exc.DBAPIError, SettingsError:
                continue  # the service's own statements report it

    def _renew_or_take(self, engine: sa.Engine) -> str | None:
        if self._is_held:
            with suppress(engine.dialect.loaded_dbapi.Error):
                if not self._connection.execute(_IS_READ_ONLY).fetchone()[0]:
                    return None
            self._disconnect()
        if self._connection is None:
            self._connect(engine)
        return self._take(self._connection)

    def _connect(self, engine: sa.Engine) -> None:
        try:
            self._namespace = locate(engine, self._schema)
            with engine.connect() as connection:
                check_not_newer(Catalog.of(connection, self._namespace))
        finally:
            engine.dispose()
        self._connection = engines.private_connection(engine)
        self._is_pooled = sessions.is_pooled(self._connection)

    def _disconnect(self) -> None:
        self._is_held = False
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def _take(self, connection: Any) -> str | None:
        if connection.execute(_IS_READ_ONLY).fetchone()[0]:
            self._disconnect()  # a replica has advisory locks of its own, and the URL may lead elsewhere next time
            return sessions.READ_ONLY
        # A pooler lends a session for one transaction only, so one stays open. It has neither a transaction id nor a
        # snapshot, and does not hold back VACUUM.
        scope, function = ("LOCAL", "xact_lock") if self._is_pooled else ("SESSION", "lock")
        settings = "; ".join(f"SET {scope} {each}" for each in self._settings(connection.info.server_version))
        connection.execute(f"BEGIN ISOLATION LEVEL READ COMMITTED; {settings}")
        key = self._namespace.lock(Lock.DELIVERY)
        self._is_held = connection.execute(f"SELECT pg_try_advisory_{function}({key})").fetchone()[0]
        if self._is_held:
            if not self._is_pooled:
                connection.execute("COMMIT")
            return None
        connection.execute("ROLLBACK")
        holders = self._namespace.select_holders(Lock.DELIVERY)
        found = connection.execute(f"SELECT application_name FROM pg_stat_activity WHERE pid IN ({holders})").fetchone()
        return "another process serves the store" + (f" ({found[0]})" if found and found[0] else "")

    def _settings(self, version: int) -> list[str]:
        """Those of the lock's session: it names its process, and ends if that is frozen or its host is gone."""
        name = literal(f"sardonyx, process {os.getpid()} on {socket.gethostname()}"[:63])
        lease = f"'{_LEASE_SECONDS}s'"
        settings = [f"application_name = {name}", f"idle_in_transaction_session_timeout = {lease}"]
        if version >= 170_000:
            settings.append("transaction_timeout = 0")
        if version >= 140_000:
            settings.append(f"idle_session_timeout = {lease}")
        else:
            settings += ["tcp_keepalives_idle = 5", "tcp_keepalives_interval = 5", "tcp_keepalives_count = 3"]
            settings.append(f"tcp_user_timeout = {lease}")
        return settings
