"""Deletes documents and notifications by their numbers, with the rows that refer to them.

PostgreSQL runs a trigger for each foreign key and each deleted document, which is most of the cost of retention. If the
role may set `session_replication_role`, a transaction turns these triggers off, and deletes from each table in one
statement. That setting would also turn off a user's triggers, rules and foreign keys on `document`, so it is not used
if there are any.
"""

from __future__ import annotations

import json
from collections.abc import Sequence

import sqlalchemy as sa

from sardonyx.store import tables
from sardonyx.store.db.catalog import executor
from sardonyx.store.service.delivery.deleted import LastDeleted

__all__ = ["AMONG", "delete_documents", "delete_notifications", "numbers_parameter"]

AMONG = {
    "sqlite": "IN (SELECT value FROM json_each(:numbers))",
    # The subquery keeps the planner from estimating each element.
    "postgresql": "= ANY (CAST((SELECT CAST(:numbers AS bigint[])) AS bigint[]))",
}
"""By dialect, the SQL that compares a column with a `numbers_parameter`."""
_DEPENDENTS = [
    table
    for table in tables.metadata.tables.values()
    if any(key.references(tables.document) for key in table.foreign_keys)
]
_NAMES = ", ".join(table.name for table in (tables.document, *_DEPENDENTS))
_OIDS = f"CAST('{{{_NAMES}}}' AS regclass[])"
_HAS_PRIVILEGES = f"""
SELECT bool_and(has_table_privilege(name, 'SELECT') AND has_table_privilege(name, 'DELETE'))
FROM unnest({_OIDS}) AS name
"""
_HAS_ONLY_OUR_CASCADES = f"""
SELECT NOT EXISTS (
    SELECT FROM pg_class WHERE oid = ANY ({_OIDS}) AND (relhasrules OR relrowsecurity OR relhassubclass)
) AND count(*) = {len(_DEPENDENTS)} AND bool_and(
    tgconstrrelid = ANY ({_OIDS}) AND tgfoid = CAST('"RI_FKey_cascade_del"' AS regproc)
)
FROM pg_trigger WHERE tgrelid = CAST('document' AS regclass) AND tgtype & 8 <> 0  -- it fires on DELETE
"""
_DELETE_DEPENDENTS = "WITH {} SELECT".format(
    ", ".join(
        f"deleted_{table.name} AS (DELETE FROM {table.name} WHERE document {AMONG['postgresql']})"
        for table in _DEPENDENTS
        if table is not tables.notification
    )
)
_LAST_DELETED = "SELECT subscription_id, endpoint, max(number) FROM {} GROUP BY subscription_id, endpoint"


def numbers_parameter(connection: sa.Connection, numbers: Sequence[int]) -> dict[str, str]:
    """Any count of numbers as the one parameter of `AMONG`."""
    text = json.dumps(numbers)
    return {"numbers": text if connection.dialect.name == "sqlite" else f"{{{text[1:-1]}}}"}


def delete_notifications(connection: sa.Connection, numbers: Sequence[int]) -> Sequence[LastDeleted]:
    """Delete notifications. The result is for `deleted.note`."""
    return _delete_notifications(connection, "number", numbers_parameter(connection, numbers))


def delete_documents(connection: sa.Connection, numbers: Sequence[int]) -> Sequence[LastDeleted]:
    """Delete documents, on PostgreSQL in READ COMMITTED. The result is for `deleted.note`."""
    chosen = numbers_parameter(connection, numbers)
    documents = sa.text(f"DELETE FROM document WHERE number {AMONG[connection.dialect.name]}")
    if not _may_skip_triggers(connection):
        deleted = _delete_notifications(connection, "document", chosen)
        connection.execute(documents, chosen)
        return deleted
    connection.exec_driver_sql("SET LOCAL session_replication_role = replica")
    # This waits for transactions that are adding a reference, so the following statements see their rows.
    connection.execute(documents, chosen)
    connection.exec_driver_sql("SET LOCAL session_replication_role = DEFAULT")
    connection.execute(sa.text(_DELETE_DEPENDENTS), chosen).close()
    return _delete_notifications(connection, "document", chosen)


def _may_skip_triggers(connection: sa.Connection) -> bool:
    if connection.dialect.name != "postgresql":
        return False
    execute = executor(connection)
    if (connection.dialect.server_version_info or ()) >= (15,):
        may_set = "has_parameter_privilege('session_replication_role', 'SET')"
    else:
        may_set = "current_setting('is_superuser') = 'on'"
    if not execute(f"SELECT {may_set} AND ({_HAS_PRIVILEGES})")[0][0]:
        return False
    # DELETE takes this lock anyway. It keeps others from adding a trigger or a foreign key after the check.
    execute("LOCK TABLE document IN ROW EXCLUSIVE MODE")
    return bool(execute(_HAS_ONLY_OUR_CASCADES)[0][0])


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
