"""The undelivered notifications of one subscription, which is given by its stored id."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection

import sqlalchemy as sa

from sardonyx.store import Store, tables
from sardonyx.store.notifications import release_unread
from sardonyx.store.reading.by_subscription import by_subscription
from sardonyx.store.reading.queries import MANY
from sardonyx.store.refusals import around_refusals

__all__ = ["discard", "release", "waiting"]

_notification = tables.notification.c
_endpoint = tables.endpoint.c


def waiting(store: Store, subscription_id: str) -> Counter[str]:
    """By endpoint, how many of the subscription's newest 10,000 notifications are still to be delivered."""
    newest = by_subscription(sa.select(*_notification["number", "endpoint"]), subscription_id, newest=True)
    logged = newest.limit(MANY).subquery().c
    held = tables.held_notification.c
    counts = sa.select(_endpoint.endpoint_id, sa.func.count()).group_by(_endpoint.endpoint_id)
    counts = counts.where(_endpoint.confirmation.is_distinct_from("unsubscribed"))
    found = Counter[str]()
    with store.reading() as connection:
        for query in (
            counts.where(logged.endpoint == _endpoint.endpoint_id, logged.number > _endpoint.cursor),
            counts.where(held.endpoint == _endpoint.endpoint_id, held.subscription_id == subscription_id),
        ):
            found.update({row[0]: row[1] for row in connection.execute(query)})
    return found


def discard(store: Store, subscription_id: str, endpoint_ids: Collection[str]) -> None:
    """Detach the notifications from these endpoints, whose workers must be stopped. They stay in the log."""
    with store.writing() as connection:
        for table in (tables.former_subscription, tables.held_notification):
            connection.execute(sa.update(table).filter_by(subscription_id=subscription_id).values(endpoint=None))
        for endpoint_id in endpoint_ids:
            cursor = sa.select(_endpoint.cursor).filter_by(endpoint_id=endpoint_id).correlate(None).scalar_subquery()
            is_waiting = (_notification.endpoint == endpoint_id) & (_notification.number > cursor)
            own = sa.update(tables.notification).where(is_waiting, _notification.subscription_id == subscription_id)
            connection.execute(own.values(endpoint=None))
            if not connection.scalar(sa.select(sa.exists().where(is_waiting))):
                idle = sa.update(tables.endpoint).filter_by(endpoint_id=endpoint_id)
                connection.execute(idle.values(held_until=None, tried_up_to=None))


def release(store: Store, subscription_id: str) -> None:
    """Log the notifications that wait for the subscription's former delay."""

    def write() -> None:
        with store.writing() as connection:
            release_unread(connection, [subscription_id])

    around_refusals(write)
