"""Writes documents and their dead letters."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from functools import lru_cache
from itertools import pairwise
from typing import NamedTuple, Self

import pyarrow as pa
import pyarrow.compute as pc
import sqlalchemy as sa

from sardonyx import errors
from sardonyx._core import concatenated, json_texts
from sardonyx.inputs.batch import DocumentBatch, DocumentList, as_batch
from sardonyx.inputs.columns import FEW_DOCUMENTS, DocumentColumns
from sardonyx.inputs.encoding import as_bytes as as_bytes
from sardonyx.inputs.given_times import TimeForm, form_of
from sardonyx.inputs.items import joined_bytes, json_array
from sardonyx.inputs.messages import LONGEST_NAME as LONGEST_NAME
from sardonyx.inputs.trimmed import forms
from sardonyx.model import DeadLetter, Document, Stamp, in_utc
from sardonyx.notification_ids import place_of
from sardonyx.store import tables
from sardonyx.store.charsets import Charset
from sardonyx.store.db import engines
from sardonyx.store.db.namespace import Lock
from sardonyx.wording import cut

UNREADABLE = {
    kind
    for cls in (
        errors.NotWellFormedError,
        errors.EncodingError,
        errors.LimitError,
        errors.DoctypeForbiddenError,
        errors.UnreadEntityError,
        errors.MissingPayloadError,
    )
    for kind in cls.kinds
}
"""Documents that nothing can be said about; joins refuse others, which filters have received."""
LONGEST_MESSAGE = 2000
"""Characters of a dead letter's message, which may quote a document; a longer one ends with an ellipsis."""

_LARGE_BYTES = 8 * 1024 * 1024

# Making a statement takes longer than running it.
_STORED = sa.select(tables.document.c.document_id).where(
    tables.document.c.stream == sa.bindparam("stream"),
    tables.document.c.document_id.in_(sa.bindparam("ids", expanding=True)),
)
_SAME = sa.select(tables.document.c.number).where(
    tables.document.c.stream == sa.bindparam("stream"),
    tables.document.c.document_id == sa.bindparam("id"),
    tables.document.c.payload == sa.bindparam("payload"),
)
# If PostgreSQL sees that its statistics lack the stream, it takes any index that begins with the stream, and compares
# each row with each id. So the stream is hidden in a subquery, and each id is sought by itself.
EACH_ID = """
SELECT found.* FROM (SELECT %s::text OFFSET 0) AS given (own), json_array_elements_text(%s::json) AS name,
    LATERAL (SELECT {columns} FROM {table} WHERE stream = own AND document_id = name OFFSET 0) AS found
"""
_SIZES = {
    "sqlite": "SELECT document_id, number, length(payload) FROM document "
    "WHERE stream = ? AND document_id IN (SELECT value FROM json_each(?))",
    "postgresql": EACH_ID.format(columns="document_id, number, length(payload)", table="document"),
}
_PAYLOADS = sa.select(tables.document.c.number, tables.document.c.payload).where(
    tables.document.c.number.in_(sa.bindparam("numbers", expanding=True))
)
_COMPARED_ROWS, _COMPARED_BYTES = 250, 64 * 1024
"""So many stored payloads of at most this size are read at a time."""
_INSERT = (
    "INSERT INTO document (document_id, stream, timestamp, received_at, payload, is_stamped, time_form, place) {} "
    "ON CONFLICT (stream, document_id) DO NOTHING RETURNING document_id, number"
)
_ROW = {"sqlite": "(?, ?, ?, ?, ?, ?, ?, ?)", "postgresql": "(%s, %s, %s, %s, %s, %s, %s, %s)"}
_COLUMN_COUNT = 8
_INSERT_ROWS = 1000
_INSERT_ARRAYS = _INSERT.format(
    "SELECT * FROM unnest("
    "%b::text[], %b::text[], %s::timestamptz[], %s::timestamptz[], %b::bytea[], %s::bool[], %s::int[], %s::bigint[])"
)
_INSERT_SLICES = _INSERT.format("""
SELECT json_extract(value, '$[0]'), ?, json_extract(value, '$[1]'), ?,
    substr(?, json_extract(value, '$[2]'), json_extract(value, '$[3]')),
    json_extract(value, '$[4]'), json_extract(value, '$[5]'), NULL
FROM json_each(?) WHERE true
""")
"""SQLite has no arrays, so it gets all payloads as one blob, and the other columns as JSON."""
_ARRAYS_FROM = 50 // _COLUMN_COUNT
"""psycopg parses a statement with more than 50 parameters anew each time, which takes as long as matching."""


