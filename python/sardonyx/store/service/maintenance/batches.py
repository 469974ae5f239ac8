"""`Batches`: the transactions of retention, which are bounded in bytes."""

from __future__ import annotations

import json
import sqlite3
import threading
from bisect import bisect_right
from collections.abc import Callable, Container, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import cache, partial
from itertools import accumulate
from typing import Any

import sqlalchemy as sa

from sardonyx.model import to_microseconds
from sardonyx.store import Store, completeness, tables
from sardonyx.store.db.catalog import executor
from sardonyx.store.db.failures import ConflictError, failure_of, retried
from sardonyx.store.reading.history import last_document
from sardonyx.store.service.delivery.deleted import LastDeleted, note
from sardonyx.store.service.maintenance import cascade
from sardonyx.store.sizes import bytes_of

__all__ = ["Batches", "OwedError"]

_AT_A_TIME = 20_000
_DELETED_AT_A_TIME = 500
_MOST_DELETED_AT_A_TIME = 100_000
_POSTGRESQL_ROWS = 5000
_BATCH_BYTES = 8 * 2**20
"""What a transaction deletes may pass through the write-ahead log, so deleting needs this much room."""
_ROW_BYTES = 256
"""A row's short columns and its entries in indexes."""
_PARTS = (tables.notification, tables.shared_result, tables.derived_document, tables.dead_letter)
"""What is deleted with a document, and may be large."""
_PLANNER_SETTINGS = (
    "SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off; "
    "SET LOCAL jit = off; SET LOCAL max_parallel_workers_per_gather = 0"
)
"""Each statement reads a short range of an index, whatever the statistics say after a large deletion."""
_LOCK_TIMEOUT = "200ms"
"""Well below the default `deadlock_timeout`, so that retention yields to a transaction that waits for its rows."""
_LOCK_NOT_AVAILABLE = "55P03"
_LOCK_STORE = sa.select(tables.store.c.version).with_for_update()

_document, _notification = tables.document.c, tables.notification.c
_Rows = Sequence[tuple[Any, int]]
"""The keys of rows, each with the bytes that are deleted with it."""
_Delete = Callable[[sa.Connection, list[Any]], Sequence[LastDeleted]]
"""Deletes the rows of some keys, and returns the last notifications that went with them."""


class OwedError(Exception):
    """A transaction has deleted nothing, because some of its notifications have become undelivered meanwhile."""


