"""Warnings about the files that Spark skips while a stream of `read` runs.

The user starts the query and chooses its sink, so no batch calls Sardonyx on the driver. A thread checks instead.
"""

from __future__ import annotations

import logging
import threading
import time

from pyspark.errors import PySparkException
from pyspark.sql import DataFrame, SparkSession

from sardonyx.spark.inputs.listing import SourceFiles
from sardonyx.spark.jvm.plans import FileReading, file_readings
from sardonyx.spark.jvm.queries import Execution
from sardonyx.spark.jvm.sessions import is_stopped
from sardonyx.spark.portability import Py4JError
from sardonyx.spark.streams import skipped

__all__ = ["watch_skipped_files"]

_WATCHERS: dict[SparkSession, _Watcher] = {}
_LOCK = threading.Lock()
_LOG = logging.getLogger("sardonyx")


def watch_skipped_files(files: DataFrame) -> None:
    """Log the files that a file stream skips: now, and while a query reads it. Needs classic Spark. Thread-safe."""
    spark = files.sparkSession
    for reading in file_readings(files):
        source = SourceFiles(reading.pattern, None, reading.options, is_local=False)
        checker = skipped.SkippedFiles(spark, reading.format, source)
        checker.check()
        with _LOCK:
            if spark not in _WATCHERS:
                _WATCHERS[spark] = _Watcher(spark)
                _WATCHERS[spark].start()
            _WATCHERS[spark].checkers[_key(reading)] = checker


class _Watcher(threading.Thread):
    """Checks the sources of one session's active queries, until Spark stops."""

    def __init__(self, spark: SparkSession) -> None:
        super().__init__(name="sardonyx-skipped-files", daemon=True)
        self._spark = spark
        self.checkers: dict[object, skipped.SkippedFiles] = {}

    def run(self) -> None:
        context = self._spark.sparkContext
        try:
            while not is_stopped(context):
                self._check()
                time.sleep(skipped.CHECK_INTERVAL_S)
        except (Py4JError, PySparkException, OSError) as error:
            if not is_stopped(context):
                _LOG.warning("cannot check which files the streams skip: %s", str(error).partition("\n")[0])
        finally:
            with _LOCK:
                del _WATCHERS[self._spark]

    def _check(self) -> None:
        for query in self._spark.streams.active:
            for reading in Execution.of(query).file_readings():
                if (checker := self.checkers.get(_key(reading))) is not None:
                    checker.check_if_due()


def _key(reading: FileReading) -> object:
    return reading.pattern, frozenset(reading.options.items())
