"""`publish_each_batch`: a job of the user's publishes into the service's store."""

from __future__ import annotations

import logging
import os
import threading
import time
import weakref
from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from pyspark.sql import Column, DataFrame
from pyspark.sql.streaming.query import StreamingQuery

from sardonyx.errors import SettingsError
from sardonyx.publishing.settings import PublishingSettings
from sardonyx.publishing.shared_settings import SettingsMismatchError
from sardonyx.spark.jvm.queries import Execution, reads_stored_rows
from sardonyx.spark.portability import require_classic
from sardonyx.spark.publishing.driver import CONNECTIONS, HEARTBEAT_S, Driver, reason
from sardonyx.spark.publishing.row_task import RowTask
from sardonyx.spark.publishing.rows import select_records, select_rows
from sardonyx.spark.sources.kafka_frames import has_record_times, takes_records
from sardonyx.spark.sources.skipped.reader_options import check_readers
from sardonyx.spark.streams.caught_up import KafkaEnds, is_replay, last_progress, shows_no_backlog
from sardonyx.store import kafka_offsets, pipelines, shared_settings
from sardonyx.store.db.failures import DATABASE_ERRORS, OutageWaiter
from sardonyx.store.pipelines import Counts, Options, Run
from sardonyx.system.yaml_files import read_mapping

__all__ = ["PublishEachBatch", "publish_each_batch"]

_PATIENCE_S = 60.0
"""So long the progress may be unknown before the user is told."""
_RETRY_S = 2.0
_RECORD_TIMES = (
    "%s names no timestamp, so the times of Kafka's records count for joins, unless the stream's settings say "
    'otherwise. Pass timestamp="timestamp" to confirm that, or timestamp=lit(None) for the time of arrival'
)
_ARRIVAL_TIMES = (
    "%s names no timestamp, so its rows are dated on arrival, unless joins.timestamps has an XPath for the stream. In "
    "a backlog, a reply can then precede its request, which gives an uncertain absence. Name the column of event "
    "times in timestamp, or pass timestamp=lit(None) to confirm"
)
_NO_ARRIVAL = (
    "{}: joins need the time of each document, but files and tables have no time of arrival. Name the column of their "
    "times in timestamp, or their XPath in the service's joins.timestamps. To date them on arrival, pass "
    "timestamp=lit(None)"
)
_LOG = logging.getLogger("sardonyx")


def publish_each_batch(
    service: str | os.PathLike[str],
    pipeline: str,
    *,
    payload: str | Column | None = None,
    document_id: str | Column | None = None,
    timestamp: str | Column | None = None,
    connections: int = CONNECTIONS,
) -> PublishEachBatch:
    """Make a function for `DataStreamWriter.foreachBatch` that publishes documents into the store of a service.

    `service` is the service's settings file, in which a stream has the source `{pipeline: NAME}`, and `pipeline` is
    that name. Executors decode, match and write the rows of each partition in order, in at most `connections` tasks
    with one connection each. The service joins and delivers.

    Without `payload` and `document_id`, it takes the DataFrame of Spark's Kafka source, and reads keys, headers and
    times as `sardonyx run --service` does. For any other DataFrame, name both columns. `document_id` must be the same
    when Spark repeats a row, which then adds nothing.

    `timestamp` is the event time for joins, and a row with an unreadable one becomes a dead letter. By default it is
    the record's time in a stream that has Kafka's columns, and otherwise the row's arrival. The function also takes a
    table, as `each(df, 0)`. It needs classic Spark and the extra `service`.

    Rows are published by the service's current settings, which are in the store. If these need a secret that the file
    lacks, a stream waits until the file has it, and a table raises `SettingsError`.

    Raises `SettingsError` unless the store is in PostgreSQL, and the service has run with this source. A batch
    raises it if a source of the stream has `failOnDataLoss` off, or if it needs Kafka's columns and lacks one.
    The stream's readers must state the options that `match_each_batch` needs.
    The first batch raises it if a join reads files or a table for which neither `timestamp` nor the service gives a
    time. `timestamp=lit(None)` dates their rows on arrival, although a backlog can then cause false absences.

    `follow` waits for the query's end, and reports its progress to the service's joins. Start a new checkpoint at the
    earliest offsets, or the job may skip records. You may filter the rows of Kafka's DataFrame, but keep all its
    columns:

        each = publish_each_batch("service.yaml", "orders")
        each.follow(records.writeStream.foreachBatch(each).option("checkpointLocation", "state").start())
    """
    require_classic("publish_each_batch")
    takes_records(payload, document_id)
    if connections < 1:
        raise SettingsError(f"connections is {connections}; it must be at least 1")
    said = read_mapping(service)
    driver = Driver(said.get("store"), said.get("schema"), PublishingSettings.read(service), Path(service))
    try:
        key = pipelines.find(driver.store, f"pipeline:{pipeline}")
        if key is None or (run := Run.begin(driver.store, key)) is None:
            raise SettingsError(
                f"the service has no source {{pipeline: {pipeline}}}: add it to a stream in {os.fspath(service)}, and "
                "start or restart the service"
            )
    except BaseException:
        driver.close()
        raise
    return PublishEachBatch(driver, run, (payload, document_id, timestamp), connections)


