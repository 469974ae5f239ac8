"""Since when each stream has all its documents. The oldest document does not show that, since retention spares some."""

from __future__ import annotations

from collections.abc import Collection
from datetime import datetime

import sqlalchemy as sa
from sqlalchemy.dialects import postgresql, sqlite

from sardonyx.model import from_microseconds
from sardonyx.store import tables
from sardonyx.store.db.database import Database
from sardonyx.store.scope import prefix_in

__all__ = ["complete_since", "quota_floor", "raise_to"]

_since_us = tables.retention.c.complete_since_us


def complete_since(store: Database, streams: Collection[str] | None) -> dict[str, datetime]:
    """For each of some streams (None: all) that retention has deleted from, the arrival since which it has not."""
    with store.reading() as connection:
        rows = connection.execute(sa.select(tables.retention).where(_since_us.is_not(None))).all()
    return {
        stream: from_microseconds(since_us)
        for stream, since_us in rows
        if (stream != prefix_in(stream) if streams is None else stream in streams)
    }


def quota_floor(store: Database, prefix: str) -> datetime | None:
    """The arrival before which the quota of the tenant with a prefix has ended its windows; None if it never has."""
    return complete_since(store, [prefix]).get(prefix) if prefix else None


def raise_to(connection: sa.Connection, stream: str, since_us: int) -> None:
    """Record that documents of a stream which arrived before a time are deleted.

    With a tenant's prefix in place of a stream, this records the `quota_floor`.
    """
    dialect = sqlite if connection.dialect.name == "sqlite" else postgresql
    insert = dialect.insert(tables.retention).values(stream=stream, complete_since_us=since_us)
    is_later = _since_us < since_us
    connection.execute(
        insert.on_conflict_do_update(index_elements=["stream"], set_={_since_us: since_us}, where=is_later)
    )
