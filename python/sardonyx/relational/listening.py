"""`listen`: the notifications of a PostgreSQL store, each once, as they are committed."""

from __future__ import annotations

import logging
import time
from collections.abc import Iterator, Sequence
from contextlib import closing
from typing import Any, NamedTuple

from sardonyx.errors import SettingsError
from sardonyx.model import Notification
from sardonyx.store import Store
from sardonyx.store.contents import as_notifications
from sardonyx.store.db import engines, sessions
from sardonyx.store.db.catalog import Catalog
from sardonyx.store.db.components import INSTALLATION
from sardonyx.store.db.failures import DATABASE_ERRORS, is_disconnect
from sardonyx.store.db.namespace import identifier
from sardonyx.store.horizon import Horizon, check_sequence

__all__ = ["START", "Position", "check_listening", "listen"]


class _Row(NamedTuple):
    number: int
    document: int | None
    document_id: str
    subscription_id: str
    result: str | None
    notification_id: str | None
    details: str | None


class Position(NamedTuple):
    """A place in the log of notifications. Positions ascend; keep both numbers to resume there."""

    transaction: int
    """Identifies the newest transaction whose notifications were read."""
    number: int
    """The number of the last notification that was read."""


START = Position(0, 0)
"""Before the first notification."""

_BY_NUMBER = 10**15
"""Added to `Position.transaction` where the log is read in the order of numbers. No transaction id is that great."""
_POLL_SECONDS = 1.0
"""Not every writer sends a NOTIFY."""
_SHORT_POLL_SECONDS = 0.1
"""Behind a pooler, where LISTEN does not work, and while waiting for a transaction to end."""
_GRACE_SECONDS = 2.0
"""However short the timeout, committed notifications that are held back are awaited for so long."""
_log = logging.getLogger("sardonyx")


def check_listening(catalog: Catalog) -> None:
    """Raise `SettingsError` unless `listen` can work on a database."""
    if catalog.dialect != "postgresql":
        raise SettingsError("listen needs PostgreSQL; this store is in SQLite: use Store.notifications")
    if not catalog.has(INSTALLATION):
        raise SettingsError("in-database matching is not installed: run `sardonyx relational install` first")
    if catalog.execute("SELECT pg_is_in_recovery()")[0][0]:
        raise SettingsError("this server is a standby, which cannot see open transactions: listen on the primary")


def listen(
    store: Store, after: Position = START, timeout: float | None = None
) -> Iterator[tuple[Position, Notification]]:
    """The notifications after a position, then new ones as they are committed: without gaps or duplicates.

    It waits for `timeout` seconds (None: indefinitely) for the next notification, and then ends. Keep the position of
    the last one to resume there after a restart. An open transaction that has made notifications in this store holds
    later ones back, with a warning in the log. The log also says if the service's retention has deleted notifications
    after the position. Each call has its own connection; use its iterator from one thread.

    Raises `SettingsError` where `install` was not run, and for a position that this server has not reached: one from
    before the database was restored on another.
    """
    with closing(engines.private_connection(store.engine)) as connection:
        catalog = Catalog(
            store.engine.dialect.name, lambda text: sessions.execute_alone(connection, text).fetchall(), store.namespace
        )
        check_listening(catalog)
        cursor = _Cursor(catalog, after)
        is_pooled = sessions.is_pooled(connection)
        if not is_pooled:
            connection.execute(f"LISTEN {identifier(store.namespace.channel)}")
        heard = time.monotonic()
        while True:
            if found := cursor.fetch():
                positions, rows = zip(*found, strict=True)
                yield from zip(positions, _completed(store, rows), strict=True)
                heard = time.monotonic()
                continue
            is_held = cursor.horizon.is_waiting
            pause = _SHORT_POLL_SECONDS if is_pooled or is_held else _POLL_SECONDS
            if timeout is not None:
                pause = min(pause, heard + max(timeout, _GRACE_SECONDS if is_held else 0) - time.monotonic())
            if pause <= 0:
                if is_held:
                    cursor.horizon.warn()
                return
            list(connection.notifies(timeout=pause, stop_after=1))


