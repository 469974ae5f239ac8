"""Documents that were uploaded as samples or history.

They have a table of their own, so that no site or check for duplicates can meet them, and a join only if a user has
included them in it. Their numbers come from the sequence of `document`, so a number identifies a document of either
kind.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from datetime import datetime
from typing import Any, NamedTuple

import sqlalchemy as sa
from sqlalchemy.dialects import postgresql, sqlite

from sardonyx.errors import InvalidFieldError
from sardonyx.store import tables
from sardonyx.store.contents import select_among
from sardonyx.store.db.database import Database
from sardonyx.store.horizon import sequence_sql
from sardonyx.store.lookup import REPEAT
from sardonyx.store.scope import Scope

__all__ = [
    "COLUMNS",
    "Sample",
    "add",
    "copies_among",
    "is_listed",
    "newest",
    "remove",
    "streams",
    "upload_key",
    "visible",
]

_REMOVED_AT_A_TIME = 200
_COMPARED_DOCUMENTS = 100_000
"""How many of a stream's newest documents are compared with a new sample that has no search key."""
_sample, _document, _key = tables.sample.c, tables.document.c, tables.document_key.c
_alias = tables.document_alias.c

COLUMNS = (
    *_sample["number", "document_id", "stream"],
    sa.null().label("timestamp"),
    sa.null().label("is_stamped"),
    sa.null().label("time_form"),
    _sample.received_at,
    sa.func.length(_sample.payload).label("size"),
)
"""The columns that a sample has in common with a published document."""

_IS_SAME = (_document.stream == _sample.stream) & (_document.payload == _sample.payload)
_IS_PUBLISHED = sa.or_(
    *(
        # With EXISTS, PostgreSQL might hash the payloads of all documents.
        sa.select(_document.number).where(_IS_SAME, is_candidate).limit(1).scalar_subquery().is_not(None)
        for is_candidate in (
            _document.document_id == _sample.document_id,
            _document.document_id == _sample.digest,
            (_alias.alias == REPEAT + _sample.digest + _sample.stream) & (_alias.document == _document.number),
            (_key.search_key == _sample.search_key) & (_key.document == _document.number),
        )
    )
)


class Sample(NamedTuple):
    """The columns of a new sample."""

    stream: str
    digest: str
    document_id: str
    search_key: bytes | None
    day: int | None
    payload: bytes


def upload_key(digest: str, stream: str) -> str:
    """The repeat key of a document that is published under its file's name. It also hides an equal sample."""
    return digest + stream


def visible(scope: Scope) -> sa.ColumnElement[bool]:
    """Whether a scope may see a sample. A tenant sees only its own uploads, also in a shared stream."""
    return sa.true() if scope.is_everything else _sample.owner == scope.prefix


def is_listed(scope: Scope) -> sa.ColumnElement[bool]:
    """Whether a scope sees a sample, and no published copy of it."""
    has_no_copy = ~_IS_PUBLISHED if scope.streams is None else _sample.stream.not_in(scope.streams) | ~_IS_PUBLISHED
    return visible(scope) & has_no_copy


def copies_among(connection: sa.Connection, pairs: set[tuple[int, int]]) -> set[tuple[int, int]]:
    """The pairs of document numbers that are a sample and its published copy, in either order."""
    query = sa.select(_sample.number).where(_sample.number.in_(sa.bindparam("keys", expanding=True)))
    samples = {number for (number,) in select_among(connection, query, {number for pair in pairs for number in pair})}
    return {
        pair
        for pair in pairs
        if len(samples.intersection(pair)) == 1
        and connection.scalar(
            sa.select(sa.exists().where(_sample.number.in_(pair), _document.number.in_(pair), _IS_SAME))
        )
    }


def newest(
    scope: Scope, stream: str | None, before: int | None, limit: int, numbers: Sequence[int] | None = None
) -> sa.Select[*tuple[Any, ...]]:
    """A query for the newest visible samples. If the scope sees a published copy, only `numbers` finds a sample."""
    is_wanted = is_listed(scope) if numbers is None else visible(scope) & _sample.number.in_(numbers)
    query = sa.select(*COLUMNS).where(is_wanted)
    if stream is not None:
        query = query.where(_sample.stream == stream)
    if before is not None:
        query = query.where(_sample.number < before)
    return query.order_by(_sample.number.desc()).limit(limit)


def streams(connection: sa.Connection, limit: int) -> list[str]:
    """The first streams that have samples of any owner, by name."""
    first, found = sa.select(sa.func.min(_sample.stream)), [""]
    while len(found) <= limit and (stream := connection.scalar(first.where(_sample.stream > found[-1]))):
        found.append(stream)
    return found[1:]


