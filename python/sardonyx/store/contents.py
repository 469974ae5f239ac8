"""What a notification carries that is not in its row: its id, stream, payload, and a shared result."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import sqlalchemy as sa
from sqlalchemy.dialects import postgresql, sqlite

from sardonyx.model import Document, Notification
from sardonyx.notification_ids import NotificationIds, notification_id
from sardonyx.store import tables
from sardonyx.store.db.database import has_extras
from sardonyx.store.documents import as_bytes
from sardonyx.store.notifications import Row
from sardonyx.store.records import StoredNotification
from sardonyx.store.scope import prefix_in

_KEYS = 10_000
"""Parameters of one statement."""

_document, _shared, _derived = tables.document.c, tables.shared_result.c, tables.derived_document.c
_AMONG: Any = sa.bindparam("keys", expanding=True)
_SHORT = sa.case((sa.func.length(_document.payload) <= sa.bindparam("longest"), _document.payload))
_DOCUMENTS = sa.select(_document.number, _document.stream, _SHORT).where(_document.number.in_(_AMONG))
_DERIVED = sa.select(_derived.document_id, _derived.stream, _derived.payload).where(_derived.document_id.in_(_AMONG))
_SHARED = sa.select(_shared.document, _shared.notifications, _shared.result).where(_shared.document.in_(_AMONG))

_Documents = dict[int | str, tuple[str | None, bytes | None]]


def share_results(connection: sa.Connection, rows: list[Row], copies_bytes: int | None) -> list[Row]:
    """Store equal results of one document once if their copies would exceed a size; returns the rows without those."""
    if copies_bytes is None or sum(len(row[3] or "") for row in rows) * 4 <= copies_bytes:  # UTF-8 takes up to 4 bytes
        return rows
    groups: dict[tuple[int | None, str | None], list[tuple[str, str | None]]] = {}
    for number, _, subscription_id, result, name in rows:
        if number is not None and result:
            groups.setdefault((number, result), []).append((subscription_id, name))
    groups = {key: members for key, members in groups.items() if len(members) > 1}
    if sum(len(str(result).encode()) * (len(members) - 1) for (_, result), members in groups.items()) <= copies_bytes:
        return rows
    for (number, result), members in groups.items():
        names = json.dumps(members)
        shared = {"document": number, "digest": hashlib.sha256(names.encode()).hexdigest(), "notifications": names}
        connection.execute(sa.insert(tables.shared_result), {**shared, "result": result})
    return [(*row[:3], None, row[4]) if (row[0], row[3]) in groups else row for row in rows]


def write_derived(connection: sa.Connection, documents: Sequence[Document], origins: Mapping[str, int]) -> None:
    """Keep documents that joins published; `origins` has, by their id, the number of the one that led to each."""
    if documents and has_extras(connection):
        insert = sqlite.insert if connection.dialect.name == "sqlite" else postgresql.insert
        values = (
            (each.document_id, origins[each.document_id], each.stream, as_bytes(each.payload)) for each in documents
        )
        rows = [dict(zip(_derived.keys(), row, strict=True)) for row in values]
        connection.execute(insert(tables.derived_document).on_conflict_do_nothing(), rows)


def as_records(
    connection: sa.Connection, ids: NotificationIds, rows: Sequence[Any], payload_bytes: int = -1
) -> list[StoredNotification]:
    """Rows of `notification` as the service gives them out.

    Payloads of up to `payload_bytes` are included, and those of derived documents, which cannot be fetched.
    """
    documents = _documents(connection, rows, payload_bytes)
    if ids.rule is not None:
        ids.observe((row.document_id, documents[row.document][0]) for row in rows if row.document in documents)
    records = []
    for row, result in zip(rows, _results(connection, rows), strict=True):
        number, name, subscription_id = row.document, row.document_id, row.subscription_id
        stream, payload = documents.get(number or name, (None, None))
        if number is None and not _may_be_derived(row, stream):
            stream = payload = None
        about = (row.number, ids.issued(row, stream), number, name, stream, subscription_id)
        records.append(StoredNotification(*about, row.endpoint, result, row.notified_at, payload))
    return records


def _may_be_derived(row: Any, stream: str | None) -> bool:
    """Whether a row without a stored document can be about the derived one that has its document's id.

    A join's row may name an earlier document instead, whose id a publisher chose.
    """
    prefix = prefix_in(row.subscription_id)
    if stream is None or prefix == prefix_in(stream):
        return True
    plain = notification_id(row.document_id, row.subscription_id)
    return not prefix_in(stream) and row.notification_id in (None, plain, notification_id(stream, plain))


def as_notifications(connection: sa.Connection, ids: NotificationIds, rows: Sequence[Any]) -> list[Notification]:
    """Rows of `notification` as `Store` gives them out. Unless a rule is chosen, it needs no access to documents."""
    may_read = sa.select(sa.func.has_table_privilege("document", "SELECT"))
    has_streams = rows and (ids.rule or connection.dialect.name == "sqlite" or connection.scalar(may_read))
    documents = _documents(connection, rows, -1) if has_streams else {}
    found = []
    for row, result in zip(rows, _results(connection, rows), strict=True):
        stream, _ = documents.get(row.document or row.document_id, (None, None))
        own = ids.of_stored(row.notification_id, row.document_id, row.subscription_id, stream)
        if row.document is not None and row.notification_id is None:  # else whoever made the id has observed it
            ids.observe([(row.document_id, stream)])
        found.append(Notification(row.document_id, row.subscription_id, own, result))
    return found


def _documents(connection: sa.Connection, rows: Sequence[Any], payload_bytes: int) -> _Documents:
    """Stream and payload, once for each document: by its number, or the id of a derived one."""
    found = list(_select(connection, _DOCUMENTS, {row.document for row in rows}, longest=payload_bytes))
    if has_extras(connection):
        found += _select(connection, _DERIVED, {row.document_id for row in rows if row.document is None})
    return {key: (stream or None, payload) for key, stream, payload in found}


def _results(connection: sa.Connection, rows: Sequence[Any]) -> list[str | None]:
    found = _select(connection, _SHARED, {row.document for row in rows}) if has_extras(connection) else ()
    shared = {(number, *member): result for number, members, result in found for member in json.loads(members)}
    if not shared:
        return [row.result for row in rows]
    return [shared.get((row.document, row.subscription_id, row.notification_id), row.result) for row in rows]


def _select(connection: sa.Connection, query: sa.Executable, keys: set[Any], **parameters: int) -> Iterator[Any]:
    ordered = sorted(keys - {None})
    for start in range(0, len(ordered), _KEYS):
        yield from connection.execute(query, {"keys": ordered[start : start + _KEYS], **parameters})
