"""Byte streams that are read once, and the budget for what one file may unpack to."""

from __future__ import annotations

import errno
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from sardonyx.errors import DocumentError, LimitError, MissingPayloadError
from sardonyx.settings import Limits

__all__ = [
    "CHUNK_BYTES",
    "HEAD_BYTES",
    "PAUSE",
    "Budget",
    "NoXmlError",
    "Stream",
    "chunks",
    "format_errors",
    "unreadable",
]

CHUNK_BYTES = 64 * 1024
HEAD_BYTES = 16 * 1024
"""How many bytes `container_format` needs."""
_RATIO_FLOOR_BYTES = 256 * 1024 * 1024
"""`Limits.unpacked_ratio` does not apply below this size."""


class _Pause(bytes):
    __slots__ = ()


PAUSE = _Pause()
"""An empty chunk, which says that the writer of a pipe has paused: asking for the next chunk may take long."""


class NoXmlError(Exception):
    """A file is in order, but no XML can be taken from it. Inside an archive or a mail, such a file is skipped."""


class Stream:
    """Chunks of bytes as a file. An error is raised after the bytes before it, and again by every later read.

    The methods wait through a `PAUSE` of the source, unless they say otherwise.
    """

    closed = False  # pyarrow asks for it

    def __init__(self, source: Iterable[bytes], error: DocumentError | None = None, start: bytes = b"") -> None:
        """The bytes are those of `start` and then of `source`."""
        self._chunks = iter(source)
        self._buffer = start
        self._error = error
        self._has_pause = False
        """Whether a pause follows the buffer, and `read_or_pause` has not reported it."""

    def _next_chunk(self) -> bytes | None:
        data = next(self._chunks, None)
        self._has_pause = data is PAUSE
        return data

    def peek(self, size: int, suffices: Callable[[bytes], object] | None = None) -> bytes:
        """The next `size` bytes, without consuming them; fewer before the end or an error.

        They are also fewer before a pause, if `suffices` says that the caller needs no further bytes.
        """
        try:
            while len(self._buffer) < size and not (self._has_pause and suffices and suffices(self._buffer)):
                if (data := self._next_chunk()) is None:
                    break
                self._buffer += data
        except DocumentError as error:
            self._error = error
        return self._buffer[:size]

    def is_paused(self) -> bool:
        """Whether the source has paused, and all bytes before the pause have been read."""
        return not self.peek(1, lambda _: True) and self._has_pause

    def read_or_pause(self, size: int = CHUNK_BYTES) -> bytes | None:
        """As `read`, but None once for each pause. The call after that waits."""
        if self._buffer or not self.is_paused():
            return self.read(size)
        self._has_pause = False
        return None

    def with_pauses(self) -> Iterator[bytes]:
        """The remaining chunks and pauses, as the source of another stream."""
        while (data := self.read_or_pause()) != b"":
            yield PAUSE if data is None else data

    def read(self, size: int = CHUNK_BYTES) -> bytes:
        """At most `size` bytes; none only at the end."""
        if not self.peek(1) and self._error is not None:
            raise self._error
        data, self._buffer = self._buffer[:size], self._buffer[size:]
        return data

    def read_fully(self, size: int) -> bytes:
        """`size` bytes; fewer only at the end."""
        parts, missing = [self._buffer], size - len(self._buffer)
        try:
            while missing > 0 and (data := self._next_chunk()) is not None:
                parts.append(data)
                missing -= len(data)
        except DocumentError as error:
            self._error = error
        self._buffer = b""
        if missing > 0 and self._error is not None:
            raise self._error
        if missing < 0:
            parts[-1], self._buffer = parts[-1][:missing], parts[-1][missing:]
        return b"".join(parts)

    def close(self) -> None:
        """Nothing: the file belongs to whoever opened it."""


def chunks(read: Callable[[int], bytes], size: int = CHUNK_BYTES) -> Iterator[bytes]:
    """What `read` returns until the end of its file."""
    while data := read(size):
        yield data


def unreadable(message: str) -> DocumentError:
    """The error for a file or member whose bytes cannot be obtained."""
    return MissingPayloadError(message, kind="source")


@contextmanager
def format_errors(name: str) -> Iterator[None]:
    """Turn what the library of a format raises for bad data into a `DocumentError`; I/O errors pass."""
    try:
        yield
    except EOFError:
        raise unreadable(f"the {name} data is truncated") from None
    except (NotImplementedError, ImportError) as error:
        raise unreadable(f"the {name} data cannot be read by this Python: {error}") from None
    except DocumentError, MemoryError, NoXmlError:
        raise
    except Exception as error:  # besides their own errors, they raise `IndexError`, `struct.error` and many others
        if isinstance(error, OSError) and error.errno not in (None, errno.EINVAL):  # EINVAL: a seek to a corrupt offset
            raise
        raise unreadable(f"the {name} data is truncated or corrupt: {error}") from error


@dataclass(slots=True)
class Budget:
    """What one file has unpacked to, at all levels of nesting together."""

    limits: Limits
    packed: int = 0
    unpacked: int = 0
    members: int = 0
    exceeded: LimitError | None = None
    """Once it is set, nothing more of the file is read."""

    def charge(self, source: Iterable[bytes]) -> Iterator[bytes]:
        """Count chunks as unpacked bytes."""
        for data in source:
            self.unpacked += len(data)
            self.check()
            yield data

    def check(self, size: int = 0, members: int = 0) -> None:
        """Raise `LimitError` unless there is room for so many more bytes and members."""
        limits, size = self.limits, self.unpacked + size
        if self.members + members > limits.archive_members:
            message = f"has more than {limits.archive_members:,} members: raise limits.archive_members"
        elif size > limits.unpacked_bytes:
            message = f"unpacks to more than {limits.unpacked_bytes:,} bytes: raise limits.unpacked_bytes"
        elif size > max(_RATIO_FLOOR_BYTES, self.packed * limits.unpacked_ratio):
            message = f"unpacks to more than {limits.unpacked_ratio:,} times its size: raise limits.unpacked_ratio"
        else:
            return
        self.exceeded = LimitError(f"the file {message} if you trust it")
        raise self.exceeded
