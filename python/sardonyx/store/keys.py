"""API keys, stored by the hash of their secret."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from typing import Any

import sqlalchemy as sa

from sardonyx.store import Store, tables

_key = tables.api_key.c


@dataclass(frozen=True, slots=True)
class Key:
    """An API key without its secret. One with a `subscription_id` reads that subscription's feed and nothing else."""

    number: int
    name: str
    scopes: frozenset[str]
    made_at: datetime
    expires_at: datetime | None
    subscription_id: str | None = None

    def allows(self, scope: str) -> bool:
        """Whether the key grants a scope."""
        return scope in self.scopes or "admin" in self.scopes


def valid(store: Store, now: datetime, after: int = 0, limit: int | None = None) -> dict[str, Key]:
    """Unexpired keys by hash, oldest first, starting after the number `after`."""
    query = sa.select(tables.api_key).where(_key.number > after, _key.expires_at.is_(None) | (_key.expires_at > now))
    with store.reading() as connection:
        return {row.hash: _as_key(row) for row in connection.execute(query.order_by(_key.number).limit(limit))}


def insert(store: Store, **columns: Any) -> Key:
    """Store a new key."""
    with store.writing() as connection:
        return _as_key(connection.execute(sa.insert(tables.api_key).values(columns).returning(tables.api_key)).one())


def delete(store: Store, number: int) -> str | None:
    """Delete a key and return its hash; None if there is no such key."""
    with store.writing() as connection:
        digest: str | None = connection.scalar(
            sa.delete(tables.api_key).where(_key.number == number).returning(_key.hash)
        )
    return digest


def delete_expired(store: Store, now: datetime) -> list[str]:
    """Delete expired keys and return their hashes. Scans the table."""
    with store.writing() as connection:
        return list(connection.scalars(sa.delete(tables.api_key).where(_key.expires_at < now).returning(_key.hash)))


def _as_key(row: Any) -> Key:
    return Key(row.number, row.name, frozenset(row.scopes.split()), row.made_at, row.expires_at, row.subscription_id)
