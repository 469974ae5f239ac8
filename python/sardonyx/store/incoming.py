"""`Incoming`: the temporary table through which subscriptions are written or removed, and the statements on it.

The statements are built once: for one subscription, building them would cost several times as much as running them.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import cache
from typing import Any
from uuid import uuid4

import pyarrow as pa
import sqlalchemy as sa
from sqlalchemy.dialects import postgresql, sqlite

from sardonyx.store import tables
from sardonyx.store.db import bulk
from sardonyx.store.status import IS_IN_FORCE, IS_PAUSED
from sardonyx.store.stopped_matches import removal_statements
from sardonyx.subscriptions.tabular import FIELDS

__all__ = ["Incoming", "incoming_for", "keeping_delayed"]

_NEW_VERSION = sa.bindparam("new_version", type_=sa.BigInteger)
_OPTIONS = ("delay_seconds", "endpoint", "area", "expect_every_seconds", "once_per", "once_per_seconds")
_FORGOTTEN = ("first_matched_at", "last_matched_at", "silence_told_at")
"""The columns that are cleared when a subscription is replaced, since they describe the former subscription."""
_known = tables.subscription.c
_gone = tables.unregistered.c
_IS_REMOVED = _known.number.in_(sa.select(_gone.subscription).where(_gone.version == _NEW_VERSION))
_DELETE_REMOVED = sa.delete(tables.subscription).where(_IS_REMOVED)
_STOP_REMOVED = [
    sa.text(each).bindparams(_NEW_VERSION)
    for each in removal_statements("SELECT subscription FROM unregistered WHERE version = :new_version")
]
_SET_REGISTERING = sa.update(tables.store).values(is_registering=sa.bindparam("is_on"))


def keeping_delayed(changing: sa.ColumnElement[bool]) -> sa.Insert:
    """Keeps subscriptions that are about to change for the documents that wait for them. It takes `new_version`."""
    columns = [*FIELDS, "delay_seconds", "version", "endpoint", "area", "size_bytes", "once_per", "once_per_seconds"]
    rows = sa.select(*(_known[name] for name in columns), _NEW_VERSION).where(
        _known.delay_seconds.is_not(None), IS_IN_FORCE, changing
    )
    return sa.insert(tables.former_subscription).from_select([*columns, "until_version"], rows)


_KEEP_REMOVED = keeping_delayed(_IS_REMOVED)


class Incoming:
    """For one kind of database. Thread-safe, since each connection has a separate table."""

    def __init__(self, *, is_sqlite: bool) -> None:
        self._is_sqlite = is_sqlite
        names = (*FIELDS, *_OPTIONS)
        dialect = sqlite.dialect() if is_sqlite else postgresql.dialect()  # type: ignore[no-untyped-call]
        self._columns = ", ".join(f"{name} {_known[name].type.compile(dialect)}" for name in names)
        # A temporary table hides any other of its name, and SQLite's stays on connections that programs also use.
        name, schema = (f"sardonyx_incoming_{uuid4().hex}", "temp") if is_sqlite else ("sardonyx_incoming", "pg_temp")
        self.table = sa.table(name, *map(sa.column, names), schema=schema)
        own = self.table.c
        is_incoming = _known.subscription_id.in_(sa.select(own.subscription_id))
        self._edited_joins = sa.select(*(_known[name] for name in FIELDS)).where(
            _known.subscription_id == own.subscription_id,
            is_incoming,  # or SQLite may scan all subscriptions
            _known.language == "xscl",
            sa.or_(*(_known[name].is_distinct_from(own[name]) for name in FIELDS)),
            _known.suspended_at.is_(None),
        )
        self._keep_replaced = keeping_delayed(is_incoming)
        self._upsert = self._upsert_statement()
        found = sa.select(_NEW_VERSION, *_known["number", "subscription_id", "display_name"]).where(is_incoming)
        recorded_columns = ["version", "subscription", "subscription_id", "display_name"]
        self._record = sa.insert(tables.unregistered).from_select(recorded_columns, found)
        recorded = sa.select(_gone.subscription_id).where(_gone.version == _NEW_VERSION)
        self._absent = sa.select(own.subscription_id).where(own.subscription_id.not_in(recorded))
        self._clear = sa.delete(self.table)

    @contextmanager
    def opened(self, connection: sa.Connection) -> Iterator[None]:
        """A block of a write transaction in which the table exists, and the triggers for direct writes do nothing."""
        if self._is_sqlite:
            # The table stays: after each change of a schema, SQLite compiles all statements of the connection again.
            connection.exec_driver_sql(f"CREATE TEMPORARY TABLE IF NOT EXISTS {self.table.name} ({self._columns})")
            connection.execute(_SET_REGISTERING, {"is_on": True})
            yield
            connection.execute(_SET_REGISTERING, {"is_on": None})
        else:  # PostgreSQL's triggers recognise this transaction by the table
            connection.exec_driver_sql(f"CREATE TEMPORARY TABLE sardonyx_incoming ({self._columns})")
            yield
            connection.exec_driver_sql("DROP TABLE pg_temp.sardonyx_incoming")

    @contextmanager
    def holding(self, connection: sa.Connection, rows: pa.Table) -> Iterator[None]:
        """A block in which the table has these rows. An error in it must end the transaction."""
        bulk.append(connection.connection.driver_connection, self.table.name, rows, self.table.schema)
        yield
        connection.execute(self._clear)

    def edited_joins(self, connection: sa.Connection) -> list[dict[str, Any]]:
        """The stored `FIELDS` of the running joins that the rows change."""
        return [row._asdict() for row in connection.execute(self._edited_joins)]

    def write(self, connection: sa.Connection, version: int, options: Mapping[str, Any]) -> None:
        """Add or replace the subscriptions of the rows; `options` apply where they have none."""
        connection.execute(self._keep_replaced, {"new_version": version})
        given = {f"given_{name}": options[name] for name in _OPTIONS}
        connection.execute(self._upsert, given | {"new_version": version, "now": datetime.now(UTC)})

    def remove(self, connection: sa.Connection, version: int) -> set[str]:
        """Remove the subscriptions of the rows; returns the ids that were not there."""
        given = {"new_version": version}
        connection.execute(self._record, given)
        connection.execute(_KEEP_REMOVED, given)
        for statement in _STOP_REMOVED:
            connection.execute(statement, given)
        connection.execute(_DELETE_REMOVED, given)
        return set(connection.scalars(self._absent, given))

    def _upsert_statement(self) -> sa.Insert:
        own = self.table.c
        values: dict[str, Any] = {
            "version": sa.cast(_NEW_VERSION, sa.BigInteger),
            "match_count": sa.literal_column("0"),
        }
        for name in _OPTIONS:
            given = sa.bindparam(f"given_{name}", type_=_known[name].type)
            values[name] = sa.func.coalesce(own[name], sa.cast(given, given.type))
        values |= {name: sa.cast(sa.null(), _known[name].type) for name in _FORGOTTEN}
        values["changed_at"] = sa.func.current_timestamp()
        if self._is_sqlite:
            # SQLite's clock has whole seconds, but a rebuild of a join's state must know which documents came after the
            # join.
            exact = sa.bindparam("now", type_=tables.MOMENT)
            values["changed_at"] = sa.case((own.language == "xscl", exact), else_=values["changed_at"])
        rows = sa.select(*(own[name] for name in FIELDS), *values.values()).where(sa.true())
        columns = (*FIELDS, *values)
        insert = sqlite.insert if self._is_sqlite else postgresql.insert
        statement = insert(tables.subscription).from_select(columns, rows)
        replacing: dict[str, Any] = {name: statement.excluded[name] for name in columns if name != "subscription_id"}
        # A join that is registered again keeps its state, and so also its time of change and the times of its matches.
        continues = sa.and_(
            _known.language == "xscl",
            *(_known[name].is_not_distinct_from(statement.excluded[name]) for name in FIELDS),
            _known.suspended_at.is_(None),
        )
        replacing["is_isolated"] = None
        replacing |= {name: sa.case((IS_PAUSED, _known[name])) for name in ("suspended_at", "suspended_reason")}
        for name in ("changed_at", "match_count", *_FORGOTTEN):
            replacing[name] = sa.case((continues, _known[name]), else_=statement.excluded[name])
        return statement.on_conflict_do_update(index_elements=["subscription_id"], set_=replacing)


@cache
def incoming_for(dialect_name: str) -> Incoming:
    """The `Incoming` of SQLite or PostgreSQL."""
    return Incoming(is_sqlite=dialect_name == "sqlite")
