"""What a pipeline's stream does with each micro-batch, beyond what `EachBatch` does for any stream."""

from __future__ import annotations

import logging
from datetime import datetime
from typing import TYPE_CHECKING

from pyspark.sql import Column, DataFrame, SparkSession
from pyspark.sql.types import StructType

from sardonyx.errors import SettingsError
from sardonyx.generations import Generation
from sardonyx.model import from_microseconds, to_microseconds
from sardonyx.spark.column.functions import Matcher
from sardonyx.spark.schemas import FILE_PATH
from sardonyx.spark.settings import PipelineSettings
from sardonyx.spark.sources.documents import PipelineSource
from sardonyx.spark.sources.files import FileSource
from sardonyx.spark.streams.checkpoint import Checkpoint
from sardonyx.spark.streams.each_batch import EachBatch
from sardonyx.spark.tasks.results import ResultTask

if TYPE_CHECKING:
    from sardonyx.spark.pipeline.prefilter.stage import Prefilter

__all__ = ["PipelineBatch", "PrefilterBatch", "TableBatch", "keep_purpose", "matched_files"]

_PURPOSE = "sardonyx-prefilter.json"
"""Marks a checkpoint whose pinned generations are those of a `prefilter`, or are empty because it writes `tables`."""
_LOG = logging.getLogger("sardonyx")


def keep_purpose(checkpoint: Checkpoint, settings: PipelineSettings) -> None:
    """Raise `SettingsError` if the stream began in another mode, whose generation a replayed batch would get."""
    purpose = {"prefilter": settings.prefilter, "tables": settings.subscriptions is None}
    stored = dict.fromkeys(purpose, False) | (checkpoint.folder.read_json(_PURPOSE) or {})
    if stored == purpose:
        return
    if checkpoint.last_batch < 0:
        checkpoint.folder.write_json(_PURPOSE, purpose)
        return
    if stored["prefilter"] != purpose["prefilter"]:
        began = "with prefilter" if stored["prefilter"] else "without prefilter"
    else:
        began = "without subscriptions" if stored["tables"] else "with subscriptions"
    raise SettingsError(f"the stream of {checkpoint.folder} began {began}: use a new checkpoint")


def matched_files(files: FileSource, listing: DataFrame, task: ResultTask) -> DataFrame:
    """The `document_id` and `matches` of each document in the listed files."""
    schema = StructType().add("document_id", "string").add("matches", task.task.kind)
    return files.map(listing, task.matches, schema.add(FILE_PATH, "string") if files.has_paths else schema)


class PipelineBatch(EachBatch):
    """Skips a replay whose input has shrunk: Spark ignores deleted files, so it would erase results and join state."""

    sink_grows = False
    """Whether the sink takes further columns while the stream runs."""
    source: PipelineSource

    def __call__(self, batch: DataFrame, batch_id: int) -> None:
        """Process a batch. The documents of a listing enter the JVM only for joins, and to check a replay."""
        self._source_rows = batch
        super().__call__(self.source.documents(batch), batch_id)

    def _arrival_us(self, pinned_us: int) -> int:
        return to_microseconds(self._arrival) if isinstance(self._arrival, datetime) else pinned_us

    def _matched(self, documents: DataFrame, matcher: Matcher, arrival_us: int) -> DataFrame:
        if self.source.files is None or documents.is_cached:  # joins have read the files already
            return super()._matched(documents, matcher, arrival_us)
        task = matcher._task(SparkSession.active(), self._profile, self._fields, self._findings)
        return matched_files(self.source.files, self._source_rows, ResultTask(task, self._arrival_us(arrival_us)))

    def _has_kind(self, generation: Generation) -> bool:
        return self._has_deadlines(generation) if self.sink_grows else super()._has_kind(generation)

    def _skips(self, documents: DataFrame, batch_id: int) -> bool:
        if written := self.checkpoint.written_documents(batch_id):
            if (left := documents.count()) < written:
                _LOG.warning(
                    "batch %s is replayed, but the source has only %s of its %s documents: its results are kept",
                    batch_id, left, written,
                )  # fmt: skip
                if self.checkpoint.joins_on == "executors":
                    _LOG.warning("Spark has rebuilt the join state of that batch without the missing documents")
                return True
            self.checkpoint.record_written(batch_id, None)
        return False


class PrefilterBatch(EachBatch):
    """Decides which documents the service may need, with the store's current subscriptions."""

    prefilter: Prefilter

    def _process(self, batch: DataFrame, batch_id: int) -> None:
        self.prefilter.await_store(self._followed.refresh)
        super()._process(batch, batch_id)

    def _matches(self, matcher: Matcher) -> Column:
        return self.prefilter.column(matcher)


class TableBatch(PipelineBatch):
    """Loads tables. It pins an empty generation, which gives a replay the same time and the same checks.

    Its `handle` gets the source's rows, and finds their time in `batch_arrival`.
    """

    def _matched(self, documents: DataFrame, matcher: Matcher, arrival_us: int) -> DataFrame:  # noqa: ARG002
        self.batch_arrival = from_microseconds(self._arrival_us(arrival_us))
        return self._source_rows