def is_storable(name: str) -> bool:
    r"""Whether a database can hold an id or the name of a stream.

    >>> [is_storable(name) for name in ("m1", "a\0b", "\ud800", "x" * 1001)]
    [True, False, False, False]
    """
    try:
        return "\0" not in name and len(name.encode()) <= LONGEST_NAME
    except UnicodeEncodeError:
        return False


def refusal(document: Document, charset: Charset | None = None) -> DeadLetter | None:
    """The dead letter of a document whose id, stream or times a database cannot hold; None for all others."""
    for what, name in (("document_id", document.document_id), ("stream", document.stream or "")):
        if not is_storable(name):
            known = f"{what} {name[:50]!a}{'...' if len(name) > 50 else ''}"
            reason = f"has a NUL or surrogate character or more than {LONGEST_NAME} bytes"
            message = f"{known} {reason}, which the store cannot hold"
            return DeadLetter("invalid_field", message, document_id=document.document_id)
        if charset is not None and (lacking := charset.refusal(what, name)):
            return DeadLetter("encoding", lacking, document_id=document.document_id)
    for what, moment in (("timestamp", document.timestamp), ("arrival", document.arrival)):
        try:
            _ = None if moment is None or moment.tzinfo is UTC else in_utc(moment)
        except OverflowError:
            message = f"{what} is {moment}; in UTC it must be in the years 1 to 9999"
            return DeadLetter("invalid_field", message, document_id=document.document_id)
    return None


def maybe_refused(documents: DocumentBatch, document_bytes: int | None) -> Sequence[Document]:
    """Some documents, or at least those among them that have a `refusal` or more than so many bytes."""
    suspects = documents.maybe_invalid(LONGEST_NAME, document_bytes)
    if len(suspects) < len(documents) and not all(is_storable(stream or "") for stream in documents.streams()):
        return documents
    return suspects


def arrived(documents: Sequence[Document], now: datetime | None = None) -> DocumentBatch:
    """The documents, each with the arrival that it is matched and stored with: its own, or else now."""
    return as_batch(documents).with_arrival(now or datetime.now(UTC))


def runs(documents: Sequence[Document]) -> Iterator[DocumentBatch]:
    """The documents in parts, in none of which an id comes twice: notifications name their document by its id."""
    documents = as_batch(documents)
    if documents and documents.has_distinct_ids():
        yield documents
        return
    starts, seen = [0], set[str]()
    for position, name in enumerate(documents.document_ids()):
        if name in seen:
            starts.append(position)
            seen.clear()
        seen.add(name)
    for start, end in pairwise([*starts, len(documents)] if documents else ()):
        yield documents[start:end] if end - start >= FEW_DOCUMENTS else DocumentList(documents[start:end])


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
    connection: sa.Connection, documents: DocumentBatch
) -> tuple[dict[str, int], dict[str, int], list[DeadLetter]]:
    """Write `arrived` documents; returns by id the numbers of new ones and duplicates, and letters for conflicts."""
    if not documents:
        return {}, {}, []
    if isinstance(documents, DocumentColumns):
        numbers = _write_columns(connection, documents)
    else:
        numbers = _write_objects(connection, documents)
    if len(numbers) == len(documents):
        return numbers, {}, []
    taken = DocumentList(documents.without(numbers))
    repeated = stored_copies(connection, taken)
    return numbers, repeated, [id_conflict(each.document_id) for each in taken.without(repeated)]


def stored_copies(connection: sa.Connection, documents: DocumentBatch) -> dict[str, int]:
    """By id, the numbers of the stored documents with the same stream, id and content. The ids must be distinct."""
    found = _stored_alike(connection, documents) if len(documents) > _ARRAYS_FROM else {}
    for document in documents.without(found):
        known = {"stream": document.stream or "", "id": document.document_id}
        same = (connection.scalar(_SAME, {**known, "payload": each}) for each in forms(as_bytes(document.payload)))
        if number := next(filter(None, same), None):
            found[document.document_id] = number
    return found


