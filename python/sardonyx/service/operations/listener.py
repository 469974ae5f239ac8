"""`Listener`: uvicorn as the service and its standby run it."""

from __future__ import annotations

import socket
import time
from typing import Any

import uvicorn
from starlette.types import ASGIApp

__all__ = ["Listener", "address_of"]

_GRACE_SECONDS = 5
"""Requests that are being answered have so long to end."""
_KEEP_SECONDS = 30
"""Longer than clients keep a connection: otherwise one may be closed at the moment when they use it again."""
_HEADER_SECONDS = 60.0
"""A connection that has sent no whole request for so long is closed."""


def address_of(listening: socket.socket) -> str:
    """The URL at which this machine reaches a socket."""
    host, port = listening.getsockname()[:2]
    host = {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(host, host)  # noqa: S104
    return f"http://[{host}]:{port}" if ":" in host else f"http://{host}:{port}"


class Listener(uvicorn.Server):
    """A quiet server that closes idle connections."""

    def __init__(self, app: ASGIApp, **options: Any) -> None:
        """`options` are those of `uvicorn.Config`."""
        super().__init__(
            uvicorn.Config(
                app,
                log_config=None,  # its lines go to the log of the process
                log_level="warning",
                access_log=False,
                server_header=False,
                timeout_graceful_shutdown=_GRACE_SECONDS,
                timeout_keep_alive=_KEEP_SECONDS,
                **options,
            )
        )
        self._idle: dict[Any, tuple[Any, float]] = {}

    async def on_tick(self, counter: int) -> bool:
        """What is to be done ten times a second; True to stop."""
        if counter % 10 == 0:
            self._close_idle()
        return await super().on_tick(counter)

    def _close_idle(self) -> None:
        """Close connections whose next request does not come, or whose last response is not read any further.

        Uvicorn would wait for either for ever.
        """
        now = time.monotonic()
        idle: dict[Any, tuple[Any, float]] = {}
        for connection in list(self.server_state.connections):
            cycle = getattr(connection, "cycle", None)
            if cycle is None or cycle.response_complete or connection.transport.is_closing():
                # A slow client that still reads is not idle.
                state = (cycle, connection.transport.get_write_buffer_size())
                last, since = self._idle.get(connection, (state, now))
                idle[connection] = (state, since if last == state else now)
                if now - idle[connection][1] > _HEADER_SECONDS:
                    connection.transport.abort()  # `close` would wait until the buffer is sent
        self._idle = idle
