"""`References`: the earlier documents that an update or cancellation names, and the area that it inherits."""

from __future__ import annotations

import logging
from collections import Counter, deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from functools import cached_property, lru_cache, partial
from itertools import count
from typing import NamedTuple

from sardonyx.errors import DocumentError
from sardonyx.inputs.batch import DocumentBatch, as_batch
from sardonyx.inputs.parsed import PARSED, parsed
from sardonyx.model import Document
from sardonyx.profiles import Facts, Profile
from sardonyx.profiles.naming import Content, contents_of, is_envelope
from sardonyx.publishing.areas.envelopes import envelope_area
from sardonyx.publishing.areas.geocodes import Geocodes
from sardonyx.publishing.areas.selection import DocumentArea, Part, area_of, document_area, union
from sardonyx.publishing.envelope_facts import EnvelopeFacts
from sardonyx.publishing.identity import Incoming, ProfileOf, content_id, has_content_of
from sardonyx.publishing.outlines import Outline
from sardonyx.publishing.settings import PublishingSettings, StreamRules
from sardonyx.store.documents import as_bytes
from sardonyx.store.lookup import Found, Lookup, StatedId
from sardonyx.store.outlines import Outlines

__all__ = ["UNSTORED", "References", "Streams"]

_logger = logging.getLogger("sardonyx")

UNSTORED = 2**62
"""The number of a document that is not stored: it comes after all others."""
_REFERENCES = 1000
"""References of one document that are followed, the last ones; also ancestors that are searched for an area."""
_ANCESTORS = 100
"""Earlier messages that are searched for transformations that have skipped an update."""

_Positions = dict[tuple[str | None, str | None, str | None], list[tuple[int, datetime | None]]]
"""By sender, id and status, the position and the time of each such message in a document."""


class Streams(NamedTuple):
    """The configuration of all streams, loaded."""

    settings: PublishingSettings
    profile: ProfileOf
    geocodes: Mapping[str | None, Geocodes]
    followed: set[str]
    """The streams in which references count."""
    warnings: Counter[tuple[str | None, str]]
    """By stream and topic, how often `warn` was called."""
    envelope_facts: EnvelopeFacts
    added: dict[str, StreamRules]
    """The streams to which feeds were added at run time. It only grows."""
    listeners: list[Callable[[Document, str, str, str | None], None]]
    """They get each call of `warn`: the document, the topic, the message and the subscription."""
    filtered: set[str | None]
    """The streams that have got documents from a prefilter or a site, which leave out unwanted ones. It only grows."""
    by_arrival: set[str]
    """The streams whose clock is arrival. It only grows."""

    @property
    def known(self) -> dict[str, StreamRules]:
        """The streams of the settings, and then the added ones."""
        return {**self.settings.streams, **self.added, **self.settings.streams}

    @classmethod
    def load(cls, settings: PublishingSettings, profile: ProfileOf) -> Streams:
        """Read the geocode tables. Raises `SettingsError`."""
        streams = settings.streams.items()
        return cls(
            settings,
            profile,
            {name: Geocodes(each.geocodes, each.geocode_properties) for name, each in streams if each.geocodes},
            {
                name
                for name, each in streams
                if each.follow_references and (own := profile(name)) and own.document.references
            },
            Counter(),
            EnvelopeFacts(),
            {},
            [],
            set(),
            {name for name, stream in streams if stream.clock == "arrival"},
        )

    def warn(
        self, document: Document, topic: str, remark: str, advice: str = "", subscription_id: str | None = None
    ) -> None:
        """Log the 1st, 2nd, 4th, 8th and so on of a stream's remarks on a topic."""
        self.warnings[document.stream, topic] += 1
        message = "; ".join(filter(None, (" ".join(remark[:300].split()), advice)))
        for listener in self.listeners:
            listener(document, topic, message, subscription_id)
        if (total := self.warnings[document.stream, topic]).bit_count() == 1:
            place = (
                f"{document.document_id!r} in {document.stream!r}: " if document.document_id or document.stream else ""
            )
            _logger.warning("%s%s (%d so far)", place, message, total)


