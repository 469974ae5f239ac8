"""Connections to the databases that match: what is different between them, and nothing else."""

from __future__ import annotations

import json
import sqlite3
import threading
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Any, ClassVar

import numpy as np
import psycopg
import pyarrow as pa
import sqlalchemy as sa

from sardonyx.relational.steps import translated
from sardonyx.relational.tables import MATCHING, TABLES, TEMPORARY_TABLES, Table
from sardonyx.store.changes import Changes, committed_changes, read_changes
from sardonyx.store.db import bulk, engines, sessions, wal
from sardonyx.store.db.catalog import Catalog, Component
from sardonyx.store.db.database import Database
from sardonyx.store.db.namespace import Lock, Namespace

__all__ = ["BorrowedConnection", "Busy", "Connection", "Reader", "connected"]

_ONLY_INDEXES = "; ".join(
    f"SET LOCAL {name} = off"
    for name in ("enable_hashjoin", "enable_mergejoin", "enable_seqscan", "enable_bitmapscan", "jit")
)


class Busy(Exception):  # noqa: N818
    """Somebody else changes the tables and is not done in time."""


class Reader(ABC):
    """A connection that matches, for one thread at a time, with temporary tables of its own."""

    dialect: ClassVar[str]
    """The name of its dialect in sqlglot."""
    has_store: ClassVar[bool] = True
    """Whether the table `subscription` of the store is in the same database."""
    keeps_temporary_tables = True
    """Whether temporary tables outlive a transaction."""

    @abstractmethod
    def execute(self, statement: str) -> list[tuple[Any, ...]]:
        """Run one statement as it is; returns its rows."""

    @abstractmethod
    def put(self, name: str, rows: pa.Table) -> None:
        """Replace the content of a temporary table."""

    @abstractmethod
    def fill(self, name: str, select: str) -> None:
        """Replace the content of a temporary table by the rows of a query of ours."""

    @abstractmethod
    def plan(self, select: str) -> str:
        """How the database runs a query of ours."""

    @abstractmethod
    def close(self) -> None:
        """Close it."""

    @abstractmethod
    def transaction(self) -> AbstractContextManager[None]:
        """Within it the lasting tables are as they were at its beginning."""

    def state(self) -> tuple[int, ...]:
        """The row of `matching_state`."""
        rows = self.execute("SELECT version, paths, removed FROM matching_state")
        return rows[0] if rows else (0, 0, 0)

    def stored_version(self, store: Database) -> int:
        """The version of the store."""
        return int(self.execute("SELECT version FROM store")[0][0]) if self.has_store else store.version

    def run(self, statement: str) -> list[tuple[Any, ...]]:
        """Run a statement of ours, which is written in DuckDB's dialect."""
        return self.execute(translated(statement, self.dialect))

    def fetch(self, select: str, schema: pa.Schema) -> pa.Table:
        """The rows of a query of ours."""
        return bulk.as_table(self.run(select), schema)


class Connection(Reader):
    """A connection that changes the lasting tables, too."""

    component: ClassVar[Component] = MATCHING
    """The lasting tables."""
    catalog: Catalog
    """The schema that holds them."""

    @abstractmethod
    def append(self, name: str, rows: pa.Table) -> None:
        """Add rows to a lasting table."""

    def changes(self, store: Database, since: int) -> AbstractContextManager[Changes]:
        """The changes of the store's subscriptions after a version."""
        return committed_changes(store, since)

    def missing_tables(self) -> set[str]:
        """The lasting tables that do not exist yet. Raises `SettingsError` if the user has one of their names."""
        return self.catalog.check(self.component)

    def make_tables(self) -> None:
        """Create the `missing_tables`."""
        for name in sorted(self.missing_tables()):
            self._create(name)

    @abstractmethod
    def _create(self, name: str) -> None:
        """Create a lasting table with its indexes."""

    @abstractmethod
    def tidy(self) -> None:
        """Do what makes matching faster after many rows were added; called outside of transactions."""

    @contextmanager
    def transaction(self, writes: bool = False, patience: float = 3600) -> Iterator[None]:
        """All or nothing; whoever reads sees the database as it was at the beginning.

        Whoever writes waits for others who do, but not longer than `patience`, in seconds: then it raises `Busy`.
        """
        self._begin(writes, patience)
        try:
            yield
        except BaseException:
            self.execute("ROLLBACK")
            raise
        self.execute("COMMIT")

    def _begin(self, writes: bool, patience: float) -> None:  # noqa: ARG002
        self.execute("BEGIN")


