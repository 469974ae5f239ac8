"""`Database`: the connections and transactions of a store."""

from __future__ import annotations

import errno
import os
import tempfile
import threading
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from pathlib import Path
from typing import ClassVar, Self

import sqlalchemy as sa

from sardonyx._core import query_summary
from sardonyx.model import DeadLetter, GivenId, checked_id
from sardonyx.notification_ids import IdRule, NotificationIds
from sardonyx.store import tables
from sardonyx.store.db import engines, read_only, wal
from sardonyx.store.db.catalog import Catalog, executor
from sardonyx.store.db.failures import is_disconnect
from sardonyx.store.db.kept_writer import KeptWriter
from sardonyx.store.db.namespace import literal
from sardonyx.store.db.schema import explaining_refusals, has_store, is_current, is_own_file, locate, migrate
from sardonyx.store.db.sessions import Purpose
from sardonyx.store.db.upgrade_copy import without_copies
from sardonyx.system.locations import redacted

_FEW_PAGES = 500
"""So many pages of SQLite's log are moved while others wait."""
_ROUNDS = 5
_VERSION = sa.select(tables.store.c.version)
_EXTRAS = (tables.held_notification, tables.shared_result, tables.derived_document)
_TO_REBUILD = (
    (tables.join_rebuild, ("SELECT", "INSERT", "DELETE")),
    *((log, ("SELECT",)) for log in (tables.document, tables.join_advance, tables.notification)),
)
_TO_DRAIN = {
    tables.notification_batch: ("SELECT", "DELETE"),
    tables.held_notification: ("SELECT", "DELETE"),
    tables.waiting_document: ("SELECT", "UPDATE"),
}

MAY_ROUND = " and 'may round'"
"""Ends each expression in `verification` that `ROUNDING` applies to, without changing its value."""
ROUNDING = (
    "in-database matching may answer it wrongly, because it computes with a document's numbers or with fractions, "
    "turns a number into text, or has a number of over 15 digits, and PostgreSQL rounds and formats numbers "
    "differently; compare with a margin, or publish through a `Matcher` or the service"
)
_BEYOND = {
    "xpath": "it is too large for xpath(), or has no equivalent there",
    "xpath3": "xpath() knows only XPath 1.0",
    "xquery": "it is a transformation",
}
"""By language, why PostgreSQL cannot evaluate a query."""


