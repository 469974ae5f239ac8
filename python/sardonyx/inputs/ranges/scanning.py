"""Scanning a dump from one cut to the next, without parsing its records."""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import IO, NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.errors import DocumentError
from sardonyx.inputs.documents import WITH_ANCESTORS, FileReader
from sardonyx.inputs.items import joined_bytes
from sardonyx.inputs.ranges.cuts import (
    KNOWN_NAMES,
    BlockFile,
    Cut,
    UnverifiedError,
    blocks,
    check_gap,
    check_nothing_skipped,
    check_records,
    resumed_splitter,
)

__all__ = ["DumpFile", "Scan", "Scanner", "Scans"]

_BATCH_BYTES = 2 * 1024 * 1024
_SAMPLE_BYTES = 128 * 1024
"""The context at this position is the guess for all cuts."""
_RETAINED_BYTES = 64 * 1024 * 1024
_NAME_ENDS = r" \t\r\n/<>"


class DumpFile(NamedTuple):
    """A file that may be cut."""

    name: str
    size: int
    open: Callable[[], IO[bytes]]
    """Opens it as a seekable binary file. It must be picklable if other processes run the tasks."""


class Scan(NamedTuple):
    """The result of a scan that found only intact records."""

    next_cut: Cut | None
    """`None` at the end of the file."""
    records: int
    has_outer_values: bool
    """Whether there are values that no record has; see `FileReader.needs_all_values`."""


Scans = dict[Cut, Scan | str]
"""The scan that starts at each cut, or the reason why it failed."""


