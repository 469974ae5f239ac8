"""Asyncio servers on loopback that may be closed while a client connects.

Asyncio leaks a connection that it has accepted just before its server is closed, and aiohttp leaves a slightly older
connection unanswered until the client gives up. A service that polls or delivers in the background meets both cases.
"""

import asyncio
import socket
from contextlib import asynccontextmanager

from aiohttp import web

# After `accept`, the loop takes a turn each to make the transport, to tell the protocol and to start its handler.
_TURNS_TO_A_HANDLER = 3


async def _stop_accepting(listener):
    asyncio.get_running_loop().remove_reader(listener.fileno())
    for _ in range(_TURNS_TO_A_HANDLER):
        await asyncio.sleep(0)


@asynccontextmanager
async def stream_server(server):
    """Yields the port of an `asyncio.Server`, and closes the server."""
    (listener,) = server.sockets
    async with server:
        try:
            yield listener.getsockname()[1]
        finally:
            await _stop_accepting(listener)


@asynccontextmanager
async def http_server(runner, ssl=None):
    """Serves with a runner of aiohttp on a free port, and yields the URL."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        await runner.setup()
        await web.SockSite(runner, listener, ssl_context=ssl).start()
        try:
            yield f"{'https' if ssl else 'http'}://127.0.0.1:{listener.getsockname()[1]}"
        finally:
            await _stop_accepting(listener)
            await runner.cleanup()
