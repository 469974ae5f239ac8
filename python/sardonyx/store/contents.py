"""What a notification carries that is not in its row: its id, stream, payload, and a shared result."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any, Protocol

import sqlalchemy as sa
from sqlalchemy.dialects import postgresql, sqlite

from sardonyx.model import DeadLetter, Document, Notification, join_fields
from sardonyx.notification_ids import NotificationIds, notification_id
from sardonyx.store import tables
from sardonyx.store.db.database import may_read_extras
from sardonyx.store.details import Details
from sardonyx.store.documents import as_bytes
from sardonyx.store.fan_outs import FanOutColumns
from sardonyx.store.notifications import Row, without_result
from sardonyx.store.sizes import size_of

Copies = dict[tuple[int | None, str | None], list[tuple[str, str | None]]]
"""By a document's number and a result: the subscription id and notification id of each row that has this result."""

_KEYS = 10_000
"""Parameters of one statement."""

_document, _shared, _derived = tables.document.c, tables.shared_result.c, tables.derived_document.c
_AMONG: Any = sa.bindparam("keys", expanding=True)
_DOCUMENTS = sa.select(_document.number, _document.stream).where(_document.number.in_(_AMONG))
_WITHOUT_STREAM_UP_TO = sa.select(tables.store.c.without_stream_up_to)
_DERIVED = sa.select(_derived.document_id, _derived.stream).where(_derived.document_id.in_(_AMONG))
_SHARED = sa.select(_shared.document, _shared.notifications, _shared.result).where(_shared.document.in_(_AMONG))


class Allowance(Protocol):
    """Decides what of a transaction's notifications and dead letters is written; the service has one for tenants."""

    def admit(
        self, connection: sa.Connection, stream: str | None, rows: list[Row]
    ) -> tuple[list[Row], list[DeadLetter]]:
        """Those of a document's rows that are to be written, as by `share_results`, and letters for the others."""

    def admit_all(self, connection: sa.Connection, stream: str | None, fan_outs: FanOutColumns) -> bool:
        """Whether all of some notifications are to be written. If not, nothing is counted, and `admit` must decide."""

    def admit_letters(self, connection: sa.Connection, letters: Sequence[DeadLetter]) -> list[DeadLetter]:
        """Those of the dead letters of matching that are to be written."""

    def charge(self, connection: sa.Connection, subscription_id: str, size: int) -> bool:
        """Count other bytes that are stored for a subscription; False if there is no room."""

    def committed(self) -> None:
        """Make the charges final, if further transactions will use this allowance."""


def share_results(connection: sa.Connection, rows: list[Row], copies_bytes: int | None) -> list[Row]:
    """Store equal results of one document once if their copies would exceed a size; returns the rows without those."""
    if not (copies := copies_of(rows, copies_bytes)):
        return rows
    store_once(connection, copies)
    return [without_result(row) if (row[0], row[3]) in copies else row for row in rows]


def copies_of(rows: Collection[Row], copies_bytes: int | None) -> Copies:
    """The results that several rows have, if their copies together would exceed a size; otherwise nothing."""
    if copies_bytes is None or len(rows) < 2:
        return {}
    if sum(len(row[3] or "") for row in rows) * 4 <= copies_bytes:  # UTF-8 takes up to 4 bytes
        return {}
    groups: Copies = {}
    for row in rows:
        if row[0] is not None and row[3]:
            groups.setdefault((row[0], row[3]), []).append((row[2], row[4]))
    groups = {key: members for key, members in groups.items() if len(members) > 1}
    size = sum(size_of(result) * (len(members) - 1) for (_, result), members in groups.items())
    return groups if size > copies_bytes else {}


def store_once(connection: sa.Connection, copies: Copies, prefix: str = "") -> None:
    """Write shared results; `prefix` is that of the tenant who has them all."""
    for (number, result), members in copies.items():
        names = json.dumps(members)
        digest = prefix + hashlib.sha256(names.encode()).hexdigest()
        row = {"document": number, "digest": digest, "notifications": names, "result": result}
        connection.execute(sa.insert(tables.shared_result), row)


def write_derived(connection: sa.Connection, documents: Sequence[Document], origins: Mapping[str, int | None]) -> None:
    """Keep documents that joins published; `origins` has, by their id, the number of the one that led to each.

    It has None for those that were published because time passed.
    """
    if documents and may_read_extras(connection):
        insert = sqlite.insert if connection.dialect.name == "sqlite" else postgresql.insert
        now = datetime.now(UTC)
        values = (
            (name, origins[name], each.stream, as_bytes(each.payload), None if origins[name] else now)
            for each in documents
            for name in [each.document_id]
        )
        rows = [dict(zip(_derived.keys(), row, strict=True)) for row in values]
        connection.execute(insert(tables.derived_document).on_conflict_do_nothing(), rows)


def as_notifications(connection: sa.Connection, ids: NotificationIds, rows: Sequence[Any]) -> list[Notification]:
    """Rows of `notification` as `Store` gives them out. Unless a rule is chosen, a stored id stays as it is."""
    are_computed = any(ids.is_chosen or row.notification_id is None for row in rows)
    streams = _streams(connection, rows) if are_computed else {}
    plain_up_to = connection.scalar(_WITHOUT_STREAM_UP_TO) if are_computed and not ids.is_chosen else None
    found = []
    for row, result in zip(rows, _results(connection, rows), strict=True):
        details = Details.of(text) if (text := getattr(row, "details", None)) else None
        stream = details.stream if details and details.is_reordered else streams.get(row.document or row.document_id)
        own = row.notification_id
        if own is None and plain_up_to and row.number <= plain_up_to:
            own = notification_id(row.document_id, row.subscription_id)
        elif own is None or ids.is_chosen:
            own = ids.of_stored(own, row.document_id, row.subscription_id, stream)
        notification = Notification(row.document_id, row.subscription_id, own, result)
        if details is not None:
            notification = replace(notification, **join_fields(details))
        found.append(notification)
    return found


def _streams(connection: sa.Connection, rows: Sequence[Any]) -> dict[int | str, str | None]:
    """The stream of each document: by its number, or the id of a derived one."""
    found = list(select_among(connection, _DOCUMENTS, {row.document for row in rows}))
    if may_read_extras(connection):
        found += select_among(connection, _DERIVED, {row.document_id for row in rows if row.document is None})
    return {key: stream or None for key, stream in found}


def _results(connection: sa.Connection, rows: Sequence[Any]) -> list[str | None]:
    found = select_among(connection, _SHARED, {row.document for row in rows}) if may_read_extras(connection) else ()
    shared = {(number, *member): result for number, members, result in found for member in json.loads(members)}
    if not shared:
        return [row.result for row in rows]
    return [shared.get((row.document, row.subscription_id, row.notification_id), row.result) for row in rows]


def select_among(connection: sa.Connection, query: sa.Executable, keys: set[Any]) -> Iterator[Any]:
    """The rows of a query with the expanding parameter `keys`, for any number of keys; None is left out."""
    ordered = sorted(keys - {None})
    for start in range(0, len(ordered), _KEYS):
        yield from connection.execute(query, {"keys": ordered[start : start + _KEYS]})
