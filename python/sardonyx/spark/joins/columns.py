"""The input columns of joins, and the zone of their local times."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from typing import NamedTuple

from pyspark.sql import Column, SparkSession
from pyspark.sql import functions as sf

from sardonyx.errors import SettingsError
from sardonyx.spark.column.functions import as_column, as_text
from sardonyx.spark.column.times import read_time, time_columns

__all__ = ["SESSION_ZONE", "LocalZones", "WitnessColumns"]


class LocalZones(NamedTuple):
    """Where a time is meant that is given without a zone."""

    time_zone: str | Mapping[str, str] | None = None
    """`JoinSettings.time_zone`, which comes first."""
    session_zone: str | None = None
    """The zone of a pipeline's SQL, which stands in for that of the running session."""

    def column(self, stream: Column) -> Column | None:
        """The zone of each document, or null for that of the running session; None without a `time_zone`."""
        if isinstance(self.time_zone, str):
            return sf.lit(self.time_zone)
        if not self.time_zone:
            return None
        by_stream = (sf.when(stream == name, zone) for name, zone in self.time_zone.items())
        return sf.coalesce(*by_stream, sf.lit(self.session_zone).cast("string"))

    def until(self, given: datetime, spark: SparkSession) -> datetime:
        """The end of a table's time, with a zone. Raises `SettingsError` if it is ambiguous."""
        if given.utcoffset() is not None:
            return given
        zones = {self.time_zone} if isinstance(self.time_zone, str) else set((self.time_zone or {}).values())
        if len(zones) > 1:
            raise SettingsError("until has no zone, and time_zone names several: give until its offset")
        zone = zones.pop() if zones else self.session_zone or spark.conf.get("spark.sql.session.timeZone")
        try:
            return read_time(f"{zone} {given.isoformat()}".encode())
        except ValueError as error:
            raise SettingsError(f"until: {error}") from error


SESSION_ZONE = LocalZones()


class WitnessColumns:
    """The arguments of `WitnessTask`. A stream keeps them, since making them takes many calls to the JVM."""

    names = ("payload", "document_id", "stream", "timestamp", "undated")

    def __init__(
        self,
        payload: str | Column | None,
        document_id: str | Column | None,
        stream: str | Column | None,
        timestamp: str | Column | None,
        local_time: str | Column | None = None,
        zones: LocalZones = SESSION_ZONE,
    ) -> None:
        """`local_time` has the text of a header without a zone. It outranks `timestamp`, and gets no session's zone."""
        self.zones = zones
        streams = as_text(stream)
        time_us, text = time_columns(as_column(timestamp), zones.column(streams), zones.session_zone)
        if local_time is not None:
            text = sf.coalesce(sf.concat(sf.lit(" "), as_column(local_time)), text)
        columns = (as_column(payload), as_text(document_id), streams, time_us, text)
        self.values = [column.alias(name) for column, name in zip(columns, self.names, strict=True)]
