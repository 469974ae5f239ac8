"""What the progress of a streaming query says about the backlog of its sources."""

from __future__ import annotations

import json
import logging
from collections.abc import Mapping
from datetime import datetime
from typing import Any

from pyspark.sql.streaming.query import StreamingQuery

from sardonyx.kafka.high_watermarks import HighWatermarks
from sardonyx.model import from_microseconds, to_microseconds
from sardonyx.spark.jvm.access import MissingMemberError
from sardonyx.spark.jvm.queries import Execution
from sardonyx.spark.jvm.sources import Partition, by_partition
from sardonyx.spark.streams.transactions import CommittedSource, committed_sources

__all__ = ["KafkaEnds", "is_replay", "last_progress", "shows_no_backlog"]

_LOG = logging.getLogger("sardonyx")


class KafkaEnds:
    """Follows the `HighWatermarks` of the Kafka sources of one run of a query. Not thread-safe.

    By these, a stream that always lags behind Kafka, or behind some open transaction, makes progress all the same.
    """

    def __init__(self, query: StreamingQuery | None = None) -> None:
        """Without a `query`, the latest offsets in the progress count as the high watermarks."""
        self._query = query
        self._committed: dict[int, CommittedSource] | None = None
        self._ends: dict[int, HighWatermarks[Partition]] = {}

    def reached(self, moment: datetime, source: Mapping[str, Any], index: int = 0) -> datetime | None:
        """The latest moment whose ends a batch has newly reached. Raises `OSError` if the checkpoint is not writable.

        `moment` is the start of the batch, and `source` is the progress of the query's source with this `index`.
        """
        latest, offsets = by_partition(source["latestOffset"]), by_partition(source["endOffset"])
        try:
            committed = self._committed_source(index)
            hidden = committed.hidden_ends(latest) if committed is not None and latest else {}
        except MissingMemberError as error:
            _LOG.warning("the service's joins may take an open Kafka transaction for silence: %s", error)
            self._committed, committed, hidden = {}, None, {}
        ends = self._ends.setdefault(index, HighWatermarks()) if committed is None else committed.ends
        if source["latestOffset"] is not None:
            ends.add(to_microseconds(moment), latest | hidden)
        reached_us = None if source["endOffset"] is None else ends.reached(offsets)
        if committed is not None:
            committed.save()
        return None if reached_us is None else from_microseconds(reached_us)

    def _committed_source(self, index: int) -> CommittedSource | None:
        """Spark creates the sources after the query has started, so they are looked up with its first progress."""
        if self._committed is None and self._query is not None:
            self._committed = committed_sources(Execution.of(self._query), "progress")
        return (self._committed or {}).get(index)


def shows_no_backlog(source: Mapping[str, Any]) -> bool:
    """Whether the progress of a source says that its batch has taken all that was there."""
    metrics = source.get("metrics") or {}
    return bool(metrics.get("numFilesOutstanding") == "0" or source["endOffset"] == source["latestOffset"])


def is_replay(progress: Mapping[str, Any]) -> bool:
    """Whether a progress is that of a batch from before a restart, for which Spark has not asked the sources."""
    return {"latestOffset", "getOffset"}.isdisjoint(progress["durationMs"])


def last_progress(query: StreamingQuery) -> dict[str, Any] | None:
    """The JSON of a query's last `StreamingQueryProgress`."""
    progress = query.lastProgress
    found: dict[str, Any] | None = None if progress is None else json.loads(progress.json)
    return found
