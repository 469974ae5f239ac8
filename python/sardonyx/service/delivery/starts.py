"""`StartQueue`: lets workers start no faster than their requests can be sent."""

from __future__ import annotations

import asyncio
from collections import Counter, OrderedDict, deque
from collections.abc import Callable

from sardonyx.system.memory import collect_rarely

__all__ = ["StartQueue"]

_LONGEST_SECONDS = 15.0
"""A worker that waits for something else, such as a change of its endpoint, keeps its slot no longer than this."""
_BURST = 500
"""While a queue of so many endpoints is worked off, the garbage collector would take a quarter of the time."""


class StartQueue:
    """Endpoints that have something to deliver, by host. For one event loop.

    An endpoint costs a few bytes here, and kilobytes as a task that waits with its message for the webhooks' limiter.
    The bounds are those of the limiter, so none waits here that could send at once. Hosts take turns.
    """

    def __init__(self, concurrency: int, start: Callable[[str], bool]) -> None:
        """An endpoint for which `start` returns True has a slot until `release`."""
        self._most, self._per_host, self._start = concurrency, concurrency // 4, start
        self._waiting: dict[str, deque[str] | list[str]] = {}
        self._ready: OrderedDict[str, None] = OrderedDict()
        """The hosts that have waiting endpoints and room for one."""
        self._slots: dict[str, tuple[str, asyncio.TimerHandle]] = {}
        self._used = Counter[str]()
        self._added = 0
        """Endpoints that were added since none waited."""

    def add(self, endpoint_id: str, host: str) -> None:
        """Start an endpoint now, or when there is room."""
        waiting = self._waiting.setdefault(host, [])
        if len(waiting) == 1 and isinstance(waiting, list):  # a deque takes 600 bytes, and most hosts have one endpoint
            waiting = self._waiting[host] = deque(waiting)
        waiting.append(endpoint_id)
        self._added += 1
        if self._added == _BURST:
            collect_rarely(is_on=True)
        self._go_on(host)

    def release(self, endpoint_id: str) -> None:
        """Give up an endpoint's slot, if it has one."""
        if (slot := self._slots.pop(endpoint_id, None)) is not None:
            host, timer = slot
            timer.cancel()
            self._used[host] -= 1
            if not self._used[host]:
                del self._used[host]
            self._go_on(host)

    def clear(self) -> None:
        """Start none of those that wait."""
        self._waiting.clear()
        self._ready.clear()
        self._end_burst()

    def _end_burst(self) -> None:
        if self._added >= _BURST:
            collect_rarely(is_on=False)
        self._added = 0

    def _go_on(self, changed: str) -> None:
        self._note(changed)
        while self._ready and len(self._slots) < self._most:
            host, _ = self._ready.popitem(last=False)
            waiting = self._waiting[host]
            endpoint_id = waiting[0]
            del waiting[0]
            if not waiting:
                del self._waiting[host]
            if self._start(endpoint_id) and endpoint_id not in self._slots:
                timer = asyncio.get_running_loop().call_later(_LONGEST_SECONDS, self.release, endpoint_id)
                self._slots[endpoint_id] = host, timer
                self._used[host] += 1
            self._note(host)
        if not self._waiting:
            self._end_burst()

    def _note(self, host: str) -> None:
        if host in self._waiting and self._used.get(host, 0) < self._per_host:
            self._ready[host] = None
