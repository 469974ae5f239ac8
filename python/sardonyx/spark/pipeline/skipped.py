"""Telling the user of the files in a pipeline's source that Spark skips without a word."""

from __future__ import annotations

import logging
import posixpath
import re
import time
from collections import defaultdict, deque
from collections.abc import Callable, Iterator
from typing import Any

from py4j.protocol import Py4JError
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession

from sardonyx.spark.accumulators import collector
from sardonyx.spark.hadoop import is_glob
from sardonyx.spark.inputs.listing import Listed, listing, without_authority
from sardonyx.spark.pipeline.location import ANY_FILE_AGE, FILE_SOURCES, source_files
from sardonyx.spark.pipeline.settings import SourceSettings
from sardonyx.spark.streams.checkpoint import Checkpoint
from sardonyx.system.storage import LocalFolder, open_folder

__all__ = ["OpenedFiles", "SkippedFiles"]

CHECK_INTERVAL_S = 10.0
"""The least time between two checks of a running stream."""
_PAUSE_FACTOR = 20
"""After a check, a stream waits at least so many times as long as the check took."""
_NAMED = 5

_OPENED = "sardonyx-files.json"
"""By path, the modification time at which a file was read, if its writer went on after Spark had listed it."""

_BOOKKEEPING = re.compile(
    r"_SUCCESS|_temporary|_spark_metadata|_delta_log|_(common_)?metadata|_(started|committed)_\w+"
    r"|\..*\.crc|\.spark-staging-.*|\.DS_Store|\.(git)?keep"
)
"""Names that Spark skips and that never hold documents."""

_REASONS = {
    "hidden": "their names start with '_' or '.', or end with '._COPYING_'; rename them",
    "unreadable": "they are links to nothing, or their names are not valid in the JVM's locale",
    "empty": "they are empty; write a file under a name that starts with '.', and then rename it",
    "nested": "they are not in the folders of the table; set the source option recursiveFileLookup",
    "unlogged": "the folder is the sink of another stream, whose log _spark_metadata lacks them; move them elsewhere",
    "old": "they are older than the source option maxFileAge allows",
    "changed": "they changed after the stream had taken them, and it reads each name once; give them new names",
    "gone": "they were deleted or empty when their batch ran",
}
_LOG = logging.getLogger("sardonyx")


class OpenedFiles:
    """The files that the tasks of a stream have opened."""

    def __init__(self, spark: SparkSession) -> None:
        self._reported: deque[tuple[str, int | None]] = deque()
        self.accumulator = collector(spark.sparkContext, self._reported)
        """For `SplitTask.opened`."""

    def take(self) -> dict[str, int | None]:
        """The paths since the last call, each with its modification time then, if the task waited for its writer."""
        reported = (self._reported.popleft() for _ in range(len(self._reported)))
        return {without_authority(path): modified_ms for path, modified_ms in reported}


