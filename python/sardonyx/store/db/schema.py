"""The tables of a store: found, created or brought up to date when it is opened."""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import sqlalchemy as sa

from sardonyx.errors import MissingExtraError, SettingsError
from sardonyx.store import tables
from sardonyx.store.charsets import charset_of
from sardonyx.store.db.catalog import Catalog, executor
from sardonyx.store.db.components import STORE, VERSION_TABLE
from sardonyx.store.db.failures import code_of
from sardonyx.store.db.namespace import DEFAULT_SCHEMA, Lock, Namespace, check_schema_name, identifier, literal
from sardonyx.store.db.upgrade_copy import keeping_copy
from sardonyx.store.migrations.shared_version import SHARED_TABLE, revisions_in, shared_revision, take_over_version
from sardonyx.system.logs import LIFECYCLE

__all__ = [
    "HOW_TO_UPGRADE",
    "check_not_newer",
    "explaining_refusals",
    "has_store",
    "is_current",
    "is_own_file",
    "locate",
    "migrate",
    "schemas_with_stores",
]

_MIGRATIONS = Path(__file__).parents[1] / "migrations"
_SIGNATURE = {
    "store": ("identity", "version"),
    "subscription": ("number", "subscription_id", "query", "version"),
    "unregistered": ("version", "subscription", "subscription_id"),
}
"""Tables and columns that a store of any version has."""
_LOCK_CONFLICTS = ("55P03", "40P01")
"""Error codes: lock not available, deadlock."""
_LOCK_TIMEOUT = "200ms"
"""Well below the default `deadlock_timeout`, so that the upgrade yields before another transaction is aborted."""
_ATTEMPTS = 20
_PAUSE_SECONDS = 0.8

HOW_TO_UPGRADE = "start this release's service on it, or open it once with `sardonyx.store.Store`"
_REFUSALS = {
    ("42501",): (
        "this role lacks a privilege",
        f"as the owner of its tables, {HOW_TO_UPGRADE}. If a table forces row-level security, the role needs BYPASSRLS",
    ),
    ("25006",): ("the connection is read-only", f"on the primary, with a role that may write, {HOW_TO_UPGRADE}"),
    _LOCK_CONFLICTS: (
        "its tables stay locked",
        "end the transactions that use them, which pg_stat_activity lists, and try again",
    ),
    ("SQLITE_BUSY",): ("another process locks its file", "stop that process, and try again"),
    ("SQLITE_READONLY",): ("its file or folder is read-only", "make both writable, or use a copy of the store"),
}
"""By the beginnings of error codes, why an upgrade fails, and the remedy."""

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
    first = ["store"] if catalog.find([VERSION_TABLE]) else [SHARED_TABLE, "store"]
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
    """Where the store is, or will be: in `schema`, else where there is one, else in `DEFAULT_SCHEMA`.

    Raises `SettingsError` if there are two stores that may be meant.
    """
    if engine.dialect.name == "sqlite":
        if schema is not None:
            raise SettingsError(f"schema is {schema!r}, but SQLite has no schemas; give the store a file of its own")
        return Namespace()
    with engine.connect() as connection:
        ((path, role),) = executor(connection)("SELECT current_schemas(false)::text[], current_user")
        if schema is None:
            schema = _found_schema(schemas_with_stores(Catalog.of(connection, Namespace())), path)
            if schema != DEFAULT_SCHEMA and schema in path:
                return Namespace(schema, user_path=tuple(path))
    check_schema_name(schema)
    if schema == role:
        # "$user" puts it first as soon as it exists. No application relies on the path of a role of ours.
        path = [] if role == "sardonyx" else dict.fromkeys([schema, *path])
    return Namespace(schema, is_explicit=True, user_path=tuple(path))


def _found_schema(stores: Sequence[str], path: Sequence[str]) -> str:
    """The first store of the search path, else the store in a default schema. Others may be another program's."""
    if on_path := [name for name in path if name in stores]:
        return on_path[0]
    usual = [name for name in (DEFAULT_SCHEMA, "public") if name in stores]
    if len(usual) > 1:
        raise SettingsError(f"the schemas {' and '.join(usual)} both hold a store; choose one with the `schema` option")
    return usual[0] if usual else DEFAULT_SCHEMA


