"""From a file to its documents. Every runner reads files through `FileReader`, so that all find the same ones."""

from __future__ import annotations

import io
import logging
import os
import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import nullcontext
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain
from types import SimpleNamespace
from typing import IO, cast

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.errors import DocumentError, LimitError, NotWellFormedError, SettingsError, from_core
from sardonyx.inputs.charsets import apply_charset, dump_codec, header_codec, recoded
from sardonyx.inputs.concatenated import is_concatenated
from sardonyx.inputs.containers import HEAD_BYTES, Member, unpack
from sardonyx.inputs.entities import Entities
from sardonyx.inputs.extraction import Extracted, Link, check_extract, extracted
from sardonyx.inputs.items import PAUSED, Dump, Item, Records, each_document, each_item
from sardonyx.inputs.json_records import (
    JSON_IS_OFF,
    Located,
    begins_like_json,
    is_commented_json,
    json_records,
    shows_syntax,
)
from sardonyx.inputs.pipes import OpenRecord
from sardonyx.inputs.repair.advice import POSSIBLE_REPAIR, is_repairable
from sardonyx.inputs.repair.encodings import with_repaired_encoding
from sardonyx.inputs.streams import Stream, chunks, unreadable
from sardonyx.inputs.trimmed import untrimmed, with_origins
from sardonyx.model import DeadLetter, Document
from sardonyx.settings import Limits

__all__ = ["WITH_ANCESTORS", "FileReader", "Item", "Source", "check_record"]

type Source = str | os.PathLike[str] | bytes | IO[bytes]

WITH_ANCESTORS = " with ancestors"
"""Ends a pattern whose records stay inside the tags of their ancestors."""

_logger = logging.getLogger("sardonyx")
_RUN_BYTES = 256 * 1024
_TWICE = (
    "may be the same invoice as {!r}: a mail has one as XML, and the other in a PDF file. Both are read; in the "
    "service, once_per on the invoice's number and supplier suppresses the repeat"
)
_OPEN_SECTION = (
    "may have been cut off inside a CDATA section or a comment, since another begins there; if so, it has swallowed "
    "the records up to the end of that one"
)
_ARRAY_OF_OBJECTS = re.compile(rb"\[\s*\{")
_NO_VALUES = re.compile(
    rb"""(?> \s | \xef\xbb\xbf | \[\s*\] | <[?!](?!\[)[^<>]*>
    | <[^\s<>!]++ (?>\s+(?:xmlns|xsi:)[^=]*=(?:"[^"]*"|'[^']*'))* [\s/]*> )*""",
    re.VERBOSE,
)
_ALL_CHILDREN = re.compile(r"\s*/(?:\{[^{}]*\})?[^/|{}]+/\*(?:[\s|]|$)")
"""The start of a pattern that is meant to omit nothing, as the patterns of drafts are."""
_STEP = r"(?:\{[^{}]*\})?(?:\*|[^\s/|{}\[\]()<>@*,=]+)"
_PATH = rf"\s*/{{0,2}}{_STEP}(?:/{_STEP})*\s*"


def check_record(record: str) -> str:
    """Return a pattern for records; raises `SettingsError` if it is none."""
    if not re.fullmatch(rf"{_PATH}(?:\|{_PATH})*", record.rstrip().removesuffix(WITH_ANCESTORS)):
        raise SettingsError(
            f"record is {record!r}; it must be a name, a path or alternatives, without predicates: "
            "article, /dblp/*, {uri}item, article|book, node with ancestors"
        )
    return record


