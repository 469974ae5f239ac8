"""Up to release 0.7.0, retention kept no record of its deletions, and a declared stream had a limit by default.

A migration does not know the service's settings, so the first service that runs afterwards completes the record.
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime

import sqlalchemy as sa

from sardonyx.model import to_microseconds
from sardonyx.store import completeness, tables
from sardonyx.store.charsets import charset_of
from sardonyx.store.db.database import Database

__all__ = ["DEFAULT_DAYS", "is_unrecorded", "record"]

DEFAULT_DAYS = 30.0
_DAY_US = 86_400_000_000
_IS_UNRECORDED = tables.retention.c.complete_since_us.is_(None)
_document = tables.document.c


def is_unrecorded(store: Database) -> bool:
    """Whether such a release has used the store, and `record` has not been called since."""
    with store.reading() as connection:
        return bool(connection.scalar(sa.select(sa.exists().where(_IS_UNRECORDED))))


def record(store: Database, keep_days: Mapping[str, float], now: datetime) -> None:
    """Record how far the streams with these former limits may have been deleted."""
    charset = charset_of(store.engine.dialect)
    with store.writing() as connection:
        connection.execute(sa.delete(tables.retention).where(_IS_UNRECORDED))
        firsts = (sa.select(table.c.received_at).filter_by(number=1) for table in (tables.document, tables.sample))
        first_ever = next(filter(None, map(connection.scalar, firsts)), None)
        for stream, days in keep_days.items():
            if charset.missing(stream):
                continue
            first = sa.select(_document.received_at).filter_by(stream=stream).order_by(_document.number).limit(1)
            oldest_us = to_microseconds(connection.scalar(first) or now)
            since_us = min(int(max(to_microseconds(now) - days * _DAY_US, 0)), oldest_us)
            if since_us > (0 if first_ever is None else to_microseconds(first_ever)):
                completeness.raise_to(connection, stream, since_us)
