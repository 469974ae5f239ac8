"""Refusing the user's stream readers while Spark's defaults would make them skip or misread documents."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from pyspark.sql import DataFrame

from sardonyx.errors import SettingsError
from sardonyx.spark.jvm.plans import FileReading, connect_stream_readings, file_readings, stream_options
from sardonyx.spark.jvm.queries import Execution
from sardonyx.spark.portability import Py4JError, is_connect
from sardonyx.spark.sources.hadoop_listing import FILE_SOURCES
from sardonyx.system.locations import redacted

__all__ = ["check_file_readers", "check_kafka_readers", "check_readers"]

_NO_HEADERS = (
    "the DataFrame lacks the column headers, so the ids, streams, times and charsets in the headers of Kafka's records "
    'would be ignored. Give the reader the option includeHeaders="true" and keep that column'
)
_HIDDEN_OPTIONS = (
    'To ignore the headers, give the reader "false" and start the stream with EachBatch.attach, which sees its options '
    "unless a view hides the reader. Or name your columns in payload and document_id"
)


def check_readers(frame: DataFrame, *, reads_headers: bool) -> bool:
    """Raise `SettingsError` if a reader lacks an option. `frame` is a stream, or a batch inside `foreachBatch`.

    Returns whether the session has shown the options. If it hides them, only missing headers can be noticed.
    """
    if (sources := _sources(frame)) is None:
        if reads_headers and "headers" not in frame.columns:
            raise SettingsError(f"{_NO_HEADERS}. {_HIDDEN_OPTIONS}")
        return False
    options, readings = sources
    check_file_readers(readings)
    check_kafka_readers(options, lacks_headers=reads_headers and "headers" not in frame.columns)
    return True


def check_file_readers(readings: Iterable[FileReading]) -> None:
    """Raise `SettingsError` for a stream of files that does not state `maxFileAge`."""
    for reading in readings:
        if reading.format.lower() in FILE_SOURCES and "maxfileage" not in map(str.lower, reading.options):
            raise SettingsError(
                f"Spark would skip the files of {redacted(str(reading.pattern))} that are seven days older than its "
                'newest one, such as backfilled files. Give the reader the option maxFileAge="36500d", or "7d" to '
                "confirm that limit"
            )


def check_kafka_readers(sources: Iterable[Mapping[str, str]], *, lacks_headers: bool) -> None:
    """Raise `SettingsError` for a Kafka source that does not state its isolation level, or whether it has headers."""
    for source in sources:
        options = {name.lower(): value.lower() for name, value in source.items()}
        if "kafka.bootstrap.servers" not in options:
            continue
        faults = []
        if "kafka.isolation.level" not in options:
            faults.append(
                "Spark would also read the records of aborted Kafka transactions. Give the reader the option "
                'kafka.isolation.level="read_committed", or "read_uncommitted" to confirm that'
            )
        if lacks_headers and options.get("includeheaders") != "false":
            faults.append(f'{_NO_HEADERS}, or "false" to confirm that')
        if faults:
            raise SettingsError("; and ".join(faults))


def _sources(frame: DataFrame) -> tuple[Sequence[Mapping[str, str]], Sequence[FileReading]] | None:
    """The options of all streaming sources, and the streams of files; None if the session hides its plans."""
    try:
        if is_connect(frame.sparkSession):
            readings = connect_stream_readings(frame) if frame.isStreaming else []
            return ([reading.options for reading in readings], readings) if readings else None
        if frame.isStreaming:
            return stream_options(frame), [reading for reading in file_readings(frame) if reading.is_stream]
        if (query := Execution.current(frame.sparkSession)) is None:
            return (), ()
        return query.source_options(), [stream.reading for stream in query.file_streams()]
    except Py4JError, KeyError:
        return None
