"""`FanOutColumns`: the notifications of many documents in Arrow, without results or stored ids."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

import pyarrow as pa
import pyarrow.compute as pc

__all__ = ["FanOutColumns", "id_lists"]


@dataclass(frozen=True, slots=True, eq=False)
class FanOutColumns:
    """A row for each document, also if it notifies nobody."""

    documents: pa.Int64Array
    document_ids: pa.LargeStringArray
    subscription_ids: pa.LargeListArray

    @classmethod
    def concatenated(cls, parts: Sequence[FanOutColumns]) -> FanOutColumns:
        """The rows of at least one part."""
        columns = zip(*((each.documents, each.document_ids, each.subscription_ids) for each in parts), strict=True)
        return parts[0] if len(parts) == 1 else cls(*map(pa.concat_arrays, columns))

    def __len__(self) -> int:
        """How many documents there are."""
        return len(self.documents)

    def __getitem__(self, rows: slice) -> FanOutColumns:
        """Some of the rows."""
        return FanOutColumns(self.documents[rows], self.document_ids[rows], self.subscription_ids[rows])

    def __iter__(self) -> Iterator[tuple[int, str, list[str]]]:
        """The rows as objects."""
        columns = (self.documents.to_pylist(), self.document_ids.to_pylist(), id_lists(self.subscription_ids))
        return zip(*columns, strict=True)

    @property
    def notifications(self) -> int:
        """How many notifications there are."""
        return len(self.subscription_ids.flatten())

    def pairs(self) -> pa.RecordBatch:
        """A row for each notification, with the first of `notifications.COLUMNS`."""
        rows = pc.list_parent_indices(self.subscription_ids)
        columns = [self.documents.take(rows), self.document_ids.take(rows), self.subscription_ids.flatten()]
        return pa.record_batch(columns, ["document", "document_id", "subscription_id"])


def id_lists(lists: pa.LargeListArray) -> Iterator[list[str]]:
    """Lists of ids as objects. Equal ids become one string: a million matches make no million strings."""
    encoded, start = pc.dictionary_encode(lists.flatten()), 0
    names = list(map(encoded.dictionary.to_pylist().__getitem__, encoded.indices.to_pylist()))
    for length in pc.list_value_length(lists).to_pylist():
        yield names[start : start + length]
        start += length
