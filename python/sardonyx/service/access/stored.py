"""Bounds the memory of requests that load a stored document: large ones take turns, also with large uploads."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import ExitStack, asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any

from fastapi import Depends, Request, Response
from fastapi.responses import StreamingResponse
from pydantic import TypeAdapter
from starlette.types import Receive, Scope, Send

from sardonyx.service.access.bodies import HUGE_BYTES, LARGE_BYTES
from sardonyx.system.memory import release_memory

__all__ = ["download", "turn", "turn_by_number"]

_CHUNK_BYTES = 256 * 1024
_SPARE_BYTES = 256 * 1024 * 1024
"""Disk space that downloads leave to publishers."""
_NUMBER = TypeAdapter(int)


@asynccontextmanager
async def turn(request: Request, size_of: Callable[..., int], *arguments: Any) -> AsyncIterator[None]:
    """Wait, without holding a thread, until a document of `size_of(*arguments)` bytes may be loaded."""
    size = await asyncio.to_thread(size_of, *arguments)
    if size <= LARGE_BYTES:
        yield
        return
    async with request.state.memory.budget.large_request:
        try:
            yield
        finally:
            if size > HUGE_BYTES:
                await asyncio.to_thread(release_memory)


def turn_by_number(size_of: Callable[[Any, int], int]) -> list[Any]:
    """`turn` as the dependencies of a route with a `{number}`, given a method of the request's account.

    It ends before the response is sent.
    """

    async def wait(request: Request) -> AsyncIterator[None]:
        try:
            number = _NUMBER.validate_python(request.path_params["number"])
        except ValueError:
            number = 0  # the route reports it
        async with turn(request, size_of, request.state.account, number):
            yield

    return [Depends(wait, scope="function")]


def download(payload: bytes, media_type: str, headers: Mapping[str, str], folder: Path) -> Response:
    """A response with a payload. A large one waits for slow clients in a temporary file in `folder`. Blocks."""
    if len(payload) > LARGE_BYTES:
        with suppress(OSError):  # documents stay readable on a full disk
            if shutil.disk_usage(folder).free > len(payload) + _SPARE_BYTES:
                return _Spooled(payload, media_type, headers, folder)
    return Response(payload, 200, headers, media_type)


class _Spooled(StreamingResponse):
    def __init__(self, payload: bytes, media_type: str, headers: Mapping[str, str], folder: Path) -> None:
        with ExitStack() as stack:
            file = stack.enter_context(TemporaryFile(dir=folder))
            file.write(payload)
            file.seek(0)
            self._closing = stack.pop_all()
        chunks = iter(partial(file.read, _CHUNK_BYTES), b"")
        super().__init__(chunks, 200, {**headers, "Content-Length": str(len(payload))}, media_type)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        with self._closing:
            await super().__call__(scope, receive, send)
