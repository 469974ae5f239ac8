"""Standing by: waiting for the lock of a store, and answering 503 meanwhile.

The lock is taken before the store is opened, so a newer standby does not migrate the schema under the active process.
A standby with loaded caches would take over sooner, but every cache would need invalidation.
"""

from __future__ import annotations

import signal
import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import FrameType

from starlette.types import Receive, Scope, Send

from sardonyx.service.access.inactive import refusal
from sardonyx.service.access.reconnecting import Reconnecting
from sardonyx.service.operations.listener import Listener
from sardonyx.service.service import Service
from sardonyx.service.settings import ServiceSettings
from sardonyx.store.db.failures import DATABASE_ERRORS, failure_of
from sardonyx.store.service.delivery.lock import HEARTBEAT_SECONDS, ServiceLock
from sardonyx.system.shutdown import end_within

__all__ = ["stand_by"]

_POLL_SECONDS = 0.5
_RECONNECT_SECONDS = 3 * HEARTBEAT_SECONDS
"""After a restart of the database, the active process gets the first chance at its lock."""
_END_SECONDS = 10


def stand_by(settings: ServiceSettings, listening: socket.socket, on_wait: Callable[[str], None]) -> Service | None:
    """Wait for the lock, and only then open the store; None after SIGINT or SIGTERM. For the main thread.

    `on_wait` gets each new reason to wait. Raises what `Service` does, unless the database is merely unavailable.
    """
    try:
        with _interruptible(), _refusing(listening, settings.root_path):
            return _take_over(settings, on_wait)
    except KeyboardInterrupt:
        return None


def _take_over(settings: ServiceSettings, on_wait: Callable[[str], None]) -> Service:
    said = None
    is_reconnecting = False
    lock = ServiceLock(settings.data, settings.store_url, settings.schema_name)
    try:
        while True:
            try:
                if is_reconnecting:
                    lock.connect()
                    time.sleep(_RECONNECT_SECONDS)
                    is_reconnecting = False
                reason = lock.attempt()
                if reason is None:
                    return Service(settings, lock=lock)
            except DATABASE_ERRORS as error:
                if failure_of(error) != "unavailable":
                    raise
                cause = str(getattr(error, "orig", error)).partition("\n")[0]
                reason, is_reconnecting = f"the database is unavailable: {cause}", True
                lock.release()
                lock = ServiceLock(settings.data, settings.store_url, settings.schema_name)
            if reason != said:
                on_wait(said := reason)
            time.sleep(_POLL_SECONDS)
    except BaseException:
        lock.release()
        raise


@contextmanager
def _interruptible() -> Iterator[None]:
    def interrupt(_signal: int, _frame: FrameType | None) -> None:
        end_within(_END_SECONDS)
        raise KeyboardInterrupt

    before = {kind: signal.signal(kind, interrupt) for kind in (signal.SIGINT, signal.SIGTERM)}
    try:
        yield
    finally:
        for kind, handler in before.items():
            signal.signal(kind, handler)


@contextmanager
def _refusing(listening: socket.socket, root_path: str) -> Iterator[None]:
    """Answer on a duplicate of the socket, so that the port stays open until the service accepts on it."""

    async def app(scope: Scope, receive: Receive, send: Send) -> None:
        await refusal(scope, root_path)(scope, receive, send)

    server = Listener(Reconnecting(app), lifespan="off", ws="none")
    thread = threading.Thread(target=server.run, args=([listening.dup()],), name="sardonyx-standby", daemon=True)
    thread.start()
    try:
        yield
    finally:
        while thread.is_alive() and not server.started:
            time.sleep(0.01)  # stopped any earlier, uvicorn would leave its socket open
        server.should_exit = True
        thread.join()
