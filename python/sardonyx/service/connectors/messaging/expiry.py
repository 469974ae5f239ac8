"""`Expiry`: tells when a source was away for longer than its messages live. No broker reports what has expired."""

from __future__ import annotations

from datetime import datetime
from typing import Any

__all__ = ["Expiry"]

_LIFETIME, _READ_AT = "lifetime", "read_at"


class Expiry:
    """The lifetimes of one source's messages. For one event loop."""

    def __init__(self, notes: dict[str, Any], read_at: datetime | None) -> None:
        """`notes` are `Link.notes`, and `read_at` is a time at which the source was connected before a restart."""
        self._notes, self._is_current, self._has_connected = notes, False, False
        self._read_at: float = max(notes.get(_READ_AT, 0), read_at.timestamp() if read_at else 0)

    def connect(self, now: datetime, queue_lifetime: float | None) -> str | None:
        """A connection has begun; returns the report if messages may have expired since the last one."""
        known = [each for each in (self._notes.get(_LIFETIME), queue_lifetime) if each is not None]
        away = now.timestamp() - self._read_at if self._read_at else 0
        self._read_at, self._is_current, self._has_connected = now.timestamp(), False, True
        if not known or away <= min(known):
            return None
        self._notes.pop(_LIFETIME, None)  # the publisher may have changed it
        return (
            f"the source was away for up to {away:,.0f} s, and messages expire after {min(known):,.0f} s, so some may "
            "be lost; raise their time to live, or set assume_durable to accept that"
        )

    def note_reading(self, now: datetime, *, is_caught_up: bool) -> None:
        """The connection works."""
        self._read_at = now.timestamp()
        self._is_current |= is_caught_up

    def note_lifetime(self, seconds: float | None) -> None:
        """Take the lifetime of a message, unless it is of the backlog: brokers may give only what is left of it."""
        if seconds is not None and self._is_current:
            self._notes[_LIFETIME] = min(seconds, self._notes.get(_LIFETIME, seconds))

    def close(self) -> None:
        """Note the time exactly. The store's own may be a minute earlier."""
        if self._has_connected:
            self._notes[_READ_AT] = self._read_at
