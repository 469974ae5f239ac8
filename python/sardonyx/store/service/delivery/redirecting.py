"""Hands the undelivered notifications of subscriptions from one endpoint to another.

Each function takes `moves`: by the id of a subscription, the endpoint that it leaves.
"""

from __future__ import annotations

from collections.abc import Mapping

import sqlalchemy as sa

from sardonyx.store import tables
from sardonyx.store.service.counters.writing import subtract_notifications
from sardonyx.store.service.matches import uncount

__all__ = ["backlogged", "redirect", "redirect_delayed"]

_notification, _letter = tables.notification.c, tables.dead_letter.c
_COLUMNS = _notification.keys()


def backlogged(connection: sa.Connection, moves: Mapping[str, str]) -> dict[str, str]:
    """The moves of the subscriptions whose notifications wait for the former endpoint, or were refused by it."""
    if not moves:
        return {}
    endpoint = tables.endpoint.c
    is_waiting = (endpoint.endpoint_id == _notification.endpoint) & (_notification.number > endpoint.cursor)
    waiting = _found(connection, tables.notification, moves, is_waiting)
    return waiting | _found(connection, tables.dead_letter, moves, _letter.notification.is_not(None))


def redirect_delayed(connection: sa.Connection, moves: Mapping[str, str]) -> None:
    """Give each subscription's new endpoint the matches that wait for a delay."""
    for table in (tables.former_subscription, tables.held_notification):
        for endpoint_id, subscription_ids in _by_endpoint(_found(connection, table, moves, sa.true())).items():
            update = sa.update(table).where(_has_left(table, subscription_ids, endpoint_id))
            connection.execute(update.values(endpoint=_new_endpoint(table)))


def redirect(connection: sa.Connection, moves: Mapping[str, str]) -> None:
    """Give each subscription's new endpoint the logged notifications that have not reached the former one.

    These wait for that endpoint, or it has refused them for good. The cursor of the new endpoint may be past them, so
    they move to the end of the log. They keep their ids, times and order. The former workers must be stopped.
    """
    for endpoint_id, subscription_ids in _by_endpoint(moves).items():
        _redirect(connection, subscription_ids, endpoint_id)


def _new_endpoint(table: sa.FromClause) -> sa.ColumnElement[str]:
    known = tables.subscription.c
    return sa.select(known.endpoint).where(known.subscription_id == table.c.subscription_id).scalar_subquery()


def _has_left(table: sa.Table, subscription_ids: list[str], endpoint_id: str) -> sa.ColumnElement[bool]:
    """Whether a row is for an endpoint, and its subscription now has another one."""
    is_listed = table.c.subscription_id.in_(subscription_ids) & (table.c.endpoint == endpoint_id)
    return is_listed & (_new_endpoint(table) != endpoint_id)


def _by_endpoint(moves: Mapping[str, str]) -> dict[str, list[str]]:
    groups: dict[str, list[str]] = {}
    for subscription_id, endpoint_id in moves.items():
        groups.setdefault(endpoint_id, []).append(subscription_id)
    return groups


def _found(
    connection: sa.Connection, table: sa.Table, moves: Mapping[str, str], condition: sa.ColumnElement[bool]
) -> dict[str, str]:
    """The moves for which a table has a row that meets a condition."""
    if not moves:
        return {}
    pairs = sa.select(table.c.subscription_id, table.c.endpoint).distinct()
    pairs = pairs.where(table.c.subscription_id.in_(list(moves)), table.c.endpoint.in_(set(moves.values())), condition)
    return {name: endpoint_id for name, endpoint_id in connection.execute(pairs) if moves[name] == endpoint_id}


def _redirect(connection: sa.Connection, subscription_ids: list[str], endpoint_id: str) -> None:
    is_refusal = _has_left(tables.dead_letter, subscription_ids, endpoint_id)
    refused = sa.select(_letter.notification).where(is_refusal)
    cursor = sa.select(tables.endpoint.c.cursor).filter_by(endpoint_id=endpoint_id).scalar_subquery()
    is_missed = _has_left(tables.notification, subscription_ids, endpoint_id) & (
        (_notification.number > cursor) | _notification.number.in_(refused)
    )
    # A copy beside its original would break the unique index, and results may not fit into memory.
    schema = "temp" if connection.dialect.name == "sqlite" else "pg_temp"
    moved = sa.table("sardonyx_moved", *map(sa.column, _COLUMNS), schema=schema)
    connection.exec_driver_sql("CREATE TEMPORARY TABLE sardonyx_moved AS SELECT * FROM notification LIMIT 0")
    connection.execute(sa.insert(moved).from_select(_COLUMNS, sa.select(tables.notification).where(is_missed)))
    numbers = sa.select(moved.c.number)
    for subscription_id in connection.scalars(sa.select(moved.c.subscription_id).distinct()).all():
        uncount(connection, subscription_id, numbers.where(moved.c.subscription_id == subscription_id))
    connection.execute(sa.delete(tables.notification).where(_notification.number.in_(numbers)))
    connection.execute(sa.delete(tables.dead_letter).where(is_refusal, _letter.notification.in_(numbers)))
    subtract_notifications(connection, moved)
    kept = [name for name in _COLUMNS if name not in ("number", "endpoint")]
    again = sa.select(*(moved.c[name] for name in kept), _new_endpoint(moved)).order_by(moved.c.number)
    connection.execute(sa.insert(tables.notification).from_select([*kept, "endpoint"], again))
    connection.exec_driver_sql(f"DROP TABLE {schema}.sardonyx_moved")
