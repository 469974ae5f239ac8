"""Connections to SQLite and PostgreSQL, set up so that no setting reaches the database's other users."""

from __future__ import annotations

import errno
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from typing import Any, cast

import sqlalchemy as sa

from sardonyx.errors import SettingsError
from sardonyx.store import charsets
from sardonyx.store.db import sessions, timeouts, wal
from sardonyx.store.db.catalog import Execute, executor
from sardonyx.store.db.failures import is_read_only
from sardonyx.store.db.fence import fence_of
from sardonyx.store.db.namespace import Lock, Namespace, literal
from sardonyx.store.db.pool import ClosingPool
from sardonyx.store.db.urls import parse_postgresql
from sardonyx.system.locations import is_postgresql_url, redacted

__all__ = [
    "autocommit",
    "close",
    "confine",
    "copy",
    "copy_csv",
    "create",
    "enable_wal",
    "execute",
    "fetch_binary",
    "lock",
    "private_connection",
]

_CONNECTIONS = 50
"""Nobody who writes should wait for a connection because others read for long."""
_BUSY_SECONDS = 30
"""How long a writer waits for others on SQLite."""
_MAY_USE_LZ4 = """
SELECT 1 FROM pg_catalog.pg_settings
WHERE name = 'default_toast_compression' AND source = 'default' AND 'lz4' = ANY (enumvals)
"""
"""The server has lz4, and nobody has chosen a compression. With pglz, a document costs it three times as much."""


def create(url: str, defaults: Mapping[str, str] | None = None, *, purpose: sessions.Purpose = "either") -> sa.Engine:
    """The engine for a file or URL. Raises `SettingsError` unless that is SQLite or PostgreSQL.

    `defaults` are parameters of libpq in place of those in `timeouts`; the URL and the environment outrank both.
    """
    if is_postgresql_url(url):
        return _postgresql(parse_postgresql(url), defaults or {}, purpose)
    if "://" not in url:
        url = f"sqlite:///{url}"
    try:
        parsed = sa.make_url(url)
    except sa.exc.ArgumentError, ValueError:
        raise SettingsError(f"{redacted(url)!r} is neither a file nor the URL of a database") from None
    if parsed.get_backend_name() != "sqlite" or parsed.database in (None, "", ":memory:"):
        raise SettingsError(f"{redacted(url)!r} is not a store; give a SQLite file or a PostgreSQL URL")
    return _sqlite(parsed)


def close(engine: sa.Engine) -> None:
    """Close the idle connections of an engine from `create` now, and every other connection when it is returned."""
    cast("ClosingPool", engine.pool).engine_closed.set()
    engine.dispose()


def _postgresql(parsed: sa.URL, defaults: Mapping[str, str], purpose: sessions.Purpose) -> sa.Engine:
    try:
        engine = sa.create_engine(
            parsed,
            connect_args=timeouts.client_parameters(parsed, defaults),
            poolclass=ClosingPool,
            max_overflow=_CONNECTIONS,
            hide_parameters=True,
        )
    except sa.exc.ArgumentError as error:
        raise SettingsError(f"{redacted(str(parsed))!r} is no valid URL: {error}") from None

    @sa.event.listens_for(engine, "do_connect")
    def connect(_dialect: object, _record: object, _arguments: object, parameters: Mapping[str, Any]) -> Any:
        return sessions.connect(purpose, parameters)

    @sa.event.listens_for(engine, "handle_error")
    def leave_read_only_server(context: Any) -> None:
        # This connection is closed when it is returned, so a caller that handles the error can go on reading.
        if is_read_only(context.original_exception):
            context.engine.dispose()

    return engine


