"""Blocking calls that may hang. In a pool of threads they would delay other work, and the exit of the process."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Executor, Future
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from functools import partial
from typing import Any
from weakref import WeakSet

__all__ = ["OwnThreads", "in_daemon_thread"]

_OWN_THREADS = 32
"""As many as the default executor of an event loop has at most."""
_current: ContextVar[OwnThreads | None] = ContextVar("sardonyx_own_threads", default=None)
_prepared: WeakSet[asyncio.AbstractEventLoop] = WeakSet()


def in_daemon_thread[T](
    name: str, slot: asyncio.Semaphore, work: Callable[..., T], *arguments: Any
) -> asyncio.Future[T]:
    """Start `work` in a new thread, which releases the `slot` that the caller has acquired when it ends.

    The future must not be cancelled: shield it. It has a `RuntimeError` if no thread can be started.
    """
    loop = asyncio.get_running_loop()
    running: asyncio.Future[T] = loop.create_future()
    running.add_done_callback(lambda _: slot.release())

    def run() -> None:
        with suppress(RuntimeError):  # the loop is closed
            try:
                result = work(*arguments)
            except BaseException as error:  # noqa: BLE001  the caller gets it
                # A future cannot carry StopIteration, and SystemExit would end the loop.
                is_plain = isinstance(error, Exception) and not isinstance(error, StopIteration)
                loop.call_soon_threadsafe(running.set_exception, error if is_plain else RuntimeError(repr(error)))
            else:
                loop.call_soon_threadsafe(running.set_result, result)

    try:
        threading.Thread(target=run, name=name, daemon=True).start()
    except RuntimeError as error:
        running.set_exception(error)
    return running


class OwnThreads:
    """Threads for foreign code, in place of those of the event loop's default executor. For one event loop."""

    def __init__(self, name: str) -> None:
        self._name, self._slots = name, asyncio.Semaphore(_OWN_THREADS)
        self._calls: set[asyncio.Task[None]] = set()

    @contextmanager
    def used_by(self, caller: object) -> Iterator[None]:
        """Inside, and in tasks that begin there, `asyncio.to_thread` takes these threads if `caller` is foreign.

        That wraps the running loop's `run_in_executor`. Its default executor goes on serving all other code.
        """
        if type(caller).__module__.startswith("sardonyx."):
            yield
            return
        if (loop := asyncio.get_running_loop()) not in _prepared:
            _prepared.add(loop)
            _route_by_caller(loop)
        token = _current.set(self)
        try:
            yield
        finally:
            _current.reset(token)

    def submit[T](self, work: Callable[[], T]) -> Future[T]:
        """Call `work` once a thread is free, unless the future is cancelled before."""
        result: Future[T] = Future()

        def run() -> None:
            if result.set_running_or_notify_cancel():
                try:
                    result.set_result(work())
                except BaseException as error:  # noqa: BLE001  the caller gets it
                    result.set_exception(error)

        async def start() -> None:
            await self._slots.acquire()
            running = in_daemon_thread(self._name, self._slots, run)
            if running.done() and (error := running.exception()) and result.set_running_or_notify_cancel():
                result.set_exception(error)

        self._calls.add(call := asyncio.create_task(start()))
        call.add_done_callback(self._calls.discard)
        result.add_done_callback(lambda _: result.cancelled() and call.cancel())
        return result


def _route_by_caller(loop: Any) -> None:
    """Make a loop run calls for its default executor in the caller's `OwnThreads`, if the caller has any.

    Replacing the default executor would discard one that the application has set: asyncio has no way to read it.
    """
    run_in_executor = loop.run_in_executor

    def route(executor: Executor | None, func: Callable[..., Any], *arguments: Any) -> Any:
        if executor is None and (threads := _current.get()) is not None:
            return asyncio.wrap_future(threads.submit(partial(func, *arguments)), loop=loop)
        return run_in_executor(executor, func, *arguments)

    loop.run_in_executor = route