@dataclass(frozen=True, slots=True)
class FileReader:
    """How to read files; see `read_documents`. Thread-safe and picklable."""

    record: str | None = None
    entities: Entities | None = None
    limits: Limits = field(default_factory=Limits)
    extract: str | None = None
    trims: bool = True
    """False keeps the whole DOCTYPE in records, for another process that identifies them by their bytes."""
    by_offset: bool = False
    """Whether ids end in `@` and the record's byte offset, which a reader knows without counting earlier records."""
    needs_records: bool = False
    """Whether a file that has content but no `record` is a dead letter, and not only a warning. Conversions set it.

    Then a file that would be read whole is split if it holds several documents."""
    splits_late: bool = False
    """Whether the caller uses `split_failed`, which saves a scan of each file for several documents."""
    needs_all_values: bool = False
    """Whether values outside the records are a dead letter, if `record` selects all children of the root."""
    is_whole: Callable[[Stream], bool] | None = None
    """Says by a look at its content that a file is one document, although there is a `record`."""
    can_split_rows: bool = False
    """Whether a `record` would also split the documents in lists and in the rows of tables. It is for hints."""
    payload: str = "payload"
    """The column that holds the documents in a Parquet or JSON Lines file."""

    @classmethod
    def of(
        cls, record: str | None, dtd: str | os.PathLike[str] | None, limits: Limits | None, extract: str | None = None
    ) -> FileReader:
        """Check the pattern and read the DTD, once for all files. Raises `SettingsError`, `MissingExtraError`."""
        entities = None if dtd is None else Entities.read(dtd)
        extract = None if extract is None else check_extract(extract)
        return cls(None if record is None else check_record(record), entities, limits or Limits(), extract)

    @property
    def has_ancestors(self) -> bool:
        """Whether records stay inside the tags of their ancestors."""
        return self.record is not None and self.record.rstrip().endswith(WITH_ANCESTORS)

    @property
    def keeps_payloads(self) -> bool:
        """Whether a plain document is read as it is: there is no `record`, `extract` or DTD."""
        return self.record is None and self.extract is None and self.entities is None

    @property
    def can_split_late(self) -> bool:
        """Whether `splits_late` may be set. Not with repairs, which a second parse of a batch would count again."""
        return self.needs_records and self.keeps_payloads and not self.limits.repair

    def split_failed(
        self, files: Iterable[tuple[int, Document | DeadLetter]], on_skip: Callable[[str], None]
    ) -> dict[int, Iterable[Document | DeadLetter | Dump]]:
        """For the numbered files whose parse has failed: the documents of each file that holds several."""
        reader = replace(self, record="*", is_whole=None)
        return {
            number: reader.document_runs(file.payload, file.document_id or "", file.stream, on_skip)
            for number, file in files
            if isinstance(file, Document)
            and isinstance(file.payload, bytes)
            and is_concatenated(file.payload, self.limits)
        }

    def documents(
        self, source: Source, name: str, stream: str | None = None, on_skip: Callable[[str], None] | None = None
    ) -> Iterator[Document | DeadLetter]:
        """The documents of one file."""
        return each_document(self.document_runs(source, name, stream, on_skip))

    def document_runs(
        self,
        source: Source,
        name: str,
        stream: str | None = None,
        on_skip: Callable[[str], None] | None = None,
        run_bytes: int = _RUN_BYTES,
    ) -> Iterator[Document | DeadLetter | Dump]:
        """The same, but the records of a dump stay together in runs of about `run_bytes`."""
        try:
            for run in self.runs(source, name, on_skip, run_bytes=run_bytes):
                yield run.document(name, stream) if isinstance(run, Item) else Dump(name, stream, run)
        except OSError as error:
            yield DeadLetter("source", str(error), name)

    def items(
        self, source: Source, name: str, on_skip: Callable[[str], None] | None = None, content_type: str | None = None
    ) -> Iterator[Item]:
        """As `documents`, with the parts of their ids; `name` is for messages. Raises `OSError`, to allow a retry.

        If `source` is bytes, the charset of its `content_type` applies to what they unpack to, without `extract`.
        """
        return each_item(self.runs(source, name, on_skip, content_type))

    def runs(
        self,
        source: Source,
        name: str,
        on_skip: Callable[[str], None] | None = None,
        content_type: str | None = None,
        run_bytes: int = _RUN_BYTES,
    ) -> Iterator[Item | Records]:
        """As `items`, but the records of a dump stay together in runs of about `run_bytes`, as far as they can.

        If `source` is a pipe, a run also ends where the writer pauses, and `PAUSED` follows it.
        """
        warn, dump_codecs = on_skip or _logger.warning, {}
        if isinstance(source, bytes) and self.record and not self.extract and header_codec(content_type):
            # A dump may not fit into memory, and its last byte may decide, so it is unpacked twice.
            members = unpack(source, self.limits, lambda *_: None)
            dump_codecs = {each.suffix: dump_codec(each.content, content_type) for each in members}

        def skip(suffix: str, reason: str) -> None:
            warn(f"{name + suffix!r} is skipped: {reason}")

        if isinstance(source, bytearray | memoryview):
            source = bytes(source)
        with open(source, "rb") if isinstance(source, str | os.PathLike) else nullcontext(source) as file:
            if self.extract is not None:
                for each in extracted(
                    io.BytesIO(file) if isinstance(file, bytes) else file, self.extract, self.limits, skip
                ):
                    yield from self._inside(each, name, warn)
                return
            for member in unpack(file, self.limits, skip, with_pauses=True):
                if member.is_pause:
                    yield PAUSED
                    continue
                if member.twin is not None:
                    warn(f"{name + member.suffix!r} {_TWICE.format(member.twin.removeprefix('!/'))}")
                if self.record is None or (self.is_whole is not None and self.is_whole(member.content)):
                    yield from self._unsplit(member, name + member.suffix, content_type, warn, run_bytes)
                else:
                    codec = dump_codecs.get(member.suffix)
                    dump = replace(member, content=Stream(recoded(member.content, codec))) if codec else member
                    yield from self._records(dump, self.record, name + member.suffix, warn, run_bytes)

    def failure(self, error: DocumentError) -> Item:
        """The only item of a file that cannot be opened."""
        return Item("", None if self.record is None else 0, error)

    def _inside(self, message: Extracted, name: str, warn: Callable[[str], None]) -> Iterator[Item | Records]:
        suffix, content = message.suffix, message.content
        if isinstance(content, Link):
            content = unreadable("the field holds a link, which only the sources of `sardonyx serve` follow")
        if isinstance(content, DocumentError):
            yield Item(suffix, None, content)
        else:
            for run in replace(self, extract=None).runs(content, name + suffix, warn):
                yield run._replace(member=suffix + run.member)

    def _unsplit(
        self, member: Member, name: str, content_type: str | None, warn: Callable[[str], None], run_bytes: int
    ) -> Iterator[Item | Records]:
        """A file as one document, or its concatenated documents."""
        limit = self.limits.document_bytes
        try:
            start = member.content.read_fully(limit + 1)
        except DocumentError as error:
            yield Item(member.suffix, None, error.with_traceback(None))  # its frames hold what was read
            return
        is_checked = self.needs_records and (len(start) > limit or not self.splits_late)
        if is_checked and is_concatenated(start, self.limits):
            content = Stream(chain(chunks(io.BytesIO(start).read), member.content.with_pauses()))
            yield from replace(self, record="*")._records(replace(member, content=content), "*", name, warn, run_bytes)
        elif len(start) > limit:
            remedy = "raise limits.document_bytes, or split it with source.record (--record)"
            yield Item(member.suffix, None, LimitError(f"the file has more than {limit} bytes: {remedy}"))
        else:
            yield Item(member.suffix, None, self.declared(apply_charset(start, content_type, trust_document=True)))

    def _records(
        self, member: Member, record: str, name: str, warn: Callable[[str], None], run_bytes: int
    ) -> Iterator[Item | Records]:
        runs: Iterator[Item | Records]
        head = member.content.peek(HEAD_BYTES, None if self.needs_records else shows_syntax)
        is_json, splitter = begins_like_json(head), None
        is_commented, repairs = is_commented_json(member.content), set[str]()
        open_record = OpenRecord(name, warn)
        checks_values = self.needs_all_values and _ALL_CHILDREN.match(record) is not None
        if is_json and self.limits.json_documents and self.has_ancestors:
            runs = iter([Item(member.suffix, 0, unreadable(f"it is JSON, but the record {record!r} is for XML"))])
        elif is_json and self.limits.json_documents:
            runs = _numbered(
                member.suffix, json_records(member.content, record, self.limits, run_bytes), self.by_offset
            )
        else:  # also for JSON, since a log of JSON lines may quote XML
            # The splitter decodes, so the encoding cannot be repaired record by record, as other faults are.
            content = Stream(with_repaired_encoding(member.content, repairs)) if self.limits.repair else member.content
            splitter = _core.Splitter(
                SimpleNamespace(read=partial(open_record.read, content)), record, run_bytes, self.limits.for_core()
            )
            runs = self.xml_records(splitter, member.suffix, name, warn)
            runs = _unescaped_items(runs) if is_json else runs
        count, failure, has_objects = 0, None, False
        reported: set[str] = set()

        def report_losses(*, with_skipped: bool) -> None:
            messages = []
            if repairs:
                kinds = ", ".join(sorted(repairs))
                messages.append(f"{name!r} is malformed, and was repaired before it was split: {kinds}")
            if count and splitter is not None and (declaration := splitter.skipped_declaration):
                messages.append(f"in {name!r}, malformed declarations of the DOCTYPE are skipped: {declaration}")
            if with_skipped and splitter is not None and splitter.skipped and not checks_values:
                messages.append(f"in {name!r}, {_skipped_text(splitter, is_json)}")
            for message in messages:
                if message not in reported:
                    reported.add(message)
                    warn(message)

        try:
            for run in runs:
                if run is PAUSED:  # a live pipe may never end
                    report_losses(with_skipped=count > 0 or is_json)
                    open_record.note_pause(None if splitter is None else splitter.open_record)
                    yield run
                    continue
                open_record.note_end()
                if count == 0 and record == "*" and is_json and isinstance(run, Records):
                    has_objects = _ARRAY_OF_OBJECTS.match(run.payloads[0].as_buffer()) is not None
                yield run
                count += 1 if isinstance(run, Item) else len(run.payloads)
        except DocumentError as error:
            failure = error if splitter is None else self._advised(error)
        report_losses(with_skipped=count > 0)
        if count == 0 and is_json and not self.limits.json_documents:
            failure = NotWellFormedError(f"it is {JSON_IS_OFF}")
        elif count == 0 and is_commented:
            failure = NotWellFormedError("it begins with a comment, which JSON does not allow: remove the comment")
        elif count == 0 and failure is None and self.needs_records and not _is_empty_dump(head):
            failure = unreadable(f"it has no element {record!r}; read it separately, or with another record (--record)")
        if failure is not None:
            yield Item(member.suffix, None if self.by_offset else count, failure)
        elif count == 0:
            warn(f"{name!r} is skipped: it has no element {record!r}")
        elif count == 1 and has_objects:
            warn(f"{name!r} is one JSON array, which the record '*' leaves whole: to split it, use the record 'item'")
        if count and checks_values and splitter is not None and splitter.outer_values:
            advice = "to omit them, name the records with --record"
            if not self.has_ancestors:
                advice += f"; to keep attributes, draft with --record '{record}{WITH_ANCESTORS}'"
            yield Item(member.suffix, None, unreadable(f"values are in no record: {splitter.outer_values}; {advice}"))
        if count and checks_values and splitter is not None and splitter.skipped:
            yield Item(member.suffix, None, unreadable(_skipped_text(splitter, is_json)))

    def xml_records(
        self, batches: Iterable[pa.RecordBatch], member: str, name: str, warn: Callable[[str], None]
    ) -> Iterator[Item | Records]:
        """The errors of records in the batches of a `_core.Splitter`, and the runs of records between them."""
        entities = None if self.limits.doctype == "forbid" else self.entities
        for batch, origins in with_origins(batches, self.declared):
            if not len(batch):
                yield PAUSED
                continue
            payloads = batch["payload"] if entities is None else entities.declare_each(batch["payload"])
            offsets = batch["offset"] if self.by_offset else None
            records = Records(member, batch["record"][0].as_py(), payloads, origins, offsets)
            for row in _rows(batch["has_open_section"]):
                warn(f"{f'{name}{records.mark}{records.place(row)}'!r} {_OPEN_SECTION}")
            start = 0
            for end in (*(_rows(payloads.is_null()) if payloads.null_count else ()), len(batch)):
                if start < end:
                    yield from self._trimmed_or_whole(records.slice(start, end - start))
                if end < len(batch):
                    offset = records.place(end) if self.by_offset else None
                    yield Item(member, records.first + end, self._advised(_error(batch, end)), offset)
                start = end + 1

    def _advised(self, error: DocumentError) -> DocumentError:
        """An error of the splitter, which names the setting that may avoid it."""
        if error.kind == "encoding" and not self.limits.repair and is_repairable(error.message):
            error.message += POSSIBLE_REPAIR
        return error

    def _trimmed_or_whole(self, records: Records) -> Iterable[Item | Records]:
        """Whole records come one by one, since each may be far larger than what the splitter gave."""
        if self.trims or records.origins is None:
            return [records]
        return (item._replace(payload=untrimmed(cast("bytes", item.payload))) for item in records.items())

    def declared(self, payload: bytes) -> bytes:
        """A document with the declarations of the entities that it takes from the DTD."""
        if self.entities is None or self.limits.doctype == "forbid" or _core.is_json(payload):
            return payload
        return self.entities.declare(payload)


