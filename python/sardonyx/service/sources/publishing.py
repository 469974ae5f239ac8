"""Publishing what a source brings: nothing twice, and nothing lost because its id was used before."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Iterator, Sequence
from itertools import repeat

from sardonyx.model import Document
from sardonyx.profiles import Facts
from sardonyx.service.service import Service
from sardonyx.store.documents import LONGEST_NAME, as_bytes

__all__ = ["document_of", "documents_of", "embedded", "fingerprint", "last_number", "publish"]

_AT_A_TIME = 100


def fingerprint(payload: bytes | str) -> str:
    """A hash of a content.

    >>> fingerprint("<a/>")
    '4475262bfc728fa0'
    """
    return hashlib.blake2b(payload.encode() if isinstance(payload, str) else payload, digest_size=8).hexdigest()


def document_of(payload: bytes | str, facts: Facts | None, name: str, stream: str) -> Document:
    """A document with the id and time that it says; without an id it is called `name`."""
    given = name if facts is None or facts.document_id is None else facts.document_id
    if len(given.encode("utf-8", "replace")) > LONGEST_NAME - 20:
        given = fingerprint(given)
    return Document(given, payload, stream, None if facts is None else facts.timestamp)


def documents_of(service: Service, stream: str, payload: bytes | str, name: str) -> list[Document]:
    """The documents that a payload holds for a stream; `name` is the fallback id. Raises `DocumentError`."""
    profile = service.profile(stream)
    return [document_of(payload, None if profile is None else profile.facts(payload), name, stream)]


def embedded(service: Service, stream: str, entry: bytes | str, name: str) -> list[Document]:
    """The documents that a feed entry carries inline. Raises `DocumentError`."""
    return [each for each in documents_of(service, stream, entry, name) if each.payload is not entry]


async def publish(
    service: Service, documents: Sequence[Document], *, since: Sequence[int] = (), has_final_ids: bool = False
) -> None:
    """Publish documents in their order. Those that the store has are left out.

    If it has another one of the same id, the id gets a hash of the content: publishers use ids again, and an alert that
    was corrected must not be lost. With `has_final_ids` one id is one document, whatever surrounds it.

    A file or URL may return to what it said before. For these `since` has for each document the number up to which
    others were stored when its source said something else: the same content before that is another document. Raises
    `OSError` if the disk is nearly full.
    """
    for start in range(0, len(documents), _AT_A_TIME):
        end = start + _AT_A_TIME
        new = await asyncio.to_thread(_new, service, documents[start:end], since[start:end], has_final_ids)
        if new:
            await service.publish_many(new)


def last_number(service: Service) -> int:
    """The number of the newest document; 0 if there is none."""
    newest = service.documents(limit=1)
    return newest[0].number if newest else 0


def _names(name: str, payload: bytes, before: int) -> Iterator[str]:
    """The ids that a document may get, one after the other while they are taken."""
    yield name
    yield f"{name}#{fingerprint(payload)}"
    if before:
        yield f"{name}#{fingerprint(payload + str(before).encode())}"


def _new(service: Service, documents: Sequence[Document], since: Sequence[int], has_final_ids: bool) -> list[Document]:
    found: dict[str, Document] = {}
    for document, before in zip(documents, since or repeat(0), strict=False):
        payload = as_bytes(document.payload)
        name = document.document_id
        for candidate in _names(name, payload, before):
            same = found.get(candidate)
            number = service.document_number(document.stream, candidate)
            stored = None if number is None else service.document(number)
            known = same.payload if same is not None else stored.payload if stored is not None else None
            if known is None:
                found[candidate] = Document(candidate, payload, document.stream, document.timestamp)
                break
            if has_final_ids or (known == payload and (number is None or number > before)):
                break
    return list(found.values())
