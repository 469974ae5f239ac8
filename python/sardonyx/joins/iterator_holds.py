"""Holds the watermarks of a `Broker` while it reads an iterator in parts, so that the order of the parts is free."""

from __future__ import annotations

import threading
from collections import deque

from sardonyx.joins.engine import JoinEngine
from sardonyx.joins.progress import InputProgress
from sardonyx.setting_values import BrokerValues

__all__ = ["IteratorHold", "IteratorHolds"]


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

    A hold keeps documents in the state beyond their windows, in up to half of the room that `state_bytes` leaves. Then
    the hold *yields*: it moves past the older half of the parts, so that the watermarks follow at a distance.
    """

    def __init__(self, holds: IteratorHolds, settings: BrokerValues) -> None:
        self._holds = holds
        self._engine = holds.engine
        self._settings = settings
        self._start_bytes: int | None = None
        self._held_us: int | None = None
        self._clocks_us: deque[int | None] = deque()
        """The largest timestamp after each part that the watermarks have not passed."""
        self.has_yielded = False

    def hold(self) -> None:
        """Call this before a part is joined that others may follow."""
        state_bytes = self._engine.stats()["join_state_bytes"]
        if self._start_bytes is None:
            self._start_bytes = state_bytes
        else:
            self._clocks_us.append(self._engine.clock_us)
        if state_bytes - self._start_bytes > (self._settings.joins.state_bytes - self._start_bytes) // 2:
            self.has_yielded = True
            for _ in range((len(self._clocks_us) + 1) // 2):
                self._held_us = self._clocks_us.popleft()
            if not self._clocks_us:  # the windows alone need the room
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
