"""Appends to the log of notifications.

The rows of a large fan-out would block other publishers for seconds. Its recipients are therefore committed as batches,
which `flush` turns into rows soon after.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import TypeAlias

import sqlalchemy as sa

from sardonyx.model import Notification
from sardonyx.store import tables
from sardonyx.store.database import Database

MANY = 2000
"""Notifications in a batch; a document with more gets them in batches."""

Row: TypeAlias = tuple[int | None, str, str, str | None, str | None]
"""A notification to write, with the values of `_COLUMNS`."""

_COLUMNS = ("document", "document_id", "subscription_id", "result", "notification_id")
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

_batch, _notification = tables.notification_batch.c, tables.notification.c


def append(connection: sa.Connection, rows: Sequence[Row], endpoints: Sequence[str | None] = ()) -> None:
    """Write notifications, each for its entry of `endpoints`, or else for its subscription's current endpoint."""
    if endpoints:
        given = [dict(zip(_COLUMNS, row, strict=True), endpoint=to) for row, to in zip(rows, endpoints, strict=True)]
        connection.execute(sa.insert(tables.notification), given)
        return
    for part in _parts(rows):
        connection.exec_driver_sql(_INSERT_NOTIFICATIONS[connection.dialect.name], (json.dumps(part),))


def _parts(rows: Sequence[Row]) -> Iterator[Sequence[object]]:
    """Rows of notifications, as many together as one statement may have."""
    start = size = 0
    for end, (_, document_id, subscription_id, result, _) in enumerate(rows, 1):
        size += len(document_id) + len(subscription_id) + len(result or "")
        if size > _TEXT_CHARACTERS:
            yield rows[start:end]
            start, size = end, 0
    if start < len(rows):
        yield rows[start:]


def enqueue(connection: sa.Connection, document: int, subscription_ids: Sequence[str]) -> None:
    """Store who is notified of a document."""
    rows = [
        {"document": document, "subscription_ids": json.dumps(subscription_ids[start : start + MANY])}
        for start in range(0, len(subscription_ids), MANY)
    ]
    if rows:
        connection.execute(sa.insert(tables.notification_batch), rows)


def flush(connection: sa.Connection, limit: int | None = None) -> None:
    """Turn the oldest batches into rows: all, or until `limit` rows are written."""
    queue = sa.select(_batch.number, _batch.document, tables.document.c.document_id).join(tables.document)
    written = 0
    for number, document, name in connection.execute(queue.order_by(_batch.number).limit(limit)).all():
        take = sa.delete(tables.notification_batch).where(_batch.number == number).returning(_batch.subscription_ids)
        # If another process has taken it, this waits for its commit, and so keeps the order.
        ids = json.loads(connection.scalar(take) or "[]")
        append(connection, [(document, name, each, None, None) for each in ids])
        written += len(ids)
        if limit is not None and written >= limit:
            return


def flush_next(database: Database) -> bool:
    """Write about `MANY` queued notifications in one transaction; False if there are none."""
    with database.reading() as connection:
        if connection.scalar(sa.select(_batch.number).limit(1)) is None:
            return False
    with database.writing() as connection:
        flush(connection, MANY)
    return True


def recipients(connection: sa.Connection, document: int) -> list[str]:
    """The subscriptions that are notified of a stored document, in rows or batches."""
    rows = sa.select(_notification.subscription_id).where(_notification.document == document)
    queued = sa.select(_batch.subscription_ids).where(_batch.document == document).order_by(_batch.number)
    # Batches first: PostgreSQL may flush one between the two statements.
    later = [name for names in connection.scalars(queued) for name in json.loads(names)]
    written = list(connection.scalars(rows.order_by(_notification.number)))
    known = set(written)
    return written + [name for name in later if name not in known]


def as_notification(document_id: str, subscription_id: str, result: str | None, name: str | None) -> Notification:
    """A row of `notification` as an object."""
    made = Notification.of(document_id, subscription_id, result)
    return made if name is None else replace(made, notification_id=name)
