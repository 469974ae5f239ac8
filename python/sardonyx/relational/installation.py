"""Matching inside PostgreSQL, where no process of ours runs: `INSERT INTO document` makes the notifications."""

from __future__ import annotations

import logging
from contextlib import closing
from importlib.resources import files

from sardonyx.errors import SettingsError
from sardonyx.relational.databases import connected
from sardonyx.relational.listening import START, Position, listen
from sardonyx.relational.population import MatchingTables
from sardonyx.relational.tables import MATCHING
from sardonyx.store import Store
from sardonyx.store.db.catalog import Catalog
from sardonyx.store.db.components import INSTALLATION
from sardonyx.store.db.namespace import DEFAULT_SCHEMA, Lock, Namespace, check_schema_name, literal

__all__ = ["START", "Position", "check_installing", "install", "listen", "statements"]

_log = logging.getLogger("sardonyx")


def statements(schema: str | None = None) -> str:
    """The SQL that `install` runs in one transaction, once it has checked the names and created the other tables.

    It is for the store in `schema`, by default `sardonyx`.
    """
    schema = DEFAULT_SCHEMA if schema is None else schema
    check_schema_name(schema)
    namespace = Namespace(schema, is_explicit=True)
    return f"BEGIN;\n{namespace.set_search_path()};\n\n{_script(namespace)}\nCOMMIT;\n"


def _script(namespace: Namespace) -> str:
    script = (files("sardonyx.relational") / "sql" / "postgresql.sql").read_text(encoding="utf-8")
    channel = "current_schema() || '.notification'" if namespace.has_own_channel else "'notification'"
    script = script.replace(":paths_lock", str(namespace.lock(Lock.PATHS)))
    script = script.replace(":unmatched_lock", str(namespace.lock(Lock.UNMATCHED)))
    return script.replace(":channel", channel)


def _encoding_problem(catalog: Catalog) -> str | None:
    ((encoding,),) = catalog.execute("SHOW server_encoding")
    if encoding == "UTF8":
        return None
    return (
        f"the database has the encoding {encoding}, in which PostgreSQL cannot evaluate XPath on non-ASCII text; "
        "use a UTF8 database, or match in a process with `Matcher`"
    )


def check_installing(catalog: Catalog) -> None:
    """Raise `SettingsError` unless `install` can work on a database without touching the user's objects."""
    if catalog.dialect != "postgresql":
        raise SettingsError("in-database matching needs PostgreSQL; this store is in SQLite")
    if (problem := _encoding_problem(catalog)) and not catalog.has(INSTALLATION):
        raise SettingsError(problem)
    catalog.check(MATCHING)
    catalog.check(INSTALLATION)
    table = catalog.namespace.qualified("notification")
    if catalog.execute(
        f"SELECT 1 FROM pg_attribute WHERE attrelid = to_regclass({literal(table)}) "
        "AND attname = 'transaction' AND atttypid <> 'xid8'::regtype"
    ):
        raise SettingsError(
            f"Sardonyx needs the name of the column {table}.transaction; rename that, or use the `schema` option"
        )


def install(store: Store) -> None:
    """Install in-database matching in a PostgreSQL store. Idempotent; call it again after an upgrade.

    Everything is created in the store's schema. Concurrent inserts of documents block until it is done. After you
    change the table `subscription` in SQL, call `sardonyx.relational.update`. Thread-safe.

    Raises `SettingsError`, before writing, for a store in SQLite, a first installation in a database that is not UTF8,
    and if an object of the user's has a name that it needs.
    """
    with closing(connected(store)) as connection:
        with connection.transaction():
            check_installing(connection.catalog)
            if problem := _encoding_problem(connection.catalog):
                _log.warning("%s", problem)
        population = MatchingTables(store, connection)
        with connection.transaction(writes=True):
            # Nobody may match a document with half-filled tables. Whoever inserts one locks `document` first, too.
            connection.execute("LOCK TABLE document IN SHARE ROW EXCLUSIVE MODE")
            connection.execute(_script(store.namespace))
            population.rebuild()
            population.apply()
        connection.tidy()
