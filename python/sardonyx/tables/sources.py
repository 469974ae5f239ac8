"""The input of a conversion. It is looked at for a dump's records, for a sample, and in full."""

from __future__ import annotations

import io
import sys
import threading
from collections import deque
from collections.abc import Generator, Iterable, Iterator
from contextlib import closing
from typing import IO, Any, cast

from sardonyx.errors import SettingsError
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.file_batches import Batch, batches, read_ahead
from sardonyx.inputs.files import Paths, Run, Warn, find_files, has_pipes, path_list, read_runs, without_repeats
from sardonyx.inputs.rows import holds_many
from sardonyx.inputs.streams import Stream, chunks
from sardonyx.model import DeadLetter

__all__ = ["GivenSource", "Paths", "Source", "path_list"]

type GivenSource = Paths | bytes | IO[bytes]

_HEAD_BYTES = 5 * 1024 * 1024
"""How much of an open file is held to recognise a dump."""


class _PeekedFile(io.RawIOBase):
    """An open file whose head can be looked at before it is read."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file, self._content = file, Stream(chunks(self._read_file))
        self.peek = self._content.peek

    def _read_file(self, size: int) -> bytes:
        if getattr(self._file, "closed", False):
            raise SettingsError("the file was closed before the tables were read; use them inside its `with` block")
        return self._file.read(size)

    def read(self, size: int = -1) -> bytes:
        return self._content.read(size)


class Source:
    """Files by their names, or the content of one file. Not thread-safe."""

    is_in_memory = False
    """Whether the input is a list or a table of documents."""

    def __init__(self, given: GivenSource, warn: Warn) -> None:
        """Find the files. Raises `FileNotFoundError` and `TypeError`."""
        self.names: list[str | DeadLetter] = []
        self.warn, self._content_name = warn, "-"
        self._content: Any = None
        if isinstance(given, io.TextIOBase):
            raise TypeError("source is a text file; open it in binary mode")
        if isinstance(given, bytes | bytearray | memoryview):
            self._content = bytes(given)
        elif hasattr(given, "read"):
            self._content = _PeekedFile(cast("IO[bytes]", given))
            if isinstance(name := getattr(given, "name", None), str):
                self._content_name, self.names = name, [name]
        elif (paths := path_list(given)) == ["-"]:
            self._content = _PeekedFile(sys.stdin.buffer)
        else:
            self.names = without_repeats(find_files(paths, warn))
        self.is_pipe = isinstance(self._content, _PeekedFile) or has_pipes(self.names)
        self._sampled: deque[Run] = deque()
        self._after_sample: Iterator[Run] | None = None
        self._was_read = False

    def has_own_ids(self, reader: FileReader) -> bool:
        """Whether the input states the ids of its documents, which may then repeat."""
        return any(holds_many(name, reader) for name in self.names if isinstance(name, str))

    def can_split_late(self, reader: FileReader) -> bool:
        """Whether a pass may set `splits_late`: the documents are files as they were stored, and no rows of tables."""
        has_files = bool(self.names) or self._content is not None
        return has_files and reader.can_split_late and not self.has_own_ids(reader)

    def split_late(self, batch: Batch, failed_rows: Iterable[int], reader: FileReader, *, warns: bool) -> list[Batch]:
        """The batch again, with the failed files split if they hold several documents. Empty if no file does."""
        warn = self.warn if warns else lambda _message: None
        split = reader.split_failed(((row, batch[row]) for row in failed_rows), warn)
        if not split:
            return []
        return list(batches(run for row in range(len(batch)) for run in split.get(row) or [batch[row]]))

    def heads(self) -> list[str] | list[bytes]:
        """The argument for `find_dump`."""
        if self._content is None:
            return [name for name in self.names if isinstance(name, str)]
        return [self._content if isinstance(self._content, bytes) else self._content.peek(_HEAD_BYTES)]

    def sample(self, reader: FileReader) -> Iterator[Run]:
        """The first runs, which `batches` gives again. The runs of a pipe are kept until then."""
        if not self.is_pipe:
            yield from self._runs(reader, lambda _message: None)
            return
        self._after_sample = self._runs(reader, self.warn)
        for run in self._after_sample:
            self._sampled.append(run)
            yield run

    def batches(self, reader: FileReader, threads: int, *, warns: bool = True) -> Generator[Batch]:
        """All documents. Raises `SettingsError` if they come from a pipe that has been read."""
        warn = self.warn if warns else lambda _message: None
        if self.is_pipe:
            yield from batches(self._pipe_runs(reader))
        elif threads == 1:
            yield from batches(self._runs(reader, warn))
        else:
            stop = threading.Event()
            with closing(read_ahead(batches(self._runs(reader, warn, stop)), stop)) as ahead:
                yield from ahead

    def _pipe_runs(self, reader: FileReader) -> Iterator[Run]:
        if self._was_read:
            raise SettingsError("an open file or a pipe can be read only once; give a path to read it again")
        self._was_read = True
        while self._sampled:
            yield self._sampled.popleft()
        yield from self._after_sample or self._runs(reader, self.warn)

    def _runs(self, reader: FileReader, warn: Warn, stop: threading.Event | None = None) -> Iterator[Run]:
        if self._content is None:
            return read_runs(self.names, None, reader, warn, stop)
        return reader.document_runs(self._content, self._content_name, None, warn)
