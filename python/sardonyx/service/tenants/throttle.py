"""`Throttle`: the token buckets of the quotas on requests and CPU time."""

from __future__ import annotations

import asyncio
import math
import threading
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager

from sardonyx.errors import QuotaError
from sardonyx.publishing.quotas import Quotas
from sardonyx.publishing.tenants.bucket import Bucket
from sardonyx.service.clock import Clock
from sardonyx.service.tenants.buffers import Buffers
from sardonyx.system.memory import release_memory

__all__ = ["Throttle", "ThrottledError"]

_BURST_SECONDS = 10
_CONCURRENT_REQUESTS = 4
"""A tenant's further requests wait, so that it cannot occupy the thread pool."""
_WAITING_REQUESTS = 500
_LONG_SECONDS = 0.1
"""After work that took more CPU time, freed memory is returned to the system."""
_CONCURRENT_READS = 2
"""Of the log, for a tenant's responses, and again for its endpoints."""
_thread = threading.local()


class ThrottledError(QuotaError):
    """A rate is used up; `retry_after` is the wait in seconds."""

    retry_after = 1


class Throttle:
    """The rates of one tenant. Thread-safe, except that turns, buffers and streams belong to the event loop."""

    def __init__(self, quotas: Quotas, clock: Clock) -> None:
        self._clock = clock
        self._turns = asyncio.Semaphore(_CONCURRENT_REQUESTS)
        self.open_streams = self.waiting_requests = 0
        self.buffers = Buffers.of(quotas.buffered_bytes, _CONCURRENT_READS)
        self._working = threading.Lock()
        self.configure(quotas)

    def configure(self, quotas: Quotas) -> None:
        """Apply quotas, with full buckets."""
        self._quotas, rate, cpu = quotas, quotas.requests_per_second, quotas.cpu_seconds_per_minute
        self._requests = Bucket(self._clock.now, rate, max(rate * _BURST_SECONDS, 1))
        self._cpu = Bucket(self._clock.now, cpu / 60, cpu)
        self.buffers.responses.limit = self.buffers.deliveries.limit = quotas.buffered_bytes

    @asynccontextmanager
    async def turn(self) -> AsyncIterator[None]:
        """Wait until fewer than four requests of the tenant run. Raises `ThrottledError` if too many wait."""
        if self.waiting_requests >= _WAITING_REQUESTS:
            raise ThrottledError(f"{self.waiting_requests} of your requests wait for their turn; read the responses")
        self.waiting_requests += 1
        try:
            await self._turns.acquire()
        finally:
            self.waiting_requests -= 1
        try:
            yield
        finally:
            self._turns.release()

    def admit(self) -> None:
        """Count a request. Raises `ThrottledError`."""
        self._refuse(self._requests.take(1), "requests_per_second", "too many requests")

    def charge(self, cpu_seconds: float) -> None:
        """Count CPU time that was spent for the tenant."""
        self._cpu.take(cpu_seconds, may_owe=True)

    def require_cpu(self) -> None:
        """Raise `ThrottledError` while earlier work is unpaid."""
        self._refuse(self._cpu.take(0), "cpu_seconds_per_minute", "your queries took too much CPU time")

    @contextmanager
    def metered(self) -> Iterator[None]:
        """Charge this thread's CPU time in the block. Raises `ThrottledError` while earlier work is unpaid.

        A tenant's blocks run one at a time, so that their memory does not add up.
        """
        if getattr(_thread, "is_metered", False):
            yield
            return
        with self._working:
            self.require_cpu()
            started, _thread.is_metered = time.thread_time(), True
            try:
                yield
            finally:
                _thread.is_metered = False
                if time.thread_time() - started > _LONG_SECONDS:
                    release_memory()
                self.charge(time.thread_time() - started)

    def _refuse(self, seconds: float, name: str, what: str) -> None:
        if seconds:
            wait = math.ceil(seconds)
            error = ThrottledError(f"{what}: quotas.{name} allows {getattr(self._quotas, name):g}; retry in {wait} s")
            error.retry_after = wait
            raise error
