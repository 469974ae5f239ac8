"""`Reconnecting`: keeps a browser's `EventSource` trying while the service is unavailable."""

from __future__ import annotations

import re

from starlette.datastructures import Headers
from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

__all__ = ["Reconnecting"]

_TEMPORARY = (429, 503)
_EVENT_STREAM = "text/event-stream"


class Reconnecting:
    """ASGI middleware that turns the temporary refusal of a reconnection to `/v1/events` into an event `unavailable`.

    An `EventSource` gives up for good on any status but 200, and reconnects after a stream that merely ends.
    """

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Pass a request on, and replace its response if that refuses a reconnection."""
        cursor = _cursor(scope)
        if cursor is None:
            await self._app(scope, receive, send)
            return
        refusal: Headers | None = None
        problem = bytearray()

        async def hold_refusal(message: Message) -> None:
            nonlocal refusal
            if refusal is not None:
                problem.extend(message.get("body", b""))
            elif message["type"] == "http.response.start" and message["status"] in _TEMPORARY:
                refusal = Headers(raw=message["headers"])
            else:
                await send(message)

        await self._app(scope, receive, hold_refusal)
        if refusal is not None:
            wait = refusal.get("retry-after", "")
            fields = f"retry: {1000 * max(int(wait) if wait.isdecimal() else 0, 1)}\nid: {cursor}\nevent: unavailable\n"
            data = b"".join(b"data: %s\n" % line for line in problem.splitlines())
            # On a new connection a load balancer may choose the active process.
            headers = {"Cache-Control": "no-store", "Connection": "close", "X-Content-Type-Options": "nosniff"}
            await Response(fields.encode() + data + b"\n", 200, headers, _EVENT_STREAM)(scope, receive, send)


def _cursor(scope: Scope) -> str | None:
    """The `Last-Event-ID` of an `EventSource` that reconnects; None for any other request."""
    if scope["type"] != "http" or not scope["path"].endswith("/v1/events") or scope["method"] != "GET":
        return None
    headers = Headers(scope=scope)
    cursor = headers.get("last-event-id", "")
    return cursor if headers.get("accept") == _EVENT_STREAM and re.fullmatch(r"[0-9]{1,18}", cursor) else None
