"""`Claim`: one process delivers from a store; two would deliver everything twice."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

from filelock import lock_descriptor

from sardonyx.errors import SettingsError
from sardonyx.store import Store
from sardonyx.store.db.catalog import executor
from sardonyx.store.db.failures import DATABASE_ERRORS
from sardonyx.store.db.fence import DisplacedError, Fence
from sardonyx.store.service.delivery.lock import ServiceLock, open_lock_file
from sardonyx.store.service.delivery.log_end import skip_numbers

__all__ = ["Claim", "alone"]


@contextmanager
def alone(folder: Path) -> Iterator[None]:
    """Keep services from starting on a folder. Raises `SettingsError` if one runs there."""
    file = open_lock_file(folder)
    try:
        if not lock_descriptor(file, blocking=False):
            raise SettingsError(f"a service runs in {folder}; stop it first")
        yield
    finally:
        os.close(file)


class Claim:
    """Holds a store until it is released, the process ends, or on PostgreSQL another process takes over."""

    def __init__(self, store: Store, folder: Path, lock: ServiceLock | None = None) -> None:
        """Take the lock, or adopt one that the caller took, and fence the writes of the former owner.

        Raises `SettingsError` if another process holds it.
        """
        self._store = store
        is_postgresql = store.engine.dialect.name == "postgresql"
        url = store.engine.url.render_as_string(hide_password=False) if is_postgresql else None
        self._lock = lock or ServiceLock(folder, url, store.namespace.schema if store.namespace.is_explicit else None)
        try:
            self._lock.take()
            on_restore = partial(skip_numbers, store.namespace)
            self._fence = Fence(store.engine, store.namespace, on_restore) if is_postgresql else None
        except BaseException:
            self._lock.release()
            raise

    @property
    def is_lost(self) -> bool:
        """Whether a write or `holds` has noticed a takeover. That is final, even if the other process has ended."""
        return self._fence is not None and self._fence.is_lost

    def yield_while(self, reason: Callable[[], str | None]) -> None:
        """Let a standby take over while `reason` returns one. If none does, the claim stays valid."""
        self._lock.reason_to_yield = reason

    def holds(self) -> bool:
        """False once another process has taken over. Asks the database; True while that does not answer."""
        if self._fence is not None and not self.is_lost:
            with suppress(DisplacedError, *DATABASE_ERRORS):
                with self._store.reading() as connection:
                    self._fence.verify(executor(connection)(self._fence.select_token))
                self._lock.attempt()
        if self.is_lost:
            self.release()
        return not self.is_lost

    def release(self) -> None:
        """Let others have it."""
        self._lock.release()
