"""`sardonyx run`: source, subscriptions and sink put together, with nothing but what users of Spark have themselves.

Results are rows of `schemas.JOINED` and the typed `fields`, one for each notification and for each fault. A pipeline
without subscriptions writes the tables of `tables.py` instead.
"""

from __future__ import annotations

import logging
import os
import threading
import time
import warnings
from collections import Counter
from collections.abc import Callable
from contextlib import closing, nullcontext
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from typing import TYPE_CHECKING, Any

from pyspark.errors import StreamingQueryException
from pyspark.sql import Column, DataFrame, Observation, SparkSession
from pyspark.sql import functions as sf

from sardonyx import compat
from sardonyx.fields import Fields
from sardonyx.inputs.entities import Entities
from sardonyx.model import from_microseconds, to_microseconds
from sardonyx.profiles import Profile
from sardonyx.spark.column.functions import Matcher, match_counts
from sardonyx.spark.column.population import local_dtd, prepare
from sardonyx.spark.joins.batch import join, only_of_joins
from sardonyx.spark.joins.buckets.stream import STATE_STORE
from sardonyx.spark.joins.deadlines import OPEN_DEADLINES
from sardonyx.spark.jvm.plans import in_session
from sardonyx.spark.pipeline.advice import SHARED_TIMES, DocumentAdvice, JoinAdvice, StreamAdvice, lossy_options
from sardonyx.spark.pipeline.batches import PipelineBatch, TableBatch, keep_purpose, matched_files
from sardonyx.spark.pipeline.interrupts import cancellable, interruptible, to_the_end
from sardonyx.spark.pipeline.tables import TableLoader
from sardonyx.spark.portability import require_classic
from sardonyx.spark.session import local_session
from sardonyx.spark.settings import FILE_FORMATS, PipelineSettings
from sardonyx.spark.settings.edits import EditWatcher
from sardonyx.spark.settings.tuning import private_session, tuning
from sardonyx.spark.sinks.parquet import ParquetOutput, storage_for_workers
from sardonyx.spark.sinks.rows import exploded, result_rows
from sardonyx.spark.sinks.writing import RunDirectory, Sink, open_sink
from sardonyx.spark.sources.direct import DirectSource, ListedFiles
from sardonyx.spark.sources.documents import source_rows
from sardonyx.spark.sources.options import source_files
from sardonyx.spark.sources.skipped.checks import OpenedFiles, SkippedFiles, SourceState
from sardonyx.spark.streams.checkpoint import Checkpoint
from sardonyx.spark.streams.each_batch import EachBatch
from sardonyx.spark.subscriptions import FileSource, open_source
from sardonyx.spark.tasks.results import MATCH_COUNTS, RESULT_SCHEMAS, ResultTask
from sardonyx.subscriptions.tabular import Defaults
from sardonyx.system.spark_sessions import keeping_active_session
from sardonyx.system.storage import Folder

if TYPE_CHECKING:
    from sardonyx.spark.pipeline.prefilter.stage import Prefilter

__all__ = ["BatchReport", "result_rows", "run_pipeline"]

OBSERVATION_WAIT_S = 2.0
"""How long Spark's listeners may take to deliver the counts of a written batch, before it is counted separately."""

START_ATTEMPTS = 3
"""Spark plans a stateful operator in a new Python process, which it gives ten seconds to start."""

_GROWING_FORMATS = (*FILE_FORMATS, "console", "delta", "kafka", "noop")
"""Sinks that take further columns while a stream runs."""

_LOG = logging.getLogger("sardonyx")


