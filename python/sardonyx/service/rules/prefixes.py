"""Chooses the prefixes for the paths that somebody clicks in a document."""

from __future__ import annotations

import json
from collections.abc import Collection, Sequence
from contextlib import suppress

from pydantic import TypeAdapter

from sardonyx.profiles import Profile
from sardonyx.service.rules.rule import ANY
from sardonyx.service.rules.searches import Formats
from sardonyx.service.value_paths import uris_of
from sardonyx.wording import numbered

__all__ = ["Prefixes"]

_BINDINGS = TypeAdapter(dict[str, str | list[str]])


class Prefixes:
    """Gives each namespace a prefix of its own, which stays the same while a form is filled in.

    A namespace that a profile knows gets the profile's prefix, which also covers the other versions of the format.
    """

    def __init__(self, kept: str, *profiles: Profile | None) -> None:
        """`kept` is an earlier result of `json`, and `profiles` are those of the streams."""
        self.bound: dict[str, str | Sequence[str]] = {}
        with suppress(ValueError):
            self.bound |= _BINDINGS.validate_json(kept or "{}")
        known = (*filter(None, profiles), *map(Profile.load, Profile.names()))
        searched = (Formats.of(profile).namespaces for profile in profiles[:1])
        for usual in (*searched, *(profile.prefixes() for profile in known)):
            self.bound |= {prefix: uris for prefix, uris in usual.items() if prefix and prefix not in self.bound}

    def of(self, uri: str, own: str) -> str:
        """The prefix for a URI that a document binds to `own`."""
        listed = {prefix: uris_of(uris) for prefix, uris in self.bound.items()}
        exact = (prefix for prefix, uris in listed.items() if uri in uris)
        alike = (prefix for prefix, uris in listed.items() if any(_covers(each, uri) for each in uris))
        if (known := next(exact, None) or next(alike, None)) is not None:
            return known
        own = "ns" if own in ("sx", "xs", "fn", ANY) else own  # the query languages and rules bind these
        free = next(each for each in numbered(own) if each not in listed)
        self.bound[free] = uri
        return free

    def agree_with(self, profile: Profile) -> bool:
        """Whether no prefix of a profile is bound to a namespace that the profile does not give it."""
        return all(
            any(uri == pattern or _covers(pattern, uri) for pattern in uris_of(patterns))
            for prefix, patterns in profile.prefixes().items()
            for uri in uris_of(self.bound.get(prefix, ()))
        )

    def json(self, used: Collection[str]) -> str:
        """Some of the prefixes, for a hidden field."""
        return json.dumps({prefix: uris for prefix, uris in self.bound.items() if prefix in used})


def _covers(pattern: str, uri: str) -> bool:
    return pattern.endswith("*") and uri.startswith(pattern[:-1])
