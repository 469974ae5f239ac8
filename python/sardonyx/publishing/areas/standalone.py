"""Applying areas without the service's settings, tables of geocodes and earlier documents."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import NamedTuple

import shapely

from sardonyx.broker import Broker
from sardonyx.errors import DocumentError
from sardonyx.inputs.parsed import parsed
from sardonyx.model import DeadLetter, Document
from sardonyx.profiles import Profile
from sardonyx.publishing.areas.parts import PartSelector
from sardonyx.publishing.areas.selection import Areas, DocumentArea, area_of, select

__all__ = ["Decision", "StandaloneAreas"]

_UNKNOWN_FORMAT = "no profile with areas recognises the document"
_INHERITED = "the document may have the area of an earlier one, which it updates or cancels"
_GEOCODES = "the document names an area by a geocode, and only the service has the table of geocodes"


class Decision(NamedTuple):
    """The outcome for the subscriptions that match a document. Those in neither member are outside its area."""

    notified: set[str]
    undecided: dict[str, str]
    """By subscription, why the document alone does not decide."""


class StandaloneAreas:
    """Decides what the service would, where one document is enough for that. Thread-safe."""

    def __init__(self, areas: Mapping[str, str]) -> None:
        """`areas` has the GeoJSON of each subscription that has one."""
        self._areas = Areas()
        self._areas.update(areas)
        self._included = [Profile.load(name) for name in Profile.names()]

    def decide(self, document: Document, matched: Sequence[str], broker: Broker, profile: Profile | None) -> Decision:
        """Test some subscriptions of a broker against a document's area. Raises nothing.

        Without a `profile`, the included profile that recognises the document finds its area.
        """
        payload = parsed(document.payload or b"", broker.settings.limits)
        try:
            for candidate in self._included if profile is None else [profile]:
                has_areas = candidate.document.area or candidate.document.geocode
                if has_areas and (facts := candidate.facts(payload, brief=True)).is_recognised:
                    break
            else:
                return Decision(set(), dict.fromkeys(matched, _UNKNOWN_FORMAT))
            regions = candidate.regions(payload)
            area = area_of(regions, None)
        except (DocumentError, shapely.errors.GEOSException) as error:
            return Decision(set(), dict.fromkeys(matched, f"the document's area cannot be read: {error}"))
        has_geocodes = any(block.geocodes and not block.shapes for region in regions for block in region.blocks)
        if facts.references and not has_geocodes and all(part.shape is None for part in area.parts):
            return Decision(set(), dict.fromkeys(matched, _INHERITED))
        test = partial(self._select, replace(document, payload=payload), candidate, matched, broker)
        possible = test(area)
        if not has_geocodes:
            return possible
        # An unknown part counts as everywhere. The outcome is certain if it is the same with that part nowhere.
        known = tuple(replace(part, shape=shapely.Polygon()) if part.shape is None else part for part in area.parts)
        certain = test(replace(area, parts=known)).notified
        undecided = possible.undecided | dict.fromkeys(possible.notified, _GEOCODES)
        return Decision(certain, {name: cause for name, cause in undecided.items() if name not in certain})

    def _select(
        self, document: Document, profile: Profile, matched: Sequence[str], broker: Broker, area: DocumentArea
    ) -> Decision:
        letters: list[DeadLetter] = []
        selector = PartSelector(broker.__getitem__, lambda _name, _size: broker.settings, broker)
        notified = select(document, profile, matched, self._areas, selector, lambda: area, report=letters.append)
        if any(letter.subscription_id is None for letter in letters):
            return Decision(set(), dict.fromkeys(matched, "the document's area cannot be compared"))
        return Decision(set(notified), {str(letter.subscription_id): letter.message for letter in letters})
