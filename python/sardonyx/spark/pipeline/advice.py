"""Warnings about settings and data with which a pipeline runs, but misses notifications or values."""

from __future__ import annotations

import logging
from collections.abc import Hashable, Iterable, Iterator
from functools import cache, partial

from pyspark.sql import Column, SparkSession
from pyspark.sql import functions as sf

from sardonyx.fields import Fields, FieldTally
from sardonyx.generations import Generation
from sardonyx.inputs.repair import RepairTally
from sardonyx.spark.accumulators import collector
from sardonyx.spark.column.findings import Findings
from sardonyx.spark.column.streams import input_streams
from sardonyx.spark.settings import PipelineSettings
from sardonyx.spark.sources.hadoop_listing import FILE_SOURCES
from sardonyx.spark.sources.options import idle_options, lossy_warnings
from sardonyx.subscriptions.streams import StreamTally

__all__ = ["SHARED_TIMES", "DocumentAdvice", "JoinAdvice", "lossy_options"]

SHARED_TIMES = "sardonyx_shared_times"
"""The name of the metric of `JoinAdvice.metrics`."""

_LOG = logging.getLogger("sardonyx")


def lossy_options(spark: SparkSession, settings: PipelineSettings) -> Iterator[str]:
    """A message for each option that makes Spark skip documents, or that has no effect."""
    source = settings.source
    yield from lossy_warnings(spark, source.options, of_files=source.format.lower() in (*FILE_SOURCES, "delta"))
    if source.format == "binaryFile":
        yield from idle_options(source.options, streaming=settings.checkpoint is not None).values()
    elif "/**/" in f"/{source.path}" and source.format.lower() in FILE_SOURCES:
        yield (
            f"Spark takes ** in {source.path} for exactly one folder; to read the files at other depths, use the "
            "source option recursiveFileLookup"
        )
    if "mode" in map(str.lower, settings.sink.options) and settings.sink.format in (*FILE_SOURCES, "delta"):
        yield "the sink option mode has no effect: a stream appends, and sink.overwrite lets a run replace its results"


class DocumentAdvice:
    """Adds up the `Findings` of a run's tasks, and logs them. Spark delivers them before a job ends."""

    def __init__(self, fields: Fields | None, spark: SparkSession) -> None:
        options = "namespaces or ignore_namespaces under field_options"
        self._fields = None if fields is None else FieldTally(fields, options)
        self._repairs = RepairTally()
        """The repairs of the current batch."""
        self._tasks: set[Hashable] = set()
        """The keys of the current batch's tasks, since Spark may evaluate a batch twice."""
        self._counted_values = self._logged_values = 0
        """The rescued values at the end of the last batch, and when their paths were last logged."""
        self._logged_paths: set[str] = set()
        self._streams = StreamTally("source.stream (--stream) or source.stream_column")
        self.collector = collector(spark.sparkContext, self)

    def extend(self, tasks: Iterable[tuple[Hashable, Findings]]) -> None:
        """Merge the findings that tasks have added to the `collector`."""
        for key, findings in tasks:
            self._streams.add(findings.streams)
            if key not in self._tasks:
                self._tasks.add(key)
                self._repairs.merge(findings.repairs)
                if self._fields and findings.fields:
                    self._fields.merge(findings.fields)

    def end_batch(self, counts: dict[str, int]) -> None:
        """Log the repairs of a batch. Add them and its rescued values to its `counts`, if it has any."""
        rescued = self._fields.rescued_values if self._fields else 0
        added = {"repaired_documents": self._repairs.documents, "rescued_values": rescued - self._counted_values}
        counts.update((name, count) for name, count in added.items() if count)
        Findings(self._repairs).log(" in this batch")
        self._repairs, self._tasks, self._counted_values = RepairTally(), set(), rescued

    def warn_of_streams(self, generation: Generation, *, is_complete: bool) -> None:
        """Name the streams that subscriptions read, but that no document of the run has had."""
        for warning in self._streams.warnings(input_streams(generation), is_complete=is_complete):
            _LOG.warning("%s", warning)

    def warn(self, *, is_complete: bool) -> None:
        """Log the warnings of fields. Before a run `is_complete`, rescued paths are logged only if one is new."""
        if (fields := self._fields) is None:
            return
        for warning in fields.warnings(is_complete=is_complete):
            _LOG.warning("%s", warning)
        paths = {path for path, _ in fields.rescued_paths()}
        if paths - self._logged_paths or (is_complete and fields.rescued_values > self._logged_values):
            _LOG.warning("%s", fields.rescued_summary())
            self._logged_paths, self._logged_values = paths, fields.rescued_values


class JoinAdvice:
    """Tells why the joins of a run miss pairs. Not thread-safe."""

    def __init__(self, settings: PipelineSettings) -> None:
        self._settings = settings
        self._tell_once = cache(partial(_LOG.warning, "%s"))

    def metrics(self) -> list[Column]:
        """What to observe of the documents of a batch that has joins, for `check`."""
        source = self._settings.source
        if (source.format, source.timestamp) != ("binaryFile", "modificationTime"):
            return []
        # The margin is four standard errors of the estimate.
        return [sf.expr("approx_count_distinct(timestamp) < 0.8 * count(timestamp)").alias(SHARED_TIMES)]

    def check(self, batch_id: int, shares_times: bool, late_documents: int) -> None:
        """Warn after a batch that had joins: of late documents each time, and of the settings once."""
        source, declared = self._settings.source, self._settings.joins.timestamps or {}
        if declared and source.stream_column is None and source.stream not in declared:
            stream = "no stream" if source.stream is None else f"the stream {source.stream!r}"
            self._tell_once(
                f"joins.timestamps is not used: it names {', '.join(map(repr, declared))}, but the documents have "
                f"{stream}. Set source.stream (--stream)"
            )
        if shares_times:
            self._tell_once(
                "documents share the modification time of their files as event time, which hides their order and "
                "the gaps between them. Name the XPath of their own time in joins.timestamps"
            )
        if late_documents:
            order = ""
            if source.format.lower() in FILE_SOURCES:
                order = "Spark forms batches by the modification times of files, not by event time. "
            late = "1 late document joins" if late_documents == 1 else f"{late_documents:,} late documents join"
            _LOG.warning(
                "batch %s: %s no pair and no total (late_document), although a late reply still ends an open deadline. "
                "If a late document repeats an earlier one, nothing is lost. "
                "%sSet joins.lateness, now %s, to how far the documents are out of order; "
                "a run without a checkpoint sorts them",
                batch_id, late, order, self._settings.joins.lateness,
            )  # fmt: skip

    def check_single_run(self) -> None:
        """Warn if a run without a checkpoint has fired its deadlines without regard to open Kafka transactions."""
        source = self._settings.source
        options = {name.lower(): value.lower() for name, value in source.options.items()}
        reads_committed = source.format == "kafka" and options.get("kafka.isolation.level") != "read_uncommitted"
        if reads_committed and self._settings.until is None:
            self._tell_once(
                "a run without a checkpoint does not wait for records behind an open Kafka transaction, so absences "
                "may be false if a producer uses transactions. Set a checkpoint, or set until to a time before the "
                "oldest open transaction"
            )
