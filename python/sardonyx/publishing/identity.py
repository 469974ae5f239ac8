"""The ids of documents that state their own, and the order of documents that refer to each other."""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import cache

from sardonyx.errors import DocumentError
from sardonyx.inputs.parsed import parsed
from sardonyx.inputs.trimmed import fingerprint, forms, untrimmed
from sardonyx.model import Document
from sardonyx.profiles import Facts, Profile
from sardonyx.settings import Limits
from sardonyx.store.documents import LONGEST_NAME, as_bytes
from sardonyx.store.withholding import SourceKey

__all__ = [
    "LONGEST_STEM",
    "Holders",
    "Incoming",
    "ProfileOf",
    "backlog_of",
    "causal_order",
    "content_id",
    "content_of",
    "disambiguate",
    "facts_of",
    "has_content_of",
    "has_stated_id",
    "incoming",
    "longer_id",
    "shortened",
    "was_wrapped",
]

LONGEST_STEM = LONGEST_NAME - 40
"""A stated id with more bytes is hashed before it is lengthened."""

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
    former_id: str | None = None
    """The id that it has if it was stored before its profile could read the stated one."""
    repeat_key: str | None = None
    """What it has in common with its repeats, if these get other ids: a hash of `idempotency_key` and content."""
    backlog_of: SourceKey | None = None
    """The source of whose backlog it is, if it is to be stored without notifying."""
    header: bytes | None = None
    """The header of its envelope, which is stored beside it."""

    def content(self) -> str:
        """The `fingerprint` of its payload."""
        return fingerprint(as_bytes(self.payload))


def backlog_of(document: Document) -> SourceKey | None:
    """The `PublishPolicy.backlog_of` of the service."""
    return document.backlog_of if isinstance(document, Incoming) else None


def has_stated_id(document: Document) -> bool:
    """Whether a document has the id that its profile found in it."""
    return isinstance(document, Incoming) and document.has_stated_id


def was_wrapped(document: Document) -> bool:
    """Whether a document was taken out of an envelope."""
    return isinstance(document, Incoming) and document.was_wrapped


def facts_of(document: Document, profile: Profile | None) -> Facts | None:
    """What a document states; None without a profile, or if it cannot be read."""
    return document.facts if isinstance(document, Incoming) else _read_facts(document.payload, profile)


def _read_facts(payload: bytes | str | None, profile: Profile | None) -> Facts | None:
    try:
        return None if profile is None or payload is None else profile.facts(payload, brief=True)
    except DocumentError:
        return None


def incoming(
    document: Document, profile: Profile | None, limits: Limits | None = None, now: datetime | None = None
) -> Document:
    """A document with its facts and its tree for a broker with these limits; unchanged without a profile.

    If it has no arrival, it arrives `now`.
    """
    name, stream, arrival = document.document_id, document.stream, document.arrival or now
    if isinstance(document, Incoming):
        if arrival is document.arrival:
            return document
        # `replace` takes three times as long.
        read = (document.facts, document.has_stated_id, document.envelope_matches, document.was_wrapped)
        others = (document.former_id, document.repeat_key, document.backlog_of, document.header)
        return Incoming(name, document.payload, stream, document.timestamp, *read, *others, arrival=arrival)
    if profile is None:
        return document
    payload = document.payload and parsed(document.payload, limits)
    return Incoming(name, payload, stream, document.timestamp, _read_facts(payload, profile), arrival=arrival)


def content_id(payload: bytes | str) -> str:
    """The id of a document that has no other."""
    data = payload.encode("utf-8", "surrogatepass") if isinstance(payload, str) else untrimmed(payload)
    return hashlib.blake2b(data, digest_size=16).hexdigest()


def shortened(name: str) -> str:
    """An id, or its fingerprint if the store would have no room for a suffix."""
    return fingerprint(name) if len(name.encode("utf-8", "replace")) > LONGEST_NAME - 20 else name


Holders = Callable[[str | None, Collection[str]], dict[str, Document]]
"""Gives the documents that hold some ids in a stream."""


def disambiguate(documents: Sequence[Document], profile_of: ProfileOf, holders: Holders) -> list[Document]:
    """Give a longer id to each document whose stated id belongs to one of another sender or type."""
    result = list(documents)
    stating = {at: each for at, each in enumerate(documents) if isinstance(each, Incoming) and each.has_stated_id}
    for stream in {each.stream for each in stating.values()}:
        profile, own = profile_of(stream), {at: each for at, each in stating.items() if each.stream == stream}
        names, longer = {each.former_id or each.document_id for each in own.values()}, {}
        if profile is not None and (profile.document.sender or profile.document.qualifiers):
            suffix = cache(fingerprint)  # a batch has few senders
            longer = {at: longer_id(each, suffix) for at, each in own.items()}
            names.update(longer.values(), (each.document_id for each in own.values()))
        taken = holders(stream, names)
        for at, document in enumerate(documents):
            if (
                at in own
                and (name := _unique_id(own[at], longer.get(at), profile, taken, holders)) != document.document_id
            ):
                result[at] = replace(own[at], document_id=name, has_stated_id=False)
            if document.stream == stream:
                taken.setdefault(result[at].document_id, document)
    return result


def content_of(document: Document) -> str:
    """The `fingerprint` of a document's payload, which an outline has in place of it."""
    return document.content() if isinstance(document, Incoming) else fingerprint(as_bytes(document.payload))


def has_content_of(known: Document, document: Document) -> bool:
    """Whether a document that holds an id has the same content as another."""
    if known.payload is None or document.payload is None:
        return content_of(known) == content_of(document)
    return as_bytes(known.payload) in forms(as_bytes(document.payload))


def longer_id(document: Incoming, suffix: Callable[[str], str] = fingerprint) -> str:
    """The id that a document gets if its stated id belongs to another sender or type."""
    name = document.document_id
    return f"{name if len(name.encode()) <= LONGEST_STEM else fingerprint(name)}~{suffix(_origin(document.facts))}"


def _unique_id(
    document: Incoming, longer: str | None, profile: Profile | None, taken: Mapping[str, Document], holders: Holders
) -> str:
    """There is no `longer` id if the profile knows neither senders nor types."""
    stated = document.document_id
    former = document.former_id or stated
    if former in taken and has_content_of(taken[former], document):
        return former
    if longer is None:
        return stated
    if longer in taken:
        return longer  # also when the holder of the short id has expired
    holder = taken.get(stated)
    if holder is None or _origin(facts_of(holder, profile)) == _origin(document.facts):
        return stated
    by_content = f"{stated}#{document.content()}"  # as sources name a reused id
    return by_content if by_content in taken or holders(document.stream, [by_content]) else longer


def _origin(facts: Facts | None) -> str:
    return "" if facts is None else "\n".join([facts.sender or "", *facts.qualifiers])


def causal_order(documents: Sequence[Document]) -> list[int]:
    """The positions of documents, with each referenced one moved before the first that refers to it."""
    facts = [each.facts if isinstance(each, Incoming) else None for each in documents]
    if not any(own and own.references for own in facts):
        return list(range(len(documents)))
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
