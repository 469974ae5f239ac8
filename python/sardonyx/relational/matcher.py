"""`Matcher`: which subscriptions of a store documents satisfy, found by SQL."""

from __future__ import annotations

import logging
import os
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.errors import SettingsError
from sardonyx.inputs import payloads
from sardonyx.inputs.repair import Repairer
from sardonyx.losses import LossLog
from sardonyx.model import DeadLetter, Document, from_microseconds
from sardonyx.notification_ids import NotificationIds
from sardonyx.relational.databases import Connection, Reader, connected
from sardonyx.relational.documents import Shredder
from sardonyx.relational.population import MatchingTables
from sardonyx.relational.steps import DECIDED, STEPS, UNDECIDED, translated
from sardonyx.relational.verifier import Verifier
from sardonyx.reports import MatchReport, PublishReport
from sardonyx.settings import BrokerSettings
from sardonyx.store import Store
from sardonyx.store.db.namespace import check_schema_name

__all__ = ["Matcher", "StepReport"]

_DOCUMENTS = 10_000
"""Documents that are matched at a time."""

_log = logging.getLogger("sardonyx")

_DECIDED = pa.schema({"document": pa.int64(), "number": pa.int64()})


@dataclass(frozen=True, slots=True)
class StepReport:
    """What a step of matching did."""

    name: str
    """The table that it filled; the last two are `decided`, and `undecided`, which the core verifies."""
    sql: str
    """Its statement, as the database ran it."""
    plan: str
    """The database's query plan."""
    rows: int
    """Its row count."""


