"""A pytest plugin that gives new SQLite stores a copy of the migrated schema, instead of migrating each of them.

The migrations run once in each test process. They still run for every upgrade, and in the processes that tests start.
For PostgreSQL, see the fixture `store_database`.
"""

from __future__ import annotations

import uuid
from collections.abc import Iterator
from functools import cache

import pytest
import sqlalchemy as sa

from sardonyx.store.db import schema

migrate = schema._upgrade
"""The real migrations."""
BACK_TO_0031 = (
    "DROP TABLE sardonyx_invoice_balance",
    "DROP TABLE sardonyx_ledger_key",
    "DROP TABLE sardonyx_ledger_link",
    "DROP TABLE sardonyx_ledger_entry",
    "DROP TABLE sardonyx_ledger",
    "ALTER TABLE subscription DROP COLUMN pauses",
    "DROP INDEX sardonyx_unregistered_id",
    "ALTER TABLE unregistered DROP COLUMN display_name",
    "ALTER TABLE notification DROP COLUMN issued_id",
    "ALTER TABLE document DROP COLUMN place",
    "ALTER TABLE endpoint DROP COLUMN with_document",
    "ALTER TABLE store DROP COLUMN without_stream_up_to",
    "DROP INDEX sardonyx_notification_detached",
    "DROP INDEX sardonyx_notification_detached_id",
    "DROP TABLE sardonyx_retention",
    "ALTER TABLE document DROP COLUMN is_stamped",
    "ALTER TABLE document DROP COLUMN time_form",
    "DROP TABLE sardonyx_join_period",
    "DROP TABLE sardonyx_stream_clock",
    "DROP TABLE sardonyx_document_header",
    "UPDATE sardonyx_version SET version_num = '0031'",
)
"""The statements that give a store the tables of release 0.7.0."""


@cache
def _statements() -> tuple[list[str], str, str]:
    """The SQL that recreates a store that was just migrated, and that store's identity and secret."""
    with sa.create_engine("sqlite://", poolclass=sa.NullPool).begin() as connection:
        migrate(connection, None, None)
        objects = "SELECT sql FROM sqlite_master WHERE name NOT LIKE 'sqlite%' ORDER BY rowid"
        rows = [line for line in connection.connection.iterdump() if line.startswith("INSERT")]
        statements = [*connection.exec_driver_sql(objects).scalars(), *rows]
        return statements, *connection.exec_driver_sql("SELECT identity, secret FROM store, sardonyx_stop_secret").one()


def copy_or_migrate(connection: sa.Connection, name: str | None, revision: str | None) -> None:
    """Replaces `migrate`."""
    if revision is not None or connection.dialect.name != "sqlite":
        migrate(connection, name, revision)
        return
    statements, identity, secret = _statements()
    own = uuid.uuid4().hex
    for statement in statements:
        connection.exec_driver_sql(statement.replace(identity, own).replace(secret, own[::-1]))


@pytest.fixture(scope="session", autouse=True)
def _copied_schemas() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(schema, "_upgrade", copy_or_migrate)
        yield