class PublishEachBatch:
    """The function that `publish_each_batch` returns. A later one for the same source ends its right to publish."""

    def __init__(self, driver: Driver, run: Run, columns: tuple[str | Column | None, ...], connections: int) -> None:
        self._driver, self._store, self._run = driver, driver.store, run
        self._columns, self._connections = columns, connections
        self._has_advised = False
        self._has_failed = threading.Event()
        self._publishing = threading.Lock()
        self._may_have_partial = True
        """Whether documents may wait for the end of a batch that has failed, in this run or in an earlier one."""
        self._adopted: str | None = None
        """The last run of a query that `_adopt` has accepted."""
        self._names_in_ids: dict[str, str] = {}
        """By topic, the `name_in_ids` of the topics that the adopted run has read."""
        self._before_query = datetime.now(UTC)
        """No later than the start of the query that `follow` gets next."""
        weakref.finalize(self, driver.close)

    def __call__(self, batch: DataFrame, batch_id: int) -> None:
        """Publish a batch. Raises Spark's errors, and `SettingsError` once the right to publish has ended."""
        with self._publishing:
            try:
                if (query := Execution.current(batch.sparkSession)) is not None:
                    OutageWaiter().call(lambda: self._adopt(query))
                counts = OutageWaiter().call(lambda: self._publish_by_current_settings(batch, batch_id, query))
                # A stream repeats even a complete batch if it stops before its checkpoint is written.
                done: dict[str, Any] = {"error": None} | ({"attempted_batch": None} if query is None else {})
                OutageWaiter().call(lambda: self._run.report(self._store, counts, ends_batch=True, **done))
            except Exception as error:
                self._may_have_partial = True
                self._has_failed.set()
                with suppress(SettingsError, *DATABASE_ERRORS):
                    self._run.report(self._store, error=reason(error))
                raise
            self._may_have_partial = False

    def _adopt(self, query: Execution) -> None:
        """Refuse a query that may skip data unnoticed, and tell the service if its checkpoint is new."""
        if (run_id := query.run_id()) == self._adopted:
            return
        options = {(name.lower(), value.lower()) for source in query.source_options() for name, value in source.items()}
        if ("failondataloss", "false") in options:
            raise SettingsError(
                "with failOnDataLoss=false, Spark skips deleted records, and the service's joins would take them for "
                "silence. Remove that option, and after a loss start with a new checkpoint"
            )
        if (former := self._run.state(self._store).topic_id) != (query_id := query.query_id()):
            if former is not None:
                _LOG.warning(
                    "%s has a new checkpoint, and may skip what the former one has not read. Until it has caught up, "
                    "absences are marked as uncertain", self._run.key,
                )  # fmt: skip
            self._run.reposition(self._store, query_id, {}, has_lost=former is not None)
        self._adopted = run_id
        self._names_in_ids = {}

    def _name_topics(self, query: Execution) -> None:
        """Find the names in the ids of a batch's records. Spark stops a run whose topic starts its offsets again."""
        group = self._run.key.source_id
        for source in query.kafka_sources().values():
            if new := {topic for topic, _ in source.batch_offsets()[0]}.difference(self._names_in_ids):
                for topic, topic_id in source.topic_ids(new).items():
                    name = kafka_offsets.name_in_ids(self._store, group, topic, topic_id)
                    kafka_offsets.save(self._store, group, topic, topic_id, {})  # the offsets are in the checkpoint
                    self._names_in_ids[topic] = name

    def _publish_by_current_settings(self, batch: DataFrame, batch_id: int, query: Execution | None) -> Counts:
        """Tasks take new settings themselves. The batch is repeated only if a change has made one of them fail."""
        name = "table" if query is None else f"{query.query_id()}/{batch_id}"
        while True:
            token, options = self._await_settings(query)
            self._run.note_attempt(self._store, name, token)
            try:
                return self._publish(batch, token, options)
            except Exception:
                if not self._driver.is_replaced(token) or (query is not None and not query.is_active()):
                    raise
                self._may_have_partial = True

    def _await_settings(self, query: Execution | None) -> tuple[str, Options]:
        """The token of the service's settings, and the source's options. Only an active query waits for them."""
        reported = None
        while True:
            try:
                token, state = self._driver.prepare(self._run)
            except SettingsMismatchError as error:
                if query is None or not query.is_active():
                    raise
                if reported != error.message:
                    _LOG.warning("%s waits: %s", self._run.key, reported := error.message)
                self._run.report(self._store, error=reported)
                time.sleep(_RETRY_S)
            else:
                if reported is not None:
                    self._run.report(self._store, error=None)
                return token, state.options

    def _publish(self, batch: DataFrame, token: str, options: Options) -> Counts:
        context, rows = batch.sparkSession.sparkContext, self._rows(batch)
        task = RowTask(self._driver.target(context, token), self._run, options)
        counts, is_repeated = task.run_on(rows.coalesce(options.tasks(self._connections)))
        if is_repeated and shared_settings.current_token(self._store) != token:
            pipelines.add_replays(self._store, self._run.key, 1)
        return counts

    def _rows(self, batch: DataFrame) -> DataFrame:
        """The columns for `RowTask`. The first batch logs how its reading differs from that of the service."""
        payload, document_id, timestamp = self._columns
        advises = not self._has_advised
        if advises:
            check_readers(batch, reads_headers=payload is None)
        if payload is None:
            if (query := Execution.current(batch.sparkSession)) is not None:
                self._name_topics(query)
            rows = select_records(batch, timestamp, self._names_in_ids)
            self._has_advised = True
            return rows
        is_undated_stream = timestamp is None and Execution.current(batch.sparkSession) is not None
        uses_record_times = is_undated_stream and has_record_times(batch)
        if advises and timestamp is None and not uses_record_times:
            self._check_time(batch)
        if advises and is_undated_stream:
            _LOG.warning(_RECORD_TIMES if uses_record_times else _ARRIVAL_TIMES, self._run.key)
        self._has_advised = True
        return select_rows(batch, payload, document_id, timestamp, uses_record_times=uses_record_times)

    def _check_time(self, batch: DataFrame) -> None:
        """Raise `SettingsError` if a join would take the rows of files or of a table at the time of their batch."""
        spark = batch.sparkSession
        is_stored = Execution.current(spark) is None or reads_stored_rows(spark, has_ticks=False)
        if is_stored and self._driver.joins_without_time(self._run.key.stream):
            raise SettingsError(_NO_ARRIVAL.format(self._run.key))

    def follow(self, query: StreamingQuery) -> None:
        """Wait for the end of a query, as `awaitTermination` does, and tell the service how far it has read.

        Once this has been called for a source, the service's joins wait whenever its job is behind or stopped. The
        progress is exact for Kafka. Files and Delta tables count as read only when a trigger finds nothing new.
        Raises the query's error, and `SettingsError` as a batch does.
        """
        progress = _Progress(query, self._before_query if Execution.of(query).is_available_now() else None)
        reported_at, known_at, has_ended = -HEARTBEAT_S, time.monotonic(), False
        unsent: dict[str, Any] = {"interval_seconds": Execution.of(query).progress_interval_s()}
        try:
            while True:
                if (until := progress.completed_until(last_progress(query))) is not None:
                    unsent["completed_until"], known_at = until, time.monotonic()
                elif time.monotonic() - known_at >= _PATIENCE_S:
                    known_at = float("inf")
                    _LOG.warning(
                        "every batch for a minute may have left data unread, so the service's joins wait. Unless that "
                        "is a backlog, shorten the trigger, so that some trigger finds nothing new"
                    )
                if unsent or time.monotonic() - reported_at >= HEARTBEAT_S:
                    with suppress(*DATABASE_ERRORS):  # a batch reports these
                        unsent, reported_at = self._report(query, unsent), time.monotonic()
                if has_ended:
                    self._before_query = datetime.now(UTC)
                    return
                has_ended = bool(query.awaitTermination(1))
        except BaseException as error:
            if not self._has_failed.is_set():
                with suppress(SettingsError, *DATABASE_ERRORS):
                    self._run.report(self._store, error=reason(error))
            raise

    def _report(self, query: StreamingQuery, state: dict[str, Any]) -> dict[str, Any]:
        """Report columns of the source; returns those that must wait for the running batch.

        The service joins only complete batches, so progress must not pass the documents of a partial one.
        """
        running = Execution.of(query)
        if self._publishing.acquire(blocking=False):
            try:
                self._adopt(running)
                ends_batch = self._may_have_partial and "completed_until" in state
                self._run.report(self._store, ends_batch=ends_batch, **state)
                self._may_have_partial &= not ends_batch
            finally:
                self._publishing.release()
            return {}
        must_wait = self._may_have_partial or self._adopted != running.run_id()
        waiting = {name: value for name, value in state.items() if must_wait and name == "completed_until"}
        self._run.report(self._store, **{name: value for name, value in state.items() if name not in waiting})
        return waiting


class _Progress:
    """Finds the latest moment at which all sources of a query had nothing that is not published by now."""

    def __init__(self, query: StreamingQuery, listed_at: datetime | None) -> None:
        """`listed_at` is for a query that reads only what its sources had at its start."""
        self._listed_at = listed_at
        self._seen: str | None = None
        self._ends = KafkaEnds(query)
        self._read: dict[int, datetime] = {}
        self._until: datetime | None = None

    def completed_until(self, progress: Mapping[str, Any] | None) -> datetime | None:
        """That moment, if the JSON of a `StreamingQueryProgress` shows a new one."""
        if not progress or not progress["sources"] or progress["timestamp"] == self._seen or is_replay(progress):
            return None
        self._seen, moment = progress["timestamp"], datetime.fromisoformat(progress["timestamp"])
        moment = min(moment, self._listed_at or moment)
        for at, source in enumerate(progress["sources"]):
            if source["description"].startswith("Kafka"):
                read = self._ends.reached(moment, source, at)
            else:
                read = moment if source["startOffset"] == source["endOffset"] or shows_no_backlog(source) else None
            if read is not None:
                self._read[at] = read
        if len(self._read) < len(progress["sources"]) or (until := min(self._read.values())) == self._until:
            return None
        self._until = until
        return until
