"""The subscriptions whose messages have reader links, and the subscriptions that their readers have stopped.

A stop belongs to a subscription's number and to an address. It therefore survives an edit and a move to another
endpoint with that address, and does not apply to a later subscription with the same id. All ids are stored ids.
"""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime
from typing import Any, NamedTuple

import sqlalchemy as sa

from sardonyx.store import Store, tables
from sardonyx.store.contents import select_among

_subscription, _endpoint, _notification = tables.subscription.c, tables.endpoint.c, tables.notification.c
_stop, _linked = tables.stop.c, tables.linked_subscription.c

_IS_MAIL = _endpoint.recipient.like("_%@%")
READER = sa.case(
    (_IS_MAIL, sa.func.lower(_endpoint.recipient)),
    else_=_endpoint.channel + " " + _endpoint.recipient,
)
"""An endpoint's reader: a mail address in any case and on any channel, or else a channel with its recipient."""

_DELIVERED = tables.subscription.join(tables.endpoint, _endpoint.endpoint_id == _subscription.endpoint)
_IS_OF_SUBSCRIPTION = sa.and_(
    _stop.subscription == _subscription.number, _stop.subscription_id == _subscription.subscription_id
)
_IS_OWN_STOP = _IS_OF_SUBSCRIPTION & (_stop.reader == READER)
_STOPS = sa.select(
    _subscription.subscription_id, _endpoint.endpoint_id, _endpoint.recipient, _stop.stopped_at
).select_from(_DELIVERED.join(tables.stop, _IS_OWN_STOP))
_IS_REGISTERED = sa.exists().where(_IS_OF_SUBSCRIPTION).correlate(tables.stop)
_IS_STOPPED_MATCH = sa.and_(
    _notification.subscription_id == _stop.subscription_id,
    _IS_REGISTERED | (_notification.number <= _stop.removed_after),
)


class Stop(NamedTuple):
    """A subscription that its present reader has stopped."""

    subscription_id: str
    endpoint_id: str
    recipient: str
    stopped_at: datetime


class Readership(NamedTuple):
    """A subscription with its present reader."""

    number: int
    subscription_id: str
    display_name: str | None
    endpoint_id: str
    recipient: str
    reader: str
    stopped_at: datetime | None


def with_links(store: Store, numbers: Iterable[int]) -> set[int]:
    """Select the subscriptions that have reader links regardless of their endpoint's setting."""
    asked = sa.select(_linked.subscription).where(_linked.subscription.in_(sa.bindparam("keys", expanding=True)))
    with store.reading() as connection:
        return {row[0] for row in select_among(connection, asked, set(numbers))}


def link_status(store: Store, subscription_id: str) -> tuple[int | None, bool]:
    """The number of a subscription, or None if it is removed, and whether it has reader links of its own."""
    has_links = sa.exists().where(_linked.subscription == _subscription.number)
    asked = sa.select(_subscription.number, has_links).where(_subscription.subscription_id == subscription_id)
    with store.reading() as connection:
        row = connection.execute(asked).first()
    return (None, False) if row is None else (row[0], bool(row[1]))


def registered(store: Store, subscription_ids: Iterable[str]) -> set[str]:
    """Select the ids of the subscriptions that have not been removed."""
    is_wanted = _subscription.subscription_id.in_(sa.bindparam("keys", expanding=True))
    asked = sa.select(_subscription.subscription_id).where(is_wanted)
    with store.reading() as connection:
        return {row[0] for row in select_among(connection, asked, set(subscription_ids))}


def stop_secret(store: Store) -> str:
    """The key that signs stop links."""
    with store.reading() as connection:
        return str(connection.execute(sa.select(tables.stop_secret.c.secret)).scalar_one())


def notification_key(store: Store, number: int) -> Any | None:
    """The columns that identify a notification, its `endpoint` and `document`, without reading its result."""
    asked = sa.select(*_notification["number", "subscription_id", "document_id", "notified_at", "endpoint", "document"])
    with store.reading() as connection:
        return connection.execute(asked.filter_by(number=number)).first()


