"""The service's statements on the sources that Spark publishes: granting, revoking, and the queue for joins."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from datetime import datetime
from itertools import accumulate
from types import MappingProxyType
from typing import NamedTuple

import sqlalchemy as sa

from sardonyx.model import Document
from sardonyx.store import Store, tables
from sardonyx.store.pipelines import Key, Options, Pipeline, load_in, replace_offsets
from sardonyx.store.reading import history

__all__ = [
    "Start",
    "Unjoined",
    "apply_options",
    "grant",
    "keys",
    "mark_joined",
    "remove",
    "revoke",
    "save_stamps",
    "unjoined",
]

_PAGE_ROWS, _PAGE_BYTES = 500, 16 * 2**20
_queued = tables.pipeline_document.c


class Start(NamedTuple):
    """Where Spark begins to read a topic."""

    topic_id: str
    offsets: Mapping[int, int]
    has_lost: bool
    """Whether records before these offsets were deleted unread."""


class Unjoined(NamedTuple):
    """The earliest documents of a pipeline that wait for the joins, sorted by time."""

    documents: list[tuple[int, Document]]
    """With their numbers."""
    times_us: list[int]
    has_more: bool
    stamps: Mapping[int, datetime] = MappingProxyType({})
    """By number, the arrival times that the service has given to undated documents, and that the store still lacks."""


def keys(store: Store) -> list[Key]:
    """The sources that have a state, also revoked ones."""
    with store.reading() as connection:
        rows = connection.execute(sa.select(tables.pipeline.c.source_id, tables.pipeline.c.stream))
        return [Key(*row) for row in rows]


def grant(store: Store, key: Key, options: Options, start: Start | None = None) -> None:
    """Leave a source that has no state to Spark; a topic with its `start`."""
    granted = sa.insert(tables.pipeline).values(
        **key._asdict(), options=json.dumps(options._asdict()), is_revoked=False
    )
    if start is not None:
        granted = granted.values(
            topic_id=start.topic_id, lost_at=sa.func.current_timestamp() if start.has_lost else None
        )
    with store.writing() as connection:
        connection.execute(granted)
        replace_offsets(connection, key, {} if start is None else start.offsets)


def apply_options(connection: sa.Connection, sources: Mapping[Key, Options]) -> None:
    """Give the granted sources their new options. Revoke those that are not among `sources`, or have another group."""
    for row in connection.execute(sa.select(tables.pipeline).filter_by(is_revoked=False)).all():
        key = Key(row.source_id, row.stream)
        options, update = sources.get(key), sa.update(tables.pipeline).filter_by(**key._asdict())
        if options is not None and options.group == Options(**json.loads(row.options)).group:
            connection.execute(update.values(options=json.dumps(options._asdict())))
        else:
            connection.execute(update.values(is_revoked=True, run=None))


def revoke(store: Store, key: Key) -> Pipeline | None:
    """End Spark's right to publish a source, after its open transactions; returns the final state, if it has any."""
    with store.reading() as connection:
        if load_in(connection, key) is None:
            return None
    with store.writing() as connection:
        connection.execute(sa.update(tables.pipeline).filter_by(**key._asdict()).values(is_revoked=True, run=None))
        return load_in(connection, key)


def remove(store: Store, key: Key) -> None:
    """Forget a revoked source whose documents are all joined."""
    with store.writing() as connection:
        connection.execute(sa.delete(tables.pipeline).filter_by(**key._asdict()))
        replace_offsets(connection, key, {})


def unjoined(store: Store, key: Key, batches: int | None) -> Unjoined:
    """A page, bounded in bytes, of the documents of so many batches; with None, of all."""
    size = sa.select(sa.func.length(tables.document.c.payload)).where(tables.document.c.number == _queued.document)
    asked = sa.select(_queued.document, _queued.time_us, size.scalar_subquery()).filter_by(**key._asdict())
    asked = asked if batches is None else asked.where(_queued.batch <= batches)
    with store.reading() as connection:
        rows = connection.execute(asked.order_by(_queued.time_us, _queued.document).limit(_PAGE_ROWS + 1)).all()
        count = max(sum(total <= _PAGE_BYTES for total in accumulate(row[2] for row in rows[:_PAGE_ROWS])), 1)
        documents = history.documents_in(connection, [row.document for row in rows[:count]])
    return Unjoined(documents, [row.time_us for row in rows[:count]], len(rows) > count)


def save_stamps(connection: sa.Connection, numbers: Sequence[int], stamps: Mapping[int, datetime]) -> None:
    """Store the `Unjoined.stamps` of some documents in the transaction that joins them, since a replay needs them."""
    stamped = (number for number in numbers if number in stamps)
    if rows := [{"stamped": number, "timestamp": stamps[number], "is_stamped": True} for number in stamped]:
        connection.execute(sa.update(tables.document).where(tables.document.c.number == sa.bindparam("stamped")), rows)


def mark_joined(connection: sa.Connection, numbers: Sequence[int]) -> None:
    """Take documents out of the queue, in the transaction that logs what the joins made of them."""
    joined = sa.update(tables.pipeline_document).where(_queued.document.in_(numbers))
    connection.execute(joined.values(source_id=None, stream=None, batch=None, time_us=None))
