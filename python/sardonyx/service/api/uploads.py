"""From the body of a publish request to its documents: unpack, split, repair, take out of envelopes."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from datetime import datetime
from functools import cached_property
from itertools import chain
from tempfile import SpooledTemporaryFile
from typing import cast

import pyarrow as pa
import pyarrow.compute as pc
from starlette.requests import ClientDisconnect, Request

from sardonyx._core import concatenated
from sardonyx.errors import DocumentError, LimitError
from sardonyx.inputs.bodies import content_runs, decoded, is_packed
from sardonyx.inputs.columns import FEW_DOCUMENTS, DocumentColumns
from sardonyx.inputs.documents import check_record
from sardonyx.inputs.encoding import as_bytes
from sardonyx.inputs.given_times import forms_of, localized
from sardonyx.inputs.items import Item, Records, each_item, joined_bytes, numbers
from sardonyx.inputs.messages import Message
from sardonyx.model import DeadLetter, Document, to_microseconds
from sardonyx.publishing.identity import content_id, has_stated_id, was_wrapped
from sardonyx.publishing.intake.columns import with_originals
from sardonyx.publishing.intake.events import event_name
from sardonyx.publishing.intake.policy import UPLOADS
from sardonyx.publishing.intake.reader import whole
from sardonyx.service.access.bodies import HUGE_BYTES, LARGE_BYTES
from sardonyx.service.access.validation import media_type
from sardonyx.service.api import lines
from sardonyx.service.problems import Problem
from sardonyx.service.service import Service
from sardonyx.settings import Limits
from sardonyx.store.samples import upload_key
from sardonyx.system.memory import release_memory

__all__ = ["FormUpload", "Upload"]

_DOCUMENT_OVERHEAD_BYTES = 2048
_LOWERED_BY = {"unpacked_bytes": "broker.limits.document_bytes", "archive_members": "limits.request_documents"}


class Upload:
    """The documents of one request."""

    def __init__(
        self,
        service: Service,
        request: Request,
        stream: str,
        document_id: str | None,
        timestamp: datetime | None,
        record: str | None = None,
    ) -> None:
        """`document_id` is that of a PUT, and `record` splits a POST. Raises `SettingsError` for a wrong `record`."""
        self._service = service
        self._request = request
        self.stream = stream
        self._document_id = document_id
        self._time_zone = service.settings.broker.joins.time_zone
        self._timestamp = localized(timestamp, self._time_zone, stream)
        self._record = None if record is None else check_record(record)
        self.is_lines = document_id is None and record is None and media_type(request) in lines.MEDIA_TYPES
        self._start, self._has_more = b"", True
        self._has_dtd = service.settings.broker.dtd is not None
        self._unpacked_bytes = 0
        self._has_hashed_ids = False
        self.batch: Sequence[Document] = ()
        """The documents of all items. An item is the body, or one of its lines, records or archive members."""
        self.counts: list[int] = []
        """How many documents each item has. Only an envelope has several."""
        self.members: list[str] = []
        """The path of each item in its archive, and the number of a record."""

    async def start(self) -> Document | None:
        """Begin to receive. Returns the document of a small PUT with nothing to unpack; otherwise `read` follows."""
        self._start = start = await self._receive()
        may_lack_entities = self._has_dtd and b"&" in start
        if _may_be_large(start) or may_lack_entities or not self._is_final(self._document_id, start):
            return None
        payload, is_malformed = self._service.intake.repairer.parse(self._decoded(start))
        return None if is_malformed else self._document(payload)  # a repair must not hold up the event loop

    async def _receive(self) -> bytes:
        """The rest of the body, or just over `LARGE_BYTES` of it; cheaper than `Request.stream`'s generator."""
        chunks, size = list[bytes](), 0
        while self._has_more and size <= LARGE_BYTES:
            message = await self._request.receive()
            if message["type"] != "http.request":
                raise ClientDisconnect
            self._has_more = message.get("more_body", False)
            chunks.append(chunk := message.get("body", b""))
            size += len(chunk)
        return b"".join(chunks)

    @asynccontextmanager
    async def read(self) -> AsyncIterator[None]:
        """Receive the rest of the body and fill `batch`, to be published inside the context.

        Raises `Problem` if the body exceeds a limit or cannot be unpacked.
        """
        if not _may_be_large(self._start):
            await asyncio.to_thread(self._split, self._start)
            yield
            return
        # The body waits for its turn in the data folder: the system's temporary folder may be in memory.
        with SpooledTemporaryFile(2 * LARGE_BYTES, dir=str(self._service.settings.data)) as file:
            size, self._start = file.write(self._start), b""
            while self._has_more:
                size += await asyncio.to_thread(file.write, await self._receive())
            file.seek(0)
            async with self._request.state.memory.budget.large_request:
                try:
                    await asyncio.to_thread(lambda: self._split(file.read(size)))
                    await self._release(size)
                    yield
                except Problem as problem:
                    # Its frames would hold the payloads until the next garbage collection.
                    problem.__context__, self.batch = None, ()
                    problem.__traceback__ = None
                    await asyncio.to_thread(release_memory)
                    raise
                await self._release(size)

    async def _release(self, size: int) -> None:
        if size + self._unpacked_bytes > HUGE_BYTES:
            await asyncio.to_thread(release_memory)

    def _split(self, body: bytes) -> None:
        documents: list[Document] = []
        for payload in self._payloads(body):
            for given, key in self._lines(payload) if self.is_lines else [(self._document(payload), None)]:
                found = self._contents(self._declared(given) if self._has_dtd else given, len(self.counts), key)
                documents += found
                self._check_count(len(documents))
                if len(documents) > 1:
                    self._request.state.memory.add(len(found) * _DOCUMENT_OVERHEAD_BYTES)
                self.counts.append(len(found))
        if self._has_hashed_ids and not (self._document_id or self._record):
            self._name_copies_of_files(documents)
        self.batch = self.batch or documents

    def _name_copies_of_files(self, documents: list[Document]) -> None:
        """Give each copy of a file that the console has published the id of that file, so that it is a duplicate."""
        hashed = [
            (upload_key(document.document_id, self.stream), document)
            for document in documents
            if not has_stated_id(document) and document.document_id == content_id(document.payload or b"")
        ]
        if hashed and (ids := self._service.intake.references.lookup.repeated_ids(key for key, _ in hashed)):
            renamed = {id(document): replace(document, document_id=ids[key]) for key, document in hashed if key in ids}
            documents[:] = [renamed.get(id(document), document) for document in documents]

    def _payloads(self, body: bytes) -> Iterator[bytes]:
        """The documents of the body, or its files of lines; nothing if they have become columns."""
        takes_columns = self._service.intake.takes_columns(self.stream)
        if not (self._record or is_packed(body)):
            body, most = self._decoded(body), self._service.settings.limits.request_documents
            is_long = self.is_lines and lines.count_lines(body, FEW_DOCUMENTS) >= FEW_DOCUMENTS
            may_be_columns = is_long and takes_columns and not self._has_dtd
            largest = self._service.settings.broker.limits.document_bytes
            found = lines.read_columns(body, self.stream, most, largest, self._time_zone) if may_be_columns else None
            if found is None or not self._take(*found, body):
                yield body
            return
        runs = self._unpacked(body)
        for item in each_item(self._without_columns(runs) if self._record and takes_columns else runs):
            if (member := _member(item.suffix)) and self._document_id is None and not self.is_lines:
                self.members.append(member)
            yield cast("bytes", item.payload)

    def _without_columns(self, runs: Iterator[Item | Records]) -> Iterable[Item | Records]:
        """The same runs, or none if they have become columns."""
        kept, count = list[Records](), 0
        for run in runs:
            if isinstance(run, Item) or run.origins is not None:
                return chain(kept, [run], runs)
            kept.append(run)
            self._check_count(count := count + len(run.payloads))
        if count < FEW_DOCUMENTS:
            return kept
        payloads = pa.concat_arrays([each.payloads.cast(pa.large_binary()) for each in kept])
        time_us = pa.scalar(self._timestamp and to_microseconds(self._timestamp), pa.int64())
        ids = pa.nulls(count, pa.large_string())
        form = forms_of([self._timestamp])
        forms = form and pa.repeat(form[0], count)
        columns = DocumentColumns(ids, payloads, pa.repeat(time_us, count), self.stream, time_forms=forms)
        if not self._take(columns, pa.nulls(count, pa.large_string())):
            return kept
        members = [concatenated([f"{_member(it.member)}#", it.numbers().cast(pa.large_string())]) for it in kept]
        self.members = pa.concat_arrays(members).to_pylist()
        return ()

    def _take(self, given: DocumentColumns, keys: pa.Array, body: bytes | None = None) -> bool:
        """Make columns the `batch`, unless intake declines. Unusual rows are read singly, lines from their `body`."""
        if not self._can_name_columns(given, keys):
            return False
        if (columns := self._service.intake.read_columns(given, self._retry_keys(given, keys))) is None:
            return False
        reserve, largest = self._request.state.memory.add, self._service.settings.broker.limits.document_bytes
        reserve(len(columns) * _DOCUMENT_OVERHEAD_BYTES)
        self.counts = [1] * len(columns)
        if rows := pc.indices_nonzero(columns.payloads.is_null()).to_pylist():
            records = ((self._document(given.payloads[row].as_py()), None) for row in rows)
            singles = (
                records if body is None else lines.read_lines(body, self.stream, largest, set(rows), self._time_zone)
            )
            contents, count = {}, len(columns)
            for row, (document, key) in zip(rows, singles, strict=False):
                contents[row] = found = self._contents(document, row, key)
                self.counts[row] = len(found)
                self._check_count(count := count + len(found) - 1)
                reserve((len(found) - 1) * _DOCUMENT_OVERHEAD_BYTES)
            columns = with_originals(columns, contents)
        self.batch = columns
        return True

    def _check_count(self, count: int) -> None:
        limit = self._service.settings.limits.request_documents
        if count > limit:
            detail = f"the request has more than {limit:,} documents; split it, or raise limits.request_documents"
            raise Problem(413, "too_many_documents", detail)

    @cached_property
    def _limits(self) -> Limits:
        """The limits of unpacking, lowered to those of a request."""
        settings, size = self._service.settings, self._request.state.body_limit.size
        limits = settings.broker.limits
        changes = {
            # With room for what is not kept: tar headers, padding, and members that are not XML.
            "unpacked_bytes": min(limits.unpacked_bytes, 4 * size + LARGE_BYTES),
            "archive_members": min(limits.archive_members, settings.limits.request_documents),
            "document_bytes": size if self.is_lines else limits.document_bytes,
        }
        return limits.model_copy(update=changes)

    def _unreadable(self, error: DocumentError, place: str) -> Problem:
        """A reader's error, naming the service's setting that caused it."""
        message = error.message.partition(", or split it")[0].replace(" limits.", " broker.limits.")
        for name, setting in _LOWERED_BY.items():
            if getattr(self._limits, name) < getattr(self._service.settings.broker.limits, name):
                message = message.replace(f"broker.limits.{name}", setting)
        place += "" if error.line is None else f", line {error.line}"
        return Problem(413 if isinstance(error, LimitError) else 422, error.kind, f"{place}: {message}")

    def _unpacked(self, body: bytes) -> Iterator[Item | Records]:
        """No item has an error."""
        count, reader = 0, replace(self._service.intake.file_reader, record=self._record, limits=self._limits)
        for count, run in enumerate(content_runs(self._message(body), reader, self._warn), 1):
            if isinstance(run, Records):
                self._keep(joined_bytes(run.payloads).size)
            elif isinstance(run.payload, DocumentError):
                self._refuse(run.payload, _member(run.suffix))
                continue
            elif self._document_id is not None and count > 1:
                raise Problem(422, "invalid_request", "the archive has several documents; POST it, without an id")
            else:
                self._keep(len(run.payload))
            yield run
        if not count:
            detail = "the archive is empty" if self._record is None else f"the body has no record {self._record!r}"
            raise Problem(422, "invalid_request", detail)

    def _refuse(self, error: DocumentError, member: str) -> None:
        """Handle a body, or a member of an archive, that cannot be unpacked."""
        raise self._unreadable(error, member or "the body")

    def _lines(self, body: bytes) -> Iterator[tuple[Document, str | None]]:
        settings = self._service.settings
        self._check_count(lines.count_lines(body, settings.limits.request_documents))
        return lines.read_lines(body, self.stream, settings.broker.limits.document_bytes, None, self._time_zone)

    def _message(self, body: bytes) -> Message:
        """The gate has decoded the `Content-Encoding`. JSON lines are UTF-8."""
        content_type = None if self.is_lines else self._request.scope["state"]["content_type"]
        return Message(body, "upload", content_type=content_type)

    def _decoded(self, body: bytes) -> bytes:
        """A body that is not packed. A body that is to be refused for its size is not copied."""
        limits = self._service.settings.broker.limits
        if len(body) > limits.document_bytes:
            return body
        message = decoded(self._message(body), limits)
        if message.fault is not None:
            raise Problem(422, message.fault.kind, message.fault.message)
        return as_bytes(message.payload)

    def _document(self, payload: bytes) -> Document:
        return Document(self._document_id or "", payload, self.stream, self._timestamp)

    def _declared(self, document: Document) -> Document:
        """A document with the declarations of the entities that it takes from `broker.dtd`."""
        payload = as_bytes(document.payload)
        if (declared := self._service.intake.file_reader.declared(payload)) == payload:
            return document
        self._keep(len(declared) - len(payload))
        return replace(document, payload=declared)

    def _warn(self, warning: str) -> None:
        self._service.intake.references.streams.warn(self._document(b""), "skipped", warning)

    def _contents(self, document: Document, position: int, line_key: str | None = None) -> list[Document]:
        """The documents in an envelope, or the document itself. `position` is that of its item."""
        intake = self._service.intake
        document = intake.repaired(document)
        payload = document.payload or b""
        if self._is_final(document.document_id, payload):
            return [document]
        if document.document_id:
            return self._read(document, "")
        if not self._names_events:
            self._has_hashed_ids |= not self.is_lines
            return self._read(document, "")
        key = line_key or self._request_key
        name = event_name(payload, key and "".join(self._retry_key_parts(key, "" if line_key else str(position))))
        if key and intake.former_ids.may_know(key):
            hashed = self._read(document, "")
            if intake.former_ids.uploaded(hashed, key, name):
                return hashed
        return self._read(document, name)

    def _read(self, document: Document, name: str) -> list[Document]:
        """As `_contents`, with the `Message.name` that the item gets."""
        intake = self._service.intake
        payload = document.payload or b""
        message = Message(payload, name, document.document_id, document.timestamp)
        try:
            found = intake.read(message, self.stream, UPLOADS, self._limits)
        except DocumentError as error:
            if isinstance(error, LimitError) and intake.may_be_envelope(self.stream, payload):
                raise self._unreadable(error, "the envelope") from None
            return [whole(message, self.stream, UPLOADS)]
        if was_wrapped(found[0]):  # each part repeats the namespaces that it inherits
            self._keep(max(0, sum(len(each.payload or b"") for each in found) - len(payload)))
        return found

    @property
    def _names_events(self) -> bool:
        """Whether an item without an id gets an `event_name`, instead of its hash."""
        return self._service.intake.has_events(self.stream)

    @property
    def _request_key(self) -> str | None:
        """The header `Idempotency-Key`."""
        return self._request.scope["state"]["idempotency_key"] or None

    @property
    def _owner(self) -> str:
        """Keeps the keys of different tenants apart."""
        prefix: str = self._request.scope["state"]["account"].scope.prefix
        return prefix

    def _can_name_columns(self, given: DocumentColumns, line_keys: pa.Array) -> bool:
        """Whether the rows without ids are all named alike, and none may have been stored before an upgrade."""
        if not (given.ids.null_count and self._names_events):
            return True
        keys = line_keys.filter(given.ids.is_null())
        if 0 < keys.null_count < len(keys):
            return False
        former_ids = self._service.intake.former_ids
        if former_ids.keys_until is None:
            return True
        given_keys = filter(None, [self._request_key]) if keys.null_count else keys.to_pylist()
        return not (any(map(former_ids.may_know, given_keys)) and former_ids.has_any(self.stream, given.payloads))

    def _retry_keys(self, given: DocumentColumns, line_keys: pa.Array) -> pa.Array | None:
        """For each row without an id, the key that `_contents` gives to `event_name`; None if they have none."""
        if not given.ids.null_count:
            return None
        if not line_keys.filter(given.ids.is_null()).null_count:
            return concatenated(self._retry_key_parts(line_keys.fill_null(""), ""))
        if self._request_key is None:
            return None
        return concatenated(self._retry_key_parts(self._request_key, numbers(0, len(given)).cast(pa.large_string())))

    def _retry_key_parts[Text: str | pa.Array](self, key: Text, position: Text) -> list[str | Text]:
        """The `retry_key` of `event_name` in parts, which stored ids depend on. A line's key has no position."""
        return [f"{self._owner}\n", key, "\n", position]

    def _is_final(self, document_id: str | None, payload: bytes | str) -> bool:
        """Whether intake has nothing to decide, because the publisher gave the id and there is no envelope."""
        return bool(document_id) and not self._service.intake.may_be_envelope(self.stream, payload)

    def _keep(self, size: int) -> None:
        """Account for bytes that unpacking has added."""
        self._unpacked_bytes += size
        self._request.state.body_limit.check(self._unpacked_bytes)
        self._request.state.memory.add(size)


