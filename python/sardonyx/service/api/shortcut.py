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

__all__ = ["Shortcut", "target_of"]

_PUBLISH = re.compile(r"/v1/streams/([ -.0-~]{1,200})/documents/([ -~]{1,1000})")


def target_of(scope: Scope) -> re.Match[str] | None:
    """The stream and the document id of a request that `Shortcut` answers; None for any other."""
    return _PUBLISH.fullmatch(scope["path"]) if scope.get("method") == "PUT" and not scope["query_string"] else None


class Shortcut:
    """Publishes documents with plain names; as ASGI middleware."""

    def __init__(self, app: ASGIApp, service: Service) -> None:
        self._app = app
        self._service = service

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Answer a request, or pass it on."""
        if (found := target_of(scope)) is None:
            await self._app(scope, receive, send)
            return
        try:
            upload = Upload(self._service, Request(scope, receive), found[1], found[2], None)
            answer = await publish_upload(scope["state"]["account"], upload)
        except Exception as error:  # noqa: BLE001  the answer says it
            answer = problem_of(error).response()
        await answer(scope, receive, send)
