"""The clocks of the streams whose profile has business dates. A change would make their joins lose documents."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Literal

import sqlalchemy as sa
from sqlalchemy.dialects import postgresql, sqlite

from sardonyx.store import tables
from sardonyx.store.db.database import Database
from sardonyx.store.joins import chained_pauses

__all__ = ["Clock", "decide", "is_joined"]

Clock = Literal["document", "arrival"]
_document = tables.document.c


def decide(database: Database, stated: Mapping[str, Clock | None]) -> dict[str, Clock]:
    """Record and return the clocks of some streams, each of which is given with the clock that its settings state.

    Without a stated clock it is `arrival`, unless joins have followed the timestamps of the stream so far.
    """
    if not stated:
        return {}
    with database.reading() as connection:
        recorded = {row.stream: row.clock for row in connection.execute(tables.stream_clock.select())}
        clocks = {name: clock or _default(connection, name, recorded.get(name)) for name, clock in stated.items()}
    if rows := [{"stream": name, "clock": clock} for name, clock in clocks.items() if clock != recorded.get(name)]:
        with database.writing() as connection:
            insert = (sqlite.insert if connection.dialect.name == "sqlite" else postgresql.insert)(tables.stream_clock)
            upsert = insert.on_conflict_do_update(index_elements=["stream"], set_={"clock": insert.excluded.clock})
            connection.execute(upsert, rows)
    return clocks


def _default(connection: sa.Connection, stream: str, recorded: str | None) -> Clock:
    was_dated = recorded == "document" if recorded is not None else _was_dated(connection, stream)
    return "document" if was_dated and is_joined(connection, stream) else "arrival"


def _was_dated(connection: sa.Connection, stream: str) -> bool:
    """Whether the last document of a stream has stated its time. Retention may have deleted that document."""
    is_dated = connection.scalar(sa.select(tables.dated_stream.c.is_dated).filter_by(stream=stream))
    if is_dated is None:
        last = sa.select(_document.timestamp, _document.is_stamped).filter_by(stream=stream)
        row = connection.execute(last.order_by(_document.number.desc()).limit(1)).first()
        is_dated = row is not None and row.timestamp is not None and not row.is_stamped
    return bool(is_dated)


def is_joined(connection: sa.Connection, stream: str) -> bool:
    """Whether a join of any owner may read a stream. Paused joins count."""
    owner_of = partial(chained_pauses.stored_owner, connection)
    joins = (chained_pauses.Join.of(row, is_paused=False) for row in chained_pauses.stored_joins(connection))
    streams = (chained_pauses.streams_of_join(owner_of, join) for join in joins)
    return any(found.reads_all or stream in {name for _, name in found.reads} for found in streams)
