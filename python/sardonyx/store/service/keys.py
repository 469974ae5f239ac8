"""API keys, stored by the hash of their secret."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from typing import Any

import sqlalchemy as sa

from sardonyx.store import Store, tables

_key = tables.api_key.c

NO_PARENT = 0
"""The `parent` of a browser session that began with no API key, such as with the link printed at start-up."""
SESSION_NAME = "a browser"


@dataclass(frozen=True, slots=True)
class Key:
    """An API key without its secret. One with a `subscription_id` reads that subscription's feed and nothing else."""

    number: int
    name: str
    scopes: frozenset[str]
    made_at: datetime
    expires_at: datetime | None
    subscription_id: str | None = None
    tenant: str | None = None
    """Whose it is; None: the operator's."""
    parent: int | None = None
    """For a browser session, the number of the key that it signed in with."""

    @property
    def is_session(self) -> bool:
        """Whether it is a browser session."""
        return self.parent is not None

    @property
    def is_counted(self) -> bool:
        """Whether it counts towards its tenant's quota: it is neither a browser session nor a feed key."""
        return self.parent is None and self.subscription_id is None

    def allows(self, scope: str) -> bool:
        """Whether the key grants a scope. A tenant that may subscribe may also read."""
        reads_own = scope == "read" and self.tenant is not None and "subscribe" in self.scopes
        return scope in self.scopes or "admin" in self.scopes or reads_own


def valid(store: Store, now: datetime, after: int = 0, limit: int | None = None) -> dict[str, Key]:
    """Unexpired keys by hash, oldest first, starting after the number `after`."""
    query = sa.select(tables.api_key).where(_key.number > after, _key.expires_at.is_(None) | (_key.expires_at > now))
    with store.reading() as connection:
        return {row.hash: _as_key(row) for row in connection.execute(query.order_by(_key.number).limit(limit))}


def insert(store: Store, **columns: Any) -> Key:
    """Store a new key."""
    with store.writing() as connection:
        return _as_key(connection.execute(sa.insert(tables.api_key).values(columns).returning(tables.api_key)).one())


def delete(store: Store, number: int) -> list[str]:
    """Delete a key and the browser sessions that began with it; returns their hashes."""
    if number == NO_PARENT:
        return []
    statement = sa.delete(tables.api_key).where((_key.number == number) | (_key.parent == number))
    with store.writing() as connection:
        return list(connection.scalars(statement.returning(_key.hash)))


def delete_expired(store: Store, now: datetime) -> list[str]:
    """Delete expired keys and return their hashes. Scans the table."""
    with store.writing() as connection:
        return list(connection.scalars(sa.delete(tables.api_key).where(_key.expires_at < now).returning(_key.hash)))


def _as_key(row: Any) -> Key:
    scopes = frozenset(row.scopes.split())
    return Key(row.number, row.name, scopes, row.made_at, row.expires_at, row.subscription_id, row.tenant, row.parent)
