"""A position in a dump, and how the core's splitter resumes there.

The splitter first reads a preamble, which gives it the state that it would have after the bytes before the position.
The preamble does not restore line numbers or the state of error recovery, so a resumed splitter is trusted only while
it reports no error and skips nothing.
"""

from __future__ import annotations

import codecs
import io
import re
import uuid
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from itertools import chain
from typing import IO

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.inputs.documents import WITH_ANCESTORS, FileReader
from sardonyx.inputs.encoding import XML_START, declared_encoding
from sardonyx.inputs.streams import CHUNK_BYTES

__all__ = [
    "KNOWN_NAMES",
    "BlockFile",
    "Cut",
    "UnverifiedError",
    "blocks",
    "check_gap",
    "check_nothing_skipped",
    "check_records",
    "first_cut",
    "marker",
    "resumed_splitter",
]

KNOWN_NAMES = 16
"""How many names of records the splitter remembers; `KNOWN_NAMES` in rust/document/src/splitter/mod.rs."""

_FIRST_BLOCK_BYTES = 256 * 1024
_BLOCK_BYTES = 4 * 1024 * 1024
"""Each read is a request to an object store, so its blocks are large. Small blocks stay in the processor's cache."""
_OPENING_BYTES = 1024 * 1024
_UNUSED_NAME = f"m{uuid.uuid4().hex}"
"""The namespace of the elements that we insert. It is random, so that no dump uses it."""
_MARKERS = f"{{{_UNUSED_NAME}}}*"
_EXTENDS_ASCII = re.compile(r"utf-?8|(?:us-)?ascii|iso-8859-\d+|latin1|windows-125\d")


class UnverifiedError(Exception):
    """A part of a dump can be read correctly only by a splitter that starts at the beginning of the file."""


@dataclass(frozen=True, slots=True)
class Cut:
    """A position outside all records, with its context. Splitters that resume at equal cuts give equal records."""

    position: int
    declaration: bytes
    """The byte order mark and the XML declaration of the file."""
    opening: bytes = b""
    """The DOCTYPE in effect, and the start tags of the open elements."""
    names: tuple[bytes, ...] = ()
    """The names of earlier records, if the pattern has a wildcard. They decide where a malformed record ends."""

    @property
    def preamble(self) -> bytes:
        """The text that restores the context. It has one record for each of `names`."""
        return b"".join([self.declaration, *map(marker, self.names), self.opening])

    @property
    def bom_bytes(self) -> int:
        """The size of the byte order mark, which the offsets of records do not count."""
        return len(codecs.BOM_UTF8) if self.declaration.startswith(codecs.BOM_UTF8) else 0

    @property
    def encoding(self) -> str:
        """The label of the file's encoding, in lower case."""
        declared = declared_encoding(b" ".join(self.declaration[self.bom_bytes :].split()))
        return "utf-8" if declared is None else declared.label.lower()

    def opening_after(self, gaps: Iterable[bytes], reader: FileReader) -> bytes:
        """The `opening` of a later cut, from all text outside the records up to there. Raises `UnverifiedError`."""
        # The splitter puts the whole DOCTYPE before a record that has an unknown entity. It refuses a record that is
        # not ASCII if a concatenated document has declared another encoding.
        start_tag, letter = f"<probe xmlns='{_UNUSED_NAME}'>", "" if "ascii" in self.encoding else "ä"
        probe = f"{start_tag}&{_UNUSED_NAME};{letter}</probe>".encode()
        text = BlockFile(chain([replace(self, names=()).preamble], gaps, [probe]))
        batch = pa.record_batch(next(_core.Splitter(text, _MARKERS + WITH_ANCESTORS, 1, reader.limits.for_core())))
        payload: bytes | None = batch["payload"][0].as_py()
        if payload is None or len(payload) > _OPENING_BYTES:
            raise UnverifiedError("the encoding changes, or the DOCTYPE and the tags around the records are too large")
        opening, _, rest = payload.partition(start_tag.encode())
        if not letter and b"&#" in opening:  # entities may add characters that the probe could not test
            raise UnverifiedError("the file is in US-ASCII, and has character references outside the records")
        if reader.has_ancestors:
            return opening
        # Without their attributes, groups of the same name are the same context, so more guesses are right.
        doctype, *tags = opening.rsplit(b"<", rest.count(b"</") - 1)
        plain_tags = (tag if b"xmlns" in tag else re.sub(rb"(?s)[ \t\r\n].*", b">", tag) for tag in tags)
        return b"<".join([doctype, *plain_tags])


