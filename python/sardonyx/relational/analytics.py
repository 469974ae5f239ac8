"""Matching in DuckDB and in Spark SQL: for many documents at once, over copies of the subscriptions.

Both scan what they join with, so a single document costs as much as a thousand.
"""

from __future__ import annotations

import os
import tempfile
import uuid
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

import pyarrow as pa

from sardonyx.errors import MissingExtraError
from sardonyx.relational.databases import Connection, Reader
from sardonyx.relational.steps import translated
from sardonyx.relational.tables import TABLES
from sardonyx.store.db.catalog import Catalog, Component
from sardonyx.store.db.namespace import Namespace, identifier
from sardonyx.system.spark_sessions import keeping_active_session

try:
    import duckdb
except ImportError as error:
    raise MissingExtraError("matching in DuckDB or Spark SQL needs: pip install 'sardonyx[relational]'") from error

__all__ = ["DuckdbConnection", "SparkConnection", "open_duckdb"]

_COLUMNS = {
    "subscription": {
        "number": "INTEGER",
        "subscription_id": "TEXT",
        "query": "TEXT",
        "namespaces": "TEXT",
        "ignore_namespaces": "BOOLEAN",
        "stream": "TEXT",
        "language": "TEXT",
        "notify_empty": "BOOLEAN",
    },
    **{name: table.columns for name, table in TABLES.items()},
}
_SALT = uuid.uuid4()
_SPILLED = "16GB"
"""A statement that needs more room on the disk fails, where DuckDB would fill the disk."""


def open_duckdb(path: str = ":memory:") -> duckdb.DuckDBPyConnection:
    """A database of DuckDB with bounded use of the disk."""
    # DuckDB deletes all spill files in this folder, so each database gets its own, which DuckDB creates and removes.
    # Connections of one process to one file must agree on it.
    name = uuid.uuid4() if path == ":memory:" else uuid.uuid5(_SALT, ascii((os.getpid(), os.path.realpath(path))))
    folder = os.path.join(tempfile.gettempdir(), f"sardonyx-duckdb-{name}")
    try:
        return duckdb.connect(path, config={"temp_directory": folder, "max_temp_directory_size": _SPILLED})
    except duckdb.ConnectionException:
        # The application has the file open, so its settings hold.
        return duckdb.connect(path)


class DuckdbConnection(Connection):
    """DuckDB: no indexes; rows are sorted, so that most of them are passed over."""

    dialect = "duckdb"
    has_store = False
    component = Component(_COLUMNS)

    def __init__(self, database: duckdb.DuckDBPyConnection, schema: str | None = None) -> None:
        self._raw = database.cursor()
        self.catalog = Catalog("duckdb", self.execute, Namespace(schema or "main"))
        if schema is not None:
            # Alone, the name is ambiguous if the file is called the same.
            ((name,),) = self.execute("SELECT current_database()")
            qualified = f"{identifier(name)}.{identifier(schema)}"
            self.execute(f"CREATE SCHEMA IF NOT EXISTS {qualified}")
            self.execute(f"USE {qualified}")

    def execute(self, statement: str) -> list[tuple[Any, ...]]:
        return self._raw.execute(statement).fetchall()

    def fetch(self, select: str, schema: pa.Schema) -> pa.Table:
        found: pa.Table = self._raw.sql(select).to_arrow_table()
        return found.rename_columns(schema.names).cast(schema)

    def rows(self, name: str) -> pa.Table:
        """All rows of a table."""
        return self._raw.table(name).to_arrow_table()

    def append(self, name: str, rows: pa.Table) -> None:
        self._raw.register("incoming", rows)
        self.execute(f"INSERT INTO {name} BY NAME SELECT * FROM incoming")
        self._raw.unregister("incoming")

    def put(self, name: str, rows: pa.Table) -> None:
        self._raw.register(name, rows)

    def fill(self, name: str, select: str) -> None:
        self.execute(f"CREATE OR REPLACE TEMPORARY TABLE {name} AS {select}")

    def _create(self, name: str) -> None:
        columns = ", ".join(f"{column} {kind}" for column, kind in _COLUMNS[name].items())
        self.execute(f"CREATE TABLE {name} ({columns})")

    def tidy(self) -> None:
        for name in ("range_filter", "condition_filter"):
            key = ", ".join(TABLES[name].key)
            self.execute(f"CREATE OR REPLACE TABLE {name} AS SELECT * FROM {name} ORDER BY {key}")

    def plan(self, select: str) -> str:
        return "\n".join(row[1] for row in self.execute(f"EXPLAIN {select}"))

    def close(self) -> None:
        self._raw.close()


class SparkConnection(Reader):
    """Spark SQL, which reads copies of the tables that DuckDB keeps."""

    dialect = "spark"
    has_store = False

    def __init__(self, session: Any, database: duckdb.DuckDBPyConnection) -> None:
        # A session of its own: its views do not get in the way of the user's.
        self._spark = session.newSession()
        for name in ("spark.sql.shuffle.partitions", "spark.sql.adaptive.enabled"):
            self._spark.conf.set(name, session.conf.get(name))
        self._kept = DuckdbConnection(database)
        self._version = -1

    def execute(self, statement: str) -> list[tuple[Any, ...]]:
        return [tuple(row) for row in self._spark.sql(statement).collect()]

    def fetch(self, select: str, schema: pa.Schema) -> pa.Table:
        found = self._spark.sql(translated(select, self.dialect)).toArrow()
        return found.rename_columns(schema.names).cast(schema)

    def state(self) -> tuple[int, ...]:
        return self._kept.state()

    @contextmanager
    def transaction(self) -> Iterator[None]:
        """Copies the tables if they have changed; the copies stay as they are."""
        version = self.state()[0]
        if version != self._version:
            for name in _COLUMNS:
                rows = self._kept.rows(name)
                self._spark.catalog.dropTempView(name)
                self._frame(rows).cache().createOrReplaceTempView(name)
            self._version = version
        yield

    def put(self, name: str, rows: pa.Table) -> None:
        self._frame(rows).createOrReplaceTempView(name)

    def _frame(self, rows: pa.Table) -> Any:
        with keeping_active_session(self._spark):
            return self._spark.createDataFrame(rows)

    def fill(self, name: str, select: str) -> None:
        # Each step is run once, and not again by every step that reads it.
        found = self._spark.sql(translated(select, self.dialect)).localCheckpoint()
        found.createOrReplaceTempView(name)

    def plan(self, select: str) -> str:
        return str(self.execute(f"EXPLAIN {translated(select, self.dialect)}")[0][0])

    def close(self) -> None:
        self._kept.close()
        # The cache is shared with the user's session. That may have been stopped, and has then released it.
        with suppress(Exception):
            for name in _COLUMNS:
                self._spark.catalog.dropTempView(name)
