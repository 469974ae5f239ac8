"""`StreamOffset`: how far a source has read a RabbitMQ stream, which keeps no position for its consumers."""

from __future__ import annotations

import json
import secrets
from collections import deque
from datetime import UTC, datetime
from typing import Any, Literal

from sardonyx.inputs.trimmed import fingerprint

__all__ = ["StreamOffset"]

_SKEW_SECONDS = 60
"""So far the broker's clock may be behind."""


class StreamOffset:
    """Reading resumes at the last stored message, which shows that the stream is still the same. For one event loop."""

    def __init__(self, saved: str = "", read_at: datetime | None = None) -> None:
        """`saved` is a result of `to_save`. `read_at` is when a release that saved no offset had last read."""
        new = (secrets.token_hex(4), None if read_at is None else int(read_at.timestamp()), None, None)
        fields: Any = json.loads(saved) if saved else new
        self._token: str = fields[0]
        self._since: int | None = fields[1]
        self._last: Any = fields[2]
        """The offset and the fingerprint of the last stored message."""
        self.moved_at: int | None = fields[3]
        """When the earlier host was last read, until a fingerprint shows that the new host has the same stream."""
        self._caught_up_at = self._since
        self._unstored: deque[list[int | str]] = deque()
        self.is_unverified = False
        """Whether the last stored message is still to come again on this connection."""

    def connect(self) -> int | datetime | None:
        """Where a connection begins: at an offset, at a time, or for a new source where its settings say."""
        self._unstored.clear()
        self.is_unverified = self._last is not None
        if self._last is not None:
            return int(self._last[0])
        return None if self._since is None else datetime.fromtimestamp(self._since, UTC)

    def begin(self, now: datetime) -> None:
        """Note a subscription. Until a message has been stored, the next connection begins at the first one's time."""
        if self._since is None:
            self._since = self._caught_up_at = int(now.timestamp()) - _SKEW_SECONDS

    def move(self, read_at: datetime) -> None:
        """Note a change of host. The history of another stream is not to be published."""
        if self._last is not None:
            self.moved_at = int(read_at.timestamp())
        elif self._since is not None:
            self._since = max(self._since, int(read_at.timestamp()) - _SKEW_SECONDS)

    def catch_up(self, now: datetime) -> None:
        """Note that no message waits."""
        self._caught_up_at = int(now.timestamp()) - _SKEW_SECONDS

    def verify(self, offset: int, payload: bytes | str) -> Literal["stored", "next", "truncated", "replaced"]:
        """What a message says of the stream. Only the first of a connection can be anything but the `next`."""
        is_first, self.is_unverified = self.is_unverified, False
        if not is_first:
            return "next"
        if self._last == [offset, fingerprint(payload)]:
            self.moved_at = None
            return "stored"
        if self.moved_at is not None or offset <= self._last[0]:
            return "replaced"
        return "next" if offset == self._last[0] + 1 else "truncated"

    def forget(self) -> None:
        """The offset belongs to another stream, so the next connection begins when the source last caught up."""
        if self.moved_at is not None:
            self._since = self._caught_up_at = self.moved_at
            self._token = secrets.token_hex(4)
        self._last = self.moved_at = None

    def name(self, offset: int, payload: bytes | str) -> str:
        """Take a new message; returns a name that is the same each time it is read."""
        self._unstored.append([offset, content := fingerprint(payload)])
        return f"{content}-{self._token}-{offset}"

    def commit(self, count: int) -> None:
        """The store has so many more messages."""
        for _ in range(min(count, len(self._unstored))):
            self._last, self._since = self._unstored.popleft(), self._caught_up_at

    def to_save(self) -> str:
        """The position after the stored messages."""
        return json.dumps([self._token, self._since, self._last, self.moved_at])
