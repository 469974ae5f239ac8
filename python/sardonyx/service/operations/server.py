"""Running the service in a process of its own."""

from __future__ import annotations

import resource
import socket
import sys
import time
from collections.abc import Callable
from types import FrameType
from typing import Any

import uvicorn

from sardonyx.errors import SettingsError
from sardonyx.service.app import create_app
from sardonyx.service.service import Service
from sardonyx.service.settings import ServiceSettings
from sardonyx.store.db.failures import DATABASE_ERRORS
from sardonyx.system.memory import tune_garbage_collector
from sardonyx.system.shutdown import end_within

__all__ = ["Server", "run"]

_GRACE_SECONDS = 5
"""Requests that are being answered have so long to end."""
_END_SECONDS = 15
"""So long after it was told to stop, the process ends, also if the database does not answer."""
_SWITCH_SECONDS = 0.0005
"""Threads hand over the interpreter so often; by default a request may wait ten times as long for it."""
_KEEP_SECONDS = 30
"""Longer than clients keep a connection: otherwise one may be closed at the moment when they use it again."""
_FILES = 65_536
_HEADER_SECONDS = 60.0
"""A connection that has sent no whole request for so long is closed."""


class Server(uvicorn.Server):
    """A server that says when it is there, and ends event streams when it stops."""

    def __init__(self, service: Service, on_start: Callable[[str], None]) -> None:
        """`on_start` gets the address."""
        proxies = service.settings.trusted_proxies
        super().__init__(
            uvicorn.Config(
                create_app(service),
                log_level="warning",
                access_log=False,
                server_header=False,
                forwarded_allow_ips=None if proxies is None else [str(network) for network in proxies],
                timeout_graceful_shutdown=_GRACE_SECONDS,
                timeout_keep_alive=_KEEP_SECONDS,
            )
        )
        self._service = service
        self._on_start = on_start
        self._idle: dict[Any, tuple[Any, float]] = {}

    async def startup(self, sockets: list[socket.socket] | None = None) -> None:
        """Begin to listen."""
        await super().startup(sockets)
        self._service.channels.port = self.servers[0].sockets[0].getsockname()[1]
        host, port = self.servers[0].sockets[0].getsockname()[:2]
        host = {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(host, host)  # noqa: S104
        self._on_start(f"http://[{host}]:{port}" if ":" in host else f"http://{host}:{port}")

    def handle_exit(self, sig: int, frame: FrameType | None) -> None:
        """Begin to stop."""
        end_within(_END_SECONDS)
        super().handle_exit(sig, frame)

    async def on_tick(self, counter: int) -> bool:
        """What is to be done ten times a second; True to stop."""
        if counter % 10 == 0:
            self._close_idle()
        return await super().on_tick(counter)

    def _close_idle(self) -> None:
        """Close connections whose next request does not come; uvicorn waits for its first line for ever."""
        now = time.monotonic()
        idle: dict[Any, tuple[Any, float]] = {}
        for connection in list(self.server_state.connections):
            cycle = getattr(connection, "cycle", None)
            if cycle is None or cycle.response_complete:
                last, since = self._idle.get(connection, (cycle, now))
                idle[connection] = (cycle, since if last is cycle else now)
                if now - idle[connection][1] > _HEADER_SECONDS:
                    connection.transport.close()
        self._idle = idle

    async def shutdown(self, sockets: list[socket.socket] | None = None) -> None:
        """End event streams, finish requests, and close the service."""
        self._service.log.close()
        await super().shutdown(sockets)
        # It did what the signal asked for: this is no interruption.
        self._captured_signals.clear()


def _allow_files() -> None:
    """Allow many connections: each is an open file, and often a process may have 1,024 until it asks for more."""
    now, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = _FILES if most == resource.RLIM_INFINITY else min(_FILES, most)
    while now != resource.RLIM_INFINITY and now < wanted:
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, most))
            return
        except (OSError, ValueError):
            # macOS allows fewer than it says.
            wanted //= 2


def run(settings: ServiceSettings, on_start: Callable[[str, str], None]) -> None:
    """Serve until the process is told to stop. `on_start` gets the address, and a link to sign in with, once.

    Raises `SettingsError`, and `OSError` for an address that cannot be listened on.
    """
    _allow_files()
    family = socket.AF_INET6 if ":" in settings.host else socket.AF_INET
    with socket.create_server((settings.host, settings.port), family=family) as listening:
        try:
            service = Service(settings)
        except DATABASE_ERRORS as error:
            raise SettingsError(f"the store cannot be opened: {getattr(error, 'orig', error)}") from error
        service.claim()

        def started(address: str) -> None:
            tune_garbage_collector()
            on_start(address, f"{settings.public_url or address}/sign-in?code={service.keys.sign_in_code()}")

        sys.setswitchinterval(_SWITCH_SECONDS)
        Server(service, started).run([listening])
