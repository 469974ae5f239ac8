"""An endpoint of a subscriber: a small web server that answers as it is told."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Any

from aiohttp import web

from tests.support.servers.closing import http_server

Behave = Callable[[web.Request, dict[str, Any]], Awaitable[web.StreamResponse]]


class Receiver:
    """What came, and how the next request is answered."""

    def __init__(self) -> None:
        self.url = ""
        self.requests: list[tuple[dict[str, str], bytes]] = []
        """Headers and bodies of all requests."""
        self.taken: list[dict[str, Any]] = []
        """The notifications that it took, in the order in which they came."""
        self.others: list[dict[str, Any]] = []
        """Messages of other types that it took."""
        self.behave: Behave = _takes

    async def handle(self, request: web.Request) -> web.StreamResponse:
        body = await request.read()
        self.requests.append(({name.lower(): value for name, value in request.headers.items()}, body))
        message = json.loads(body)
        response = await self.behave(request, message)
        if 200 <= response.status < 300:
            if message["type"] == "notifications":
                self.taken += message["data"]
            else:
                self.others.append(message)
        return response

    def documents(self) -> list[str]:
        """The documents that it was told of."""
        return [each["document_id"] for each in self.taken]


async def _takes(_request: web.Request, _message: dict[str, Any]) -> web.StreamResponse:
    return web.Response()


def answers(status: int, **headers: str) -> Behave:
    """A receiver that always answers so."""

    async def behave(_request: web.Request, _message: dict[str, Any]) -> web.StreamResponse:
        return web.Response(status=status, headers=headers, text="no")

    return behave


@asynccontextmanager
async def receiving() -> AsyncIterator[Receiver]:
    """A receiver on a free port of this machine."""
    receiver = Receiver()
    app = web.Application(client_max_size=2**26)
    app.router.add_post("/{path:.*}", receiver.handle)
    async with http_server(web.AppRunner(app, shutdown_timeout=0.1)) as url:
        receiver.url = f"{url}/hook"
        yield receiver
