"""From a file to its documents. Every runner reads files through `FileReader`, so that all give the same ids."""

from __future__ import annotations

import io
import logging
import os
import re
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from dataclasses import dataclass, field, replace
from typing import IO, NamedTuple, TypeAlias

import pyarrow as pa

from sardonyx import _core
from sardonyx.errors import DocumentError, LimitError, SettingsError, from_core
from sardonyx.inputs.containers import Member, unpack
from sardonyx.inputs.entities import Entities
from sardonyx.model import DeadLetter, Document
from sardonyx.settings import Limits

__all__ = ["FileReader", "Item", "Source", "check_record", "read_documents", "too_large"]

Source: TypeAlias = str | os.PathLike[str] | bytes | IO[bytes]

_logger = logging.getLogger("sardonyx")
_BATCH_BYTES = 256 * 1024
_STEP = r"(?:\{[^{}]*\})?(?:\*|[^\s/|{}\[\]()<>@*,=]+)"
_PATH = rf"\s*/{{0,2}}{_STEP}(?:/{_STEP})*\s*"


def read_documents(
    source: str | os.PathLike[str] | bytes | IO[bytes],
    *,
    name: str | None = None,
    record: str | None = None,
    dtd: str | os.PathLike[str] | None = None,
    stream: str | None = None,
    limits: Limits | None = None,
    on_skip: Callable[[str], None] | None = None,
) -> Iterator[Document | DeadLetter]:
    """Yield the documents of a file, which may be compressed, an archive, or a dump of many records.

    `source` is a path, the bytes of a file, or a binary file, which stays open. It is streamed. gzip, bzip2, xz, zstd,
    zip, tar and mail are recognised by content; so are PDF attachments and PKCS #7 signed files, which need the extra
    `wrappers`. Signatures are not verified. With `record`, each element that it selects is a document: `article`,
    `article|book`, `/dblp/*`, `{uri}item`, or `*` for each of many concatenated documents. `dtd` (a file or text)
    declares entities that the documents use.

    Ids are `name` (by default the file's name without its folder, else `-`), then `!/path` for a member of an archive,
    then `#0`, `#1` and so on for records.

    What cannot be read or exceeds `limits` is a `DeadLetter`; well-formedness is checked later, by matching. `on_skip`
    gets a message for each member that is not XML, each file without records, and each file with text or broken markup
    between its records; by default it is logged as a warning. Raises `SettingsError` for a wrong `record` or `dtd`.
    Use each iterator from one thread at a time.

    >>> import gzip
    >>> dump = gzip.compress(b"<all><paper n='1'/><paper n='2'/></all>")
    >>> [(each.document_id, each.payload) for each in read_documents(dump, name="all.xml.gz", record="paper")]
    [('all.xml.gz#0', b"<paper n='1'/>"), ('all.xml.gz#1', b"<paper n='2'/>")]
    """
    if isinstance(source, io.TextIOBase):
        raise TypeError("source is a text file; open it in binary mode")
    if name is None:
        path = source if isinstance(source, str | os.PathLike) else getattr(source, "name", None)
        name = os.path.basename(path) if isinstance(path, str | os.PathLike) else "-"
    return FileReader.of(record, dtd, limits).documents(source, name, stream, on_skip)


def check_record(record: str) -> str:
    """Return a pattern for records; raises `SettingsError` if it is none."""
    if not re.fullmatch(rf"{_PATH}(?:\|{_PATH})*", record):
        raise SettingsError(
            f"record is {record!r}; it must be a name, a path or alternatives, without predicates: "
            "article, /dblp/*, {uri}item, article|book"
        )
    return record


def too_large(limit: int) -> str:
    """The message for a file that is not read because of its size."""
    return (
        f"the file has more than {limit} bytes: raise limits.document_bytes, or split it with source.record (--record)"
    )


