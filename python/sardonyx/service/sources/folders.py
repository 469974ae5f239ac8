"""`FolderReader`: publishes the files that appear in a folder, each once and whole."""

from __future__ import annotations

import asyncio
import logging
import os
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta

from sardonyx.broker import Broker
from sardonyx.errors import DocumentError
from sardonyx.model import Document
from sardonyx.service.service import Service
from sardonyx.service.sources.memory import Memory
from sardonyx.service.sources.publishing import document_of, fingerprint, last_number, publish
from sardonyx.system.folders import below

__all__ = ["FolderReader"]

_logger = logging.getLogger("sardonyx")
_SETTLED_SECONDS = 2.0
"""A file that changed so lately may still be written."""
_PATIENCE_SECONDS = 60.0
"""So long a file may stay unfinished; then it is published as it is, and becomes a dead letter."""
_BYTES = 64 * 1024 * 1024
"""Files that are published together."""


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


class FolderReader:
    """Looks at a folder and the folders in it again and again. Files stay where they are.

    A file is published when it is well-formed, so that nobody sees half of one. If it changes later, it is published
    again. Names that start with a dot are left out: programs write there what they rename when it is complete.
    """

    def __init__(self, service: Service, memory: Memory, every_seconds: float) -> None:
        self._service = service
        self._memory = memory
        self._every = timedelta(seconds=every_seconds)
        self._profile = service.profile(memory.stream)
        self._unfinished: dict[str, _Unfinished] = {}
        self._broker = Broker(service.settings.broker)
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
            while new:
                some, documents = await asyncio.to_thread(self._next, new)
                items |= await self._publish(documents)
                new = new[some:]
            error = error or self._fault
        except OSError as failure:
            error = str(failure)
        except Exception as failure:
            _logger.exception("reading the folder %s failed", self._memory.source_id)
            error = f"{type(failure).__name__}: {failure}"
        await asyncio.to_thread(self._memory.keep, items, error, self._every)

    async def _publish(self, files: Sequence[tuple[_File, Document]]) -> dict[str, str]:
        """Publish the contents of files, unless only their times have changed; returns their marks."""
        contents = {file.name: fingerprint(document.payload or b"") for file, document in files}
        documents, since = [], []
        for file, document in files:
            # Size, time, hash, and the last number of a document when that was published.
            *_, content, number = self._memory.items.get(file.name, "").rjust(3).split(" ")
            if content != contents[file.name]:
                documents.append(document)
                since.append(int(number or 0) if content else 0)
        await publish(self._service, documents, since=since)
        last = await asyncio.to_thread(last_number, self._service)
        return {file.name: f"{file.mark} {contents[file.name]} {last}" for file, _ in files}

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
            files[name] = _File(name, path, f"{status.st_size} {status.st_mtime_ns}", status.st_mtime)
        fault = next(iter(found.faults), None)
        return files, None if fault is None else f"{fault.filename}: {fault.strerror}"

    def _next(self, files: Sequence[_File]) -> tuple[int, list[tuple[_File, Document]]]:
        """How many of the files were looked at, and the documents of those that are complete."""
        documents: list[tuple[_File, Document]] = []
        size = 0
        for number, file in enumerate(files):
            if size > _BYTES:
                return number, documents
            try:
                document = self._read(file)
            except OSError as fault:
                # It is tried again at the next look, and keeps back no other file.
                self._fault = f"{file.path}: {fault.strerror}"
                continue
            if document is not None:
                documents.append((file, document))
                size += len(document.payload or b"")
        return len(files), documents

    def _read(self, file: _File) -> Document | None:
        """A file as a document; None if it may still be written."""
        age = time.time() - file.changed_at
        known = self._unfinished.get(file.name)
        if known is None or known.mark != file.mark:
            known = self._unfinished[file.name] = _Unfinished(file.mark, time.monotonic())
            if age < _SETTLED_SECONDS:
                return None
        # The clock of a file server may be another one.
        has_time = age < _PATIENCE_SECONDS and time.monotonic() - known.since < _PATIENCE_SECONDS
        if known.is_broken and has_time:
            return None
        try:
            with open(file.path, "rb") as opened:
                payload = opened.read(self._service.settings.broker.limits.document_bytes + 1)
        except FileNotFoundError:
            return None
        try:
            self._broker.match(payload)
            facts = None if self._profile is None else self._profile.facts(payload)
        except DocumentError:
            known.is_broken = True
            if has_time:
                return None
            facts = None
        del self._unfinished[file.name]
        return document_of(payload, facts, file.name, self._memory.stream)
