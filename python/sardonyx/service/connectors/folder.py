"""`FolderReader`: publishes the files that appear in a folder, each once and whole."""

from __future__ import annotations

import asyncio
import hashlib
import logging
import os
import time
from collections.abc import Generator, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import timedelta
from typing import IO

from sardonyx.broker import Broker
from sardonyx.errors import DocumentError
from sardonyx.inputs.documents import FileReader, Item
from sardonyx.model import DeadLetter, Document
from sardonyx.service.intake.deduplication import document_of, documents_of, last_number, publish
from sardonyx.service.service import Service
from sardonyx.service.sources.error_log import ErrorLog
from sardonyx.service.sources.memory import Memory
from sardonyx.service.sources.upgrade import not_published_whole
from sardonyx.store import sources
from sardonyx.system.folders import below

__all__ = ["FolderReader"]

_logger = logging.getLogger("sardonyx")
_SETTLED_SECONDS = 2.0
"""A file that changed so lately may still be written."""
_PATIENCE_SECONDS = 60.0
"""So long a file may stay unfinished; then it is published as it is, and becomes a dead letter."""
_BYTES = 64 * 1024 * 1024
"""How much is read before it is published."""
_DOCUMENT_BYTES = 4096
"""What a document counts beside its payload."""


@dataclass(frozen=True, slots=True)
class _File:
    """A file as it is now. `mark` changes with it."""

    name: str
    path: str
    mark: str
    changed_at: float


@dataclass(slots=True)
class _Unfinished:
    """A file that may still be written, and since when it has been seen so."""

    mark: str
    since: float
    is_broken: bool = False


@dataclass(slots=True)
class _Batch:
    """What is published together: many small files, or a part of a large one."""

    documents: list[Document] = field(default_factory=list)
    since: list[int] = field(default_factory=list)
    """See `publish`."""
    letters: list[DeadLetter] = field(default_factory=list)
    marks: dict[str, str] = field(default_factory=dict)
    """Size, time and hash of the files that end in this batch."""


