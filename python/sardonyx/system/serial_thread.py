"""`SerialThread`: a thread that runs calls one after the other."""

from __future__ import annotations

import threading
import weakref
from collections.abc import Callable
from concurrent.futures import Future
from queue import SimpleQueue

__all__ = ["SerialThread"]

_Work = Callable[[], object]


class SerialThread:
    """Like a `ThreadPoolExecutor` with one thread, but `post` makes no future, which would cost more than the handover.

    The thread ends after `close`, or when this object is collected. Thread-safe.

    >>> thread, done = SerialThread("example"), []
    >>> thread.post(lambda: done.append(1))
    >>> thread.call(lambda: done.append(2))
    >>> thread.close()
    >>> done
    [1, 2]
    """

    def __init__(self, name: str) -> None:
        self._queue: SimpleQueue[_Work | None] = SimpleQueue()
        self._posting, self._is_closed = threading.Lock(), False
        self._thread = threading.Thread(target=_run, args=[self._queue], name=name, daemon=True)
        self._thread.start()
        weakref.finalize(self, self._queue.put, None)

    def post(self, work: _Work) -> None:
        """Queue a call, which must not raise. Raises `RuntimeError` after `close`."""
        with self._posting:
            if self._is_closed:
                raise RuntimeError(f"the thread {self._thread.name} is closed")
            self._queue.put(work)

    def call(self, work: _Work) -> None:
        """Queue a call and wait for it. Raises what the call raises, and `RuntimeError` after `close`."""
        outcome: Future[None] = Future()
        self.post_with_outcome(work, outcome)
        outcome.result()

    def post_with_outcome(self, work: _Work, outcome: Future[None]) -> None:
        """Queue a call whose end or error completes `outcome`. Raises `RuntimeError` after `close`."""

        def run() -> None:
            try:
                work()
            except BaseException as error:  # noqa: BLE001  the caller gets it
                outcome.set_exception(error)
            else:
                outcome.set_result(None)

        self.post(run)

    def close(self) -> None:
        """Wait for the queued calls, and end the thread."""
        with self._posting:
            self._is_closed = True
            self._queue.put(None)
        self._thread.join()


def _run(queue: SimpleQueue[_Work | None]) -> None:
    while (work := queue.get()) is not None:
        work()
        del work  # it would keep its arguments alive until the next call
