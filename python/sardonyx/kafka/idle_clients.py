"""`IdleClients`: keeps clients of Kafka between their uses.

A new client that signs in with OAuth is expensive. With OIDC it fetches a token, which providers limit or charge for,
and with a token callback confluent-kafka sleeps for a second. A client that is kept renews its token before it expires.
"""

from __future__ import annotations

import atexit
import os
import threading
import time
from collections.abc import Callable, Mapping
from typing import Any

__all__ = ["IdleClients"]

_IDLE_SECONDS = 3600.0
"""The usual lifetime of a token: a client that is unused for longer costs more tokens than a new one."""
_SWEEP_SECONDS = 60.0

_Key = tuple[int, str]


class IdleClients[Client]:
    """The unused clients of this process, by their settings. Thread-safe."""

    def __init__(self, close: Callable[[Client], object], idle_seconds: float | None = None) -> None:
        """`close` gets each client that has been unused for `idle_seconds` (default: an hour), and the rest at exit."""
        self._close, self._idle_seconds = close, idle_seconds or _IDLE_SECONDS
        self._lock = threading.Lock()
        self._idle: list[tuple[_Key, Client, float]] = []
        self._sweeper: threading.Thread | None = None
        atexit.register(self.close_unused, 0.0)

    def take(self, settings: Mapping[str, Any]) -> Client | None:
        """Remove and return the most recently used client with these settings, if there is one."""
        key = _key(settings)
        with self._lock:
            for position in reversed(range(len(self._idle))):
                if self._idle[position][0] == key:
                    return self._idle.pop(position)[1]
        return None

    def keep(self, settings: Mapping[str, Any], client: Client) -> None:
        """Keep a client for a later `take`."""
        with self._lock:
            self._idle.append((_key(settings), client, time.monotonic()))
            if self._sweeper is None or not self._sweeper.is_alive():
                self._sweeper = threading.Thread(target=self._sweep, name="sardonyx-idle-clients", daemon=True)
                self._sweeper.start()

    def close_unused(self, seconds: float) -> None:
        """Close the clients that have been unused for at least so long."""
        with self._lock:
            cutoff = time.monotonic() - seconds
            expired = [client for (pid, _), client, used_at in self._idle if pid == os.getpid() and used_at <= cutoff]
            self._idle = [entry for entry in self._idle if entry[1] not in expired]
        for client in expired:
            self._close(client)

    def _sweep(self) -> None:
        while True:
            time.sleep(_SWEEP_SECONDS)
            self.close_unused(self._idle_seconds)


def _key(settings: Mapping[str, Any]) -> _Key:
    """A forked process lacks the threads of its parent's clients, so it must neither use nor close them."""
    return os.getpid(), repr(sorted(settings.items()))
