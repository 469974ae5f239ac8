"""Bounds the bytes of notifications that one owner's readers hold in memory together. For the event loop."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, nullcontext
from dataclasses import dataclass
from functools import partial

from sardonyx.store.reading.pages import Page
from sardonyx.store.sizes import PART_BYTES

__all__ = ["FREE_BYTES", "Buffer", "Buffers", "Lease", "in_parts"]

FREE_BYTES = 32 * 1024
"""What each reader may hold whatever the others do, so that small notifications never wait for room."""
_DELAY_SECONDS = 0.25
"""Room that other readers only reserve for a read is back sooner."""


class Buffer:
    """The total for some readers. One notification that is larger than the total may be held alone."""

    def __init__(self, limit: int, concurrent_reads: int | None = None) -> None:
        self.limit = limit
        self.used = 0
        self.reading: AbstractAsyncContextManager[None] = (
            nullcontext() if concurrent_reads is None else asyncio.Semaphore(concurrent_reads)
        )
        self._waiting: deque[asyncio.Event] = deque()

    @property
    def is_contended(self) -> bool:
        """Whether a reader waits for room."""
        return bool(self._waiting)

    def has_room(self, size: int) -> bool:
        """Whether so many more bytes fit now, and nobody waits."""
        return not self._waiting and self.used + size <= self.limit

    async def take(self, size: int, on_delay: Callable[[], object] | None = None) -> None:
        """Take bytes when there is room, in the order of arrival. `on_delay` is called if that is not soon."""
        turn = asyncio.Event()
        timer = None if on_delay is None else asyncio.get_running_loop().call_later(_DELAY_SECONDS, on_delay)
        self._waiting.append(turn)
        try:
            while self._waiting[0] is not turn or (self.used and self.used + size > self.limit):
                turn.clear()
                await turn.wait()
            self.used += size
        finally:
            if timer is not None:
                timer.cancel()
            self._waiting.remove(turn)
            self.give_back(0)

    def give_back(self, size: int) -> None:
        """Return bytes that were taken; a negative size takes bytes without waiting."""
        self.used -= size
        if self._waiting:
            self._waiting[0].set()


@dataclass(frozen=True, slots=True)
class Buffers:
    """The buffers of a tenant or of the operator. They are separate so that unread responses stop no delivery."""

    responses: Buffer
    deliveries: Buffer

    @classmethod
    def of(cls, limit: int, concurrent_reads: int | None = None) -> Buffers:
        """Buffers of `limit` bytes each."""
        return cls(Buffer(limit, concurrent_reads), Buffer(limit, concurrent_reads))


class Lease:
    """What one reader holds of a `Buffer`. Its first `FREE_BYTES` are not counted there."""

    def __init__(self, buffer: Buffer) -> None:
        self._buffer = buffer
        self.size = 0

    def resize(self, size: int) -> None:
        """Hold this many bytes from now on, whether or not there is room."""
        if size > FREE_BYTES or self.size > FREE_BYTES:
            self._buffer.give_back(_counted(self.size) - _counted(size))
        self.size = size

    def try_resize(self, size: int) -> bool:
        """As `resize`; False, and no change, if that is more than before and there is no room."""
        is_free = size <= FREE_BYTES or size <= self.size
        if fits := is_free or self._buffer.has_room(_counted(size) - _counted(self.size)):
            self.resize(size)
        return fits

    @property
    def is_alone(self) -> bool:
        """Whether no other reader holds anything of the buffer."""
        return self._buffer.used == _counted(self.size)

    def release(self) -> None:
        """Hold nothing."""
        self.resize(0)

    async def read(
        self, read: Callable[[int], Awaitable[Page]], most_bytes: int = PART_BYTES,
        on_delay: Callable[[], object] | None = None,
    ) -> Page:  # fmt: skip
        """Replace what is held by a page, which `read` makes within a number of bytes.

        The page has up to `most_bytes`, and fewer while the buffer is full. If the next notification is larger, the
        page has that one alone, once there is room for it; `on_delay` is that of `Buffer.take`.
        """
        self.release()
        try:
            async with self._buffer.reading:
                if not self.try_resize(most_bytes):
                    self.resize(min(FREE_BYTES, most_bytes))
                page = await read(self.size)
            while page.next_bytes and not page.notifications:
                self.release()
                if counted := _counted(page.next_bytes):
                    await self._buffer.take(counted, on_delay)
                self.size = page.next_bytes
                async with self._buffer.reading:
                    page = await read(self.size)
        except BaseException:
            self.release()
            raise
        self.resize(sum(page.sizes))
        return page


def _counted(size: int) -> int:
    return max(size - FREE_BYTES, 0)


async def in_parts(
    buffer: Buffer, read: Callable[[int | None, int, int], Awaitable[Page]], limit: int, most_bytes: int = PART_BYTES
) -> AsyncGenerator[Page]:
    """Up to `limit` notifications as pages, each of which is held until the next is asked for. Close it after use.

    `read` gets the last number of the previous page or None, how many notifications are wanted, and their bytes.
    There is at least one page, and only the last has no `next_bytes`.
    """
    lease, last = Lease(buffer), None
    try:
        while True:
            page = await lease.read(partial(read, last, limit), most_bytes)
            is_last, limit = not page.next_bytes, limit - len(page.notifications)
            last = page.notifications[-1].number if page.notifications else last
            yield page
            if is_last:
                return
            page.notifications.clear()  # the caller still has the page while the next one waits for room
    finally:
        lease.release()
