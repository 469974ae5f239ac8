"""Which of an endpoint's notifications make up a digest."""

from __future__ import annotations

import sqlalchemy as sa

from sardonyx.store import Store, tables

_notification, _subscription, _former = tables.notification.c, tables.subscription.c, tables.former_subscription.c


def _is_delayed(name: sa.ColumnElement[str]) -> sa.ColumnElement[bool]:
    """Whether a subscription has a delay, or had one when it was removed."""
    is_it = _subscription.subscription_id == name
    was_delayed = ~sa.exists().where(is_it) & name.in_(sa.select(_former.subscription_id))
    return sa.exists().where(is_it, _subscription.delay_seconds.is_not(None)) | was_delayed


def _between(endpoint_id: str, after: int, up_to: int) -> sa.ColumnElement[bool]:
    return sa.and_(_notification.endpoint == endpoint_id, _notification.number > after, _notification.number <= up_to)


def numbers(store: Store, endpoint_id: str, after: int, up_to: int, *, delayed: bool, limit: int) -> list[int]:
    """The first numbers in a range of an endpoint's notifications from subscriptions with a delay, or without."""
    is_delayed = _is_delayed(_notification.subscription_id)
    asked = sa.select(_notification.number).where(
        _between(endpoint_id, after, up_to), is_delayed if delayed else ~is_delayed
    )
    with store.reading() as connection:
        return list(connection.scalars(asked.order_by(_notification.number).limit(limit)))


def last_delayed(store: Store, endpoint_id: str, after: int) -> int:
    """The number of an endpoint's last notification from a subscription with a delay; at least `after`."""
    asked = sa.select(_notification.number).where(
        _notification.endpoint == endpoint_id, _notification.number > after, _is_delayed(_notification.subscription_id)
    )
    with store.reading() as connection:
        return connection.scalar(asked.order_by(_notification.number.desc()).limit(1)) or after


def extent(store: Store, endpoint_id: str, after: int, up_to: int) -> tuple[int, int]:
    """How many notifications an endpoint has between two numbers, and the number of the last one, or else `after`."""
    asked = sa.select(sa.func.count(), sa.func.max(_notification.number)).where(_between(endpoint_id, after, up_to))
    with store.reading() as connection:
        count, last = connection.execute(asked).one()
    return count, last or after
