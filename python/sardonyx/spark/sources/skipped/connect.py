"""Warnings about the files that Spark's listing skips, in sessions without access to the JVM, as on Spark Connect.

A worker lists the files. No public interface shows a query's checkpoint, so changes are found between two listings.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial

from pyspark.errors import PySparkException
from pyspark.sql import SparkSession

from sardonyx.spark.jvm.hadoop import without_authority
from sardonyx.spark.sources.frames import run_lookups
from sardonyx.spark.sources.hadoop_listing import Listed, SourceFiles, walk
from sardonyx.spark.sources.listing import leading_matches
from sardonyx.spark.sources.locations import Location
from sardonyx.spark.sources.skipped import checks
from sardonyx.spark.sources.storage import Storage
from sardonyx.system.growing import SETTLED_S

__all__ = ["StorageCheck", "report_skipped_files"]

_IDLE_S = 600.0
"""The checks of a stream end after so long without a query, because their requests keep the session alive."""
_LOG = logging.getLogger("sardonyx")


def report_skipped_files(
    spark: SparkSession,
    storage: Storage | None,
    locations: Sequence[Location],
    options: Mapping[str, str],
    *,
    streaming: bool,
) -> None:
    """Log the skipped files now, and for a stream also while a query runs. Warns if a check is impossible."""
    if storage is None:
        _LOG.warning(
            "Spark skips empty files%s and names that start with '_' or '.'. To name such files in %s, this session "
            "needs the argument filesystem",
            ", changed files" * streaming,
            locations[0],
        )
        return
    checker = StorageCheck(spark, storage, locations, options)
    checker.check()
    if streaming:
        _LOG.warning(
            "the stream reads each name in %s once. This session cannot see its checkpoint, so it does not report a "
            "file that changes between two runs or soon after it arrives; give new content a new name",
            locations[0],
        )
        follow = partial(_follow, spark, checker, locations[0])
        threading.Thread(target=follow, name="sardonyx-skipped-files", daemon=True).start()


class StorageCheck(checks.SkippedFiles):
    """`SkippedFiles` over the listing of a `Storage`. Not thread-safe."""

    def __init__(
        self, spark: SparkSession, storage: Storage, locations: Sequence[Location], options: Mapping[str, str]
    ) -> None:
        files = SourceFiles(locations[0].root, None, {"recursiveFileLookup": "true", **options}, is_local=False)
        super().__init__(spark, "binaryFile", files)
        self._list = partial(_entries, storage, locations)
        self._first_seen: dict[str, Listed] = {}

    def _skipped(self, path: str) -> Iterator[tuple[str, Listed]]:  # noqa: ARG002
        settled_ms = (time.time() - SETTLED_S) * 1000
        (entries,) = run_lookups(self._spark, [self._list])
        unlisted, files = self._classify(entries)
        yield from unlisted
        # Spark also logs an empty file as read. A task waits for a file that is still being written.
        files |= {file.path: file for reason, file in unlisted if reason == "empty"}
        before, self._first_seen = self._first_seen, {}
        for file in files.values():
            if file.path in before or file.modified_ms < settled_ms:
                self._first_seen[file.path] = first = before.get(file.path, file)
                if first != file and self._is_wanted(file.path):
                    yield "rewritten", file


def _follow(spark: SparkSession, checker: StorageCheck, location: Location) -> None:
    deadline, reason = time.monotonic() + _IDLE_S, "no query is running; call read again before you start one"
    try:
        while time.monotonic() < deadline:
            time.sleep(checks.CHECK_INTERVAL_S)
            if _is_read(spark, location):
                checker.check_if_due()
                deadline = time.monotonic() + _IDLE_S
    except (PySparkException, OSError, ValueError) as error:
        reason = str(error).partition("\n")[0]
    if not getattr(spark, "is_stopped", False):
        _LOG.warning("the files that Spark skips in %s are no longer reported: %s", location, reason)


def _is_read(spark: SparkSession, location: Location) -> bool:
    """Whether an active query may read a location. A query names its sources only after its first batch."""
    root = without_authority(location.root).replace("\\", "")
    return any(
        not progress or any(root in source["description"].replace("\\", "") for source in progress["sources"])
        for progress in (query.lastProgress for query in spark.streams.active)
    )


def _entries(storage: Storage, locations: Iterable[Location]) -> list[Listed]:
    """The entries that `hadoop_listing.listing` would give, as far as the locations select them."""
    return [
        entry
        for location in locations
        for entry in walk(leading_matches(storage, location), storage.children)
        if entry.kind == "hidden_folder" or location.selects_path(entry.path)
    ]
