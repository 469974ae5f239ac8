"""Databases that an application already uses, and a check that its objects stay as they were."""

from __future__ import annotations

import sqlite3
import uuid
from collections import defaultdict
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from functools import cache
from pathlib import Path
from typing import Any
from unittest import mock

import duckdb
import psycopg

from sardonyx.store import Store
from sardonyx.store.charsets import Charset

Database = str | Path
"""The URL of a PostgreSQL database, or a file of SQLite or (with the suffix .duckdb) DuckDB."""
Snapshot = dict[tuple[str, str, str], object]

APPLICATION = [
    # Its revision is also one of ours.
    "CREATE TABLE alembic_version (version_num VARCHAR(32) NOT NULL CONSTRAINT alembic_version_pkc PRIMARY KEY)",
    "INSERT INTO alembic_version VALUES ('0005')",
    "CREATE TABLE invoice (id INTEGER PRIMARY KEY, total INTEGER)",
    "INSERT INTO invoice VALUES (1, 250), (2, 75)",
    "CREATE VIEW large_invoice AS SELECT id FROM invoice WHERE total > 100",
    # Sardonyx has temporary tables of these names.
    *(f"CREATE TABLE {name} AS SELECT 7 AS number" for name in ("value_match", "document_range", "incoming_condition")),
]
ADVISORY_WAITS = (
    "SELECT 1 FROM pg_locks JOIN pg_database ON oid = database "
    "WHERE datname = current_database() AND locktype = 'advisory' AND NOT granted"
)
"""A row for each session of this PostgreSQL database that waits for an advisory lock."""
_OTHER_SCHEMA = [
    "CREATE SCHEMA archive",
    *(f"CREATE TABLE archive.{name} AS SELECT 7 AS number" for name in ("document", "signature", "verification")),
]

_OBJECTS = {
    "postgresql": """
        SELECT o.kind, n.nspname, o.name, o.definition FROM (
            SELECT CASE relkind WHEN 'r' THEN 'table' ELSE 'relation' END, relnamespace, relname,
                concat(oid, relacl, relnatts, relhastriggers, relhasindex, pg_get_viewdef(oid)) FROM pg_class
            WHERE oid >= 16384  -- not built in
            UNION ALL SELECT 'function', pronamespace, proname, concat(oid, proacl, proconfig, prosrc) FROM pg_proc
            WHERE oid >= 16384
            UNION ALL SELECT 'type', typnamespace, typname, oid::text FROM pg_type WHERE typtype IN ('d', 'e')
            UNION ALL SELECT 'schema', oid, nspname, nspacl::text FROM pg_namespace
            UNION ALL SELECT 'trigger', relnamespace, tgname, pg_get_triggerdef(t.oid)
            FROM pg_trigger AS t JOIN pg_class AS c ON c.oid = tgrelid WHERE NOT tgisinternal
        ) AS o (kind, namespace, name, definition) JOIN pg_namespace AS n ON n.oid = o.namespace
        WHERE n.nspname !~ '^(pg_|information_schema)'
    """,
    "sqlite": """
        SELECT type, 'main', name, sql FROM sqlite_master WHERE name NOT LIKE 'sqlite%'
        UNION ALL SELECT 'setting', 'main', 'journal_mode', journal_mode FROM pragma_journal_mode
    """,
    "duckdb": """
        SELECT 'table', schema_name, table_name, sql FROM duckdb_tables()
        UNION ALL SELECT 'view', schema_name, view_name, sql FROM duckdb_views() WHERE NOT internal
    """,
}

_created = defaultdict[str, set[str]](set)
"""By server, the databases that this process has created for single tests."""


def _dialect(database: Database) -> str:
    if isinstance(database, str):
        return "postgresql"
    return "duckdb" if database.suffix == ".duckdb" else "sqlite"


def _connect(database: Database) -> closing[Any]:
    if isinstance(database, str):
        session = psycopg.connect(database, autocommit=True, prepare_threshold=None, client_encoding="UTF8")
        session.execute("SET DateStyle = ISO")  # psycopg reads no other style; PgBouncer keeps it for each client
        return closing(session)
    if _dialect(database) == "duckdb":
        return closing(duckdb.connect(database))
    connection = sqlite3.connect(database, isolation_level=None)
    connection.execute("PRAGMA synchronous = OFF")
    return closing(connection)