class Database:
    """The base of `Store`: opens and migrates the database. Thread-safe."""

    _purpose: ClassVar[Purpose] = "either"

    def __init__(
        self,
        url: str | os.PathLike[str] | None = None,
        *,
        schema: str | None = None,
        precheck: Callable[[Catalog], object] | None = None,
        notification_ids: IdRule | None = None,
    ) -> None:
        self.notification_ids = NotificationIds(notification_ids)
        self._folder: tempfile.TemporaryDirectory[str] | None = None
        self._kept_writer: KeptWriter | None = None
        self.engine = engines.create(os.fspath(self._temporary_file() if url is None else url), purpose=self._purpose)
        self._turns = Turns() if self.engine.dialect.name == "sqlite" else nullcontext()
        try:
            # A copy cannot be written, and would not show a follower the later changes.
            if self._purpose == "either" and read_only.needs_copy(self.engine.url):
                self._open_copy(schema, precheck)
            else:
                self._open(schema, precheck)
        except BaseException:
            self.close()
            raise

    def _temporary_file(self) -> Path:
        """A path in a folder that only this user can read, and that `close` removes."""
        self._folder = tempfile.TemporaryDirectory(prefix="sardonyx-store-")
        return Path(self._folder.name, "store.db")

    def _open_copy(self, schema: str | None, precheck: Callable[[Catalog], object] | None) -> None:
        copy = read_only.ReadOnlyCopy(self.engine.url, path := self._temporary_file())
        self.engine = engines.create(os.fspath(path))
        with without_copies():
            self._open(schema, precheck)
        copy.seal(self.engine)

    def _open(self, schema: str | None, precheck: Callable[[Catalog], object] | None) -> None:
        self.namespace = locate(self.engine, schema)
        engines.confine(self.engine, self.namespace)
        if precheck is not None:
            with self.reading() as connection:
                precheck(Catalog.of(connection, self.namespace))
        self._migrate()
        with self.reading() as connection:
            self.engine.update_execution_options(
                may_read_extras=all(_may(connection, table, "SELECT") for table in _EXTRAS),
                may_rebuild=all(_may(connection, table, *needed) for table, needed in _TO_REBUILD),
                drains=frozenset(table.name for table, needed in _TO_DRAIN.items() if _may(connection, table, *needed)),
            )
        if self.engine.dialect.name == "sqlite":
            self._kept_writer = KeptWriter(self.engine, self._turns)

    def _migrate(self) -> None:
        with self.reading() as connection:
            catalog = Catalog.of(connection, self.namespace)
            is_outdated = has_store(catalog) and not is_current(catalog)
        refusals = explaining_refusals(redacted(str(self.engine.url))) if is_outdated else nullcontext()
        with refusals, self.writing() as connection:
            if connection.dialect.name == "postgresql":
                # Whatever the default is: after waiting for another process, its tables must be visible.
                connection.exec_driver_sql("SET TRANSACTION ISOLATION LEVEL READ COMMITTED")
            migrate(connection, self.namespace)
            is_ours = is_own_file(Catalog.of(connection, self.namespace))
        if is_ours and not read_only.is_read_only(self.engine.url):
            engines.enable_wal(self.engine)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close all connections, and remove a temporary store."""
        if self._kept_writer is not None:
            self._kept_writer.close()
        engines.close(self.engine)
        if self._folder is not None:
            self._folder.cleanup()

    def writing(self, *, publishes: bool = False) -> AbstractContextManager[sa.Connection]:
        """A connection in a write transaction; it is committed at the end, or rolled back on an error.

        SQLite has a single writer; threads that share the store queue in FIFO order.
        With `publishes` the caller matches the documents that it inserts, and PostgreSQL's trigger skips them.
        """
        if publishes and self._kept_writer is not None:
            return self._kept_writer
        return self._writing_on_pooled(publishes)

    @contextmanager
    def _writing_on_pooled(self, publishes: bool) -> Iterator[sa.Connection]:
        with self._turns, self.engine.connect() as connection:
            if publishes:
                connection.execution_options(publishes=True)
            info = connection.info
            with connection.begin():
                yield connection
            # Drivers keep a copy of large parameters for as long as the connection lives.
            if info.pop("has_large_parameters", False):
                connection.invalidate()

    @contextmanager
    def reading(self) -> Iterator[sa.Connection]:
        """A connection that reads a consistent snapshot of the store."""
        with self.engine.connect() as connection:
            isolation = {} if connection.dialect.name == "sqlite" else {"isolation_level": "REPEATABLE READ"}
            connection = connection.execution_options(reads=True, **isolation)
            with connection.begin():
                yield connection

    def checkpoint(self) -> None:
        """Run a WAL checkpoint on SQLite, so that no writer has to; does nothing on PostgreSQL.

        Call it about once a second under heavy writes.
        """
        if self.engine.dialect.name != "sqlite":
            return
        # Others write meanwhile. Once all pages are copied, the next writer resets the WAL.
        _, before = wal.checkpoint(self.engine)
        for _ in range(_ROUNDS):
            written, copied = wal.checkpoint(self.engine)
            if written - before < _FEW_PAGES:
                break
            before = copied
        with self._turns:
            wal.checkpoint(self.engine)

    def reusable_bytes(self) -> int:
        """The size of the free pages in SQLite's file; 0 on PostgreSQL."""
        if self.engine.dialect.name != "sqlite":
            return 0
        with self.reading() as connection:
            free, size = (connection.exec_driver_sql(f"PRAGMA {each}") for each in ("freelist_count", "page_size"))
            return int(free.scalar_one()) * int(size.scalar_one())

    @property
    def identity(self) -> str:
        """The unique id of this store."""
        with self.reading() as connection:
            return str(connection.scalar(sa.select(tables.store.c.identity)))

    @property
    def version(self) -> int:
        """The number of the last change of the subscriptions."""
        with self.reading() as connection:
            return version_of(connection)


def check_writable(database: Database, *, may_retry: bool = True) -> None:
    """Raise the error that a write would meet at its start. It changes nothing, and waits for no other writer."""
    if database.engine.dialect.name == "sqlite":
        _ = database.version
        if not os.access(str(database.engine.url.database), os.W_OK):
            raise OSError(errno.EROFS, "the store's file is read-only")
        return
    try:
        with database.writing() as connection:
            engines.execute(connection, "UPDATE store SET version = version WHERE false")
    except sa.exc.DBAPIError as error:
        if not (may_retry and is_disconnect(error)):
            raise
        check_writable(database, may_retry=False)  # publishing also tries a new connection


def version_of(connection: sa.Connection) -> int:
    """The number of the last change of the subscriptions, as a connection sees it."""
    return int(connection.scalar(_VERSION) or 0)


def may_read_extras(connection: sa.Connection | sa.Engine) -> bool:
    """Whether this role can read the tables of held notifications, shared results and derived documents."""
    return bool(connection.get_execution_options()["may_read_extras"])


def may_rebuild(connection: sa.Connection) -> bool:
    """Whether this role can ask the service to rebuild an edited join. One that cannot still registers joins."""
    return bool(connection.get_execution_options()["may_rebuild"])


def may_drain(connection: sa.Connection, queue: sa.Table) -> bool:
    """Whether this role can log what waits in a table. One that may only read and insert still publishes."""
    is_readable = queue not in _EXTRAS or may_read_extras(connection)
    return is_readable and queue.name in connection.get_execution_options()["drains"]