class Batches:
    """Deletes rows in transactions that are bounded in bytes, and in smaller ones if the disk has no room for these.

    On PostgreSQL, several threads may delete at once. Undelivered notifications are deleted only with `gaps`, which
    then gets their endpoints, each with the number of the last one. Otherwise the methods raise `OwedError`.
    """

    def __init__(
        self, store: Store, gaps: dict[str, int] | None, is_disk_full: bool, spared: Callable[[], Container[int]]
    ) -> None:
        self.store, self._gaps, self._is_disk_full, self._spared = store, gaps, is_disk_full, spared
        self._is_sqlite = store.engine.dialect.name == "sqlite"
        self.rows, self.bytes = _DELETED_AT_A_TIME if self._is_sqlite else _POSTGRESQL_ROWS, _BATCH_BYTES
        """How many documents to select next, and the bound of a transaction."""
        self._last, self._transactions, self._logged_bytes = last_document(store), 0, 0
        self._noting = threading.Lock()

    def keep_pace(self) -> None:
        """On SQLite, publishers take turns with this. It deletes more than they write, or the store would only grow."""
        if not self._is_sqlite:
            return
        before, self._last = self._last, last_document(self.store)
        self.rows = min(max(_DELETED_AT_A_TIME, 2 * (self._last - before)), _MOST_DELETED_AT_A_TIME)
        if not self._is_disk_full:
            written = sum(size for _, size in self.sizes(_document.number, _document.number > before, self.rows))
            self.bytes = max(_BATCH_BYTES, 2 * written // max(self._transactions, 1))
        self._transactions = 0

    def sizes(self, key: sa.Column[Any], chosen: sa.ColumnElement[bool], limit: int) -> _Rows:
        """Some chosen rows of a key's table, sorted."""
        with self.reading() as connection:
            rows = connection.execute(sa.select(key, _size(key.table)).where(chosen).limit(limit))
            return sorted((own, int(size)) for own, size in rows)

    def delete_all(self, key: sa.Column[Any], chosen: sa.ColumnElement[bool], delete: _Delete | None = None) -> None:
        """Delete the chosen rows of a key's table."""
        while rows := self.sizes(key, chosen, _AT_A_TIME):
            self.delete(rows, delete or partial(_drop, key))

    def delete_documents(self, stream: str, chosen: sa.ColumnElement[bool]) -> None:
        """Delete about `rows` documents. Their sizes are read one by one only if they need several transactions."""
        as_json = sa.func.json_group_array if self._is_sqlite else sa.func.json_agg
        summary = sa.select(sa.cast(as_json(_document.number), sa.Text), sa.func.sum(_own_size(tables.document)))
        dated = summary.add_columns(sa.func.max(_document.received_at))
        with self.reading() as connection:
            listed, size, newest = connection.execute(dated.where(chosen)).one()
            if not size:
                return
            numbers = json.loads(listed)
            parameter = cascade.numbers_parameter(connection, numbers)
            size += connection.execute(_size_of_parts(connection.dialect.name), parameter).scalar_one()
        spared = self._spared()  # after the selection, so that it covers every commit that the selection has seen
        deletable = {number for number in numbers if number not in spared}
        if not deletable:
            return
        delete = partial(_delete_documents, stream, to_microseconds(newest))
        if size > self.bytes or not self._commit_if_room(sorted(deletable), int(size), delete):
            rows = [row for row in self.sizes(_document.number, chosen, len(numbers)) if row[0] in deletable]
            self.delete(rows, delete, self._delete_notifications_of)

    def _delete_notifications_of(self, document: int) -> None:
        self.delete_all(_notification.number, _notification.document == document, cascade.delete_notifications)

    def delete(self, rows: _Rows, delete: _Delete, shrink: Callable[[Any], None] | None = None) -> None:
        """Delete rows in order. A row beyond the bound goes alone, after `shrink` has deleted what belongs to it."""
        offsets, start = list(accumulate((size for _, size in rows), initial=0)), 0
        while start < len(rows):
            end = max(bisect_right(offsets, offsets[start] + self.bytes) - 1, start + 1)
            size = offsets[end] - offsets[start]
            if size > self.bytes and shrink is not None:
                shrink(rows[start][0])
            if self._commit_if_room([key for key, _ in rows[start:end]], size, delete):
                start = end

    def _commit_if_room(self, keys: list[Any], size: int, delete: _Delete) -> bool:
        """Returns False, and lowers the bound, if the disk has no room for this transaction."""
        try:
            retried(partial(self._commit, keys, size, delete))
        except sa.exc.DBAPIError as error:
            if failure_of(error) != "disk_full" or (self._is_disk_full and size > self.bytes):
                raise
            self._is_disk_full, self.bytes = True, min(size, self.bytes) // 2
            return False
        return True

    def _commit(self, keys: list[Any], size: int, delete: _Delete) -> None:
        if self._is_disk_full or self._logged_bytes + size > _BATCH_BYTES:
            # The transaction then reuses the write-ahead log. If the database cannot grow, the log may still have room.
            with suppress(sqlite3.OperationalError):
                self.store.checkpoint()
            self._logged_bytes = 0
        try:
            self._delete_and_note(keys, delete)
        except sa.exc.DBAPIError as error:
            if getattr(error.orig, "sqlstate", None) != _LOCK_NOT_AVAILABLE:
                raise
            with self.writing() as connection:
                connection.execute(_LOCK_STORE)  # waits for a long registration, without holding any row
            raise ConflictError("another transaction holds rows that retention has to change") from error
        self._transactions, self._logged_bytes = self._transactions + 1, self._logged_bytes + size

    def _delete_and_note(self, keys: list[Any], delete: _Delete) -> None:
        """The rows that all transactions share are locked last, so that the deletions run side by side."""
        step = _DELETED_AT_A_TIME if self._is_sqlite else len(keys)
        deleted: list[LastDeleted] = []
        with ExitStack() as until_committed:
            with self.writing() as connection:
                for start in range(0, len(keys), step):
                    deleted += delete(connection, keys[start : start + step])
                if not deleted:
                    return
                until_committed.enter_context(self._noting)  # so that no thread times out because of another
                if not self._is_sqlite:
                    connection.exec_driver_sql(f"SET LOCAL lock_timeout = '{_LOCK_TIMEOUT}'")
                    connection.execute(_LOCK_STORE)  # before any endpoint, as the removal of an endpoint does
                gaps = note(connection, deleted)
                if gaps and self._gaps is None:
                    raise OwedError
            if self._gaps is not None:
                self._gaps.update(gaps)

    @contextmanager
    def reading(self) -> Iterator[sa.Connection]:
        """A snapshot in which to look for expired rows."""
        with self.store.reading() as connection:
            if not self._is_sqlite:
                executor(connection)(_PLANNER_SETTINGS)
            yield connection

    @contextmanager
    def writing(self) -> Iterator[sa.Connection]:
        """A transaction in which to delete."""
        with self.store.writing() as connection:
            if not self._is_sqlite:
                executor(connection)(f"SET TRANSACTION ISOLATION LEVEL READ COMMITTED; {_PLANNER_SETTINGS}")
            # Some builds of SQLite overwrite each freed page, which takes as much room in the log as it frees.
            run = connection.exec_driver_sql
            if is_suspended := self._is_sqlite and self._is_disk_full and run("PRAGMA secure_delete").scalar() == 1:
                run("PRAGMA secure_delete = FAST").close()
            try:
                yield connection
            finally:
                if is_suspended:
                    run("PRAGMA secure_delete = ON").close()


@cache
def _own_size(table: sa.Table) -> sa.ColumnElement[int]:
    """The bytes of a row."""
    size: sa.ColumnElement[int] = sa.literal(_ROW_BYTES, sa.BigInteger)
    for column in table.columns:
        stored_type = column.type.impl_instance if isinstance(column.type, sa.TypeDecorator) else column.type
        if isinstance(stored_type, sa.LargeBinary):
            size += sa.func.coalesce(sa.func.length(column), 0)  # which does not read the bytes
        elif isinstance(stored_type, sa.Text):
            size += bytes_of(column)
    return size


@cache
def _size_of_parts(dialect: str) -> sa.Select[Any]:
    """The bytes of all rows that are deleted with the documents of a `numbers_parameter`."""
    is_chosen = sa.text(f"document {cascade.AMONG[dialect]}")
    rows = sa.union_all(*(sa.select(_own_size(part).label("size")).where(is_chosen) for part in _PARTS))
    return sa.select(sa.func.coalesce(sa.func.sum(rows.subquery().c.size), 0))


@cache
def _size(table: sa.Table) -> sa.ColumnElement[int]:
    """The bytes of a row; for a document, with the rows that are deleted with it."""
    size = _own_size(table)
    for part in _PARTS if table is tables.document else ():
        total = sa.select(sa.func.sum(_size(part))).where(part.c.document == _document.number)
        size += sa.func.coalesce(total.scalar_subquery(), 0)
    return size


def _delete_documents(
    stream: str, newest_us: int, connection: sa.Connection, numbers: list[Any]
) -> Sequence[LastDeleted]:
    deleted = cascade.delete_documents(connection, numbers)
    completeness.raise_to(connection, stream, newest_us + 1)
    return deleted


def _drop(key: sa.Column[Any], connection: sa.Connection, keys: list[Any]) -> Sequence[LastDeleted]:
    connection.execute(sa.delete(key.table).where(key.in_(keys)))
    return ()