def sql(database: Database, *statements: str) -> list[tuple[Any, ...]]:
    """Run statements as the application would, in autocommit mode; returns the rows of the last."""
    with _connect(database) as connection:
        for statement in statements:
            cursor = connection.execute(statement)
            rows = cursor.fetchall() if cursor.description else []
        return rows


def snapshot(database: Database, only: Any = None) -> Snapshot:
    """The definitions and rows of all objects, or `only` some, by kind, schema and name."""
    found: Snapshot = {}
    with _connect(database) as connection:
        for kind, schema, name, definition in connection.execute(_OBJECTS[_dialect(database)]).fetchall():
            if only is None or (kind, schema, name) in only:
                rows = connection.execute(f'SELECT * FROM "{schema}"."{name}"').fetchall() if kind == "table" else []
                found[kind, schema, name] = definition, sorted(rows, key=repr)
    return found


@contextmanager
def unchanged(database: Database, may_add: bool = True) -> Iterator[None]:
    """Fail if any object that exists now is changed or gone at the end."""
    before = snapshot(database)
    yield
    _assert_same(before, snapshot(database, before if may_add else None))


def _assert_same(before: Snapshot, after: Snapshot) -> None:
    assert after == before, [key for key in before.keys() | after.keys() if before.get(key) != after.get(key)]


def empty_database(server: str, options: str = "") -> str:
    """The URL of a new PostgreSQL database."""
    name = f"test_{uuid.uuid4().hex}"
    sql(server, f"CREATE DATABASE {name} {options}")
    _created[server].add(name)
    return server.replace("/postgres?", f"/{name}?")


def use_default_search_path(url: str) -> None:
    """Give a database PostgreSQL's own search path. That of the tests' servers also has the schema `sardonyx`."""
    ((name,),) = sql(url, "SELECT current_database()")
    sql(url, f'ALTER DATABASE {name} SET search_path = "$user", public')


def drop_unused(server: str) -> None:
    """Drop the databases of this process's earlier tests, which would otherwise fill gigabytes of the disk."""
    if not _created[server]:
        return
    with _connect(server) as connection:
        connection.execute("SET statement_timeout = '5s'")
        in_use = {name for (name,) in connection.execute("SELECT datname FROM pg_stat_activity")}
        for name in _created[server] - in_use:
            _created[server].remove(name)
            with suppress(psycopg.OperationalError):  # a leftover client has connected, or the server is busy
                connection.execute(f"DROP DATABASE IF EXISTS {name}")


def store_in_encoding(server: str, encoding: str) -> str:
    """The URL of a store in a new database that is not UTF8, as only earlier releases create it."""
    url = empty_database(server, f"ENCODING '{encoding}' LOCALE 'C' TEMPLATE template0")
    with mock.patch("sardonyx.store.db.schema.charset_of", return_value=Charset("UTF8")):
        Store(url).close()
    return url


@cache
def _template(server: str, has_store: bool) -> tuple[str, Snapshot]:
    """The name of a database to copy, and the application's objects in it. A copy keeps their object ids."""
    url = empty_database(server)
    ((name,),) = sql(url, *APPLICATION, *_OTHER_SCHEMA, "SELECT current_database()")
    _created[server].remove(name)
    objects = snapshot(url)
    if has_store:
        Store(url).close()
    return name, objects


@contextmanager
def postgresql_in_use(server: str, has_store: bool = False) -> Iterator[str]:
    """The URL of a new database with an application's objects, which must be unchanged at the end.

    With `has_store`, it also has an empty store. Copying that takes a fifth of the time of running the migrations.
    """
    template, objects = _template(server, has_store)
    url = empty_database(server, f"TEMPLATE {template} STRATEGY FILE_COPY")
    if has_store:
        sql(url, f"UPDATE store SET identity = '{uuid.uuid4().hex}'")
    yield url
    _assert_same(objects, snapshot(url, objects))


@contextmanager
def sqlite_in_use(path: Path, journal_mode: str = "wal") -> Iterator[Path]:
    """The same for a new SQLite file."""
    path.parent.mkdir(mode=0o700, exist_ok=True)
    path.touch(mode=0o600)
    sql(path, f"PRAGMA journal_mode = {journal_mode}", *APPLICATION)
    with unchanged(path):
        yield path
