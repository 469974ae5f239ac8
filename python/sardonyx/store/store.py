"""`Store`: subscriptions, documents and notifications in one database."""

from __future__ import annotations

import os
import tempfile
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, nullcontext
from dataclasses import asdict, dataclass, replace
from datetime import timedelta
from pathlib import Path
from typing import Any, Protocol, Self

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.broker import Broker
from sardonyx.errors import InvalidFieldError, MissingExtraError, SettingsError, from_core
from sardonyx.inputs import payloads
from sardonyx.model import DeadLetter, Document, Notification
from sardonyx.reports import PublishReport, RegisterReport
from sardonyx.store import bulk
from sardonyx.store.turns import Turns
from sardonyx.subscriptions import tabular
from sardonyx.subscriptions.duplicates import Registered, replaced
from sardonyx.subscriptions.sources import batches_of
from sardonyx.subscriptions.tabular import Defaults, SubscriptionBatch

try:
    import sqlalchemy as sa
    from sqlalchemy.dialects import postgresql, sqlite

    from sardonyx.store import batches, engines, tables
    from sardonyx.store.catalog import Catalog
    from sardonyx.store.documents import (
        LONGEST_NAME,
        is_storable,
        key,
        let_wait,
        match_here,
        refusal,
        runs,
        stored,
        write_documents,
        write_news,
    )
    from sardonyx.store.schema import is_own_file, locate, migrate
except ImportError as error:
    raise MissingExtraError(f"the store needs more packages: pip install 'sardonyx[store]' ({error})") from error

__all__ = ["Changes", "Delivery", "Publisher", "Store", "version_of"]

_FIELDS = tuple(tabular.SCHEMA.names)
_ROWS = 100_000
"""Subscriptions that are read or written at a time."""
_LONGEST_DELAY = timedelta(days=36_500)
"""Dates end in the year 9999."""
_FEW_PAGES = 500
"""So many pages of SQLite's log are moved while others wait."""
_ROUNDS = 5

CHANGED = pa.schema([("number", pa.int64()), *tabular.SCHEMA])
"""Columns of `Changes.registered`."""


class Publisher(Protocol):
    """Whatever tells which subscriptions documents satisfy: a `Broker`, or a matcher in SQL."""

    def publish_many(self, documents: Iterable[Document]) -> PublishReport:
        """Match documents and make the notifications."""


@dataclass(frozen=True, slots=True)
class Delivery:
    """What the service does for a subscription, besides matching."""

    endpoint: str | None = None
    """The endpoint that gets its notifications."""
    area: str | None = None
    """The area that documents must be about, as GeoJSON."""
    expect_every_seconds: float | None = None
    """If no document matches for so long, its owner is told."""


@dataclass(frozen=True, slots=True)
class Changes:
    """What happened to the subscriptions of a store since some version."""

    version: int
    """The version that these changes lead to."""
    unregistered: Sequence[tuple[int, str]]
    """Number and id of each subscription that was removed. An id may have been registered again."""
    registered: Iterator[pa.Table]
    """The subscriptions that are new or replaced: their `number`, and the columns of `tabular.SCHEMA`."""
    delayed: Iterator[pa.Table]
    """The same of those with a delay, to be read after `registered`. What was replaced or removed since, but still
    counts for documents that wait, has its number in `former_subscription`, negative."""