class Matcher:
    """Matches a store's subscriptions in SQL: in its own database, or in a copy for large batches.

    `database` is None for the store's own (SQLite or PostgreSQL), `"duckdb"` for a copy in memory, the path of a DuckDB
    file, or a `SparkSession`. SQL finds candidates; what it cannot decide, the core does. So the results are those of a
    `Broker`, except for joins, which are logged and in `refused`. Changes of the store are applied before documents are
    matched. While another process writes for longer than a second, `match_batch` leaves the latest changes for the next
    time, with a warning; `publish_many` waits. Remove the DuckDB file when you restore the store from a backup. All
    methods are thread-safe; one batch is matched at a time.

    `schema` is where the tables go in a DuckDB file (by default `main`); in the store's own database they are in the
    store's schema. Raises `SettingsError`, and writes nothing, if an object of the user's has a name that they need.

    >>> with Store() as store:
    ...     _ = store.register_many([("big", "/order[@total > 100]"), ("books", "//book[@lang = 'en']/title")])
    ...     matcher = Matcher(store)
    ...     documents = ["<order total='250'><book lang='en'><title/></book></order>", "<order/>"]
    ...     found = matcher.match_batch(documents).ids()
    ...     matcher.close()
    >>> found
    [['big', 'books'], []]
    """

    def __init__(
        self, store: Store, database: Any = None, settings: BrokerSettings | None = None, *, schema: str | None = None
    ) -> None:
        settings = BrokerSettings() if settings is None else settings
        self._store = store
        self._ids = NotificationIds(settings.notification_ids or store.notification_ids.rule)
        self._threads = settings.threads or os.cpu_count() or 1
        writer, self._reader = _connect(store, database, schema)
        self._writer = writer
        try:
            self.population = MatchingTables(store, writer)
        except BaseException:
            self.close()
            raise
        self._matching = threading.Lock()
        self._seen: tuple[int, ...] = (0, 0)
        self._joins_reported_up_to = 0
        self._shredder = Shredder(self._reader, settings.limits)
        self._repairer = Repairer(settings.limits, logs=True)
        self._losses = LossLog(is_on=True)
        self._verifier = Verifier(self._reader, settings)

    @property
    def refused(self) -> Sequence[DeadLetter]:
        """The subscriptions that SQL cannot match, which are joins."""
        return tuple(self.population.refused())

    def close(self) -> None:
        """Close the connections; the store stays open."""
        self._reader.close()
        self._writer.close()

    def update(self, on_progress: Callable[[int], None] | None = None) -> int:
        """Apply the changes of the store now, and not when the next document comes; returns its version."""
        return self.population.update(on_progress)

    def match_batch(
        self,
        documents: Any,
        *,
        streams: Sequence[str | None] | None = None,
        threads: int | None = None,
        arrival: datetime | Sequence[datetime] | None = None,
    ) -> MatchReport:
        """Match an iterable or a column of documents as `Broker.match_batch` does, with the same report and log."""
        report = self._match(documents, streams, arrival, threads or self._threads, None)
        self._losses.match_report(report)
        return report

    def publish_many(self, documents: Iterable[Document | bytes | str]) -> PublishReport:
        """Match documents and make the notifications; `Store.publish` writes them.

        >>> with Store() as store:
        ...     _ = store.register_many([("big", "/order[@total > 100]")])
        ...     matcher = Matcher(store)
        ...     report = store.publish([Document("m1", "<order total='250'/>")], matcher)
        ...     matcher.close()
        >>> [(found.document_id, found.subscription_id) for found in report]
        [('m1', 'big')]
        """
        given = payloads.published(documents)
        # A missing notification would never be made up for.
        self.population.update()
        report = self.match_batch(given)
        names = [document.document_id for document in given]
        notifications = report._notifications_of(given, self._ids)
        return PublishReport(tuple(notifications), tuple(report.dead_letters(names)), len(given))

    def explain(self, documents: Any, *, streams: Sequence[str | None] | None = None) -> list[StepReport]:
        """The steps by which these documents are matched: their SQL, query plans and row counts.

        >>> with Store() as store:
        ...     matcher = Matcher(store)
        ...     steps = matcher.explain(["<order/>"])
        ...     matcher.close()
        >>> [step.name for step in steps]
        ['document_condition', 'document_slot', 'document_range', 'decided', 'undecided']
        """
        steps: list[StepReport] = []
        self._match(documents, streams, None, 1, steps)
        return steps

    def _match(
        self,
        documents: Any,
        streams: Sequence[str | None] | None,
        arrival: datetime | Sequence[datetime] | None,
        threads: int,
        steps: list[StepReport] | None,
    ) -> MatchReport:
        started = time.perf_counter()
        batch = payloads.many(documents, streams, arrival)
        found: list[tuple[int, tuple[pa.RecordBatch, pa.RecordBatch]]] = []
        with self._matching:
            try:
                version = self._reader.state()[0]
                if version != self._reader.stored_version(self._store):
                    if version:
                        self.population.update_if_free()
                    else:
                        self.population.update()
                with self._reader.transaction():
                    self._follow()
                    for part in batch.parts:
                        for start in range(0, len(part.payloads), _DOCUMENTS):
                            given = part.payloads.slice(start, _DOCUMENTS)
                            of = None if part.streams is None else part.streams.slice(start, _DOCUMENTS)
                            at = part.arrivals_us
                            at = at if isinstance(at, int) else at.slice(start, _DOCUMENTS)
                            said = self._match_part(given, of, at, threads, steps)
                            found += [(part.start + start, batches) for batches in said]
            except BaseException:
                # Temporary tables may have been rolled back, or lost with the connection.
                self._seen = (0, 0)
                raise
        matches, errors = payloads.collect(found, batch.unreadable)
        return MatchReport(
            matches=matches.sort_by("document"),
            errors=errors.sort_by("document"),
            documents=batch.documents,
            payload_bytes=batch.payload_bytes,
            duration=timedelta(seconds=time.perf_counter() - started),
            threads=threads,
            document_ids=batch.ids,
        )

    def _follow(self) -> None:
        """Learn what changed in the tables since the last documents."""
        version, paths, _ = self._reader.state()
        if self._seen[1] != paths or not version:
            self._shredder.follow()
        if not self._seen[0]:
            # After an error nobody knows what changed since the last documents.
            self._verifier.forget_all()
        elif self._seen[0] != version:
            self._verifier.forget(self._changed(self._seen[0]))
        self._seen = (version, paths)
        if version > self._joins_reported_up_to:
            self._report_joins(self._joins_reported_up_to)
            self._joins_reported_up_to = version

    def _report_joins(self, since: int) -> None:
        """Warn of the joins that were registered after a version."""
        ((count, first),) = self._ask_store(
            f"SELECT count(*), min(subscription_id) FROM subscription WHERE version > {since} AND language = 'xscl'"
        )
        if count:
            _log.warning("joins that a Matcher leaves out: %d, such as %r; match them with a Broker", count, first)

    def _changed(self, since: int) -> list[int]:
        """The numbers of the subscriptions that were removed or registered after a version."""
        select = (
            f"SELECT subscription FROM unregistered WHERE version > {since} "
            f"UNION ALL SELECT number FROM subscription WHERE version > {since}"
        )
        return [number for (number,) in self._ask_store(select)]

    def _ask_store(self, select: str) -> Sequence[Any]:
        if self._reader.has_store:
            # A second connection could wait for a writer that waits for this one.
            return self._reader.execute(select)
        with self._store.reading() as connection:
            return connection.exec_driver_sql(select).all()

    def _match_part(
        self,
        given: pa.Array,
        streams: pa.Array | None,
        arrivals_us: pa.Array | int,
        threads: int,
        steps: list[StepReport] | None,
    ) -> Iterator[tuple[pa.RecordBatch, pa.RecordBatch]]:
        """Matches and errors, counted from the first of these documents."""
        (_, errors), given, repairs = self._repairer.answer(
            given, lambda column: (None, self._shredder.shred(column, streams, threads)), threads
        )
        self._repairer.count(repairs)
        for step in STEPS:
            self._reader.fill(step.table, step.select)
            if steps is not None:
                ((count,),) = self._reader.run(f"SELECT count(*) FROM {step.table}")
                steps.append(self._report(step.table, step.select, count))
        decided = self._reader.fetch(DECIDED, _DECIDED)
        undecided = self._reader.fetch(UNDECIDED, pa.schema({"number": pa.int64()}))
        if steps is not None:
            steps.append(self._report("decided", DECIDED, decided.num_rows))
            steps.append(self._report("undecided", UNDECIDED, undecided.num_rows))
        yield self._named(decided), errors
        if undecided.num_rows:
            readable = pc.invert(pc.is_in(pa.array(range(len(given)), pa.uint32()), value_set=errors["document"]))
            places = pc.indices_nonzero(readable)
            chosen = None if streams is None else streams.take(places).to_pylist()
            numbers = undecided["number"].unique().to_numpy()
            for report in self._verifier.match(
                given.take(places), chosen, _moments(arrivals_us, places), numbers, threads
            ):
                yield _placed(report.matches, places), _placed(report.errors, places)

    def _report(self, name: str, select: str, count: int) -> StepReport:
        return StepReport(name, translated(select, self._reader.dialect), self._reader.plan(select), count)

    def _named(self, decided: pa.Table) -> pa.RecordBatch:
        """Matches with the ids of the subscriptions."""
        numbers = decided["number"].combine_chunks().dictionary_encode()
        self._reader.put("incoming_subscription", pa.table({"number": numbers.dictionary}))
        names = self._reader.fetch(
            "SELECT s.number, s.subscription_id FROM incoming_subscription AS i "
            "JOIN subscription AS s ON s.number = i.number",
            pa.schema({"number": pa.int64(), "subscription_id": pa.string()}),
        )
        # A subscription that was removed a moment ago has no name any more.
        at = pc.index_in(numbers.dictionary, value_set=names["number"]).take(numbers.indices)
        known = at.is_valid()
        ids = pa.DictionaryArray.from_arrays(
            at.filter(known).cast(pa.uint32()), names["subscription_id"].combine_chunks()
        )
        document = decided["document"].combine_chunks().filter(known).cast(pa.uint32())
        return pa.record_batch([document, ids], names=["document", "subscription_id"])


