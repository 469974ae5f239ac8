"""From the splits of a task to batches of documents."""

from __future__ import annotations

import errno
import logging
import os
import shutil
import tempfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import IO, TypeVar

from sardonyx.errors import MissingPayloadError
from sardonyx.inputs import rows
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.file_batches import Batch, batches
from sardonyx.inputs.files import Run
from sardonyx.inputs.items import Dump, Item, Records
from sardonyx.inputs.ranges import ByteRange
from sardonyx.inputs.small_files import SmallFiles
from sardonyx.inputs.streams import unreadable
from sardonyx.model import DeadLetter
from sardonyx.spark.sources.local_files import settled_times, without_scheme
from sardonyx.spark.sources.splits import Split
from sardonyx.spark.sources.storage import REQUEST_BYTES, LocalStorage, Storage, Version

__all__ = ["SplitReader"]

_SMALL_FILE_BYTES = 256 * 1024
_RUN_BYTES = 4 * 1024 * 1024
_T = TypeVar("_T")
_LOG = logging.getLogger("sardonyx")


@dataclass(frozen=True, slots=True)
class SplitReader:
    """Reads splits as `sardonyx convert` reads files. Thread-safe and picklable.

    A missing or corrupt file is a dead letter. Methods raise `OSError` where another attempt may succeed, as after an
    outage, and where the rows might come from two versions of a file.
    """

    storage: Storage
    reader: FileReader
    stream: str | None = None
    columns: rows.DocumentColumns | None = rows.DEFAULT_COLUMNS
    """The columns of Parquet and JSON Lines files. With None, no file is taken for a table of documents."""
    waits: bool = False
    """Whether to wait for local files that are still being written."""
    on_open: Callable[[str, tuple[int, int] | None], None] | None = None
    """Gets the path of each file, and after waiting for the file, its local path and its `settled_times`."""

    def is_table(self, split: Split) -> bool:
        """Whether each row of the file is a document."""
        return self.columns is not None and rows.holds_many(split.name, self.reader)

    def batches(self, splits: Iterable[Split]) -> Iterator[Batch]:
        """The documents of the splits, in their order."""
        return batches(self.runs(splits))

    def runs(self, splits: Iterable[Split]) -> Iterator[Run]:
        """The same documents, before they are gathered into batches."""
        reader, is_local = self.reader, isinstance(self.storage, LocalStorage)
        small_files = SmallFiles(self.stream, min(_SMALL_FILE_BYTES, reader.limits.document_bytes))
        are_plain = is_local and reader.record is None and reader.extract is None and reader.entities is None
        for split in splits:
            if self.on_open is not None:
                self.on_open(split.path, None)
            if self.waits and is_local:
                self._wait(without_scheme(split.path))
            may_be_small = are_plain and split.size <= _SMALL_FILE_BYTES and not (split.error or self.is_table(split))
            if not (may_be_small and small_files.add(split.name, without_scheme(split.path), split.size)):
                yield from small_files.take()
                yield from self._read(split, self.file_runs, self.unreadable)
            elif small_files.is_full:
                yield from small_files.take()
        yield from small_files.take()

    def file_runs(self, split: Split, file: IO[bytes]) -> Iterator[Run]:
        """The documents of a split whose file is open. For a whole file, it need not be seekable."""
        if isinstance(split.part, ByteRange) or self.columns is None or not self.is_table(split):
            yield from self._named(split.name, self._file_items(split, file))
        elif file.seekable() or not rows.is_parquet(split.name):
            yield from rows.read_runs(split.name, self.stream, file, self.columns, split.part)
        else:
            with tempfile.SpooledTemporaryFile(_RUN_BYTES) as copy:
                shutil.copyfileobj(file, copy)
                yield from rows.read_runs(split.name, self.stream, copy, self.columns)

    def items(self, split: Split) -> Iterator[Item | Records]:
        """The documents of a split that is no table, with their numbers and offsets instead of ids."""
        return self._read(split, self._file_items, lambda _, reason: self.reader.failure(unreadable(reason)))

    def unreadable(self, split: Split, reason: str) -> Run:
        """The dead letter of a file that cannot be opened."""
        return DeadLetter.of(MissingPayloadError(reason, document_id=split.name))

    def _file_items(self, split: Split, file: IO[bytes]) -> Iterator[Item | Records]:
        if isinstance(split.part, ByteRange):
            return split.part.runs(file, split.name, self.reader, _LOG.warning, _RUN_BYTES)
        return self.reader.runs(file, split.name, run_bytes=_RUN_BYTES)

    def _named(self, name: str, runs: Iterable[Item | Records]) -> Iterator[Run]:
        for run in runs:
            yield run.document(name, self.stream) if isinstance(run, Item) else Dump(name, self.stream, run)

    def _wait(self, path: str) -> None:
        with suppress(OSError):  # opening the file reports it
            times = settled_times(path)
            if self.on_open is not None:
                self.on_open(path, times)

    def _read(
        self, split: Split, read: Callable[[Split, IO[bytes]], Iterator[_T]], failure: Callable[[Split, str], _T]
    ) -> Iterator[_T]:
        if split.error is not None:
            yield failure(split, split.error)
            return
        try:
            file = self.storage.open(split.path)
        except OSError as error:
            if not self.storage.is_about_file(error, split.path):
                error.add_note(f"every executor must be able to open {split.path}")
                raise
            yield failure(split, str(error))
            return
        with file:
            version = split.version or self._version_to_keep(split, file)
            self._check(split, version)
            yield from read(split, file)
            self._check(split, version)

    def _version_to_keep(self, split: Split, file: IO[bytes]) -> Version | None:
        """An object that takes several requests may be replaced between them, unlike an open local file."""
        if isinstance(self.storage, LocalStorage):
            return None
        size = file.seek(0, os.SEEK_END)
        file.seek(0)
        return (size, self.storage.version(split.path)[1]) if size > REQUEST_BYTES else None

    def _check(self, split: Split, version: Version | None) -> None:
        if version is not None and self.storage.version(split.path) != version:
            moment = "while it was read" if split.part is None else "since it was divided among tasks"
            raise OSError(errno.ESTALE, f"{split.path} has changed {moment}; read it again")
