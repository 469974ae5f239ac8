"""Serving behind a reverse proxy, at the configured public URL."""

from __future__ import annotations

from urllib.parse import unquote, urlsplit

from starlette.datastructures import MutableHeaders
from starlette.types import ASGIApp, Message, Receive, Scope, Send

__all__ = ["PublicUrl"]


class PublicUrl:
    """ASGI middleware that bases `request.base_url` and redirects on the public URL.

    Routes and access checks see paths without the sub-path, whether or not the proxy has stripped it.
    """

    def __init__(self, app: ASGIApp, url: str) -> None:
        self._app = app
        self._url = urlsplit(url)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Rewrite a request, and the `Location` of its response."""
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        url, prefix = self._url, unquote(self._url.path)
        scope = {**scope, "scheme": url.scheme, "app_root_path": url.path}
        MutableHeaders(scope=scope)["host"] = url.netloc
        if f"{scope['path']}/".startswith(f"{prefix}/"):
            scope["path"] = scope["path"].removeprefix(prefix) or "/"

        async def send_rewritten(message: Message) -> None:
            if message["type"] == "http.response.start":
                headers = MutableHeaders(scope=message)
                location = urlsplit(headers.get("location", ""))
                if location.netloc in ("", url.netloc) and location.path.startswith("/"):
                    headers["location"] = location._replace(path=url.path + location.path).geturl()
            await send(message)

        await self._app(scope, receive, send_rewritten)
