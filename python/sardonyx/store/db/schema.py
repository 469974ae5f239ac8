"""The tables of a store: found, created or brought up to date when it is opened."""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path

import sqlalchemy as sa

from sardonyx.errors import MissingExtraError, SettingsError
from sardonyx.store import tables
from sardonyx.store.charsets import charset_of
from sardonyx.store.db.catalog import Catalog, Component, executor
from sardonyx.store.db.components import STORE, VERSION_TABLE
from sardonyx.store.db.namespace import Lock, Namespace, check_schema_name, identifier, literal
from sardonyx.store.db.upgrade_copy import keeping_copy
from sardonyx.system.logs import LIFECYCLE

__all__ = ["check_not_newer", "has_store", "is_own_file", "locate", "migrate", "schemas_with_stores"]

_MIGRATIONS = Path(__file__).parents[1] / "migrations"
_SIGNATURE = {
    "store": ("identity", "version"),
    "subscription": ("number", "subscription_id", "query", "version"),
    "unregistered": ("version", "subscription", "subscription_id"),
}
"""Tables and columns that a store of any version has."""
_SHARED_TABLE = "alembic_version"
_LAST_SHARED_REVISION = "0005"
"""Up to this revision a store may have its version in Alembic's default table."""
_OLDEST_USABLE = "0005"
"""From this revision on `Store` works without an upgrade; the service does not."""
_POSTPONED = ("42501", "25006", "55P03", "SQLITE_READONLY")
"""Error codes: insufficient privilege, read-only transaction, lock not available, read-only file."""
_LOCK_CONFLICTS = ("55P03", "40P01")
"""Error codes: lock not available, deadlock."""
_LOCK_TIMEOUT = "200ms"
"""Well below the default `deadlock_timeout`, so that the upgrade yields before another transaction is aborted."""
_ATTEMPTS = 20
_PAUSE_SECONDS = 0.8

_log = logging.getLogger("sardonyx")
_lifecycle = logging.getLogger(LIFECYCLE)
_alembic = threading.Lock()
"""`alembic.op` is global."""


def has_store(catalog: Catalog) -> bool:
    """Whether a schema holds a store."""
    return catalog.matching_tables(_SIGNATURE) == _SIGNATURE.keys()


def is_own_file(catalog: Catalog) -> bool:
    """Whether this is a SQLite file that had no tables before its store."""
    if catalog.dialect != "sqlite" or not has_store(catalog):
        return False
    # A store without a version table of its own began with Alembic's.
    first = ["store"] if catalog.find([VERSION_TABLE]) else [_SHARED_TABLE, "store"]
    found = catalog.execute(f"SELECT name FROM sqlite_master WHERE type = 'table' ORDER BY rowid LIMIT {len(first)}")
    return [name for (name,) in found] == first


def schemas_with_stores(catalog: Catalog) -> list[str]:
    """All schemas of a PostgreSQL database that hold a store."""
    candidates = catalog.execute(
        "SELECT n.nspname FROM pg_class AS c JOIN pg_namespace AS n ON n.oid = c.relnamespace "
        "WHERE c.relname = 'unregistered' ORDER BY 1"
    )
    return [name for (name,) in candidates if has_store(Catalog(catalog.dialect, catalog.execute, Namespace(name)))]


def locate(engine: sa.Engine, schema: str | None) -> Namespace:
    """Where the store is, or will be: in `schema`, else where the search path finds one, else in the default schema."""
    if engine.dialect.name == "sqlite":
        if schema is not None:
            raise SettingsError(f"schema is {schema!r}, but SQLite has no schemas; give the store a file of its own")
        return Namespace()
    with engine.connect() as connection:
        ((path, role),) = executor(connection)("SELECT current_schemas(false)::text[], current_user")
        if schema is not None:
            check_schema_name(schema)
            if schema == role:
                # "$user" puts it first as soon as it exists. No application relies on the path of a role of ours.
                path = [] if role == "sardonyx" else dict.fromkeys([schema, *path])
            return Namespace(schema, is_explicit=True, user_path=tuple(path))
        if not path:
            raise SettingsError("no schema of the search path exists; name one with the `schema` option")
        candidates = [Namespace(name, user_path=tuple(path)) for name in path]
        return next((each for each in candidates if has_store(Catalog.of(connection, each))), candidates[0])


