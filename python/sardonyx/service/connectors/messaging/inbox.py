"""`Inbox`: the messages that have arrived on a link, and whether more are waiting on the broker."""

from __future__ import annotations

import asyncio
import time
from collections import deque
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple

from sardonyx.inputs.messages import Message
from sardonyx.service.connectors.messaging.link import PREFETCH, Link, Reply

__all__ = ["Inbox", "Received"]

_BUFFER_BYTES = 8 * 2**20
"""Reading pauses when so much is waiting. The batch that is being stored may be as large again."""
_BATCH_MESSAGES = PREFETCH // 2
_IDLE_SECONDS = 0.5
"""Also the time between the probes of a source that has caught up, by which these delay deadlines."""
_PROBE_SECONDS = 1.5
_QUIET_PROBES = 2
"""A single probe may overtake messages that the broker is just fetching."""


class Received(NamedTuple):
    """A message, with its `Delivery.tag`."""

    message: Message
    tag: Any


class Inbox:
    """A bounded buffer. For one event loop.

    No protocol says how many messages are left, but a broker with a backlog fills its window of unacknowledged ones.
    So the inbox probes with round trips: when the reply comes, all that the broker had sent is here and can be counted.
    A dead connection gives no reply, and so never seems to have caught up.
    """

    def __init__(self, link: Link) -> None:
        self.is_caught_up = False
        """Whether the last `take` left nothing waiting, here or on the broker."""
        self.has_backlog = False
        """Whether the last `take` found as much as a broker with a backlog sends."""
        self.was_full = False
        """Whether the last `take` found as much as a batch can have."""
        self._link = link
        self._backlog_messages = link.backlog_messages
        """As `Link.backlog_messages`. It grows where the broker shows that its window is larger than was assumed."""
        self._window_bytes = 0
        """The most bytes in flight after which the broker has sent another message."""
        self._waiting: deque[Received] = deque()
        self._bytes = self._arrived = self._arrived_bytes = self._quiet_probes = 0
        self._is_drained = False
        self._probe_at = 0.0
        self._changed = asyncio.Event()

    def put(self, message: Message, tag: Any) -> None:
        """Add a message, and pause the link if the inbox is full."""
        self._waiting.append(Received(message, tag))
        self._arrived += 1
        self._arrived_bytes += (size := len(message.payload or b""))
        self._resize(size)
        self.wake()

    def wake(self) -> None:
        """Let `take` return, even without messages."""
        self._changed.set()

    async def take(self) -> list[Received]:
        """The oldest messages, or none after a moment. The earlier ones must be acknowledged. Raises `LinkError`."""
        link = self._link
        # Before waiting: a probe that follows the first message of a burst would always count that burst.
        if link.error is None and time.monotonic() >= self._probe_at:
            self._probe_at = float("inf")
            acknowledged = self._arrived - len(self._waiting), self._arrived_bytes - self._bytes
            link.round_trip().add_done_callback(partial(self._on_probe, *acknowledged))
        if not self._waiting and link.error is None:
            with suppress(TimeoutError):
                async with asyncio.timeout(_IDLE_SECONDS):
                    await self._changed.wait()
        self._changed.clear()
        if link.error is not None:
            raise link.error
        taken = [self._waiting.popleft() for _ in range(min(len(self._waiting), _BATCH_MESSAGES))]
        size = sum(len(each.message.payload or b"") for each in taken)
        in_flight = [len(each.message.payload or b"") for each in taken if each.tag is not None]
        self._backlog_messages = max(self._backlog_messages, link.least_backlog(len(in_flight)))
        self._window_bytes = max(self._window_bytes, sum(in_flight[:-1]))
        # A backlog may have formed since the probe's reply, while the last batch was being stored.
        self.has_backlog = self._may_fill_window(len(taken), size) or self._bytes >= _BUFFER_BYTES
        self.is_caught_up = self._is_drained and not self.has_backlog
        self._is_drained, self.was_full = False, len(taken) == _BATCH_MESSAGES or self._bytes >= _BUFFER_BYTES
        self._resize(-size)
        return taken

    def irreplaceable(self) -> list[Message]:
        """The waiting messages that the broker will not deliver again."""
        return [each.message for each in self._waiting if each.tag is None]

    def _may_fill_window(self, count: int, size: int) -> bool:
        return count >= self._backlog_messages or self._link.may_fill_bytes(count, size, self._window_bytes)

    def _on_probe(self, acknowledged: int, acknowledged_bytes: int, reply: Reply) -> None:
        count, size = self._arrived - acknowledged, self._arrived_bytes - acknowledged_bytes
        is_quiet = reply.result() is None and not self._may_fill_window(count, size)
        self._quiet_probes = self._quiet_probes + 1 if is_quiet else 0
        self._is_drained = self._quiet_probes >= _QUIET_PROBES
        self._probe_at = time.monotonic() + (_IDLE_SECONDS if self._is_drained else _PROBE_SECONDS)
        self.wake()

    def _resize(self, change: int) -> None:
        self._bytes += change
        self._link.pause(self._bytes >= _BUFFER_BYTES or len(self._waiting) > 2 * PREFETCH)
