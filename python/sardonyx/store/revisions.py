"""The ids of revisions, which are documents with other content under the id of an earlier one."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import batched

import sqlalchemy as sa

from sardonyx.inputs.batch import DocumentList
from sardonyx.inputs.encoding import as_bytes
from sardonyx.inputs.trimmed import fingerprint, forms
from sardonyx.model import Document
from sardonyx.notification_ids import place_of
from sardonyx.store import tables
from sardonyx.store.documents import LONGEST_NAME, key, runs, stored_copies

__all__ = ["revised_id", "revisions_among"]

_SUFFIX_BYTES = 17
"""`#` and a fingerprint."""
_PLACES = sa.select(tables.document.c.number, tables.document.c.place).where(
    tables.document.c.number.in_(sa.bindparam("numbers", expanding=True))
)


def revised_id(document_id: str, content: str) -> str:
    """The id of a revision whose `fingerprint` is `content`.

    >>> revised_id("m1", fingerprint("<a/>"))
    'm1#4475262bfc728fa0'
    """
    has_room = len(document_id.encode("utf-8", "replace")) <= LONGEST_NAME - _SUFFIX_BYTES
    return f"{document_id if has_room else fingerprint(document_id)}#{content}"


def revisions_among(
    connection: sa.Connection, documents: Sequence[Document], taken: Collection[tuple[str, str]], by_place: bool
) -> dict[int, Document]:
    """Each revision of a stored or an earlier document, with its new id, by the `id` of its object.

    `taken` has the keys of those documents whose ids the store has. With `by_place`, equal content from another file of
    the same name is a revision too.
    """
    first_by_key: dict[tuple[str, str], Document] = {}
    found = []
    for document in documents:
        if key(document) not in taken and (first := first_by_key.setdefault(key(document), document)) is not document:
            has_other_content = as_bytes(first.payload) not in forms(as_bytes(document.payload))
            if has_other_content or (by_place and _is_elsewhere(document, place_of(first))):
                found.append(document)
    for run in runs([each for each in documents if key(each) in taken] if taken else []):
        copies = stored_copies(connection, run)
        found += DocumentList(run).without(copies)
        if by_place:
            found += _from_other_files(connection, run, copies)
    return {id(each): _revised(each, by_place) for each in found}


def _from_other_files(
    connection: sa.Connection, documents: Sequence[Document], copies: Mapping[str, int]
) -> Iterator[Document]:
    """The documents whose stored copy has come from another file. `copies` has the numbers of the copies, by id."""
    by_number = {copies[each.document_id]: each for each in documents if each.document_id in copies and place_of(each)}
    for numbers in batched(by_number, 500, strict=False):
        rows = connection.execute(_PLACES, {"numbers": numbers})
        yield from (by_number[number] for number, place in rows if _is_elsewhere(by_number[number], place))


def _is_elsewhere(document: Document, earlier_place: int | None) -> bool:
    return earlier_place is not None and place_of(document) not in (None, earlier_place)


def _revised(document: Document, by_place: bool) -> Document:
    content = fingerprint(as_bytes(document.payload))
    if by_place and (place := place_of(document)):
        content = fingerprint(f"{content} {place}")
    return replace(document, document_id=revised_id(document.document_id, content))
