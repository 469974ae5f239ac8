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
from sardonyx.inputs.items import Dump, Item, Records, numbers
from sardonyx.inputs.ranges.cuts import BlockFile, Cut, blocks, marker, resumed_splitter
from sardonyx.model import DeadLetter, Document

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
    records: int | None
    """How many records it has. `None` for an unverified rest: its reader splits the whole file, and leaves out the
    records of the earlier ranges."""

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
        if self.records is not None:
            yield from reader.xml_records(self._batches(file, name, reader, run_bytes), "", name, warn)
            return
        for run in reader.runs(cast("IO[bytes]", BlockFile(blocks(file, 0, self.end))), name, warn, None, run_bytes):
            if isinstance(run, Item):
                if run.record is None or run.record >= self.first_record:
                    yield run
            elif (earlier := max(self.first_record - run.first, 0)) < len(run.payloads):
                yield run.slice(earlier, len(run.payloads))

    def document_runs(
        self, file: IO[bytes], name: str, reader: FileReader, warn: Warn, stream: str | None = None
    ) -> Iterator[Document | DeadLetter | Dump]:
        """This range's part of `FileReader.document_runs`. Raises `OSError` as `runs` does."""
        for run in self.runs(file, name, reader, warn):
            yield run.document(name, stream) if isinstance(run, Item) else Dump(name, stream, run)

    def _batches(self, file: IO[bytes], name: str, reader: FileReader, run_bytes: int) -> Iterator[pa.RecordBatch]:
        """The splitter's batches, with the numbers and offsets that the records have in the whole file."""
        preamble, markers, count = self.cut.preamble, len(self.cut.names), 0
        text = BlockFile(chain(blocks(file, self.start, self.end, preamble), [marker(b"end")]))
        with suppress(DocumentError):
            for batch in resumed_splitter(text, reader, run_bytes):
                offsets = pc.add(batch["offset"].cast(pa.int64()), self.start - len(preamble))
                has_end_marker = offsets[-1].as_py() == self.end - self.cut.bom_bytes
                rows = slice(min(markers, len(batch)), len(batch) - has_end_marker)
                records, markers = batch[rows], markers - rows.start
                if len(records):
                    is_at_cut = offsets[rows.start].as_py() == self.start - self.cut.bom_bytes
                    if records["payload"].null_count or (self.first_record and not count and not is_at_cut):
                        break
                    columns = dict(zip(records.schema.names, records.columns, strict=True))
                    columns["record"] = numbers(self.first_record + count, len(records))
                    columns["offset"] = offsets[rows].cast(pa.uint64())
                    yield pa.record_batch(columns)
                count += len(records)
                if has_end_marker and count == self.records:
                    return
        raise _changed(name)


def _changed(name: str) -> OSError:
    return OSError(f"{name!r} has changed since it was cut into byte ranges: read it again")
