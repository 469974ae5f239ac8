"""Warnings about the files that a stream of `read` skips, on classic Spark.

The user starts the query and chooses its sink, so no batch calls Sardonyx on the driver. A listener finds the query and
its checkpoint instead. The checks are those of a pipeline: at the start, at intervals, and at the end.
"""

from __future__ import annotations

import atexit
import logging
import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

from pyspark import Accumulator, TaskContext
from pyspark.errors import PySparkException
from pyspark.sql import DataFrame, SparkSession

from sardonyx.errors import SettingsError
from sardonyx.spark.accumulators import collector
from sardonyx.spark.jvm.hadoop import without_authority
from sardonyx.spark.jvm.plans import FileReading, file_readings
from sardonyx.spark.jvm.queries import Execution, listen_to_queries
from sardonyx.spark.jvm.sessions import is_stopped
from sardonyx.spark.portability import Py4JError
from sardonyx.spark.sources.hadoop_listing import SourceFiles
from sardonyx.spark.sources.logs import SparkLogs
from sardonyx.spark.sources.reader import OnOpen
from sardonyx.spark.sources.skipped import checks
from sardonyx.system.locations import is_remote
from sardonyx.system.storage import LocalFolder, open_folder

__all__ = ["watch_skipped_files"]

_WATCHERS: dict[SparkSession, _Watcher] = {}
_LOCK = threading.Lock()
_LOG = logging.getLogger("sardonyx")


def watch_skipped_files(files: DataFrame) -> OnOpen | None:
    """Log the files that any query skips in a stream of files, and refuse replaced files. Thread-safe.

    Returns the `SplitReader.on_open` for the stream's tasks, or None, with a warning, if this Spark hides its queries.
    """
    spark, on_open = files.sparkSession, None
    with _warning_on_failure(), _LOCK:
        (reading,) = file_readings(files)
        if spark not in _WATCHERS:
            _WATCHERS[spark] = _Watcher(spark)
        on_open = _WATCHERS[spark].add(reading)
    return on_open  # noqa: RET504  None after a failure


@dataclass(slots=True)
class _Run:
    """The checks of one run of a query."""

    spark: SparkSession
    query_id: str
    logs: SparkLogs
    is_available_now: bool
    checkers: list[checks.SkippedFiles] = field(default_factory=list)
    opened: list[tuple[int, checks.OpenedFiles]] = field(default_factory=list)
    """With the number of their source."""
    ended: threading.Event = field(default_factory=threading.Event)
    lock: threading.Lock = field(default_factory=threading.Lock)

    def follow(self) -> None:
        while not self.ended.wait(checks.CHECK_INTERVAL_S) and not is_stopped(self.spark.sparkContext):
            with self.lock, _warning_on_failure():
                for checker in self.checkers:
                    checker.check_if_due()

    def finish(self) -> None:
        """Make the last check. A slow check of an endless query delays neither other listeners nor Python's exit."""
        self.ended.set()
        if not self.lock.acquire(timeout=-1 if self.is_available_now else checks.CHECK_INTERVAL_S):
            return
        try:
            checkers, self.checkers = self.checkers, []
            with _warning_on_failure():
                if checkers and self.logs.query_id() == self.query_id:  # a temporary checkpoint is deleted at the end
                    for checker in checkers:
                        checker.check(only_if_quick=not self.is_available_now)
        finally:
            self.lock.release()


class _Watcher:
    """Follows the queries of one session."""

    def __init__(self, spark: SparkSession) -> None:
        self._spark = spark
        self._sources: dict[object, int] = {}
        """The number of each stream of files, which several queries may share."""
        self._runs: dict[str, _Run] = {}
        self._opened = collector(spark.sparkContext, self)
        listen_to_queries(spark, self._start, self._end)
        atexit.register(self._end_all)

    def add(self, reading: FileReading) -> OnOpen:
        return partial(_note_opened, self._opened, self._sources.setdefault(_key(reading), len(self._sources)))

    def extend(self, reports: Iterable[tuple[str | None, int, str, tuple[int, int] | None]]) -> None:
        """Pass the reports of tasks to their query. A job in a thread of the user's may not know its query."""
        runs = list(self._runs.values())
        for query_id, source_number, path, times in reports:
            for run in (run for run in runs if query_id in (run.query_id, None)):
                for number, opened in run.opened:
                    if number == source_number:
                        opened.append((path, times))

    def _start(self, query_id: str) -> None:
        # The event of an earlier run's end may be late, and this run needs the state from that run's last check.
        for run_id, earlier in list(self._runs.items()):
            if earlier.query_id == query_id:
                self._end(run_id)
        with _warning_on_failure():
            execution = Execution.with_id(self._spark, query_id)
            if not (
                streams := [stream for stream in execution.file_streams() if _key(stream.reading) in self._sources]
            ):
                return
            uri = execution.checkpoint()
            location = uri if is_remote(uri) else LocalFolder(Path(without_authority(uri)))
            folder = open_folder(location, "checkpoint", self._spark)
            run = _Run(self._spark, query_id, SparkLogs(folder), execution.is_available_now())
            for reading, position, name in streams:
                source, opened = self._sources[_key(reading)], checks.OpenedFiles()
                files = SourceFiles(reading.pattern, None, reading.options, is_local=False)
                state = checks.SourceState(folder / f"sardonyx-source-{name}", SparkLogs(folder, position, name))
                checker = checks.SkippedFiles(self._spark, reading.format, files, state, opened)
                checker.check()
                run.checkers.append(checker)
                run.opened.append((source, opened))
            self._runs[execution.run_id()] = run
            threading.Thread(target=run.follow, name="sardonyx-skipped-files", daemon=True).start()

    def _end(self, run_id: str) -> None:
        if (run := self._runs.get(run_id)) is not None:
            run.finish()
            self._runs.pop(run_id, None)

    def _end_all(self) -> None:
        for run_id in list(self._runs):
            if not is_stopped(self._spark.sparkContext):  # another context may have continued from the checkpoint
                self._end(run_id)


@contextmanager
def _warning_on_failure() -> Iterator[None]:
    try:
        yield
    except (Py4JError, PySparkException, SettingsError, OSError, KeyError, ValueError) as error:
        _LOG.warning("cannot check which files the stream skips: %s", " ".join(str(error).splitlines()[:2]))


def _note_opened(opened: Accumulator[Any], source_number: int, path: str, times: tuple[int, int] | None) -> None:
    task = TaskContext.get()
    opened.add([(task and task.getLocalProperty("sql.streaming.queryId"), source_number, path, times)])


def _key(reading: FileReading) -> object:
    return reading.pattern, frozenset(reading.options.items())
