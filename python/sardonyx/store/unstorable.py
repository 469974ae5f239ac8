"""Makes dead letters of the documents and results that a database cannot hold, so that the others are written."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

import sqlalchemy as sa

from sardonyx.model import DeadLetter, Document, Notification
from sardonyx.store.charsets import Charset, charset_of
from sardonyx.store.columns import concatenated
from sardonyx.store.db.database import Database
from sardonyx.store.db.failures import is_refused_value
from sardonyx.store.documents import Origin, quarantine, storable_time
from sardonyx.store.notifications import Row, with_details
from sardonyx.store.records import Published
from sardonyx.store.refusals import around_refusals, is_careful, refusal_letter

__all__ = ["publish_around_refusals", "storable_notifications", "storable_rows"]


def storable_rows(connection: sa.Connection, rows: list[Row]) -> tuple[list[Row], list[DeadLetter]]:
    """The notifications whose results the database's encoding can hold, and a dead letter for each of the others."""
    charset = charset_of(connection.dialect)
    if not charset.is_limited:
        return rows, []
    kept, letters = [], []
    for row in rows:
        if message := charset.refusal("the result", row[3]):
            letters.append(DeadLetter("encoding", message, row[1], row[2]))
        else:
            kept.append(with_details(row, charset.escaped(row[5])) if len(row) == 6 else row)
    return kept, letters


def storable_notifications(
    charset: Charset, notifications: Sequence[Notification]
) -> tuple[Sequence[Notification], list[DeadLetter]]:
    """The same division as that of `storable_rows`, for a report of what was written."""
    if not charset.is_limited:
        return notifications, []
    kept, letters = [], []
    for notification in notifications:
        if message := charset.refusal("the result", notification.result):
            letters.append(DeadLetter("encoding", message, notification.document_id, notification.subscription_id))
        else:
            kept.append(notification)
    return kept, letters


def publish_around_refusals(
    store: Database, documents: Sequence[Document], generation: int, publish: Callable[[slice], Sequence[Published]]
) -> Sequence[Published]:
    """Publish documents; if a refusal persists in careful mode, find its document by bisection and quarantine it.

    `publish` commits a slice of the documents in one transaction. The slices come in order, and without a refusal
    there is only one.
    """
    return around_refusals(partial(_publish_slices, store, documents, generation, publish))


def _publish_slices(
    store: Database, documents: Sequence[Document], generation: int, publish: Callable[[slice], Sequence[Published]]
) -> Sequence[Published]:
    outcomes: list[Sequence[Published]] = []
    pending = [(0, len(documents))]
    while pending:
        start, stop = pending.pop()
        try:
            outcomes.append(publish(slice(start, stop)))
        except sa.exc.DBAPIError as error:
            if start == stop or not (is_careful() and is_refused_value(error)):
                raise
            if (middle := (start + stop) // 2) > start:
                pending += [(middle, stop), (start, middle)]
            else:
                outcomes.append([_quarantined(store, documents[start], generation, error)])
    return outcomes[0] if len(outcomes) == 1 else concatenated(outcomes)


def _quarantined(store: Database, document: Document, generation: int, error: sa.exc.DBAPIError) -> Published:
    letter = replace(refusal_letter("the document", error), document_id=document.document_id)
    with store.writing() as connection:
        number = quarantine(connection, document, letter, Origin(timestamp=storable_time(document.timestamp)))
    return Published(document.document_id, document.stream, generation, refused=letter, dead_letter=number)