class SkippedFiles:
    """Compares a source's folders with what Spark reads, and logs the difference. Not thread-safe."""

    def __init__(
        self,
        spark: SparkSession,
        source: SourceSettings,
        checkpoint: Checkpoint | None = None,
        opened: OpenedFiles | None = None,
        *,
        reports_empty: bool = True,
    ) -> None:
        """Create it before the stream of `checkpoint` starts. It does nothing for sources other than files."""
        self._spark, self._checkpoint, self._opened = spark, checkpoint, opened
        self._files = source_files(spark, source)
        self._path = (self._files.path or self._files.option("path")) if source.format.lower() in FILE_SOURCES else None
        self._reports_empty = reports_empty and source.format == "binaryFile"
        self._checked_offset = -1 if checkpoint is None or self._path is None else checkpoint.logs.file_offset()
        self._unmatched: dict[str, int | None] = {}
        """Opened files whose batch was not committed at the last check."""
        self._suspected: set[tuple[str, Listed]] = set()
        self._told: set[tuple[str, str]] = set()
        self._has_looked = False
        self._duration_s, self._due = 0.0, time.monotonic()

    def check_if_due(self) -> None:
        """Check a running stream. A file is reported when two checks find it unchanged, since it may be in transit."""
        if time.monotonic() >= self._due:
            self._check(is_patient=True)

    def check(self, *, only_if_quick: bool = False) -> None:
        """Report all skipped files now."""
        if not only_if_quick or self._duration_s < CHECK_INTERVAL_S:
            self._check(is_patient=False)

    def _check(self, is_patient: bool) -> None:
        if self._path is None:
            return
        started = time.monotonic()
        try:
            skipped = set(self._skipped(self._path))
        except (OSError, ValueError, Py4JError, PySparkException) as error:
            reason = " ".join(str(error).splitlines()[:2])
            _LOG.warning("cannot check which files of the source Spark skips: %s", reason)
        else:
            self._report({each for each in skipped if not is_patient or each in self._suspected or each[0] == "gone"})
            self._suspected = skipped
            self._told &= {(reason, file.path) for reason, file in skipped}
        self._duration_s = time.monotonic() - started
        self._due = time.monotonic() + max(CHECK_INTERVAL_S, _PAUSE_FACTOR * self._duration_s)

    def _report(self, skipped: set[tuple[str, Listed]]) -> None:
        root, by_reason = without_authority(self._files.root or ""), defaultdict(list)
        for reason, path in sorted({(reason, file.path) for reason, file in skipped} - self._told):
            self._told.add((reason, path))
            by_reason[reason].append(path.removeprefix(f"{root}/") if root else path)
        for reason, names in by_reason.items():
            more = f" and {len(names) - _NAMED:,} more" if len(names) > _NAMED else ""
            shown = ", ".join(map(repr, names[:_NAMED]))
            _LOG.warning("Spark skips %s%s in the source: %s", shown, more, _REASONS[reason])

    def _skipped(self, path: str) -> Iterator[tuple[str, Listed]]:
        # In this order: tasks have reported the files of a committed batch, and the listing is later than both.
        offset = -1 if self._checkpoint is None else self._checkpoint.logs.file_offset()
        entries = list(listing(self._spark, path, self._files.options))
        if self._checkpoint is not None and not entries and not self._has_looked and is_glob(path):
            _LOG.warning("the source %s is a glob pattern that matches no file yet", without_authority(path))
        self._has_looked = True
        is_wanted, misplaced, files = self._name_filter(), self._placement(entries), {}
        for entry in entries:
            name = posixpath.basename(entry.path)
            if entry.kind == "file":
                reason = "empty" if self._reports_empty and not entry.size else misplaced(entry)
            else:
                reason = None if _BOOKKEEPING.fullmatch(name) else entry.kind.removesuffix("_folder")
            if reason is None and entry.kind == "file":
                files[entry.path] = entry
            elif reason is not None and (entry.kind == "hidden_folder" or is_wanted(name.removesuffix("._COPYING_"))):
                yield reason, entry
        if self._checkpoint is not None:
            present = {entry.path for entry in entries}
            found = self._skipped_by_stream(self._checkpoint, offset, files, present)
            yield from (each for each in found if each[0] != "old" or is_wanted(posixpath.basename(each[1].path)))

    def _name_filter(self) -> Callable[[str], bool]:
        """Whether a name passes the option `pathGlobFilter`, by which the user leaves files out on purpose."""
        if (glob := self._files.option("pathGlobFilter")) is None:
            return lambda _: True
        matches: Callable[[str], bool] = getattr(self._spark._jvm, "org.apache.hadoop.fs.GlobPattern")(glob).matches
        return matches

    def _placement(self, entries: list[Listed]) -> Callable[[Listed], str | None]:
        """The reason, if any, why Spark does not look for a file where it lies."""
        if any(not entry.depth and entry.path.endswith("/_spark_metadata") for entry in entries):
            return lambda file: None if posixpath.basename(file.path).startswith("part-") else "unlogged"
        if (self._files.option("recursiveFileLookup") or "").lower() == "true":
            return lambda _: None

        def is_in_partition(file: Listed) -> bool:
            return file.depth > 0 and "=" in posixpath.basename(posixpath.dirname(file.path))

        if any(is_in_partition(entry) for entry in entries if entry.kind == "file"):
            return lambda file: None if is_in_partition(file) else "nested"
        return lambda file: "nested" if file.depth else None

    def _skipped_by_stream(
        self, checkpoint: Checkpoint, offset: int, files: dict[str, Listed], present: set[str]
    ) -> Iterator[tuple[str, Listed]]:
        """Compare the files that Spark can read, which this consumes, with Spark's log of the files that it took."""
        if self._opened is not None:
            self._unmatched |= self._opened.take()
        folder = checkpoint.folder
        if not isinstance(folder, LocalFolder):  # the cached listings of a remote one belong to the batches' thread
            folder = open_folder(folder.uri, "checkpoint", self._spark)
        stored = folder.read_json(_OPENED) or {}
        read_later, newest_ms = {}, 0
        changed: dict[str, Listed] = {}
        for logged in checkpoint.logs.files():
            # Under a limit on the age of files, Spark forgets a name and can take it again.
            file = files.pop(logged.path, None) or changed.pop(logged.path, None)
            newest_ms = max(newest_ms, logged.modified_ms)
            if logged.offset > offset:
                continue
            is_new, was_opened = logged.offset > self._checked_offset, logged.path in self._unmatched
            if self._opened is not None and is_new and not was_opened and logged.path not in present:
                yield "gone", Listed("file", 0, 0, 0, logged.path)
            read_ms = self._unmatched.pop(logged.path, None) or stored.get(logged.path, logged.modified_ms)
            if file is not None and read_ms != logged.modified_ms:
                read_later[logged.path] = read_ms
            # Older JVMs give modification times in whole seconds.
            if file is not None and file.modified_ms not in (read_ms, read_ms - read_ms % 1000):
                changed[logged.path] = file
        yield from (("changed", file) for file in changed.values())
        self._checked_offset = offset
        if read_later != stored:
            folder.write_json(_OPENED, read_later)
        if (age := self._files.option("maxFileAge")) != ANY_FILE_AGE["maxFileAge"]:
            utilities: Any = getattr(self._spark._jvm, "org.apache.spark.network.util.JavaUtils")
            oldest_ms = newest_ms - utilities.timeStringAsMs(age)
            yield from (("old", file) for file in files.values() if file.modified_ms < oldest_ms)
