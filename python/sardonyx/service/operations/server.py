"""Running the service in a process of its own."""

from __future__ import annotations

import errno
import logging
import os
import platform
import resource
import signal
import socket
import sys
from collections.abc import Awaitable, Callable
from functools import partial
from types import FrameType

from fastapi import FastAPI
from starlette.types import ASGIApp, Receive, Scope, Send

from sardonyx import __version__
from sardonyx.errors import SettingsError
from sardonyx.service.api import shortcut
from sardonyx.service.app import create_app
from sardonyx.service.clock import Clock
from sardonyx.service.connectors.webhook.transport import WebhookTransport
from sardonyx.service.delivery.channels import Channels
from sardonyx.service.operations.listener import Listener, address_of
from sardonyx.service.operations.standby import stand_by
from sardonyx.service.service import Service
from sardonyx.service.settings import ServiceSettings
from sardonyx.service.wiring import check_before_opening
from sardonyx.store.db.failures import DATABASE_ERRORS
from sardonyx.store.db.fence import DisplacedError
from sardonyx.store.service.delivery.lock import ServiceLock
from sardonyx.system.logs import LIFECYCLE
from sardonyx.system.memory import tune_garbage_collector
from sardonyx.system.shutdown import end_within

__all__ = ["Server", "run"]

_END_SECONDS = 15
"""So long after it was told to stop, the process ends, also if the database does not answer."""
_SWITCH_SECONDS = 0.0005
"""Threads hand over the interpreter so often; by default a request may wait ten times as long for it."""
_FILES = 65_536
_log = logging.getLogger(LIFECYCLE)


class Server(Listener):
    """A server that says when it is there, ends event streams when it stops, and stops when it is displaced."""

    def __init__(
        self, service: Service, on_start: Callable[[str], None], on_displaced: Callable[[], None] = lambda: None
    ) -> None:
        """`on_start` gets the address."""
        proxies = service.settings.trusted_proxies
        allowed = None if proxies is None else [str(network) for network in proxies]
        self._app = create_app(service)
        super().__init__(self._app, forwarded_allow_ips=allowed)
        self._service = service
        self._on_start, self._on_displaced = on_start, on_displaced
        self._signal: signal.Signals | None = None

    async def startup(self, sockets: list[socket.socket] | None = None) -> None:
        """Begin to listen."""
        # FastAPI reports every request to OpenTelemetry if that is set up, and under a sub-path the paths are others.
        if not self._service.settings.root_path and not any(name.startswith("OTEL_") for name in os.environ):
            self.config.loaded_app = partial(_dispatch, self._app, self.config.loaded_app)
        await super().startup(sockets)
        self._service.stages.channels.listen_on(self.servers[0].sockets[0].getsockname()[1])
        self._on_start(address_of(self.servers[0].sockets[0]))

    def handle_exit(self, sig: int, frame: FrameType | None) -> None:  # noqa: ARG002
        """Begin to stop; after a second Ctrl-C, without waiting for requests.

        Uvicorn's own handler would raise the signal again after the shutdown, but an orderly stop has the exit code 0.
        """
        end_within(_END_SECONDS)
        if self.should_exit and sig == signal.SIGINT:
            self.force_exit = True
        self._signal, self.should_exit = signal.Signals(sig), True

    async def on_tick(self, counter: int) -> bool:
        """What is to be done ten times a second; True to stop."""
        if self._service.is_displaced:
            self._on_displaced()
            return True
        return await super().on_tick(counter)

    async def shutdown(self, sockets: list[socket.socket] | None = None) -> None:
        """End event streams, finish requests, and close the service."""
        _log.info("stopping%s", "" if self._signal is None else f" on {self._signal.name}")
        self._service.log.close()
        await super().shutdown(sockets)


def _dispatch(app: FastAPI, whole: ASGIApp, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
    """Lead the requests that `Shortcut` answers past the middlewares of uvicorn and FastAPI, which they do not need."""
    if shortcut.target_of(scope) is None:
        return whole(scope, receive, send)
    scope["app"] = app
    answered: Awaitable[None] = app.state.shortcut(scope, receive, send)
    return answered


def _allow_files() -> None:
    """Allow many connections: each is an open file, and often a process may have 1,024 until it asks for more."""
    now, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = _FILES if most == resource.RLIM_INFINITY else min(_FILES, most)
    while now != resource.RLIM_INFINITY and now < wanted:
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, most))
            return
        except OSError, ValueError:
            # macOS allows fewer than it says.
            wanted //= 2


def _listen(settings: ServiceSettings) -> socket.socket:
    family = socket.AF_INET6 if ":" in settings.host else socket.AF_INET
    try:
        return socket.create_server((settings.host, settings.port), family=family)
    except OSError as error:
        if error.errno != errno.EADDRINUSE:
            raise OSError(error.errno, f"{error.strerror}; check --host and --port, or these settings") from error
        raise OSError(error.errno, f"{error.strerror}; choose another port with --port") from error


def run(
    settings: ServiceSettings, on_start: Callable[[str, str], None], on_wait: Callable[[str, str], None] | None = None
) -> None:
    """Serve until the process is told to stop. `on_start` gets the address, and a link to sign in with, once.

    With `on_wait` it is a standby: it waits while another process serves the store, and reports its address with each
    new reason to wait. Raises `SettingsError`, also once another process has taken over, and `OSError` for an address
    that cannot be listened on.
    """
    if on_wait is not None and not settings.is_postgresql:
        raise SettingsError(
            "--standby needs a database that two processes can share: set `store` to a postgresql:// URL. "
            "On SQLite, let a supervisor restart the service"
        )
    _log.info("Sardonyx %s is starting (process %d, Python %s)", __version__, os.getpid(), platform.python_version())
    _serve(settings, on_start, on_wait)
    _log.info("Sardonyx %s has stopped", __version__)


def _serve(
    settings: ServiceSettings, on_start: Callable[[str, str], None], on_wait: Callable[[str, str], None] | None
) -> None:
    _allow_files()
    with _listen(settings) as listening:
        try:
            service = _open(settings, listening, on_wait)
        except DATABASE_ERRORS as error:
            raise SettingsError(f"the store cannot be opened: {getattr(error, 'orig', error)}") from error
        if service is None:
            return

        def started(address: str) -> None:
            tune_garbage_collector()
            _log.info("serving on %s, port %d", *listening.getsockname()[:2])
            on_start(address, f"{settings.public_url or address}/sign-in?code={service.keys.sign_in_code()}")

        sys.setswitchinterval(_SWITCH_SECONDS)
        Server(service, started, partial(end_within, _END_SECONDS, exit_code=2)).run([listening])
        if service.is_displaced:
            raise DisplacedError("another process has taken the store over; start this one again with --standby")


def _open(
    settings: ServiceSettings, listening: socket.socket, on_wait: Callable[[str, str], None] | None
) -> Service | None:
    """The service, with its store claimed; None if a standby was told to stop."""
    if not settings.is_postgresql:
        service = Service(settings)
        service.claim()
        return service
    # What `Service` would refuse must not come to light only at a takeover.
    check_before_opening(settings)
    Channels(settings, Clock(), WebhookTransport)
    settings.data.mkdir(mode=0o700, parents=True, exist_ok=True)
    if on_wait is not None:
        return stand_by(settings, listening, partial(on_wait, address_of(listening)))
    lock = ServiceLock(settings.data, settings.store_url, settings.schema_name)
    try:
        lock.take()
        return Service(settings, lock=lock)
    except BaseException:
        lock.release()
        raise
