"""Reads notifications within a number of bytes: first their sizes, and then the results and payloads that fit."""

from __future__ import annotations

import json
from collections import namedtuple
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from itertools import groupby
from typing import Any

import sqlalchemy as sa

from sardonyx.notification_ids import NotificationIds, notification_id
from sardonyx.store import tables
from sardonyx.store.column_types import MOMENT, is_substitute
from sardonyx.store.contents import select_among
from sardonyx.store.db.database import may_read_extras
from sardonyx.store.details import Details
from sardonyx.store.joins.included_samples import number_in
from sardonyx.store.reading.chosen_results import StreamTest, chosen_among, without_document
from sardonyx.store.records import StoredNotification
from sardonyx.store.scope import prefix_in
from sardonyx.store.sizes import bytes_of

__all__ = ["NOTIFICATIONS", "Page", "read_page"]

_ROW_BYTES = 100
"""What a notification counts besides its ids, result and payload."""
_INLINE_BYTES = 4096
"""A shorter result or payload comes with its size, which saves a statement."""

_notification, _document = tables.notification.c, tables.document.c
_shared, _derived = tables.shared_result.c, tables.derived_document.c
_sample = tables.sample.c
_KEYS: Any = sa.bindparam("keys", expanding=True)
_PAYLOAD = sa.cast(_document.payload, sa.LargeBinary)
"""SQLite keeps a payload as text if a program inserts it so."""
_NO_TIME = "is no time in the years 1 to 9999"


def _sized(column: sa.ColumnElement[Any], size: sa.ColumnElement[int]) -> tuple[Any, Any]:
    return size.label("size"), sa.case((size <= _INLINE_BYTES, column)).label("inline")


NOTIFICATIONS = sa.select(
    *(each for each in _notification if each.name != "result"),
    _notification.result.is_not(None).label("has_result"),
    *_sized(_notification.result, bytes_of(_notification.result)),
)
"""The query for `read_page`, to which callers add conditions, an order and a limit."""
_Row = namedtuple("_Row", NOTIFICATIONS.selected_columns.keys())  # type: ignore[misc]  # noqa: PYI024
"""Its attributes cost a fraction of those of SQLAlchemy's rows."""

_DOCUMENTS = sa.select(
    _document.number,
    _document.stream,
    sa.type_coerce(_document.timestamp, MOMENT),
    *_sized(_PAYLOAD, sa.func.length(_document.payload)),
).where(_document.number.in_(_KEYS))
_SAMPLES = sa.select(_sample.number, _sample.stream, *_sized(_sample.payload, sa.func.length(_sample.payload))).where(
    _sample.number.in_(_KEYS)
)
_DERIVED = sa.select(
    _derived.document_id, _derived.stream, *_sized(_derived.payload, sa.func.length(_derived.payload))
).where(_derived.document_id.in_(_KEYS))
_WITH_SHARED = sa.select(_shared.document).where(_shared.document.in_(_KEYS)).distinct()
_LOAD = {
    "result": sa.select(_notification.number, _notification.result).where(_notification.number.in_(_KEYS)),
    "shared": sa.select(_shared.document, _shared.digest, _shared.result).where(
        sa.tuple_(_shared.document, _shared.digest).in_(_KEYS)
    ),
    "document": sa.select(_document.number, _PAYLOAD).where(_document.number.in_(_KEYS)),
    "sample": sa.select(_sample.number, _sample.payload).where(_sample.number.in_(_KEYS)),
    "derived": sa.select(_derived.document_id, _derived.payload).where(_derived.document_id.in_(_KEYS)),
}


