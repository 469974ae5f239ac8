"""`FolderSource`: yields the files that appear in a folder, each once and whole."""

from __future__ import annotations

import asyncio
import hashlib
import logging
import math
import os
import re
import time
from collections.abc import AsyncGenerator, Collection, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import partial
from itertools import islice
from pathlib import Path, PurePath
from typing import IO, Annotated, Any

from pydantic import AfterValidator, Field

from sardonyx.broker import QuietBroker
from sardonyx.errors import DocumentError
from sardonyx.inputs.containers import HEAD_BYTES, container_format
from sardonyx.inputs.documents import FileReader, Item
from sardonyx.inputs.extraction import ends_as_json, with_json
from sardonyx.inputs.messages import Message
from sardonyx.inputs.trimmed import untrimmed
from sardonyx.model import Document
from sardonyx.publishing.intake.decoding import size_of
from sardonyx.publishing.intake.policy import FILES
from sardonyx.publishing.intake.seen_records import SnapshotMembers, SnapshotRecords, root_digest
from sardonyx.service.connectors.reused_names import MOVED, ReusedNames
from sardonyx.service.contracts.sources import MessageBatch, Source, SourceError, SourceSettings
from sardonyx.service.sources.context import Context
from sardonyx.service.sources.name_prefixes import prefix_of
from sardonyx.service.sources.record_notices import is_about_no_record, record_source, report_skipped
from sardonyx.store import seen
from sardonyx.store.once import digest_of
from sardonyx.store.seen import Seen
from sardonyx.system.backoff import Backoff
from sardonyx.system.folders import below
from sardonyx.system.locations import local_path

__all__ = ["FolderSettings", "FolderSource"]

_SETTLED_SECONDS = 2.0
"""A file that changed so lately may still be written."""
_PATIENCE_SECONDS = 60.0
"""So long a file may stay unfinished; then it is published as it is, and becomes a dead letter."""
_BYTES = 64 * 1024 * 1024
"""How much is read before it is published."""
_CHANGED_RECORD = re.compile(r"(.+)#[0-9]+#[0-9a-f]{16}")
"""The id of a record that states none, and whose number in its dump belongs to other content."""
_logger = logging.getLogger("sardonyx")
_UNREAD = "/"
"""Begins the key of the mark of a file or folder that the first poll could not read. No file's name does."""
_BASELINE_STEP = 1000
_BASELINES = "upgrade:baselines"
"""Has a row for each folder in which the records and members of all published files are remembered."""


class FolderSettings(SourceSettings, frozen=True):
    """A folder that is polled."""

    equal_names = "shared"
    is_decoded_by_connector = True

    folder: Annotated[Path, AfterValidator(lambda value: local_path(value, "the folder"))] = Field(
        description="A folder whose new files are documents."
    )
    every_seconds: float | None = Field(default=None, ge=1, description="The polling interval; by default 1 second.")

    @property
    def name(self) -> str:
        """The absolute path."""
        return str(self.folder.absolute())

    @property
    def poll_seconds(self) -> float:
        """The polling interval."""
        return self.every_seconds or 1.0

    def source(self, context: Any) -> Source:
        """The source that polls the folder."""
        return FolderSource(self, context)


@dataclass(frozen=True, slots=True)
class _File:
    """A file as it is now. `mark` changes with it."""

    name: str
    path: str
    mark: str
    changed_at: float
    arrived_at: float
    """Moving a file into the folder keeps `changed_at`."""

    def has(self, stored_mark: str) -> bool:
        """Whether it has the size and the time with which a stored mark begins."""
        return f"{stored_mark} ".startswith(f"{self.mark} ")


@dataclass(slots=True)
class _Unfinished:
    """A file that may still be written, and since when it has been seen so."""

    mark: str
    since: float
    is_broken: bool = False


@dataclass(slots=True)
class _Batch:
    """What is published together: many small files, or a part of a large one."""

    messages: list[Message] = field(default_factory=list)
    marks: dict[str, str] = field(default_factory=dict)
    """Size, time and hash of the files that end in this batch."""
    position: str = ""
    """The position of the last file that has added a message."""
    is_last: bool = False
    """Whether it ends a listing. The files of a listing have no order, so each earlier batch may have newer ones."""