def _connect(store: Store, database: Any, schema: str | None) -> tuple[Connection, Reader]:
    """Two connections: one that changes the tables, and one that matches."""
    if schema is not None:
        check_schema_name(schema)
    if database is None:
        if schema not in (None, store.namespace.schema):
            raise SettingsError(
                f"schema is {schema!r}, but the store is in {store.namespace.schema!r}, and the matching tables are "
                "beside its own; pass `schema` to `Store`"
            )
        return connected(store), connected(store)
    from sardonyx.relational.analytics import DuckdbConnection, SparkConnection, open_duckdb

    if isinstance(database, str | os.PathLike):
        opened = open_duckdb(":memory:" if database == "duckdb" else os.fspath(database))
        return DuckdbConnection(opened, schema), DuckdbConnection(opened, schema)
    if hasattr(database, "newSession"):
        opened = open_duckdb()
        return DuckdbConnection(opened), SparkConnection(database, opened)
    raise SettingsError(f"database is {database!r}; it must be None, 'duckdb', the path of a file or a SparkSession")


def _moments(arrivals_us: pa.Array | int, places: pa.Array) -> datetime | list[datetime]:
    """The arrivals of some documents."""
    if isinstance(arrivals_us, int):
        return from_microseconds(arrivals_us)
    return list(map(from_microseconds, arrivals_us.take(places).to_pylist()))


def _placed(table: pa.Table, places: pa.Array) -> pa.RecordBatch:
    """A table of some documents, with the places of these among all."""
    columns = {name: table[name].combine_chunks() for name in table.column_names}
    columns["document"] = places.take(columns["document"]).cast(pa.uint32())
    return pa.record_batch(columns)
