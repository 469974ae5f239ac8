"""Reads of the notification log by number."""

from __future__ import annotations

import sys
from collections.abc import Collection
from datetime import datetime, timedelta
from functools import partial
from typing import Any

import sqlalchemy as sa

from sardonyx.store import Store, tables
from sardonyx.store.db import engines
from sardonyx.store.prefixes import has_prefix, is_prefixed, prefix_of
from sardonyx.store.reading.pages import NOTIFICATIONS, Page, read_page
from sardonyx.store.reading.unreadable import read_around
from sardonyx.store.service.delivery import deleted

_MANY_FOLLOWED = 300
_LOOKED_AHEAD = 10_000
LONGEST_PAYLOAD = 20_000
"""Bytes of a document that comes with its notification; longer ones are to be fetched."""
Filter = tuple[str, str] | None
"""`endpoint`, `subscription_id` or a tenant's `prefix`, and its value; None selects all notifications."""
_notification = tables.notification.c


def read(
    store: Store, after: int, up_to: int, limit: int, key: Filter, most_bytes: int, *, all_payloads: bool = False
) -> Page:
    """The next notifications that fit into a number of bytes, with `deleted_up_to`."""
    asked = _between(after, up_to, limit, _condition(key))
    longest = sys.maxsize if all_payloads else LONGEST_PAYLOAD

    def read_with_gap(connection: sa.Connection, query: sa.Executable) -> Page:
        page = read_page(connection, store.notification_ids, query, most_bytes, payload_bytes=longest)
        page.deleted_up_to = deleted.up_to(connection, key)
        return page

    return read_around(store, asked, read_with_gap)


def deleted_up_to(store: Store, key: Filter) -> int:
    """As `Page.deleted_up_to`."""
    with store.reading() as connection:
        return deleted.up_to(connection, key)


def firsts_of_documents(store: Store, after: int, up_to: int, limit: int, key: Filter) -> list[tuple[int, Any]]:
    """For each of the next documents, the number of its first notification, and the document's number and id."""
    columns = (_notification.number, _notification.document, _notification.document_id)
    rows = _between(after, up_to, _LOOKED_AHEAD, _condition(key)).with_only_columns(*columns).subquery().c
    first = sa.func.min(rows.number)
    asked = sa.select(first, rows.document, rows.document_id).group_by(rows.document, rows.document_id)
    with store.reading() as connection:
        return [(row[0], tuple(row[1:])) for row in connection.execute(asked.order_by(first).limit(limit))]


def _condition(key: Filter) -> sa.ColumnElement[bool]:
    if key is None:
        return sa.true()
    return is_prefixed(_notification.subscription_id, key[1]) if key[0] == "prefix" else _notification[key[0]] == key[1]


def read_any(
    store: Store, after: int, up_to: int, keys: Collection[Filter], *, limit: int, most_bytes: int, longest: int
) -> Page:
    """The next notifications that have an endpoint or pass one of the filters, and perhaps others; see `read_page`."""
    names = [key[1] for key in keys if key is not None and key[0] == "subscription_id"]
    prefixes = [key[1] for key in keys if key is not None and key[0] == "prefix"]
    column = _notification.subscription_id
    wanted = sa.or_(_notification.endpoint.is_not(None), column.in_(names))
    if prefixes:
        wanted |= has_prefix(column) & prefix_of(column).in_(prefixes)
    is_all = None in keys or "" in prefixes or len(names) + len(prefixes) > _MANY_FOLLOWED
    asked = _between(after, up_to, limit, sa.true() if is_all else wanted)
    read_within = partial(read_page, most_bytes=most_bytes, payload_bytes=LONGEST_PAYLOAD, longest=longest)
    return read_around(store, asked, lambda connection, query: read_within(connection, store.notification_ids, query))


def _between(after: int, up_to: int, limit: int, wanted: sa.ColumnElement[bool]) -> sa.Select[*tuple[Any, ...]]:
    asked = NOTIFICATIONS.where(wanted, _notification.number > after, _notification.number <= up_to)
    return asked.order_by(_notification.number).limit(limit)


def number_before(store: Store, since: datetime | None) -> int:
    """The number before the first notification made since a time; without one the last number."""
    with store.reading() as connection:
        found = None
        if since is not None:
            # SQLite keeps whole seconds, and compares them as text.
            since = since.replace(microsecond=0)
            since = since if since.year == 1 else since - timedelta(microseconds=1)
            found = connection.scalar(
                sa.select(sa.func.min(_notification.number)).where(_notification.notified_at >= since)
            )
        if found is not None:
            return int(found) - 1
        return int(engines.execute(connection, "SELECT max(number) FROM notification").fetchone()[0] or 0)
