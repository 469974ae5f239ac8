"""Writes the index of the numbers and dates that documents state.

The index follows the table `document` with a cursor. So it also covers what Spark and other programs have stored,
and no publish transaction waits for it. Days are ordinals, as in `date.toordinal`.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import sqlalchemy as sa

from sardonyx.store import Store, tables
from sardonyx.store.db import engines
from sardonyx.store.service.following import DocumentFollower

__all__ = ["IndexWriter", "Keys", "KnownKeys", "ReadKeys", "indexed_up_to"]

Keys = tuple[bytes | None, int | None]
"""A document's search key, and the day that it states."""
ReadKeys = Callable[[str, Mapping[int, bytes]], Mapping[int, Keys]]
"""Given a stream and payloads by number, returns the keys of the documents that have any."""
KnownKeys = Callable[[Any], Mapping[int, Keys]]
"""Given a row of `DocumentFollower.next_arrivals`, returns by number the keys that need not be read from payloads."""
_Spans = dict[tuple[bool, int], tuple[int, int]]
"""The first and the last number, by whether a day is stated and by the day."""

_CURSOR = sa.select(tables.indexed.c.last_document).filter_by(profiles=sa.bindparam("profiles"))
_PAYLOADS = {
    # SQLite keeps a payload as text if a program inserts it so.
    "sqlite": "SELECT number, stream, CAST(payload AS BLOB) FROM document WHERE number > ? AND number <= ?",
    "postgresql": "SELECT number, stream, payload FROM document WHERE number > %s AND number <= %s",
}
_KEY_COLUMNS = "sardonyx_document_key (document, search_key, day)"
_HEX = r"\x"
_EXTEND_SPANS = """
INSERT INTO sardonyx_document_day (is_stated, day, first_document, last_document) VALUES {}
ON CONFLICT (is_stated, day) DO UPDATE SET last_document = excluded.last_document
"""


def indexed_up_to(store: Store, profiles: str) -> int:
    """The number up to which all documents are in the index. It is 0 if other `profiles` have read them."""
    with store.reading() as connection:
        return int(connection.scalar(_CURSOR, {"profiles": profiles}) or 0)


class IndexWriter:
    """Extends the index. For one thread at a time, in the process that has claimed the store."""

    def __init__(self, store: Store, profiles: str, read_keys: ReadKeys, known_keys: KnownKeys) -> None:
        """`profiles` is a fingerprint of `read_keys`. When it changes, all documents are indexed again."""
        self._store, self._profiles, self._read_keys, self._known_keys = store, profiles, read_keys, known_keys
        self._follower = DocumentFollower(store)

    def extend(self) -> bool:
        """Index the next documents in one transaction. Returns whether more may be waiting."""
        try:
            return self._extend()
        except BaseException:
            self._follower = DocumentFollower(self._store)
            raise

    def _extend(self) -> bool:
        cursor = indexed_up_to(self._store, self._profiles)
        if not (arrivals := self._follower.next_arrivals(cursor)):
            return False
        last = max(arrival.last for arrival in arrivals)
        payloads, keys, rows = defaultdict[str, dict[int, bytes]](dict), dict[int, Keys](), list[Any]()
        for arrival in arrivals:
            keys.update(self._known_keys(arrival))
        if len(keys) < sum(arrival.documents for arrival in arrivals):
            unknown = f" AND number NOT IN ({', '.join(map(str, keys))})" if keys else ""
            with self._store.reading() as connection:
                rows += engines.fetch_binary(connection, _PAYLOADS[connection.dialect.name] + unknown, cursor, last)
        for number, stream, payload in rows:
            payloads[stream][number] = payload
        for stream, by_number in payloads.items():
            keys.update(self._read_keys(stream, by_number))
        spans = _spans_of(arrivals, keys)
        with self._store.writing() as connection:
            if not cursor:
                connection.execute(sa.delete(tables.document_day))
                connection.execute(sa.delete(tables.indexed))
                connection.execute(sa.insert(tables.indexed), {"profiles": self._profiles, "last_document": 0})
            _replace_keys(connection, cursor, last, keys)
            values = ", ".join(str((*day, *span)) for day, span in spans.items())
            engines.execute(connection, _EXTEND_SPANS.format(values))
            engines.execute(connection, f"UPDATE sardonyx_indexed SET last_document = {last}")
        return self._follower.has_more(last)


def _spans_of(arrivals: Sequence[Any], keys: Mapping[int, Keys]) -> _Spans:
    """The ranges of numbers that contain all documents of each day. They may contain other documents too."""
    numbers = defaultdict[tuple[bool, int], list[int]](list)
    for number, (_, stated_day) in keys.items():
        if stated_day:
            numbers[True, stated_day].append(number)
    has_undated = sum(map(len, numbers.values())) < sum(arrival.documents for arrival in arrivals)
    for received_at, first, last, *_ in arrivals:
        for is_stated in {False, has_undated}:
            numbers[is_stated, received_at.toordinal()] += (first, last)
    return {day: (min(of_day), max(of_day)) for day, of_day in numbers.items()}


def _replace_keys(connection: sa.Connection, after: int, last: int, keys: Mapping[int, Keys]) -> None:
    engines.execute(connection, f"DELETE FROM sardonyx_document_key WHERE document > {after} AND document <= {last}")
    if not keys:
        return
    if connection.dialect.name == "sqlite":
        # `executemany` would wait for the GIL after each row, while it holds the database's write lock.
        insert = f"INSERT INTO {_KEY_COLUMNS} VALUES {', '.join(len(keys) * ['(?, ?, ?)'])}"
        engines.execute(connection, insert, *[value for number, pair in keys.items() for value in (number, *pair)])
    else:
        lines = [f"{number},{_HEX + key.hex() if key else ''},{day or ''}\n" for number, (key, day) in keys.items()]
        engines.copy_csv(connection, _KEY_COLUMNS, memoryview("".join(lines).encode()))
