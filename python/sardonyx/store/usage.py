"""Tenants' token buckets of `notification_bytes_per_day`, which the writers of a PostgreSQL store share.

A bucket is kept as the time at which it is full again, so clocks that differ a little refill nothing twice. An empty
bucket takes a day.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime

import sqlalchemy as sa

from sardonyx.store.db import engines
from sardonyx.store.db.failures import ConflictError

__all__ = ["charge", "levels"]

_DAY = 86_400
_AHEAD = 2 * _DAY
"""A time that is further ahead was written while a clock was wrong."""
_ROUNDING = 0.001

_LEVELS = "SELECT prefix, full_at FROM sardonyx_usage WHERE full_at > %s AND full_at < %s"
_CHARGE = f"""
WITH clock (now) AS (SELECT %s::float8)
INSERT INTO sardonyx_usage AS known (prefix, full_at)
SELECT prefix, now + seconds FROM clock, unnest(%s::text[], %s::float8[]) AS given (prefix, seconds) ORDER BY prefix
ON CONFLICT (prefix) DO UPDATE SET full_at = excluded.full_at + (
    SELECT CASE WHEN known.full_at - now BETWEEN 0 AND {_AHEAD} THEN known.full_at - now ELSE 0 END FROM clock
)
RETURNING full_at
"""


def levels(connection: sa.Connection, now: datetime, locked: Sequence[str] | None = None) -> dict[str, float]:
    """By prefix, the seconds until a bucket is full; of all that are not full, or of some, which are then locked."""
    at = now.timestamp()
    if locked is None:
        rows = engines.execute(connection, _LEVELS, at, at + _AHEAD)
    else:
        locking = f"{_LEVELS} AND prefix = ANY (%s) ORDER BY prefix FOR UPDATE"
        rows = engines.execute(connection, locking, at, at + _AHEAD, list(locked))
    return {prefix: full_at - at for prefix, full_at in rows.fetchall()}


def charge(connection: sa.Connection, seconds: Mapping[str, float], now: datetime) -> None:
    """Take so many seconds' worth from buckets, by prefix. Raises `ConflictError` if one does not have that much."""
    if seconds:
        at = now.timestamp()
        rows = engines.execute(connection, _CHARGE, at, list(seconds), list(seconds.values())).fetchall()
        if any(full_at > at + _DAY + _ROUNDING for (full_at,) in rows):
            raise ConflictError("another writer has used a tenant's quota")
