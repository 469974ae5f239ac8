"""Suspended subscriptions: they keep their row, and whatever follows the store stops matching them."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from typing import NamedTuple

import sqlalchemy as sa

from sardonyx.store import tables
from sardonyx.store.db.database import Database
from sardonyx.store.subscriptions import next_version

__all__ = ["Suspension", "mark_told", "suspend", "suspended", "untold"]

_subscription = tables.subscription.c
_IS_SUSPENDED = _subscription.suspended_at.is_not(None)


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
        ~_IS_SUSPENDED,
    )
    values = {"version": version, "suspended_at": now, "suspended_reason": sa.bindparam("reason")}
    rows = [{"name": name, "reason": reason} for name, reason in reasons.items()]
    connection.execute(statement.values(silence_told_at=None, **values), rows)


def suspended(database: Database) -> int:
    """How many subscriptions are suspended."""
    with database.reading() as connection:
        return connection.execute(sa.select(sa.func.count()).where(_IS_SUSPENDED)).scalar_one()


def untold(database: Database) -> list[Suspension]:
    """The suspensions that no notice has reported yet."""
    columns = ("subscription_id", "suspended_at", "suspended_reason", "endpoint", "delay_seconds")
    asked = sa.select(*(_subscription[name] for name in columns)).where(
        _IS_SUSPENDED, _subscription.silence_told_at.is_(None)
    )
    with database.reading() as connection:
        return [Suspension(*row) for row in connection.execute(asked.order_by(_subscription.number))]


def mark_told(database: Database, subscription_ids: list[str], now: datetime) -> None:
    """Record that a notice has reported these suspensions."""
    told = sa.update(tables.subscription).where(_subscription.subscription_id == sa.bindparam("name"), _IS_SUSPENDED)
    with database.writing() as connection:
        connection.execute(told.values(silence_told_at=now), [{"name": name} for name in subscription_ids])