@dataclass(frozen=True, slots=True)
class BatchReport:
    """The outcome of a batch of documents."""

    batch_id: int
    """The number of the micro-batch; 0 without a checkpoint."""
    generation: int
    """The generation of the subscriptions."""
    counts: dict[str, int]
    """Those of `match_counts` (`field_errors` only with `fields`), `joined` (notifications of joins) and, if there are
    any, `repaired_documents`, `rescued_values`, `join_dead_letters` and `oversized_records`
    (counted results that were too large for Kafka, and were written as dead letters). A single run with deadlines has
    `open_deadlines`. With `prefilter`: `documents`, `handed_over`, `dead_letters` and, if there are any, `outlines`
    (unwanted alerts of which only id and area were forwarded). Without subscriptions: `documents`, `rows` (of all
    tables but the dead letters), `dead_letters`, `field_errors`, and any repairs and rescued values."""
    refused_subscriptions: int
    """Subscriptions that could not be registered, and so match nothing."""
    duration_s: float
    """From the start of the batch until its results were written."""
    joins: dict[str, Any]
    """Join state statistics, see `EachBatch.join_stats`; empty without joins."""


class Hooks:
    """Where `sardonyx.compat` extends a run; these do nothing extra."""

    metrics: tuple[str, ...] = ()
    """SQL aggregates over the documents, for `BatchReport.counts`."""
    reads_empty_files = False
    """Whether the documents include empty files, which Spark skips."""

    def batch(self, each: EachBatch, documents: DataFrame, batch_id: int) -> None:
        """Process a micro-batch."""
        each(documents, batch_id)

    def count(self, report: BatchReport, joined: DataFrame | None) -> None:
        """Add to the counts of a batch before they are stored."""

    def poll(self) -> None:
        """Called regularly in the caller's thread."""


@compat.adapter("spark_pipeline:run_pipeline", "config on_progress spark")
def run_pipeline(
    settings: PipelineSettings, on_batch: Callable[[BatchReport], None] | None = None, spark: SparkSession | None = None
) -> None:
    """Run a pipeline: as a stream if it has a checkpoint, otherwise once, as a batch job.

    `on_batch` is called after each batch. `spark` is the session to use; by default it is `local_session`, which stays
    open. The session's settings and other jobs are left alone. You can stop a stream at any time, also with Ctrl-C; run
    it again, and it resumes from its checkpoint. The logger `sardonyx` names the files that Spark skips.

    Raises `SettingsError` for a session of Spark Connect, a URI that Spark cannot open and a sink with results that the
    run may not replace, `GenerationError` or `JoinStateError` for an incomplete checkpoint, and the errors of
    subscriptions and of Spark, such as its `AnalysisException` if the sink of a single run exists and `sink.overwrite`
    is not set.
    """
    _defaults(settings)  # refuses an unknown profile before the JVM starts
    settings.typed_fields(warns=True)
    state_store = STATE_STORE if settings.checkpoint is not None and settings.joins_on == "executors" else {}
    require_classic("a pipeline", spark)
    session = spark or local_session(settings.cores, settings=state_store | settings.spark)
    require_classic("a pipeline", session)  # its settings may have chosen Spark Connect
    opens_files = settings.source.format == "binaryFile" and settings.source.is_read_by_tasks
    opened = OpenedFiles(session) if opens_files and settings.checkpoint is not None else None
    rows, direct = source_rows(session, settings, opened)
    run_documents(rows, settings, on_batch or (lambda _: None), Hooks(), opened, direct)


def run_documents(
    documents: DataFrame,
    settings: PipelineSettings,
    on_batch: Callable[[BatchReport], None],
    hooks: Hooks,
    opened: OpenedFiles | None = None,
    direct: DirectSource | None = None,
) -> None:
    """Run a pipeline over the result of `source_rows`, which was given `opened`."""
    prefilter, files = None, direct if isinstance(direct, ListedFiles) else None
    if settings.prefilter:
        from sardonyx.spark.pipeline.prefilter.stage import Prefilter  # needs the extra `store`

        prefilter = Prefilter(settings)
    if settings.checkpoint is not None:
        _run_stream(documents, settings, settings.checkpoint, on_batch, hooks, prefilter, opened, files)
        return
    spark = documents.sparkSession
    for warning in lossy_options(spark, settings, is_new_stream=False):
        _LOG.warning("%s", warning)
    skipped = _skipped_files(spark, settings, hooks)
    interruptible(skipped.check, lambda: None, hooks.poll)
    documents = in_session(private_session(spark, tuning(spark, settings)), documents)
    with keeping_active_session(documents.sparkSession):
        if prefilter is not None:
            _prefilter_once(documents, settings, on_batch, prefilter)
        elif settings.subscriptions is None:
            _load_once(documents, settings, on_batch, direct)
        else:
            with closing(open_sink(documents.sparkSession, settings, None)) as sink:
                _run_once(documents, settings, on_batch, hooks, sink, files)
    EditWatcher(settings._files).check()


