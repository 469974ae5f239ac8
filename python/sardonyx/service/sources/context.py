"""`Context`: what a source gets from the service. Built-in connectors use more of it than `SourceContext` promises."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Mapping
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from typing import Any, ParamSpec, TypeVar

from sardonyx.service.clock import Clock
from sardonyx.service.intake.intake import Intake
from sardonyx.service.joins import Input
from sardonyx.service.notices.conditions import Reporter
from sardonyx.service.settings import ServiceSettings
from sardonyx.service.sources.masking import Masker
from sardonyx.service.sources.memory import Memory
from sardonyx.service.tenants.throttle import Throttle
from sardonyx.store.store import Store

__all__ = ["Context", "Shared", "Tenancy"]

_P = ParamSpec("_P")
_T = TypeVar("_T")
_POLLS_OF_A_TENANT = 4


@dataclass(slots=True)
class Shared:
    """What all sources of a service share. For one event loop."""

    settings: ServiceSettings
    store: Store
    clock: Clock
    intake: Intake
    service_id: str = field(init=False)
    """Tells the service from others on one message broker. A standby has the same id."""
    _pools: dict[object, Any] = field(default_factory=dict)

    def __post_init__(self) -> None:
        """Read the id once, since sources ask for it on the event loop."""
        self.service_id = self.store.identity[:12]

    def pool(self, make: Callable[[ServiceSettings], _T]) -> _T:
        """The one object of a class that the sources of a connector share. It needs a method `aclose`."""
        if make not in self._pools:
            self._pools[make] = make(self.settings)
        pool: _T = self._pools[make]
        return pool

    async def aclose(self) -> None:
        """Close the pools."""
        while self._pools:
            await self._pools.popitem()[1].aclose()


@dataclass(frozen=True, slots=True)
class Tenancy:
    """What the feeds of one tenant share."""

    prefix: str
    throttle: Throttle
    polls: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(_POLLS_OF_A_TENANT))
    """Held during a poll, which keeps a response in memory."""

    def admit(self) -> None:
        """Count a poll as a request. Raises `ThrottledError` while a rate is used up."""
        self.throttle.admit()
        self.throttle.require_cpu()

    def charged(self, blocking: Callable[_P, _T], *args: _P.args, **kwargs: _P.kwargs) -> _T:
        """Call a function, and charge its CPU time. A poll that has begun is never refused."""
        started = time.thread_time()
        try:
            return blocking(*args, **kwargs)
        finally:
            self.throttle.charge(time.thread_time() - started)


@dataclass(frozen=True, slots=True)
class Context:
    """The `SourceContext` of one source."""

    shared: Shared
    memory: Memory
    workers: AbstractAsyncContextManager[None]
    """Held while the source parses or stores."""
    tenancy: Tenancy | None = None
    """None for a source of the operator."""
    masker: Masker = field(default_factory=Masker)
    input: Input = field(default_factory=lambda: Input(""))
    """What the joins know of the source while it has no partitions."""
    backlog_since: Callable[[], datetime | None] = field(default=lambda: None)
    """Returns since when the source's documents may have waited; None unless it has a backlog."""

    async def work(self, blocking: Callable[_P, _T], *args: _P.args, **kwargs: _P.kwargs) -> _T:
        """Call a blocking function as one of the workers."""
        async with self.workers:
            if self.tenancy is None:
                return await asyncio.to_thread(blocking, *args, **kwargs)
            return await asyncio.to_thread(self.tenancy.charged, partial(blocking, *args, **kwargs))

    @property
    def stream(self) -> str:
        """The stream that the source belongs to."""
        return self.memory.stream

    @property
    def reporter(self) -> Reporter:
        """Takes what the source's owner is to be told. That is stored before the source's next batch."""
        return self.shared.intake.conditions.about(self.memory.source_id, self.stream)

    @property
    def service_id(self) -> str:
        """Tells the service from others. A standby has the same id."""
        return self.shared.service_id

    @property
    def marks(self) -> Mapping[str, str]:
        """The marks of committed batches."""
        return self.memory.items
