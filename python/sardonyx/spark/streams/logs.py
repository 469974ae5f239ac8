"""Reading Spark's own part of a streaming checkpoint."""

from __future__ import annotations

import json
from dataclasses import dataclass

from sardonyx.system.storage import Folder

__all__ = ["SparkLogs"]


@dataclass(frozen=True, slots=True)
class SparkLogs:
    """`metadata`, `offsets/` and `commits/` of one query. Methods raise `OSError`."""

    folder: Folder
    """The query's `checkpointLocation`."""

    def query_id(self) -> str | None:
        """The id that the query keeps across restarts; `None` before its first start."""
        try:
            found: str | None = json.loads(self.folder.read_plain("metadata") or "{}").get("id")
        except (ValueError, AttributeError):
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

    def _last(self, log: str) -> int:
        return max((int(name) for name in (self.folder / log).plain_names() if name.isdecimal()), default=-1)