def readership(store: Store, number: int) -> Readership | None:
    """The subscription of a number; None unless it is delivered to a mail address. A chat has several readers."""
    columns = (*_subscription["number", "subscription_id", "display_name"], *_endpoint["endpoint_id", "recipient"])
    asked = sa.select(*columns, READER, _stop.stopped_at).select_from(_DELIVERED.outerjoin(tables.stop, _IS_OWN_STOP))
    with store.reading() as connection:
        row = connection.execute(asked.where(_subscription.number == number, _IS_MAIL)).first()
    return None if row is None else Readership._make(row)


def stopped(store: Store, subscription_ids: Iterable[str] | None = None) -> dict[str, Stop]:
    """By id, the subscriptions that their present readers have stopped, among the given subscriptions or all."""
    rows: Iterable[Any]
    with store.reading() as connection:
        if subscription_ids is None:
            rows = connection.execute(_STOPS.where(_subscription.number.in_(sa.select(_stop.subscription))))
        else:
            asked = _STOPS.where(_subscription.subscription_id.in_(sa.bindparam("keys", expanding=True)))
            rows = select_among(connection, asked, set(subscription_ids))
        return {row[0]: Stop(*row) for row in rows}


def endpoints_of(store: Store, reader: str) -> list[str]:
    """The ids of a reader's endpoints."""
    with store.reading() as connection:
        return list(connection.scalars(sa.select(_endpoint.endpoint_id).where(READER.in_([reader]))))


def set_stop(store: Store, alert: Readership, stopped_at: datetime | None) -> None:
    """Record a stop, or with None delete it."""
    key = {"reader": alert.reader, "subscription": alert.number}
    with store.writing() as connection:
        connection.execute(sa.delete(tables.stop).filter_by(**key))
        if stopped_at is not None:
            row = {**key, "subscription_id": alert.subscription_id, "stopped_at": stopped_at}
            connection.execute(sa.insert(tables.stop).values(row))


def withhold(store: Store, endpoint_id: str, after: int | None = None, up_to: int = 2**63 - 1) -> bool:
    """Detach from an endpoint its notifications of stopped subscriptions; returns whether there were any.

    They stay in the log for the owner. By default the range begins at the stored cursor, so the endpoint's worker
    must then be stopped.
    """
    with store.reading() as connection:
        row = connection.execute(
            sa.select(READER, _endpoint.cursor).where(_endpoint.endpoint_id == endpoint_id)
        ).first()
        if row is None:
            return False
        reader, cursor = row
        is_stopped = sa.and_(
            _notification.endpoint == endpoint_id,
            _notification.number > (cursor if after is None else after),
            _notification.number <= up_to,
            sa.exists().where(_stop.reader == reader, _IS_STOPPED_MATCH).correlate(tables.notification),
        )
        if not connection.scalar(sa.select(sa.exists().where(is_stopped))):
            return False
    with store.writing() as connection:
        connection.execute(sa.update(tables.notification).where(is_stopped).values(endpoint=None))
    return True


def endpoints_to_withhold_from(store: Store) -> list[str]:
    """The endpoints for which notifications of stopped subscriptions wait."""
    waits = sa.exists().where(
        _notification.endpoint == _endpoint.endpoint_id,
        _notification.number > _endpoint.cursor,
        _IS_STOPPED_MATCH,
    )
    asked = sa.select(_endpoint.endpoint_id).join(tables.stop, _stop.reader == READER).where(waits)
    with store.reading() as connection:
        return list(connection.scalars(asked.distinct()))


def forget_removed(store: Store) -> None:
    """Delete the rows of removed subscriptions, once none of their notifications can still be delivered."""
    has_matches = sa.exists().where(_IS_STOPPED_MATCH, _notification.endpoint.is_not(None)).correlate(tables.stop)
    for table, is_obsolete in (
        (tables.linked_subscription, ~sa.exists().where(_subscription.number == _linked.subscription)),
        (tables.stop, ~_IS_REGISTERED & ~has_matches),
    ):
        with store.reading() as connection:
            if connection.execute(sa.select(table).where(is_obsolete).limit(1)).first() is None:
                continue
        with store.writing() as connection:
            connection.execute(sa.delete(table).where(is_obsolete))
