"""Writes the index of the numbers and dates that documents state.

The index follows the table `document` with a cursor. So it also covers what earlier releases, Spark and other programs
have stored, and no publish transaction waits for it. Days are ordinals, as in `date.toordinal`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import sqlalchemy as sa
from sqlalchemy.dialects import postgresql, sqlite

from sardonyx.store import Store, tables
from sardonyx.store.db import engines
from sardonyx.store.horizon import Horizon

__all__ = ["IndexWriter", "ReadKeys", "indexed_up_to"]

ReadKeys = Callable[[str, bytes], tuple[bytes | None, int | None]]
"""Given a stream and a payload, returns the document's search key and the day that it states."""

_BATCH_ROWS, _BATCH_BYTES = 1000, 8 * 2**20
_document, _key, _day, _indexed = tables.document.c, tables.document_key.c, tables.document_day.c, tables.indexed.c
_INSERT = "INSERT INTO sardonyx_document_key (document, search_key, day) "


class _QuietHorizon(Horizon):
    def warn(self) -> None:
        """An open transaction holds back only the index, and searches read past the index's end."""


def indexed_up_to(store: Store, profiles: str) -> int:
    """The number up to which all documents are in the index. It is 0 if other `profiles` have read them."""
    with store.reading() as connection:
        return int(connection.scalar(sa.select(_indexed.last_document).filter_by(profiles=profiles)) or 0)


class IndexWriter:
    """Extends the index. For one thread at a time, in the process that has claimed the store."""

    def __init__(self, store: Store, profiles: str, read_keys: ReadKeys) -> None:
        """`profiles` is a fingerprint of `read_keys`. When it changes, all documents are indexed again."""
        self._store, self._profiles, self._read_keys = store, profiles, read_keys
        self._horizon: Horizon | None = None

    def extend(self) -> bool:
        """Index the next documents in one transaction. Returns whether more may be waiting."""
        cursor = indexed_up_to(self._store, self._profiles)
        rows, has_more = self._next_rows(cursor)
        if not rows:
            return False
        keys, spans = [], dict[tuple[bool, int], list[int]]()
        for number, stream, received_at, payload in rows:
            search_key, stated_day = self._read_keys(stream, payload)
            if search_key or stated_day:
                keys.append((number, search_key, stated_day))
            received_day = received_at.toordinal()
            for day in ((False, received_day), (True, stated_day or received_day)):
                spans.setdefault(day, [number, number])[1] = number
        last = rows[-1][0]
        with self._store.writing() as connection:
            if not cursor:
                connection.execute(sa.delete(tables.document_day))
            connection.execute(sa.delete(tables.document_key).where(_key.document.between(cursor + 1, last)))
            if keys:
                _insert_keys(connection, keys)
            _extend_spans(connection, spans)
            connection.execute(sa.delete(tables.indexed))
            connection.execute(sa.insert(tables.indexed), {"profiles": self._profiles, "last_document": last})
        return has_more

    def _next_rows(self, cursor: int) -> tuple[Sequence[Any], bool]:
        sizes = sa.select(_document.number, sa.func.length(_document.payload)).where(_document.number > cursor)
        if self._store.engine.dialect.name == "postgresql":  # where documents can commit out of order
            if self._horizon is None or not self._horizon.is_waiting:
                self._horizon = _QuietHorizon(self._store.namespace, cursor, "document")
            with engines.autocommit(self._store.engine) as execute:
                sizes = sizes.where(_document.number <= self._horizon.advance(execute))
        with self._store.reading() as connection:
            last, total = cursor, 0
            for number, size in connection.execute(sizes.order_by(_document.number).limit(_BATCH_ROWS)).all():
                if total < _BATCH_BYTES:
                    last, total = number, total + size
            if last == cursor:
                return (), False
            # SQLite keeps a payload as text if a program inserts it so.
            columns = (*_document["number", "stream", "received_at"], sa.cast(_document.payload, sa.LargeBinary))
            query = sa.select(*columns).where(_document.number.between(cursor + 1, last)).order_by(_document.number)
            rows = connection.execute(query).all()
        return rows, len(rows) == _BATCH_ROWS or total >= _BATCH_BYTES


def _insert_keys(connection: sa.Connection, keys: list[tuple[int, bytes | None, int | None]]) -> None:
    if connection.dialect.name == "sqlite":
        connection.exec_driver_sql(f"{_INSERT} VALUES (?, ?, ?)", keys)
    else:
        arrays = map(list, zip(*keys, strict=True))
        engines.execute(connection, f"{_INSERT} SELECT * FROM unnest(%s::bigint[], %s::bytea[], %s::int[])", *arrays)


def _extend_spans(connection: sa.Connection, spans: dict[tuple[bool, int], list[int]]) -> None:
    insert = (sqlite if connection.dialect.name == "sqlite" else postgresql).insert(tables.document_day)
    upsert = insert.on_conflict_do_update(
        index_elements=["is_stated", "day"], set_={"last_document": insert.excluded.last_document}
    )
    connection.execute(upsert, [dict(zip(_day.keys(), (*day, *span), strict=True)) for day, span in spans.items()])
