"""`LedgerSizes`: keeps the ledgers of each tenant within its quota `backlog_bytes`."""

from __future__ import annotations

import threading
from collections.abc import Collection

from sardonyx.publishing.quotas import Quotas, exceeded
from sardonyx.store.db.database import Database
from sardonyx.store.service.ledgers import heads

__all__ = ["LedgerSizes"]


class LedgerSizes:
    """An upper bound on the bytes of each ledger, which is measured only at first and at a quota. Thread-safe."""

    def __init__(self, store: Database) -> None:
        self._store = store
        self._lock = threading.Lock()
        self._bytes: dict[int, int] = {}
        self._estimated: set[int] = set()

    def note_write(self, ledger: int, size: int) -> None:
        """Note that a ledger has written rows of some size, which may have replaced other rows, or has deleted rows."""
        with self._lock:
            if ledger in self._bytes:
                self._bytes[ledger] += size
                self._estimated.add(ledger)

    def forget(self, ledger: int) -> None:
        """Note that a ledger is deleted."""
        with self._lock:
            self._bytes.pop(ledger, None)
            self._estimated.discard(ledger)

    def require_room(self, ledgers: Collection[int], quotas: Quotas | None) -> None:
        """Raise `QuotaError` if the ledgers of one account exceed its quota. It blocks."""
        if quotas is None:
            return
        with self._lock:
            self._measure([ledger for ledger in ledgers if ledger not in self._bytes])
            if sum(self._bytes[ledger] for ledger in ledgers) > quotas.backlog_bytes:
                self._measure(self._estimated.intersection(ledgers))
            size = sum(self._bytes[ledger] for ledger in ledgers)
        if size > quotas.backlog_bytes:
            cause = f"until you remove a rule or get a higher quota, since your balances take {size:,} bytes"
            raise exceeded("backlog_bytes", quotas.backlog_bytes, f"it has stopped {cause}")

    def _measure(self, ledgers: Collection[int]) -> None:
        for ledger in ledgers:
            with self._store.reading() as connection:
                self._bytes[ledger] = heads.size_of(connection, ledger)
            self._estimated.discard(ledger)
