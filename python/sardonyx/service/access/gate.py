"""`Gate`: what every request passes first: its key, its size, and its speed."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING
from urllib.parse import parse_qs

from starlette.convertors import PathConvertor, register_url_convertor
from starlette.datastructures import Headers
from starlette.responses import HTMLResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from sardonyx.service.access.keys import needed
from sardonyx.service.problems import Problem

if TYPE_CHECKING:
    from sardonyx.service.service import Service

__all__ = ["COOKIE", "Gate"]

COOKIE = "sardonyx"
_SIGN_IN = """<!doctype html><html lang="en"><meta charset="utf-8"><title>Sign in · Sardonyx</title>
<meta name="viewport" content="width=device-width"><link rel="stylesheet" href="/static/console.css">
<main><h1>Sign in</h1><p>Open the link that <code>sardonyx serve</code> printed when it started. It works once. For
another, press <b>Sign in with another browser</b> at the end of any page where you are signed in.</p></main></html>"""
_SILENT_SECONDS = 20.0
"""A body that stops coming for so long will not come."""
_WHOLE_SECONDS = 600.0
_HELD_BYTES = 512 * 1024 * 1024
"""What all requests together may have in memory while they come and are answered."""
_WITH_SUBSCRIPTION = ("/v1/subscriptions/", "/subscriptions/", "/feed-address/", "/remove-subscription/")
_IMPORT_BYTES = 4 * 1024 * 1024 * 1024
_OTHER_BYTES = 8 * 1024 * 1024


class _AnyText(PathConvertor):
    """The rest of a path, whatever it is: files of subscriptions have ids with line breaks, too."""

    regex = "(?s:.*)"


register_url_convertor("text", _AnyText())


class Gate:
    """Lets through what has a key and is not too large; as ASGI middleware."""

    def __init__(self, app: ASGIApp, service: Service) -> None:
        self._app = app
        self._service = service
        self._document_bytes = service.settings.broker.limits.document_bytes
        self._held = _Held()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Check a request, and pass it on."""
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        headers = Headers(scope=scope)
        try:
            if "\n" in scope["path"] and not scope["path"].startswith(_WITH_SUBSCRIPTION):
                # Routes would leave it out at the end of a name.
                raise Problem(400, "line_break", "the path has a line break")
            self._check_key(scope, headers)
            most = self._most(scope["method"], scope["path"])
            length = headers.get("content-length", "0")
            if length.isdecimal() and int(length) > most:
                raise _too_large(most)
        except Problem as problem:
            is_person = problem.status_code == 401 and "text/html" in headers.get("accept", "")
            await (HTMLResponse(_SIGN_IN, 401) if is_person else problem.response())(scope, receive, send)
            return
        has_body = "transfer-encoding" in headers or length != "0"
        if not has_body:
            await self._app(scope, receive, send)
            return
        # An import goes to a file.
        body = _Body(receive, most, _Held() if most == _IMPORT_BYTES else self._held)
        try:
            await self._app(scope, body.receive, send)
        finally:
            body.forget()

    def _check_key(self, scope: Scope, headers: Headers) -> None:
        method, path = scope["method"], scope["path"]
        wanted = needed(method, path)
        if wanted is None:
            return
        secret = headers.get("authorization", "").removeprefix("Bearer ").strip()
        if not secret and method == "GET" and scope["query_string"]:
            # Feed readers can send no headers.
            secret = parse_qs(scope["query_string"].decode("latin-1")).get("key", [""])[0]
        if not secret:
            cookies = (part.strip().partition("=") for part in headers.get("cookie", "").split(";"))
            secret = next((value for name, _, value in cookies if name == COOKIE), "")
            if secret and method not in ("GET", "HEAD") and not _is_own_page(headers):
                raise Problem(403, "foreign_page", "a page of another site sent this request")
        key = self._service.keys.find(secret) if secret else None
        if key is None:
            hint = "sign in with the link that `sardonyx serve` prints, or send `Authorization: Bearer KEY`"
            raise Problem(401, "no_key", hint, {"WWW-Authenticate": "Bearer"})
        if not key.allows(wanted):
            raise Problem(403, "scope", f"the key allows {', '.join(sorted(key.scopes))}; this needs {wanted}")
        if key.subscription_id is not None and not _is_feed(scope, key.subscription_id):
            raise Problem(403, "scope", f"the key reads the feed of {key.subscription_id!r}, and nothing else")
        # Open streams call `is_authorized` to notice that their key was revoked or has expired.
        scope.setdefault("state", {}).update(key=key, is_authorized=lambda: self._service.keys.find(secret) is not None)

    def _most(self, method: str, path: str) -> int:
        if path.startswith("/v1/streams/"):
            # Of many documents in one request each may have this size, and JSON makes text longer.
            return self._document_bytes if method == "PUT" else 2 * self._document_bytes
        return _IMPORT_BYTES if path == "/v1/subscriptions" else _OTHER_BYTES


def _is_feed(scope: Scope, subscription_id: str) -> bool:
    """Whether a request is for the feed of a subscription."""
    asked = parse_qs(scope["query_string"].decode("latin-1")).get("subscription_id")
    return scope["path"] == "/v1/feed.atom" and asked == [subscription_id]


def _is_own_page(headers: Headers) -> bool:
    """Whether a browser sent a request from a page of this service."""
    site = headers.get("sec-fetch-site")
    if site is not None:
        return site in ("same-origin", "none")
    return headers.get("origin", "").partition("://")[2] == headers.get("host")


def _too_large(most: int) -> Problem:
    return Problem(413, "too_large", f"the request has more than {most:,} bytes", {"Connection": "close"})


class _Held:
    """The bytes of requests that are in memory."""

    size = 0


class _Body:
    """The body of a request while it comes."""

    def __init__(self, receive: Receive, most: int, held: _Held) -> None:
        self._held = held
        self._receive = receive
        self._most = most
        self._size = 0
        self._is_whole = False
        self._end = asyncio.get_running_loop().time() + _WHOLE_SECONDS

    async def receive(self) -> Message:
        """The next part; raises `Problem` for too much, and when nothing comes."""
        if self._is_whole:
            return await self._receive()
        try:
            async with asyncio.timeout_at(min(self._end, asyncio.get_running_loop().time() + _SILENT_SECONDS)):
                message = await self._receive()
        except TimeoutError:
            raise Problem(408, "too_slow", "the rest of the request did not come", {"Connection": "close"}) from None
        size = len(message.get("body", b""))
        self._size += size
        self._held.size += size
        self._is_whole = not message.get("more_body", False)
        if self._size > self._most:
            raise _too_large(self._most)
        # One alone may be larger, as imports and the settings allow; asked to come again, it never could.
        if self._held.size > max(_HELD_BYTES, self._size):
            said = f"requests of {self._held.size:,} bytes are being received, and {_HELD_BYTES:,} have room; ask again"
            raise Problem(429, "busy", said, {"Retry-After": "1", "Connection": "close"})
        return message

    def forget(self) -> None:
        """It is no longer in memory."""
        self._held.size -= self._size
