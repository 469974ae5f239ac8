"""Today's pipeline for a `PipelineConfig` or an old pipeline file, and the readers of its sink."""

from __future__ import annotations

import json
import signal
import threading
import time
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from pyspark.errors import PySparkException
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as sf

from sardonyx.compat import warn
from sardonyx.compat.spark_config import PipelineConfig, old_keys
from sardonyx.compat.spark_frames import DEAD_LETTERS, NOTIFICATIONS, selected
from sardonyx.compat.spark_progress import JOIN_COUNTS, BatchCounts, Progress, Summary, Totals
from sardonyx.compat.spark_sources import empty_documents, read_documents, stream_documents
from sardonyx.errors import SardonyxError, SettingsError
from sardonyx.spark.pipeline.jobs import BatchReport, Hooks
from sardonyx.spark.pipeline.runner import run_documents
from sardonyx.spark.portability import Py4JError, require_classic
from sardonyx.spark.session import local_session
from sardonyx.spark.sinks.results import read_results
from sardonyx.spark.sources.documents import PipelineSource
from sardonyx.spark.streams.each_batch import EachBatch


class PipelineError(SardonyxError):
    """Spark failed; the cause is chained."""

    kinds = ("pipeline",)


def _columns(documents: DataFrame) -> DataFrame:
    return selected(documents).withColumn("error", sf.col("error").dropFields("offset"))


class _Run(Hooks):
    """One run. Progress is queued, because `on_progress` is called in the caller's thread."""

    metrics = (
        "coalesce(sum(octet_length(payload)), 0) payload_bytes",
        "min(unix_micros(timestamp)) oldest_timestamp_us",
    )
    reads_empty_files = True

    def __init__(self, config: PipelineConfig, on_progress: Any = None, spark: SparkSession | None = None) -> None:
        self._config, self._on_progress = config, on_progress or (lambda _: None)
        require_classic("a pipeline", spark)
        self._spark = spark or local_session(config.cores, settings=config.spark)
        self._totals, self._pending = Totals(), deque[Progress]()
        self._each: EachBatch | None = None
        self._failure: SardonyxError | None = None

    def batch(self, each: EachBatch, documents: DataFrame, batch_id: int) -> None:
        self._each = each
        empty = empty_documents(documents.sparkSession, self._config.source, each.checkpoint.logs.folder, batch_id)
        try:
            each(documents if empty is None else documents.union(_columns(empty)), batch_id)
        except SardonyxError as error:
            self._failure = error  # Spark hands back only its text
            raise

    def count(self, report: BatchReport, joined: DataFrame | None) -> None:
        if joined is not None:
            undecided, unjoined = joined.selectExpr(*JOIN_COUNTS).collect()[0]
            report.counts["undecided_pairs"] += undecided
            report.counts.update(unjoined_documents=unjoined, repetitions=report.joins.get("repetitions", 0))

    def poll(self) -> None:
        while self._pending:
            self._on_progress(self._pending.popleft())

    def _written(self, report: BatchReport) -> None:
        self._pending.append(self._totals.add(report, self._each.problem if self._each else None))

    def run(self) -> Summary:
        config, interrupted = self._config, False
        source = config.source.model_copy(update={"max_files_per_trigger": None} if config.trigger == "once" else {})
        read = read_documents if config.checkpoint is None else stream_documents
        in_main = threading.current_thread() is threading.main_thread()
        former = signal.signal(signal.SIGTERM, signal.default_int_handler) if in_main else None
        try:
            documents = _columns(read(self._spark, source, config.limits, tuple(config.joins.timestamps or ())))
            run_documents(PipelineSource(documents), config.settings(), self._written, self)
        except KeyboardInterrupt:
            interrupted = True
        except (PySparkException, Py4JError) as error:
            raise self._failure or PipelineError(f"the pipeline failed: {error}".partition("\n")[0]) from error
        finally:
            if in_main:
                signal.signal(signal.SIGTERM, former)
        self.poll()
        return replace(
            self._totals.summary, duration_s=time.monotonic() - self._totals.started, interrupted=interrupted
        )


def run_pipeline(current: Callable[..., None], /, *args: Any, **given: Any) -> Summary | None:
    """`run_pipeline` for the settings of either release."""
    if not isinstance(args[0] if args else given.get("config"), PipelineConfig):
        current(*args, **given)
        return None
    warn("run_pipeline(config, on_progress)", "run_pipeline(settings, on_batch)")
    return _Run(*args, **given).run()


def run_command(given: Mapping[str, Any], as_json: bool) -> int:
    """`sardonyx run` with settings that have `old_keys`; returns the exit code."""
    import click

    from sardonyx.cli import codes, common
    from sardonyx.cli.run import counted

    def show(progress: Progress) -> None:
        text = f"batch {progress.batch_id}: {counted(asdict(progress.counts))}"
        click.echo(json.dumps({"progress": asdict(progress)}) if as_json else text, err=not as_json)

    common.warn(f"deprecated settings: {', '.join(old_keys(given))}; use format and options, see docs/upgrading.md")
    source, sink = (part if isinstance(part, dict) else {"path": part} for part in map(given.get, ("source", "sink")))
    parts = {
        "source": {"kind": "files", **source},
        "sink": {"kind": "parquet" if sink.get("path") else "console", **sink},
    }
    config = PipelineConfig.from_mapping({**given, **parts})
    with common.plain_warnings():
        summary = _Run(config, show).run()
    click.echo(json.dumps({"summary": asdict(summary)}) if as_json else f"in all: {counted(asdict(summary.counts))}")
    refused = summary.dead_letters + summary.unjoined_documents + summary.refused_subscriptions
    return codes.INTERRUPTED if summary.interrupted else codes.REFUSED if refused else codes.FOUND


def read_notifications(spark: SparkSession, path: str | Path) -> DataFrame:
    """The notifications in a sink, with their `batch_id`."""
    return (
        read_results(spark, f"file:{Path(path).absolute()}").where("error IS NULL").select(*NOTIFICATIONS, "batch_id")
    )


def read_dead_letters(spark: SparkSession, path: str | Path) -> DataFrame:
    """The dead letters in a sink, with their `batch_id`."""
    letters = read_results(spark, f"file:{Path(path).absolute()}").where("error IS NOT NULL")
    return letters.select("*", "error.*").select(*DEAD_LETTERS, "batch_id")


def sink_totals(path: str | Path) -> BatchCounts:
    """The counts of all batches in a sink."""
    if any(Path(path).glob("part-*")) or any(Path(path).glob("batch_id=*/part-*")):
        raise SettingsError(f"{path} keeps no counts; write to a new sink with sink.by_outcome")
    manifests = Path(path).glob("batch_id=*/_manifest.json")
    return sum((BatchCounts.of(json.loads(file.read_bytes())["counts"]) for file in manifests), BatchCounts())
