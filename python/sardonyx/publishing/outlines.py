"""`Outline`: what is kept of a document that nobody wants, in place of the document.

The id of a document depends on the earlier ones. A cancellation without an area has that of its alert, and it ends the
alert's keys of `once_per`.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime

from pydantic import TypeAdapter, ValidationError

from sardonyx import _core
from sardonyx.errors import DocumentError, NotWellFormedError, SardonyxError
from sardonyx.inputs.parsed import parsed
from sardonyx.inputs.trimmed import fingerprint
from sardonyx.model import Document
from sardonyx.profiles import Facts, Profile
from sardonyx.profiles.naming import contents_of, is_envelope
from sardonyx.profiles.regions import AreaBlock, Region
from sardonyx.publishing.identity import Incoming, content_of
from sardonyx.settings import Limits
from sardonyx.store.once import digest_of
from sardonyx.store.outlines import OutlineRow
from sardonyx.subscriptions.key_paths import KeyPath

__all__ = ["OUTLINE_TYPE", "Outline", "can_outline", "outline_body", "outline_keys", "outlines_in", "status_of"]

OUTLINE_TYPE = "application/vnd.sardonyx.outlines+json"
"""The content type of a message whose body is from `outline_body`."""

_MOST_PATHS = 16
"""With more different expressions of `once_per`, storing an unwanted alert costs less than reading its keys."""

_Blocks = tuple[tuple[AreaBlock, ...], ...]


@dataclass(frozen=True, slots=True)
class _Stored:
    """The JSON of an outline."""

    fingerprint: str
    document_id: str = ""
    sender: str | None = None
    qualifiers: tuple[str, ...] = ()
    status: str | None = None
    timestamp: datetime | None = None
    regions: _Blocks = ()
    keys: Mapping[str, int | None] | None = None


_ONE, _MANY = TypeAdapter(_Stored), TypeAdapter(list[_Stored])


@dataclass(frozen=True, slots=True)
class Outline(Incoming):
    """A document without its payload. It gets its id as the document would, but is not published."""

    fingerprint: str = ""
    """That of the payload."""
    regions: tuple[Region, ...] = ()
    """Empty unless it is an alert that others may refer to."""
    keys: Mapping[str, int | None] = field(default_factory=dict)
    """Of an alert, what `outline_keys` gave when it came."""

    @classmethod
    def of(
        cls, document: Document, regions: tuple[Region, ...] = (), keys: Mapping[str, int | None] | None = None
    ) -> Outline:
        """The outline of a document. Without `regions` it only holds the id, and the key of repeats."""
        name, stream, content = document.document_id, document.stream, content_of(document)
        if not isinstance(document, Incoming):
            return cls(name, None, stream, fingerprint=content)
        return cls(
            name, None, stream, None, document.facts, document.has_stated_id, former_id=document.former_id,
            repeat_key=document.repeat_key, fingerprint=content, regions=regions, keys=keys or {},
        )  # fmt: skip

    @classmethod
    def of_alert(cls, alert: Incoming, profile: Profile, keys: Mapping[str, int | None]) -> Outline:
        """The outline of a document whose facts `can_outline`."""
        return cls.of(alert, tuple(Region(blocks, None) for blocks in _blocks(alert.payload or b"", profile)), keys)

    @classmethod
    def read(cls, text: str, document_id: str, stream: str | None) -> Outline:
        """The inverse of `row`."""
        return _outline(_ONE.validate_json(text), document_id, stream)

    def content(self) -> str:
        """The `fingerprint` of the document."""
        return self.fingerprint

    def row(self) -> OutlineRow:
        """What `Outlines.add` takes."""
        facts, stated = self.facts, None
        if facts is None:
            stored = _Stored(self.fingerprint)
        elif not self.regions:
            stored = _Stored(self.fingerprint, sender=facts.sender, qualifiers=facts.qualifiers)
        else:
            stored = _stored(self.fingerprint, facts, tuple(each.blocks for each in self.regions), self.keys or None)
            stated = (stored.sender, stored.document_id)
        return OutlineRow(self, stated, self.repeat_key, _ONE.dump_json(stored, exclude_defaults=True).decode())


def can_outline(facts: Facts | None) -> bool:
    """Whether a document is an alert that others may refer to, and that refers to none itself."""
    return facts is not None and facts.is_recognised and bool(facts.document_id) and not facts.references


def status_of(messages: Sequence[Facts]) -> str:
    """Begins a key: an exercise may have the very words of a real alert. References count only within one status."""
    return " ".join(sorted({each.status or "" for each in messages})) + "\0"


def outline_keys(
    alert: bytes | str, facts: Facts, paths: Collection[KeyPath], limits: Limits, cost_limit: int
) -> dict[str, int | None] | None:
    """By `KeyPath.name`, the digests of an alert's keys of `once_per`; None if reading them costs too much."""
    if not 0 < len(paths) <= _MOST_PATHS:
        return None if paths else {}
    try:
        tree = _core.Document.parse(alert, limits.for_core())
        keys = {path.name: path.read(tree, max(1, cost_limit // len(paths))) for path in paths}
    except SardonyxError:
        return None
    return {name: None if key is None else digest_of(status_of([facts]) + key) for name, key in keys.items()}


def outline_body(
    profile: Profile, payload: bytes | str, limits: Limits, paths: Collection[KeyPath] = ()
) -> bytes | None:
    """What a prefilter sends in place of an unwanted alert, or of an envelope of these.

    `paths` are those of `once_per` in its stream. None if there are no alerts, or their keys cannot be read.

    >>> cap = Profile.load("cap")
    >>> body = outline_body(cap, cap.sample("storm.xml"), Limits())
    >>> [len(each.regions) for each in outlines_in(body, "alerts")]
    [1]
    """
    if not profile.document.references:
        return None
    try:
        payload = parsed(payload, limits)
        contents = contents_of(profile, payload, limits, unwraps=is_envelope(profile, payload))
    except DocumentError:
        return None
    outlines = []
    for alert, facts in ((each.payload, each.facts) for each in contents if can_outline(each.facts)):
        if (keys := outline_keys(alert, facts, paths, limits, limits.cost_limit)) is None:
            return None
        outlines.append(_stored(fingerprint(alert), facts, _blocks(alert, profile), keys or None))
    return _MANY.dump_json(outlines) if outlines else None


def outlines_in(body: bytes | str, stream: str | None) -> list[Outline]:
    """The outlines of an `outline_body`, under the ids that they state. Raises `DocumentError`."""
    try:
        return [_outline(each, each.document_id, stream, has_stated_id=True) for each in _MANY.validate_json(body)]
    except ValidationError:
        raise NotWellFormedError(f"its content type is {OUTLINE_TYPE}, but it is not from a prefilter") from None


def _blocks(alert: bytes | str, profile: Profile) -> _Blocks:
    """The blocks of each region; at least one region, which is empty if the area is unknown."""
    places = profile.document
    try:
        regions = tuple(each.blocks for each in profile.regions(alert)) if places.area or places.geocode else ()
    except DocumentError:
        regions = ()
    return regions or ((),)


def _stored(content: str, facts: Facts, regions: _Blocks, keys: Mapping[str, int | None] | None = None) -> _Stored:
    about = (facts.document_id or "", facts.sender, facts.qualifiers, facts.status, facts.timestamp)
    return _Stored(content, *about, regions, keys)


def _outline(stored: _Stored, document_id: str, stream: str | None, *, has_stated_id: bool = False) -> Outline:
    facts = Facts(
        stored.document_id, stored.timestamp, None, None,
        sender=stored.sender, qualifiers=stored.qualifiers, status=stored.status,
    )  # fmt: skip
    regions = tuple(Region(blocks, None) for blocks in stored.regions)
    return Outline(
        document_id, None, stream, None, facts, has_stated_id,
        fingerprint=stored.fingerprint, regions=regions, keys=stored.keys or {},
    )  # fmt: skip
