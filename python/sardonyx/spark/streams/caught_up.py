"""What the progress of a streaming query says about the backlog of its sources."""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Mapping
from datetime import datetime
from typing import Any

from pyspark.sql.streaming.query import StreamingQuery

__all__ = ["KafkaEnds", "has_reached", "is_replay", "last_progress", "shows_no_backlog"]

_MOST_PROBES = 1000

_Offsets = Mapping[str, Mapping[str, int]]
"""By topic and partition."""


class KafkaEnds:
    """The ends that Kafka had at some moments, and that no batch has reached yet.

    By these, a stream that always lags behind Kafka makes progress all the same.
    """

    def __init__(self) -> None:
        self._probes: deque[tuple[datetime, _Offsets]] = deque()

    def reached(self, moment: datetime, source: Mapping[str, Any]) -> datetime | None:
        """Given a source's progress in the batch of a moment: the latest moment whose ends that batch has reached."""
        if source["latestOffset"] is not None and len(self._probes) < _MOST_PROBES:
            self._probes.append((moment, source["latestOffset"]))
        found = None
        while self._probes and has_reached(source["endOffset"], self._probes[0][1]):
            found = self._probes.popleft()[0]
        return found


def has_reached(end: _Offsets | None, latest: _Offsets) -> bool:
    """Whether a batch ends at or after some offsets of Kafka. A topic that has been deleted does not count.

    >>> [has_reached({"orders": {"0": 5}}, {"orders": {"0": offset}}) for offset in (5, 6)]
    [True, False]
    """
    pairs = ((end.get(topic, own), own) for topic, own in latest.items()) if end is not None else None
    return pairs is not None and all(read.get(number, 0) >= own[number] for read, own in pairs for number in own)


def shows_no_backlog(source: Mapping[str, Any]) -> bool:
    """Whether the progress of a source says that its batch has taken all that was there."""
    metrics = source.get("metrics") or {}
    return bool(metrics.get("numFilesOutstanding") == "0" or source["endOffset"] == source["latestOffset"])


def is_replay(progress: Mapping[str, Any]) -> bool:
    """Whether a progress is that of a batch from before a restart, for which Spark has not asked the sources."""
    return {"latestOffset", "getOffset"}.isdisjoint(progress["durationMs"])


def last_progress(query: StreamingQuery) -> dict[str, Any] | None:
    """The JSON of a query's last `StreamingQueryProgress`."""
    progress: Any = query.lastProgress
    found: dict[str, Any] | None = json.loads(progress.json) if hasattr(progress, "json") else progress
    return found