def _may(connection: sa.Connection, table: sa.Table, *privileges: str) -> bool:
    tests = " AND ".join(f"has_table_privilege(to_regclass('{table.name}'), '{each}')" for each in privileges)
    return connection.dialect.name == "sqlite" or bool(connection.exec_driver_sql(f"SELECT {tests}").scalar())


def installation_lags(database: Database) -> bool:
    """Whether PostgreSQL matches inserted documents, and `sardonyx.relational.update` has work to do."""
    if database.engine.dialect.name != "postgresql":
        return False
    with database.reading() as connection:
        lag = "SELECT version FROM store EXCEPT SELECT version FROM matching_state"
        if not _is_installed(database, connection):
            return False
        execute = executor(connection)
        if execute("SELECT 1 WHERE has_table_privilege(to_regclass('sardonyx_unmatched'), 'SELECT')"):
            lag += " UNION ALL (SELECT 1 FROM sardonyx_unmatched LIMIT 1)"
        return bool(execute(lag))


def undecidable_in_database(database: Database, subscription_id: GivenId | None = None) -> list[DeadLetter]:
    """The subscriptions that in-database matching cannot decide, with the reasons; of all, or of the one with this id.

    These are transformations, and filters beyond XPath 1.0 whose conditions are not enough, as of the last
    `sardonyx.relational.update`; and subscriptions with an area. Empty unless in-database matching is installed.
    Thread-safe.
    """
    if database.engine.dialect.name != "postgresql":
        return []
    asked = sa.text(
        "SELECT s.subscription_id, s.language, s.query "
        "FROM verification AS v JOIN subscription AS s ON s.number = v.number "
        f"WHERE v.xpath IS NULL {'' if subscription_id is None else 'AND s.subscription_id = :id'}"
    )
    known = tables.subscription.c
    with_area = sa.select(known.subscription_id).where(known.area.is_not(None))
    if subscription_id is not None:
        subscription_id = checked_id(subscription_id)
        with_area = with_area.where(known.subscription_id == subscription_id)
    with database.reading() as connection:
        if not _is_installed(database, connection):
            return []
        rows = connection.execute(asked, {"id": subscription_id}).all()
        located = connection.scalars(with_area).all()
    reasons = dict.fromkeys(located, "only the service can compare areas") | {
        name: _why_undecidable(language, query) for name, language, query in rows
    }
    outcome = "where a document inserted by SQL may satisfy it, that is a dead letter"
    return [
        DeadLetter("unsupported", f"in-database matching cannot decide it, because {reason}: {outcome}", None, name)
        for name, reason in sorted(reasons.items())
    ]


def _why_undecidable(language: str, query: str) -> str:
    if language == "xpath" and (names := sorted(set(query_summary(query)["later_functions"]))):
        return f"it calls {', '.join(names)}, {'functions' if names[1:] else 'a function'} that XPath 1.0 lacks"
    return _BEYOND[language]


def rounding_in_database(database: Database, subscription_id: str | None = None) -> list[str]:
    """The ids of the filters that `ROUNDING` applies to; of all, or of the one with this id. Thread-safe."""
    if database.engine.dialect.name != "postgresql":
        return []
    asked = sa.text(
        "SELECT s.subscription_id FROM verification AS v JOIN subscription AS s ON s.number = v.number "
        f"WHERE v.xpath LIKE :marked {'' if subscription_id is None else 'AND s.subscription_id = :id'} ORDER BY 1"
    )
    values = {"marked": f"%{MAY_ROUND}", "id": subscription_id}
    with database.reading() as connection:
        return list(connection.scalars(asked, values)) if _is_installed(database, connection) else []


def is_matching_installed(database: Database) -> bool:
    """Whether PostgreSQL matches what others insert."""
    if database.engine.dialect.name != "postgresql":
        return False
    with database.reading() as connection:
        return _is_installed(database, connection)


def _is_installed(database: Database, connection: sa.Connection) -> bool:
    # Resolving a name is served from the server's cache; `Catalog.has` would query its catalog.
    function = literal(database.namespace.qualified("matching_subscriptions(bigint[], boolean, boolean)"))
    return bool(executor(connection)(f"SELECT to_regprocedure({function})")[0][0])


class Turns:
    """A fair (FIFO) lock: with a plain one, a thread that reacquires it at once can starve the others."""

    def __init__(self) -> None:
        self._changing = threading.Lock()
        self._is_held = False
        self._waiting: deque[threading.Lock] = deque()

    def __enter__(self) -> None:
        """Wait for all who came before."""
        with self._changing:
            if not self._is_held:
                self._is_held = True
                return
            own = threading.Lock()
            own.acquire()
            self._waiting.append(own)
        own.acquire()

    def __exit__(self, *_: object) -> None:
        """Hand it to the next one."""
        with self._changing:
            if self._waiting:
                self._waiting.popleft().release()
            else:
                self._is_held = False
