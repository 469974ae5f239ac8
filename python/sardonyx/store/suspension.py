"""Suspended and paused subscriptions: they keep their row, and whatever follows the store stops matching them."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from typing import NamedTuple

import sqlalchemy as sa
from sqlalchemy.dialects import postgresql

from sardonyx.store import tables
from sardonyx.store.db import engines
from sardonyx.store.db.database import Database
from sardonyx.store.db.namespace import Lock
from sardonyx.store.status import IS_SUSPENDED
from sardonyx.store.subscriptions import next_version, write_pause

__all__ = ["Suspension", "add_strikes", "mark_told", "pause", "suspend", "suspended", "untold"]

_subscription = tables.subscription.c


class Suspension(NamedTuple):
    """A suspended subscription."""

    subscription_id: str
    since: datetime
    reason: str
    endpoint: str | None
    delay_seconds: float | None


def suspend(connection: sa.Connection, reasons: Mapping[str, str], now: datetime, up_to_version: int | None) -> None:
    """Suspend subscriptions, given by id with the reason, unless they were registered again after a version."""
    if not reasons:
        return
    version = next_version(connection)
    statement = sa.update(tables.subscription).where(
        _subscription.subscription_id == sa.bindparam("name"),
        _subscription.version <= (version if up_to_version is None else up_to_version),
        _subscription.suspended_at.is_(None),
    )
    values = {"version": version, "suspended_at": now, "suspended_reason": sa.bindparam("reason")}
    rows = [{"name": name, "reason": reason} for name, reason in reasons.items()]
    connection.execute(statement.values(silence_told_at=None, **values), rows)


def pause(connection: sa.Connection, subscription_id: str, now: datetime) -> None:
    """Stop matching a subscription, if it exists. Documents that wait for its delay are still matched with it.

    Raises `InvalidFieldError` for a join whose stream a running join reads.
    """
    write_pause(connection, next_version(connection), subscription_id, now)


def add_strikes(
    connection: sa.Connection, strikes: Mapping[tuple[str, int], datetime], version: int, since: datetime
) -> dict[str, int]:
    """On PostgreSQL, record when subscriptions, as of a version, have exceeded a quota on the documents with a hash.

    Returns on how many documents each has done so since a time and since it last changed, in all processes.
    """
    strike, insert = tables.strike.c, postgresql.insert(tables.strike)
    engines.lock(connection, Lock.REFERENCES)  # so that each writer counts the strikes of all others
    connection.execute(
        insert.on_conflict_do_update(
            index_elements=["subscription_id", "document"],
            set_={"version": insert.excluded.version, "struck_at": insert.excluded.struck_at},
        ),
        [
            {"subscription_id": name, "document": document, "version": version, "struck_at": at}
            for (name, document), at in strikes.items()
        ],
    )
    connection.execute(sa.delete(tables.strike).where(strike.struck_at <= since))
    names = sa.literal(list({name for name, _ in strikes}), postgresql.ARRAY(sa.Text))
    counted = sa.select(strike.subscription_id, sa.func.count()).where(
        strike.subscription_id == sa.any_(names),
        strike.subscription_id == _subscription.subscription_id,
        strike.version >= _subscription.version,
    )
    return {name: count for name, count in connection.execute(counted.group_by(strike.subscription_id))}  # noqa: C416


def suspended(database: Database) -> int:
    """How many subscriptions are suspended."""
    with database.reading() as connection:
        return connection.execute(sa.select(sa.func.count()).where(IS_SUSPENDED)).scalar_one()


def untold(database: Database) -> list[Suspension]:
    """The suspensions that no notice has reported yet."""
    columns = ("subscription_id", "suspended_at", "suspended_reason", "endpoint", "delay_seconds")
    asked = sa.select(*(_subscription[name] for name in columns)).where(
        IS_SUSPENDED, _subscription.silence_told_at.is_(None)
    )
    with database.reading() as connection:
        return [Suspension(*row) for row in connection.execute(asked.order_by(_subscription.number))]


def mark_told(database: Database, subscription_ids: list[str], now: datetime) -> None:
    """Record that a notice has reported these suspensions."""
    told = sa.update(tables.subscription).where(_subscription.subscription_id == sa.bindparam("name"), IS_SUSPENDED)
    with database.writing() as connection:
        connection.execute(told.values(silence_told_at=now), [{"name": name} for name in subscription_ids])
