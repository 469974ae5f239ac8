"""Sending responses in bounded memory, however long they are and however slowly a client reads them."""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import aclosing

from fastapi.responses import Response, StreamingResponse
from pydantic import BaseModel
from starlette.concurrency import iterate_in_threadpool
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from sardonyx.service.tenants.buffers import FREE_BYTES, Buffer
from sardonyx.store.sizes import PART_BYTES

__all__ = ["Bounded", "Part", "Sender", "Streamed", "chunks", "json_list", "respond"]

_CHUNK_BYTES = 64 * 1024
_STALLED_SECONDS = 20.0
_LINK_TOKEN = re.compile(r"(/(?:confirm|digest|unsubscribe)/)[^/]+\Z")
_log = logging.getLogger("sardonyx")

Part = tuple[Iterable[bytes], bool]
"""Some of a response's body, and whether that is the end."""


def chunks(texts: Iterable[bytes]) -> Iterator[bytes]:
    """The same bytes in chunks of 64 KiB at most, so that whoever keeps the last chunk keeps little."""
    pending = b""
    for text in texts:
        start = _CHUNK_BYTES - len(pending)
        pending += text[:start]
        while len(pending) == _CHUNK_BYTES:
            yield pending
            pending, start = text[start : start + _CHUNK_BYTES], start + _CHUNK_BYTES
    if pending:
        yield pending


class Sender:
    """Sends a response no faster than its client reads: the server would buffer a body of any size."""

    def __init__(self, send: Send, is_in_the_way: Callable[[], bool]) -> None:
        """`is_in_the_way` says whether others wait for the memory or the turn that this response holds."""
        self._send, self._is_in_the_way = send, is_in_the_way
        self._deadline = asyncio.timeout(None)
        self._timer: asyncio.TimerHandle | None = None

    async def run(self, app: ASGIApp, scope: Scope, receive: Receive) -> None:
        """Let an application answer. It is cancelled if it is in the way and its client has stopped reading."""
        try:
            async with self._deadline:
                await app(scope, receive, self._in_chunks)
        except TimeoutError:
            if not self._deadline.expired():
                raise
            path = _LINK_TOKEN.sub(r"\1TOKEN", scope["path"])
            _log.warning("%r is ended, since its client does not read it and other requests wait", path)

    async def _in_chunks(self, message: Message) -> None:
        body = message.get("body", b"")
        if len(body) > _CHUNK_BYTES:
            for chunk in chunks([body]):
                await self._watched({**message, "body": chunk, "more_body": True})
            message = {**message, "body": b""}
        await self._watched(message)

    async def _watched(self, message: Message) -> None:
        self._timer = asyncio.get_running_loop().call_later(_STALLED_SECONDS, self._look)
        try:
            await self._send(message)
        finally:
            self._timer.cancel()

    def _look(self) -> None:
        if not self._is_in_the_way():
            self._timer = asyncio.get_running_loop().call_later(_STALLED_SECONDS / 20, self._look)
        elif not self._deadline.expired():
            self._deadline.reschedule(0)


class Bounded(Response):
    """A response whose body takes room in a buffer until it is sent. It holds no body while it waits for room."""

    def __init__(self, render: Callable[[], Awaitable[Response]], buffer: Buffer) -> None:
        """`render` makes the actual response, and is called again after a wait."""
        super().__init__()
        self._render, self._buffer = render, buffer

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Send it."""
        scope["state"]["buffer"] = self._buffer  # the gate ends a stalled response if others wait for this buffer
        response: Response | None
        response = await self._render()
        if size := max(len(response.body) - FREE_BYTES, 0):
            if self._buffer.used and not self._buffer.has_room(size):
                response = None
            await self._buffer.take(size)
        try:
            await (response or await self._render())(scope, receive, send)
        finally:
            self._buffer.give_back(size)


class Streamed(StreamingResponse):
    """A streamed response that closes its generator, and so frees its buffers, also if the client goes away."""

    def __init__(self, body: AsyncGenerator[bytes | str], kind: str, headers: Mapping[str, str] | None) -> None:
        super().__init__(body, 200, headers, kind)
        self._body = body

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Send it."""
        async with aclosing(self._body):
            await super().__call__(scope, receive, send)


class _InParts(Streamed):
    def __init__(self, first: Part, others: AsyncGenerator[Part], kind: str, headers: Mapping[str, str] | None) -> None:
        super().__init__(self._chunks([first]), kind, headers)
        self._others = others

    async def _chunks(self, first: list[Part]) -> AsyncGenerator[bytes]:
        part = first.pop()
        while True:
            for chunk in chunks(part[0]):
                yield chunk
            if part[1]:
                return
            del part  # the next one may wait for the room that this one had
            part = await anext(self._others)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async with aclosing(self._others):
            await super().__call__(scope, receive, send)


async def respond(parts: AsyncGenerator[Part], kind: str, headers: Mapping[str, str] | None = None) -> Response:
    """A response whose body is read from the store part by part, as the client takes it.

    The first part is read now, while an error can still set the status, and before `headers` are looked at. After a
    later error the connection is closed without the end of the body, which every HTTP client reports.
    """
    first = await anext(parts)
    if first[1]:
        texts = list(first[0])
        if sum(map(len, texts)) <= PART_BYTES:
            async with aclosing(parts):
                return Response(b"".join(texts), 200, headers, kind)
        first = (texts, True)
    return _InParts(first, parts, kind, headers)


async def json_list[Row](parts: Iterator[tuple[list[Row], bool]], model_of: Callable[[Row], BaseModel]) -> Response:
    """A JSON array of rows that a blocking iterator reads: some at a time, each time with whether they are the last."""

    def written() -> Iterator[Part]:
        before = b"["
        for rows, is_last in parts:
            text = b",".join(model_of(row).model_dump_json().encode() for row in rows)
            yield (before if rows or before == b"[" else b"", text, b"]" if is_last else b""), is_last
            before = b","  # only the last part can be empty

    async def read() -> AsyncGenerator[Part]:
        async for part in iterate_in_threadpool(written()):
            yield part

    return await respond(read(), "application/json")
