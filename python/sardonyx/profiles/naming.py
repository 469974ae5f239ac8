"""Which documents a payload holds, and which ids they state."""

from __future__ import annotations

from typing import Literal, NamedTuple

from sardonyx.inputs.envelopes import root_name
from sardonyx.profiles.profile import Facts, Profile
from sardonyx.settings import Limits

__all__ = ["Content", "Handling", "contents_of", "handling_of"]

Handling = Literal["read", "unwrap", "keep"]
"""A payload is read as one document, or unwrapped, or kept as a whole envelope whose contents give it no id."""


class Content(NamedTuple):
    """A document of a payload."""

    payload: bytes | str
    facts: Facts
    was_wrapped: bool


def handling_of(profile: Profile, payload: bytes | str, *, unwrap: bool | None, has_id: bool = False) -> Handling:
    """What happens to a payload under a stream's setting `unwrap`. Only the name of the first element is read.

    If `unwrap` is None, an envelope is kept where the profile says so, or where the publisher gave it an id: that id
    names exactly the bytes sent.

    >>> cap = Profile.load("cap")
    >>> [handling_of(cap, "<EDXLDistribution/>", unwrap=each, has_id=True) for each in (None, True, False)]
    ['keep', 'unwrap', 'read']
    """
    root = root_name(payload) if profile.envelopes and unwrap is not False else None
    envelopes = [each for each in profile.envelopes if each.root == root]
    if not envelopes:
        return "read"
    is_kept = unwrap is None and any(not each.is_header and (has_id or each.keep_uploads) for each in envelopes)
    return "keep" if is_kept else "unwrap"


def contents_of(profile: Profile, payload: bytes | str, handling: Handling, limits: Limits) -> list[Content]:
    """The documents in an envelope that is to be unwrapped, or else the payload itself. Raises `DocumentError`."""
    if handling == "unwrap" and (contents := profile.unwrap(payload, limits)):
        return [Content(each, profile.facts(each, brief=True), was_wrapped=True) for each in contents]
    return [Content(payload, profile.facts(payload, brief=True), was_wrapped=False)]
