"""Writes documents and their dead letters."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

import sqlalchemy as sa

from sardonyx.inputs.encoding import as_bytes as as_bytes
from sardonyx.model import DeadLetter, Document, in_utc
from sardonyx.store import tables
from sardonyx.store.db import engines

LONGEST_NAME = 1000
"""Bytes of ids and streams: what an index entry of PostgreSQL has room for."""

LONGEST_MESSAGE = 2000
"""Characters of a dead letter's message, which may quote a document; a longer one ends with an ellipsis."""

_LARGE_BYTES = 8 * 1024 * 1024

# Making a statement takes longer than running it.
_STORED = sa.select(tables.document.c.document_id).where(
    tables.document.c.stream == sa.bindparam("stream"),
    tables.document.c.document_id.in_(sa.bindparam("ids", expanding=True)),
)
_INSERT = (
    "INSERT INTO document (document_id, stream, timestamp, received_at, payload) VALUES {} "
    "ON CONFLICT (stream, document_id) DO NOTHING RETURNING document_id, number"
)
_ROW = {"sqlite": "(?, ?, ?, ?, ?)", "postgresql": "(%s, %s, %s, %s, %s)"}
_INSERT_ROWS = 1000


def is_storable(name: str) -> bool:
    r"""Whether a database can hold an id or the name of a stream.

    >>> [is_storable(name) for name in ("m1", "a\0b", "\ud800", "x" * 1001)]
    [True, False, False, False]
    """
    try:
        return "\0" not in name and len(name.encode()) <= LONGEST_NAME
    except UnicodeEncodeError:
        return False


def refusal(document: Document) -> DeadLetter | None:
    """The dead letter of a document whose id, stream or times a database cannot hold; None for all others."""
    for what, name in (("document_id", document.document_id), ("stream", document.stream or "")):
        if not is_storable(name):
            known = f"{what} {name[:50]!a}{'...' if len(name) > 50 else ''}"
            reason = f"has a NUL or surrogate character or more than {LONGEST_NAME} bytes"
            message = f"{known} {reason}, which the store cannot hold"
            return DeadLetter("invalid_field", message, document_id=document.document_id)
    for what, moment in (("timestamp", document.timestamp), ("arrival", document.arrival)):
        try:
            _ = None if moment is None else in_utc(moment)
        except OverflowError:
            message = f"{what} is {moment}; in UTC it must be in the years 1 to 9999"
            return DeadLetter("invalid_field", message, document_id=document.document_id)
    return None


def arrived(documents: Sequence[Document]) -> list[Document]:
    """The documents, each with the arrival that it is matched and stored with: its own, or else now."""
    now = datetime.now(UTC)
    return [each if each.arrival is not None else replace(each, arrival=now) for each in documents]


def runs(documents: Sequence[Document]) -> Iterator[list[Document]]:
    """The documents in parts, in none of which an id comes twice: notifications name their document by its id."""
    run: dict[str, Document] = {}
    for document in documents:
        if document.document_id in run:
            yield list(run.values())
            run = {}
        run[document.document_id] = document
    if run:
        yield list(run.values())


def key(document: Document) -> tuple[str, str]:
    """What tells a document from all others of a store: its stream and id."""
    return document.stream or "", document.document_id


def stored(connection: sa.Connection, documents: Sequence[Document]) -> set[tuple[str, str]]:
    """The keys of those documents that the store has already."""
    by_stream: dict[str, list[str]] = {}
    for stream, name in map(key, documents):
        by_stream.setdefault(stream, []).append(name)
    found: set[tuple[str, str]] = set()
    for stream, names in by_stream.items():
        for start in range(0, len(names), 500):
            known = connection.scalars(_STORED, {"stream": stream, "ids": names[start : start + 500]})
            found.update((stream, name) for name in known)
    return found


def write_documents(
    connection: sa.Connection, documents: Sequence[Document]
) -> tuple[dict[str, int], dict[str, int], list[DeadLetter]]:
    """Write `arrived` documents; returns by id the numbers of new ones and duplicates, and letters for conflicts."""
    if not documents:
        return {}, {}, []
    table = tables.document
    rows: list[dict[str, Any]] = [
        {
            "document_id": document.document_id,
            "stream": document.stream or "",
            "timestamp": document.timestamp,
            "received_at": document.arrival,
            "payload": as_bytes(document.payload),
        }
        for document in documents
    ]
    if any(len(document.payload or b"") > _LARGE_BYTES for document in documents):
        connection.info["has_large_parameters"] = True  # for `Database.writing`
    dialect = connection.dialect
    if convert := tables.MOMENT.dialect_impl(dialect).bind_processor(dialect):
        for name in ("timestamp", "received_at"):
            # Most documents share their arrival.
            written = {moment: convert(moment) for moment in {row[name] for row in rows}}
            for row in rows:
                row[name] = written[row[name]]
    numbers: dict[str, int] = {}
    for start in range(0, len(rows), _INSERT_ROWS):
        some = rows[start : start + _INSERT_ROWS]
        statement = _INSERT.format(", ".join(len(some) * [_ROW[dialect.name]]))
        values = [value for row in some for value in row.values()]
        numbers.update(engines.execute(connection, statement, *values).fetchall())
    repeated, differing = {}, []
    for row in rows:
        if row["document_id"] not in numbers:
            same = (table.c.stream == row["stream"]) & (table.c.document_id == row["document_id"])
            name = str(row["document_id"])
            asked = sa.select(table.c.number).where(same, table.c.payload == sa.bindparam("payload"))
            if number := connection.scalar(asked, {"payload": row["payload"]}):
                repeated[name] = number
            else:
                message = f"the store has another document {name!r} in this stream; this one was not stored"
                differing.append(DeadLetter("document_differs", message, document_id=name))
    return numbers, repeated, differing


def write_letters(connection: sa.Connection, letters: Sequence[tuple[int | None, DeadLetter]]) -> None:
    """Write dead letters, each with the number of its document."""
    if letters:
        rows = [{"document": number, **_letter_row(letter)} for number, letter in letters]
        connection.execute(sa.insert(tables.dead_letter), rows)


def _letter_row(letter: DeadLetter) -> dict[str, object]:
    row = {name: getattr(letter, name) for name in ("subscription_id", "kind", "line", "column")}
    is_long = len(letter.message) > LONGEST_MESSAGE
    return row | {"message": f"{letter.message[: LONGEST_MESSAGE - 1]}…" if is_long else letter.message}


def quarantine(connection: sa.Connection, document: Document, letter: DeadLetter) -> int:
    """Write the dead letter of a document that is not stored, once however often it comes; returns its number."""
    table = tables.dead_letter
    payload = (
        document.payload.encode("utf-8", "surrogatepass") if isinstance(document.payload, str) else document.payload
    )
    row = {
        **_letter_row(letter),
        "document_id": None if refusal(document) else document.document_id,
        "stream": None if refusal(document) else document.stream or "",
    }
    if len(payload or b"") > _LARGE_BYTES:
        connection.info["has_large_parameters"] = True
    same = sa.select(table.c.number).where(*(table.c[name].is_not_distinct_from(value) for name, value in row.items()))
    # Each statement that binds the payload copies it, and SQLAlchemy's cache would keep a value that is part of one.
    if row["document_id"] is not None and connection.scalar(same.limit(1)):
        same = same.where(table.c.payload.is_not_distinct_from(sa.bindparam("payload")))
        if known := connection.scalar(same.limit(1), {"payload": payload}):
            return int(known)
    return int(connection.execute(sa.insert(table).returning(table.c.number), row | {"payload": payload}).scalar_one())
