"""Whether the settings of a pipeline give its joins a time, and in which zone."""

from __future__ import annotations

from sardonyx.spark.joins.columns import LocalZones
from sardonyx.spark.joins.timestamps import TimeSource
from sardonyx.spark.settings import PipelineSettings
from sardonyx.spark.settings.tuning import sql_settings
from sardonyx.spark.sources.hadoop_listing import FILE_SOURCES

__all__ = ["local_zones", "time_source"]

_STORED_FORMATS = (*FILE_SOURCES, "cloudfiles", "delta", "iceberg")


def time_source(settings: PipelineSettings) -> TimeSource:
    """What is known of the times of a pipeline's documents. Whatever a single run reads counts as a table."""
    source = settings.source
    declared = settings.joins.timestamps or {}
    has_arrival = settings.checkpoint is not None and source.format.lower() not in _STORED_FORMATS
    if source.timestamp is not None or source.stream in declared or (declared and source.stream_column is not None):
        return TimeSource(has_arrival, None)
    if source.format == "binaryFile":
        otherwise = "To join by the files' modification times, set source.timestamp to modificationTime"
    else:
        otherwise = "If a column has the times, name it in source.timestamp"
        if settings.checkpoint is not None:
            otherwise += "; current_timestamp() there gives each document the time of its batch"
    if declared:
        stream = "no stream" if source.stream is None else f"the stream {source.stream!r}"
        names = ", ".join(map(repr, declared))
        fault = f"joins.timestamps names {names}, but the documents have {stream}. Set source.stream (--stream)"
    elif has_arrival:
        return TimeSource(has_arrival, None)
    else:
        fault = (
            "files and tables have no time of arrival. Give the documents a source.stream, and name the XPath of "
            f"their time, as in joins: {{timestamps: {{{source.stream or 'shop'}: /*/@at}}}}"
        )
    return TimeSource(has_arrival, f"{fault}. {otherwise}", [source.stream] if source.stream_column is None else None)


def local_zones(settings: PipelineSettings) -> LocalZones:
    """A pipeline does not depend on the zone of the session that runs it."""
    return LocalZones(settings.joins.time_zone, sql_settings(settings)["spark.sql.session.timeZone"])
