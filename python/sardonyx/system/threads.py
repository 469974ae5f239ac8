"""Blocking calls that may hang. In a pool of threads they would delay other work, and the exit of the process."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Any, TypeVar

__all__ = ["in_daemon_thread"]

_T = TypeVar("_T")


def in_daemon_thread(
    name: str, slot: asyncio.Semaphore, work: Callable[..., _T], *arguments: Any
) -> asyncio.Future[_T]:
    """Start `work` in a new thread, which releases the `slot` that the caller has acquired when it ends.

    The future must not be cancelled: shield it. It has a `RuntimeError` if no thread can be started.
    """
    loop = asyncio.get_running_loop()
    running: asyncio.Future[_T] = loop.create_future()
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
