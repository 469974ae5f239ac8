"""The batches in which the documents of files are read: objects, or records and rows that stay in Arrow."""

from __future__ import annotations

import json
import threading
from collections.abc import Generator, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from itertools import chain, pairwise
from typing import Self

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx._core import concatenated, json_texts
from sardonyx.inputs.files import Run
from sardonyx.inputs.items import Dump, is_pause, numbers
from sardonyx.inputs.rows import Rows
from sardonyx.model import DeadLetter, Document, is_unicode

__all__ = ["DOCUMENTS", "Batch", "DumpBatch", "ListBatch", "RowBatch", "batches", "escaped", "read_ahead", "row_count"]

DOCUMENTS = 256
"""How many documents a batch of objects has."""
_BATCH_BYTES = 32 * 1024 * 1024
_FEW_RECORDS = 64
"""A shorter run of records shares a batch with its neighbours, because each batch has a fixed cost."""


def row_count(run: Run) -> int:
    """How many documents a run has."""
    return len(run.records.payloads) if isinstance(run, Dump) else len(run.columns) if isinstance(run, Rows) else 1


def escaped(name: str) -> str:
    """Bytes of a file name that are not UTF-8 are escaped."""
    return name.encode(errors="backslashreplace").decode()


@dataclass(frozen=True, slots=True)
class ListBatch:
    """Documents as objects, and the dead letters of those that could not be read."""

    items: list[Document | DeadLetter]

    def __len__(self) -> int:
        """How many rows it has."""
        return len(self.items)

    def __getitem__(self, row: int) -> Document | DeadLetter:
        """The document of a row, or its dead letter."""
        return self.items[row]

    def name(self, row: int) -> str:
        """The id of a row."""
        return self.items[row].document_id or ""

    def ids(self) -> pa.Array:
        """The ids as text."""
        return pa.array([escaped(each.document_id or "") for each in self.items], pa.large_string())

    def json_ids(self) -> pa.Array:
        """The ids as JSON strings."""
        return pa.array([json.dumps(each.document_id or "") for each in self.items], pa.large_string())

    def unread(self) -> dict[int, DeadLetter]:
        """The dead letters by their rows."""
        return {row: each for row, each in enumerate(self.items) if isinstance(each, DeadLetter)}

    def streams(self) -> set[str | None]:
        """The streams that its documents have."""
        return {each.stream for each in self.items if isinstance(each, Document)}

    def for_matching(self) -> tuple[list[Document], None]:
        """The `documents` and `streams` of `Broker.match_batch`. A dead letter is a row without a payload."""
        return [each if isinstance(each, Document) else Document("", None) for each in self.items], None

    def for_joins(self) -> pa.Table | None:
        """A table as `Broker.publish_batch` takes it; None if joins must take the rows as objects."""
        return None

    def slice(self, start: int, length: int) -> ListBatch:
        """At most `length` of the rows."""
        return ListBatch(self.items[start : start + length])


@dataclass(frozen=True, slots=True)
class _ArrowBatch[ArrowRun: (Dump, Rows)]:
    """A run that stays in Arrow, with the methods of `ListBatch`. Only `__getitem__` makes an object of a row."""

    run: ArrowRun

    def __len__(self) -> int:
        """How many rows it has."""
        return row_count(self.run)

    def __getitem__(self, row: int) -> Document | DeadLetter:
        """The document of a row."""
        return next(self.run.slice(row, 1).documents())

    def unread(self) -> dict[int, DeadLetter]:
        """Nothing: all rows were read."""
        return {}

    def slice(self, start: int, length: int) -> Self:
        """At most `length` of the rows."""
        return type(self)(self.run.slice(start, length))


class DumpBatch(_ArrowBatch[Dump]):
    """Records of one dump."""

    @property
    def _prefix(self) -> str:
        return f"{self.run.name}{self.run.records.member}{self.run.records.mark}"

    def name(self, row: int) -> str:
        """The id of a row."""
        return f"{self._prefix}{self.run.records.place(row)}"

    def ids(self) -> pa.Array:
        """The ids as text."""
        return concatenated([escaped(self._prefix), self.run.records.places().cast(pa.large_string())])

    def json_ids(self) -> pa.Array:
        """The ids as JSON strings."""
        return concatenated([json.dumps(self._prefix)[:-1], self.run.records.places().cast(pa.large_string()), '"'])

    def streams(self) -> set[str | None]:
        """The stream that its documents have."""
        return {self.run.stream}

    def for_matching(self) -> tuple[pa.Array, list[str] | None]:
        """The `documents` and `streams` of `Broker.match_batch`."""
        return self.run.records.payloads, None if self.run.stream is None else [self.run.stream] * len(self)

    def for_joins(self) -> pa.Table | None:
        """The records, unless their ids are not Unicode."""
        streams = pa.repeat(pa.scalar(self.run.stream, pa.string()), len(self))
        columns = {"payload": self.run.records.payloads, "document_id": self.ids(), "stream": streams}
        return pa.table(columns) if is_unicode(self._prefix) else None


