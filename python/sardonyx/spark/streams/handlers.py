"""The steps of a micro-batch that differ between kinds of stream: how it is matched, and where it is written."""

from __future__ import annotations

import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from pyspark import Accumulator
from pyspark.sql import Column, DataFrame, SparkSession
from pyspark.sql import functions as sf

from sardonyx.fields import Fields
from sardonyx.spark.column.functions import Matcher, match_counts, with_causes
from sardonyx.spark.job_descriptions import described
from sardonyx.spark.portability import is_connect
from sardonyx.spark.sources.kafka_frames import FINGERPRINT, STATED
from sardonyx.spark.sources.skipped.own_readers import OwnReaders
from sardonyx.spark.sources.skipped.reader_options import check_readers
from sardonyx.spark.streams.columns import DocumentColumns, StreamColumns
from sardonyx.spark.streams.once import order_column
from sardonyx.spark.streams.reports import BatchReport
from sardonyx.spark.streams.stream_joins import Joined

__all__ = ["BatchHandler", "CallbackHandler", "MatchColumn", "MicroBatch", "Write", "identity"]

_PINNED = "__sardonyx_arrival"

Write = Callable[[DataFrame, int], None]


@dataclass(frozen=True, slots=True)
class MicroBatch:
    """A micro-batch that is pinned and joined."""

    batch_id: int
    source_rows: DataFrame
    """The batch as Spark has handed it over."""
    joined: Joined
    matcher: Matcher
    """Has the pinned generation."""
    arrival_us: int
    """When it was pinned."""
    started: float
    """When it began, by `time.monotonic`."""
    has_plain_positions: bool = False
    """As `Checkpoint.has_plain_positions`."""
    suppressed: int = 0
    """How many notifications `once_per` has removed. It is known after `BatchHandler.match`."""

    @property
    def has_once_per(self) -> bool:
        """Whether `BatchHandler.match` must add the `order_column`."""
        return self.matcher._population.once is not None

    def suppressed_counts(self) -> dict[str, int]:
        """The entry of `BatchReport.counts`."""
        return {"suppressed": self.suppressed} if self.suppressed else {}


class BatchHandler(ABC):
    """Matches and writes the batches of one stream. `EachBatch` calls the methods in this order."""

    def documents(self, source_rows: DataFrame) -> DataFrame:
        """The documents in the rows of a batch."""
        return source_rows

    def check_source(self, documents: DataFrame) -> None:  # noqa: B027
        """Raise `SettingsError` if the stream must not start. It gets the stream in `attach`, and the first batch."""

    def prepare(self, spark: SparkSession, *, has_ticks: bool) -> None:  # noqa: B027
        """Called before the subscriptions are polled. With `has_ticks`, the query's last source is Sardonyx's."""

    def is_skipped(self, documents: DataFrame, batch_id: int) -> bool:  # noqa: ARG002
        """Whether to keep the results that an earlier attempt wrote for a batch."""
        return False

    @abstractmethod
    def match(self, batch: MicroBatch) -> DataFrame:
        """The rows for `write`, usually the documents with the column `matches`. It starts no job."""

    @abstractmethod
    def write(self, matched: DataFrame, batch: MicroBatch) -> None:
        """Store the results of a batch."""


def identity(documents: DataFrame, document_id: str | Column, matcher: Matcher) -> str | Column:
    """The text that stands for each document in notification ids: its id, and its `FINGERPRINT` if it has one."""
    if FINGERPRINT in documents.columns and matcher._ids.rule == "with_stream":
        return sf.concat_ws("@", document_id, FINGERPRINT)
    return document_id


class MatchColumn:
    """Adds `matches` to batches. The column is reused, because making it takes many calls to the JVM."""

    def __init__(
        self,
        columns: StreamColumns,
        arrival: str | Column | datetime | None,
        fields: Fields | None,
        profile: Mapping[str, Any] | None = None,
        findings: Accumulator[Any] | None = None,
        hits: bool = False,
    ) -> None:
        """A pipeline has a `profile`, and collects `findings` on fields, repairs and streams for whole batches."""
        self._columns = columns
        self.arrival = arrival
        self.fields = fields
        self._hits = hits
        self.profile = profile
        self.findings = findings
        self._made: tuple[tuple[Matcher, SparkSession], DocumentColumns, Column] | None = None

    def add_to(self, batch: MicroBatch) -> DataFrame:
        """The documents of a batch with the column `matches`."""
        arrived = batch.joined.documents.selectExpr("*", f"timestamp_micros({batch.arrival_us}) AS {_PINNED}")
        named = self._columns.named
        order = [order_column(named.document_id, named.timestamp)] if batch.has_once_per else []
        return arrived.select("*", *order, self._column(batch)).drop(_PINNED, STATED, FINGERPRINT)

    def _column(self, batch: MicroBatch) -> Column:
        matcher = batch.matcher
        key = (matcher, SparkSession.active())
        named = self._columns.named
        if self._made is None or self._made[0] != key or self._made[1] is not named:
            assert named.payload is not None
            assert named.document_id is not None
            options = (self.arrival, self.profile, self.fields, self.findings, sf.col(_PINNED))
            name = named.document_id
            if not batch.has_plain_positions:
                name = identity(batch.joined.documents, name, matcher)
            column = matcher._column(named.payload, name, named.stream, *options, hits=self._hits)
            self._made = key, named, column.alias("matches")
        return self._made[2]


@dataclass(slots=True)
class CallbackHandler(BatchHandler):
    """Hands batches to the functions that the user has given to `match_each_batch`."""

    column: MatchColumn
    readers: OwnReaders
    write_matched: Write
    write_joined: Write | None
    on_batch: Callable[[BatchReport], None] | None
    reads_headers: bool
    has_seen_options: bool = False
    """On Spark Connect only `attach` sees the options of the readers."""

    def check_source(self, documents: DataFrame) -> None:
        """Refuse a reader of the user's that would skip or misread documents."""
        is_hidden = is_connect(documents.sparkSession) and not documents.isStreaming
        reads_headers = self.reads_headers and not (self.has_seen_options and is_hidden)
        self.has_seen_options |= check_readers(documents, reads_headers=reads_headers)
        self.readers.note_stream(documents)

    def prepare(self, spark: SparkSession, *, has_ticks: bool) -> None:
        """Log the files that the user's readers skip."""
        self.readers.check(spark, has_ticks=has_ticks)

    def match(self, batch: MicroBatch) -> DataFrame:
        """The documents with the column `matches`."""
        return with_causes(self.column.add_to(batch))

    def write(self, matched: DataFrame, batch: MicroBatch) -> None:
        """Call the user's writers, and then `on_batch`."""
        if self.on_batch is None:
            self._call_writers(matched, batch)
            return
        # An `Observation` would count only the rows that the user's first action reads, and may never arrive.
        matched = matched.persist()
        try:
            with described("matching and counting documents", matched.sparkSession):
                counts = matched.select(*match_counts(fields=self.column.fields is not None)).collect()[0].asDict()
            counts |= batch.joined.count().for_report() | batch.suppressed_counts()
            self._call_writers(matched, batch)
        finally:
            matched.unpersist()
        generation = batch.matcher.generation.number
        refused = len(batch.matcher.refused)
        duration_s = time.monotonic() - batch.started
        self.on_batch(BatchReport(batch.batch_id, generation, counts, refused, duration_s, dict(batch.joined.stats)))

    def _call_writers(self, matched: DataFrame, batch: MicroBatch) -> None:
        self.write_matched(matched, batch.batch_id)
        if batch.joined.rows is not None and self.write_joined is not None:
            self.write_joined(batch.joined.rows, batch.batch_id)
