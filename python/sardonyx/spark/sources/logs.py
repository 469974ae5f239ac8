"""Reading Spark's own part of a streaming checkpoint."""

from __future__ import annotations

import io
import json
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from typing import IO, NamedTuple
from urllib.parse import unquote

from pyspark.sql import SparkSession

from sardonyx.spark.jvm.hadoop import without_authority
from sardonyx.spark.sources.hadoop_listing import MARK, REPLACEMENT
from sardonyx.system.storage import Folder, LocalFolder, open_folder

__all__ = ["LoggedFile", "SparkLogs", "unshared"]

_FILE_LOG = re.compile(r"([0-9]+)(\.compact)?")


class LoggedFile(NamedTuple):
    """A file that a stream has assigned to a batch."""

    path: str
    """Without scheme and authority."""
    modified_ms: int
    """When Spark listed it."""
    offset: int
    """The number of its entry in the source's log."""
    has_mark: bool
    """Whether Spark knows it under a path with the `MARK`."""


@dataclass(frozen=True, slots=True)
class SparkLogs:
    """`metadata`, `offsets/` and `commits/` of one query. Methods raise `OSError`."""

    folder: Folder
    """The query's `checkpointLocation`."""
    source_position: int = 0
    """For `file_offset`: the index of a source of files in `source_ends`."""
    source_name: str = "0"
    """For `files`: the folder of that source in `sources/`."""

    def query_id(self) -> str | None:
        """The id that the query keeps across restarts; `None` before its first start."""
        try:
            found: str | None = json.loads(self.folder.read_plain("metadata") or "{}").get("id")
        except ValueError, AttributeError:
            return None  # not Spark's file
        return found

    def last_planned(self) -> int:
        """The last batch whose offsets are logged, which Spark would replay unchanged; -1 if there is none."""
        return self._last("offsets")

    def last_committed(self) -> int:
        """The last batch that Spark knows to be complete; -1 if there is none."""
        return self._last("commits")

    def offsets(self, batch_id: int) -> bytes:
        """The lines for a batch: a version, metadata, and the end of each source. Empty if it is not logged."""
        return (self.folder / "offsets").read_plain(str(batch_id)) or b""

    def source_ends(self, batch_id: int) -> list[str | None]:
        """Where a batch ends in each source, in the query's order; None for a source that has had no data yet."""
        ends = {}
        for position, line in enumerate(self.offsets(batch_id).decode().splitlines()[2:]):
            number, colon, rest = line.partition(":")  # version 2 has the source's number first, in any order
            place, end = (int(number), rest) if colon and number.isdecimal() else (position, line)
            ends[place] = None if end == "-" else end
        return [ends[place] for place in sorted(ends)]

    def file_offset(self, batch_id: int | None = None) -> int:
        """The last `LoggedFile.offset` of a batch, by default the last committed one; -1 if there is none."""
        batch_id = self.last_committed() if batch_id is None else batch_id
        ends = self.source_ends(batch_id)[self.source_position :] if batch_id >= 0 else []
        end = json.loads(ends[0]) if ends and ends[0] is not None else -1
        return int(end.get("logOffset", -1) if isinstance(end, dict) else end)

    def files(self) -> Iterator[LoggedFile]:
        """Every file that the source has ever taken, one at a time: the log grows for as long as the query lives."""
        log = self.folder / "sources" / self.source_name
        names = sorted((int(found[1]), found[0]) for found in map(_FILE_LOG.fullmatch, log.plain_names()) if found)
        # A compacted entry repeats all earlier ones.
        first = max((number for number, name in names if name.endswith(".compact")), default=0)
        for name in (name for number, name in names if number >= first):
            with _opened(log, name) as lines:
                for line in islice(lines, 1, None):
                    entry = json.loads(line.decode())
                    path = REPLACEMENT.sub("", unquote(without_authority(entry["path"]))).replace(MARK, "")
                    yield LoggedFile(path, entry["timestamp"], entry["batchId"], MARK in entry["path"])

    def _last(self, log: str) -> int:
        return max((int(name) for name in (self.folder / log).plain_names() if name.isdecimal()), default=-1)


def unshared(folder: Folder, spark: SparkSession) -> Folder:
    """The same folder for another thread: the cached listings of a remote folder belong to the batches' thread."""
    return folder if isinstance(folder, LocalFolder) else open_folder(folder.uri, "checkpoint", spark)


def _opened(folder: Folder, name: str) -> IO[bytes]:
    """A file of Spark's logs; empty if Spark has just deleted it. A remote one is fetched whole."""
    if isinstance(folder, LocalFolder):
        with suppress(FileNotFoundError):
            return open(folder.path / name, "rb")
    return io.BytesIO(folder.read_plain(name) or b"")
