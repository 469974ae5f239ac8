"""The samples that a user has included in a join. Only the replays of that join read them.

Samples can share their id with each other and with published documents, so a join knows a sample by its id and number.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from datetime import datetime
from typing import Any

import sqlalchemy as sa

from sardonyx.model import Document
from sardonyx.store import samples, tables
from sardonyx.store.contents import select_among
from sardonyx.store.db.database import Database
from sardonyx.store.scope import Scope

__all__ = [
    "IS_ORPHAN",
    "SAMPLE_ID",
    "add",
    "as_document",
    "awaited_streams",
    "find",
    "id_in_join",
    "include",
    "joins_among",
    "joins_awaiting",
    "joins_with",
    "left_out",
    "number_in",
    "of_join",
    "read",
    "save_copies",
]

_SEPARATOR = "~sample"
_NUMBER = re.compile(rf"{_SEPARATOR}([0-9]{{1,18}})\Z")
_PAGE_ROWS = 20
_included = tables.included_sample.c
_sample = tables.sample.c
_subscription = tables.subscription.c
_rebuild = tables.join_rebuild.c
_IS_STORED = _sample.number == _included.sample
_IS_OWN = _subscription.number == _included.subscription
_IS_IN_FORCE = sa.exists().where(_rebuild.subscription == _included.subscription, _rebuild.began_us.is_(None))
"""A join that has started afresh, such as after a suspension, has left all earlier documents behind."""
_IS_AWAITED = sa.and_(_IS_STORED, _IS_IN_FORCE, _included.published_copy.is_(None))
SAMPLE_ID = _sample.document_id + _SEPARATOR + sa.cast(_sample.number, sa.Text)
"""The `id_in_join` of a sample, in SQL."""
IS_ORPHAN = ~sa.exists().where(_IS_STORED) | ~sa.exists().where(_IS_OWN)
"""Whether the sample or the join of a row has been deleted."""


def id_in_join(document: Any) -> str:
    """The id under which joins know a `StoredDocument`, which is a published document or a sample."""
    return _sample_id(document) if document.is_sample else document.document_id


def _sample_id(sample: Any) -> str:
    return f"{sample.document_id}{_SEPARATOR}{sample.number}"


def number_in(document_id: str) -> int | None:
    """The number of the sample that an id of a join may stand for.

    >>> number_in("R-1~sample7"), number_in("R-1")
    (7, None)
    """
    return int(found[1]) if (found := _NUMBER.search(document_id)) else None


def include(connection: sa.Connection, scope: Scope, subscription_id: str, streams: Sequence[str | None]) -> None:
    """Include a scope's own samples of some streams, in a new join that has requested a replay."""
    number = connection.scalar(sa.select(_subscription.number).filter_by(subscription_id=subscription_id))
    if number is None:  # the join was refused
        return
    rows = sa.select(sa.literal(number, sa.BigInteger), _sample.number).where(_can_include(scope, streams))
    connection.execute(sa.delete(tables.included_sample).filter_by(subscription=number))
    connection.execute(sa.insert(tables.included_sample).from_select(["subscription", "sample"], rows))


def _can_include(scope: Scope, streams: Sequence[str | None]) -> sa.ColumnElement[bool]:
    is_read = sa.true() if None in streams else _sample.stream.in_(streams)
    return sa.and_(samples.is_listed(scope), is_read, _sample.owner == scope.prefix)


def left_out(
    connection: sa.Connection, scope: Scope, subscription: int, streams: Sequence[str | None], since: datetime
) -> Sequence[int]:
    """The numbers of the samples that a scope has added to some streams since a time, and that a join lacks."""
    is_included = sa.exists().where(_included.subscription == subscription, _IS_STORED, _IS_IN_FORCE)
    query = sa.select(_sample.number).where(_can_include(scope, streams), _sample.received_at >= since, ~is_included)
    return connection.scalars(query).all()


