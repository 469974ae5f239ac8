"""Rate limits of a channel: the interval between messages, and the waits that its service asks for."""

from __future__ import annotations

import asyncio
import time
from datetime import datetime, timedelta

__all__ = ["Holds", "Throttle"]

_LIMITED_RECIPIENTS = 3
"""If so many recipients in a row are told to wait, the limit is taken to be the channel's."""


class Throttle:
    """Keeps an interval between the messages to each recipient, as one Apprise plugin would. For one event loop."""

    def __init__(self) -> None:
        self._free_at: dict[str | None, float] = {}

    async def wait(self, recipient: str | None) -> None:
        """Wait for the end of a recipient's interval."""
        while (seconds := self._free_at.get(recipient, 0) - time.monotonic()) > 0:
            await asyncio.sleep(seconds)

    def delay(self, recipient: str | None, seconds: float) -> None:
        """Let a recipient's next message wait for some time from now."""
        now = time.monotonic()
        self._free_at[recipient] = max(now + seconds, self._free_at.pop(recipient, 0))
        while self._free_at and self._free_at[oldest := next(iter(self._free_at))] <= now:
            del self._free_at[oldest]


class Holds:
    """The `Retry-After` times of a channel, which bind every endpoint with the same recipient. For one event loop."""

    def __init__(self) -> None:
        self._until: dict[str | None, datetime] = {}
        self._in_a_row: dict[str | None, datetime] = {}
        self._all_until: datetime | None = None

    def remaining(self, recipient: str | None, now: datetime) -> timedelta:
        """How long nothing may be sent to a recipient."""
        return max(now, self._until.get(recipient, now), self._all_until or now) - now

    def note(self, recipient: str | None, now: datetime, wait: timedelta | None) -> None:
        """Take note of a response, with the wait that it asks for."""
        if not wait:
            if self._until.get(recipient, now) <= now:
                self._until.pop(recipient, None)
            self._in_a_row.clear()
            return
        self._in_a_row = {name: until for name, until in self._in_a_row.items() if until > now}
        self._until[recipient] = self._in_a_row[recipient] = now + wait
        if len(self._in_a_row) >= _LIMITED_RECIPIENTS:
            self._all_until = min(self._in_a_row.values())