def _read_contents(streams: Streams, stream: str | None, payload: bytes | str) -> list[Content]:
    with suppress(DocumentError):
        if profile := streams.profile(stream):
            payload = parsed(payload, limits := streams.settings.broker.limits)
            return contents_of(profile, payload, limits, unwraps=True)
    return []


def _everywhere(cause: str, parts: tuple[Part, ...] = (Part(None),)) -> DocumentArea:
    remark = f"{cause}, and counts as everywhere"
    return DocumentArea(parts, (remark,), remark)


class References:
    """Resolves references within a stream. Thread-safe if its lookup is.

    Where the `number` of a document is None, it is looked up by its id. An envelope that is stored whole stands for
    every message in it.
    """

    def __init__(self, streams: Streams, lookup: Lookup) -> None:
        self.streams, self.lookup = streams, lookup

    @cached_property
    def _read_contents(self) -> Callable[[str | None, bytes | str], list[Content]]:
        """Many references may lead to one large envelope."""
        return lru_cache(2)(partial(_read_contents, self.streams))

    def outlines(self, stream: str | None, ids: Collection[str]) -> dict[str, Outline]:
        """By id, the unwanted documents that hold some ids."""
        if not (self.lookup.is_shared or self.are_followed(stream)):  # a prefilter outlines only alerts
            return {}
        found = Outlines(self.lookup.source).by_ids(stream, ids)
        return {name: Outline.read(text, name, stream) for name, text in found.items()}

    def holders(self, stream: str | None, ids: Collection[str]) -> dict[str, Document]:
        """The `Holders` of the store: stored documents, and the outlines of unwanted ones."""
        stored = {name: each.document for name, each in self.lookup.by_ids(stream, ids).items()}
        return {**stored, **self.outlines(stream, set(ids).difference(stored))}

    def displaced(self, documents: DocumentBatch) -> list[Document]:
        """Those of some documents whose id an unwanted document with another content holds."""
        found = []
        for stream in (streams := documents.streams()):
            some = documents if len(streams) == 1 else as_batch([each for each in documents if each.stream == stream])
            if not (outlines := self.outlines(stream, some.document_ids())):
                continue
            own = {each.document_id: each for each in some.among(outlines)}
            others = [name for name, each in outlines.items() if not has_content_of(each, own[name])]
            stored = self.lookup.by_ids(stream, others)
            found += [own[name] for name in others if name not in stored]
        return found

    def of(self, document: Document, number: int | None = None) -> list[Found]:
        """The documents that it updates or cancels, and that were stored before it."""
        named = (each for found in self._resolve(document, number) for each, _ in found)
        return list({each.number: each for each in named if not isinstance(each.document, Outline)}.values())

    def outlined(self, document: Document, number: int | None = None) -> list[Outline]:
        """As `of`, for the unwanted alerts that are not stored."""
        named = (each for found in self._resolve(document, number, with_outlines=True) for each, _ in found)
        return [each.document for each in named if isinstance(each.document, Outline)]

    def left_out(self, document: Document) -> list[tuple[str, datetime | None]]:
        """The id and time of each alert that it ends, and of which a prefilter or site may have passed on nothing.

        An alert that a known one has updated was ended by that update.
        """
        if document.stream not in self.streams.filtered:
            return []
        known = [each.document for found in self._resolve(document, None, with_outlines=True) for each, _ in found]
        covered = {name for each in known for names in self.stated_ids(each) for name in names}
        named = [each for own in self._messages(document) for each in own.references][-_REFERENCES:]
        return [(name, sent) for sender, name, sent in named if (sender, name) not in covered]

    def ancestors(self, parents: Sequence[Found]) -> Iterator[Found]:
        """The documents that some documents refer to, directly or not, nearest first."""
        pending, seen = deque(parents), {each.number for each in parents}
        while pending and len(seen) <= _ANCESTORS:
            number, document = pending.popleft()
            for each in (each for each in self.of(document, number) if each.number not in seen):
                seen.add(each.number)
                pending.append(each)
                yield each

    def late(self, document: Document, number: int) -> list[Found]:
        """The documents that it updates or cancels, and that arrived after it."""
        read: dict[int, Found] = {}
        named = {
            each.number: each
            for sender, name in self.stated_ids(document)[1]
            for each in self.lookup.by_stated_id(document.stream, sender, name, UNSTORED, read)
        }
        return [
            each for each in named.values() if each.number > number and self._names_exactly(document, each.document)
        ]

    def successors(self, found: Found) -> list[Found]:
        """The stored documents that update or cancel one, whenever they arrived."""
        return [
            each
            for each in self.lookup.referring_to(found.document.stream, self.stated_ids(found.document)[0])
            if (each.number != found.number and self._names_exactly(each.document, found.document))
            or (each.number > found.number and found.number in dict(self.of(each.document, each.number)))
        ]

    def stated_ids(self, document: Document) -> tuple[list[StatedId], list[StatedId]]:
        """The ids that a document states, at least one, and those that it refers to."""
        messages = self._messages(document)
        if len(messages) == 1 and not messages[0].references:
            return [(messages[0].sender, messages[0].document_id or "")], []
        stated = [(own.sender, own.document_id or "") for own in messages] or [(None, "")]
        return stated, [each[:2] for own in messages for each in own.references][-_REFERENCES:]

    def warn_if_cut(self, document: Document) -> None:
        """Log that a new document has more references than are followed."""
        if (total := sum(len(each.references) for each in self._messages(document))) > _REFERENCES:
            remark = f"only the last {_REFERENCES:,} of its {total:,} references are followed"
            self.streams.warn(document, "references", remark)

    def record(self, documents: Iterable[Found]) -> None:
        """Index stored documents by the ids that they state and refer to."""
        self.lookup.add_aliases((found, *self.stated_ids(found.document)) for found in documents)

    def wrapped(self, document: Document) -> list[Content]:
        """The documents in an envelope that is whole; none for any other document, which is not parsed."""
        profile = self.streams.profile(document.stream)
        if profile is None or not is_envelope(profile, document.payload or b""):
            return []
        return [each for each in self._contents(document) if each.was_wrapped]

    def area(self, profile: Profile, document: Document, number: int | None = None) -> DocumentArea:
        """The area of a document, of the documents in it, or of those that it refers to. Raises `DocumentError`."""
        searched, contents = count(), self.wrapped(document)
        if not contents:
            return self._message_area(profile, document, number, None, searched)
        if self.are_followed(document.stream) and sum(len(each.facts.references) for each in contents) > _REFERENCES:
            return _everywhere("the envelope has more references than are followed")
        areas = []
        for content in contents:
            areas.append(area := self._message_area(profile, document, number, content, searched))
            if content.facts.is_recognised and all(part.shape is None for part in area.parts):
                whole = _everywhere(f"the envelope holds {content.facts.document_id!r}, whose area is unknown")
                return replace(whole, remarks=(*whole.remarks, *area.remarks), unresolved=area.unresolved)
        return envelope_area(profile, document.payload or b"", areas, self.streams.settings.broker.limits)

    def _message_area(
        self, profile: Profile, document: Document, number: int | None, content: Content | None, searched: Iterator[int]
    ) -> DocumentArea:
        """The area of a document, or of one `content` of it. `searched` counts ancestors for the whole document."""
        geocodes = self.streams.geocodes.get(document.stream)
        own = document_area(profile, (content or document).payload or b"", geocodes)
        if any(part.shape is not None for part in own.parts) or not self.are_followed(document.stream):
            return own
        content = content or next(iter(self._contents(document)), None)
        if content is None or not _inherits(profile, content):
            return own
        parts: list[Part] = []
        seen: set[tuple[int, bytes | str]] = set()
        pending = list(self._resolve(document, number, content, with_outlines=True))
        while pending:
            found = pending.pop()
            if not found:
                return _everywhere("it refers to a document of unknown area", own.parts)
            for (at, earlier), position in found:
                if isinstance(earlier, Outline):
                    parts += area_of(earlier.regions, geocodes).parts
                    continue
                message = self._contents(earlier)[position]
                if (at, message.payload) in seen:
                    continue
                if next(searched) > _REFERENCES:
                    return _everywhere("it refers to a document of unknown area", own.parts)
                seen.add((at, message.payload))
                if _inherits(profile, message):
                    pending += self._resolve(earlier, at, message, with_outlines=True)
                else:
                    parts += document_area(profile, message.payload, geocodes).parts
        shape = union([part.shape for part in parts])
        inherited = tuple(replace(part, shape=shape) for part in own.parts)
        return DocumentArea(inherited, ("it has the area of the documents that it refers to",))

    def are_followed(self, stream: str | None) -> bool:
        """Whether references count in a stream."""
        return (stream or "") in self.streams.followed

    def _messages(self, document: Document) -> list[Facts]:
        """The facts of a document, or of each one in an envelope; none unless references count."""
        if not self.are_followed(document.stream) or self.streams.profile(document.stream) is None:
            return []
        if isinstance(document, Incoming) and document.facts is not None and document.facts.is_recognised:
            return [document.facts]
        key = (document.stream, content_id(document.payload or b""))
        if (messages := self.streams.envelope_facts.get(key)) is None:
            messages = [each.facts for each in self._contents(document)]
            if len(messages) > 1:
                self.streams.envelope_facts.add(key, messages)
        return messages

    def _contents(self, document: Document) -> list[Content]:
        """A document, or each one in an envelope."""
        payload = document.payload
        if isinstance(document, Incoming) and document.facts is not None and document.facts.is_recognised:
            return [Content(payload or b"", document.facts, was_wrapped=False)]
        return self._read_contents(
            document.stream, payload if isinstance(payload, PARSED) else bytes(as_bytes(payload))
        )

    def _names_exactly(self, document: Document, other: Document) -> bool:
        """The time must agree too: a cancellation does not apply to a later alert that reuses the id."""
        theirs = set(self._messages(other))
        # A message that both envelopes carry has reached the recipients of either.
        named = {(*each, own.status) for own in set(self._messages(document)) - theirs for each in own.references}
        return any((its.sender, its.document_id, its.timestamp, its.status) in named for its in theirs if its.timestamp)

    def _resolve(
        self, document: Document, number: int | None, only: Content | None = None, *, with_outlines: bool = False
    ) -> Iterator[list[tuple[Found, int]]]:
        """For each reference the messages that it may mean, each as a stored document and a position in its contents.

        With `only`, these are the references of that message, which may also mean others in the same envelope.
        Unless it is `with_outlines`, those of unwanted alerts are sought only where a namesake would take their place.
        """
        messages = self._messages(document) if only is None else [only.facts]
        named = [(*each, own.status) for own in messages for each in own.references]
        if not named:
            return
        if number is None:
            stored = self.lookup.by_ids(document.stream, [document.document_id])
            number = next((each.number for each in stored.values()), UNSTORED)
        beside = [Found(number, document)] if only is not None and only.was_wrapped else []
        read: dict[int, Found] = {}
        positions: dict[int, _Positions] = {}
        for sender, name, sent, status in dict.fromkeys(named[-_REFERENCES:]):
            candidates = []
            for each in (*beside, *self.lookup.by_stated_id(document.stream, sender, name, number, read)):
                if each.number not in positions:
                    positions[each.number] = _positions(self._messages(each.document))
                candidates += [(each, *own) for own in positions[each.number].get((sender, name, status), ())]
            if with_outlines or (candidates and all(each[2] != sent for each in candidates)):
                outlines = Outlines(self.lookup.source).by_stated_id(document.stream, sender, name).items()
                for outline in (Outline.read(text, own, document.stream) for own, text in outlines):
                    if outline.facts is not None and outline.facts.status == status:
                        candidates.append((Found(0, outline), 0, outline.facts.timestamp))
            # The time only chooses among namesakes: a wrong one must not lose a cancellation.
            yield [each[:2] for each in [each for each in candidates if each[2] == sent] or candidates]


def _positions(messages: Sequence[Facts]) -> _Positions:
    found: _Positions = {}
    for position, each in enumerate(messages):
        found.setdefault((each.sender, each.document_id, each.status), []).append((position, each.timestamp))
    return found


def _inherits(profile: Profile, message: Content) -> bool:
    if not message.facts.references:
        return False
    blocks = [block for region in profile.regions(message.payload) for block in region.blocks]
    # An update may widen the area in words alone; a cancellation cannot.
    return not any(block.shapes or block.geocodes or not message.facts.is_cancellation for block in blocks)
