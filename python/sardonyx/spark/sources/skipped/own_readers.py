"""Warnings for the user's own readers of files, whose paths and options are found in Spark's plan."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator

from pyspark.sql import DataFrame, SparkSession

from sardonyx.spark.jvm.hadoop import escaped
from sardonyx.spark.jvm.plans import FileReading, connect_stream_readings, file_readings
from sardonyx.spark.jvm.queries import Execution
from sardonyx.spark.portability import Py4JError, is_connect, require_classic
from sardonyx.spark.sources.hadoop_listing import FILE_SOURCES, SourceFiles
from sardonyx.spark.sources.skipped.checks import SkippedFiles, SourceState

__all__ = ["OwnReaders", "skipped_files"]

_LOG = logging.getLogger("sardonyx")


def skipped_files(documents: DataFrame) -> dict[str, str]:
    """The files that Spark leaves out of a DataFrame or stream that reads files: by path, the reason and the remedy.

    These are hidden names, empty files, broken links, and files in subfolders that the reader does not enter. It lists
    the folders on the driver, and the logger `sardonyx` reports the result, or that a listing failed. Raises
    `SettingsError` with Spark Connect, which cannot list folders. Thread-safe.

        files = spark.read.format("binaryFile").load("incoming")
        assert not skipped_files(files)
    """
    spark = documents.sparkSession
    require_classic("skipped_files", spark)
    sources = _sources(file_readings(documents))
    return {path: why for kind, files in sources for path, why in SkippedFiles(spark, kind, files).check().items()}


class OwnReaders:
    """Watches the sources of files of the stream in whose `foreachBatch` it is called. Not thread-safe."""

    def __init__(self, checkpoint: SourceState) -> None:
        self._checkpoint = checkpoint
        self._watched: list[SkippedFiles] | None = None

    def note_stream(self, documents: DataFrame) -> None:
        """On Spark Connect only the client sees the sources. A stream that reads no files needs no check."""
        if documents.isStreaming and is_connect(documents.sparkSession):
            formats = {reading.format.lower() for reading in connect_stream_readings(documents)}
            if formats and formats.isdisjoint(FILE_SOURCES):
                self._watched = []

    def check(self, spark: SparkSession, *, has_ticks: bool) -> None:
        """Log what Spark skips, or that the query's plan is not accessible. It does nothing outside a stream."""
        if self._watched is None:
            self._watched = list(self._watchers(spark, has_ticks))
            for each in self._watched:
                each.check()  # there may be no second batch
        for each in self._watched:
            each.check_if_due()

    def _watchers(self, spark: SparkSession, has_ticks: bool) -> Iterator[SkippedFiles]:
        if is_connect(spark):
            _LOG.warning(
                "on Spark Connect, files that Spark skips are not reported. If the stream reads files, give the reader "
                'the option maxFileAge="36500d", and avoid names that begin with "_" or "."'
            )
            return
        try:
            if (execution := Execution.current(spark)) is None:
                return
            streams = execution.file_streams()
        except (Py4JError, KeyError) as error:
            _LOG.warning("cannot check which files the stream's reader skips: %s", str(error).partition("\n")[0])
            return
        # Spark's log of the files that it took is read only for a query's first source.
        is_own = self._checkpoint.logs.query_id() == execution.query_id()
        with_log = _sources(stream.reading for stream in streams if is_own and stream.position == 0)
        for kind, files in _sources(stream.reading for stream in (streams[:-1] if has_ticks else streams)):
            yield SkippedFiles(spark, kind, files, self._checkpoint if (kind, files) in with_log else None)


def _sources(readings: Iterable[FileReading]) -> list[tuple[str, SourceFiles]]:
    """The format and the files of each different source."""
    found: list[tuple[str, SourceFiles]] = []
    for kind, options, pattern, roots, _ in readings:
        paths = map(escaped, roots) if pattern is None else [pattern]
        sources = ((kind, SourceFiles(path, None, options, is_local=False)) for path in paths)
        found += [each for each in sources if kind.lower() in FILE_SOURCES and each not in found]
    return found