@dataclass(frozen=True, slots=True)
class Scanner:
    """Finds the first record after each multiple of `scan_bytes` in a dump. Thread-safe and picklable."""

    dump: DumpFile
    reader: FileReader
    first_cut: Cut
    scan_bytes: int
    range_bytes: int
    """A multiple of `scan_bytes`."""
    end: int
    """No scan starts at or after this position."""

    def scan(self, cut: Cut) -> Scan | str:
        """Scan up to the next cut. A text is the reason why the range cannot be read on its own."""
        boundary = (cut.position // self.scan_bytes + 1) * self.scan_bytes
        try:
            with self.dump.open() as file:
                return self._scan(file, cut, boundary)
        except DocumentError:  # its position is relative to the cut; the task that reads the range reports the error
            return "the file is truncated, malformed or exceeds a limit"
        except (UnverifiedError, OSError) as error:
            return str(error)

    def scan_from_guess(self, boundary: int) -> Scans:
        """Guess the first cut after a multiple of `scan_bytes`, and scan from it. Empty if there is no guess."""
        cut = self._guess(boundary) if boundary else self.first_cut
        return {} if cut is None else {cut: self.scan(cut)}

    def _scan(self, file: IO[bytes], cut: Cut, boundary: int) -> Scan:
        return _RangeScan(blocks(file, cut.position, self.dump.size, cut.preamble), cut, boundary, self.reader).run()

    def _guess(self, position: int) -> Cut | None:
        with suppress(DocumentError, UnverifiedError, OSError), self.dump.open() as file:
            sample = self._scan(file, self.first_cut, min(_SAMPLE_BYTES, self.scan_bytes)).next_cut
            if sample is None:
                return None
            names = b"|".join(map(re.escape, [*sample.names, *_last_steps(self.reader)]))
            start_tag = re.compile(rb"<(?:[\w.-]+:)?(?:%b)[\s/>]" % names)
            for block in blocks(file, position, position + self.scan_bytes):
                if found := start_tag.search(block):
                    return replace(sample, position=position + found.start())
                position += len(block)
        return None


def _last_steps(reader: FileReader) -> list[bytes]:
    """The name or wildcard that ends each path of the reader's pattern."""
    paths = re.sub(r"\{[^{}]*\}", "", reader.record or "").rstrip().removesuffix(WITH_ANCESTORS)
    return [path.rpartition("/")[2].strip().encode() for path in paths.split("|")]


class _RetainingFile(BlockFile):
    """Keeps the bytes that the splitter has read, until they are released."""

    def __init__(self, source: Iterable[bytes]) -> None:
        super().__init__(source)
        self._chunks: list[bytes] = []
        self._size = 0

    def read(self, size: int = -1) -> bytes:
        if self._size > _RETAINED_BYTES:
            raise UnverifiedError("the records are too large or too far apart")
        self._chunks.append(data := super().read(size))
        self._size += len(data)
        return data

    def release(self, size: int | None) -> bytes:
        """Remove and return the first `size` retained bytes, or all."""
        kept: list[bytes] = []
        excess = self._size = 0 if size is None else max(self._size - size, 0)
        while excess:
            chunk = self._chunks.pop()
            if len(chunk) > excess:
                self._chunks.append(chunk[:-excess])
            kept.append(chunk[-excess:])
            excess -= len(kept[-1])
        released, self._chunks = b"".join(self._chunks), kept[::-1]
        return released


class _RangeScan:
    """One pass from a cut to the first record at or after a boundary.

    The splitter gives the offsets of the records. The gaps between the records determine the context of the next cut.
    Offsets count from the start of the preamble, and positions from the start of the file.
    """

    def __init__(self, source: Iterable[bytes], cut: Cut, boundary: int, reader: FileReader) -> None:
        self._cut, self._reader = cut, reader
        self._text = _RetainingFile(source)
        batch_bytes = min(max((boundary - cut.position) // 4, 1), _BATCH_BYTES)
        self._splitter = resumed_splitter(self._text, reader, batch_bytes)
        self._first_offset = self._offset = len(cut.preamble) - cut.bom_bytes
        self._boundary_offset = self._first_offset + max(boundary - cut.position, 0)
        self._names, self._has_wildcard = list(cut.names), b"*" in _last_steps(reader)
        self._records, self._is_at_end = 0, False

    def run(self) -> Scan:
        """Raises `UnverifiedError`, `DocumentError` and `OSError`."""
        opening = self._cut.opening_after(self._gaps(), self._reader)
        position = self._cut.position + self._offset - self._first_offset
        next_cut = None if self._is_at_end else Cut(position, self._cut.declaration, opening, tuple(self._names))
        return Scan(next_cut, self._records, self._splitter.outer_values is not None)

    def _gaps(self) -> Iterator[bytes]:
        """The text outside the records."""
        for batch in self._batches():
            starts = _integers(batch["offset"])
            count = bisect_left(starts, self._boundary_offset)
            if count:
                yield self._gaps_before(batch.slice(0, count))
            if count < len(batch):
                yield self._checked_gap(self._release(starts[count] - self._offset))
                return
        self._is_at_end = True
        yield self._checked_gap(self._release(None))

    def _batches(self) -> Iterator[pa.RecordBatch]:
        """The splitter's batches, without the records of the preamble."""
        is_in_preamble = True
        for batch in self._splitter:
            check_nothing_skipped(self._splitter)
            records = batch.slice(bisect_left(_integers(batch["offset"]), self._first_offset))
            if is_in_preamble and len(records):
                if records["record"][0].as_py() != len(self._cut.names):
                    raise UnverifiedError("a record has a malformed name")
                self._text.release(len(self._cut.preamble))
                is_in_preamble = False
            yield records
        check_nothing_skipped(self._splitter)
        if is_in_preamble:
            raise UnverifiedError("the file has no record")

    def _release(self, size: int | None) -> bytes:
        text = self._text.release(size)
        self._offset += len(text)
        # Offsets count the bytes of UTF-8, so in other encodings they equal positions only as long as all is ASCII.
        if not self._cut.encoding.startswith("utf") and not text.isascii():
            raise UnverifiedError(f"the file is in {self._cut.encoding}, not in UTF-8")
        return text

    def _gaps_before(self, records: pa.RecordBatch) -> bytes:
        """Count consecutive records, and return the gap before each, joined."""
        check_records(records, self._offset, self._reader)
        count, base = len(records), pa.scalar(self._offset, pa.uint64())
        bounds = memoryview(bytearray(8 * (2 * count + 1))).cast("q")
        bounds[1::2], bounds[2::2] = (_integers(pc.subtract(records[name], base)) for name in ("offset", "end"))
        text = self._release(bounds[-1])
        self._records += count
        if self._has_wildcard:
            self._note_names(_pieces(text, bounds[1::2].tobytes() + bounds[-1:].tobytes()))
        is_gap = pa.Array.from_buffers(pa.bool_(), 2 * count, [None, pa.py_buffer(bytes([0b01010101]) * count)])
        gaps = _pieces(text, bounds.tobytes()).filter(is_gap)
        return _valid_utf8(bytes(joined_bytes(gaps)))

    def _checked_gap(self, text: bytes) -> bytes:
        check_gap(len(text), self._reader)
        return _valid_utf8(text)

    def _note_names(self, records: pa.Array) -> None:
        while len(self._names) < KNOWN_NAMES:
            known = "|".join("".join(f"\\x{byte:02x}" for byte in name) for name in self._names)
            is_known = pc.match_substring_regex(records, f"^<(?:{known})(?:[{_NAME_ENDS}]|$)")
            if not is_known.false_count:
                return
            record = records[is_known.index(False).as_py()].as_py()
            self._names.append(re.split(f"[{_NAME_ENDS}]".encode(), record[1:], maxsplit=1)[0])


def _valid_utf8(text: bytes) -> bytes:
    try:
        text.decode()
    except UnicodeDecodeError:  # the splitter replaces invalid bytes, which shifts its offsets
        raise UnverifiedError("there are bytes outside the records that are not UTF-8") from None
    return text


def _integers(column: pa.Array) -> memoryview:
    """A column of 64-bit integers without nulls, not copied."""
    return memoryview(column.buffers()[1]).cast("q")[column.offset : column.offset + len(column)]


def _pieces(text: bytes, bounds: bytes) -> pa.Array:
    """The parts of a text between consecutive 64-bit offsets, not copied."""
    buffers = [None, pa.py_buffer(bounds), pa.py_buffer(text)]
    return pa.Array.from_buffers(pa.large_binary(), len(bounds) // 8 - 1, buffers)
