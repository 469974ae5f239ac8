"""The ids of revisions, which are documents with other content under the id of an earlier one."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace

import sqlalchemy as sa

from sardonyx.inputs.batch import DocumentList
from sardonyx.inputs.encoding import as_bytes
from sardonyx.inputs.trimmed import fingerprint, forms
from sardonyx.model import Document
from sardonyx.store.documents import LONGEST_NAME, key, runs, stored_copies

__all__ = ["revised_id", "revisions_among"]

_SUFFIX_BYTES = 17
"""`#` and a fingerprint."""


def revised_id(document_id: str, content: str) -> str:
    """The id of a revision whose `fingerprint` is `content`.

    >>> revised_id("m1", fingerprint("<a/>"))
    'm1#4475262bfc728fa0'
    """
    has_room = len(document_id.encode("utf-8", "replace")) <= LONGEST_NAME - _SUFFIX_BYTES
    return f"{document_id if has_room else fingerprint(document_id)}#{content}"


def revisions_among(
    connection: sa.Connection, documents: Sequence[Document], taken: Collection[tuple[str, str]]
) -> dict[int, Document]:
    """Each revision of a stored or an earlier document, with its new id, by the `id` of its object.

    `taken` has the keys of those documents whose ids the store has.
    """
    first_by_key: dict[tuple[str, str], Document] = {}
    found = []
    for document in documents:
        if key(document) not in taken and (first := first_by_key.setdefault(key(document), document)) is not document:
            found += [document] * (as_bytes(first.payload) not in forms(as_bytes(document.payload)))
    for run in runs([each for each in documents if key(each) in taken] if taken else []):
        found += DocumentList(run).without(stored_copies(connection, run))
    return {
        id(each): replace(each, document_id=revised_id(each.document_id, fingerprint(as_bytes(each.payload))))
        for each in found
    }