class _StoredConnection(Connection):
    """A connection of one of the databases that a store can be in."""

    collation: ClassVar[str] = ""
    end_of_keyed: ClassVar[str] = ""
    empty: ClassVar[str] = "DELETE FROM"
    insert: ClassVar[str] = "INSERT INTO"
    temporary_schema: ClassVar[str] = "temp"

    def __init__(self, raw: Any, catalog: Catalog) -> None:
        self._raw = raw
        self.catalog = catalog
        self._temporary: set[str] = set()

    @contextmanager
    def transaction(self, writes: bool = False, patience: float = 3600) -> Iterator[None]:
        surviving = set(self._temporary)
        try:
            with super().transaction(writes, patience):
                yield
            if self.keeps_temporary_tables:
                surviving = self._temporary
        finally:
            self._temporary = surviving

    def _make_table(self, what: str, table: Table, options: str = "") -> None:
        columns = [
            f"{name} {kind}{self.collation if kind == 'TEXT' else ''} NOT NULL" for name, kind in table.columns.items()
        ]
        if table.key:
            columns.append(f"PRIMARY KEY ({', '.join(table.key)})")
        self.execute(f"CREATE {what} ({', '.join(columns)}){self.end_of_keyed if table.key else ''}{options}")

    def _create(self, name: str) -> None:
        self._make_table(f"TABLE {name}", TABLES[name])
        for index, columns in TABLES[name].named_indexes(name).items():
            self.execute(f"CREATE INDEX {index} ON {name} ({', '.join(columns)})")

    def _clear(self, name: str) -> None:
        """Empty a temporary table, or create it."""
        if name in self._temporary:
            self.execute(f"{self.empty} {self.temporary_schema}.{name}")
        else:
            options = "" if self.keeps_temporary_tables else " ON COMMIT DROP"
            self._make_table(f"TEMPORARY TABLE {name}", TEMPORARY_TABLES[name], options)
            self._temporary.add(name)

    def append(self, name: str, rows: pa.Table) -> None:
        bulk.append(self._raw, name, rows)

    def put(self, name: str, rows: pa.Table) -> None:
        self._clear(name)
        bulk.append(self._raw, name, rows, self.temporary_schema)

    def fill(self, name: str, select: str) -> None:
        columns = ", ".join(TEMPORARY_TABLES[name].columns)
        self._clear(name)
        self.execute(f"{self.insert} {self.temporary_schema}.{name} ({columns}) {translated(select, self.dialect)}")

    def close(self) -> None:
        self._raw.close()


class SqliteConnection(_StoredConnection):
    """SQLite: rows lie in the order of their key, so that a range of them is read without visiting another table."""

    dialect = "sqlite"
    end_of_keyed = " WITHOUT ROWID"
    insert = "INSERT OR IGNORE INTO"

    def __init__(self, store: Database) -> None:
        super().__init__(engines.private_connection(store.engine), Catalog("sqlite", self.execute, Namespace()))
        self._engine = store.engine

    @contextmanager
    def transaction(self, writes: bool = False, patience: float = 3600) -> Iterator[None]:
        with super().transaction(writes, patience):
            yield
        if writes:
            wal.limit(self._engine)

    def execute(self, statement: str) -> list[tuple[Any, ...]]:
        return self._raw.execute(statement).fetchall()  # type: ignore[no-any-return]

    def fill(self, name: str, select: str) -> None:
        # The key keeps out what comes twice, and does it in half of the time.
        super().fill(name, select.replace("SELECT DISTINCT", "SELECT"))

    def fetch(self, select: str, schema: pa.Schema) -> pa.Table:
        """The rows of a query of ours, as one list a column: they come several times faster than row by row."""
        names = schema.names
        lists = ("group_concat" if pa.types.is_integer(item.type) else "json_group_array" for item in schema)
        asked = ", ".join(f"{make}({name})" for make, name in zip(lists, names, strict=True))
        rows = f"WITH found ({', '.join(names)}) AS ({translated(select, self.dialect)})"
        try:
            (texts,) = self.execute(f"{rows} SELECT {asked} FROM found")
        except sqlite3.DataError:
            # A text has at most a billion bytes.
            return super().fetch(select, schema)
        columns = [_listed(text, item.type) for text, item in zip(texts, schema, strict=True)]
        return pa.table(columns, schema=schema)

    def _begin(self, writes: bool, patience: float) -> None:
        self.execute(f"PRAGMA busy_timeout = {int(patience * 1000)}")
        try:
            self.execute("BEGIN IMMEDIATE" if writes else "BEGIN")
        except sqlite3.OperationalError as error:
            raise Busy(str(error)) from error
        finally:
            # Outside of WAL mode the commit waits for readers.
            self.execute("PRAGMA busy_timeout = 3600000")

    def tidy(self) -> None:
        wal.checkpoint(self._engine)

    def plan(self, select: str) -> str:
        depth = {0: -1}
        lines = []
        for number, parent, _, detail in self.execute(f"EXPLAIN QUERY PLAN {translated(select, self.dialect)}"):
            depth[number] = depth[parent] + 1
            lines.append("  " * depth[number] + detail)
        return "\n".join(lines)