def _skipped_files(
    spark: SparkSession,
    settings: PipelineSettings,
    hooks: Hooks,
    checkpoint: Checkpoint | None = None,
    opened: OpenedFiles | None = None,
) -> SkippedFiles:
    kind, files = settings.source.format, source_files(spark, settings.source)
    state = None if checkpoint is None else SourceState(checkpoint.folder, checkpoint.logs)
    return SkippedFiles(spark, kind, files, state, opened, reports_empty=not hooks.reads_empty_files)


def _index_dtd(settings: PipelineSettings, spark: SparkSession) -> str | os.PathLike[str] | None:
    """The DTD to build the index with. Beside a finished index, one with entities serves for these alone."""
    if (dtd := local_dtd(settings.dtd, spark)) is None:
        return None
    source = open_source(settings.subscriptions, spark)
    is_saved = settings.checkpoint is None and isinstance(source, FileSource) and source.is_index()
    return None if (is_saved or isinstance(source, Folder)) and Entities.read(dtd).texts else dtd


def _defaults(settings: PipelineSettings) -> Defaults | None:
    name = settings.source.profile
    return None if name is None else Profile.load(name).defaults()


def _profile_fields(settings: PipelineSettings) -> dict[str, Any] | None:
    name = settings.source.profile
    return None if name is None else Profile.load(name).model_dump()


def _arrival_us(settings: PipelineSettings) -> int:
    return time.time_ns() // 1000 if settings.arrival is None else to_microseconds(settings.arrival)


def _load_once(
    rows: DataFrame, settings: PipelineSettings, on_batch: Callable[[BatchReport], None], direct: DirectSource | None
) -> None:
    spark, started, arrival = rows.sparkSession, time.monotonic(), from_microseconds(_arrival_us(settings))
    findings = DocumentAdvice(settings.typed_fields(), spark)
    counts: dict[str, int] = {}
    with closing(TableLoader(spark, settings, None, direct, findings)) as tables:
        cancellable(spark, lambda: counts.update(tables.write(rows, 0, arrival)), lambda: None)
        to_the_end(tables.commit)
    findings.warn(is_complete=True)
    report = BatchReport(0, 0, counts, 0, time.monotonic() - started, {})
    _warn_if_empty(report, settings)
    on_batch(report)


