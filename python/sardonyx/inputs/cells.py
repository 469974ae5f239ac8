"""Reading the payload in a table's row like a file, with `record`, `extract` and a DTD."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from itertools import chain, islice

from sardonyx.errors import DocumentError, MissingPayloadError, NotWellFormedError
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.encoding import as_bytes
from sardonyx.inputs.files import Run, Warn
from sardonyx.inputs.items import Item, Records, each_document, each_item
from sardonyx.inputs.schema_registry import without_prefix
from sardonyx.model import DeadLetter, Document

__all__ = ["cell_runs", "split_rows"]


def cell_runs(
    reader: FileReader,
    payload: bytes | str | None,
    name: str,
    content_type: str | None = None,
    warn: Warn | None = None,
) -> Iterator[Item | Records]:
    """`FileReader.runs` for the payload of a row or a message."""
    if payload is None:
        yield Item("", None, MissingPayloadError("the payload is null"))
    elif isinstance(body := without_prefix(as_bytes(payload)), DocumentError):
        yield reader.failure(body)
    else:
        yield from reader.runs(body, name, warn, content_type)


def split_rows(reader: FileReader, table: Iterable[Run]) -> Iterator[Run]:
    """The documents in the rows of a table. A row whose root element is the record keeps its id."""
    if reader.keeps_payloads:
        yield from table
        return
    for row in each_document(table):
        yield from _row_documents(reader, row) if isinstance(row, Document) else [row]


def _row_documents(reader: FileReader, row: Document) -> Iterator[Document | DeadLetter]:
    of_cell = replace(reader, by_offset=True, needs_records=reader.record is not None)
    items = each_item(cell_runs(of_cell, row.payload, row.document_id))
    first = list(islice(items, 2))
    if len(first) == 1 and reader.extract is None and not first[0].member:
        _, _, content, offset = first[0]
        is_malformed = isinstance(content, NotWellFormedError) and not reader.limits.repair
        if row.payload is None or is_malformed:  # matching reports it
            yield row
            return
        if offset is not None and _is_root(reader, row, offset):
            first = [Item("", None, content)]
    for item in chain(first, items):
        yield (item if reader.by_offset else item._replace(offset=None)).document(row.document_id, row.stream)


def _is_root(reader: FileReader, row: Document, offset: int) -> bool:
    """Whether the record at an offset is the root element. The first read has given the warnings."""
    roots = cell_runs(replace(reader, record="*", by_offset=True), row.payload, row.document_id, warn=lambda _: None)
    return offset == 0 or any(root.offset == offset for root in islice(each_item(roots), 1))
