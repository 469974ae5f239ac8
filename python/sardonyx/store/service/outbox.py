"""What a service sends to its site: the documents after a cursor.

The state is in `source_item`: the cursor, the sites joined, and the received documents that the cursor has not passed.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

import sqlalchemy as sa

from sardonyx.model import DeadLetter, Document
from sardonyx.store import tables
from sardonyx.store.charsets import charset_of
from sardonyx.store.db import engines
from sardonyx.store.db.database import Database
from sardonyx.store.documents import as_bytes, refusal, write_letters
from sardonyx.store.horizon import Horizon
from sardonyx.store.scope import NOTICES, prefix_in

__all__ = ["Outbox", "Outgoing", "has_joined", "is_shared", "note_joined", "note_received"]

_CURSOR, _JOINED, _RECEIVED = "site:cursor", "site:joined", "site:received"
_BATCH_BYTES = 8 * 1024 * 1024
_document, _item = tables.document.c, tables.source_item.c
_IS_NOTED = sa.and_(_item.source_id == _RECEIVED, _item.stream == _document.stream, _item.item == _document.document_id)
_IS_WITHHELD = sa.exists().where(tables.withheld.c.document == _document.number)
"""Other sites would notify their subscribers of a backlog."""


def is_shared(stream: str | None) -> bool:
    """Whether other sites may know of a stream: not of notices, nor of what is a tenant's own.

    >>> [is_shared(name) for name in (None, "shop", "notices", "@acme:pairs")]
    [True, True, False, False]
    """
    return stream != NOTICES and not prefix_in(stream)


def has_joined(store: Database, site: str) -> bool:
    """Whether `note_joined` was called."""
    with store.reading() as connection:
        return _get(connection, _JOINED, site) is not None


def note_joined(store: Database, site: str) -> None:
    """Record that the service has offsets at a site, or in the topic of a source."""
    with store.writing() as connection:
        _put(connection, _JOINED, [("", site, "")])


def note_received(store: Database, documents: Iterable[Document]) -> None:
    """Keep documents that are about to be stored from being sent back."""
    charset = charset_of(store.engine.dialect)
    marks = [
        (document.stream or "", document.document_id, _digest(as_bytes(document.payload)))
        for document in documents
        if refusal(document, charset) is None  # the others become dead letters, and would fail this statement
    ]
    if marks:
        with store.writing() as connection:
            _put(connection, _RECEIVED, marks)


class Outgoing(NamedTuple):
    """A stored document after the cursor."""

    number: int
    document: Document
    is_own: bool
    """Whether it is to be sent."""

    @property
    def mark(self) -> str:
        """Tells it from another document of its number, in a restored store."""
        return _digest(f"{self.document.stream}\n{self.document.document_id}\n{self.document.arrival}".encode())


class Outbox:
    """The documents that are not sent yet; the first cursor is at the end. For one thread at a time."""

    def __init__(self, store: Database) -> None:
        self._store = store
        with store.writing() as connection:
            last = connection.scalar(sa.select(sa.func.max(_document.number))) or 0
            # After a failover that lost commits, PostgreSQL issues numbers again.
            self.cursor = min(int(_get(connection, _CURSOR, "") or last), last)
            _put(connection, _CURSOR, [("", "", str(self.cursor))])
        is_serial = store.engine.dialect.name == "sqlite"
        self._horizon = None if is_serial else Horizon(store.namespace, self.cursor, "document")

    def next(self, limit: int) -> list[Outgoing]:
        """The documents after the cursor, in order; fewer if they are large."""
        sizes = sa.select(_document.number, sa.func.length(_document.payload)).where(_document.number > self.cursor)
        if self._horizon is not None:
            with engines.autocommit(self._store.engine) as execute:
                sizes = sizes.where(_document.number <= self._horizon.advance(execute))
        with self._store.reading() as connection:
            last, total = self.cursor, 0
            for number, size in connection.execute(sizes.order_by(_document.number).limit(limit)).all():
                if total < _BATCH_BYTES:
                    last, total = number, total + size
            return _read(connection, self.cursor, last) if last > self.cursor else []

    def advance(self, number: int, letter: DeadLetter | None = None) -> None:
        """Move the cursor to a document, with the dead letter of that one if it could not be sent."""
        passed = sa.select(_document.stream, _document.document_id).where(
            _document.number > self.cursor, _document.number <= number
        )
        is_passed = sa.tuple_(_item.stream, _item.item).in_(passed)
        with self._store.writing() as connection:
            connection.execute(sa.delete(tables.source_item).where(_item.source_id == _RECEIVED, is_passed))
            _put(connection, _CURSOR, [("", "", str(number))])
            write_letters(connection, [] if letter is None else [(number, letter)])
        self.cursor = number

    def recover(self, number: int, mark: str) -> None:
        """Advance to a document that was sent just before a crash, if it is this store's."""
        if number > self.cursor:
            with self._store.reading() as connection:
                marks = [each.mark for each in _read(connection, number - 1, number)]
            if mark in marks:
                self.advance(number)


def _read(connection: sa.Connection, after: int, last: int) -> list[Outgoing]:
    asked = (
        sa.select(tables.document, _item.mark, _IS_WITHHELD.label("is_withheld"))
        .outerjoin(tables.source_item, _IS_NOTED)
        .where(_document.number > after, _document.number <= last)
    )
    found = []
    for row in connection.execute(asked.order_by(_document.number)):
        payload = as_bytes(row.payload)  # SQLite keeps it as text if a program inserts it so
        # A publisher may have taken the id between the note and the received document.
        is_received = row.mark is not None and row.mark == _digest(payload)
        document = Document(row.document_id, payload, row.stream or None, row.timestamp, arrival=row.received_at)
        found.append(Outgoing(row.number, document, is_shared(row.stream) and not (is_received or row.is_withheld)))
    return found


def _get(connection: sa.Connection, kind: str, item: str) -> str | None:
    mark: str | None = connection.scalar(sa.select(_item.mark).filter_by(source_id=kind, stream="", item=item))
    return mark


def _put(connection: sa.Connection, kind: str, marks: Sequence[tuple[str, str, str]]) -> None:
    """Set marks, each given after its stream and item."""
    rows = [{"source_id": kind, "stream": stream, "item": item, "mark": mark} for stream, item, mark in marks]
    key: dict[str, Any] = {name: sa.bindparam(name) for name in ("source_id", "stream", "item")}
    connection.execute(sa.delete(tables.source_item).filter_by(**key), rows)
    connection.execute(sa.insert(tables.source_item), rows)


def _digest(content: bytes) -> str:
    return hashlib.blake2b(content, digest_size=8).hexdigest()