def _skipped_text(splitter: _core.Splitter, is_json: bool) -> str:
    advice = f"; it is {JSON_IS_OFF}" if is_json else ""
    return f"what is not XML between the records is skipped: {splitter.skipped}{advice}"


def _unescaped_items(runs: Iterable[Item | Records]) -> Iterator[Item | Records]:
    for run in runs:
        yield from [run] if run is PAUSED else map(_without_escapes, each_item([run]))


def _without_escapes(item: Item) -> Item:
    """A record from a JSON string, or an error if the string's escapes would end up in its values."""
    if isinstance(item.payload, bytes) and b"\\" in item.payload:
        message = "the record is quoted in JSON, and has escapes with a backslash: take the XML out of the JSON first"
        return item._replace(payload=unreadable(message))
    return item


def _is_empty_dump(head: bytes) -> bool:
    """Whether the head of a file is all of it, and is an empty JSON array, or XML without texts and attributes."""
    return len(head) < HEAD_BYTES and _NO_VALUES.fullmatch(head) is not None


def _numbered(member: str, runs: Iterable[Located | None], by_offset: bool) -> Iterator[Item | Records]:
    count = 0
    for located in runs:
        if located is None:
            yield PAUSED
            continue
        run, offsets = located
        if isinstance(run, DocumentError):
            yield Item(member, count, run, offsets if by_offset else None)
        else:
            yield Records(member, count, run, offsets=offsets if by_offset else None)
        count += 1 if isinstance(run, DocumentError) else len(run)


def _rows(flags: pa.BooleanArray) -> list[int]:
    """The rows that are true."""
    return pc.indices_nonzero(flags).to_pylist() if flags.true_count else []


def _error(batch: pa.RecordBatch, row: int) -> DocumentError:
    (fields,) = batch.slice(row, 1).to_pylist()
    error = from_core(fields["kind"], fields)
    assert isinstance(error, DocumentError)
    return error
