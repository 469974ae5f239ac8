"""The channels that the operator has added through the API or the console."""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

import sqlalchemy as sa

from sardonyx.store import Store, tables

_channel, _endpoint = tables.channel.c, tables.endpoint.c


@dataclass(frozen=True, slots=True)
class StoredChannel:
    """A row of the table `sardonyx_channel`."""

    name: str
    fields: dict[str, Any]
    """All that may be shown."""
    secret: str = field(repr=False)
    changed_at: datetime


def load(store: Store) -> dict[str, StoredChannel]:
    """All of them, by name."""
    with store.reading() as connection:
        rows = connection.execute(sa.select(tables.channel).order_by(_channel.name))
        return {row.name: StoredChannel(row.name, json.loads(row.fields), row.secret, row.changed_at) for row in rows}


def put(store: Store, channel: StoredChannel) -> None:
    """Add a channel, or replace that of the same name."""
    values = {"fields": json.dumps(channel.fields), "secret": channel.secret, "changed_at": channel.changed_at}
    with store.writing() as connection:
        if not connection.execute(sa.update(tables.channel).filter_by(name=channel.name).values(values)).rowcount:
            connection.execute(sa.insert(tables.channel).values(name=channel.name, **values))


def delete(store: Store, name: str) -> None:
    """Remove a channel."""
    with store.writing() as connection:
        connection.execute(sa.delete(tables.channel).filter_by(name=name))


def endpoint_counts(store: Store) -> dict[str, int]:
    """By channel, how many endpoints name it."""
    asked = sa.select(_endpoint.channel, sa.func.count()).where(_endpoint.channel.is_not(None))
    with store.reading() as connection:
        return {row[0]: row[1] for row in connection.execute(asked.group_by(_endpoint.channel))}


def recipients(store: Store, name: str) -> dict[str, str | None]:
    """By stored id, the recipients of the endpoints that name a channel."""
    asked = sa.select(_endpoint.endpoint_id, _endpoint.recipient).filter_by(channel=name)
    with store.reading() as connection:
        return {row[0]: row[1] for row in connection.execute(asked.order_by(_endpoint.endpoint_id))}


def end_backoff(store: Store, name: str) -> None:
    """Make the next attempt of each endpoint of a channel due now."""
    waits = sa.update(tables.endpoint).where(_endpoint.channel == name, _endpoint.due_at.is_not(None))
    with store.writing() as connection:
        connection.execute(waits.values(due_at=None))