def _run_once(
    documents: DataFrame,
    settings: PipelineSettings,
    on_batch: Callable[[BatchReport], None],
    hooks: Hooks,
    sink: Sink,
    files: ListedFiles | None,
) -> None:
    spark = documents.sparkSession
    started, advice = time.monotonic(), JoinAdvice(settings)
    dtd, defaults = _index_dtd(settings, spark), _defaults(settings)
    population = prepare(settings.subscriptions, limits=settings.limits, dtd=dtd, defaults=defaults, spark=spark)
    for problem in population.problems():
        warnings.warn(problem, stacklevel=2)
    matches = Matcher(population, settings.limits, settings.notification_ids)
    profile, fields = _profile_fields(settings), settings.typed_fields()
    findings = DocumentAdvice(fields, spark)
    joined = None
    if population.generation.joins:
        if files is not None:
            documents, files = files.documents(documents), None
        names = {name: name for name in ("payload", "document_id", "stream", "timestamp")}
        joined = only_of_joins(
            join(
                documents,
                population,
                **names,
                joins=settings.joins,
                limits=settings.limits,
                notification_ids=settings.notification_ids,
                joins_on=settings.joins_on or "executors",
                arrival=settings.arrival,
                until=settings.until,
                with_uncertainty=settings.with_uncertainty,
            )
        )
    streams = StreamAdvice(settings)
    metrics = [*_metrics(settings, hooks), *streams.metrics(population.generation)]
    counts: dict[str, Any] = {}
    if files is None:
        given = ("payload", "document_id", "stream", settings.arrival, profile, fields, findings.collector)
        column = matches._column(*given).alias("matches")
    else:
        task = ResultTask(
            matches._task(SparkSession.active(), profile, fields, findings.collector, tallies_streams=False),
            _arrival_us(settings),
        )

    def write() -> None:
        sink.claim()
        if files is not None and (written := _write_in_workers(documents, files, task, settings, sink)) is not None:
            counts.update(written | streams.of_one_stream(settings.source.stream))
            return
        matched = documents.select("*", column) if files is None else matched_files(files, documents, task)
        observation = Observation()
        results = _observed_results(matched, joined, observation, metrics, advice, settings, fields)
        sink.write(results, 0, matches)
        if settings.sink.format not in FILE_FORMATS:  # a connector such as Kafka's may deliver no `Observation`
            _ensure_observed(results, observation)
        counts.update(observation.get)

    cancellable(spark, write, hooks.poll)
    report = _report(0, matches, counts, joined, started, {}, advice, sink)
    if joined is not None and "due" in joined.columns:
        report.counts[OPEN_DEADLINES] = joined.schema["due"].metadata[OPEN_DEADLINES]
        advice.check_single_run()
    streams.check(report.counts)
    findings.end_batch(report.counts)
    findings.warn(is_complete=True)
    hooks.count(report, joined)
    to_the_end(lambda: sink.finish(0, matches, report.counts))
    _warn_if_empty(report, settings)
    on_batch(report)


def _write_in_workers(
    listing: DataFrame, files: ListedFiles, task: ResultTask, settings: PipelineSettings, sink: Sink
) -> dict[str, int] | None:
    """Let the workers write a single run's results, and return the counts. None if Spark's writer is needed.

    Results with fields need it, because their readers rely on how Spark stores timestamps and decimals.
    """
    if settings.fields or settings.with_uncertainty or not isinstance(sink, RunDirectory):
        return None
    if (storage := storage_for_workers(listing.sparkSession, settings.sink)) is None:
        return None
    counts, over_documents = Counter(dict.fromkeys(MATCH_COUNTS, 0)), partial(files.map, listing)
    sink.write_with(lambda folder: ParquetOutput(storage, folder, RESULT_SCHEMAS).run(over_documents, task, counts))
    return dict(counts)


def _prefilter_once(
    documents: DataFrame, settings: PipelineSettings, on_batch: Callable[[BatchReport], None], prefilter: Prefilter
) -> None:
    spark, started = documents.sparkSession, time.monotonic()
    population = prepare(prefilter.filters, limits=settings.limits, dtd=settings.dtd, spark=spark)
    decided = documents.select("*", prefilter.column(Matcher(population, settings.limits)))
    counts: dict[str, int] = {}
    cancellable(spark, lambda: counts.update(prefilter.hand_over(decided)), lambda: None)
    report = BatchReport(0, population.generation.number, counts, 0, time.monotonic() - started, {})
    _warn_if_empty(report, settings)
    on_batch(report)


def _warn_if_empty(report: BatchReport, settings: PipelineSettings) -> None:
    if not report.counts["documents"]:
        source = settings.source
        what = "document" if source.record is None else f"element {source.record!r}"
        warnings.warn(f"there is no {what} in {source.path or source.format}", stacklevel=3)


class _PrefilterBatch(EachBatch):
    """Hands over the wanted documents of each batch. A replay writes them again, and the service drops duplicates."""

    def __init__(
        self,
        spark: SparkSession,
        settings: PipelineSettings,
        checkpoint: str,
        on_batch: Callable[[BatchReport], None],
        prefilter: Prefilter,
    ) -> None:
        options = (None, settings.limits, settings.dtd, settings.allow_state_loss)
        super().__init__(prefilter.filters, checkpoint, self._hand_over, (), *options, spark=spark)
        self._prefilter, self._on_batch, self._started = prefilter, on_batch, 0.0

    def _process(self, batch: DataFrame, batch_id: int) -> None:
        self._started = time.monotonic()
        self._prefilter.await_store(self._followed.refresh)
        super()._process(batch, batch_id)

    def _matches(self, matcher: Matcher) -> Column:
        return self._prefilter.column(matcher)

    def _hand_over(self, decided: DataFrame, _joined: DataFrame | None, batch_id: int) -> None:
        assert self.matcher is not None
        counts, generation = self._prefilter.hand_over(decided), self.matcher.generation.number
        self._on_batch(BatchReport(batch_id, generation, counts, 0, time.monotonic() - self._started, {}))


