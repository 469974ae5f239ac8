"""Of what a source brings, nothing is published twice, and nothing is lost because its id was used before."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from sardonyx.errors import DocumentError
from sardonyx.inputs.encoding import as_bytes
from sardonyx.inputs.trimmed import fingerprint, untrimmed
from sardonyx.model import Document
from sardonyx.publishing.identity import Incoming, content_of, disambiguate, facts_of, has_content_of
from sardonyx.publishing.intake.policy import FILES, Policy
from sardonyx.publishing.references import UNSTORED, References
from sardonyx.store.lookup import Found
from sardonyx.store.revisions import revised_id

__all__ = ["Identified", "changed_back", "new_documents", "not_published_whole", "with_final_ids", "with_returning_ids"]


class Identified(NamedTuple):
    """A document with its final id. A duplicate has the id of its original."""

    document: Document
    is_new: bool
    is_revision: bool
    """Whether its id got a hash, because an earlier document has that id."""


def new_documents(brought: Sequence[tuple[Document, int]], policy: Policy, references: References) -> list[Document]:
    """The documents that the store lacks, with their final ids. Each comes with its `Message.since`."""
    return [document for document, is_new, _ in with_final_ids(brought, policy, references) if is_new]


def with_final_ids(
    brought: Sequence[tuple[Document, int]], policy: Policy, references: References
) -> Iterator[Identified]:
    """All documents in their order, including duplicates. The arguments are those of `new_documents`.

    If the store has other content under an id, the id gets a hash of the content: publishers use ids again, and an
    alert that was corrected must not be lost.
    """
    found: dict[tuple[str | None, str], Document] = {}
    known = partial(_known, references)

    documents = disambiguate([each for each, _ in brought], references.streams.profile, references.holders)
    namesakes = {
        stream: known(stream, [each.document_id for each in documents if each.stream == stream])
        for stream in {each.stream for each in documents}
    }
    for document, (_, since) in zip(documents, brought, strict=True):
        name, stream = document.document_id, document.stream
        for candidate in _candidates(document, since):
            taken = namesakes[stream] if candidate == name else known(stream, [candidate])
            number, stored = taken.get(candidate, (None, None))
            holder = found.get((stream, candidate), stored)
            if holder is None:
                break
            if policy.has_final_ids or (has_content_of(holder, document) and (number is None or number > since)):
                break
        final = _with_final_id(document, candidate)
        if holder is None:
            found[stream, candidate] = final
        yield Identified(final, is_new=holder is None, is_revision=candidate != name)


def changed_back(documents: Sequence[Document], references: References) -> list[int]:
    """The `Message.since` of each document: the number of the latest version of its id, if it equals an earlier one.

    The number is 0 for a new document, and if the latest version is among the documents.
    """
    brought = {(each.stream, content_of(each)) for each in documents}
    numbers = []
    for final, is_new, is_revision in with_final_ids([(each, 0) for each in documents], FILES, references):
        name = (final.document_id if is_revision else revised_id(final.document_id, "")).rpartition("#")[0]
        latest = None if is_new else references.lookup.latest_version(final.stream, name)
        if latest is None or has_content_of(latest.document, final):
            numbers.append(0)
        else:
            numbers.append(0 if (final.stream, content_of(latest.document)) in brought else latest.number)
    return numbers


def with_returning_ids(documents: Sequence[Document], references: References) -> list[Document]:
    """The documents, with a new id for each that has `changed_back`."""
    brought = list(zip(documents, changed_back(documents, references), strict=True))
    named = with_final_ids([each for each in brought if each[1]], FILES, references)
    return [next(named).document if since else document for document, since in brought]


def _known(references: References, stream: str | None, ids: Collection[str]) -> dict[str, Found]:
    """Those of some ids that a stored document has, or the outline of an unwanted one."""
    known = references.lookup.by_ids(stream, ids)
    for name, outline in references.outlines(stream, set(ids).difference(known)).items():
        known[name] = Found(UNSTORED, outline)
    return known


def _candidates(document: Document, since: int) -> Iterator[str]:
    """The ids that a document may get, one after the other while they are taken."""
    yield (name := document.document_id)
    yield revised_id(name, content_of(document))
    if since:
        yield revised_id(name, fingerprint(untrimmed(as_bytes(document.payload)) + str(since).encode()))


def _with_final_id(document: Document, name: str) -> Document:
    if isinstance(document, Incoming) and document.has_stated_id:
        return replace(document, document_id=name, has_stated_id=False)
    return document if name == document.document_id else replace(document, document_id=name)


def not_published_whole(
    references: References, stream: str | None, name: str, envelope: bytes | str, contents: list[Document]
) -> list[Document]:
    """The contents of an envelope, without those that are stored inside a version of it under the id `name`.

    Release f61aa92 stored every envelope whole, as a stream with `unwrap: false` does.
    """
    if (profile := references.streams.profile(stream)) is None:
        return contents
    lookup, limits = references.lookup, references.streams.settings.broker.limits
    published: set[bytes] = set()

    def add(stored: Iterable[Found]) -> None:
        for _, version in stored:
            if name in (version.document_id, version.document_id.rpartition("#")[0]):
                with suppress(DocumentError):
                    published.update(profile.unwrap(version.payload or b"", limits))

    add(lookup.by_ids(stream, [name, f"{name}#{fingerprint(envelope)}"]).values())
    # Other versions of the envelope have unknown hashes in their ids.
    for each in contents if references.are_followed(stream) else ():
        facts = facts_of(each, profile)
        if facts is not None and facts.document_id and each.payload not in published:
            add(lookup.by_stated_id(stream, facts.sender, facts.document_id, UNSTORED))
    return [each for each in contents if each.payload not in published]
