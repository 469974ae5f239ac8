"""Snapshots of join state in the database, where backups and a standby find them."""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

import sqlalchemy as sa

from sardonyx.store import tables
from sardonyx.store.db.database import Database

__all__ = ["OPERATOR", "Snapshot", "advance", "delete", "load", "save"]

OPERATOR = ""
"""In place of a tenant, for the joins that belong to none."""
_PART_BYTES = 4 * 1024 * 1024
_snapshot = tables.join_snapshot.c


class Snapshot(NamedTuple):
    """The state of one tenant's joins."""

    document: int
    """The number of the last document that it covers."""
    content: bytes


def save(database: Database, tenant: str, snapshot: Snapshot) -> None:
    """Replace a tenant's snapshot, atomically."""
    with database.writing() as connection:
        connection.execute(sa.delete(tables.join_snapshot).filter_by(tenant=tenant))
        for part, start in enumerate(range(0, len(snapshot.content), _PART_BYTES)):
            row = {"tenant": tenant, "part": part, "document": snapshot.document}
            content = snapshot.content[start : start + _PART_BYTES]
            connection.execute(sa.insert(tables.join_snapshot), {**row, "content": content})


def load(database: Database, tenant: str) -> Snapshot | None:
    """A tenant's snapshot, if there is one."""
    asked = sa.select(_snapshot.document, _snapshot.content).filter_by(tenant=tenant).order_by(_snapshot.part)
    with database.reading() as connection:
        parts = connection.execute(asked).all()
    return Snapshot(parts[0].document, b"".join(part.content for part in parts)) if parts else None


def delete(database: Database, tenant: str) -> None:
    """Remove a tenant's snapshot."""
    with database.writing() as connection:
        connection.execute(sa.delete(tables.join_snapshot).filter_by(tenant=tenant))


def advance(database: Database, document: int, but: Collection[str]) -> None:
    """Record that the snapshots of all tenants but some are also the state after a later document."""
    is_current = _snapshot.tenant.not_in([OPERATOR, *but]) & (_snapshot.document < document)
    with database.writing() as connection:
        connection.execute(sa.update(tables.join_snapshot).where(is_current).values(document=document))
