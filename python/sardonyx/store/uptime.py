"""What a service remembers so that neither its downtime nor a source's outage is taken for silence."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import NamedTuple

import sqlalchemy as sa

from sardonyx.joins.idle import Idle
from sardonyx.store import tables
from sardonyx.store.db.database import Database
from sardonyx.store.details import Outage

__all__ = ["Heartbeat", "Origin", "load", "save"]

Origin = tuple[str | None, str | None]
"""The `source` and `stream` of outages."""

_outage, _clock, _document = tables.outage.c, tables.join_clock.c, tables.document.c


class Heartbeat(NamedTuple):
    """The state of the time of joins. When it is saved, the two mappings have only what has changed."""

    total_us: int
    """As `Uptime.total_us`."""
    running_at: datetime | None
    """The last time at which a service is known to have run."""
    idle: Mapping[str, Idle]
    """By tenant; the operator is the empty one."""
    outages: Mapping[Origin, Sequence[Outage]]
    """Oldest first."""


def load(database: Database) -> Heartbeat:
    """The last heartbeat. A document that arrived afterwards also shows that the service ran.

    Without either, publishers may have been waiting for the service since the last registration.
    """
    newest = sa.select(_document.received_at).order_by(_document.number.desc()).limit(1)
    outages: dict[Origin, list[Outage]] = {}
    with database.reading() as connection:
        total_us, saved_at = connection.execute(tables.uptime.select()).first() or (0, None)
        running_at = max(filter(None, (saved_at, connection.scalar(newest))), default=None)
        running_at = running_at or connection.scalar(sa.select(sa.func.max(tables.subscription.c.changed_at)))
        idle = {tenant: Idle(*times) for tenant, *times in connection.execute(tables.join_clock.select())}
        for row in connection.execute(tables.outage.select().order_by(_outage.place)):
            origin = (row.source or None, row.stream or None)
            outages.setdefault(origin, []).append(Outage(row.cause, row.since, row.until, *origin))
    return Heartbeat(total_us, running_at, idle, outages)


def save(database: Database, beat: Heartbeat) -> None:
    """Write a heartbeat, atomically. The outages of each of its origins replace the stored ones."""
    with database.writing() as connection:
        connection.execute(sa.delete(tables.uptime))
        connection.execute(sa.insert(tables.uptime), {"total_us": beat.total_us, "running_at": beat.running_at})
        if rows := [{"tenant": tenant, **idle._asdict()} for tenant, idle in beat.idle.items()]:
            former = sa.delete(tables.join_clock).where(_clock.tenant == sa.bindparam("name"))
            connection.execute(former, [{"name": tenant} for tenant in beat.idle])
            connection.execute(sa.insert(tables.join_clock), rows)
        for (source, stream), outages in beat.outages.items():
            key = {"source": source or "", "stream": stream or ""}
            connection.execute(sa.delete(tables.outage).filter_by(**key))
            own = [
                {**key, "place": place, "cause": each.cause, "since": each.since, "until": each.until}
                for place, each in enumerate(outages)
            ]
            if own:
                connection.execute(sa.insert(tables.outage), own)
