"""`Inactive`: answers 503 while another process serves the store."""

from __future__ import annotations

from collections.abc import Callable

from starlette.responses import PlainTextResponse, Response
from starlette.types import ASGIApp, Receive, Scope, Send

from sardonyx.service.problems import Problem

__all__ = ["Inactive", "refusal"]


class Inactive:
    """ASGI middleware that answers 503 to all but the liveness probe, unless this process serves its store."""

    def __init__(self, app: ASGIApp, root_path: str, is_active: Callable[[], bool]) -> None:
        self._app, self._root_path, self._is_active = app, root_path, is_active

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Answer a request, or pass it on."""
        is_passed = scope["type"] != "http" or self._is_active()
        await (self._app if is_passed else refusal(scope, self._root_path))(scope, receive, send)


def refusal(scope: Scope, root_path: str) -> Response:
    """The response of a process on standby."""
    headers = {"Connection": "close"}
    if scope["path"] in ("/healthz", f"{root_path}/healthz"):
        return PlainTextResponse("ok\n", headers=headers)
    said = "this process is on standby; send the request to the active one, or retry"
    return Problem(503, "not_active", said, {**headers, "Retry-After": "1"}).response()
