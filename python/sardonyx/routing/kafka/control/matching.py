"""`MatchingProgress`: how far the documents that a site has routed have also passed its second stage."""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import NamedTuple

from sardonyx.routing.kafka.queues import Queues
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.progress_reports import Completed

__all__ = ["MatchingProgress"]

LISTING_S = 30.0
"""How often to look for new queues and partitions."""


class _Probe(NamedTuple):
    """All that the previous stage has written for the documents up to `completed` is before the ends of some queues."""

    completed: Completed
    ends: Mapping[str, Mapping[int, int]]


class _Stage:
    """The shards, or the collector of their verdicts."""

    def __init__(self, queues: Queues) -> None:
        self._queues = queues
        self._awaited: _Probe | None = None
        self._passed: Completed | None = None

    def passed(self, completed: Completed | None, counts: Mapping[str, int]) -> Completed | None:
        """What has passed the queues with these partition counts, given what the previous stage has `completed`."""
        self._check()
        if self._awaited is None and completed is not None:
            ends = {queue: self._queues.high_watermarks(queue, count) for queue, count in counts.items()}
            self._awaited = _Probe(completed, ends)
            self._check()
        return self._passed

    def _check(self) -> None:
        if (probe := self._awaited) is not None and all(self._queues.has_passed(*it) for it in probe.ends.items()):
            self._awaited, self._passed = None, probe.completed


class MatchingProgress:
    """It goes by committed offsets alone. Methods raise `KafkaException`. Not thread-safe; close it."""

    def __init__(self, settings: SiteSettings) -> None:
        self._queues = Queues(settings)
        self._shards, self._collector = _Stage(self._queues), _Stage(self._queues)
        self._counts: dict[str, int] = {}
        self._list_at = 0.0

    def completed(self, routed: Completed) -> Completed:
        """How far the topic `matched` is complete now, given how far the site has routed."""
        if time.monotonic() >= self._list_at:
            counts = self._queues.partition_counts()
            # Without the ACL for their groups, the site does not use its queues.
            self._counts = {} if counts and self._queues.denied(next(iter(counts))) else counts
            self._list_at = time.monotonic() + LISTING_S
        shards = {queue: count for queue, count in self._counts.items() if queue != "verdicts"}
        verdicts = {queue: count for queue, count in self._counts.items() if queue not in shards}
        passed = self._collector.passed(self._shards.passed(routed, shards), verdicts)
        return dict.fromkeys(routed) if passed is None else passed

    def close(self) -> None:
        """Leave Kafka."""
        self._queues.close()
