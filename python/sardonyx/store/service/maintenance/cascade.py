"""Deletes documents and notifications by their numbers, with the rows that refer to them."""

from __future__ import annotations

import json
from collections.abc import Sequence

import sqlalchemy as sa

from sardonyx.store.db.failures import ConflictError
from sardonyx.store.service.delivery.deleted import LastDeleted

__all__ = ["AMONG", "among", "delete_documents", "delete_notifications", "numbers_parameter"]

AMONG = {
    "sqlite": "IN (SELECT value FROM json_each(:numbers))",
    # The subquery keeps the planner from estimating each element.
    "postgresql": "= ANY (CAST((SELECT CAST(:numbers AS bigint[])) AS bigint[]))",
}
"""By dialect, the SQL that compares a column with a `numbers_parameter`."""
_LAST_DELETED = "SELECT subscription_id, endpoint, max(number) FROM {} GROUP BY subscription_id, endpoint"


def numbers_parameter(connection: sa.Connection, numbers: Sequence[int]) -> dict[str, str]:
    """Any count of numbers as the one parameter of `AMONG`."""
    text = json.dumps(numbers)
    return {"numbers": text if connection.dialect.name == "sqlite" else f"{{{text[1:-1]}}}"}


def among(connection: sa.Connection, column: sa.Column[int], numbers: Sequence[int]) -> sa.ColumnElement[bool]:
    """The condition that a column has one of any count of numbers, for a statement with no other such condition."""
    text = f"{column.table.name}.{column.name} {AMONG[connection.dialect.name]}"
    return sa.and_(sa.text(text).bindparams(**numbers_parameter(connection, numbers)))


def delete_notifications(connection: sa.Connection, numbers: Sequence[int]) -> Sequence[LastDeleted]:
    """Delete notifications. The result is for `deleted.note`."""
    return _delete_notifications(connection, "number", numbers_parameter(connection, numbers))


def delete_documents(connection: sa.Connection, numbers: Sequence[int]) -> Sequence[LastDeleted]:
    """Delete documents with their notifications. The result is for `deleted.note`. Raises `ConflictError`."""
    chosen, among = numbers_parameter(connection, numbers), AMONG[connection.dialect.name]
    deleted = _delete_notifications(connection, "document", chosen)
    # If that statement has waited for a redirection, it has not seen the notifications under their new numbers.
    # The foreign key would delete these, although their endpoint is still to get them.
    if connection.scalar(sa.text(f"SELECT count(*) FROM notification WHERE document {among}"), chosen):
        raise ConflictError("notifications of expired documents appear while retention deletes them")
    connection.execute(sa.text(f"DELETE FROM sardonyx_document_key WHERE document {among}"), chosen)
    connection.execute(sa.text(f"DELETE FROM document WHERE number {among}"), chosen)
    return deleted


def _delete_notifications(connection: sa.Connection, column: str, chosen: dict[str, str]) -> Sequence[LastDeleted]:
    notifications = f"notification WHERE {column} {AMONG[connection.dialect.name]}"
    if connection.dialect.name == "sqlite":
        rows = connection.execute(sa.text(_LAST_DELETED.format(notifications)), chosen).all()
        connection.execute(sa.text(f"DELETE FROM {notifications}"), chosen)
    else:
        # Between two statements, another transaction could redirect a notification.
        delete = f"WITH deleted AS (DELETE FROM {notifications} RETURNING subscription_id, endpoint, number)"
        rows = connection.execute(sa.text(f"{delete} {_LAST_DELETED.format('deleted')}"), chosen).all()
    return [LastDeleted(*row) for row in rows]