def migrate(connection: sa.Connection, namespace: Namespace | None = None) -> bool:
    """Create the tables, or upgrade those of an earlier release; a current store is only read.

    Returns False if this role may not upgrade the store or its tables stay locked, but `Store` can work on it as it is.
    Raises `SettingsError`, before writing, if one of their names is in use or the store is of a later release.
    A SQLite store is copied before its upgrade, and that error is also raised if the copy fails.
    """
    namespace = namespace or locate(connection.engine, None)
    catalog = Catalog.of(connection, namespace)
    is_postgresql = catalog.dialect == "postgresql"
    if is_postgresql:
        # Two processes that open a new store at once: one creates the tables, the other waits.
        catalog.execute(f"SELECT pg_advisory_xact_lock({namespace.lock(Lock.MIGRATION)})")
    if not has_store(catalog):
        if (encoding := charset_of(connection.dialect).name) != "UTF8":
            raise SettingsError(
                f"the database has the encoding {encoding}, but a new store needs UTF8; create a database with "
                "CREATE DATABASE name ENCODING 'UTF8' TEMPLATE template0"
            )
        catalog.require_unused(STORE)
        # IF NOT EXISTS would need the privilege to create schemas even if it exists.
        exists = f"SELECT 1 FROM pg_namespace WHERE nspname = {literal(namespace.schema)}"
        if is_postgresql and not catalog.execute(exists):
            catalog.execute(f"CREATE SCHEMA {identifier(namespace.schema)}")
        revision = None
    elif revisions := _revisions(catalog, VERSION_TABLE):
        check_not_newer(catalog)
        revision = revisions[0]
    else:
        revision = _shared_revision(catalog)
    if revision == _known_revisions()[-1] and _revisions(catalog, VERSION_TABLE):
        return True
    with nullcontext() if is_postgresql or revision is None else keeping_copy(catalog, revision, is_own_file(catalog)):
        return _bring_up_to_date(connection, catalog, revision)


def _bring_up_to_date(connection: sa.Connection, catalog: Catalog, revision: str | None) -> bool:
    known, namespace, is_postgresql = _known_revisions(), catalog.namespace, catalog.dialect == "postgresql"
    if revision is not None and not _revisions(catalog, VERSION_TABLE):
        _take_over_version(connection, catalog, revision)
    if revision != known[-1] and (revision is None or _revisions(catalog, VERSION_TABLE)):
        with _if_permitted(connection, revision):
            if is_postgresql and revision is not None:
                _upgrade_in_attempts(connection, catalog, revision)
            else:
                _upgrade(connection, namespace.schema if is_postgresql else None, revision)
            revision = known[-1]
    return revision == known[-1]


def is_current(catalog: Catalog) -> bool:
    """Whether there is a store that needs no upgrade. Only reads."""
    return has_store(catalog) and _revisions(catalog, VERSION_TABLE) == _known_revisions()[-1:]


def check_not_newer(catalog: Catalog) -> None:
    """Raise `SettingsError` for the store of a later release. Only reads."""
    known = _known_revisions()
    for revision in _revisions(catalog, VERSION_TABLE):
        if revision not in known:
            newer = f"the store has the version {revision}, and this program supports those up to {known[-1]}"
            raise SettingsError(f"{newer}; use the version of Sardonyx that wrote it, or a later one")


@contextmanager
def _if_permitted(connection: sa.Connection, revision: str | None) -> Iterator[None]:
    """A savepoint for changes that are left to another role if this one may not make them."""
    try:
        with connection.begin_nested():
            yield
    except sa.exc.DBAPIError as error:
        code = getattr(error.orig, "sqlstate", None) or getattr(error.orig, "sqlite_errorname", None)
        if code not in _POSTPONED or (revision or "") < _OLDEST_USABLE:
            raise
        _lifecycle.info("the upgrade is postponed, and the store keeps the schema %s: %s", revision, error.orig)


def _known_revisions() -> list[str]:
    """From the files' names: importing Alembic takes longer than opening a store that is current."""
    return sorted(path.name[1:5] for path in (_MIGRATIONS / "versions").glob("v*.py"))


def _revisions(catalog: Catalog, table: str) -> list[str]:
    if not catalog.matching_tables({table: ["version_num"]}):
        return []
    return [
        revision for (revision,) in catalog.execute(f"SELECT version_num FROM {catalog.namespace.qualified(table)}")
    ]


