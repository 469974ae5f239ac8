"""`Catalog`: tells the database objects of Sardonyx from the user's, before anything is written."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple, Self

import sqlalchemy as sa

from sardonyx.errors import SettingsError
from sardonyx.store.db.namespace import Namespace, identifier, literal

__all__ = ["Catalog", "Component", "DatabaseObject", "Execute", "executor"]

Execute = Callable[[str], Sequence[Any]]
"""Runs a statement without parameters, and returns its rows."""

_POSTGRESQL = """
SELECT o.kind, n.nspname, o.name, o.parent, o.columns FROM (
    SELECT c.relnamespace, c.relname,
        CASE WHEN c.relkind IN ('r', 'p', 'f') THEN 'table' WHEN c.relkind IN ('v', 'm') THEN 'view'
            WHEN c.relkind IN ('i', 'I') THEN 'index' WHEN c.relkind = 'S' THEN 'sequence' ELSE 'type' END,
        (SELECT t.relname FROM pg_index AS i JOIN pg_class AS t ON t.oid = i.indrelid WHERE i.indexrelid = c.oid),
        ARRAY(SELECT a.attname::text FROM pg_attribute AS a WHERE a.attrelid = c.oid AND a.attnum > 0)
    FROM pg_class AS c
    UNION ALL SELECT typnamespace, typname, 'type', NULL, NULL FROM pg_type WHERE typrelid = 0
    UNION ALL SELECT pronamespace, proname, 'function', NULL, NULL FROM pg_proc
    UNION ALL SELECT c.relnamespace, t.tgname, 'trigger', c.relname, NULL
    FROM pg_trigger AS t JOIN pg_class AS c ON c.oid = t.tgrelid
    WHERE c.relname = 'document'  -- trigger names are per table
) AS o (namespace, name, kind, parent, columns) JOIN pg_namespace AS n ON n.oid = o.namespace
WHERE o.name IN ({names}) AND n.nspname IN ({schemas})
"""
_DUCKDB = """
SELECT kind, schema_name, name FROM (
    SELECT 'table' AS kind, database_name, schema_name, table_name AS name FROM duckdb_tables()
    UNION ALL SELECT 'view', database_name, schema_name, view_name FROM duckdb_views()
) WHERE database_name = current_database() AND lower(name) IN ({names})
"""
_ADVICE = {
    "postgresql": "give Sardonyx a schema of its own, outside the search path, with the `schema` option (--schema)",
    "duckdb": "give Sardonyx a schema of its own with the `schema` option (schema='sardonyx'), or another file",
    "sqlite": "give Sardonyx a file of its own (the `schema` option needs PostgreSQL)",
}


@dataclass(frozen=True, slots=True)
class Component:
    """Objects that Sardonyx creates together, in one transaction."""

    tables: Mapping[str, Collection[str]]
    """Its tables, each with the columns that identify it."""
    relations: Collection[str] = ()
    """Its indexes, views and sequences, which share their namespace with tables."""
    implicit: Collection[str] = ()
    """The constraint indexes and sequences that PostgreSQL adds."""
    functions: Collection[str] = ()
    triggers: Collection[str] = ()


class DatabaseObject(NamedTuple):
    """An entry of a database's catalog. Its name is in lower case where the database ignores case."""

    kind: str
    schema: str
    name: str
    parent: str | None
    """The table of an index or trigger."""
    columns: Sequence[str] | None


def executor(connection: sa.Connection) -> Execute:
    """`Execute` on a connection of SQLAlchemy."""
    options = {"no_parameters": True, "stream_results": False, "yield_per": None}

    def execute(statement: str) -> Sequence[Any]:
        result = connection.exec_driver_sql(statement, execution_options=options)
        return result.all() if result.returns_rows else []

    return execute


@dataclass(frozen=True, slots=True)
class Catalog:
    """Read-only questions about one schema of a `postgresql`, `sqlite` or `duckdb` database."""

    dialect: str
    execute: Execute
    namespace: Namespace

    @classmethod
    def of(cls, connection: sa.Connection, namespace: Namespace) -> Self:
        """The catalog as a connection of SQLAlchemy sees it."""
        return cls(connection.dialect.name, executor(connection), namespace)

    def matching_tables(self, tables: Mapping[str, Collection[str]]) -> set[str]:
        """Those of the tables that exist with at least the given columns."""
        return {
            found.name
            for found in self.find(tables)
            if found.kind == "table" and set(tables[found.name]) <= set(found.columns or ())
        }

    def has(self, component: Component) -> bool:
        """Whether Sardonyx created a component here: most of its tables exist, with its columns.

        One table that looks like ours proves nothing, and one that was dropped does not disown the others.
        """
        return 2 * len(self.matching_tables(component.tables)) > len(component.tables)

    def check(self, component: Component) -> set[str]:
        """The tables of a component that have yet to be created.

        Raises `SettingsError` if creating or using the component would touch or hide an object of the user's.
        """
        if not self.has(component):
            self.require_unused(component)
            return set(component.tables)
        missing = component.tables.keys() - self.matching_tables(component.tables)
        if missing:
            self.require_unused(Component({}, missing))
        return missing

    def require_unused(self, component: Component) -> None:
        """Raise `SettingsError` if any name of a component is in use."""
        implicit = component.implicit if self.dialect == "postgresql" else ()
        relations = {*component.tables, *component.relations, *implicit}
        others = {"function": component.functions, "trigger": component.triggers}
        clashes = {
            f"{found.kind} {found.schema}.{found.name}"
            for found in self.find({*relations, *component.functions, *component.triggers}, self.namespace.shadowed)
            if found.name in others.get(found.kind, relations)
        }
        if clashes:
            raise SettingsError(
                f"Sardonyx needs names that the database already uses: {', '.join(sorted(clashes))}. "
                f"These objects are unchanged; {_ADVICE[self.dialect]}"
            )

    def find(self, names: Iterable[str], other_schemas: Iterable[str] = ()) -> list[DatabaseObject]:
        """The objects, of any kind, that have one of our names."""
        listed, schema = ", ".join(f"'{name}'" for name in names), self.namespace.schema
        if self.dialect == "postgresql":
            schemas = ", ".join(map(literal, (schema, *other_schemas)))
            return [DatabaseObject(*row) for row in self.execute(_POSTGRESQL.format(names=listed, schemas=schemas))]
        if self.dialect == "sqlite":
            rows = self.execute(f"SELECT type, name, tbl_name FROM main.sqlite_master WHERE lower(name) IN ({listed})")
        else:
            everywhere = self.execute(_DUCKDB.format(names=listed))
            rows = [(kind, name, None) for kind, place, name in everywhere if place.lower() == schema.lower()]
        return [
            DatabaseObject(kind, schema, name.lower(), parent, self._columns(name) if kind == "table" else None)
            for kind, name, parent in rows
        ]

    def _columns(self, table: str) -> list[str]:
        if self.dialect == "sqlite":
            return [row[1] for row in self.execute(f"PRAGMA main.table_info({identifier(table)})")]
        # A DuckDB connection has our schema as its default.
        return [row[0] for row in self.execute(f"DESCRIBE {identifier(table)}")]