def first_cut(head: bytes) -> Cut | None:
    """The cut after the XML declaration; `None` unless the file is plain XML in an encoding that extends ASCII."""
    start = XML_START.match(head)
    if start is None or _core.container_format(head) is not None:
        return None
    cut = Cut(start.end(), start[0])
    return cut if start[0][cut.bom_bytes :].isascii() and _EXTENDS_ASCII.fullmatch(cut.encoding) else None


def marker(name: bytes) -> bytes:
    """An empty element that is a record for a `resumed_splitter`, wherever it stands."""
    prefix, colon, _ = name.rpartition(b":")
    return b"<%b xmlns%b%b='%b'/>" % (name, colon, prefix, _UNUSED_NAME.encode())


def resumed_splitter(text: BlockFile, reader: FileReader, batch_bytes: int) -> _core.Splitter:
    """A splitter for a text that begins with `Cut.preamble`."""
    return _core.Splitter(text, f"{_MARKERS}|{reader.record}", batch_bytes, reader.limits.for_core())


def check_nothing_skipped(splitter: _core.Splitter) -> None:
    """Raise `UnverifiedError` if a splitter has skipped anything so far."""
    if splitter.skipped or splitter.skipped_declaration:
        raise UnverifiedError("there is text or malformed markup outside the records")


def check_records(records: pa.RecordBatch, previous_end: int, reader: FileReader) -> None:
    """Raise `UnverifiedError` if one of a splitter's consecutive records has an error, or follows too long a gap."""
    if records["payload"].null_count:
        raise UnverifiedError("a record is not closed, is too large or has invalid bytes")
    starts = records["offset"]
    if starts[-1].as_py() - previous_end > reader.limits.document_bytes:
        ends = pa.concat_arrays([pa.array([previous_end], pa.uint64()), records["end"][:-1]])
        check_gap(pc.max(pc.subtract(starts, ends)).as_py(), reader)


def check_gap(size: int, reader: FileReader) -> None:
    """Raise `UnverifiedError` if a gap could hold a tag above the limit, whose refusal depends on the chunks read."""
    if size > reader.limits.document_bytes:
        raise UnverifiedError("more than limits.document_bytes lie between two records")


def blocks(file: IO[bytes], start: int, end: int, preamble: bytes = b"") -> Iterator[bytes]:
    """A preamble, and the bytes of a file from `start` to `end`, in blocks that grow unless the file is local."""
    file.seek(start)
    is_local = isinstance(file, io.FileIO | io.BufferedReader | pa.OSFile)
    size, largest = (CHUNK_BYTES, CHUNK_BYTES) if is_local else (_FIRST_BLOCK_BYTES, _BLOCK_BYTES)
    yield preamble
    origin = start - len(preamble)  # blocks end where the splitter's chunks end, which saves a copy
    while start < end and (block := file.read(min(size - (start - origin) % CHUNK_BYTES, end - start))):
        yield block
        start, size = start + len(block), min(4 * size, largest)


class BlockFile(io.RawIOBase):
    """Large blocks as a file. Unlike a `Stream`, it does not copy the rest of a block at each read."""

    def __init__(self, source: Iterable[bytes]) -> None:
        self._blocks, self._block = iter(source), io.BytesIO()

    def read(self, size: int = -1) -> bytes:
        """At most `size` bytes of one block; none only at the end."""
        while not (data := self._block.read(size)) and (block := next(self._blocks, None)) is not None:
            self._block = io.BytesIO(block)
        return data
