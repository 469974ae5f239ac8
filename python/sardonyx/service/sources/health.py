"""`Health`: retries work that depends on Kafka, and shows how it goes as the state of a source."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import NoReturn

from sardonyx.service.connectors.kafka.cluster import Cluster
from sardonyx.service.service import Service
from sardonyx.service.sources.memory import Memory

__all__ = ["Health"]

_LONGEST_PAUSE_SECONDS = 10.0
_REPORT_SECONDS = 10.0
_logger = logging.getLogger("sardonyx")


class Health:
    """The state of one source in the store, for console and metrics. For one event loop."""

    def __init__(self, service: Service, cluster: Cluster, name: str, stream: str) -> None:
        self._service, self._cluster, self._name, self._stream = service, cluster, name, stream
        self._memory: Memory | None = None
        self._failures = 0
        self._report_at = 0.0
        service.disconnected.add(self)

    async def retrying(self, work: Callable[[], Awaitable[object]]) -> NoReturn:
        """Run `work` until cancelled, and start it again after each error."""
        while True:
            try:
                await work()
            except Exception as error:  # noqa: BLE001  it is shown, and must not end the source
                self._service.disconnected.add(self)
                self._failures += 1
                reason, pause = self._cluster.explain(error), min(self._failures, _LONGEST_PAUSE_SECONDS)
                if self._failures.bit_count() == 1:
                    _logger.error("%s: %s; retrying (attempt %d)", self._name, reason, self._failures)
                await self._report(reason, pause)
                await asyncio.sleep(pause)

    async def succeeded(self) -> None:
        """Note that a step has worked."""
        if self._failures:
            _logger.warning("%s works again", self._name)
        self._failures = 0
        if self in self._service.disconnected or time.monotonic() >= self._report_at:
            self._service.disconnected.discard(self)
            await self._report(None, 60)

    async def _report(self, error: str | None, next_seconds: float) -> None:
        self._report_at = time.monotonic() + _REPORT_SECONDS
        try:
            self._memory = self._memory or await asyncio.to_thread(Memory, self._service, self._name, self._stream)
            await asyncio.to_thread(self._memory.keep, {}, error, timedelta(seconds=next_seconds))
        except Exception as failure:  # noqa: BLE001  the store may be what failed
            _logger.warning("the state of %s cannot be saved: %s", self._name, failure)
