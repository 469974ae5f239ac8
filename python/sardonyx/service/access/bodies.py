"""Receiving request bodies within limits of size, time and memory, and decoding their `Content-Encoding`."""

from __future__ import annotations

import asyncio
import threading
import time
import zlib
from typing import NamedTuple

from starlette.types import Message, Receive

from sardonyx.inputs.charsets import codec_of
from sardonyx.inputs.compression import PADDING
from sardonyx.service.problems import Problem

__all__ = ["HUGE_BYTES", "LARGE_BYTES", "Body", "BodyLimit", "MemoryBudget", "Reservation"]

LARGE_BYTES = 1024 * 1024
"""A tree takes up to 12 times the size of its text, so larger documents are handled one at a time."""
HUGE_BYTES = 8 * 1024 * 1024
"""After a larger one, freed memory is returned to the system."""
_SILENT_SECONDS = 20.0
_WHOLE_SECONDS = 600.0
_CHUNK_BYTES = 256 * 1024
_NO_CODING = ("", "identity", "none", "binary", "7bit", "8bit", "chunked")


class BodyLimit(NamedTuple):
    """The largest body of a kind of request, the setting behind it (if any), and the memory to reserve per byte."""

    size: int
    setting: str
    weight: int

    def check(self, size: int) -> None:
        """Raise `Problem` (413) for a larger size."""
        if size > self.size:
            detail = f"the request has more than {self.size:,} bytes; send less"
            detail += f", or raise {self.setting}" if self.setting else ""
            raise Problem(413, "too_large", detail, {"Connection": "close"})


class MemoryBudget:
    """The bytes that all requests in progress may hold together."""

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self.used = 0
        self.lock = threading.Lock()
        self.large_request = asyncio.Lock()
        """Held while a request needs far more than its reservation, for the trees of large documents."""


class Reservation:
    """One request's share of a `MemoryBudget`. Thread-safe."""

    def __init__(self, budget: MemoryBudget) -> None:
        self.budget = budget
        self._size = 0
        self._is_released = False

    def add(self, size: int) -> None:
        """Reserve more bytes. Raises `Problem` (429) if other requests leave no room."""
        budget = self.budget
        with budget.lock:
            # A request may exceed the budget if it is nearly alone: a retry could never succeed.
            is_crowded = budget.used - self._size > budget.limit // 16
            if self._is_released or (size and is_crowded and budget.used + size > budget.limit):
                detail = f"requests in progress fill limits.buffered_bytes ({budget.limit:,}); retry"
                raise Problem(429, "busy", detail, {"Retry-After": "1", "Connection": "close"})
            self._size += size
            budget.used += size

    def release(self) -> None:
        """Return everything to the budget. Call it once."""
        with self.budget.lock:
            self.budget.used -= self._size
            self._is_released = True


class Body:
    """A request body as it arrives. The limit applies both before and after decoding."""

    def __init__(self, receive: Receive, content_encoding: str, limit: BodyLimit, memory: Reservation) -> None:
        """Raises `Problem` (415) for an unsupported encoding."""
        self._receive = receive
        self._limit = limit
        self._memory = memory
        self.received = self._decoded = 0
        self._is_received = self._is_complete = self._is_late = False
        self._deadline = time.monotonic() + _WHOLE_SECONDS
        self._inflater = _Inflater() if content_encoding and _is_compressed(content_encoding) else None

    async def receive(self) -> Message:
        """The next decoded chunk. Raises `Problem` if the body is too large, too slow or corrupt."""
        if self._is_complete:
            return await self._receive()
        inflater, chunk = self._inflater, b""
        if inflater is not None and inflater.has_more:
            await asyncio.sleep(0)  # other requests run between chunks
        else:
            message = await self._next_message()
            if message["type"] != "http.request":
                return message
            chunk = message.get("body", b"")
            self.received += len(chunk)
            self._is_received = not message.get("more_body", False)
        if inflater is not None:
            chunk = inflater.read(chunk, is_last=self._is_received)
        self._decoded += len(chunk)
        self._limit.check(max(self.received, self._decoded))
        self._memory.add(len(chunk) * self._limit.weight)
        self._is_complete = self._is_received and not (inflater is not None and inflater.has_more)
        return {"type": "http.request", "body": chunk, "more_body": not self._is_complete}

    async def _next_message(self) -> Message:
        """Wait for the next message. A plain timer costs much less than `asyncio.timeout`."""
        task, seconds = asyncio.current_task(), min(self._deadline - time.monotonic(), _SILENT_SECONDS)
        assert task is not None
        timer = task.get_loop().call_later(seconds, self._time_out, task)
        try:
            return await self._receive()
        except asyncio.CancelledError:
            if not self._is_late or task.uncancel() > 0:
                raise
            raise Problem(408, "too_slow", "timed out reading the request body", {"Connection": "close"}) from None
        finally:
            timer.cancel()

    def _time_out(self, task: asyncio.Task[object]) -> None:
        self._is_late = True
        task.cancel()


def _is_compressed(content_encoding: str) -> bool:
    labels = (label.strip() for label in content_encoding.lower().split(","))
    # Some clients put a charset or a transfer encoding in this header.
    codings = [label for label in labels if label not in _NO_CODING and codec_of(label) is None]
    if codings not in ([], ["gzip"], ["x-gzip"], ["deflate"]):
        detail = f"the Content-Encoding is {content_encoding!r}; use gzip, deflate or none"
        raise Problem(415, "unknown_encoding", detail, {"Accept-Encoding": "gzip, deflate"})
    return bool(codings)


class _Inflater:
    """Decodes gzip or zlib data in bounded chunks. While `has_more`, call `read` without new data."""

    def __init__(self) -> None:
        self._stream = zlib.decompressobj(zlib.MAX_WBITS | 32)
        self._pending = self._first_byte = b""
        self.has_more = False

    def read(self, data: bytes, *, is_last: bool) -> bytes:
        self._first_byte = self._first_byte or data[:1]
        if self._first_byte in (b"", b"<", b"{", b"["):
            return data  # a gateway has decoded it, and left the header
        data = self._pending + data
        if self._stream.eof:  # padding may follow, and the next gzip member
            if not (data := data.lstrip(PADDING)):
                self._pending, self.has_more = b"", False
                return b""
            self._stream = zlib.decompressobj(zlib.MAX_WBITS | 32)
        try:
            chunk = self._stream.decompress(data, _CHUNK_BYTES)
        except zlib.error as error:
            raise Problem(400, "invalid_encoding", f"the body does not match its Content-Encoding: {error}") from None
        self._pending = self._stream.unused_data if self._stream.eof else self._stream.unconsumed_tail
        self.has_more = bool(self._pending) or len(chunk) == _CHUNK_BYTES
        if is_last and not self.has_more and not self._stream.eof:
            raise Problem(400, "invalid_encoding", "the compressed body is truncated")
        return chunk