def _stored_alike(connection: sa.Connection, documents: Sequence[Document]) -> dict[str, int]:
    """By id, the numbers of those small documents that are stored with the same bytes. It takes few statements."""
    found: dict[str, int] = {}
    for stream in {each.stream for each in documents}:
        given = {each.document_id: as_bytes(each.payload) for each in documents if each.stream == stream}
        asked = json.dumps(list(given), ensure_ascii=False)
        sizes = engines.execute(connection, _SIZES[connection.dialect.name], stream or "", asked).fetchall()
        names = {number: name for name, number, size in sizes if size == len(given[name]) <= _COMPARED_BYTES}
        numbers = list(names)
        for start in range(0, len(numbers), _COMPARED_ROWS):
            rows = connection.execute(_PAYLOADS, {"numbers": numbers[start : start + _COMPARED_ROWS]})
            found.update((names[number], number) for number, payload in rows if payload == given[names[number]])
    return found


def _write_objects(connection: sa.Connection, documents: Sequence[Document]) -> dict[str, int]:
    """By id, the numbers of the new documents."""
    dialect = connection.dialect.name
    numbers: dict[str, int] = {}
    arrival, received_at = None, None
    for start in range(0, len(documents), _INSERT_ROWS):
        values, size = list[object](), 0
        for document in documents[start : start + _INSERT_ROWS]:
            if document.arrival is not arrival:  # most documents share theirs
                arrival, received_at = document.arrival, as_written(document.arrival, dialect)
            timestamp = document.timestamp and as_written(document.timestamp, dialect)
            payload = as_bytes(document.payload)
            is_stamped = isinstance(document.timestamp, Stamp) or None
            time_form = (document.timestamp and form_of(document.timestamp).value) or None
            values += (document.document_id, document.stream or "", timestamp, received_at, payload)
            values += (is_stamped, time_form, place_of(document))
            size += len(payload)
            if len(payload) > _LARGE_BYTES:
                connection.info["has_large_parameters"] = True  # for `Database.writing`
        statement = _INSERT_ARRAYS
        rows = len(values) // _COLUMN_COUNT
        # An array is one more copy of the payloads.
        if dialect == "postgresql" and rows > _ARRAYS_FROM and size <= _LARGE_BYTES:
            values = [values[at::_COLUMN_COUNT] for at in range(_COLUMN_COUNT)]
        else:
            statement = _insert(dialect, rows)
        numbers.update(engines.execute(connection, statement, *values).fetchall())
    return numbers