class FolderSource(Source):
    """Looks at a folder and the folders in it again and again. Files stay where they are.

    A file is published when it is well-formed, so that nobody sees half of one. If it changes later, it is published
    again; of an archive or a dump, only the documents that are new. A file that is moved or renamed within the
    folder is not, and a later file under its name is new. Names that start with a dot are left out: programs write
    a file under such a name, and rename it when it is complete.
    """

    timeout_seconds = None  # listing a large folder, or reading one large member of an archive, takes its time

    def __init__(self, settings: FolderSettings, context: Context) -> None:
        self.backoff = Backoff(settings.poll_seconds)
        self._move_time = timedelta(seconds=2 * settings.poll_seconds + _PATIENCE_SECONDS)
        """A listing can miss a file that is moved meanwhile. An equal file that comes later than this is a new one."""
        broker = context.shared.settings.broker
        self._intake, self._memory, self._reporter = context.shared.intake, context.memory, context.reporter
        self._decoder = self._intake.decoder(self._memory.source_id, settings.record, settings.skip_repeated_records)
        has_events = self._intake.has_events(context.stream)
        keeps_repeats = settings.record is not None and settings.skip_repeated_records is False
        self._has_events = keeps_repeats and has_events
        """Whether all records of a changed file are new, unless the file has only grown."""
        self._has_messages = settings.extract is not None
        """Whether the files are JSON messages, whose documents the runner extracts and splits."""
        self._reader = FileReader(limits=with_json(broker.limits)) if self._has_messages else self._decoder.reader
        self._compares_by_file = settings.skip_repeated_records is None or settings.record is None
        self._before_commit = self._report_moved_records if keeps_repeats and not has_events else None
        self._record = None if self._has_messages else settings.record
        is_skipping = self._record is not None and self._decoder.skips_repeated_records
        own = record_source(context, ignore_formatting=settings.ignore_formatting)
        key = self._decoder.record_key
        self._seen = SnapshotRecords(own, key, has_events=has_events, is_folder=True) if is_skipping else None
        self._compares_members = has_events and settings.record is None and not self._has_messages
        if self._compares_members:
            self._seen = SnapshotMembers(own, key, has_events=True)
        self._without_baseline: list[str] | None = None if has_events and self._seen is not None else []
        """The published files that `_read_baselines` must still read, the latest last; None before its first call."""
        self._context = context
        self._names: ReusedNames | None = None
        """None in a stream without events, and until `_prefix` is known."""
        self._listed_at: dict[str, float] | None = None
        """By name, `_File.arrived_at` at the last look."""
        self._touched: set[str] = set()
        """The files that may have other content, even if they have their former size and time."""
        self._prefix = ""
        self._load_prefix = partial(_prefix, settings, context) if has_events else None
        """None once `_prefix` is known."""
        is_compared = settings.record is not None and settings.skip_repeated_records is not False
        self._compares_files = is_compared and (self._has_messages or not self._compares_by_file)
        """Whether each file needs a separate batch: it follows the previous file, or the runner compares it."""
        self._remembered = self._seen or (SnapshotRecords(own, key, has_events=has_events) if is_compared else None)
        self._batch = _Batch()
        self._unfinished: dict[str, _Unfinished] = {}
        self._broker = QuietBroker(broker)
        self._fault: str | None = None
        """Which file could not be read at this look, and why."""
        self._unread: set[str] = set()
        """The names of the files and folders that could not be read at this look."""

    async def batches(self) -> AsyncGenerator[MessageBatch]:
        """The files that are new and complete."""
        if self._load_prefix is not None:
            self._prefix = await asyncio.to_thread(self._load_prefix)
            self._names = ReusedNames(self._context, self._prefix)
            self._load_prefix = None
        known = self._memory.items
        started = time.monotonic()
        self._fault = None
        found, error = await asyncio.to_thread(self._files)
        self._note_touched(found)
        new = [file for file in found.values() if file.name in self._touched or not file.has(known.get(file.name, ""))]
        # Looking at a very large folder takes a while, and must not keep a processor busy.
        self.delay_seconds = 10 * (time.monotonic() - started)
        if error is None:
            await self._read_baselines(found)
        since = self._memory.backlog_since
        moves = self._moves(new, found)
        # During a first poll, the marks may belong to a folder that this one replaces.
        while new and since is None and (moved := await asyncio.to_thread(next, moves, None)) is not None:
            if moved:
                yield MessageBatch(marks=moved)
                new = [file for file in new if not file.has(moved.get(file.name) or "")]
        if since is not None:
            new = self._of_first_poll(new, found, since)
        if error is None:  # otherwise the files that cannot be seen may still be there
            returned = {file.name for file in new if self._has_left(file.name)}  # they are gone until they are read
            await asyncio.to_thread(self._retain, found.keys() - returned if returned else found)
        if error is not None and await asyncio.to_thread(os.access, self._memory.source_id, os.R_OK | os.X_OK):
            yield MessageBatch()  # the folder itself has been read
        missed = self._missed_by_first_poll(new)
        for is_backlog, files in (
            (True, missed),
            (None, [file for file in new if file not in missed] if missed else new),
        ):
            async with aclosing(self._publish(list(files), new, error, is_backlog)) as batches:
                async for batch in batches:
                    yield batch
        if marks := self._marks_of_unread(missed):
            yield MessageBatch(marks=marks)
        self.lag_seconds = _SETTLED_SECONDS if self._has_unfinished(new) else 0
        if fault := error or self._fault:
            raise SourceError(fault)

    async def _publish(
        self, files: Sequence[_File], new: Sequence[_File], error: str | None, is_backlog: bool | None
    ) -> AsyncGenerator[MessageBatch]:
        """The batches for some of the `new` files."""
        batches = self._batches(files)
        while files and (batch := await asyncio.to_thread(next, batches, None)):
            problem = (error or self._fault) if batch.is_last else None
            is_in_order = batch.is_last and not (problem or is_backlog or self._has_unfinished(new))
            yield MessageBatch(
                batch.messages,
                problem=problem,
                policy=FILES,
                before_commit=self._before_commit,
                is_in_order=is_in_order,
                is_backlog=is_backlog,
                snapshot_of=batch.position if self._compares_by_file else "",
            )
            last = await asyncio.to_thread(self._intake.last_number)
            if self._seen is not None:
                await asyncio.to_thread(self._seen.save)
            if self._names is not None:
                await asyncio.to_thread(self._names.save, batch.marks)
            yield MessageBatch(marks={name: f"{mark} {last}" for name, mark in batch.marks.items()})
            self._touched.difference_update(batch.marks)
            if self._compares_files:  # after a restart, an older file must not be compared with this one
                await asyncio.to_thread(self._memory.save_items)

    async def _read_baselines(self, found: Mapping[str, _File]) -> None:
        """Remember the parts of some files that a release up to 0.7.0 has published, before these files change.

        A migration cannot do that: only the files tell which of their stored versions is the current version.
        """
        if self._without_baseline == []:
            return
        store = self._context.shared.store
        key = (_BASELINES, self._memory.stream)
        digest = digest_of(self._memory.source_id)
        if self._without_baseline is None:
            is_done = await asyncio.to_thread(seen.find, store, key, "", [digest])
            self._without_baseline = [] if is_done else self._published_files(found)
        size = 0
        while self._without_baseline and size < _BYTES:
            if (file := found.get(self._without_baseline[-1])) is not None:
                steps = self._baseline(file)
                while (read := await asyncio.to_thread(next, steps, None)) is not None:
                    size += read
            self._without_baseline.pop()
        if not self._without_baseline:
            await asyncio.to_thread(seen.note, store, key, {"": {digest: Seen(0, 0, 0)}})

    def _published_files(self, found: Collection[str]) -> list[str]:
        """The names of the files that a later file or version is compared with, in the order of their publication."""
        places = {name: place for place, name in enumerate(found)}
        numbers = {name: int(mark.split()[3]) for name, mark in self._memory.items.items() if mark.count(" ") == 3}
        names = sorted(numbers, key=lambda name: (numbers[name], places.get(name, len(places))))
        return names if self._compares_by_file else names[-1:]

    def _baseline(self, file: _File) -> Iterator[int]:
        """Take an unchanged file as the previous snapshot, unless it has one. Yields the bytes read, in steps."""
        assert self._seen is not None
        self._seen.discard()
        with suppress(OSError), open(file.path, "rb") as opened:
            yield size_of(None)
            if self._compares_members and container_format(opened.read(HEAD_BYTES)) is None:
                return
            self._seen.begin(file.name if self._compares_by_file else "")
            if self._seen.has_previous or not file.has(self._memory.items.get(file.name, "")):
                return
            opened.seek(0)
            root = root_digest(opened, self._reader.limits)
            opened.seek(0)
            items = self._reader.items(opened, "", on_skip=lambda _: None)
            sizes = (size_of(each.payload) for each, _ in self._seen.compared(self._messages(Message(None), items)))
            while read := sum(islice(sizes, _BASELINE_STEP)):
                yield read
            self._seen.end(root)
            if _mark(os.fstat(opened.fileno())) == file.mark:
                self._seen.save_baseline()

    def _moves(self, new: Sequence[_File], found: Mapping[str, _File]) -> Iterator[dict[str, str | None]]:
        """The changes to the marks for the `new` files that were published under another name, in bounded steps.

        Such a file has the size, the time and the content of one that has just left its name, and each counts once.
        """
        left: dict[str, dict[str, list[tuple[str, str]]]] = {}
        for name, mark in self._memory.present_within(self._move_time).items():
            if mark.count(" ") == 3 and not (name in found and found[name].has(mark)):
                own, content, number = mark.rsplit(" ", 2)
                left.setdefault(own, {}).setdefault(content, []).append((name, number))
        marks: dict[str, str | None] = {}
        taken: set[str] = set()
        size = 0
        for file in (each for each in new if each.mark in left):
            digest = hashlib.blake2b(digest_size=8)
            try:
                with open(file.path, "rb") as opened:
                    for item in self._hashed(opened, digest):
                        if (size := size + size_of(item.payload)) > _BYTES:
                            yield marks
                            marks = {}
                            size = 0
            except OSError:
                continue  # publishing reports it
            if names := left[file.mark].get(content := digest.hexdigest()):
                name, number = names.pop()
                if name not in taken:  # another file may have been moved to that name
                    marks[name] = f"{MOVED}{file.mark} {content} {number}"
                marks[file.name] = f"{file.mark} {content} {number}"
                taken.add(file.name)
        yield marks

    def _retain(self, found: Collection[str]) -> None:
        forgotten = self._memory.retain(found)
        if forgotten and self._names is not None:
            self._names.load(forgotten)
        self._forget_parts(forgotten)
        if forgotten and self._names is not None:
            self._names.release(forgotten)

    def _forget_parts(self, names: Iterable[str]) -> None:
        if self._remembered is not None and self._compares_by_file:
            self._remembered.forget(list(map(self._position, names)))

    def _position(self, name: str) -> str:
        return name if self._names is None else self._names.position(name)

    def _has_left(self, name: str) -> bool:
        """Whether the file that was published under a name has been missed, or found under another name."""
        return self._memory.gone_since(name) < math.inf or self._memory.items.get(name, "").startswith(MOVED)

    def _note_touched(self, found: Mapping[str, _File]) -> None:
        """Find the published files whose status has changed since the last look, as it does when they are replaced."""
        listed = {name: file.arrived_at for name, file in found.items()}
        if self._listed_at is None:
            looked_at = self._memory.succeeded_at
            since = math.inf if looked_at is None else looked_at.timestamp() - _PATIENCE_SECONDS
            changed = {name for name, moment in listed.items() if moment > since}
        elif listed == self._listed_at:
            changed = set()
        else:
            changed = {name for name, _ in listed.items() - self._listed_at.items()}
        self._touched = {name for name in self._touched | changed if name in found and name in self._memory.items}
        self._listed_at = listed

    def _of_first_poll(self, new: list[_File], found: Collection[str], since: datetime) -> list[_File]:
        """A first poll was interrupted, or the folder has moved. What has come since then is left for the next poll."""
        old, before = [file for file in new if file.arrived_at < since.timestamp()], self._memory.present
        if not before or any(name in found or name.startswith(_UNREAD) for name in before):
            return old
        if count := len(new) - len(old):
            text = (
                f"files that have arrived since {since:%Y-%m-%d %H:%M} UTC are stored without notifying, since the "
                f"folder has none of the files of the folder that it replaces: {count:,}. Read them in the console"
            )
            self._reporter.event("source-loss", text, cause="moved")
        return new

    def _missed_by_first_poll(self, new: Sequence[_File]) -> dict[_File, None]:
        """The files that were there, in a place that the first poll could not read."""
        known, first = self._memory.items, self._memory.first_polled_at
        if not new or first is None:
            return {}
        old = (file for file in new if file.changed_at < first.timestamp() and file.name not in known)
        places = ((file, (PurePath(file.name), *PurePath(file.name).parents)) for file in old)
        return {file: None for file, own in places if any(f"{_UNREAD}{each}" in known for each in own)}

    def _marks_of_unread(self, missed: Collection[_File]) -> dict[str, str | None]:
        """The changes to the marks after which they name what no poll has read since the first."""
        if self._memory.backlog_since is not None:
            return {_UNREAD + name: "unread" for name in self._unread - {os.curdir}}
        if self._memory.first_polled_at is None or os.curdir in self._unread or self._has_unfinished(list(missed)):
            return {}
        places = (key for key in self._memory.items if key.startswith(_UNREAD))
        return {key: None for key in places if key.removeprefix(_UNREAD) not in self._unread}

    def _has_unfinished(self, files: Sequence[_File]) -> bool:
        return not self._unfinished.keys().isdisjoint(file.name for file in files)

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
            name = _name(path, folder)
            files[name] = _File(name, path, _mark(status), status.st_mtime, status.st_ctime)
        fault, self._unread = next(iter(found.faults), None), {_name(each.filename, folder) for each in found.faults}
        return files, None if fault is None else f"{fault.filename}: {fault.strerror}"

    def _batches(self, files: Sequence[_File]) -> Iterator[_Batch]:
        """The files that are complete. Each batch takes a bounded time to read, so that polling can be stopped."""
        self._batch = _Batch()
        size = 0
        if self._seen is not None:
            self._seen.discard()
        if self._names is not None:
            self._names.load([file.name for file in files])
        for file in files:
            if self._compares_files and self._batch.marks:
                yield self._batch
                self._batch = _Batch()
                size = 0
            try:
                for read in self._read(file):
                    if (size := size + read) > _BYTES:
                        yield self._batch
                        self._batch = _Batch()
                        size = 0
            except FileNotFoundError:
                continue
            except OSError as fault:
                if isinstance(fault, PermissionError) and file.has(self._memory.items.get(file.name, "")):
                    # A published file has lost its permissions. Getting them back will touch it again.
                    self._touched.discard(file.name)
                    del self._unfinished[file.name]
                    continue
                # It is tried again at the next look, and keeps back no other file.
                self._fault = f"{file.path}: {fault.strerror}"
                self._unread.add(file.name)
        self._batch.is_last = True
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
        mark = self._memory.items.get(file.name, "")
        *_, published, number = mark.rjust(3).split(" ")
        with open(file.path, "rb") as opened:
            content, kept, unchanged = yield from self._inspect(opened, has_time, published)
            known.is_broken = content is None
            if content is None:
                return
            new_mark = f"{file.mark} {content}"
            is_same = self._names is not None and self._names.is_same_file(file.name, mark, new_mark)
            if self._names is not None and self._has_left(file.name) and not is_same:
                self._forget_parts([file.name])
                self._names.renew(file.name, mark)
                published = ""
                unchanged = 0
            position = self._position(file.name)
            # The parts of a forgotten file that returns are read only for the comparison with its next version.
            if content != published and (not is_same or (self._seen is not None and self._compares_by_file)):
                if _mark(os.fstat(opened.fileno())) != file.mark:
                    return  # it is being written again
                opened.seek(0)
                root = (
                    None
                    if self._seen is None or (kept and self._compares_members)
                    else root_digest(opened, self._reader.limits)
                )
                opened.seek(0)
                whole = Message(None, self._prefix + position, since=int(number or 0) if published else 0)
                items = islice(kept or self._reader.items(opened, file.path, self._warn), unchanged, None)
                message = None
                for message, is_new in self._unseen(position, whole, items, root):
                    if is_new and not is_same:
                        self._batch.messages.append(message)
                        self._batch.position = position
                    yield size_of(message.payload)
                is_snapshot = self._seen is not None and self._seen.is_complete
                if message is None and self._record is not None and not (unchanged or is_snapshot):
                    text = f"the file {file.name!r} has no element {self._record!r}, so nothing of it is published"
                    self._reporter.event("source-loss", text, cause="no record", logs=False)
        del self._unfinished[file.name]
        if mark.startswith(f"{new_mark} ") and not self._has_left(file.name):
            self._touched.discard(file.name)  # a change of permissions or owners needs no write to the store
        else:
            self._batch.marks[file.name] = new_mark

    def _warn(self, warning: str) -> None:
        if not (is_about_no_record(warning) and self._seen is not None and self._seen.has_previous):
            _logger.warning("%s", warning)
        report_skipped(self._reporter, warning)

    def _unseen(
        self, position: str, whole: Message, items: Iterable[Item], root: int | None
    ) -> Iterator[tuple[Message, bool]]:
        """Each message of a file, and whether it is new. A file that is one document has no `root`."""
        if self._seen is None or root is None:
            yield from ((each, True) for each in self._messages(whole, items))
            return
        self._seen.begin(position if self._compares_by_file else "")
        if whole.since and not self._seen.has_previous:  # only their ids tell which of its parts are stored
            whole = whole._replace(name=position)
        yield from self._seen.compared(self._messages(whole, items))
        self._seen.end(root)

    def _messages(self, file: Message, items: Iterable[Item]) -> Iterator[Message]:
        for item in items:
            message = self._decoder.part(file, item)
            if self._compares_members and item.suffix and message.fault is None:
                message = message._replace(idempotency_key=self._decoder.record_key)
            # A replaced file may have an equal event at the same position.
            yield message._replace(since=file.since) if self._has_events else message

    def _inspect(
        self, opened: IO[bytes], has_time: bool, published: str
    ) -> Generator[int, None, tuple[str | None, list[Item], int]]:
        """The hash of a file's content; None if it has time left and looks unfinished. Yields as `_read`.

        If the file is one document, that is returned too. Archives and dumps may not fit in memory.
        If a file of events has only grown since its hash was `published`, the number of its former records follows.
        """
        digest, last = hashlib.blake2b(digest_size=8), None  # of one document, this is its `fingerprint`
        unchanged = 0
        for count, last in enumerate(self._hashed(opened, digest), 1):
            if self._has_events and digest.hexdigest() == published:
                unchanged = count
            yield size_of(last.payload)
        if has_time and last is not None and not self._ends_well(last):
            return None, [], 0
        kept = [last] if last and not last.suffix and isinstance(last.payload, bytes) else []
        return digest.hexdigest(), kept, unchanged

    def _hashed(self, opened: IO[bytes], digest: hashlib.blake2b) -> Iterator[Item]:
        """The items of a file, each after it was added to a digest."""
        for item in self._reader.items(opened, "", on_skip=lambda _: None):
            digest.update(item.suffix.encode())
            digest.update(untrimmed(item.payload) if isinstance(item.payload, bytes) else item.payload.kind.encode())
            yield item

    def _ends_well(self, last: Item) -> bool:
        if isinstance(last.payload, DocumentError):
            return False
        if self._has_messages:
            return ends_as_json(last.payload)
        try:
            whole = Message(self._intake.repairer.check(last.payload)[0], "-")  # publishing counts the repairs
            for document in [] if last.suffix else self._intake.read(whole, self._memory.stream, FILES):
                self._broker.match(document)
        except DocumentError:
            return False
        return True

    def _report_moved_records(self, new: Sequence[Document]) -> None:
        if changed := [found for each in new if (found := _CHANGED_RECORD.fullmatch(each.document_id))]:
            text = (
                f"records of the dump {changed[0][1]!r} that differ from the earlier ones with their numbers are "
                "published. If records were inserted or removed, these are repeats; see skip_repeated_records"
            )
            self._reporter.event("source-repeat", text, cause="moved", count=len(changed))


def _prefix(settings: FolderSettings, context: Context) -> str:
    """Keeps the files of a stream's further folders apart from equal files in its first folder. It blocks."""
    stream = context.shared.settings.streams.get(context.stream)
    names = [each.name for each in (stream.sources if stream else ()) if isinstance(each, FolderSettings)]
    prefix = prefix_of(context, "folder", settings.name, names)
    return prefix and f"{prefix}/"


def _name(path: str, folder: str) -> str:
    return os.fsencode(os.path.relpath(path, folder)).decode("utf-8", "backslashreplace")


def _mark(status: os.stat_result) -> str:
    return f"{status.st_size} {status.st_mtime_ns}"
