"""Where the event times of joins come from. Files and tables have no time of arrival, so the user must name theirs."""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping
from typing import Any, NamedTuple

from pyspark.sql import Column, DataFrame
from pyspark.sql.types import NullType

from sardonyx.errors import JoinStateError, SettingsError
from sardonyx.generations import Generation
from sardonyx.joins.declared_times import streams_with_other_zones
from sardonyx.joins.output import TIME_WARNINGS
from sardonyx.settings import JoinSettings, Limits
from sardonyx.spark.column.functions import as_column
from sardonyx.spark.joins.state import engine_of
from sardonyx.system.storage import Folder

__all__ = ["EventTimes", "TimeSource"]

_FILE = "sardonyx-times.json"
"""`time_zones`: by stream, the zone of the local times of the last batch. The key "" stands for all other documents."""

_NO_ARRIVAL = (
    "files and tables have no time of arrival. Name the column of their times in timestamp, or the XPath of their "
    "times in JoinSettings.timestamps. In a stream, timestamp=current_timestamp() gives each document the time of its "
    "batch"
)
_LOG = logging.getLogger("sardonyx")


class TimeSource(NamedTuple):
    """What is known of the times of some documents before they are read."""

    has_arrival: bool
    """Whether they are live input, in which a document without a timestamp joins at its arrival."""
    fault: str | None
    """Why none of them has a time, with the remedy."""
    streams: Collection[str | None] | None = None
    """Their streams; None if a column has these."""

    @classmethod
    def of_columns(
        cls,
        documents: DataFrame,
        stream: str | Column | None,
        timestamp: str | Column | None,
        settings: JoinSettings,
        *,
        has_arrival: bool,
    ) -> TimeSource:
        """For the columns that a user has named."""
        kind = NullType() if timestamp is None else documents.select(as_column(timestamp)).schema[0].dataType
        if not isinstance(kind, NullType) or (settings.timestamps and stream is not None):
            fault = None
        elif settings.timestamps:
            fault = (
                "JoinSettings.timestamps names streams, but the documents have no stream. Give their stream, as in "
                f"stream=lit({next(iter(settings.timestamps))!r}), or name the column of their times in timestamp"
            )
        else:
            fault = None if has_arrival else _NO_ARRIVAL
        return cls(has_arrival, fault, [None] if stream is None else None)

    def check(self, generation: Generation) -> None:
        """Raise `SettingsError` if the documents have no time, and a join of a generation may read them."""
        if self.fault is None or not generation.joins:
            return
        engine = engine_of(generation, JoinSettings().for_core(), Limits())
        if self.streams is None or engine.stream_sets_reading(self.streams):
            raise SettingsError(f"joins need the time of each document: {self.fault}")


class EventTimes:
    """What a stream remembers of its timestamps in its checkpoint. Not thread-safe."""

    def __init__(self, checkpoint: Folder) -> None:
        self._checkpoint = checkpoint

    def note_time_zones(self, zones: Mapping[str | None, str]) -> None:
        """Record the zones of local times, and warn if they have changed since an earlier batch was joined.

        Raises `JoinStateError` if the record is damaged.
        """
        before = self._read()
        former_zones = {stream or None: zone for stream, zone in before.get("time_zones", {}).items()}
        if before and former_zones == zones:
            return
        for stream in streams_with_other_zones(former_zones, zones) if before else ():
            subject = "the documents" if stream is None else f"the stream {stream!r}"
            _LOG.warning(TIME_WARNINGS["time_zone_changed"], subject)
        recorded = {stream or "": zone for stream, zone in zones.items()}
        self._checkpoint.write_json(_FILE, before | {"time_zones": recorded})

    def _read(self) -> dict[str, Any]:
        try:
            return self._checkpoint.read_json(_FILE) or {}
        except ValueError as error:
            raise JoinStateError(f"{self._checkpoint / _FILE} is damaged: restore or remove it") from error