def _listed(text: str | None, kind: pa.DataType) -> pa.Array:
    """What SQLite wrote as a list of integers, or as an array in JSON."""
    if pa.types.is_integer(kind):
        return pa.array(np.fromstring(text, np.int64, sep=",") if text else [], kind)
    values = json.loads(text or "[]")
    return pa.array(map(bool, values) if pa.types.is_boolean(kind) else values, kind)


class PostgresqlConnection(_StoredConnection):
    """PostgreSQL: every join is a look-up in an index."""

    dialect = "postgres"
    # Texts are compared byte by byte; a join of different collations could not use an index.
    collation = ' COLLATE "C"'
    # Deleted rows would stay in the way until somebody vacuums.
    empty = "TRUNCATE"
    temporary_schema = "pg_temp"

    def __init__(self, store: Database) -> None:
        self._engine, self._is_closed = store.engine, False
        raw, namespace = engines.private_connection(store.engine), store.namespace
        super().__init__(raw, Catalog("postgresql", self.execute, namespace))
        self.keeps_temporary_tables = not sessions.is_pooled(raw)
        self._settings = f"{namespace.set_search_path()}; {_ONLY_INDEXES}"
        self._executing = threading.Lock()

    def execute(self, statement: str) -> list[tuple[Any, ...]]:
        with self._executing:
            if self._raw.closed and not self._is_closed:
                if statement == "ROLLBACK":  # the transaction has ended with its connection
                    return []
                self._raw = engines.private_connection(self._engine)
                self._temporary = set()
            try:
                if self._raw.info.transaction_status == psycopg.pq.TransactionStatus.IDLE:
                    # Statements that are sent together share a transaction, which a BEGIN among them keeps open.
                    cursor = sessions.execute_alone(self._raw, f"{self._settings}; {statement}")
                else:
                    cursor = self._raw.execute(statement)
            except psycopg.errors.ReadOnlySqlTransaction:
                self._raw.close()  # the next call looks for a writable server
                raise
        return cursor.fetchall() if cursor.description else []

    def close(self) -> None:
        self._is_closed = True
        super().close()

    def _begin(self, writes: bool, patience: float) -> None:
        self.execute(f"BEGIN ISOLATION LEVEL {'READ COMMITTED' if writes else 'REPEATABLE READ'}")
        if not writes:
            return
        self.execute(f"SET LOCAL lock_timeout = {int(patience * 1000)}")
        try:
            # Two that apply the same changes at once would fail.
            self.execute(f"SELECT pg_advisory_xact_lock({self.catalog.namespace.lock(Lock.MATCHING_TABLES)})")
        except psycopg.errors.LockNotAvailable as error:
            self.execute("ROLLBACK")
            raise Busy(str(error)) from error

    def tidy(self) -> None:
        # Only what was vacuumed can be read from an index alone.
        for name in TABLES:
            self._raw.execute(f"VACUUM (ANALYZE) {self.catalog.namespace.qualified(name)}")

    def plan(self, select: str) -> str:
        return "\n".join(row[0] for row in self.execute(f"EXPLAIN {translated(select, self.dialect)}"))


class BorrowedConnection(PostgresqlConnection):
    """The end of an open transaction that has changed subscriptions. Its own transactions are savepoints."""

    keeps_temporary_tables = False

    def __init__(self, store: Database, connection: sa.Connection) -> None:
        catalog = Catalog("postgresql", self.execute, store.namespace)
        _StoredConnection.__init__(self, connection.connection.driver_connection, catalog)
        self._borrowed = connection
        self.execute(_ONLY_INDEXES)

    def execute(self, statement: str) -> list[tuple[Any, ...]]:
        cursor = self._raw.execute(statement)
        return cursor.fetchall() if cursor.description else []

    def changes(self, store: Database, since: int) -> AbstractContextManager[Changes]:  # noqa: ARG002
        """As the open transaction sees them. It has locked the store's version, so nobody else changes them."""
        return read_changes(self._borrowed, since)

    @contextmanager
    def transaction(self, writes: bool = False, patience: float = 3600) -> Iterator[None]:
        try:
            with self._borrowed.begin_nested():
                if writes:
                    self.execute(f"SET LOCAL lock_timeout = {int(patience * 1000)}")
                    self.execute(f"SELECT pg_advisory_xact_lock({self.catalog.namespace.lock(Lock.MATCHING_TABLES)})")
                yield
        except (psycopg.errors.LockNotAvailable, psycopg.errors.DeadlockDetected) as error:
            raise Busy(str(error)) from error


def connected(store: Database) -> Connection:
    """A connection of its own to the database of a store."""
    if store.engine.dialect.name == "sqlite":
        return SqliteConnection(store)
    return PostgresqlConnection(store)
