"""DNS lookups on a bounded number of threads, where names that hang do not delay the others."""

from __future__ import annotations

import asyncio
import socket
from contextlib import suppress
from functools import partial

from aiohttp import AsyncResolver
from aiohttp.abc import AbstractResolver, ResolveResult

from sardonyx.system.threads import in_daemon_thread

__all__ = ["Resolver"]

_THREADS = 8
_QUEUE_SECONDS = 1


class Resolver(AbstractResolver):
    """Prefers the system's resolver, which knows mDNS and VPN domains but blocks a thread for each lookup.

    A lookup that finds no free thread within a second goes to c-ares, which needs none. Neither resolver serves alone:
    c-ares lacks those names, and a few feeds whose lookups hang would occupy all threads and stop every other request.
    """

    def __init__(self) -> None:
        self._threads = asyncio.Semaphore(_THREADS)

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_UNSPEC
    ) -> list[ResolveResult]:
        """The addresses of a name. Raises `OSError`."""
        try:
            async with asyncio.timeout(_QUEUE_SECONDS):
                await self._threads.acquire()
        except TimeoutError:
            fallback = AsyncResolver()
            try:
                with suppress(OSError):
                    return await fallback.resolve(host, port, family)
            finally:
                await fallback.close()
            await self._threads.acquire()
        lookup = partial(socket.getaddrinfo, host, port, family, socket.SOCK_STREAM)
        try:
            # A cancelled request does not free the thread.
            found = await asyncio.shield(in_daemon_thread("sardonyx-dns", self._threads, lookup))
        except RuntimeError as error:
            raise OSError(str(error)) from None
        return [
            ResolveResult(
                hostname=host, host=str(place[0]), port=port, family=kind, proto=protocol, flags=socket.AI_NUMERICHOST
            )
            for kind, _, protocol, _, place in found
        ]

    async def close(self) -> None:
        """Nothing outlives a lookup."""
