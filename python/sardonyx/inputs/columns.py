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
from sardonyx.inputs.batch import DocumentBatch, DocumentList
from sardonyx.inputs.given_times import TimeForm, with_form
from sardonyx.inputs.parsed import parse_batch, with_tree
from sardonyx.model import Document, Stamp, from_microseconds
from sardonyx.settings import Limits

__all__ = ["FEW_DOCUMENTS", "DocumentColumns", "stretches"]

FEW_DOCUMENTS = 64
"""Fewer documents do not repay the fixed costs of Arrow."""


@dataclass(frozen=True, slots=True, eq=False)
class DocumentColumns(DocumentBatch):
    """A batch in Arrow, whose documents share their stream and arrival."""

    ids: pa.LargeStringArray
    """Before intake, null for the documents that came without an id."""
    payloads: pa.LargeBinaryArray
    times_us: pa.Int64Array
    """The timestamps, or nulls."""
    stream: str | None
    arrival: datetime | None = None
    trees: list[_core.Tree | None] | None = None
    facts: pa.RecordBatch | None = None
    """What the stream's profile has read, for `publishing.intake.columns` and the index of the page Documents."""
    originals: list[Document | None] | None = None
    """The object behind each row that intake has read singly, such as a text in another encoding or a document from an
    envelope. The columns hold what the store gets of it, and decide its timestamp and arrival."""
    is_stamped: pa.BooleanArray | None = None
    """Whether each timestamp is a `Stamp`; None if none is."""
    time_forms: pa.UInt8Array | None = None
    """The `TimeForm` of each timestamp; None if all are missing or instants."""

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
            read = (self.trees and self.trees[rows], self.facts and self.facts[rows])
            kinds = (self.is_stamped and self.is_stamped[rows], self.time_forms and self.time_forms[rows])
            return DocumentColumns(*columns, *read, self.originals and self.originals[rows], *kinds)
        row = range(len(self))[rows]
        return next(iter(self[row : row + 1]))

    def __iter__(self) -> Iterator[Document]:
        """The documents as objects."""
        rows = (self.ids.to_pylist(), self.given_payloads(), self.timestamps(), self.originals or repeat(None))
        for name, payload, moment, original in zip(*rows, strict=False):
            if original is None:
                yield Document(name, payload, self.stream, moment, arrival=self.arrival)
            else:
                yield replace(original, timestamp=moment, arrival=self.arrival)

    @property
    def has_originals(self) -> bool:
        """Whether a parser needs the `given_payloads`, since the column may differ from them."""
        return any(self.originals or ())

    def given_payloads(self) -> Iterator[bytes | str | None]:
        """The payloads as objects, with their trees."""
        rows = zip(self.payloads, self.trees or repeat(None), self.originals or repeat(None), strict=False)
        return (original.payload if original else with_tree(payload.as_py(), tree) for payload, tree, original in rows)

    def document_ids(self) -> list[str]:
        return list(self.ids.to_pylist())

    def streams(self) -> set[str | None]:
        return {self.stream} if self else set()

    def known_times_us(self) -> list[int]:
        return list(self.times_us.drop_null().to_pylist())

    def payload_sizes(self) -> list[int]:
        return list(self.sizes().to_pylist())

    def has_distinct_ids(self) -> bool:
        return len(self.ids.unique()) == len(self)

    def has_instance_of(self, subclass: type[Document]) -> bool:
        return any(isinstance(original, subclass) for original in self.originals or ())

    def positions_of(self, ids: Collection[str]) -> list[int]:
        return list(pc.indices_nonzero(self.have_ids(ids)).to_pylist())

    def among(self, ids: Collection[str]) -> DocumentColumns:
        return self.filter(self.have_ids(ids))

    def without(self, ids: Collection[str]) -> DocumentColumns:
        return self.filter(pc.invert(self.have_ids(ids)))

    def maybe_invalid(self, id_bytes: int, document_bytes: int | None) -> Sequence[Document]:
        is_invalid = pc.or_(pc.greater(pc.binary_length(self.ids), id_bytes), pc.match_substring(self.ids, "\0"))
        if document_bytes is not None:
            is_invalid = pc.or_(is_invalid, pc.greater(self.sizes(), document_bytes))
        if self.originals:
            is_invalid = pc.or_(is_invalid, list(map(bool, self.originals)))
        return self.filter(is_invalid) if is_invalid.true_count else ()

    def with_arrival(self, arrival: datetime) -> DocumentColumns:
        return replace(self, arrival=self.arrival or arrival)

    def with_trees(self, limits: Limits) -> DocumentColumns:
        if self.trees is not None:
            return self
        originals = self.originals and [own and DocumentList([own]).with_trees(limits)[0] for own in self.originals]
        payloads = pc.if_else(list(map(bool, originals)), None, self.payloads) if originals else self.payloads
        return replace(self, trees=parse_batch(payloads, limits), originals=originals)

    def without_timestamps(self, streams: Collection[str | None]) -> DocumentColumns:
        if self.stream not in streams:
            return self
        return replace(self, times_us=pa.nulls(len(self), pa.int64()), is_stamped=None, time_forms=None)

    def filter(self, is_kept: pa.BooleanArray) -> DocumentColumns:
        """Some of the documents."""
        ids, payloads, times_us = (each.filter(is_kept) for each in (self.ids, self.payloads, self.times_us))
        trees = self.trees and list(compress(self.trees, is_kept.to_pylist()))
        originals = self.originals and list(compress(self.originals, is_kept.to_pylist()))
        facts = self.facts and self.facts.filter(is_kept)
        kinds = (each and each.filter(is_kept) for each in (self.is_stamped, self.time_forms))
        return DocumentColumns(ids, payloads, times_us, self.stream, self.arrival, trees, facts, originals, *kinds)

    def have_ids(self, ids: Collection[str]) -> pa.BooleanArray:
        """Whether the id of each document is one of some."""
        return pc.is_in(self.ids, pa.array(list(ids), pa.large_string()))

    def timestamps(self) -> list[datetime | None]:
        """The timestamps as objects."""
        are_stamped = self.is_stamped.to_pylist() if self.is_stamped else repeat(False)
        moments = [
            None if time_us is None else Stamp.at(time_us) if is_stamped else from_microseconds(time_us)
            for time_us, is_stamped in zip(self.times_us.to_pylist(), are_stamped, strict=False)
        ]
        if not self.time_forms:
            return moments
        return [
            with_form(moment, TimeForm(form)) if moment and form else moment
            for moment, form in zip(moments, self.time_forms.to_pylist(), strict=True)
        ]

    def sizes(self) -> pa.Array:
        """The bytes of each payload."""
        return pc.binary_length(self.payloads)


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