@dataclass(slots=True)
class Page:
    """Notifications in the order of a query, without a gap."""

    notifications: list[StoredNotification] = field(default_factory=list)
    sizes: list[int] = field(default_factory=list)
    """The bytes of each notification with its result and payload."""
    next_bytes: int = 0
    """If the page ends at its budget: the size of the notification that did not fit. Otherwise 0."""
    deleted_up_to: int = 0
    """Set by readers of the log: the highest number with the page's filter that retention had deleted by then."""
    timestamps: dict[int, datetime] = field(default_factory=dict)
    """By notification number, the time of each document whose payload is included."""
    faults: dict[int, str] = field(default_factory=dict)
    """By number, what the notifications lack whose times could not be read."""
    chosen: set[int] = field(default_factory=set)
    """The numbers of the notifications whose query has chosen all that a recipient may see."""

    def results_only(self, has_stated_ids: StreamTest) -> list[StoredNotification]:
        """The notifications, without the documents of the `chosen` ones."""
        return [
            without_document(each, has_stated_ids) if each.number in self.chosen else each
            for each in self.notifications
        ]


@dataclass(slots=True)
class _Content:
    """A result or payload, which may not be loaded yet. `kind` and `key` say where it is."""

    kind: str
    key: Any
    size: int
    value: Any = None
    timestamp: datetime | None = None


def read_page(
    connection: sa.Connection,
    ids: NotificationIds,
    query: sa.Executable,
    most_bytes: int | None = None,
    *,
    payload_bytes: int = -1,
    longest: int | None = None,
) -> Page:
    """The first notifications of a query on `NOTIFICATIONS` that fit into `most_bytes`, which may be none.

    Payloads of up to `payload_bytes` are included, and those of derived documents, which cannot be fetched. A
    notification of more than `longest` bytes comes without its result and payload. With `longest`, `most_bytes` bounds
    what is loaded: a result or payload that several notifications share counts once.
    """
    rows = _rows(connection, query, most_bytes, longest)
    details = {row.number: Details.of(row.details) for row in rows if row.details}
    documents = _documents(connection, rows, {each.document for each in details.values()}, payload_bytes)
    page, used, seen = Page(), 0, set[int]()
    chosen: list[tuple[Any, str | None, _Content | None, _Content | None]] = []
    for row, result in zip(rows, _results(connection, rows), strict=True):
        stream, payload = documents.get(row.document or row.document_id, (None, None))
        if (said := details.get(row.number)) is not None and (said.document or said.stream not in (None, stream)):
            stream, payload = documents.get(said.document or 0, (said.stream, None))
        elif row.document is None and not _may_be_derived(row, stream):
            stream = payload = None
        own = _row_bytes(row)
        size = own + (result.size if result else 0) + (payload.size if payload else 0)
        is_loaded = longest is None or size <= longest
        if longest is None:
            used += size
        else:
            new = {id(each): each.size for each in (result, payload) if each and is_loaded and id(each) not in seen}
            used += own + sum(new.values())
            seen.update(new)
        if most_bytes is not None and used > most_bytes:
            page.next_bytes = size
            break
        page.sizes.append(size)
        chosen.append((row, stream, result, payload) if is_loaded else (row, stream, None, None))
    _load(connection, [each for _, _, *contents in chosen for each in contents if each and each.value is None])
    for row, stream, result, payload in chosen:
        said = details.get(row.number)
        number = said.document if said is not None and said.document in documents else row.document
        issued_id = ids.issued(row, stream)
        if said is not None and said.is_reordered and not said.is_uncertain:
            said = None  # the details only name the document
        about = (row.number, issued_id, number, row.document_id, stream, row.subscription_id)
        text, data = result.value if result else None, payload.value if payload else None
        page.notifications.append(StoredNotification(*about, row.endpoint, text, row.notified_at, data, said))
        if is_substitute(row.notified_at):
            page.faults[row.number] = f"is dated {row.notified_at:%Y-%m-%d}, because its notified_at {_NO_TIME}"
        if payload and is_substitute(payload.timestamp):
            page.faults[row.number] = f"is delivered without the timestamp of its document, which {_NO_TIME}"
        elif payload and payload.timestamp:
            page.timestamps[row.number] = payload.timestamp
    page.chosen = chosen_among(connection, page.notifications)
    return page


def _row_bytes(row: Any) -> int:
    return _ROW_BYTES + len(row.document_id) + len(row.subscription_id) + 2 * len(row.details or "")


