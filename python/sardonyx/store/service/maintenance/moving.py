"""Copies a SQLite store into an empty PostgreSQL store, with its identity and all its numbers."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Any

import sqlalchemy as sa

from sardonyx.errors import SettingsError
from sardonyx.store import Store, tables
from sardonyx.store.column_types import EXACT_TEXT
from sardonyx.store.db import engines
from sardonyx.store.horizon import sequence_sql

__all__ = ["copy_to_postgresql"]

_USED = (
    tables.subscription,
    tables.document,
    tables.endpoint,
    tables.tenant,
    tables.channel,
    tables.feed,
    tables.sample,
)
_REPORTED_ROWS = 1000


def copy_to_postgresql(source: Store, target: Store, on_rows: Callable[[int], None]) -> None:
    """Copy all tables in one transaction; `on_rows` gets the rows so far. Raises `SettingsError`."""
    copied = [each for each in tables.metadata.sorted_tables if each is not tables.fence]
    count = 0

    def rows_of(table: sa.Table) -> Iterator[Sequence[Any]]:
        nonlocal count
        # SQLite keeps a payload as text if a program inserts it so.
        columns: list[Any] = [sa.cast(it, it.type) if isinstance(it.type, sa.LargeBinary) else it for it in table.c]
        # COPY takes quoted texts as they are stored.
        columns = [sa.type_coerce(column, sa.Text) if column.type is EXACT_TEXT else column for column in columns]
        for row in reader.execute(sa.select(*columns).order_by(*table.primary_key)):
            # PostgreSQL refuses NUL, which SQLite has kept where a message or an answer quotes another program.
            yield [it.replace("\0", "\ufffd") if isinstance(it, str) else it for it in row]
            if (count := count + 1) % _REPORTED_ROWS == 0:
                on_rows(count)

    with source.reading() as reader, target.writing(publishes=True) as writer:
        writer.exec_driver_sql("SET LOCAL statement_timeout = 0")  # each table is one statement
        if _is_in_use(writer):
            raise SettingsError("the store in PostgreSQL is in use; name an empty database, or another `schema`")
        # The triggers of `subscription` take this table for a registration, and leave the versions as they are.
        writer.exec_driver_sql("CREATE TEMPORARY TABLE sardonyx_incoming () ON COMMIT DROP")
        issued = {row.name: row.seq for row in reader.exec_driver_sql("SELECT name, seq FROM sqlite_sequence")}
        quote = writer.dialect.identifier_preparer.quote
        for table in copied:
            writer.execute(sa.delete(table))
            name, names = quote(table.name), ", ".join(quote(each.name) for each in table.c)
            types = [each.type.compile(writer.dialect).lower() for each in table.c]
            try:
                engines.copy(writer, f"{name} ({names})", types, rows_of(table))
            except (sa.exc.DataError, sa.exc.IntegrityError) as error:
                raise SettingsError(f"PostgreSQL refuses a row of the table {name}: {error.orig}") from None
            if (number := table.autoincrement_column) is not None:
                last = max(issued.get(table.name, 0), reader.scalar(sa.select(sa.func.max(number))) or 0)
                sequence = sa.literal_column(sequence_sql(target.namespace, table.name), sa.Text)
                # `pg_sequence_last_value` is null unless the number counts as drawn, and would suggest lost commits.
                writer.execute(sa.select(sa.func.setval(sequence, max(last, 1), last > 0)))
            writer.exec_driver_sql(f"ANALYZE {name}")


def _is_in_use(connection: sa.Connection) -> bool:
    """A service that has only been started has left the key of its data folder, and perhaps browser sessions."""
    keys = connection.execute(sa.select(sa.func.count()).where(tables.api_key.c.parent.is_(None))).scalar_one()
    return keys > 1 or any(connection.scalar(sa.select(sa.exists().select_from(table))) for table in _USED)
