"""`DocumentBatch`: documents on their way through the publish transaction, as objects or in Arrow."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Any, Self, overload

from sardonyx.inputs.parsed import parsed
from sardonyx.model import Document, to_microseconds
from sardonyx.settings import Limits

__all__ = ["DocumentBatch", "DocumentList", "as_batch", "in_parts"]


class DocumentBatch(Sequence[Document]):
    """A sequence of documents, with the operations that publishing applies to all of them at once.

    `DocumentList` holds objects, which suits small requests. `columns.DocumentColumns` holds a bulk request in Arrow,
    and makes new objects whenever it is iterated or indexed, so prefer these methods to a loop. None of them changes
    the batch, and those that return documents keep its order and its form.
    """

    __slots__ = ()

    @overload
    def __getitem__(self, rows: int) -> Document: ...
    @overload
    def __getitem__(self, rows: slice) -> Self: ...
    @abstractmethod
    def __getitem__(self, rows: int | slice) -> Document | Self:
        """One document, or a slice of the batch."""

    @abstractmethod
    def document_ids(self) -> list[str]:
        """The id of each document."""

    @abstractmethod
    def streams(self) -> set[str | None]:
        """The streams that occur."""

    @abstractmethod
    def known_times_us(self) -> list[int]:
        """The timestamps in microseconds, leaving out the undated documents."""

    @abstractmethod
    def payload_sizes(self) -> list[int]:
        """The length of each payload."""

    @abstractmethod
    def has_distinct_ids(self) -> bool:
        """Whether no id occurs twice."""

    @abstractmethod
    def has_instance_of(self, subclass: type[Document]) -> bool:
        """Whether any document belongs to a subclass of `Document`."""

    @abstractmethod
    def positions_of(self, ids: Collection[str]) -> list[int]:
        """The positions of the documents with these ids, in ascending order."""

    @abstractmethod
    def among(self, ids: Collection[str]) -> DocumentBatch:
        """The documents with these ids."""

    @abstractmethod
    def without(self, ids: Collection[str]) -> DocumentBatch:
        """The documents with other ids."""

    @abstractmethod
    def maybe_invalid(self, id_bytes: int, document_bytes: int | None) -> Sequence[Document]:
        """The documents to validate singly: at least those that exceed a limit, or have a malformed id or time."""

    @abstractmethod
    def with_arrival(self, arrival: datetime) -> DocumentBatch:
        """The documents, with this arrival where they have none."""

    @abstractmethod
    def with_trees(self, limits: Limits) -> DocumentBatch:
        """The documents as plain `Document`s whose payloads are `parsed`."""

    @abstractmethod
    def without_timestamps(self, streams: Collection[str | None]) -> DocumentBatch:
        """The documents, undated if they belong to one of these streams."""


class DocumentList(list[Document], DocumentBatch):
    """A batch of objects, which may belong to different streams."""

    __slots__ = ()

    def __getitem__(self, rows: Any) -> Any:
        found = list.__getitem__(self, rows)
        return DocumentList(found) if isinstance(rows, slice) else found

    def document_ids(self) -> list[str]:
        return [document.document_id for document in self]

    def streams(self) -> set[str | None]:
        return {document.stream for document in self}

    def known_times_us(self) -> list[int]:
        return [to_microseconds(document.timestamp) for document in self if document.timestamp is not None]

    def payload_sizes(self) -> list[int]:
        return [len(document.payload or b"") for document in self]

    def has_distinct_ids(self) -> bool:
        return len({document.document_id for document in self}) == len(self)

    def has_instance_of(self, subclass: type[Document]) -> bool:
        return any(isinstance(document, subclass) for document in self)

    def positions_of(self, ids: Collection[str]) -> list[int]:
        return [position for position, document in enumerate(self) if document.document_id in ids]

    def among(self, ids: Collection[str]) -> DocumentList:
        return DocumentList([document for document in self if document.document_id in ids])

    def without(self, ids: Collection[str]) -> DocumentList:
        return DocumentList([document for document in self if document.document_id not in ids])

    def maybe_invalid(self, id_bytes: int, document_bytes: int | None) -> DocumentList:  # noqa: ARG002
        return self  # a first pass would cost as much as the validation

    def with_arrival(self, arrival: datetime) -> DocumentList:
        return DocumentList([document if document.arrival else _with_arrival(document, arrival) for document in self])

    def with_trees(self, limits: Limits) -> DocumentList:
        return DocumentList([_with_tree(document, limits) for document in self])

    def without_timestamps(self, streams: Collection[str | None]) -> DocumentList:
        return DocumentList(
            replace(document, timestamp=None) if document.timestamp and document.stream in streams else document
            for document in self
        )


def _with_arrival(document: Document, arrival: datetime) -> Document:
    # `replace` takes three times as long.
    if type(document) is Document and document.named_after is None and document.modified is None:
        return Document(document.document_id, document.payload, document.stream, document.timestamp, arrival=arrival)
    return replace(document, arrival=arrival)


def _with_tree(document: Document, limits: Limits) -> Document:
    payload = document.payload and parsed(document.payload, limits)
    return Document(document.document_id, payload, document.stream, document.timestamp, arrival=document.arrival)


def as_batch(documents: Sequence[Document]) -> DocumentBatch:
    """A batch as it is, and any other sequence as a `DocumentList`."""
    return documents if isinstance(documents, DocumentBatch) else DocumentList(documents)


def in_parts(requests: Iterable[Sequence[Document]]) -> list[DocumentBatch]:
    """The documents of several requests in order: columns as they are, and the objects between them in one list."""
    parts: list[DocumentBatch] = []
    objects = DocumentList()
    for batch in map(as_batch, filter(None, requests)):
        if isinstance(batch, DocumentList):
            objects.extend(batch)
        else:
            parts += (objects, batch)
            objects = DocumentList()
    return list(filter(None, (*parts, objects)))
