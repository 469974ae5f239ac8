"""`Limiter`: bounds the webhook requests in flight."""

from __future__ import annotations

from asyncio import Semaphore
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, nullcontext
from urllib.parse import urlsplit
from weakref import WeakValueDictionary

__all__ = ["Limiter"]


class Limiter:
    """A concurrency limit with bulkheads: neither slow endpoints nor a host that stops responding can use it up."""

    def __init__(self, concurrency: int) -> None:
        self._all, self._slow = Semaphore(concurrency), Semaphore(concurrency // 2)
        self._per_host = concurrency // 4
        self._hosts: WeakValueDictionary[tuple[str, bool], Semaphore] = WeakValueDictionary()

    @asynccontextmanager
    async def slot(self, url: str, *, is_slow: bool) -> AsyncIterator[None]:
        """Wait, first come first served, until a request to a URL may be sent."""
        address = urlsplit(url).netloc.rpartition("@")[2].lower()
        host = self._hosts.setdefault((address, is_slow), Semaphore(self._per_host))
        # Narrowest first: a request that waits for its host holds nothing that other hosts need.
        async with host, self._slow if is_slow else nullcontext(), self._all:
            yield
