"""`Shortcut`: the one call that has to be fast, answered before the rest of the application looks at it.

It takes a third of the time off publishing. What is unusual (a timestamp, a long name) goes the way of all others.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from starlette.requests import Request
from starlette.types import ASGIApp, Receive, Scope, Send

from sardonyx.service.api.documents import publish_upload
from sardonyx.service.api.uploads import Upload
from sardonyx.service.problems import problem_of

if TYPE_CHECKING:
    from sardonyx.service.service import Service

__all__ = ["Shortcut"]

_PUBLISH = re.compile(r"/v1/streams/([ -.0-~]{1,200})/documents/([ -~]{1,1000})")


class Shortcut:
    """Publishes documents with plain names; as ASGI middleware."""

    def __init__(self, app: ASGIApp, service: Service) -> None:
        self._app = app
        self._service = service

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Answer a request, or pass it on."""
        found = None
        if scope["type"] == "http" and scope["method"] == "PUT" and not scope["query_string"]:
            found = _PUBLISH.fullmatch(scope["path"])
        if found is None:
            await self._app(scope, receive, send)
            return
        try:
            upload = Upload(self._service, Request(scope, receive), found[1], found[2], None)
            answer = await publish_upload(scope["state"]["account"], upload)
        except Exception as error:  # noqa: BLE001  the answer says it
            answer = problem_of(error).response()
        await answer(scope, receive, send)
