"""Keeps a `LookupMatcher` current with the subscriptions of a store."""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection

import pyarrow as pa
import sqlalchemy as sa

from sardonyx.settings import BrokerSettings
from sardonyx.store import tables
from sardonyx.store.changes import read_in_force, read_with_lookups
from sardonyx.store.db.database import Database, version_of
from sardonyx.store.reference_data.lookups import Lookups
from sardonyx.store.reference_data.matcher import LookupMatcher
from sardonyx.store.tenants import Holdings
from sardonyx.subscriptions.lookups import rows_with_lookups

__all__ = ["StoredLookups"]

_ROWS = 2000
"""Subscriptions that change at a time; documents are matched in between."""


class StoredLookups(LookupMatcher):
    """The subscriptions of a store that use look-ups, as of the last `refresh`. Thread-safe."""

    def __init__(self, store: Database, lookups: Lookups, settings: BrokerSettings | None) -> None:
        super().__init__(lookups, settings)
        self._store, self._version = store, 0
        self._refreshing = threading.Lock()
        self._withheld: set[str] = set()
        self._released: set[str] = set()

    def is_behind(self, version: int) -> bool:
        """Whether `refresh` has something to do for a store of this version."""
        return version > self._version or bool(self._released)

    def refresh(self, refresh_others: Callable[[], object] = lambda: None) -> None:
        """Apply what changed in the store.

        `refresh_others` updates the matcher of all other subscriptions. It runs after the additions and before the
        removals, so that a subscription which gains or loses its look-up is never in neither.
        """
        with self._refreshing:
            with self._store.reading() as connection:
                version, released = version_of(connection), sorted(self._released.copy())
                stale = self._add_changed(connection) if version != self._version else set()
                for table in read_in_force(connection, released):
                    self._load(connection, table.take(pa.array(rows_with_lookups(table), pa.int64())))
            refresh_others()
            if stale:
                self.change(stale, ())
            self._version = version
            self._released.difference_update(released)

    def _add_changed(self, connection: sa.Connection) -> set[str]:
        """Returns those that are to be removed."""
        stale = {name for name in _changed(connection, self._version) if name in self} if self else set()
        for table in read_with_lookups(connection, self._version):
            stale.difference_update(table["subscription_id"].to_pylist())
            self._load(connection, table)
        return stale

    def _load(self, connection: sa.Connection, table: pa.Table) -> None:
        owners = Holdings(connection).owners(table["subscription_id"].to_pylist())
        for part in table.to_batches(_ROWS):
            self.change((), part.to_pylist(), owners.get)

    def withhold(self, subscription_ids: Collection[str]) -> None:
        """Stop matching some subscriptions until `release`, ahead of a change in the store. For the matching thread."""
        self._withheld.update(set(subscription_ids).difference(self.broker.unregister(subscription_ids)))

    def release(self) -> None:
        """Let the next `refresh` bring back those of the withheld subscriptions that are in force in the store."""
        self._released.update(self._withheld)
        self._withheld = set()


def _changed(connection: sa.Connection, since: int) -> sa.ScalarResult[str]:
    both = (tables.subscription.c, tables.unregistered.c)
    return connection.scalars(sa.union_all(*(sa.select(c.subscription_id).where(c.version > since) for c in both)))
