"""Holds the watermarks of a `Broker` while it reads an iterator in parts, so that the order of the parts is free."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Sequence

from sardonyx.joins.disorder import Disorder, sample_rows
from sardonyx.joins.engine import JoinEngine
from sardonyx.joins.progress import InputProgress
from sardonyx.model import Document
from sardonyx.settings import BrokerSettings

__all__ = ["IteratorHold", "IteratorHolds"]

_SORTED_BYTES = 1024 * 1024
"""By so much a hold lets the state grow while the iterator seems to be sorted."""
_UNPAIRED_BYTES = 16 * 1024 * 1024
"""The same until a document meets a partner, since the iterator may yield all requests before their replies."""


class IteratorHolds:
    """The holds of all iterators that one engine reads at the moment. Thread-safe."""

    def __init__(self, engine: JoinEngine) -> None:
        self.engine = engine
        self._lock = threading.Lock()
        self._progress: dict[IteratorHold, InputProgress] = {}

    def set(self, hold: IteratorHold, progress: InputProgress | None) -> None:
        """Begin or move a hold; None ends it."""
        with self._lock:
            if progress is not None:
                self._progress[hold] = progress
            elif self._progress.pop(hold, None) is None:
                return
            self.engine.report_progress(self._progress.values())

    def report(self) -> None:
        """Replace the holds of a restored state, which may have been saved while an iterator was read."""
        with self._lock:
            self.engine.report_progress(self._progress.values())


class IteratorHold:
    """The hold of one iterator. For one thread.

    A hold keeps documents in the state beyond their windows. Files, and an iterator that has shown disorder, may fill
    half of `state_bytes` that way; any other iterator only a little. Then the hold *yields*: it moves forward
    past the older half of the parts, so that the watermarks follow the iterator at a distance.
    """

    def __init__(self, holds: IteratorHolds, settings: BrokerSettings) -> None:
        self._holds = holds
        self._engine = holds.engine
        self._settings = settings
        self._start_bytes: int | None = None
        self._start_pairs = 0
        self._held_us: int | None = None
        self._clocks_us: deque[int | None] = deque()
        """The largest timestamp after each part that the watermarks have not passed."""
        self._seems_sorted = True
        self.has_yielded = False

    def hold(self, part: Sequence[Document]) -> None:
        """Call this before a part is joined that others may follow."""
        stats = self._engine.stats()
        if self._start_bytes is None:
            self._start_bytes = stats["join_state_bytes"]
            self._start_pairs = stats["join_pairs"]
        else:
            self._clocks_us.append(self._engine.clock_us)
        self._seems_sorted = self._seems_sorted and self._is_in_order([part[row] for row in sample_rows(len(part))])
        room = (self._settings.joins.state_bytes - self._start_bytes) // 2
        growth = stats["join_state_bytes"] - self._start_bytes
        sorted_bytes = _SORTED_BYTES if stats["join_pairs"] > self._start_pairs else _UNPAIRED_BYTES
        if growth > (min(room, sorted_bytes) if self._seems_sorted else room):
            self.has_yielded = True
            for _ in range((len(self._clocks_us) + 1) // 2):
                self._held_us = self._clocks_us.popleft()
            if not self._clocks_us and growth > room:  # the windows alone need the room
                self.release()
                return
        self._holds.set(self, InputProgress(None, self._held_us))

    @property
    def has_begun(self) -> bool:
        """Whether a part has been joined under the hold."""
        return self._start_bytes is not None

    def release(self) -> None:
        """End the hold. The watermarks move with the next document."""
        self._holds.set(self, None)

    def _is_in_order(self, samples: Sequence[Document]) -> bool:
        """Whether no sample is a file, or would be late without the hold."""
        is_file = any(each.modified for each in samples)
        return not is_file and not Disorder(self._engine, self._settings.limits).beyond_lateness(samples)
