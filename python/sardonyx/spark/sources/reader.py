"""From the splits of a task to their documents. Every job on Spark opens its files here."""

from __future__ import annotations

import errno
import logging
import os
import shutil
import tempfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import IO, NamedTuple

import pyarrow as pa

from sardonyx.errors import MissingPayloadError
from sardonyx.inputs import rows
from sardonyx.inputs.cells import split_rows
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.files import Run
from sardonyx.inputs.items import Dump, Item, Records
from sardonyx.inputs.ranges import ByteRange
from sardonyx.inputs.small_files import SmallFiles
from sardonyx.inputs.streams import unreadable
from sardonyx.spark.sources.storage import REQUEST_BYTES, LocalStorage, Storage, Version, without_scheme
from sardonyx.system.growing import wait_for_writer

__all__ = ["REPLACED", "OnOpen", "Split", "SplitReader", "WholeFiles"]

type OnOpen = Callable[[str, tuple[int, int] | None], None]
"""Gets the path of each file, and after waiting for its writer, its `st_mtime` in milliseconds and `st_ctime_ns`."""

_SMALL_FILE_BYTES = 256 * 1024
_RUN_BYTES = 4 * 1024 * 1024
REPLACED = (
    "the file has changed since the stream took it, and a stream reads each name once: give the new content a new name"
)
_LOG = logging.getLogger("sardonyx")


class Split(NamedTuple):
    """A file, or a part of a file."""

    path: str
    """An absolute path, or a URI without percent-encoding."""
    name: str
    """The start of the ids of its documents."""
    size: int = 0
    """The bytes to read, for balancing the tasks."""
    version: Version | None = None
    """The version of the file in which `part` was found."""
    part: rows.RowGroups | ByteRange | None = None
    error: str | None = None
    """Why the path cannot be read, if the listing or the JVM has shown that."""
    content: IO[bytes] | None = None
    """The file, if the JVM has opened it. It is valid until the task takes its next split."""
    listing: pa.RecordBatch | None = None
    """The rows of Spark's listing, of which `row` describes this file."""
    row: int = 0
    is_replaced: bool = False
    """Whether the stream has taken a file of this name before, so that this one is a dead letter."""


class WholeFiles(NamedTuple):
    """The files that a task has read without a scan for several documents. The rows of tables are not among them."""

    reader: FileReader
    names: set[str]


@dataclass(frozen=True, slots=True)
class SplitReader:
    """Reads splits as `sardonyx convert` reads files. Thread-safe and picklable.

    A corrupt file is a dead letter. Methods raise `OSError` where another attempt may succeed, as after an outage, and
    where the rows might come from two versions of a file.
    """

    storage: Storage
    reader: FileReader
    stream: str | None = None
    columns: rows.DocumentColumns | None = None
    """The columns of Parquet and JSON Lines files. With None, no file is taken for a table of documents."""
    waits: bool = False
    """Whether to wait for local files that are still being written."""
    on_open: OnOpen | None = None
    needs_files: bool = False
    """Whether a listed file that cannot be opened fails the task, instead of being a dead letter."""
    splits_rows: bool = True
    """False for the `record` of a draft, which is for files: as in `read_tables`, each row stays one document."""

    def is_table(self, split: Split) -> bool:
        """Whether the documents are in the rows of the file."""
        return self.columns is not None and rows.holds_many(split.name, None if self.columns.are_named else self.reader)

    def runs(self, splits: Iterable[Split], whole_files: set[str] | None = None) -> Iterator[Run]:
        """The documents of the splits, in their order. `whole_files` collects the ids of the files read whole."""
        most_bytes = min(_SMALL_FILE_BYTES, self.reader.limits.document_bytes)
        scans = self.reader.needs_records and not self.reader.splits_late
        small_files = SmallFiles(self.stream, most_bytes, splits=scans)
        are_plain = isinstance(self.storage, LocalStorage) and self.reader.keeps_payloads
        for split in splits:
            self._begin(split)
            is_plain = are_plain and not (split.error or split.is_replaced or split.content or self.is_table(split))
            may_be_small = is_plain and split.size <= _SMALL_FILE_BYTES
            if not (may_be_small and small_files.add(split.name, without_scheme(split.path), split.size)):
                yield from small_files.take()
                for part in self._read(split):
                    if whole_files is not None and isinstance(part, Item) and part.record is None:
                        whole_files.add(split.name + part.member)
                    yield self._named(split.name, part)
                continue
            if whole_files is not None:
                whole_files.add(split.name)
            if small_files.is_full:
                yield from small_files.take()
        yield from small_files.take()

    def parts(self, split: Split) -> Iterator[Item | Records | Run]:
        """The documents of one split. Outside tables, they have their members and numbers instead of ids."""
        self._begin(split)
        return self._read(split)

    def _named(self, name: str, part: Item | Records | Run) -> Run:
        if isinstance(part, Records):
            return Dump(name, self.stream, part)
        return part.document(name, self.stream) if isinstance(part, Item) else part

    def _begin(self, split: Split) -> None:
        times = None
        if self.waits and isinstance(self.storage, LocalStorage):
            with suppress(OSError, ValueError):  # opening the file reports it
                status = wait_for_writer(without_scheme(split.path))
                times = status.st_mtime_ns // 10**6, status.st_ctime_ns
        if self.on_open is not None:
            self.on_open(split.path, times)

    def _read(self, split: Split) -> Iterator[Item | Records | Run]:
        if split.is_replaced:
            yield Item("", None, unreadable(REPLACED))
        elif split.content is not None:
            yield from self._parts(split, split.content)
        elif not isinstance(file := self._open(split), str):
            with file:
                version = split.version or self._version_to_keep(split, file)
                self._check(split, version)
                yield from self._parts(split, file)
                self._check(split, version)
        elif self.columns is None or not self.columns.is_strict:
            yield self.reader.failure(unreadable(file))
        else:
            yield Item("", None, MissingPayloadError(file))

    def _open(self, split: Split) -> IO[bytes] | str:
        """The file, or the message of its dead letter."""
        if split.error is not None and split.listing is not None and self.needs_files:
            raise FileNotFoundError(f"{split.path} was listed, but cannot be opened: {split.error}")
        try:
            return split.error or self.storage.open(split.path)
        except (OSError, ValueError) as error:  # the user's column of paths may hold any text
            if self.needs_files or (isinstance(error, OSError) and not self.storage.is_about_file(error, split.path)):
                error.add_note(f"{split.path} was listed, so it must stay, and every executor must be able to open it")
                raise
            return str(error)

    def _parts(self, split: Split, file: IO[bytes]) -> Iterator[Item | Records | Run]:
        if isinstance(split.part, ByteRange):
            yield from split.part.runs(file, split.name, self.reader, _LOG.warning, _RUN_BYTES)
        elif self.columns is None or not self.is_table(split):
            yield from self.reader.runs(file, split.name, run_bytes=_RUN_BYTES)
        elif rows.is_parquet(split.name) and not file.seekable():
            with tempfile.SpooledTemporaryFile(_RUN_BYTES) as copy:
                shutil.copyfileobj(file, copy)
                yield from self._parts(split, copy)
        else:
            table = rows.read_runs(split.name, self.stream, file, self.columns, split.part)
            yield from split_rows(self.reader if self.splits_rows else replace(self.reader, record=None), table)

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