def _rows(connection: sa.Connection, query: sa.Executable, most_bytes: int | None, longest: int | None) -> list[Any]:
    """The rows up to the first that is sure not to fit: SQLite may have to read each result to know its size."""
    rows, used = [], 0
    row: Any
    with connection.execute(query) as found:
        for row in map(_Row._make, found):
            rows.append(row)
            # With `longest`, a payload may yet turn out to exclude the result.
            used += _row_bytes(row) + (row.size if longest is None else 0)
            if most_bytes is not None and used > most_bytes:
                break
    return rows


def _documents(
    connection: sa.Connection, rows: Sequence[Any], others: set[int | None], payload_bytes: int
) -> dict[int | str, tuple[str | None, _Content | None]]:
    """Stream and payload, once for each document of the rows and `others`: by number, or the id of a derived one."""
    numbers = others.union(row.document for row in rows)
    found: dict[int | str, tuple[str | None, _Content | None]] = {
        number: (stream or None, _Content("document", number, size, inline, at) if size <= payload_bytes else None)
        for number, stream, at, size, inline in select_among(connection, _DOCUMENTS, numbers)
    }
    uploaded = others.intersection(number_in(row.document_id) for row in rows if row.details)
    for number, stream, size, inline in select_among(connection, _SAMPLES, uploaded):
        found[number] = (stream, _Content("sample", number, size, inline) if size <= payload_bytes else None)
    if may_read_extras(connection):
        names = {row.document_id for row in rows if row.document is None}
        for name, stream, size, inline in select_among(connection, _DERIVED, names):
            found[name] = (stream or None, _Content("derived", name, size, inline))
    return found


def _results(connection: sa.Connection, rows: Sequence[Any]) -> Iterator[_Content | None]:
    """The result of each row. Shared results are looked up for one document at a time, as far as the caller goes."""
    candidates = {row.document for row in rows if not row.has_result} if may_read_extras(connection) else set()
    with_shared = {number for (number,) in select_among(connection, _WITH_SHARED, candidates)}
    by_document: dict[int, dict[tuple[str, str | None], _Content]] = {}
    for number, group in groupby(rows, lambda row: row.document):
        if number in with_shared and number not in by_document:
            by_document[number] = _shared_results(connection, number, [row for row in rows if row.document == number])
        shared = by_document.get(number, {})
        for row in group:
            if row.has_result:
                yield _Content("result", row.number, row.size, row.inline)
            else:
                yield shared.get((row.subscription_id, row.notification_id))


def _shared_results(
    connection: sa.Connection, number: int, rows: Sequence[Any]
) -> dict[tuple[str, str | None], _Content]:
    """The shared results of some rows of one document, by subscription and notification id."""
    wanted = {(row.subscription_id, row.notification_id) for row in rows}
    # The digest of a result that only one tenant has begins with its prefix; other tenants need not read that row.
    prefixes = {prefix_in(name) for name, _ in wanted} | {""}
    digests = connection.scalars(sa.select(_shared.digest).where(_shared.document == number))
    asked = sa.select(_shared.digest, _shared.notifications, bytes_of(_shared.result))
    asked = asked.where(_shared.document == number, _shared.digest.in_(_KEYS))
    found = {}
    for digest, members, size in select_among(connection, asked, {d for d in digests if prefix_in(d) in prefixes}):
        content = _Content("shared", (number, digest), size)
        found.update(dict.fromkeys(wanted.intersection(map(tuple, json.loads(members))), content))
    return found


def _load(connection: sa.Connection, contents: Sequence[_Content]) -> None:
    for kind, query in _LOAD.items():
        wanted = {each.key: each for each in contents if each.kind == kind}
        for *key, value in select_among(connection, query, set(wanted)):
            wanted[tuple(key) if len(key) > 1 else key[0]].value = value


def _may_be_derived(row: Any, stream: str | None) -> bool:
    """Whether a row without a stored document can be about the derived one that has its document's id.

    A join's row may name an earlier document instead, whose id a publisher chose.
    """
    prefix = prefix_in(row.subscription_id)
    if stream is None or prefix == prefix_in(stream):
        return True
    plain = notification_id(row.document_id, row.subscription_id)
    return not prefix_in(stream) and row.notification_id in (None, plain, notification_id(stream, plain))
