"""Refuses text that a database cannot hold, and JSON that is nested too deeply, before any route sees it."""

from __future__ import annotations

import asyncio
import json
import re
from typing import Any

from starlette.formparsers import MultiPartException
from starlette.requests import Request
from starlette.types import Message, Receive, Scope

from sardonyx.service.problems import Problem

__all__ = ["check_url", "checked_body", "media_type"]

_JSON_DEPTH = 64
_INLINE_BYTES = 16 * 1024
"""Larger JSON is checked off the event loop."""
_UNSTORABLE = re.compile("[\0\ud800-\udfff]")
_SURROGATE = re.compile("[\ud800-\udfff]")
_MAY_HAVE_NUL = ("area", "payload")
"""GeoJSON is stored escaped, and shapefiles pad their properties with NUL. In XML the parser reports its place."""
_WITH_SUBSCRIPTION = (
    "/v1/subscriptions/",
    "/subscriptions/",
    "/feed-address/",
    *(f"/{verb}-subscription/" for verb in ("pause", "rename", "remove")),
)


def media_type(request: Request) -> str:
    """The `Content-Type` in lower case, without parameters."""
    return request.headers.get("content-type", "").partition(";")[0].strip().lower()


def check_url(scope: Scope) -> None:
    """Raise `Problem` for a path or query string that can name nothing."""
    path = scope["path"]
    if "\n" in path and not path.startswith(_WITH_SUBSCRIPTION):
        # Routes would drop it from the end of a name.
        raise Problem(400, "line_break", "the path has a line break")
    if not path.startswith("/v1/streams/"):  # publishing keeps such a document as a dead letter
        _check(path, "the path")
    if scope["query_string"]:
        for name, value in Request(scope).query_params.multi_items():
            _check(value, name)


async def checked_body(scope: Scope, receive: Receive) -> Receive:
    """Read and check a JSON or form body, and return a `receive` that replays it. Raises `HTTPException`."""
    request = Request(scope, receive)
    body = await request.body()
    if not scope["path"].startswith("/v1/"):
        await _check_form(request)
    elif len(body) > _INLINE_BYTES:
        await asyncio.to_thread(_check_json, body)
    else:
        _check_json(body)
    pending: list[Message] = [{"type": "http.request", "body": body}]

    async def replay() -> Message:
        return pending.pop() if pending else await receive()

    return replay


async def _check_form(request: Request) -> None:
    try:
        async with request.form() as form:
            for name, value in form.multi_items():
                _check(value, name)
    except (MultiPartException, ValueError) as error:
        raise Problem(400, "invalid_request", f"the form cannot be read: {error}") from None


def _check_json(body: bytes) -> None:
    try:
        value = json.loads(body)
    except RecursionError:
        raise _too_deep() from None
    except ValueError:
        return  # reported by the route, if it expects JSON
    _check(value, "the body")


def _check(value: Any, field: str, depth: int = 0, refused: re.Pattern[str] = _UNSTORABLE) -> None:
    if depth > _JSON_DEPTH:
        raise _too_deep()
    if isinstance(value, str) and (found := refused.search(value)):
        name = ascii(field[:100])[1:-1]
        raise Problem(422, "invalid_field", f"{name} has the character U+{ord(found[0]):04X}, which cannot be stored")
    if isinstance(value, list):
        for item in value:
            _check(item, field, depth + 1, refused)
    elif isinstance(value, dict):
        for name, item in value.items():
            _check(name, field, depth, refused)
            _check(item, name, depth + 1, _SURROGATE if not depth and name in _MAY_HAVE_NUL else refused)


def _too_deep() -> Problem:
    return Problem(422, "invalid_request", f"the JSON is nested more than {_JSON_DEPTH} levels deep")
