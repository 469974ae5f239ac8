"""Requests that a recipient confirm an endpoint, and the answers."""

from __future__ import annotations

from datetime import datetime
from typing import Any

import sqlalchemy as sa

from sardonyx.store import Store, tables
from sardonyx.store.service.delivery.endpoints import PAUSED_BY_USER, skip_unsubscribed

_request, _endpoint = tables.confirmation.c, tables.endpoint.c


def count(store: Store, since: datetime, **wanted: str) -> int:
    """The unanswered requests since a time that have the given column values."""
    asked = sa.select(sa.func.count()).select_from(tables.confirmation).filter_by(**wanted)
    with store.reading() as connection:
        return connection.execute(asked.where(_request.requested_at > since)).scalar_one()


def add(store: Store, expired: datetime, **values: Any) -> None:
    """Record a request, and delete those made up to the time `expired`."""
    with store.writing() as connection:
        connection.execute(sa.delete(tables.confirmation).where(_request.requested_at <= expired))
        connection.execute(sa.insert(tables.confirmation).values(values))


def withdraw(store: Store, token_hash: str) -> None:
    """Delete a request that was not sent."""
    with store.writing() as connection:
        connection.execute(sa.delete(tables.confirmation).filter_by(token_hash=token_hash))


def mark_sent(store: Store, unsubscribe_token: str) -> None:
    """Record that a first request was sent, unless the recipient has changed or answered meanwhile."""
    with store.writing() as connection:
        _forget_failures(connection, unsubscribe_token)
        connection.execute(_unsent(unsubscribe_token).values(confirmation="pending"))


def note_unsent(store: Store, unsubscribe_token: str, **values: Any) -> None:
    """Set columns of an endpoint whose first request is still to be sent."""
    with store.writing() as connection:
        connection.execute(_unsent(unsubscribe_token).values(values))


def due(store: Store, now: datetime, changed_before: datetime, limit: int, **wanted: str) -> list[Any]:
    """The rows of the endpoints whose first request is to be tried again; without a `due_at`, if they are not new."""
    is_left = _endpoint.due_at.is_(None) & ((_endpoint.attempts > 0) | (_endpoint.changed_at <= changed_before))
    asked = sa.select(tables.endpoint).filter_by(confirmation="unsent", paused_at=None, **wanted)
    asked = asked.where((_endpoint.due_at <= now) | is_left).order_by(_endpoint.attempts).limit(limit)
    with store.reading() as connection:
        return list(connection.execute(asked))


def _unsent(unsubscribe_token: str) -> sa.Update:
    return sa.update(tables.endpoint).filter_by(unsubscribe_token=unsubscribe_token, confirmation="unsent")


def _forget_failures(connection: sa.Connection, unsubscribe_token: str) -> None:
    unsent = _unsent(unsubscribe_token)
    refused = unsent.where(_endpoint.paused_reason != PAUSED_BY_USER)
    connection.execute(refused.values(paused_at=None, paused_reason=None))
    connection.execute(unsent.values(attempts=0, failing_since=None, due_at=None))


def endpoint_of(store: Store, token_hash: str, since: datetime) -> Any | None:
    """The row of the endpoint that a request since a time is for, if its recipient is still the same."""
    token = sa.select(_request.unsubscribe_token).where(
        _request.token_hash == token_hash, _request.requested_at > since
    )
    with store.reading() as connection:
        return connection.execute(sa.select(tables.endpoint).where(_endpoint.unsubscribe_token.in_(token))).first()


def answer(store: Store, endpoint_id: str, *, unsubscribe_token: str, confirmation: str, mailbox: str) -> None:
    """Record a recipient's answer, and delete the requests that it settles."""
    endpoint = sa.update(tables.endpoint).filter_by(endpoint_id=endpoint_id, unsubscribe_token=unsubscribe_token)
    requests = sa.delete(tables.confirmation).filter_by(mailbox=mailbox, unsubscribe_token=unsubscribe_token)
    with store.writing() as connection:
        _forget_failures(connection, unsubscribe_token)
        skip_unsubscribed(connection, [endpoint_id])
        connection.execute(endpoint.values(confirmation=confirmation))
        connection.execute(requests)
