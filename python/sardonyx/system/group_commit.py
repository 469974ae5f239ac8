"""`GroupCommit`: requests of an event loop, written in groups by one thread."""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from sardonyx.system.serial_thread import SerialThread

__all__ = ["GroupCommit"]

_GROUP_ITEMS = 500
_GROUP_BYTES = 32 * 1024 * 1024


@dataclass(slots=True)
class _Waiting[Request, Result]:
    request: Request
    items: int
    size: int
    answer: asyncio.Future[Sequence[Result]]
    is_retry: bool = False


@dataclass(slots=True)
class _Call:
    work: Callable[[], object]
    outcome: Future[None]


class GroupCommit[Request, Result]:
    """What comes while a group is being written is the next group.

    So many callers wait for one disk together, and one alone waits for nobody. For one event loop at a time.
    """

    def __init__(
        self,
        thread: SerialThread,
        write: Callable[[list[Request]], Sequence[Result]],
        on_commit: Callable[[Sequence[Result], float], None],
        is_transient: Callable[[BaseException], bool],
    ) -> None:
        """`write` runs on the thread, and returns a result for each item of its requests, in their order.

        `on_commit` gets these in the event loop, with the seconds that writing took. If `write` raises, each request is
        written once more, alone; a request that was alone already only if the error `is_transient`.
        """
        self._thread, self._write, self._on_commit, self._is_transient = thread, write, on_commit, is_transient
        self._waiting: deque[_Waiting[Request, Result] | _Call] = deque()
        self.waiting_bytes = 0
        """The size of the requests that the thread has not begun with."""
        self._loop: asyncio.AbstractEventLoop | None = None
        """The event loop that hands the thread one group after the other, until nothing waits."""

    def submit(self, request: Request, items: int, size: int) -> asyncio.Future[Sequence[Result]]:
        """Queue a request of so many items and bytes; the future gets the results of its items, or the error."""
        loop = asyncio.get_running_loop()
        answer = loop.create_future()
        self._waiting.append(_Waiting(request, items, size, answer))
        self.waiting_bytes += size
        self._start(loop)
        return answer

    def call_in_turn(self, work: Callable[[], object]) -> asyncio.Future[None]:
        """Queue a call on the thread, after all earlier requests and before all later ones. It is not retried."""
        self._waiting.append(call := _Call(work, Future()))
        self._start(asyncio.get_running_loop())
        return asyncio.wrap_future(call.outcome)

    def _start(self, loop: asyncio.AbstractEventLoop) -> None:
        if self._loop is None or self._loop.is_closed():
            self._loop = loop
            loop.call_soon(self._write_next, loop)  # requests that came together share the first group

    async def drain(self) -> None:
        """Wait until all requests are answered."""
        while self._loop is not None and not self._loop.is_closed():
            await asyncio.to_thread(self._thread.call, lambda: None)

    def _write_next(self, loop: asyncio.AbstractEventLoop) -> None:
        if not self._waiting:
            self._loop = None
            return
        first = self._waiting.popleft()
        if isinstance(first, _Call):
            self._post_call(loop, first)
            return
        group, requests, items, size = [first], [first.request], first.items, first.size
        while self._waiting and not first.is_retry and items < _GROUP_ITEMS and size < _GROUP_BYTES:
            if isinstance(further := self._waiting[0], _Call):
                break
            self._waiting.popleft()
            group.append(further)
            requests.append(further.request)
            items, size = items + further.items, size + further.size
        self.waiting_bytes -= size
        try:
            self._thread.post(partial(self._write_group, loop, group, requests))
        except RuntimeError as error:  # the thread is closed
            loop.call_soon(self._fail, loop, group, error)

    def _post_call(self, loop: asyncio.AbstractEventLoop, call: _Call) -> None:
        if call.outcome.set_running_or_notify_cancel():
            try:
                self._thread.post_with_outcome(call.work, call.outcome)
            except RuntimeError as error:  # the thread is closed
                call.outcome.set_exception(error)
        loop.call_soon(self._write_next, loop)  # the thread keeps the order

    def _write_group(
        self, loop: asyncio.AbstractEventLoop, group: list[_Waiting[Request, Result]], requests: list[Request]
    ) -> None:
        started = time.perf_counter()
        try:
            outcome = partial(self._answer, loop, group, self._write(requests), time.perf_counter() - started)
        except BaseException as error:  # noqa: BLE001  whoever asked gets it
            outcome = partial(self._fail, loop, group, error)
        with suppress(RuntimeError):  # the loop is closed, so nobody waits for an answer
            loop.call_soon_threadsafe(outcome)
        del outcome  # an error's traceback refers to this frame, and would keep the requests in a cycle

    def _answer(
        self, loop: asyncio.AbstractEventLoop, group: list[_Waiting[Request, Result]], results: Sequence[Result],
        seconds: float,
    ) -> None:  # fmt: skip
        self._write_next(loop)
        end = 0
        for each in group:
            start, end = end, end + each.items
            if not each.answer.done():
                each.answer.set_result(results[start:end])
        self._on_commit(results, seconds)

    def _fail(
        self, loop: asyncio.AbstractEventLoop, group: list[_Waiting[Request, Result]], error: BaseException
    ) -> None:
        for each in reversed(group):
            if not each.is_retry and (len(group) > 1 or self._is_transient(error)):
                each.is_retry = True
                self._waiting.appendleft(each)
                self.waiting_bytes += each.size
            elif not each.answer.done():
                each.answer.set_exception(error)
        self._write_next(loop)
