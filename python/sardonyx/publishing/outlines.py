"""`Outline`: what is kept of an alert that nobody wants, in place of the alert.

A cancellation without an area has that of its alert, and the id of an alert depends on the earlier ones.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime

from pydantic import TypeAdapter, ValidationError

from sardonyx.errors import DocumentError, NotWellFormedError
from sardonyx.inputs.parsed import parsed
from sardonyx.model import Document
from sardonyx.profiles import Facts, Profile
from sardonyx.profiles.naming import Content, contents_of, handling_of
from sardonyx.profiles.regions import AreaBlock, Region
from sardonyx.publishing.identity import Incoming, fingerprint
from sardonyx.settings import Limits
from sardonyx.store.lookup import StatedId

__all__ = ["OUTLINE_TYPE", "Outline", "can_outline", "outline_body", "outlines_in"]

OUTLINE_TYPE = "application/vnd.sardonyx.outlines+json"
"""The content type of a message whose body is from `outline_body`."""


@dataclass(frozen=True, slots=True)
class _Stored:
    """The JSON of an outline."""

    document_id: str
    sender: str | None
    qualifiers: tuple[str, ...]
    status: str | None
    timestamp: datetime | None
    fingerprint: str
    regions: tuple[tuple[AreaBlock, ...], ...]


_ONE, _MANY = TypeAdapter(_Stored), TypeAdapter(list[_Stored])


@dataclass(frozen=True, slots=True)
class Outline(Incoming):
    """An alert without its payload. It gets its id as the alert would, but is not published."""

    fingerprint: str = ""
    """That of the payload."""
    regions: tuple[Region, ...] = ()

    @classmethod
    def of(cls, alert: Incoming, profile: Profile) -> Outline:
        """The outline of a document whose facts `can_outline`."""
        assert alert.facts is not None
        stored = _stored(Content(alert.payload or b"", alert.facts, alert.was_wrapped), profile)
        return _outline(stored, alert.document_id, alert.stream, has_stated_id=alert.has_stated_id)

    @classmethod
    def read(cls, text: str, document_id: str, stream: str | None) -> Outline:
        """The inverse of `row`."""
        return _outline(_ONE.validate_json(text), document_id, stream)

    def content(self) -> str:
        """The `fingerprint` of the alert."""
        return self.fingerprint

    def row(self) -> tuple[Document, StatedId, str]:
        """What `Lookup.add_outlines` takes."""
        facts = self.facts
        assert facts is not None
        name, blocks = facts.document_id or "", tuple(each.blocks for each in self.regions)
        stored = _Stored(name, facts.sender, facts.qualifiers, facts.status, facts.timestamp, self.fingerprint, blocks)
        return self, (facts.sender, name), _ONE.dump_json(stored).decode()


def can_outline(facts: Facts | None) -> bool:
    """Whether a document is an alert that others may refer to, and that refers to none itself."""
    return facts is not None and facts.is_recognised and bool(facts.document_id) and not facts.references


def outline_body(profile: Profile, payload: bytes | str, limits: Limits) -> bytes | None:
    """What a prefilter sends in place of an unwanted alert, or of an envelope of these; None if there are none.

    >>> cap = Profile.load("cap")
    >>> body = outline_body(cap, cap.sample("storm.xml"), Limits())
    >>> [len(each.regions) for each in outlines_in(body, "alerts")]
    [1]
    """
    if not profile.document.references:
        return None
    try:
        payload = parsed(payload, limits)
        contents = contents_of(profile, payload, handling_of(profile, payload, unwrap=True), limits)
    except DocumentError:
        return None
    outlines = [_stored(each, profile) for each in contents if can_outline(each.facts)]
    return _MANY.dump_json(outlines) if outlines else None


def outlines_in(body: bytes | str, stream: str | None) -> list[Outline]:
    """The outlines of an `outline_body`, under the ids that they state. Raises `DocumentError`."""
    try:
        return [_outline(each, each.document_id, stream, has_stated_id=True) for each in _MANY.validate_json(body)]
    except ValidationError:
        raise NotWellFormedError(f"its content type is {OUTLINE_TYPE}, but it is not from a prefilter") from None


def _stored(alert: Content, profile: Profile) -> _Stored:
    facts, places = alert.facts, profile.document
    try:
        regions = tuple(each.blocks for each in profile.regions(alert.payload)) if places.area or places.geocode else ()
    except DocumentError:  # its area is unknown
        regions = ()
    about = (facts.document_id or "", facts.sender, facts.qualifiers, facts.status, facts.timestamp)
    return _Stored(*about, fingerprint(alert.payload), regions or ((),))


def _outline(stored: _Stored, document_id: str, stream: str | None, *, has_stated_id: bool = False) -> Outline:
    facts = Facts(
        stored.document_id, stored.timestamp, None, None,
        sender=stored.sender, qualifiers=stored.qualifiers, status=stored.status,
    )  # fmt: skip
    regions = tuple(Region(blocks, None) for blocks in stored.regions)
    return Outline(
        document_id, None, stream, None, facts, has_stated_id, fingerprint=stored.fingerprint, regions=regions
    )