def _sqlite(parsed: sa.URL) -> sa.Engine:
    engine = sa.create_engine(
        parsed,
        connect_args={"timeout": _BUSY_SECONDS},
        poolclass=ClosingPool,
        max_overflow=_CONNECTIONS,
        hide_parameters=True,
    )
    path, opened = str(parsed.database), list[tuple[int, int]]()

    def check_file() -> None:
        # SQLite would go on in a file that was moved away or deleted, and others would not find what it writes there.
        if opened and _file_at(path) != opened[0]:
            said = f"{path} was moved, deleted or replaced while it is in use; start this process again"
            raise OSError(errno.ESTALE, said)

    engine.update_execution_options(check_file=check_file)

    @sa.event.listens_for(engine, "do_connect")
    def look(*_: object) -> None:
        check_file()

    @sa.event.listens_for(engine, "connect")
    def prepare(connection: Any, _record: object) -> None:
        # Transactions begin as `begin` says, and not where the driver thinks that they should.
        connection.isolation_level = None
        # The journal mode is stored in the file, so a file of the user's keeps its own. The rest is per connection.
        if not connection.execute("SELECT 1 FROM sqlite_master LIMIT 1").fetchall():
            connection.execute("PRAGMA journal_mode = WAL")
        elif connection.execute("PRAGMA journal_mode").fetchall() != [("wal",)]:
            # Spilling would wait for all readers, one of which may be feeding this transaction.
            connection.execute("PRAGMA cache_spill = OFF")
        connection.execute("PRAGMA synchronous = FULL")
        wal.configure(engine, connection)
        connection.execute("PRAGMA foreign_keys = ON")
        if not opened and (file := _file_at(path)) is not None:
            opened.append(file)

    @sa.event.listens_for(engine, "begin")
    def begin(connection: sa.Connection) -> None:
        options = connection.get_execution_options()
        if options.get("is_kept"):  # `KeptWriter` begins its own transactions
            return
        check_file()
        # A transaction that reads first and writes later would fail if another one wrote in between.
        reads = options.get("reads", False)
        execute(connection, "BEGIN" if reads else "BEGIN IMMEDIATE")
        if not reads:
            # Unlike `info`, this outlasts a connection that is invalidated after its commit.
            marks: Any = connection.connection.record_info
            marks["has_written"] = True

    @sa.event.listens_for(engine, "checkin")
    def limit_wal(_connection: object, record: Any) -> None:
        if record.record_info.pop("has_written", False):
            wal.limit(engine)

    return engine


def _file_at(path: str) -> tuple[int, int] | None:
    """What tells a file from others that had or will have its path."""
    try:
        found = os.stat(path)
    except OSError:
        return None
    return found.st_dev, found.st_ino


def execute(connection: sa.Connection, statement: str, *parameters: object) -> Any:
    """Run a statement on the driver and return its cursor; raises as SQLAlchemy does.

    For those that each published document needs, where SQLAlchemy's layer would cost more than the statement.
    """
    driver: Any = connection.connection.dbapi_connection
    try:
        return driver.execute(statement, parameters) if parameters else driver.execute(statement)
    except connection.dialect.loaded_dbapi.Error as error:
        raise _translated(connection, driver, statement, error) from error


def fetch_binary(connection: sa.Connection, query: str, *parameters: object) -> Sequence[Any]:
    """As `execute`, but returns the rows. PostgreSQL sends payloads as they are, and not in hexadecimal."""
    driver: Any = connection.connection.dbapi_connection
    options = {"binary": True} if connection.dialect.name == "postgresql" else {}
    try:
        return list(driver.execute(query, parameters, **options).fetchall())
    except connection.dialect.loaded_dbapi.Error as error:
        raise _translated(connection, driver, query, error) from error


@contextmanager
def autocommit(engine: sa.Engine) -> Iterator[Execute]:
    """A function that runs each query in its own PostgreSQL transaction; it raises as SQLAlchemy does."""
    with engine.connect().execution_options(isolation_level="AUTOCOMMIT") as connection:
        settings = sessions.local_settings(connection.connection.dbapi_connection)
        yield lambda query: execute(connection, settings + query).set_result(-1).fetchall()


def lock(connection: sa.Connection, which: Lock) -> None:
    """Wait for an advisory lock, and hold it until the transaction ends. SQLite has one writer, and needs none."""
    if connection.dialect.name == "postgresql":
        execute(
            connection, f"SELECT pg_advisory_xact_lock({connection.get_execution_options()['namespace'].lock(which)})"
        )


