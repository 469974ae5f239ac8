"""Reading a pipe, a socket or a terminal without waiting for bytes that have not been written yet."""

from __future__ import annotations

import io
import os
import select
import signal
import stat
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from tempfile import SpooledTemporaryFile
from typing import IO, cast

from sardonyx.inputs.streams import CHUNK_BYTES, PAUSE, Stream, chunks

__all__ = ["OpenRecord", "PipeLines", "arriving_chunks", "calling_in_silence"]

_GATHERING_SECONDS = 0.02
"""Pauses are at least so far apart, so that the documents of a busy writer still come in large batches."""
_OPEN_RECORD_SECONDS = 10.0
"""A record that is still growing after so long has probably lost its end tag."""
_WAIT_SECONDS = 0.25
"""Python handles a signal that comes just before a blocking read only after that read, so no wait may be longer."""
_in_silence: ContextVar[Callable[[], None] | None] = ContextVar("in_silence", default=None)


@contextmanager
def calling_in_silence(function: Callable[[], None]) -> Iterator[None]:
    """In the block, a read that waits for a pipe calls a function a few times a second. The pipes must be unread.

    The wait also ends after a Ctrl-C whose exception was lost, as happens when it is raised in a finaliser.
    """
    is_interrupted = False

    def interrupt(*_: object) -> None:
        nonlocal is_interrupted
        is_interrupted = True
        raise KeyboardInterrupt

    def call() -> None:
        if is_interrupted:
            raise KeyboardInterrupt
        function()

    is_main = threading.current_thread() is threading.main_thread()
    handles_signal = is_main and signal.getsignal(signal.SIGINT) is signal.default_int_handler
    token = _in_silence.set(call)
    try:
        if handles_signal:
            signal.signal(signal.SIGINT, interrupt)
        yield
    finally:
        _in_silence.reset(token)
        if handles_signal:
            signal.signal(signal.SIGINT, signal.default_int_handler)


def arriving_chunks(file: IO[bytes]) -> Iterator[bytes]:
    """The bytes of a file. Those of a pipe come as they arrive, with `PAUSE` before each long wait for more."""
    if (descriptor := _pipe_descriptor(file)) is None:
        yield from chunks(file.read)
        return
    # A wrapper that changes only `read` may forward `read1` to the file inside it, or inherit one that raises.
    has_read1 = getattr(type(file), "read1", None) not in (None, io.BufferedIOBase.read1)
    deadline = None
    read = cast("io.BufferedIOBase", file).read1 if has_read1 else file.read
    # Only here the descriptor tells whether a read would block. Other files have further buffers, or timeouts.
    can_wait = type(file) is io.BufferedReader and type(file.raw) is io.FileIO and hasattr(select, "poll")
    is_buffer_empty = _in_silence.get() is not None
    while True:
        if can_wait and is_buffer_empty:
            _wait_for(descriptor)
        if not (data := read(CHUNK_BYTES)):
            return
        # Once its buffer is empty, `read1` bypasses it.
        is_buffer_empty = is_buffer_empty or len(data) < CHUNK_BYTES
        yield data
        deadline = deadline or time.monotonic() + _GATHERING_SECONDS
        if not _becomes_readable(descriptor, max(deadline - time.monotonic(), 0)):
            yield PAUSE
            deadline = None


class OpenRecord:
    """Warns of a record of a pipe that does not end, since the records after it count as its children."""

    def __init__(self, name: str, warn: Callable[[str], None]) -> None:
        self._name = name
        self._warn = warn
        self._record: tuple[int, int] | None = None
        self._first_seen: float | None = None
        """When the pipe first paused inside the record; None after the warning."""

    def note_pause(self, record: tuple[int, int] | None) -> None:
        """Note the number and the line of the record inside which the pipe has paused, if there is one."""
        if record != self._record:
            self._record = record
            self._first_seen = time.monotonic()
        elif record and self._first_seen is not None and time.monotonic() - self._first_seen >= _OPEN_RECORD_SECONDS:
            self._first_seen = None
            self._warn(
                f"in {self._name!r}, the record in line {record[1]} has not ended for {_OPEN_RECORD_SECONDS:.0f} s. If "
                "it lacks its end tag, the records after it are held back until the next XML declaration or the end "
                "of the pipe"
            )

    def note_end(self) -> None:
        """Note that a record has ended."""
        self._record = None

    def read(self, content: Stream, size: int) -> bytes | None:
        """`Stream.read_or_pause`, with a warning if Ctrl-C comes after a pause inside a record."""
        try:
            return content.read_or_pause(size)
        except KeyboardInterrupt:
            if self._record is not None:
                place = f"in {self._name!r}, the record in line {self._record[1]}"
                self._warn(f"{place} has no end yet, so it and any records after it may be missing")
            raise


class PipeLines:
    """The lines of a pipe, with a way to ask whether the next one has arrived. Not thread-safe."""

    def __init__(self, file: IO[bytes]) -> None:
        self._chunks = arriving_chunks(file)
        self._lines: deque[bytes] = deque()
        self._unfinished = bytearray()

    def __iter__(self) -> Iterator[bytes]:
        while self._lines or self._read() is not None:
            if self._lines:
                yield self._lines.popleft()
        if self._unfinished:
            yield bytes(self._unfinished)

    def is_paused(self) -> bool:
        """Whether the writer pauses before the end of the next line that is not blank."""
        while not any(map(bytes.strip, self._lines)):
            if (data := self._read()) is None or data is PAUSE:
                return data is PAUSE
        return False

    def _read(self) -> bytes | None:
        if data := next(self._chunks, None):
            *ends, rest = data.split(b"\n")
            for end in ends:
                self._lines.append(b"".join((self._unfinished, end, b"\n")))
                self._unfinished.clear()
            self._unfinished += rest
        return data


def _pipe_descriptor(file: IO[bytes]) -> int | None:
    """The descriptor of a file, unless it has none or is a regular file."""
    if isinstance(file, SpooledTemporaryFile):  # `fileno` would write it to the disk
        return None
    try:
        descriptor = file.fileno()
        return None if stat.S_ISREG(os.fstat(descriptor).st_mode) else descriptor
    except AttributeError, NotImplementedError, OSError, ValueError:
        return None


def _wait_for(descriptor: int) -> None:
    """Wait until a read would not block, or until the system says that it cannot tell."""
    poller = select.poll()
    poller.register(descriptor, select.POLLIN)
    while not poller.poll(_WAIT_SECONDS * 1000):
        if (function := _in_silence.get()) is not None:
            function()


def _becomes_readable(descriptor: int, timeout_seconds: float) -> bool:
    """False also where the system cannot tell, as on Windows. A needless pause only makes a batch smaller."""
    if not hasattr(select, "poll"):
        return False
    poller = select.poll()
    poller.register(descriptor, select.POLLIN)
    return any(events != select.POLLNVAL for _, events in poller.poll(timeout_seconds * 1000))