class RowBatch(_ArrowBatch[Rows]):
    """`Rows` that all are documents."""

    def _texts(self, column: str) -> pa.Array:
        columns = self.run.columns
        is_given = column in columns.schema.names and columns[column].null_count < len(self)
        return columns[column].cast(pa.large_string()) if is_given else pa.nulls(len(self), pa.large_string())

    def _places(self, prefix: str, suffix: str = "") -> pa.Array:
        return concatenated([prefix, numbers(self.run.first, len(self)).cast(pa.large_string()), suffix])

    def name(self, row: int) -> str:
        """The id of a row."""
        own = self.slice(row, 1)._texts("document_id")[0].as_py()
        return f"{self.run.name}:{self.run.first + row}" if own is None else own

    def ids(self) -> pa.Array:
        """The ids as text."""
        given = self._texts("document_id")
        return pc.coalesce(given, self._places(escaped(f"{self.run.name}:"))) if given.null_count else given

    def json_ids(self) -> pa.Array:
        """The ids as JSON strings."""
        given = self._texts("document_id")
        if not given.null_count:
            return json_texts(given)
        return pc.if_else(given.is_valid(), json_texts(given), self._places(json.dumps(f"{self.run.name}:")[:-1], '"'))

    def streams(self) -> set[str | None]:
        """The streams that its documents have."""
        if "stream" not in self.run.columns.schema.names:
            return {self.run.stream}
        return {each or self.run.stream for each in self._texts("stream").unique().to_pylist()}

    def for_matching(self) -> tuple[pa.Array, list[str | None] | None]:
        """The `documents` and `streams` of `Broker.match_batch`."""
        if self.streams() == {None}:
            return self.run.columns["payload"], None
        own = pc.dictionary_encode(self._texts("stream"), null_encoding="encode")
        names = [each or self.run.stream for each in own.dictionary.to_pylist()]
        return self.run.columns["payload"], list(map(names.__getitem__, own.indices.to_pylist()))

    def for_joins(self) -> pa.Table | None:
        """The rows, unless their ids may not be Unicode."""
        payloads, streams = self.for_matching()
        columns = {"payload": payloads, "document_id": self.ids()}
        if streams is not None:
            columns["stream"] = pa.array(streams, pa.string())
        if "timestamp" in self.run.columns.schema.names and self.run.columns["timestamp"].null_count < len(self):
            columns["timestamp"] = self.run.columns["timestamp"]
        return pa.table(columns) if is_unicode(self.run.name) else None


Batch = ListBatch | DumpBatch | RowBatch


def _in_arrow(run: Dump | Rows) -> DumpBatch | RowBatch | None:
    batch = DumpBatch(run) if isinstance(run, Dump) else RowBatch(run) if run.are_documents() else None
    return batch if batch is not None and len(batch) >= _FEW_RECORDS else None


def _even_parts(run: Dump | Rows, missing: int) -> Iterator[Run]:
    """The documents that complete a batch, whole batches in Arrow, and the remaining documents."""
    length = row_count(run)
    for start, end in pairwise([0, *range(missing, length, DOCUMENTS), length]):
        part = run.slice(start, end - start)
        yield from [part] if end - start == DOCUMENTS else part.documents()


def batches(runs: Iterable[Run], *, are_even: bool = False, with_pauses: bool = False) -> Iterator[Batch]:
    """Documents in batches, in their order. If they `are_even`, each has `DOCUMENTS` rows, however they were read.

    If `with_pauses` is set, a batch also ends where a pipe pauses, and an empty batch follows it.
    """
    waiting: list[Document | DeadLetter] = []
    size = 0

    def parts(run: Run) -> Iterable[Run]:
        if are_even and isinstance(run, (Dump, Rows)) and not is_pause(run):
            return _even_parts(run, DOCUMENTS - len(waiting))
        return (run,)

    for run in chain.from_iterable(map(parts, runs)):
        batch: Batch | None = None
        if isinstance(run, (Dump, Rows)):
            batch = ListBatch([]) if with_pauses and is_pause(run) else _in_arrow(run)
        if batch is not None:
            if waiting:
                yield ListBatch(waiting)
                waiting, size = [], 0
            yield batch
            continue
        for document in run.documents() if isinstance(run, (Dump, Rows)) else (run,):
            waiting.append(document)
            size += len(document.payload or b"") if isinstance(document, Document) else 0
            if len(waiting) >= DOCUMENTS or size >= _BATCH_BYTES:
                yield ListBatch(waiting)
                waiting, size = [], 0
    if waiting:
        yield ListBatch(waiting)


def read_ahead(given: Iterator[Batch], stop: threading.Event) -> Generator[Batch]:
    """The same batches; another thread reads each while the batch before is matched.

    Closing the iterator sets `stop`, which `read_runs` obeys, and waits for that thread. So reading must not block.
    """
    with ThreadPoolExecutor(1, "sardonyx-reader") as reader:
        try:
            batch = next(given, None)
            while batch is not None:
                ahead = reader.submit(next, given, None)
                yield batch
                batch = ahead.result()
        finally:
            stop.set()