def _run_stream(
    documents: DataFrame,
    settings: PipelineSettings,
    checkpoint: str,
    on_batch: Callable[[BatchReport], None],
    hooks: Hooks,
    prefilter: Prefilter | None,
    opened: OpenedFiles | None,
    files: ListedFiles | None,
) -> None:
    started, busy, advice = time.monotonic(), threading.Lock(), JoinAdvice(settings)
    fields = settings.typed_fields()
    metrics, streams = _metrics(settings, hooks), StreamAdvice(settings)
    findings = DocumentAdvice(fields, documents.sparkSession)

    def handle(matched: DataFrame, joined: DataFrame | None, batch_id: int) -> None:
        assert each.matcher is not None
        counts, observed = Observation(), [*metrics, *streams.metrics(each.matcher.generation)]
        results = _observed_results(matched, joined, counts, observed, advice, settings, fields)
        sink.write(results, batch_id, each.matcher)
        _ensure_observed(results, counts)
        report = _report(batch_id, each.matcher, counts.get, joined, started, dict(each.join_stats), advice, sink)
        streams.check(report.counts)
        findings.end_batch(report.counts)
        findings.warn(is_complete=False)
        hooks.count(report, joined)
        sink.finish(batch_id, each.matcher, report.counts)
        each.checkpoint.record_written(batch_id, report.counts["documents"])
        on_batch(report)

    def load(rows: DataFrame, batch_id: int, arrival: datetime) -> None:
        counts = tables.write(rows, batch_id, arrival)
        findings.warn(is_complete=False)
        each.checkpoint.record_written(batch_id, counts["documents"])
        on_batch(BatchReport(batch_id, 0, counts, 0, time.monotonic() - started, {}))

    def match(batch: DataFrame, batch_id: int) -> None:
        nonlocal started
        started = time.monotonic()
        with busy:
            while untuned:  # Spark runs a stream in a copy of the session, which is the batch's
                batch.sparkSession.conf.set(*untuned.popitem())
            if target is not None:
                target.claim()
            if batch_id <= last_begun and (target is None or target.repeats_replays):
                _LOG.warning(
                    "batch %s is replayed, so the %s sink may get its rows twice", batch_id, settings.sink.format
                )
            hooks.batch(each, batch, batch_id)

    spark = documents.sparkSession
    each: EachBatch
    if prefilter is not None:
        each = _PrefilterBatch(spark, settings, checkpoint, on_batch, prefilter)
    elif settings.subscriptions is None:
        each = TableBatch(spark, settings, checkpoint, load)
        each.files = files
    else:
        columns, dtd = ("payload", "document_id", "stream", "timestamp"), _index_dtd(settings, spark)
        options = (settings.joins, settings.limits, dtd, settings.allow_state_loss, _defaults(settings))
        more = (
            settings.notification_ids,
            spark,
            settings.joins_on,
            settings.arrival,
            settings.allow_empty_subscriptions,
        )
        named: dict[str, Any] = {"fields": fields, "with_uncertainty": settings.with_uncertainty}
        each = PipelineBatch(settings.subscriptions, checkpoint, handle, columns, *options, *more, **named)
        each._findings = findings.collector
        each._profile, each.sink_grows = _profile_fields(settings), settings.sink.format in _GROWING_FORMATS
        if files is not None and each.checkpoint.joins_on == "executors":  # their operator is in the stream's plan
            documents = files.documents(documents)
        else:
            each.files = files
    each.checkpoint.check_start()
    last_begun = each.checkpoint.last_batch
    keep_purpose(each.checkpoint, settings)
    target: Sink | TableLoader | None = None
    if settings.subscriptions is None:
        target = tables = TableLoader(spark, settings, each.checkpoint, files, findings)
    elif prefilter is None:
        target = sink = open_sink(spark, settings, each.checkpoint)
    for warning in lossy_options(spark, settings, is_new_stream=each.checkpoint.logs.last_planned() < 0):
        _LOG.warning("%s", warning)
    skipped = _skipped_files(spark, settings, hooks, each.checkpoint, opened)
    edits = EditWatcher(settings._files)
    writer = each.attach(documents).foreachBatch(match)
    trigger: dict[str, Any] = {"availableNow": True}
    if not isinstance(settings.trigger, str):
        trigger = {"processingTime": f"{round(settings.trigger * 1000)} milliseconds"}

    def watch() -> None:
        """Wait for the end of the query. A skipped file starts no batch, so the checks follow the clock."""
        while not query.awaitTermination(1):
            edits.check()
            skipped.check_if_due()
            if reporter is not None:
                reporter.follow(query)
        edits.check()
        skipped.check(only_if_quick=settings.trigger != "available_now")

    def stop() -> None:
        """Let a batch in flight end, unless Ctrl-C comes again: then the next run repeats it."""
        try:
            with busy:
                pass
        finally:
            query.stop()

    with nullcontext() if prefilter is None else prefilter.reporting(spark, each.checkpoint.logs) as reporter:
        for attempts_left in reversed(range(START_ATTEMPTS)):
            untuned = tuning(spark, settings)
            with nullcontext() if reporter is None else reporter.starting():
                query = writer.trigger(**trigger).start()
            try:
                interruptible(watch, stop, hooks.poll)
                findings.warn(is_complete=True)
                if reporter is not None:
                    reporter.finish(query)
                return
            except StreamingQueryException as error:
                if not attempts_left or each.matcher is not None or "failed to connect back" not in str(error):
                    raise
                _LOG.warning("Spark's Python worker on the driver started too slowly; starting the stream again")


