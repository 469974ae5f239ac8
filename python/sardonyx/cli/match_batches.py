"""The batches in which `sardonyx match` reads documents: objects, or records of a dump that stay in Arrow."""

from __future__ import annotations

import json
import threading
from collections.abc import Generator, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.cli.documents import Dump, each_document
from sardonyx.model import DeadLetter, Document

__all__ = ["DOCUMENTS", "Batch", "DumpBatch", "ListBatch", "batches", "concatenated", "read_ahead"]

DOCUMENTS = 256
"""How many documents a batch of objects has."""
_BATCH_BYTES = 32 * 1024 * 1024
_FEW_RECORDS = 64
"""A shorter run of records shares a batch with its neighbours, because each batch has a fixed cost."""


def concatenated(*parts: pa.Array | str) -> pa.Array:
    """Row by row, the texts of some arrays of `large_string` and of constants, one after another."""
    given = (pa.scalar(each, pa.large_string()) if isinstance(each, str) else each for each in (*parts, ""))
    return pc.binary_join_element_wise(*given)


def _escaped(name: str) -> str:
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
        return pa.array([_escaped(each.document_id or "") for each in self.items], pa.large_string())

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

    def slice(self, start: int, length: int) -> ListBatch:
        """At most `length` of the rows."""
        return ListBatch(self.items[start : start + length])


@dataclass(frozen=True, slots=True)
class DumpBatch:
    """Records of one dump, with the methods of `ListBatch`. Only `__getitem__` makes an object of a record."""

    dump: Dump

    def __len__(self) -> int:
        """How many rows it has."""
        return len(self.dump.records.payloads)

    def __getitem__(self, row: int) -> Document:
        """The document of a row."""
        return Document(self.name(row), self.dump.records.payloads[row].as_py(), self.dump.stream)

    @property
    def _prefix(self) -> str:
        return f"{self.dump.name}{self.dump.records.member}#"

    def name(self, row: int) -> str:
        """The id of a row."""
        return f"{self._prefix}{self.dump.records.first + row}"

    def ids(self) -> pa.Array:
        """The ids as text."""
        return concatenated(_escaped(self._prefix), self.dump.records.numbers().cast(pa.large_string()))

    def json_ids(self) -> pa.Array:
        """The ids as JSON strings."""
        return concatenated(json.dumps(self._prefix)[:-1], self.dump.records.numbers().cast(pa.large_string()), '"')

    def unread(self) -> dict[int, DeadLetter]:
        """Nothing: all records were read."""
        return {}

    def streams(self) -> set[str | None]:
        """The stream that its documents have."""
        return {self.dump.stream}

    def for_matching(self) -> tuple[pa.Array, list[str] | None]:
        """The `documents` and `streams` of `Broker.match_batch`."""
        return self.dump.records.payloads, None if self.dump.stream is None else [self.dump.stream] * len(self)

    def slice(self, start: int, length: int) -> DumpBatch:
        """At most `length` of the rows."""
        return DumpBatch(self.dump._replace(records=self.dump.records.slice(start, length)))


Batch = ListBatch | DumpBatch


def batches(runs: Iterable[Document | DeadLetter | Dump]) -> Iterator[Batch]:
    """Documents in batches, in their order."""
    waiting: list[Document | DeadLetter] = []
    size = 0
    for run in runs:
        if isinstance(run, Dump) and len(run.records.payloads) >= _FEW_RECORDS:
            if waiting:
                yield ListBatch(waiting)
                waiting, size = [], 0
            yield DumpBatch(run)
            continue
        for document in each_document([run]) if isinstance(run, Dump) else (run,):
            waiting.append(document)
            size += len(document.payload or b"") if isinstance(document, Document) else 0
            if len(waiting) >= DOCUMENTS or size >= _BATCH_BYTES:
                yield ListBatch(waiting)
                waiting, size = [], 0
    if waiting:
        yield ListBatch(waiting)


def read_ahead(given: Iterator[Batch], stop: threading.Event) -> Generator[Batch, None, None]:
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
