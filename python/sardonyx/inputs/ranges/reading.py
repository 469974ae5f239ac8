"""Reading the records of one byte range."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from itertools import chain
from typing import IO, cast

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.errors import DocumentError
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.files import Warn
from sardonyx.inputs.items import Item, Records, numbers
from sardonyx.inputs.ranges.cuts import (
    BlockFile,
    Cut,
    UnverifiedError,
    blocks,
    check_gap,
    check_nothing_skipped,
    check_records,
    marker,
    resumed_splitter,
)

__all__ = ["ByteRange"]

_RUN_BYTES = 2 * 1024 * 1024


@dataclass(frozen=True, slots=True)
class ByteRange:
    """A part of a dump that can be read independently of the other parts. Thread-safe and picklable."""

    cut: Cut
    end: int
    file_bytes: int
    first_record: int
    """The number of its first record in the file, from 0."""
    records: int | None = None
    """How many records it has; `None` for the last range, which also gives the dead letters of the whole file."""
    can_resume: bool = True
    """False if the last range is known to need a splitter that starts at the beginning of the file."""

    @property
    def start(self) -> int:
        """The position of its first byte."""
        return self.cut.position

    def runs(
        self, file: IO[bytes], name: str, reader: FileReader, warn: Warn, run_bytes: int = _RUN_BYTES
    ) -> Iterator[Item | Records]:
        """This range's part of `FileReader.runs`, for the reader of the plan.

        Raises `OSError` if the file cannot be read, or no longer fits the plan.
        """
        if file.seek(0, os.SEEK_END) != self.file_bytes:
            raise _changed(name)
        next_record = self.first_record
        if self.can_resume:
            with suppress(DocumentError, UnverifiedError):
                for run in reader.xml_records(self._batches(file, reader, run_bytes), "", name, warn):
                    yield run
                    next_record += 1 if isinstance(run, Item) else len(run.payloads)
                return
        if self.records is not None:
            raise _changed(name)
        # Errors and their recovery depend on all earlier bytes, so split the whole file, and omit the earlier records.
        for run in reader.runs(cast("IO[bytes]", BlockFile(blocks(file, 0, self.end))), name, warn, None, run_bytes):
            if isinstance(run, Item):
                if run.record is None or run.record >= next_record:
                    yield run
            elif (earlier := max(next_record - run.first, 0)) < len(run.payloads):
                yield run.slice(earlier, len(run.payloads))

    def _batches(self, file: IO[bytes], reader: FileReader, run_bytes: int) -> Iterator[pa.RecordBatch]:
        """The batches of a resumed splitter, with the numbers and offsets that the records have in the whole file.

        Raises `UnverifiedError` or `DocumentError` in place of the first batch that may differ from a sequential read.
        """
        preamble, markers, count = self.cut.preamble, len(self.cut.names), 0
        is_last, shift = self.records is None, self.start - len(preamble)
        offset, end_offset = (position - self.cut.bom_bytes - shift for position in (self.start, self.end))
        text = BlockFile(chain(blocks(file, self.start, self.end, preamble), [] if is_last else [marker(b"end")]))
        splitter = resumed_splitter(text, reader, run_bytes)
        for batch in splitter:
            check_nothing_skipped(splitter)
            has_end_marker = not is_last and batch["offset"][-1].as_py() == end_offset
            records, markers = batch[: len(batch) - has_end_marker][markers:], max(markers - len(batch), 0)
            if len(records):
                if self.first_record and not count and records["offset"][0].as_py() != offset:
                    raise UnverifiedError("no record begins at the cut")
                check_records(records, offset, reader)
                yield _renumbered(records, self.first_record + count, shift)
                count, offset = count + len(records), records["end"][-1].as_py()
            if has_end_marker and count == self.records:
                return
        check_nothing_skipped(splitter)
        check_gap(end_offset - offset, reader)
        if not is_last or not count or (reader.needs_all_values and splitter.outer_values):
            raise UnverifiedError("the range does not end as planned, or has values outside its records")


def _renumbered(records: pa.RecordBatch, first_record: int, shift: int) -> pa.RecordBatch:
    columns = dict(zip(records.schema.names, records.columns, strict=True))
    columns["record"] = numbers(first_record, len(records))
    columns["offset"] = pc.add(records["offset"].view(pa.int64()), pa.scalar(shift, pa.int64())).view(pa.uint64())
    return pa.record_batch(columns)


def _changed(name: str) -> OSError:
    return OSError(f"{name!r} has changed since it was cut into byte ranges: read it again")