class FormUpload(Upload):
    """The files of a form. Each is read like the body of a POST, and together they have the limits of one request."""

    def __init__(self, service: Service, request: Request) -> None:
        super().__init__(service, request, "", None, None)
        self._files = self._documents = 0
        self._name = ""
        self._faults: list[DeadLetter] = []
        self.warnings: list[str] = []
        """The warnings about skipped or repaired input."""

    @property
    def _names_events(self) -> bool:
        """The console names the documents after their files."""
        return False

    def unpack(self, name: str, body: bytes) -> tuple[list[tuple[str, bytes]], list[DeadLetter]]:
        """The name and payload of a file, or of each member of an archive, and why others cannot be unpacked.

        It blocks, and raises `Problem` at a limit.
        """
        self._name = name
        self._faults = []
        try:
            return self._members(name, body), self._faults
        except Problem as problem:
            if problem.status_code != 422:
                raise
            return [], [DeadLetter("source", problem.detail)]

    def _members(self, name: str, body: bytes) -> list[tuple[str, bytes]]:
        found, repairer = [], self._service.intake.repairer
        for item in each_item(self._unpacked(body)):
            self._files += 1
            self._check_count(self._files)
            self._request.state.memory.add(_DOCUMENT_OVERHEAD_BYTES)
            path, payload = "/".join(filter(None, (name, _member(item.suffix)))), cast("bytes", item.payload)
            if repairer.is_on:
                repaired, kinds = repairer.check(payload)
                payload = as_bytes(repaired)
                self.warnings += [f"{path} was malformed, and is repaired: {kind}" for kind in sorted(kinds)]
            found.append((path, payload))
        return found

    def documents(self, stream: str, payload: bytes) -> list[Document]:
        """The documents of a payload with the ids that they have in a stream. It blocks, and raises `Problem`."""
        self.stream = stream
        found = self._contents(self._document(payload), len(self.counts))
        self.counts.append(len(found))
        self._documents += len(found)
        self._check_count(self._documents)
        return found

    def _message(self, body: bytes) -> Message:
        return Message(body, self._name or "upload")

    def _refuse(self, error: DocumentError, member: str) -> None:
        if isinstance(error, LimitError):
            raise self._unreadable(error, member or self._name)
        message = f"{member}: {error.message}" if member else error.message
        self._faults.append(DeadLetter(error.kind, message))

    def _warn(self, warning: str) -> None:
        self.warnings.append(warning)


def _member(suffix: str) -> str:
    return suffix.removeprefix("!/").encode("utf-8", "replace").decode()


def _may_be_large(start: bytes) -> bool:
    return len(start) > LARGE_BYTES or is_packed(start)