def _shared_revision(catalog: Catalog) -> str:
    """The revision of a store that has no version table of its own."""
    if catalog.matching_tables({"store": ["counted_subscription"]}):
        return _LAST_SHARED_REVISION
    recorded = _revisions(catalog, _SHARED_TABLE)
    if len(recorded) == 1 and recorded[0] in _known_revisions():
        return recorded[0]
    raise SettingsError(f"neither {VERSION_TABLE} nor {_SHARED_TABLE} has the store's version; restore a backup")


def _take_over_version(connection: sa.Connection, catalog: Catalog, revision: str) -> None:
    """Give a store that has none its own version table.

    `alembic_version` is ours only if it holds exactly the revision of the store beside it. A role that may not move it
    leaves that to the next one that may.
    """
    catalog.require_unused(Component({}, [VERSION_TABLE], implicit=[f"{VERSION_TABLE}_pkc"]))
    recorded = _revisions(catalog, _SHARED_TABLE)
    shared, own = map(catalog.namespace.qualified, (_SHARED_TABLE, VERSION_TABLE))
    is_ours = recorded == [revision]
    if is_ours and catalog.dialect == "postgresql":
        # Renaming keeps the table's privileges.
        statements = [
            "SET LOCAL lock_timeout = '1s'",
            f"ALTER TABLE {shared} RENAME TO {VERSION_TABLE}",
            f"ALTER TABLE {own} RENAME CONSTRAINT {_SHARED_TABLE}_pkc TO {VERSION_TABLE}_pkc",
            "SET LOCAL lock_timeout = DEFAULT",
        ]
    else:
        statements = [
            f"CREATE TABLE {own} (version_num VARCHAR(32) NOT NULL CONSTRAINT {VERSION_TABLE}_pkc PRIMARY KEY)",
            f"INSERT INTO {own} VALUES ('{revision}')",
            *([f"DROP TABLE {shared}"] if is_ours else []),
        ]
    with _if_permitted(connection, revision):
        for statement in statements:
            catalog.execute(statement)


def _upgrade_in_attempts(connection: sa.Connection, catalog: Catalog, revision: str) -> None:
    """While DDL waits for a lock, other statements on that table queue behind it, so it waits only briefly."""
    for attempt in range(1, _ATTEMPTS + 1):
        try:
            with connection.begin_nested():  # its rollback releases the locks
                catalog.execute(f"SET LOCAL lock_timeout = '{_LOCK_TIMEOUT}'")
                _upgrade(connection, catalog.namespace.schema, revision)
                catalog.execute("SET LOCAL lock_timeout = DEFAULT")
            return
        except sa.exc.DBAPIError as error:
            if getattr(error.orig, "sqlstate", None) not in _LOCK_CONFLICTS:
                raise
            if attempt == _ATTEMPTS:
                _log.warning("the store's tables stay locked; its upgrade is postponed until it is opened again")
                raise
            if attempt == 1:
                _log.warning("the upgrade of the store waits for transactions on its tables; see pg_stat_activity")
        time.sleep(_PAUSE_SECONDS)


def _upgrade(connection: sa.Connection, schema: str | None, revision: str | None) -> None:
    try:
        from alembic.migration import MigrationContext
        from alembic.operations import Operations
        from alembic.script import ScriptDirectory
    except ImportError as error:
        raise MissingExtraError(f"the store needs more packages: pip install 'sardonyx[store]' ({error})") from error
    scripts = ScriptDirectory(str(_MIGRATIONS))
    options = {"version_table": VERSION_TABLE, "version_table_schema": schema, "target_metadata": tables.metadata}
    context = MigrationContext.configure(connection, opts=options)
    with _alembic, Operations.context(context):
        for script in reversed(list(scripts.iterate_revisions("head", revision))):
            if revision is not None:
                _lifecycle.info("running migration %s: %s", script.revision, " ".join(script.doc.split()))
            script.module.upgrade()
    context.stamp(scripts, "head")
    if revision is None:
        _lifecycle.info("created a store with the schema %s", scripts.get_current_head())
    else:
        _lifecycle.info("migrated the store from the schema %s to %s", revision, scripts.get_current_head())