def migrate(connection: sa.Connection, namespace: Namespace) -> None:
    """Create the tables, or upgrade those of an earlier release; a current store is only read.

    Raises `SettingsError`, before writing, if one of their names is in use or the store is of a later release.
    A SQLite store is copied before its upgrade, and that error is also raised if the copy fails.
    """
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
            _create_schema(catalog)
        _upgrade(connection, namespace.schema if is_postgresql else None, None)
        return
    check_not_newer(catalog)
    if is_current(catalog):
        return
    revision, *_ = revisions_in(catalog, VERSION_TABLE) or [shared_revision(catalog, _known_revisions())]
    if is_postgresql:
        # This gives an error where a policy would hide rows, which the migrations would leave in their old form.
        catalog.execute("SET LOCAL row_security = off")
        _upgrade_in_attempts(connection, catalog, revision)
    else:
        with keeping_copy(catalog, revision, is_own_file(catalog)):
            _upgrade_existing(connection, catalog, None, revision)


def _create_schema(catalog: Catalog) -> None:
    schema = catalog.namespace.schema
    if not catalog.execute("SELECT 1 WHERE has_database_privilege(current_database(), 'CREATE')"):
        raise SettingsError(
            f"this role may not create the schema {schema} for a new store; grant it CREATE on the database, "
            "create that schema for it, or name an existing one with the `schema` option"
        )
    catalog.execute(f"CREATE SCHEMA {identifier(schema)}")


def is_current(catalog: Catalog) -> bool:
    """Whether there is a store that needs no upgrade. Only reads."""
    return has_store(catalog) and revisions_in(catalog, VERSION_TABLE) == _known_revisions()[-1:]


def check_not_newer(catalog: Catalog) -> None:
    """Raise `SettingsError` for the store of a later release. Only reads."""
    known = _known_revisions()
    for revision in revisions_in(catalog, VERSION_TABLE):
        if revision not in known:
            newer = f"the store has the version {revision}, and this program supports those up to {known[-1]}"
            raise SettingsError(f"{newer}; use the version of Sardonyx that wrote it, or a later one")


@contextmanager
def explaining_refusals(name: str) -> Iterator[None]:
    """Around the transaction of an upgrade: raise `SettingsError` if the database does not permit it."""
    try:
        yield
    except sa.exc.DBAPIError as error:
        for codes, (cause, remedy) in _REFUSALS.items():
            if code_of(error).startswith(codes):
                detail = str(error.orig).partition("\n")[0]
                raise SettingsError(
                    f"the store {name} is of an earlier release, and cannot be upgraded because {cause} ({detail}). "
                    f"It is unchanged; {remedy}"
                ) from error
        raise


def _known_revisions() -> list[str]:
    """From the files' names: importing Alembic takes longer than opening a store that is current."""
    return sorted(path.name[1:5] for path in (_MIGRATIONS / "versions").glob("v*.py"))


def _upgrade_existing(connection: sa.Connection, catalog: Catalog, schema: str | None, revision: str) -> None:
    if not revisions_in(catalog, VERSION_TABLE):
        take_over_version(catalog, revision)
    _upgrade(connection, schema, revision)


def _upgrade_in_attempts(connection: sa.Connection, catalog: Catalog, revision: str) -> None:
    """While DDL waits for a lock, other statements on that table queue behind it, so it waits only briefly."""
    for attempt in range(1, _ATTEMPTS + 1):
        try:
            with connection.begin_nested():  # its rollback releases the locks
                catalog.execute(f"SET LOCAL lock_timeout = '{_LOCK_TIMEOUT}'")
                _upgrade_existing(connection, catalog, catalog.namespace.schema, revision)
                catalog.execute("SET LOCAL lock_timeout = DEFAULT")
            return
        except sa.exc.DBAPIError as error:
            if code_of(error) not in _LOCK_CONFLICTS or attempt == _ATTEMPTS:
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
