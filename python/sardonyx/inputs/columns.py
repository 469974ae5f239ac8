"""`DocumentColumns`: documents that stay in Arrow on their way through the publish transaction."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from itertools import compress, pairwise, repeat
from typing import overload

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.inputs.parsed import parse_batch, with_tree
from sardonyx.model import Document, from_microseconds
from sardonyx.settings import Limits

__all__ = [
    "FEW_DOCUMENTS",
    "DocumentColumns",
    "among",
    "ids_of",
    "in_parts",
    "payload_bytes",
    "streams_of",
    "stretches",
    "without",
]

FEW_DOCUMENTS = 64
"""Fewer documents do not repay the fixed costs of Arrow."""


@dataclass(frozen=True, slots=True, eq=False)
class DocumentColumns(Sequence[Document]):
    """Documents of one stream. A step that knows no columns gets new objects each time that it reads them."""

    ids: pa.LargeStringArray
    """Before intake, null for the documents that came without an id."""
    payloads: pa.LargeBinaryArray
    times_us: pa.Int64Array
    """The timestamps, or nulls."""
    stream: str | None
    arrival: datetime | None = None
    trees: list[_core.Tree | None] | None = None
    facts: pa.RecordBatch | None = None
    """What the stream's profile has read, for `publishing.intake.columns`."""

    def __len__(self) -> int:
        """How many documents there are."""
        return len(self.ids)

    @overload
    def __getitem__(self, rows: int) -> Document: ...
    @overload
    def __getitem__(self, rows: slice) -> DocumentColumns: ...
    def __getitem__(self, rows: int | slice) -> Document | DocumentColumns:
        """A document, or the columns of some."""
        if isinstance(rows, slice):
            columns = (self.ids[rows], self.payloads[rows], self.times_us[rows], self.stream, self.arrival)
            return DocumentColumns(*columns, self.trees and self.trees[rows], self.facts and self.facts[rows])
        row = range(len(self))[rows]
        return next(iter(self[row : row + 1]))

    def __iter__(self) -> Iterator[Document]:
        """The documents as objects."""
        rows = (self.ids.to_pylist(), self.payloads, self.timestamps(), self.trees or repeat(None, len(self)))
        for name, payload, moment, tree in zip(*rows, strict=True):
            yield Document(name, with_tree(payload.as_py(), tree), self.stream, moment, arrival=self.arrival)

    def filter(self, is_kept: pa.BooleanArray) -> DocumentColumns:
        """Some of the documents."""
        ids, payloads, times_us = (each.filter(is_kept) for each in (self.ids, self.payloads, self.times_us))
        trees = self.trees and list(compress(self.trees, is_kept.to_pylist()))
        facts = self.facts and self.facts.filter(is_kept)
        return DocumentColumns(ids, payloads, times_us, self.stream, self.arrival, trees, facts)

    def have_ids(self, ids: Collection[str]) -> pa.BooleanArray:
        """Whether the id of each document is one of some."""
        return pc.is_in(self.ids, pa.array(list(ids), pa.large_string()))

    def with_trees(self, limits: Limits) -> DocumentColumns:
        """The same documents, as `parsed` makes them."""
        return self if self.trees is not None else replace(self, trees=parse_batch(self.payloads, limits))

    def timestamps(self) -> list[datetime | None]:
        """The timestamps as objects."""
        return [None if each is None else from_microseconds(each) for each in self.times_us.to_pylist()]

    def sizes(self) -> pa.Array:
        """The bytes of each payload."""
        return pc.binary_length(self.payloads)


def ids_of(documents: Sequence[Document]) -> list[str]:
    """The id of each document."""
    if isinstance(documents, DocumentColumns):
        return list(documents.ids.to_pylist())
    return [each.document_id for each in documents]


def among(documents: Sequence[Document], ids: Collection[str]) -> Sequence[Document]:
    """Those of some documents that have one of some ids."""
    if isinstance(documents, DocumentColumns):
        return documents.filter(documents.have_ids(ids))
    return [each for each in documents if each.document_id in ids]


def without(documents: Sequence[Document], ids: Collection[str]) -> Sequence[Document]:
    """The opposite of `among`."""
    if isinstance(documents, DocumentColumns):
        return documents.filter(pc.invert(documents.have_ids(ids)))
    return [each for each in documents if each.document_id not in ids]


def in_parts(sequences: Sequence[Sequence[Document]]) -> list[Sequence[Document]]:
    """The documents of some sequences in their order: columns as they are, and the objects between them together."""
    parts: list[Sequence[Document]] = []
    for each in filter(None, sequences):
        if isinstance(each, DocumentColumns):
            parts.append(each)
        elif parts and isinstance(parts[-1], list):
            parts[-1] += each
        else:
            parts.append(list(each))
    return parts


def stretches(count: int, exceptions: Sequence[int]) -> Iterator[tuple[slice, bool]]:
    """Divide so many rows; True marks the parts that have no exception and are long enough for Arrow.

    >>> [(rows.start, rows.stop, is_long) for rows, is_long in stretches(300, [100, 103, 290])]
    [(0, 100, True), (100, 104, False), (104, 290, True), (290, 300, False)]
    """
    start = 0
    for before, row in pairwise([-1, *exceptions, count]):
        if row - before > FEW_DOCUMENTS:
            if start <= before:
                yield slice(start, before + 1), False
            yield slice(before + 1, row), True
            start = row
    if start < count:
        yield slice(start, count), False


def payload_bytes(documents: Sequence[Document]) -> int:
    """The length of all payloads together."""
    if isinstance(documents, DocumentColumns):
        return pc.sum(documents.sizes()).as_py() or 0
    return sum(len(each.payload or b"") for each in documents)


def streams_of(documents: Sequence[Document]) -> set[str | None]:
    """The streams that some documents have."""
    if isinstance(documents, DocumentColumns):
        return {documents.stream} if documents else set()
    return {each.stream for each in documents}