def _completed(store: Store, rows: Sequence[_Row], may_retry: bool = True) -> list[Notification]:
    try:
        with store.reading() as connection:
            return as_notifications(connection, store.notification_ids, rows)
    except DATABASE_ERRORS as error:
        # A connection of the pool may have been closed while nothing came.
        if may_retry and is_disconnect(error):
            return _completed(store, rows, may_retry=False)
        raise


class _Cursor:
    """Reads the log in the order of numbers, up to its `Horizon`.

    A position below `_BY_NUMBER`, as version 0.1 issued them, is in the order of transaction ids. That order waits for
    every older transaction of the server, so it is followed only to the first point at which both orders agree on
    what was read; or for good, if the sequence has a cache.
    """

    def __init__(self, catalog: Catalog, after: Position) -> None:
        self._execute = catalog.execute
        self._table = catalog.namespace.qualified("notification")
        transaction, self._number = map(int, after)
        self._is_by_number = transaction >= _BY_NUMBER
        self._transaction = transaction - _BY_NUMBER if self._is_by_number else transaction
        if self._transaction >= self._execute("SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint")[0][0]:
            raise SettingsError(
                f"this server has not reached the position {tuple(after)}, which must be from before the database was "
                "restored: run `sardonyx relational install` again, and listen from the beginning"
            )
        self._has_ordered_numbers = True
        try:
            check_sequence(catalog.namespace, self._execute)
        except SettingsError:
            if self._is_by_number:
                raise
            self._has_ordered_numbers = False
        self._store_table = catalog.namespace.qualified("store")
        self._reported_up_to = 0
        self._report_deleted()
        if self._is_by_number:
            # After an older backup was restored, newer transactions draw the same numbers again.
            self._number = self._last(f"number <= {self._number} AND transaction <= '{self._transaction}'")
        self.horizon = Horizon(catalog.namespace, self._number if self._is_by_number else 0)

    def fetch(self) -> list[tuple[Position, _Row]]:
        """The next notifications, if any can be read now."""
        end = self.horizon.advance(self._execute)
        return self._by_number(end) if self._is_by_number else self._by_transaction(end)

    def _by_number(self, end: int) -> list[tuple[Position, _Row]]:
        found, is_checked = [], False
        for transaction, number, *fields in self._select(f"number > {self._number}", "number"):
            if number > max(end, self._number + 1):
                break
            if number > self._number + 1 and not is_checked:
                is_checked = True
                self._report_deleted()
            self._transaction, self._number = max(self._transaction, transaction), number
            found.append((Position(_BY_NUMBER + self._transaction, number), _Row(number, *fields)))
        return found

    def _by_transaction(self, end: int) -> list[tuple[Position, _Row]]:
        position = f"('{self._transaction}'::xid8, {self._number})"
        unread = f"(transaction, number) > {position}"
        last_read = self._last(f"(transaction, number) <= {position}")
        if self._has_ordered_numbers and last_read <= end and not self._last(f"{unread} AND number < {last_read}"):
            self._is_by_number, self._number = True, last_read
            return self._by_number(end)
        rows = self._select(
            f"{unread} AND transaction < pg_snapshot_xmin(pg_current_snapshot())", "transaction, number"
        )
        if rows:
            self._transaction, self._number = rows[-1][:2]
        return [(Position(transaction, number), _Row(number, *fields)) for transaction, number, *fields in rows]

    def _report_deleted(self) -> None:
        """Warn if retention has overtaken the cursor. `START` asks only for what is left."""
        ((deleted_up_to,),) = self._execute(f"SELECT deleted_up_to FROM {self._store_table}")
        if self._number and deleted_up_to > max(self._number, self._reported_up_to):
            _log.warning(
                "listen: notifications between the numbers %d and %d were deleted before they were read; raise the "
                "service's keep_days", self._number + 1, deleted_up_to,
            )  # fmt: skip
        self._reported_up_to = deleted_up_to

    def _last(self, condition: str) -> int:
        return int(self._execute(f"SELECT coalesce(max(number), 0) FROM {self._table} WHERE {condition}")[0][0])

    def _select(self, condition: str, order: str) -> Sequence[Any]:
        return self._execute(
            f"SELECT transaction::text::bigint AS xid, {', '.join(_Row._fields)} "
            f"FROM {self._table} WHERE {condition} ORDER BY {order} LIMIT 1000"
        )
