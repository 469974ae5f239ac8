"""`ErrorLog`: writes the errors of a source to the log, without repeating them at each poll."""

from __future__ import annotations

import logging
from datetime import datetime, timedelta

from sardonyx.service.clock import Clock

__all__ = ["ErrorLog"]

_logger = logging.getLogger("sardonyx")
_INTERVAL = timedelta(hours=1)


class ErrorLog:
    """At most one warning an hour that a source fails, and one that some of its entries do. Not thread-safe."""

    def __init__(self, source_id: str, stream: str, clock: Clock) -> None:
        self._name = f"{source_id} (stream {stream})"
        self._clock = clock
        self._logged_at: dict[bool, datetime] = {}
        self._is_reported = False

    def note(self, error: str | None, *, is_partial: bool = False) -> None:
        """Take the outcome of a poll. The end of a logged error is logged too."""
        if error is None:
            if self._is_reported:
                _logger.warning("%s is read without errors again", self._name)
            self._is_reported = False
            return
        now, last = self._clock.now(), self._logged_at.get(is_partial)
        if last is None or abs(now - last) >= _INTERVAL:
            self._logged_at[is_partial], self._is_reported = now, True
            what = "has entries that are not published" if is_partial else "is failing"
            _logger.warning("%s %s: %s; retrying, and logged at most hourly", self._name, what, " ".join(error.split()))
