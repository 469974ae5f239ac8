"""`DocumentColumns`: documents that stay in Arrow on their way through the publish transaction."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import overload

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.model import Document, from_microseconds

__all__ = ["DocumentColumns", "ids_in", "ids_of", "payload_bytes", "streams_of"]


@dataclass(frozen=True, slots=True, eq=False)
class DocumentColumns(Sequence[Document]):
    """Documents of one stream. A step that knows no columns gets new objects each time that it reads them."""

    ids: pa.LargeStringArray
    payloads: pa.LargeBinaryArray
    times_us: pa.Int64Array
    """The timestamps. Only this column has nulls."""
    stream: str | None
    arrival: datetime | None = None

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
            return replace(self, ids=self.ids[rows], payloads=self.payloads[rows], times_us=self.times_us[rows])
        row = range(len(self))[rows]
        return next(iter(self[row : row + 1]))

    def __iter__(self) -> Iterator[Document]:
        """The documents as objects."""
        for name, payload, moment in zip(self.ids.to_pylist(), self.payloads, self.timestamps(), strict=True):
            yield Document(name, payload.as_py(), self.stream, moment, arrival=self.arrival)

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


def ids_in(documents: Sequence[Document], stream: str | None) -> list[str]:
    """The ids of those documents that have a stream."""
    if isinstance(documents, DocumentColumns):
        return documents.ids.to_pylist() if documents.stream == stream else []
    return [each.document_id for each in documents if each.stream == stream]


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
