"""Reads of the notification log by number."""

from __future__ import annotations

from collections.abc import Collection
from datetime import datetime, timedelta

import sqlalchemy as sa

from sardonyx.store import Store, tables
from sardonyx.store.contents import as_records
from sardonyx.store.prefixes import has_prefix, is_prefixed, prefix_of
from sardonyx.store.records import StoredNotification

_MANY_FOLLOWED = 300
LONGEST_PAYLOAD = 20_000
"""Bytes of a document that comes with its notification; longer ones are to be fetched."""
Filter = tuple[str, str] | None
"""`endpoint`, `subscription_id` or a tenant's `prefix`, and its value; None selects all notifications."""
_Page = list[StoredNotification]
_notification = tables.notification.c


def read(store: Store, after: int, up_to: int, limit: int, key: Filter) -> tuple[_Page, int]:
    """The next notifications, and the highest number that retention had deleted when they were read."""
    found = _select(store, after, up_to, limit, _condition(key))
    with store.reading() as connection:
        return found, int(connection.scalar(sa.select(tables.store.c.deleted_up_to)) or 0)


def _condition(key: Filter) -> sa.ColumnElement[bool]:
    if key is None:
        return sa.true()
    return is_prefixed(_notification.subscription_id, key[1]) if key[0] == "prefix" else _notification[key[0]] == key[1]


def read_any(store: Store, after: int, up_to: int, limit: int, keys: Collection[Filter]) -> _Page:
    """The next notifications that have an endpoint or pass one of the filters, and perhaps others."""
    names = [key[1] for key in keys if key is not None and key[0] == "subscription_id"]
    prefixes = [key[1] for key in keys if key is not None and key[0] == "prefix"]
    column = _notification.subscription_id
    wanted = sa.or_(_notification.endpoint.is_not(None), column.in_(names))
    if prefixes:
        wanted |= has_prefix(column) & prefix_of(column).in_(prefixes)
    is_all = None in keys or len(names) + len(prefixes) > _MANY_FOLLOWED
    return _select(store, after, up_to, limit, sa.true() if is_all else wanted)


def _select(store: Store, after: int, up_to: int, limit: int, wanted: sa.ColumnElement[bool]) -> _Page:
    asked = sa.select(tables.notification).where(wanted, _notification.number > after, _notification.number <= up_to)
    with store.reading() as connection:
        rows = connection.execute(asked.order_by(_notification.number).limit(limit)).all()
        return as_records(connection, store.notification_ids, rows, LONGEST_PAYLOAD)


def number_before(store: Store, since: datetime | None) -> int:
    """The number before the first notification made since a time; without one the last number."""
    last = sa.select(sa.func.coalesce(sa.func.max(_notification.number), 0))
    with store.reading() as connection:
        found = None
        if since is not None:
            # SQLite keeps whole seconds, and compares them as text.
            since = since.replace(microsecond=0)
            since = since if since.year == 1 else since - timedelta(microseconds=1)
            found = connection.scalar(
                sa.select(sa.func.min(_notification.number)).where(_notification.notified_at >= since)
            )
        return int(connection.scalar(last) or 0) if found is None else int(found) - 1
