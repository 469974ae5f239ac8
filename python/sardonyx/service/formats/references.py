"""`References`: the earlier documents that an update or cancellation names, and the area that it inherits."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from sardonyx.model import Document
from sardonyx.profiles import Facts, Profile
from sardonyx.service.areas.geocodes import Geocodes
from sardonyx.service.areas.selection import DocumentArea, Part, document_area, union
from sardonyx.service.formats.identity import ProfileOf, facts_of
from sardonyx.service.settings import ServiceSettings
from sardonyx.store.lookup import Found, Lookup, StatedId

__all__ = ["UNSTORED", "References", "Streams"]

UNSTORED = 2**62
"""The number of a document that is not stored: it comes after all others."""
_REFERENCES = 1000
"""References of one document that are followed, the last ones; also ancestors that are searched for an area."""


class Streams(NamedTuple):
    """The configuration of all streams, loaded."""

    settings: ServiceSettings
    profile: ProfileOf
    geocodes: Mapping[str | None, Geocodes]

    @classmethod
    def load(cls, settings: ServiceSettings, profile: ProfileOf) -> Streams:
        """Read the geocode tables. Raises `SettingsError`."""
        streams = settings.streams.items()
        return cls(
            settings,
            profile,
            {name: Geocodes(each.geocodes, each.geocode_properties) for name, each in streams if each.geocodes},
        )


class References:
    """Resolves references within a stream. Thread-safe if its lookup is.

    Where the `number` of a document is None, it is looked up by its id.
    """

    def __init__(self, streams: Streams, lookup: Lookup) -> None:
        self.streams, self.lookup = streams, lookup

    def of(self, document: Document, number: int | None = None) -> list[Found]:
        """The documents that it updates or cancels, and that were stored before it."""
        return list({each.number: each for found in self._resolve(document, number) for each in found}.values())

    def late(self, document: Document, number: int) -> list[Found]:
        """The documents that it updates or cancels, and that arrived after it."""
        own = self._facts(document)
        return [
            each
            for sender, name, _ in (own.references[-_REFERENCES:] if own else ())
            for each in self.lookup.by_stated_id(document.stream, sender, name, UNSTORED)
            if each.number > number and self._names_exactly(document, each.document)
        ]

    def successors(self, found: Found) -> list[Found]:
        """The stored documents that update or cancel one, whenever they arrived."""
        return [
            each
            for each in self.lookup.referring_to(found.document.stream, self.stated_ids(found.document)[0])
            if (each.number != found.number and self._names_exactly(each.document, found.document))
            or (each.number > found.number and found.number in dict(self.of(each.document, each.number)))
        ]

    def stated_ids(self, document: Document) -> list[StatedId]:
        """The id that a document states, and then those that it refers to."""
        own = facts_of(document, self.streams.profile(document.stream))
        if own is None:
            return [(None, "")]
        return [(own.sender, own.document_id or ""), *(each[:2] for each in own.references[-_REFERENCES:])]

    def record(self, documents: Iterable[Found]) -> None:
        """Index stored documents by the ids that they state and refer to."""
        self.lookup.add_aliases({number: self.stated_ids(document) for number, document in documents})

    def area(self, profile: Profile, document: Document, number: int | None = None) -> DocumentArea:
        """The area of a document, or that of the documents that it refers to. Raises `DocumentError`."""
        geocodes = self.streams.geocodes.get(document.stream)
        own = document_area(profile, document.payload or b"", geocodes)
        if any(part.shape is not None for part in own.parts) or not self._inherits(profile, document):
            return own
        parts: list[Part] = []
        seen: set[int] = set()
        pending = list(self._resolve(document, number))
        while pending:
            found = pending.pop()
            if not found or len(seen) > _REFERENCES:
                return DocumentArea(own.parts, ("it refers to a document of unknown area, and counts as everywhere",))
            for at, earlier in (each for each in found if each.number not in seen):
                seen.add(at)
                if self._inherits(profile, earlier):
                    pending += self._resolve(earlier, at)
                else:
                    parts += document_area(profile, earlier.payload or b"", geocodes).parts
        whole = Part(union([part.shape for part in parts]))
        return DocumentArea((whole,), ("it has the area of the documents that it refers to",))

    def are_followed(self, stream: str | None) -> bool:
        """Whether references count in a stream."""
        profile = self.streams.profile(stream)
        return bool(profile and profile.document.references and self.streams.settings.stream(stream).follow_references)

    def _facts(self, document: Document) -> Facts | None:
        return facts_of(document, self.streams.profile(document.stream)) if self.are_followed(document.stream) else None

    def _names_exactly(self, document: Document, other: Document) -> bool:
        """The time must agree too: a cancellation does not apply to a later alert that reuses the id."""
        own, its = self._facts(document), self._facts(other)
        if own is None or its is None or its.timestamp is None or own.status != its.status:
            return False
        return (its.sender, its.document_id, its.timestamp) in own.references

    def _inherits(self, profile: Profile, document: Document) -> bool:
        facts = self._facts(document)
        if facts is None or not facts.references:
            return False
        blocks = [block for region in profile.regions(document.payload or b"") for block in region.blocks]
        # An update may widen the area in words alone; a cancellation cannot.
        return not any(block.shapes or block.geocodes or not facts.is_cancellation for block in blocks)

    def _resolve(self, document: Document, number: int | None) -> Iterator[list[Found]]:
        """For each reference the documents that it may mean."""
        own = self._facts(document)
        if own is None or not own.references:
            return
        if number is None:
            stored = self.lookup.by_ids(document.stream, [document.document_id])
            number = next((each.number for each in stored.values()), UNSTORED)
        for sender, name, sent in dict.fromkeys(own.references[-_REFERENCES:]):
            candidates = [
                (each, facts.timestamp)
                for each in self.lookup.by_stated_id(document.stream, sender, name, number)
                if (facts := self._facts(each.document)) is not None
                and (facts.sender, facts.document_id, facts.status) == (sender, name, own.status)
            ]
            # The time only chooses among namesakes: a wrong one must not lose a cancellation.
            yield [each for each, time in candidates if time == sent] or [each for each, _ in candidates]
