"""`Health`: counts the failures of a source, and logs its errors and duplicates without repeating them."""

from __future__ import annotations

import logging
import time
from datetime import datetime, timedelta

from sardonyx.service.clock import Clock

__all__ = ["Health"]

_logger = logging.getLogger("sardonyx")
_ERRORS_INTERVAL = timedelta(hours=1)
_DUPLICATES_SECONDS = 60.0


class Health:
    """How one source has fared since the service started. For one event loop.

    A pushed source logs its 1st, 2nd, 4th failure in a row, and so on. Polled sources are many and often fail for days,
    so each logs at most hourly that it fails, and that some of its entries do.
    """

    def __init__(self, name: str, stream: str, clock: Clock, *, is_pushed: bool) -> None:
        self.name = name if is_pushed else f"{name} (stream {stream})"
        self.failures = 0
        """Failures in a row."""
        self.is_disconnected = is_pushed
        """Whether it is a pushed source that fails or is still connecting."""
        self._clock, self._is_pushed = clock, is_pushed
        self._logged_at: dict[bool, datetime] = {}
        self._is_reported = False
        self._duplicates, self._duplicates_due_at = 0, time.monotonic()

    def note(self, error: str | None, *, is_partial: bool = False) -> None:
        """Take the outcome of a poll or a pushed batch. The end of a logged error is logged too."""
        has_failed = error is not None and not is_partial
        self.failures = self.failures + 1 if has_failed else 0
        self.is_disconnected = self._is_pushed and has_failed
        if error is None:
            if self._is_reported:
                _logger.warning("%s %s again", self.name, "works" if self._is_pushed else "is read without errors")
            self._is_reported = False
        elif self.is_disconnected:
            self._is_reported = True
            if self.failures.bit_count() == 1:
                _logger.error("%s: %s; retrying (attempt %d)", self.name, error, self.failures)
        else:
            now, last = self._clock.now(), self._logged_at.get(is_partial)
            if last is None or abs(now - last) >= _ERRORS_INTERVAL:
                self._logged_at[is_partial], self._is_reported = now, True
                what = "has entries that are not published" if is_partial else "is failing"
                line = " ".join(error.split())
                _logger.warning("%s %s: %s; retrying, and logged at most hourly", self.name, what, line)

    def note_duplicates(self, count: int, advice: str) -> None:
        """Log how many documents were dropped as duplicates, at most once a minute."""
        self._duplicates += count
        if self._duplicates and time.monotonic() >= self._duplicates_due_at:
            _logger.warning(
                "%s: duplicates dropped: %d. They have the id and content of stored documents; if they are new events, "
                "%s", self.name, self._duplicates, advice,
            )  # fmt: skip
            self._duplicates, self._duplicates_due_at = 0, time.monotonic() + _DUPLICATES_SECONDS
