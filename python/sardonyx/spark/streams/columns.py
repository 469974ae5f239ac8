"""The columns of a stream that hold its documents."""

from __future__ import annotations

from typing import NamedTuple

from pyspark.sql import Column, DataFrame, SparkSession

from sardonyx.settings import JoinSettings, Limits
from sardonyx.spark.joins.columns import SESSION_ZONE, LocalZones, WitnessColumns
from sardonyx.spark.sources.kafka_frames import RecordColumns, check_records

__all__ = ["DocumentColumns", "KafkaColumns", "StreamColumns"]


class DocumentColumns(NamedTuple):
    """Where the parts of a document are, as names or expressions."""

    payload: str | Column | None = None
    document_id: str | Column | None = None
    stream: str | Column | None = None
    timestamp: str | Column | None = None
    local_time: str | Column | None = None
    """The text of a header `timestamp` that has no zone."""


class StreamColumns:
    """The columns of a stream that has named them. Not thread-safe."""

    def __init__(self, named: DocumentColumns, zones: LocalZones = SESSION_ZONE) -> None:
        self._zones = zones
        self.named = named
        """The columns of the DataFrame that `add_to` has returned last."""
        self._for_joins: tuple[SparkSession, DocumentColumns, WitnessColumns] | None = None

    def check(self, frame: DataFrame) -> None:
        """Raise `SettingsError` if `add_to` cannot take this DataFrame."""

    def add_to(self, frame: DataFrame) -> DataFrame:
        """The DataFrame with the `named` columns."""
        return frame

    def for_joins(self) -> WitnessColumns:
        """The columns that joins read. They are reused, because making them takes many calls to the JVM."""
        session = SparkSession.active()
        known = self._for_joins
        if known is None or known[0] is not session or known[1] is not self.named:
            known = self._for_joins = session, self.named, WitnessColumns(*self.named, self._zones)
        return known[2]


class KafkaColumns(StreamColumns):
    """The columns that are read from the DataFrame of Spark's Kafka source."""

    def __init__(self, given: DocumentColumns, joins: JoinSettings, limits: Limits) -> None:
        """The `given` stream and timestamp outrank the headers of a record."""
        super().__init__(given, LocalZones(joins.time_zone))
        self._given = given
        self._joins = joins
        self._limits = limits
        self._reader: tuple[tuple[SparkSession, list[str]], RecordColumns] | None = None

    def check(self, frame: DataFrame) -> None:
        """Require Kafka's columns."""
        check_records(frame)

    def add_to(self, frame: DataFrame) -> DataFrame:
        """Add the ids, streams and times that the records state."""
        key = SparkSession.active(), frame.columns  # a restarted query may have other columns, such as the headers
        if self._reader is None or self._reader[0] != key:
            reader = RecordColumns(frame, self._given.stream, self._given.timestamp, self._joins, self._limits)
            self._reader = key, reader
            self.named = DocumentColumns(*reader.of_documents)
        return self._reader[1].add_to(frame)