def _write_columns(connection: sa.Connection, documents: DocumentColumns) -> dict[str, int]:
    """As `_write_objects`."""
    sizes, count = documents.sizes(), len(documents)
    ends = pc.cumulative_sum(sizes)
    if not ends[-1].as_py():  # SQLite's `substr` makes null of an empty blob
        return _write_objects(connection, documents)
    if ends[-1].as_py() > _LARGE_BYTES:  # each statement copies its parameters
        if count == 1:
            return _write_objects(connection, documents)
        return _write_columns(connection, documents[: count // 2]) | _write_columns(connection, documents[count // 2 :])
    stream, received_at = documents.stream or "", as_written(documents.arrival, connection.dialect.name)
    is_stamped = pc.if_else(documents.is_stamped or pa.nulls(count, pa.bool_()), True, None)
    time_forms = documents.time_forms or pa.nulls(count, pa.uint8())
    time_forms = pc.if_else(pc.equal(time_forms, TimeForm.INSTANT), None, time_forms)
    if connection.dialect.name == "postgresql":
        ids, payloads = documents.ids.to_pylist(), documents.payloads.to_pylist()
        # Plain datetimes are faster to make.
        timestamps = replace(documents, is_stamped=None, time_forms=None).timestamps()
        arrays = (ids, [stream] * count, timestamps, [received_at] * count, payloads, is_stamped.to_pylist())
        places = [None] * count
        return dict(engines.execute(connection, _INSERT_ARRAYS, *arrays, time_forms.to_pylist(), places).fetchall())
    times, starts = documents.times_us.cast(pa.timestamp("us")).cast(pa.string()), pc.add(pc.subtract(ends, sizes), 1)
    kinds = (is_stamped.cast(pa.int64()), time_forms.cast(pa.int64()))
    name, time, start, size, stamped, form = map(json_texts, (documents.ids, times, starts, sizes, *kinds))
    rows = json_array(
        concatenated(["[", name, ",", time, ",", start, ",", size, ",", stamped, ",", form, "]"])
    ).decode()
    payloads = memoryview(joined_bytes(documents.payloads))
    return dict(engines.execute(connection, _INSERT_SLICES, stream, received_at, payloads, rows).fetchall())


def id_conflict(name: str) -> DeadLetter:
    """The dead letter of a document whose id is taken."""
    message = f"the store has another document {name!r} in this stream; this one was not stored"
    return DeadLetter("document_differs", message, document_id=name)


@lru_cache(16)
def _insert(dialect: str, rows: int) -> str:
    return _INSERT.format("VALUES " + ", ".join(rows * [_ROW[dialect]]))


def as_written(moment: datetime | None, dialect: str) -> datetime | str | None:
    """A moment as `tables.MOMENT` gives it to the driver.

    >>> as_written(datetime.fromisoformat("0987-05-01T12:00:00+02:00"), "sqlite")
    '0987-05-01 10:00:00.000000'
    """
    if moment is None:
        return None
    moment = moment if moment.tzinfo is UTC else in_utc(moment)
    return datetime.isoformat(moment, " ", "microseconds")[:26] if dialect == "sqlite" else moment


def write_letters(
    connection: sa.Connection, letters: Sequence[tuple[int | None, DeadLetter]], *, with_ids: bool = False
) -> None:
    """Write dead letters, each with the number of its document; `with_ids`, those without one name their document."""
    if letters:
        rows = [
            {"document": number, "document_id": it.document_id if with_ids and not number else None, **_letter_row(it)}
            for number, it in letters
        ]
        connection.execute(sa.insert(tables.dead_letter), rows)


def _letter_row(letter: DeadLetter) -> dict[str, object]:
    row = {name: getattr(letter, name) for name in ("subscription_id", "kind", "line", "column")}
    return row | {"message": cut(letter.message, LONGEST_MESSAGE)}


class Origin(NamedTuple):
    """How the payload of a dead letter is to be published again: by which source, with which headers and time."""

    source_id: str | None = None
    content_type: str | None = None
    content_encoding: str | None = None
    timestamp: datetime | None = None


class Uploader(NamedTuple):
    """Who has uploaded the file of a dead letter in the console, and how. It is stored as `Origin.source_id`."""

    prefix: str
    """That of the account."""
    is_sample: bool

    @property
    def source_id(self) -> str:
        """The stored form."""
        return f"upload {'samples' if self.is_sample else 'publish'} {self.prefix}"

    @classmethod
    def of(cls, origin: Origin) -> Self | None:
        """None unless the dead letter is that of an upload."""
        match (origin.source_id or "").split(" "):
            case ["upload", "samples" | "publish" as mode, prefix]:
                return cls(prefix, mode == "samples")
        return None


def storable_time(moment: datetime | None) -> datetime | None:
    """None in place of a time that the store cannot hold."""
    return None if refusal(Document("", None, None, moment)) else moment


def quarantine(connection: sa.Connection, document: Document, letter: DeadLetter, origin: Origin | None = None) -> int:
    """Write the dead letter of a document that is not stored, once however often it comes; returns its number."""
    table = tables.dead_letter
    payload = (
        document.payload.encode("utf-8", "surrogatepass") if isinstance(document.payload, str) else document.payload
    )
    row = {
        **_letter_row(letter),
        "document_id": None if refusal(document) else document.document_id,
        "stream": (document.stream or "") if is_storable(document.stream or "") else None,
    }
    if origin is not None and Uploader.of(origin):  # a retry has the rights and the mode of the uploader
        row["source_id"] = origin.source_id
    if len(payload or b"") > _LARGE_BYTES:
        connection.info["has_large_parameters"] = True
    engines.lock(connection, Lock.QUARANTINE)  # another writer may have the same document
    same = sa.select(table.c.number).where(*(table.c[name].is_not_distinct_from(value) for name, value in row.items()))
    # Each statement that binds the payload copies it, and SQLAlchemy's cache would keep a value that is part of one.
    if row["document_id"] is not None and connection.scalar(same.limit(1)):
        same = same.where(table.c.payload.is_not_distinct_from(sa.bindparam("payload")))
        if known := connection.scalar(same.limit(1), {"payload": payload}):
            return int(known)
    row |= {"payload": payload, **(origin or Origin())._asdict()}
    return int(connection.execute(sa.insert(table).returning(table.c.number), row).scalar_one())