class Item(NamedTuple):
    """A document of a file, or why there is none."""

    member: str
    """`Member.suffix`."""
    record: int | None
    """Its number in the member, from 0, if that is split."""
    payload: bytes | DocumentError

    @property
    def suffix(self) -> str:
        """What its id adds to the name of the file."""
        return self.member if self.record is None else f"{self.member}#{self.record}"


@dataclass(frozen=True, slots=True)
class FileReader:
    """How to read files; see `read_documents`. Thread-safe and picklable."""

    record: str | None = None
    entities: Entities | None = None
    limits: Limits = field(default_factory=Limits)

    @classmethod
    def of(cls, record: str | None, dtd: str | os.PathLike[str] | None, limits: Limits | None) -> FileReader:
        """Check the pattern and read the DTD, once for all files. Raises `SettingsError`, `MissingExtraError`."""
        entities = None if dtd is None else Entities.read(dtd)
        return cls(None if record is None else check_record(record), entities, limits or Limits())

    def documents(
        self, source: Source, name: str, stream: str | None = None, on_skip: Callable[[str], None] | None = None
    ) -> Iterator[Document | DeadLetter]:
        """The documents of one file."""
        try:
            for item in self.items(source, name, on_skip):
                if isinstance(item.payload, bytes):
                    yield Document(name + item.suffix, item.payload, stream)
                else:
                    yield replace(DeadLetter.of(item.payload), document_id=name + item.suffix)
        except OSError as error:
            yield DeadLetter("source", str(error), name)

    def items(self, source: Source, name: str, on_skip: Callable[[str], None] | None = None) -> Iterator[Item]:
        """The same, with the parts of their ids; `name` is for messages. Raises `OSError`, for callers that retry."""
        warn = on_skip or _logger.warning

        def skip(suffix: str, reason: str) -> None:
            warn(f"{name + suffix!r} is skipped: {reason}")

        if isinstance(source, bytes | bytearray | memoryview):
            source = io.BytesIO(source)
        with open(source, "rb") if isinstance(source, str | os.PathLike) else nullcontext(source) as file:
            for member in unpack(file, self.limits, skip):
                if self.record is None:
                    yield Item(member.suffix, None, self._whole(member))
                else:
                    yield from self._records(member, self.record, name + member.suffix, warn)

    def failure(self, error: DocumentError) -> Item:
        """The only item of a file that cannot be opened."""
        return Item("", None if self.record is None else 0, error)

    def _whole(self, member: Member) -> bytes | DocumentError:
        limit = self.limits.document_bytes
        try:
            payload = member.content.read_fully(limit + 1)
        except DocumentError as error:
            return error.with_traceback(None)  # its frames hold what was read
        return LimitError(too_large(limit)) if len(payload) > limit else self._declared(payload)

    def _records(self, member: Member, record: str, name: str, warn: Callable[[str], None]) -> Iterator[Item]:
        splitter, count = _core.Splitter(member.content, record, _BATCH_BYTES, self.limits.for_core()), 0
        try:
            for found in splitter:
                batch = pa.record_batch(found)
                for row, payload in enumerate(batch["payload"].to_pylist()):
                    yield Item(member.suffix, count, _error(batch, row) if payload is None else self._declared(payload))
                    count += 1
        except DocumentError as error:
            yield Item(member.suffix, count, error)
        else:
            if count == 0:
                warn(f"{name!r} is skipped: it has no element {record!r}")
        if count and splitter.skipped:
            warn(f"in {name!r}, what is not XML between the records is skipped: {splitter.skipped}")

    def _declared(self, payload: bytes) -> bytes:
        if self.entities is None or self.limits.doctype == "forbid":
            return payload
        return self.entities.declare(payload)


def _error(batch: pa.RecordBatch, row: int) -> DocumentError:
    (fields,) = batch.slice(row, 1).to_pylist()
    error = from_core(fields["kind"], fields)
    assert isinstance(error, DocumentError)
    return error
