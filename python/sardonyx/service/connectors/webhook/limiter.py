"""`Limiter`: bounds the webhook requests in flight."""

from __future__ import annotations

import re
from asyncio import Semaphore
from contextlib import AbstractAsyncContextManager
from weakref import WeakValueDictionary

__all__ = ["Limiter", "host_of"]

_HOST = re.compile(r"//(?:[^/?#]*@)?([^/?#]*)")


def host_of(url: str) -> str:
    """The host of a URL with its port. With many URLs, `urlsplit` takes ten times as long.

    >>> host_of("https://ana:p@ss@Example.org:8443/hook?to=a@b")
    'example.org:8443'
    """
    found = _HOST.search(url)
    return found[1].lower() if found else ""


class Limiter:
    """A concurrency limit with bulkheads: neither slow endpoints nor a host that stops responding can use it up."""

    def __init__(self, concurrency: int) -> None:
        self._all, self._slow = Semaphore(concurrency), Semaphore(concurrency // 2)
        self._per_host = concurrency // 4
        self._hosts: WeakValueDictionary[tuple[str, bool], Semaphore] = WeakValueDictionary()

    def slot(self, url: str, *, is_slow: bool) -> AbstractAsyncContextManager[None]:
        """Wait, first come first served, until a request to a URL may be sent."""
        key = host_of(url), is_slow
        if (host := self._hosts.get(key)) is None:
            host = self._hosts[key] = Semaphore(self._per_host)
        # Narrowest first: a request that waits for its host holds nothing that other hosts need.
        return _Slot((host, self._slow, self._all) if is_slow else (host, self._all))


class _Slot:
    """Holds some semaphores. It costs less than a generator with nested blocks."""

    def __init__(self, semaphores: tuple[Semaphore, ...]) -> None:
        self._semaphores = semaphores

    async def __aenter__(self) -> None:
        for held, semaphore in enumerate(self._semaphores):
            try:
                await semaphore.acquire()
            except BaseException:
                self._release(held)
                raise

    async def __aexit__(self, *_: object) -> None:
        self._release(len(self._semaphores))

    def _release(self, count: int) -> None:
        for semaphore in reversed(self._semaphores[:count]):
            semaphore.release()
