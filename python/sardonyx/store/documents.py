"""Documents and what is said of them, written into a store."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

import sqlalchemy as sa
from sqlalchemy.dialects import postgresql, sqlite

from sardonyx.model import DeadLetter, Document, Notification, in_utc
from sardonyx.store import tables

__all__ = [
    "LONGEST_NAME",
    "Match",
    "as_bytes",
    "is_storable",
    "key",
    "let_wait",
    "match_here",
    "refusal",
    "runs",
    "stored",
    "write_documents",
    "write_news",
]

LONGEST_NAME = 1000
"""Bytes of ids and streams: what an index entry of PostgreSQL has room for."""

_ENCODING = re.compile(
    r"""\A(\ufeff?<\?xml\s[^>]*?)\s+encoding\s*=\s*(?!["']utf-8["'])("[^"]*"|'[^']*')""", re.IGNORECASE
)

# Making a statement takes longer than running it.
_INSERT_DOCUMENT = {
    name: insert(tables.document)
    .on_conflict_do_nothing(index_elements=["stream", "document_id"])
    .returning(tables.document.c.number, tables.document.c.document_id)
    for name, insert in (("sqlite", sqlite.insert), ("postgresql", postgresql.insert))
}
_INSERT_WITH_ENDPOINT = sa.insert(tables.notification)

# All notifications of a transaction in one statement: after each one, other threads may take the interpreter.
_INSERT_NOTIFICATIONS = {
    "sqlite": """
INSERT INTO notification (document, document_id, subscription_id, result, notification_id, endpoint)
SELECT
    json_extract(value, '$[0]'), json_extract(value, '$[1]'), json_extract(value, '$[2]'), json_extract(value, '$[3]'),
    json_extract(value, '$[4]'), (
        SELECT s.endpoint FROM subscription AS s INDEXED BY subscription_delivered
        WHERE s.subscription_id = json_extract(value, '$[2]') AND s.endpoint IS NOT NULL
    )
FROM json_each(?)
""",
    "postgresql": """
INSERT INTO notification (document, document_id, subscription_id, result, notification_id, endpoint)
SELECT (value ->> 0)::bigint, value ->> 1, value ->> 2, value ->> 3, value ->> 4, (
    SELECT s.endpoint FROM subscription AS s WHERE s.subscription_id = value ->> 2 AND s.endpoint IS NOT NULL
)
FROM json_array_elements(%s::json) WITH ORDINALITY AS given (value, place) ORDER BY place
""",
}

_TEXT_CHARACTERS = 50_000_000
"""So much is written in one statement: databases take a gigabyte at most, and JSON may need six bytes for each."""

_DECLARATION = 200
"""Characters in which an XML declaration ends."""


class Match(NamedTuple):
    """A `Notification` whose name follows from its ids, and is not made before somebody reads it."""

    document_id: str
    """The document."""
    subscription_id: str
    """The subscription."""
    result: str | None = None
    """What a transformation made."""
    notification_id: None = None
    """Not made."""
    documents: tuple[str, ...] = ()
    """None: it is not of a join."""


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
    """The dead letter of a document whose id, stream or timestamp a database cannot hold; None for all others."""
    for what, name in (("document_id", document.document_id), ("stream", document.stream or "")):
        if not is_storable(name):
            known = f"{what} {name[:50]!a}{'...' if len(name) > 50 else ''}"
            reason = f"has a NUL or surrogate character or more than {LONGEST_NAME} bytes"
            message = f"{known} {reason}, which the store cannot hold"
            return DeadLetter("invalid_field", message, document_id=document.document_id)
    try:
        _ = None if document.timestamp is None else in_utc(document.timestamp)
    except OverflowError:
        message = f"timestamp is {document.timestamp}; in UTC it must be in the years 1 to 9999"
        return DeadLetter("invalid_field", message, document_id=document.document_id)
    return None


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
    columns = (tables.document.c.stream, tables.document.c.document_id)
    keys = list(dict.fromkeys(map(key, documents)))
    found: set[tuple[str, str]] = set()
    for start in range(0, len(keys), 500):
        asked = sa.select(*columns).where(sa.tuple_(*columns).in_(keys[start : start + 500]))
        found.update((stream, name) for stream, name in connection.execute(asked))
    return found


def match_here(connection: sa.Connection) -> None:
    """Say that this process matches the documents that it writes in this transaction.

    Otherwise a PostgreSQL that matches by itself would do it again.
    """
    if connection.dialect.name == "postgresql":
        connection.exec_driver_sql(
            "SELECT set_config('sardonyx.is_publishing', 'yes', true), "
            "set_config('sardonyx.publishing_schema', current_schema(), true)"
        )


def write_documents(
    connection: sa.Connection, documents: Sequence[Document]
) -> tuple[Mapping[str, int], int, list[DeadLetter]]:
    """Write documents; the numbers of the new ones by id, how many were there already, and which of those differ."""
    if not documents:
        return {}, 0, []
    table = tables.document
    rows = [
        {
            "document_id": document.document_id,
            "stream": document.stream or "",
            "timestamp": document.timestamp,
            "payload": as_bytes(document.payload),
        }
        for document in documents
    ]
    written = connection.execute(_INSERT_DOCUMENT[connection.dialect.name], rows)
    numbers = {name: number for number, name in written}
    repeated, differing = 0, []
    for row in rows:
        if row["document_id"] not in numbers:
            same = (table.c.stream == row["stream"]) & (table.c.document_id == row["document_id"])
            if connection.scalar(sa.select(table.c.payload).where(same)) == row["payload"]:
                repeated += 1
            else:
                name = str(row["document_id"])
                message = f"the store has another document {name!r} in this stream; this one was not stored"
                differing.append(DeadLetter("document_differs", message, document_id=name))
    return numbers, repeated, differing


def as_bytes(payload: bytes | str | None) -> bytes:
    """A payload as it is stored.

    >>> as_bytes("<?xml version='1.0' encoding='iso-8859-1'?><a/>")
    b"<?xml version='1.0'?><a/>"
    """
    if isinstance(payload, str):
        # Text may say how it was encoded once; its bytes are UTF-8 now.
        start = _ENCODING.sub(r"\1", payload[:_DECLARATION])
        return (start + payload[_DECLARATION:]).encode("utf-8", "surrogatepass")
    return payload or b""


def write_news(
    connection: sa.Connection,
    notifications: Sequence[tuple[int | None, Notification | Match]],
    letters: Sequence[tuple[int | None, DeadLetter]],
    endpoints: Sequence[str | None] | None = None,
) -> None:
    """Write notifications and dead letters, each with the number of its document.

    `endpoints` has for each notification where it is delivered; by default that is where its subscription says now.
    """
    if notifications and endpoints is None:
        rows = [
            (number, news.document_id, news.subscription_id, news.result, news.notification_id)
            for number, news in notifications
        ]
        for part in _parts(rows):
            connection.exec_driver_sql(_INSERT_NOTIFICATIONS[connection.dialect.name], (json.dumps(part),))
    elif notifications:
        given = [
            {
                "notification_id": news.notification_id,
                "document": number,
                "document_id": news.document_id,
                "subscription_id": news.subscription_id,
                "result": news.result,
                "endpoint": endpoint,
            }
            for (number, news), endpoint in zip(notifications, endpoints or (), strict=True)
        ]
        connection.execute(_INSERT_WITH_ENDPOINT, given)
    if letters:
        faults = [
            {
                "document": number,
                "subscription_id": letter.subscription_id,
                "kind": letter.kind,
                "message": letter.message,
                "line": letter.line,
                "column": letter.column,
            }
            for number, letter in letters
        ]
        connection.execute(sa.insert(tables.dead_letter), faults)


def _parts(rows: Sequence[tuple[int | None, str, str, str | None, str | None]]) -> Iterator[Sequence[object]]:
    """Rows of notifications, as many together as one statement may have."""
    start = size = 0
    for end, (_, document_id, subscription_id, result, _) in enumerate(rows, 1):
        size += len(document_id) + len(subscription_id) + len(result or "")
        if size > _TEXT_CHARACTERS:
            yield rows[start:end]
            start, size = end, 0
    if start < len(rows):
        yield rows[start:]


def let_wait(connection: sa.Connection, numbers: Iterable[int], first_version: int, last_version: int) -> None:
    """Keep new documents for the subscriptions with a delay, if there are any.

    They were matched for the others with the subscriptions of some version between the two.
    """
    delays = [
        connection.scalar(sa.select(sa.func.min(table.c.delay_seconds)).where(table.c.delay_seconds.is_not(None)))
        for table in (tables.subscription, tables.former_subscription)
    ]
    known = [delay for delay in delays if delay is not None]
    versions = {"first_version": first_version, "last_version": last_version}
    if known:
        due_at = datetime.now(UTC) + timedelta(seconds=min(known))
        rows = [{"document": number, "due_at": due_at, **versions} for number in numbers]
        if rows:
            connection.execute(sa.insert(tables.waiting_document), rows)