def _metrics(settings: PipelineSettings, hooks: Hooks) -> list[Column]:
    """What is counted of the documents of each batch."""
    return [*match_counts(fields=bool(settings.fields)), *map(sf.expr, hooks.metrics)]


def _observed_results(
    matched: DataFrame,
    joined: DataFrame | None,
    counts: Observation,
    metrics: list[Column],
    advice: JoinAdvice,
    settings: PipelineSettings,
    fields: Fields | None,
) -> DataFrame:
    """`result_rows`, whose evaluation fills `counts`."""
    observed = matched.observe(counts, *metrics, *([] if joined is None else advice.metrics()))
    results = result_rows(observed, joined, fields, settings.with_uncertainty)
    return results if settings.explode is None else exploded(results, settings.explosion())


def _ensure_observed(results: DataFrame, counts: Observation) -> None:
    """Evaluate the results if the sink did not: Delta skips a replayed batch, and `counts.get` would block forever."""
    waiting = threading.Thread(target=lambda: counts.get, daemon=True)
    waiting.start()
    waiting.join(OBSERVATION_WAIT_S)
    if waiting.is_alive():
        results.write.save(format="noop", mode="append")


def _report(
    batch_id: int,
    matches: Matcher,
    counts: dict[str, Any],
    joined: DataFrame | None,
    started: float,
    joins: dict[str, Any],
    advice: JoinAdvice,
    sink: Sink,
) -> BatchReport:
    numbers = {**counts, "joined": 0}
    numbers |= {"oversized_records": sink.oversized_records} if sink.oversized_records else {}
    if joined is not None:
        totals = ("count_if(error IS NULL)", "count(error)", "count_if(error.kind = 'late_document')")
        numbers["joined"], failed, late = joined.selectExpr(*totals).collect()[0]
        advice.check(batch_id, numbers.pop(SHARED_TIMES, False), late)
        numbers |= {"join_dead_letters": failed} if failed else {}
    duration_s = time.monotonic() - started
    return BatchReport(batch_id, matches.generation.number, numbers, len(matches.refused), duration_s, joins)