class Store:
    """Subscriptions, documents and notifications in SQLite or PostgreSQL.

    `url` is a file, or a URL such as `postgresql://user@host/database`; without one the store is a temporary file that
    `close` removes. The tables are made, and brought up to date, when it is opened. Its methods may be called from
    several threads and processes.

    `schema` is the PostgreSQL schema for everything that Sardonyx creates; it is created if need be. Without it the
    search path decides. `precheck` is called with the database's catalog before anything is written, and may raise.
    Raises `SettingsError`, and writes nothing, if an object of the user's has a name that the store needs.

    >>> from sardonyx import Broker, Document
    >>> with Store() as store:
    ...     _ = store.register_many([("big", "/order[@total > 100]"), ("books", "//book")])
    ...     broker = store.broker()
    ...     _ = store.publish([Document("m1", "<order total='250'/>")], broker)
    ...     [(found.document_id, found.subscription_id) for _, found in store.notifications()]
    [('m1', 'big')]
    """

    def __init__(
        self,
        url: str | os.PathLike[str] | None = None,
        *,
        schema: str | None = None,
        precheck: Callable[[Catalog], object] | None = None,
    ) -> None:
        self._folder = None
        if url is None:
            self._folder = tempfile.TemporaryDirectory(prefix="sardonyx-store-")
            url = Path(self._folder.name, "store.db")
        self.engine = engines.create(os.fspath(url))
        self._turns = Turns() if self.engine.dialect.name == "sqlite" else nullcontext()
        try:
            self.namespace = locate(self.engine, schema)
            engines.confine(self.engine, self.namespace)
            if precheck is not None:
                with self.reading() as connection:
                    precheck(Catalog.of(connection, self.namespace))
            with self.writing() as connection:
                if connection.dialect.name == "postgresql":
                    # Whatever the default is: after waiting for another process, its tables must be visible.
                    connection.exec_driver_sql("SET TRANSACTION ISOLATION LEVEL READ COMMITTED")
                migrate(connection, self.namespace)
                is_ours = is_own_file(Catalog.of(connection, self.namespace))
            if is_ours:
                engines.enable_wal(self.engine)
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close all connections, and remove a temporary store."""
        self.engine.dispose()
        if self._folder is not None:
            self._folder.cleanup()

    @contextmanager
    def writing(self) -> Iterator[sa.Connection]:
        """A connection in a transaction that may write; it is committed at the end, or rolled back by an error.

        On SQLite only one can write. Threads that share the store take turns in the order in which they came.
        """
        with self._turns, self.engine.connect() as connection, connection.begin():
            yield connection

    @contextmanager
    def reading(self) -> Iterator[sa.Connection]:
        """A connection that sees the store as it is at this moment, whatever others write meanwhile."""
        with self.engine.connect() as connection:
            isolation = {} if connection.dialect.name == "sqlite" else {"isolation_level": "REPEATABLE READ"}
            connection = connection.execution_options(reads=True, **isolation)
            with connection.begin():
                yield connection

    def checkpoint(self) -> None:
        """Move what was written from SQLite's log into the database, so that no writer has to; PostgreSQL does that.

        Call it every second or so while much is written.
        """
        if self.engine.dialect.name != "sqlite":
            return
        with closing(self.engine.raw_connection()) as pooled:
            connection: Any = pooled.driver_connection

            def move() -> tuple[int, int]:
                _, written, moved = connection.execute("PRAGMA wal_checkpoint").fetchone()
                return written, moved

            # Others write meanwhile. Once all is moved, they begin the log again.
            _, before = move()
            for _ in range(_ROUNDS):
                written, moved = move()
                if written - before < _FEW_PAGES:
                    break
                before = moved
            with self._turns:
                move()

    def reusable_bytes(self) -> int:
        """Room that deleted rows left in the file of SQLite; of PostgreSQL nobody knows it, so 0."""
        if self.engine.dialect.name != "sqlite":
            return 0
        with self.reading() as connection:
            free, size = (connection.exec_driver_sql(f"PRAGMA {each}") for each in ("freelist_count", "page_size"))
            return int(free.scalar_one()) * int(size.scalar_one())

    @property
    def identity(self) -> str:
        """What tells this store from all others."""
        with self.reading() as connection:
            return str(connection.scalar(sa.select(tables.store.c.identity)))

    @property
    def version(self) -> int:
        """The number of the last change of the subscriptions."""
        with self.reading() as connection:
            return version_of(connection)

    def __len__(self) -> int:
        """How many subscriptions there are."""
        with self.reading() as connection:
            return int(connection.scalar(sa.select(sa.func.count()).select_from(tables.subscription)) or 0)

    def register_many(
        self,
        subscriptions: Any,
        *,
        defaults: Defaults | None = None,
        delay: timedelta | None = None,
        delivery: Delivery | None = None,
        part_rows: int | None = None,
        judge: Callable[[], _core.Index] = _core.Index,
        on_progress: Callable[[int], None] | None = None,
    ) -> RegisterReport:
        """Register subscriptions, all in one transaction, from everything that `Broker.register_many` takes.

        All are read and checked before the first is written, so that a slow source keeps nobody from writing. On SQLite
        others then wait for 30 s at most, which millions of subscriptions may exceed. With `part_rows` so many are
        written at a time, each part in a transaction of its own, and others take turns with them.

        Those that the core refuses are in the report, and stop nothing: a former subscription of the same id stays.
        `judge` makes the index that refuses them, by default an empty one. `generation` is the new version.
        `delay` is how long the notifications of these subscriptions may wait: `match_waiting` makes them, for many
        documents at once. Joins cannot wait, and are refused with a delay. `delivery` is what the service does for
        these subscriptions.
        Raises `SettingsError` for a delay that is not positive, or longer than 36,500 days.

        >>> with Store() as store:
        ...     report = store.register_many([("1", "/a"), ("2", "/b[")])
        ...     len(store), [letter.subscription_id for letter in report.refused]
        (1, ['2'])
        """
        if delay is not None and not timedelta() < delay <= _LONGEST_DELAY:
            longest = f"at most {_LONGEST_DELAY.days} days"
            raise SettingsError(
                f"delay is {delay}; it must be positive and {longest}, or None for notifications at once"
            )
        started = time.perf_counter()
        registered = handled = 0
        rejected: list[DeadLetter] = []
        warnings: list[str] = []
        parts: list[Registered] = []
        # The source may be slow, and nobody else can write while this does.
        with tempfile.TemporaryFile() as file:
            with pa.ipc.new_stream(file, tabular.SCHEMA) as accepted:
                for given in batches_of(subscriptions, defaults, _ROWS):
                    warnings += given.warnings
                    rejected += given.refused
                    batch = tabular.from_table(given.table, None, given.locate)
                    refused, hopeless = _refused(batch, delay is not None, judge())
                    warnings += hopeless
                    rejected += refused.values()
                    ids = batch.table["subscription_id"]
                    parts.append(Registered(ids, frozenset(refused), batch.locate))
                    # The last of an id counts.
                    last = {name: row for row, name in enumerate(ids.to_pylist()) if row not in refused}
                    chosen = batch.table.take(pa.array(sorted(last.values()), pa.int64()))
                    accepted.write_table(chosen.select(_FIELDS).cast(tabular.SCHEMA).combine_chunks(), part_rows)
                    registered += len(ids) - len(refused)
                    handled += len(ids) + len(given.refused)
                    if on_progress is not None:
                        on_progress(handled)
            file.seek(0)
            wishes = {
                "delay_seconds": None if delay is None else delay.total_seconds(),
                **asdict(delivery or Delivery()),
            }
            with pa.ipc.open_stream(file) as reader:
                parts_written = ([rows] for rows in reader) if part_rows else iter([reader])
                version = None
                for part in parts_written:
                    version = self._write_subscriptions(part, wishes)
                if version is None:
                    version = self._write_subscriptions([], wishes)
        repeated = replaced(parts) if parts else []
        return RegisterReport(
            registered - len(repeated),
            (*rejected, *repeated),
            timedelta(seconds=time.perf_counter() - started),
            version,
            tuple(warnings),
        )

    def _write_subscriptions(self, parts: Iterable[pa.RecordBatch], wishes: Mapping[str, Any]) -> int:
        """Write batches of `tabular.SCHEMA` in one transaction; returns the new version."""
        with self.writing() as connection, _incoming(connection) as incoming:
            version = _next_version(connection)
            batches.write_all(connection)
            for rows in parts:
                _register(connection, incoming, pa.Table.from_batches([rows]), version, wishes)
        return version

    def unregister(self, subscription_ids: str | Iterable[str]) -> list[str]:
        """Remove subscriptions, all in one transaction; returns the ids that were not there.

        >>> with Store() as store:
        ...     _ = store.register_many([("1", "/a")])
        ...     store.unregister(["1", "2"])
        ['2']
        """
        names = [subscription_ids] if isinstance(subscription_ids, str) else list(subscription_ids)
        storable = list(dict.fromkeys(filter(is_storable, names)))
        known, gone = tables.subscription.c, tables.unregistered
        with self.writing() as connection, _incoming(connection) as incoming:
            version = _next_version(connection)
            batches.write_all(connection)
            given = pa.table({"subscription_id": pa.array(storable, pa.string())})
            bulk.append(connection.connection.driver_connection, incoming.name, given, incoming.schema)
            found = sa.select(sa.literal(version, sa.BigInteger), known.number, known.subscription_id).where(
                known.subscription_id.in_(sa.select(incoming.c.subscription_id))
            )
            connection.execute(sa.insert(gone).from_select(["version", "subscription", "subscription_id"], found))
            removed = sa.select(gone.c.subscription).where(gone.c.version == version)
            _keep_delayed(connection, version, known.number.in_(removed))
            connection.execute(sa.delete(tables.subscription).where(known.number.in_(removed)))
            ids = sa.select(gone.c.subscription_id).where(gone.c.version == version)
            absent = sa.select(incoming.c.subscription_id).where(incoming.c.subscription_id.not_in(ids))
            missing = set(connection.scalars(absent))
        return [name for name in names if name in missing or not is_storable(name)]

    @contextmanager
    def changes(self, since: int = 0) -> Iterator[Changes]:
        """What happened after a version, as of one moment; apply `unregistered` before `registered`.

        >>> with Store() as store:
        ...     _ = store.register_many([("1", "/a"), ("2", "/b")])
        ...     version = store.version
        ...     _ = store.register_many([("3", "/c")])
        ...     _ = store.unregister("1")
        ...     with store.changes(version) as changes:
        ...         gone = [name for _, name in changes.unregistered]
        ...         gone, [table["query"].to_pylist() for table in changes.registered]
        (['1'], [['/c']])
        """
        known, gone, former = tables.subscription.c, tables.unregistered.c, tables.former_subscription.c
        with self.reading() as connection:
            version = version_of(connection)
            # Those with a delay are not there for whoever matches at once.
            removed = sa.union_all(
                sa.select(gone.subscription, gone.subscription_id).where(gone.version > since),
                sa.select(known.number, known.subscription_id).where(
                    known.version > since, known.delay_seconds.is_not(None)
                ),
            )
            columns = [known[name] for name in CHANGED.names]
            current = sa.select(*columns).where(known.version > since, known.delay_seconds.is_(None))
            unregistered = [(number, name) for number, name in connection.execute(removed)] if since else []
            delayed = sa.union_all(
                sa.select(*columns).where(known.version > since, known.delay_seconds.is_not(None)),
                sa.select(-former.number, *(former[name] for name in _FIELDS)).where(former.until_version > since),
            )
            connection.execution_options(yield_per=_ROWS)
            with closing(_parts(connection, current)) as registered, closing(_parts(connection, delayed)) as waiting:
                yield Changes(version, unregistered, registered, waiting)

    def broker(self) -> Broker:
        """A new broker with the subscriptions as they are now; `SavedIndex` keeps one current."""
        broker = Broker()
        with self.changes() as changes:
            for table in changes.registered:
                broker.register_many(table.drop_columns(["number"]))
        return broker

    def publish(self, documents: Iterable[Document | bytes | str], publisher: Publisher) -> PublishReport:
        """Match documents, and write them with their notifications and dead letters in one transaction.

        Those that are bytes or text alone get a new id, as in `Broker.publish_many`.

        A document that the store has already, by stream and id, changes nothing and counts among the `repetitions`; if
        its payload is another one, that is a dead letter of kind `document_differs`. One whose id or stream the store
        cannot hold is a dead letter of kind `invalid_field`. `publisher` should know the subscriptions as they are now:
        a `Matcher` does, and `SavedIndex.broker` after `refresh`.

        What joins keep of documents is in the broker and not in the store, and it stays there if writing fails. A new
        broker gets it from `Broker.restore_state`; publishing the documents again does not bring it back.
        """
        notifications: list[Notification] = []
        given = payloads.published(documents)
        letters = [letter for letter in map(refusal, given) if letter is not None]
        repetitions = 0
        before = self.version
        storable = [document for document in given if refusal(document) is None] if letters else given
        # Joins would find what the store has already a second time.
        with self.reading() as connection:
            known = stored(connection, storable)
        reports = []
        for run in runs(storable):
            new = [document for document in run if key(document) not in known]
            known.update(map(key, new))
            reports.append((run, new, publisher.publish_many(new)))
        with self.writing() as connection:
            match_here(connection)
            write_news(connection, [], [(None, letter) for letter in letters])
            for run, new, report in reports:
                numbers, repeated, differing = write_documents(connection, run)
                repetitions += repeated
                # Another process may have been faster with some of them.
                skipped = {document.document_id for document in new} - numbers.keys()
                news = [each for each in report.notifications if each.document_id not in skipped]
                faults = [each for each in report.dead_letters if each.document_id not in skipped] + differing
                write_news(
                    connection,
                    [(numbers.get(each.document_id), each) for each in news],
                    [(numbers.get(each.document_id or ""), each) for each in faults],
                )
                let_wait(connection, numbers.values(), before, version_of(connection))
                notifications += news
                letters += faults
        return PublishReport(tuple(notifications), tuple(letters), len(given), repetitions)

    def notifications(self, after: int = 0, limit: int = 1000) -> list[tuple[int, Notification]]:
        """The notifications behind number `after`, at most `limit`, each with its number; they ascend."""
        columns = tables.notification.c
        fields = (columns.document_id, columns.subscription_id, columns.result, columns.notification_id)
        asked = sa.select(columns.number, *fields).where(columns.number > after).order_by(columns.number).limit(limit)
        with self.reading() as connection:
            return [(number, as_notification(*rest)) for number, *rest in connection.execute(asked)]


def as_notification(document_id: str, subscription_id: str, result: str | None, name: str | None) -> Notification:
    """A row of `notification` as an object."""
    made = Notification.of(document_id, subscription_id, result)
    return made if name is None else replace(made, notification_id=name)


def _parts(connection: sa.Connection, asked: sa.Executable) -> Generator[pa.Table]:
    """Subscriptions with the columns of `CHANGED`, some at a time."""
    with connection.execute(asked) as rows:
        for part in rows.partitions():
            yield bulk.as_table(part, CHANGED)


def version_of(connection: sa.Connection) -> int:
    """The number of the last change of the subscriptions, as a connection sees it."""
    return int(connection.scalar(sa.select(tables.store.c.version)) or 0)


def _next_version(connection: sa.Connection) -> int:
    """Count the version up; other writers wait here, so that versions are committed in their order."""
    version = tables.store.c.version
    return int(connection.execute(sa.update(tables.store).values(version=version + 1).returning(version)).scalar_one())


def _refused(batch: SubscriptionBatch, has_delay: bool, index: _core.Index) -> tuple[dict[int, DeadLetter], list[str]]:
    """The rows that the core refuses, or that a database has no room for; and warnings of what can never match."""
    letters: dict[int, DeadLetter] = {}
    for name in ("subscription_id", "query", "stream"):
        column = batch.table[name]
        wrong = pc.match_substring(column, "\0")
        if name != "query":
            wrong = pc.or_(wrong, pc.greater(pc.binary_length(column), LONGEST_NAME))
        for row in pc.indices_nonzero(pc.fill_null(wrong, False)).to_pylist():
            message = f"{name} has a NUL character or more than {LONGEST_NAME} bytes, which the store cannot hold"
            known = batch.table["subscription_id"][row].as_py()
            letters[row] = tabular.rejection(batch, row, InvalidFieldError(message, subscription_id=known))
    if has_delay:
        for row in pc.indices_nonzero(pc.fill_null(pc.equal(batch.table["language"], "xscl"), False)).to_pylist():
            known = batch.table["subscription_id"][row].as_py()
            refused = InvalidFieldError("a join cannot have a delay", subscription_id=known)
            letters[row] = tabular.rejection(batch, row, refused)
    # Nothing else knows what a valid query is; the index is thrown away.
    for row, subscription_id, fields in index.register(batch.table):
        error = from_core(fields["kind"], {**fields, "subscription_id": subscription_id})
        letters[row] = tabular.rejection(batch, row, error)
    names = batch.table["subscription_id"]
    hopeless = []
    for row, reason in index.never_matching(names):
        place = None if batch.locate is None else batch.locate(row)
        hopeless.append(tabular.never_matching(names[row].as_py(), reason, place))
    return letters, hopeless


@contextmanager
def _incoming(connection: sa.Connection) -> Iterator[sa.TableClause]:
    """The temporary table through which subscriptions come. It does not outlive the transaction."""
    flags = {"ignore_namespaces", "notify_empty"}
    columns = ", ".join(f"{name} {'BOOLEAN' if name in flags else 'TEXT'}" for name in _FIELDS)
    # The database may have a table of this name that is not ours.
    schema = "temp" if connection.dialect.name == "sqlite" else "pg_temp"
    connection.execute(sa.text(f"CREATE TEMPORARY TABLE sardonyx_incoming ({columns})"))
    yield sa.table("sardonyx_incoming", *map(sa.column, _FIELDS), schema=schema)
    connection.execute(sa.text(f"DROP TABLE {schema}.sardonyx_incoming"))


def _register(
    connection: sa.Connection, incoming: sa.TableClause, table: pa.Table, version: int, wishes: Mapping[str, Any]
) -> None:
    """Write rows of `tabular.SCHEMA`, each id once, all with the same wishes."""
    language = pc.fill_null(table["language"], "xpath")
    table = table.set_column(table.column_names.index("language"), "language", language)
    bulk.append(connection.connection.driver_connection, incoming.name, table, incoming.schema)
    insert = sqlite.insert if connection.dialect.name == "sqlite" else postgresql.insert
    _keep_delayed(connection, version, tables.subscription.c.subscription_id.in_(sa.select(incoming.c.subscription_id)))
    # What was known of the former subscription of an id does not hold for the new one.
    known = tables.subscription.c
    forgotten = ("first_matched_at", "last_matched_at", "silence_told_at")
    given = {"version": version, **wishes, "match_count": 0, **dict.fromkeys(forgotten)}
    values = [sa.cast(sa.literal(value, known[name].type), known[name].type) for name, value in given.items()]
    rows = sa.select(*incoming.c, *values).where(sa.true())
    columns = (*_FIELDS, *given)
    statement = insert(tables.subscription).from_select(columns, rows)
    replacing: dict[str, Any] = {name: statement.excluded[name] for name in columns if name != "subscription_id"}
    replacing["changed_at"] = sa.func.current_timestamp()
    connection.execute(statement.on_conflict_do_update(index_elements=["subscription_id"], set_=replacing))
    connection.execute(sa.delete(incoming))


def _keep_delayed(connection: sa.Connection, version: int, changing: sa.ColumnElement[bool]) -> None:
    """Keep subscriptions that are about to change for the documents that wait for them."""
    known = tables.subscription.c
    columns = [*_FIELDS, "delay_seconds", "version", "endpoint"]
    rows = sa.select(*(known[name] for name in columns), sa.literal(version, sa.BigInteger)).where(
        known.delay_seconds.is_not(None), changing
    )
    connection.execute(sa.insert(tables.former_subscription).from_select([*columns, "until_version"], rows))