def add(database: Database, scope: Scope, samples: Sequence[Sample], now: datetime) -> list[tuple[int, bool]]:
    """Store samples in one transaction. Returns the number of each, and whether it was there already.

    A sample was there if the owner has uploaded it before, or sees a published copy, which lists show in its place.
    Raises `InvalidFieldError` if a tenant may no longer publish to their streams.
    """
    results = []
    samples = _named_as_published(database, scope, samples)
    with database.writing() as connection:
        if scope.tenant is not None:
            _require_publishing(connection, scope.tenant.tenant_id, {sample.stream for sample in samples})
        dialect = sqlite if connection.dialect.name == "sqlite" else postgresql
        insert = dialect.insert(tables.sample).on_conflict_do_nothing().returning(_sample.number)
        for number, sample in zip(_draw_numbers(database, connection, len(samples)), samples, strict=True):
            row = {**sample._asdict(), "number": number, "owner": scope.prefix, "received_at": now}
            if connection.scalar(insert, row) is not None:
                results.append((number, False))
            else:
                same = {"owner": scope.prefix, "stream": sample.stream, "digest": sample.digest}
                results.append((connection.execute(sa.select(_sample.number).filter_by(**same)).scalar_one(), True))
        new = [number for number, is_known in results if not is_known]
        listed = set(connection.scalars(sa.select(_sample.number).where(_sample.number.in_(new), is_listed(scope))))
    return [(number, is_known or number not in listed) for number, is_known in results]


def _named_as_published(database: Database, scope: Scope, samples: Sequence[Sample]) -> list[Sample]:
    """The samples, each with the id of an equal document that the scope sees, so that `is_listed` finds this copy."""
    payloads: dict[str, list[bytes]] = {}
    for sample in samples:
        if sample.search_key is None:
            payloads.setdefault(sample.stream, []).append(sample.payload)
    ids = {}
    with database.reading() as connection:
        for stream, in_stream in payloads.items():
            is_candidate = (_document.stream == stream) & scope.documents()
            newest_first = sa.select(_document.number).where(is_candidate).order_by(_document.number.desc())
            before = connection.scalar(newest_first.offset(_COMPARED_DOCUMENTS).limit(1)) or 0
            has_size = sa.func.length(_document.payload).in_(set(map(len, in_stream)))
            # CASE makes the database compare the sizes before it reads a payload.
            is_equal = sa.case((has_size, _document.payload.in_(in_stream)), else_=sa.false())
            query = sa.select(_document.payload, _document.document_id)
            for payload, name in connection.execute(query.where(is_candidate, _document.number > before, is_equal)):
                ids[stream, bytes(payload)] = name
    return [
        sample._replace(document_id=ids.get((sample.stream, sample.payload), sample.document_id)) for sample in samples
    ]


def _require_publishing(connection: sa.Connection, tenant_id: str, wanted_streams: set[str]) -> None:
    """The lock keeps an upload from outlasting its tenant's removal. A later tenant of that name would see it."""
    query = sa.select(tables.tenant.c.publish_streams).filter_by(tenant_id=tenant_id).with_for_update(read=True)
    if withdrawn := wanted_streams.difference(json.loads(connection.scalar(query) or "[]")):
        raise InvalidFieldError(f"you may no longer publish to the stream {min(withdrawn)!r}")


def _draw_numbers(database: Database, connection: sa.Connection, count: int) -> Sequence[int]:
    if connection.dialect.name == "postgresql":
        drawn = sa.func.nextval(sa.literal_column(sequence_sql(database.namespace, "document"), sa.Text))
        return sorted(connection.scalars(sa.select(drawn).select_from(sa.func.generate_series(1, count))))
    last = connection.exec_driver_sql("SELECT max(seq) FROM sqlite_sequence WHERE name = 'document'").scalar() or 0
    connection.exec_driver_sql("DELETE FROM sqlite_sequence WHERE name = 'document'")
    connection.exec_driver_sql("INSERT INTO sqlite_sequence VALUES ('document', ?)", (last + count,))
    return range(last + 1, last + count + 1)


def remove(
    database: Database,
    scope: Scope,
    *,
    number: int | None = None,
    stream: str | None = None,
    before_delete: Callable[[sa.Connection, Sequence[int]], None] = lambda _connection, _numbers: None,
) -> None:
    """Delete the visible sample with a number, or else the scope's own samples, of one stream or of all.

    `before_delete` is called in each transaction, with the numbers of its samples.
    """
    chosen = sa.select(_sample.number).where(visible(scope)).limit(_REMOVED_AT_A_TIME)
    chosen = chosen.where(_sample.owner == scope.prefix if number is None else _sample.number == number)
    if stream is not None:
        chosen = chosen.where(_sample.stream == stream)
    removed = _REMOVED_AT_A_TIME
    while removed == _REMOVED_AT_A_TIME:
        with database.writing() as connection:
            numbers = connection.scalars(chosen).all()
            before_delete(connection, numbers)
            removed = connection.execute(sa.delete(tables.sample).where(_sample.number.in_(numbers))).rowcount
