"""`Bucket`: a token bucket."""

from __future__ import annotations

import threading
from collections.abc import Callable
from datetime import datetime

__all__ = ["Bucket"]


class Bucket:
    """It is full at first, and refills at a constant rate. Thread-safe."""

    def __init__(self, now: Callable[[], datetime], per_second: float, capacity: float) -> None:
        self._now, self._rate, self._capacity = now, per_second, capacity
        self._tokens, self._at = capacity, now()
        self._changing = threading.Lock()

    def take(self, tokens: float, *, may_owe: bool = False) -> float:
        """Take tokens and return 0, or else the seconds until there are enough."""
        with self._changing:
            now = self._now()
            refill = max((now - self._at).total_seconds(), 0) * self._rate
            self._tokens, self._at = min(self._tokens + refill, self._capacity), now
            if self._tokens < tokens and not may_owe:
                return (tokens - self._tokens) / self._rate
            self._tokens -= tokens
            return 0

    @property
    def used(self) -> float:
        """The tokens that were taken, and have not come back yet."""
        self.take(0, may_owe=True)
        return self._capacity - self._tokens
