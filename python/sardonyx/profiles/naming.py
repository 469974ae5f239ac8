"""Which documents a payload holds, and which ids they state."""

from __future__ import annotations

from typing import NamedTuple

from sardonyx.inputs.envelopes import root_name
from sardonyx.profiles.profile import Facts, Profile
from sardonyx.settings import Limits

__all__ = ["Content", "contents_of", "is_envelope"]


class Content(NamedTuple):
    """A document of a payload."""

    payload: bytes | str
    facts: Facts
    was_wrapped: bool


def is_envelope(profile: Profile, payload: bytes | str) -> bool:
    """Whether the first element has the name of one of a profile's envelopes. Nothing else is read.

    >>> is_envelope(Profile.load("cap"), "<EDXLDistribution/>")
    True
    """
    root = root_name(payload) if profile.envelopes else None
    return any(each.root == root for each in profile.envelopes)


def contents_of(profile: Profile, payload: bytes | str, limits: Limits, *, unwraps: bool) -> list[Content]:
    """The documents in an envelope that is to be unwrapped, or else the payload itself. Raises `DocumentError`."""
    if unwraps and (contents := profile.unwrap(payload, limits)):
        return [Content(each, profile.facts(each, brief=True), was_wrapped=True) for each in contents]
    return [Content(payload, profile.facts(payload, brief=True), was_wrapped=False)]
