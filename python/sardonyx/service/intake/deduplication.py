"""Publishing what a source brings: nothing twice, and nothing lost because its id was used before."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from sardonyx.model import Document
from sardonyx.profiles import Facts
from sardonyx.service.publishing.identity import Incoming, causal_order, disambiguate, fingerprint
from sardonyx.service.service import Service
from sardonyx.store.documents import LONGEST_NAME, as_bytes
from sardonyx.store.lookup import Lookup

__all__ = ["document_of", "documents_of", "embedded", "fingerprint", "last_number", "publish"]

_AT_A_TIME = 100
_SUFFIX_BYTES = 17
"""`#` and a fingerprint."""


def document_of(payload: bytes | str, facts: Facts | None, name: str, stream: str) -> Document:
    """A document with the id and time that it says; without an id it is called `name`."""
    given = name if facts is None or facts.document_id is None else facts.document_id
    return _shortened(Document(given, payload, stream, None if facts is None else facts.timestamp))


def _shortened(document: Document) -> Document:
    is_long = len(document.document_id.encode("utf-8", "replace")) > LONGEST_NAME - 20
    return replace(document, document_id=fingerprint(document.document_id)) if is_long else document


def documents_of(service: Service, stream: str, payload: bytes | str, name: str) -> list[Document]:
    """The documents that a payload holds for a stream; `name` is the fallback id. Raises `DocumentError`."""
    return [_shortened(each) for each in service.intake.documents(stream, payload, name)]


def embedded(service: Service, stream: str, entry: bytes | str, name: str) -> list[Document]:
    """The documents that a feed entry carries inline. Raises `DocumentError`."""
    return [each for each in documents_of(service, stream, entry, name) if each.payload is not entry]


async def publish(
    service: Service,
    documents: Sequence[Document],
    *,
    since: Sequence[int] = (),
    has_final_ids: bool = False,
    before: Callable[[Sequence[Document]], None] | None = None,
) -> None:
    """Publish documents in their order. Those that the store has are left out.

    If it has another one of the same id, the id gets a hash of the content: publishers use ids again, and an alert that
    was corrected must not be lost. With `has_final_ids` one id is one document, whatever surrounds it.

    A file or URL may return to what it said before. For these `since` has for each document the number up to which
    others were stored when its source said something else: the same content before that is another document.

    `before` may block, and gets the new documents just before they are stored. Raises `OSError` if the disk is nearly
    full.
    """
    ordered = [(documents[at], since[at] if since else 0) for at in causal_order(documents)]
    for start in range(0, len(ordered), _AT_A_TIME):
        some, numbers = zip(*ordered[start : start + _AT_A_TIME], strict=True)
        new = await asyncio.to_thread(_new, service, some, numbers, has_final_ids)
        if new:
            if before is not None:
                await asyncio.to_thread(before, new)
            await service.publish_many(new)


def last_number(service: Service) -> int:
    """The number of the newest document; 0 if there is none."""
    newest = service.documents(limit=1)
    return newest[0].number if newest else 0


def _names(name: str, payload: bytes, before: int) -> Iterator[str]:
    """The ids that a document may get, one after the other while they are taken."""
    yield name
    has_room = len(name.encode("utf-8", "replace")) <= LONGEST_NAME - _SUFFIX_BYTES
    stem = name if has_room else fingerprint(name)
    yield f"{stem}#{fingerprint(payload)}"
    if before:
        yield f"{stem}#{fingerprint(payload + str(before).encode())}"


def _new(service: Service, documents: Sequence[Document], since: Sequence[int], has_final_ids: bool) -> list[Document]:
    found: dict[tuple[str | None, str], Document] = {}
    lookup = Lookup(service.store)
    documents = disambiguate(documents, service.profile, lookup)
    namesakes = {
        stream: lookup.by_ids(stream, [each.document_id for each in documents if each.stream == stream])
        for stream in {each.stream for each in documents}
    }
    for document, number_before in zip(documents, since, strict=True):
        # An envelope changes while most of its contents stay, and these are not news.
        before = 0 if isinstance(document, Incoming) and document.was_wrapped else number_before
        payload = as_bytes(document.payload)
        name, stream = document.document_id, document.stream
        for candidate in _names(name, payload, before):
            same = found.get((stream, candidate))
            taken = namesakes[stream] if candidate == name else lookup.by_ids(stream, [candidate])
            number, stored = taken.get(candidate, (None, None))
            known = same.payload if same is not None else stored.payload if stored is not None else None
            if known is None:
                found[stream, candidate] = replace(document, document_id=candidate, payload=payload)
                break
            if has_final_ids or (known == payload and (number is None or number > before)):
                break
    return [replace(each, has_stated_id=False) if isinstance(each, Incoming) else each for each in found.values()]