class FolderReader:
    """Looks at a folder and the folders in it again and again. Files stay where they are.

    A file is published when it is well-formed, so that nobody sees half of one. If it changes later, it is published
    again; of an archive or a dump, only the documents that are new. Names that start with a dot are left out:
    programs write there what they rename when it is complete.
    """

    def __init__(self, service: Service, memory: Memory, every_seconds: float, record: str | None = None) -> None:
        self._service = service
        self._memory = memory
        self._every = timedelta(seconds=every_seconds)
        self._reader = FileReader.of(record, service.settings.broker.dtd, service.settings.broker.limits)
        self._batch = _Batch()
        self._unfinished: dict[str, _Unfinished] = {}
        self._broker = Broker(service.settings.broker)
        self._errors = ErrorLog(memory.source_id, memory.stream, service.clock)
        self._look_seconds = 0.0
        """How long it took to find out what is new, without publishing it."""
        self._fault: str | None = None
        """Which file could not be read at this look, and why."""

    async def run(self) -> None:
        """Look at it until this is cancelled."""
        while True:
            await self.look()
            # Looking at a very large folder takes a while, and must not keep a processor busy.
            await asyncio.sleep(max(self._every.total_seconds(), 10 * self._look_seconds))

    async def look(self) -> None:
        """Publish the files that are new and complete."""
        known, items, error = self._memory.items, self._memory.present, None
        self._fault = None
        try:
            started = time.monotonic()
            found, error = await asyncio.to_thread(self._files)
            still = {name: known[name] for name in found if name in known}
            items = still if error is None else items | still
            new = [file for name, file in found.items() if not f"{known.get(name, '')} ".startswith(f"{file.mark} ")]
            self._look_seconds = time.monotonic() - started
            batches = self._batches(new)
            while new and (batch := await asyncio.to_thread(next, batches, None)):
                items |= await self._publish(batch)
            error = error or self._fault
        except OSError as failure:
            error = str(failure)
        except Exception as failure:
            _logger.exception("reading the folder %s failed", self._memory.source_id)
            error = f"{type(failure).__name__}: {failure}"
        self._errors.note(error)
        await asyncio.to_thread(self._memory.keep, items, error, self._every)

    async def _publish(self, batch: _Batch) -> dict[str, str]:
        """Publish a batch; returns the marks of its files."""
        await publish(self._service, batch.documents, since=batch.since)
        if batch.letters:
            await asyncio.to_thread(sources.refuse, self._service.store, self._memory.stream, batch.letters)
        last = await asyncio.to_thread(last_number, self._service)
        return {name: f"{mark} {last}" for name, mark in batch.marks.items()}

    def _files(self) -> tuple[Mapping[str, _File], str | None]:
        """All files by name, and what cannot be looked into."""
        folder = self._memory.source_id
        found = below(folder)
        files: dict[str, _File] = {}
        for path in found.files:
            try:
                status = os.stat(path)
            except OSError:
                continue  # it is gone again
            name = os.fsencode(os.path.relpath(path, folder)).decode("utf-8", "backslashreplace")
            files[name] = _File(name, path, _mark(status), status.st_mtime)
        fault = next(iter(found.faults), None)
        return files, None if fault is None else f"{fault.filename}: {fault.strerror}"

    def _batches(self, files: Sequence[_File]) -> Iterator[_Batch]:
        """The files that are complete. Each batch takes a bounded time to read, so that polling can be stopped."""
        self._batch, size = _Batch(), 0
        for file in files:
            try:
                for read in self._read(file):
                    if (size := size + read) > _BYTES:
                        yield self._batch
                        self._batch, size = _Batch(), 0
            except FileNotFoundError:
                continue
            except OSError as fault:
                # It is tried again at the next look, and keeps back no other file.
                self._fault = f"{file.path}: {fault.strerror}"
        yield self._batch

    def _read(self, file: _File) -> Iterator[int]:
        """Add a file to the batch, unless it may still be written; yields the bytes read, step by step."""
        age = time.time() - file.changed_at
        known = self._unfinished.get(file.name)
        if known is None or known.mark != file.mark:
            known = self._unfinished[file.name] = _Unfinished(file.mark, time.monotonic())
            if age < _SETTLED_SECONDS:
                return
        # The clock of a file server may be another one.
        has_time = age < _PATIENCE_SECONDS and time.monotonic() - known.since < _PATIENCE_SECONDS
        if known.is_broken and has_time:
            return
        # Size, time, hash, and the last number of a document when that was published.
        *_, published, number = self._memory.items.get(file.name, "").rjust(3).split(" ")
        with open(file.path, "rb") as opened:
            content, kept = yield from self._inspect(opened, has_time)
            known.is_broken = content is None
            if content is None:
                return
            if content != published:
                if _mark(os.fstat(opened.fileno())) != file.mark:
                    return  # it is being written again
                opened.seek(0)
                for item in kept or self._reader.items(opened, file.path):
                    # The unchanged members and records of a changed file are duplicates.
                    since = int(number or 0) if published and not item.suffix else 0
                    self._add(file.name + item.suffix, item.payload, since)
                    yield _size(item)
        del self._unfinished[file.name]
        self._batch.marks[file.name] = f"{file.mark} {content}"

    def _inspect(self, opened: IO[bytes], has_time: bool) -> Generator[int, None, tuple[str | None, list[Item]]]:
        """The hash of a file's content; None if it has time left and looks unfinished. Yields as `_read`.

        If the file is one document, that is returned too. Archives and dumps may not fit in memory.
        """
        digest, last = hashlib.blake2b(digest_size=8), None  # of one document, this is its `fingerprint`
        for last in self._reader.items(opened, "", on_skip=lambda _: None):
            digest.update(last.suffix.encode())
            digest.update(last.payload if isinstance(last.payload, bytes) else last.payload.kind.encode())
            yield _size(last)
        if has_time and last is not None and not self._ends_well(last):
            return None, []
        return digest.hexdigest(), [last] if last and not last.suffix and isinstance(last.payload, bytes) else []

    def _ends_well(self, last: Item) -> bool:
        if isinstance(last.payload, DocumentError):
            return False
        try:
            for document in [] if last.suffix else documents_of(self._service, self._memory.stream, last.payload, "-"):
                self._broker.match(document)
        except DocumentError:
            return False
        return True

    def _add(self, name: str, payload: bytes | DocumentError, since: int) -> None:
        if isinstance(payload, DocumentError):
            self._batch.letters.append(replace(DeadLetter.of(payload), document_id=name))
            return
        try:
            documents = documents_of(self._service, self._memory.stream, payload, name)
        except DocumentError:  # publishing makes it a dead letter that keeps the payload
            documents = [document_of(payload, None, name, self._memory.stream)]
        documents = not_published_whole(self._service, self._memory.stream, name, payload, documents)
        self._batch.documents += documents
        self._batch.since += [since] * len(documents)


def _mark(status: os.stat_result) -> str:
    return f"{status.st_size} {status.st_mtime_ns}"


def _size(item: Item) -> int:
    return _DOCUMENT_BYTES + (len(item.payload) if isinstance(item.payload, bytes) else 0)
