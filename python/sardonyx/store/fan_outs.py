"""`FanOutColumns`: the notifications of many documents in Arrow."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.inputs.payloads import subscription_lists

__all__ = ["FanOutColumns", "text_lists"]


@dataclass(frozen=True, slots=True, eq=False)
class FanOutColumns:
    """A row for each document, also if it notifies nobody. Notification ids are computed when somebody reads them."""

    rows: pa.RecordBatch

    @classmethod
    def of(cls, document_ids: pa.LargeStringArray, matches: pa.RecordBatch) -> FanOutColumns:
        """Some documents with their `sorted_matches`."""
        ids = subscription_lists(matches, len(document_ids)).cast(pa.large_list(pa.large_string()))
        results = pa.LargeListArray.from_arrays(ids.offsets, matches["result"].cast(pa.large_string()))
        return cls(pa.record_batch([document_ids, ids, results], ["document_id", "subscription_ids", "results"]))

    @classmethod
    def concatenated(cls, parts: Sequence[FanOutColumns]) -> FanOutColumns:
        """The rows of at least one part."""
        if len(parts) == 1:
            return parts[0]
        columns = zip(*(each.rows.columns for each in parts), strict=True)
        return cls(pa.record_batch(list(map(pa.concat_arrays, columns)), schema=parts[0].rows.schema))

    def numbered(self, numbers: Sequence[int]) -> FanOutColumns:
        """The same rows, with the numbers of their documents in the store."""
        return FanOutColumns(self.rows.append_column("document", pa.array(numbers, pa.int64())))

    @property
    def documents(self) -> pa.Int64Array:
        """What `numbered` was given."""
        return self.rows["document"]

    @property
    def document_ids(self) -> pa.LargeStringArray:
        """The id of each document."""
        return self.rows["document_id"]

    @property
    def subscription_ids(self) -> pa.LargeListArray:
        """The recipients of each document, sorted."""
        return self.rows["subscription_ids"]

    @property
    def results(self) -> pa.LargeListArray:
        """For each recipient what its transformation has made, or null."""
        return self.rows["results"]

    def __len__(self) -> int:
        """How many documents there are."""
        return len(self.rows)

    def __getitem__(self, rows: slice) -> FanOutColumns:
        """Some of the rows."""
        return FanOutColumns(self.rows[rows])

    def filter(self, is_kept: pa.BooleanArray) -> FanOutColumns:
        """Some of the rows."""
        return FanOutColumns(self.rows.filter(is_kept))

    def __iter__(self) -> Iterator[tuple[int, str, list[str]]]:
        """The number, the id and the recipients of each document."""
        columns = (self.documents.to_pylist(), self.document_ids.to_pylist(), text_lists(self.subscription_ids))
        return zip(*columns, strict=True)

    @property
    def notifications(self) -> int:
        """How many notifications there are."""
        return len(self.subscription_ids.flatten())

    @property
    def has_results(self) -> bool:
        """Whether any notification has a result."""
        return bool(self.results.flatten().null_count < self.notifications)

    def result_bytes(self) -> int:
        """The size of all results together."""
        return pc.sum(pc.binary_length(self.results.flatten())).as_py() or 0

    def may_share(self, copies_bytes: int | None) -> bool:
        """False if no document has enough results for `contents.share_results` to store them once."""
        if copies_bytes is None or not self.has_results:
            return False
        before = self._sums_before(pc.binary_length(self.results.flatten()).fill_null(0))
        return bool(pc.greater(pc.subtract(before[1:], before[:-1]), copies_bytes).true_count)

    def within(self, prefix: str) -> FanOutColumns:
        """Only the recipients whose ids have a prefix, and without that prefix. The operator's prefix is empty."""
        ids = self.subscription_ids.flatten()
        is_own = pc.starts_with(ids, prefix) if prefix else pc.invert(pc.match_like(ids, "@%:%"))
        flat = (pc.utf8_replace_slice(ids.filter(is_own), 0, len(prefix), ""), self.results.flatten().filter(is_own))
        own = [pa.LargeListArray.from_arrays(self._sums_before(is_own), each) for each in flat]
        return FanOutColumns(pa.record_batch([self.document_ids, *own, self.documents], schema=self.rows.schema))

    def pairs(self) -> pa.RecordBatch:
        """A row for each notification, with the first of `notifications.COLUMNS`."""
        rows = pc.list_parent_indices(self.subscription_ids)
        about = [self.documents.take(rows), self.document_ids.take(rows)]
        names = ["document", "document_id", "subscription_id", "result"]
        return pa.record_batch([*about, self.subscription_ids.flatten(), self.results.flatten()], names)

    def _sums_before(self, values: pa.Array) -> pa.Int64Array:
        """Given a value for each notification: their sum before each document, and after the last."""
        sums = pa.concat_arrays([pa.array([0], pa.int64()), pc.cumulative_sum(values.cast(pa.int64()))])
        offsets = self.subscription_ids.offsets
        return sums.take(pc.subtract(offsets, offsets[0]))


def text_lists(lists: pa.LargeListArray) -> Iterator[list[Any]]:
    """Lists of texts as objects. Equal texts become one string: a million matches make no million strings."""
    encoded, start = pc.dictionary_encode(lists.flatten(), null_encoding="encode"), 0
    texts = list(map(encoded.dictionary.to_pylist().__getitem__, encoded.indices.to_pylist()))
    for length in pc.list_value_length(lists).to_pylist():
        yield texts[start : start + length]
        start += length