def add(connection: sa.Connection, subscription: int, numbers: Sequence[int]) -> None:
    """Include samples that are `left_out`. Call it before `join_rebuilds.include`."""
    is_left_behind = (_included.subscription == subscription) & ~_IS_IN_FORCE
    connection.execute(sa.delete(tables.included_sample).where(is_left_behind))
    if numbers:
        rows = [{"subscription": subscription, "sample": number} for number in numbers]
        connection.execute(sa.insert(tables.included_sample), rows)


def of_join(connection: sa.Connection, subscription: int) -> Sequence[Any]:
    """The samples of the join with a number, oldest first, with `digest` and `published_copy`. No payload is read."""
    constants = (sa.null().label("payload"), sa.true().label("is_sample"))
    query = sa.select(*samples.COLUMNS, *constants, _sample.digest, _included.published_copy)
    query = query.where(_included.subscription == subscription, _IS_STORED, _IS_IN_FORCE)
    return connection.execute(query.order_by(_sample.number)).all()


def read(database: Database, numbers: Sequence[int]) -> Iterator[tuple[int, Document]]:
    """Those of some samples that are still stored, as joins get them. `numbers` must ascend."""
    for start in range(0, len(numbers), _PAGE_ROWS):
        query = tables.sample.select().where(_sample.number.in_(numbers[start : start + _PAGE_ROWS]))
        with database.reading() as connection:
            rows = connection.execute(query.order_by(_sample.number)).all()
        yield from ((row.number, as_document(row)) for row in rows)


def as_document(row: Any) -> Document:
    """A row of `sample` as joins get it. Its time is that of its upload."""
    return Document(_sample_id(row), row.payload, row.stream, arrival=row.received_at)


def find(connection: sa.Connection, subscription_id: str, document_id: str) -> Any:
    """The row of the sample that a join knows under an id; None if the join has no such sample."""
    if (number := number_in(document_id)) is None:
        return None
    query = tables.sample.select().where(
        _sample.number == number, sa.literal(document_id) == SAMPLE_ID, _IS_STORED, _IS_OWN
    )
    return connection.execute(query.where(_subscription.subscription_id == subscription_id)).first()


def joins_among(connection: sa.Connection, subscriptions: set[int]) -> set[int]:
    """Those of the joins with some numbers that include samples."""
    query = sa.select(_included.subscription).where(_included.subscription.in_(sa.bindparam("keys", expanding=True)))
    return {number for (number,) in select_among(connection, query.distinct(), subscriptions)}


def joins_with(connection: sa.Connection, numbers: Collection[int]) -> list[str]:
    """The ids of the running joins that include any of some samples."""
    query = sa.select(_subscription.subscription_id).where(_IS_OWN, _IS_IN_FORCE, _included.sample.in_(numbers))
    return list(connection.scalars(query.where(_subscription.suspended_at.is_(None)).distinct()))


def awaited_streams(connection: sa.Connection) -> set[str]:
    """The streams of the included samples that have not been published yet."""
    return set(connection.scalars(sa.select(_sample.stream).where(_IS_AWAITED).distinct()))


def joins_awaiting(connection: sa.Connection, stream: str, digests: set[str]) -> set[str]:
    """The ids of the running joins for which a document with one of these digests is the copy of a sample."""
    is_equal = (_sample.stream == stream) & _sample.digest.in_(sa.bindparam("keys", expanding=True))
    query = sa.select(_subscription.subscription_id).where(_IS_OWN, _IS_AWAITED, is_equal)
    return {name for (name,) in select_among(connection, query.where(_subscription.suspended_at.is_(None)), digests)}


def save_copies(connection: sa.Connection, subscription: int, copies: dict[int, int]) -> None:
    """Record for the join with a number the published copies of some samples, given by the samples' numbers."""
    is_row = (_included.subscription == subscription) & (_included.sample == sa.bindparam("number"))
    update = sa.update(tables.included_sample).where(is_row).values(published_copy=sa.bindparam("document"))
    if copies:
        connection.execute(update, [{"number": sample, "document": copy} for sample, copy in copies.items()])
