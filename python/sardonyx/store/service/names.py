"""Finds subscriptions by the names that people see, and tells which ids have been used."""

from __future__ import annotations

import sqlalchemy as sa

from sardonyx.store import tables
from sardonyx.store.prefixes import is_prefixed
from sardonyx.store.reading.queries import Queries

__all__ = ["first_names", "ids_named", "is_id_used"]

_subscription = tables.subscription.c


def ids_named(queries: Queries, name: str, prefix: str, limit: int = 2) -> list[str]:
    """The oldest subscriptions with this display name, or else this id, among the stored ids with a `prefix`."""
    found = sa.select(_subscription.number, _subscription.subscription_id)
    found = found.where(queries.scope.owns_row(_subscription.subscription_id))
    # Two queries, since each needs another index.
    named = found.where(
        _subscription.display_name.is_not(None),
        _subscription.display_name == name,
        is_prefixed(_subscription.subscription_id, prefix),
    )
    unnamed = found.where(_subscription.display_name.is_(None), _subscription.subscription_id == prefix + name)
    with queries.store.reading() as connection:
        rows = connection.execute(sa.union_all(named, unnamed).order_by("number").limit(limit))
        return [queries.scope.shown(row.subscription_id) for row in rows]


def first_names(queries: Queries, limit: int) -> list[str]:
    """The names of the account's oldest subscriptions. The operator does not get the tenants' names."""
    is_own = is_prefixed(_subscription.subscription_id, queries.scope.prefix)
    asked = sa.select(_subscription.subscription_id, _subscription.display_name).where(is_own)
    with queries.store.reading() as connection:
        rows = connection.execute(asked.order_by(_subscription.number).limit(limit))
        return [row.display_name or queries.scope.shown(row.subscription_id) for row in rows]


def is_id_used(queries: Queries, subscription_id: str) -> bool:
    """Whether a subscription has this id, or has ever had it."""
    stored_id = queries.scope.stored(subscription_id)
    uses = (
        sa.exists().where(table.c.subscription_id == stored_id) for table in (tables.subscription, tables.unregistered)
    )
    with queries.store.reading() as connection:
        return bool(connection.scalar(sa.select(sa.or_(*uses))))
