"""The ids of documents that state their own, and the order of documents that refer to each other."""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from sardonyx.errors import DocumentError
from sardonyx.model import Document
from sardonyx.profiles import Facts, Profile
from sardonyx.store.documents import LONGEST_NAME, as_bytes
from sardonyx.store.lookup import Lookup

__all__ = ["Incoming", "ProfileOf", "causal_order", "disambiguate", "facts_of", "fingerprint"]

ProfileOf = Callable[[str | None], Profile | None]
"""Gives the profile of a stream."""


@dataclass(frozen=True, slots=True)
class Incoming(Document):
    """A document that its stream's profile has read."""

    facts: Facts | None = None
    """What it states; None if it cannot be read."""
    has_stated_id: bool = False
    """Whether its id comes from `facts`, and may be lengthened. An id that the publisher gave is final."""
    envelope_matches: Mapping[str, str | None] = field(default_factory=dict)
    """Subscriptions that get it because of its envelope, with the results of transformations."""
    was_wrapped: bool = False
    """Whether it was taken out of an envelope."""


def facts_of(document: Document, profile: Profile | None) -> Facts | None:
    """What a document states; None without a profile, or if it cannot be read."""
    if isinstance(document, Incoming):
        return document.facts
    with suppress(DocumentError):
        return None if profile is None or document.payload is None else profile.facts(document.payload)
    return None


def fingerprint(payload: bytes | str) -> str:
    """A hash of a content.

    >>> fingerprint("<a/>")
    '4475262bfc728fa0'
    """
    return hashlib.blake2b(payload.encode() if isinstance(payload, str) else payload, digest_size=8).hexdigest()


def disambiguate(documents: Sequence[Document], profile_of: ProfileOf, lookup: Lookup) -> list[Document]:
    """Give a longer id to each document whose stated id belongs to one of another sender or type."""
    result: list[Document] = []
    earlier: dict[tuple[str | None, str], Document] = {}
    for document in documents:
        if isinstance(document, Incoming) and document.has_stated_id:
            name = _unique_id(document, profile_of(document.stream), lookup, earlier)
            result.append(replace(document, document_id=name, has_stated_id=False))
        else:
            result.append(document)
        earlier.setdefault((document.stream, result[-1].document_id), document)
    return result


def _unique_id(
    document: Incoming, profile: Profile | None, lookup: Lookup, earlier: Mapping[tuple[str | None, str], Document]
) -> str:
    name, origin = document.document_id, _origin(document.facts)
    if profile is None or not (profile.document.sender or profile.document.qualifiers):
        return name
    stem = name if len(name.encode()) <= LONGEST_NAME - 40 else fingerprint(name)
    longer = f"{stem}~{fingerprint(origin)}"
    by_content = f"{name}#{fingerprint(as_bytes(document.payload))}"  # as sources name a reused id
    stored = lookup.by_ids(document.stream, [name, longer, by_content])
    if longer in stored:
        return longer  # also when the holder of the short id has expired
    holder = stored[name].document if name in stored else earlier.get((document.stream, name))
    if holder is None or holder.payload == document.payload or _origin(facts_of(holder, profile)) == origin:
        return name
    return by_content if by_content in stored else longer


def _origin(facts: Facts | None) -> str:
    return "" if facts is None else "\n".join([facts.sender or "", *facts.qualifiers])


def causal_order(documents: Sequence[Document]) -> list[int]:
    """The positions of documents, with each referenced one moved before the first that refers to it."""
    facts = [each.facts if isinstance(each, Incoming) else None for each in documents]
    positions: dict[tuple[str | None, ...], list[int]] = defaultdict(list)
    for position, own in enumerate(facts):
        # An update that reuses the id of its alert keeps its place.
        if own is not None and all((own.sender, own.document_id) != each[:2] for each in own.references):
            positions[documents[position].stream, own.sender, own.document_id].append(position)
    order: list[int] = []
    seen: set[int] = set()
    stack = [(position, False) for position in reversed(range(len(documents)))]
    while stack:
        position, is_ready = stack.pop()
        if is_ready:
            order.append(position)
        elif position not in seen:
            seen.add(position)
            stack.append((position, True))
            own = facts[position]
            keys = [(documents[position].stream, *each[:2]) for each in (own.references if own else ())]
            referenced = {other for key in keys for other in positions.get(key, ())} - seen
            stack += [(other, False) for other in sorted(referenced, reverse=True)]
    return order
