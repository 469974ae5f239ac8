"""Small files that each hold one plain document, read straight into one Arrow array."""

from __future__ import annotations

import io
import os
from array import array
from collections.abc import Iterator
from functools import cached_property
from itertools import pairwise

import pyarrow as pa

from sardonyx.inputs.concatenated import may_be_concatenated
from sardonyx.inputs.containers import HEAD_BYTES, container_format
from sardonyx.inputs.rows import Rows
from sardonyx.model import Document, is_unicode

__all__ = ["SmallFiles"]

_RUN_BYTES = 4 * 1024 * 1024
_RUN_FILES = 8192
_FEW_FILES = 64
"""Fewer files become objects, because each Arrow array has a fixed cost."""
_TAG_START = ord("<")


def _read_into(descriptor: int, room: memoryview) -> int:
    if hasattr(os, "readv"):  # it needs one system call fewer than a file object
        return os.readv(descriptor, [room])
    # On Windows, `FileIO` also switches the descriptor from text to binary mode.
    with io.FileIO(descriptor, closefd=False) as file:
        return file.readinto(room) or 0


class SmallFiles:
    """Collects a run of consecutive files. Not thread-safe."""

    def __init__(self, stream: str | None, most_bytes: int, *, splits: bool = False) -> None:
        """It takes files up to `most_bytes`, but no concatenated documents if the general reader `splits` these."""
        self._splits = splits
        self._stream, self._most_bytes = stream, most_bytes
        self._names, self._ends = list[str](), [0]
        self.is_full = False
        """Whether `take` must be called before the next `add`."""

    @cached_property
    def _buffer(self) -> memoryview:
        return memoryview(pa.allocate_buffer(_RUN_BYTES + self._most_bytes)).cast("B")

    def add(self, name: str, path: str | None = None, listed_bytes: int = 0) -> bool:
        """Read a regular file. False if it needs the general reader: it is large, packed, empty or unreadable.

        `name` is the id of the document, and by default also the path. `listed_bytes` is the size in a listing,
        which saves a system call if the file still has it.
        """
        start = self._ends[-1]
        room = self._buffer[start : start + self._most_bytes]
        try:
            descriptor = os.open(path or name, os.O_RDONLY)
            try:
                size = _read_into(descriptor, room)
                is_complete = size == listed_bytes < self._most_bytes or not os.read(descriptor, 1)
                if not (size and is_complete):
                    return False
            finally:
                os.close(descriptor)
        except OSError:
            return False
        if room[0] != _TAG_START and container_format(bytes(room[: min(size, HEAD_BYTES)])) is not None:
            return False
        if self._splits and may_be_concatenated(room[:size].tobytes()):
            return False
        self._names.append(name)
        self._ends.append(start + size)
        self.is_full = start + size >= _RUN_BYTES or len(self._names) >= _RUN_FILES
        return True

    def take(self) -> Iterator[Document | Rows]:
        """The documents that were added since the last call, with the names of their files as ids."""
        if not self._names:
            return
        names, ends, buffer = self._names, self._ends, self._buffer
        self._names, self._ends, self.is_full = [], [0], False
        if len(names) < _FEW_FILES or not is_unicode("".join(names)):
            for name, (start, end) in zip(names, pairwise(ends), strict=True):
                yield Document(str(name), bytes(buffer[start:end]), self._stream)
            return
        del self._buffer  # the array keeps it, so the next run gets a new one
        buffers = [None, pa.py_buffer(array("i", ends)), pa.py_buffer(buffer)]
        payloads = pa.Array.from_buffers(pa.binary(), len(names), buffers)
        columns = pa.record_batch({"document_id": pa.array(names, pa.large_string()), "payload": payloads})
        yield Rows("", self._stream, 1, columns)