def copy(connection: sa.Connection, target: str, types: Sequence[str], rows: Iterable[Sequence[object]]) -> None:
    """Add rows to `table (columns)` by PostgreSQL's binary COPY; raises as SQLAlchemy does."""
    with _copying(connection, f"COPY {target} FROM STDIN (FORMAT binary)") as stream:
        stream.set_types(types)
        for row in rows:
            stream.write_row(row)


def copy_csv(connection: sa.Connection, target: str, rows: memoryview) -> None:
    """As `copy`, for CSV in UTF-8. An empty field without quotes is null."""
    with _copying(connection, f"COPY {target} FROM STDIN (FORMAT csv, ENCODING 'UTF8')") as stream:
        stream.write(rows)


@contextmanager
def _copying(connection: sa.Connection, statement: str) -> Iterator[Any]:
    driver: Any = connection.connection.dbapi_connection
    try:
        with driver.cursor() as cursor, cursor.copy(statement) as stream:
            yield stream
    except connection.dialect.loaded_dbapi.Error as error:
        raise _translated(connection, driver, statement, error) from error


def _translated(connection: sa.Connection, driver: Any, statement: str, error: Any) -> Exception:
    dialect = connection.dialect
    if is_lost := dialect.is_disconnect(error, driver, None):
        connection.invalidate(error)
        connection.engine.dispose()  # after a restart of the server, the idle connections are dead too
    elif is_read_only(error):
        connection.engine.dispose()
    base = dialect.loaded_dbapi.Error
    made: Exception = sa.exc.DBAPIError.instance(statement, None, error, base, connection_invalidated=is_lost)
    return made


def enable_wal(engine: sa.Engine) -> None:
    """Put a SQLite file of ours into WAL mode, which a restored backup is not in."""
    with closing(engine.raw_connection()) as pooled:
        connection: Any = pooled.driver_connection
        connection.execute("PRAGMA journal_mode = WAL")
        connection.execute("PRAGMA cache_spill = ON")


def confine(engine: sa.Engine, namespace: Namespace) -> None:
    """Let unqualified names mean the store's tables in every PostgreSQL transaction of an engine, and fence writes."""
    if engine.dialect.name != "postgresql":
        return
    engine.update_execution_options(namespace=namespace)
    # Programs join their own tables through `Store.reading`. But beside a chosen schema these may have our names, and
    # would take the place of ours if the schema were dropped.
    statement = namespace.set_search_path(*(() if namespace.is_explicit else namespace.user_path))
    # A PostgreSQL that matches by itself must skip what this process publishes. At a stricter default isolation level,
    # a publisher would fail on a batch of notifications that another transaction is writing.
    read_committed = f"SET TRANSACTION ISOLATION LEVEL READ COMMITTED; {statement}"
    publishing = (
        f"{read_committed}; SET LOCAL sardonyx.is_publishing = 'yes'; "
        f"SET LOCAL sardonyx.publishing_schema = {literal(namespace.schema)}"
    )
    with engine.connect() as asking:
        charsets.detect(asking)
        publishing += "; SET LOCAL default_toast_compression = lz4" if executor(asking)(_MAY_USE_LZ4) else ""

    @sa.event.listens_for(engine, "begin")
    def begin(connection: sa.Connection) -> None:
        options = connection.get_execution_options()
        if options.get("isolation_level") == "AUTOCOMMIT":
            return
        settings = sessions.local_settings(connection.connection.dbapi_connection)
        fence = None if options.get("reads") else fence_of(connection)
        if fence is None:
            executor(connection)(settings + (publishing if options.get("publishes") else statement))
            return
        fence.check()
        # One round trip, as without a fence.
        settings += publishing if options.get("publishes") else read_committed
        cursor = execute(connection, f"{settings}; {fence.prologue}")
        while cursor.nextset():
            pass
        fence.verify(cursor.fetchall())


def private_connection(engine: sa.Engine) -> Any:
    """A new connection of the driver, in autocommit mode, for the caller to close.

    One from the engine's pool might be broken, or have temporary tables of the user's. On SQLite, call `wal.limit`
    after each write.
    """
    pooled = engine.pool.recreate().connect()
    connection: Any = pooled.driver_connection
    pooled.detach()
    if engine.dialect.name == "postgresql":
        connection.autocommit = True
    return connection
