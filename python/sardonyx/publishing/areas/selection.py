"""Areas: a subscription to public alerts is told of those that touch its own area.

A document may have several parts with an area each, such as a storm here and the end of one there. Then only those
parts count that a query selects.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property, partial
from itertools import compress

import numpy as np
import shapely
from shapely import STRtree
from shapely.geometry.base import BaseGeometry

from sardonyx.errors import DocumentError
from sardonyx.model import DeadLetter, Document
from sardonyx.profiles import Profile
from sardonyx.profiles.regions import AreaBlock, Region
from sardonyx.publishing.areas.geocodes import Geocodes
from sardonyx.publishing.areas.geometry import read_many, shape_of
from sardonyx.publishing.areas.parts import Find, PartPath, PartSelector

__all__ = [
    "MOST_REMARKS",
    "Areas",
    "DocumentArea",
    "Part",
    "area_of",
    "document_area",
    "relevant_parts",
    "select",
    "union",
]

_log = logging.getLogger("sardonyx")

_FEW = 5000
"""So many areas are compared one by one faster than a tree of all is made."""
MOST_REMARKS = 10
_EVERYWHERE = "counts as everywhere"
"""What every remark says that is about an unknown area."""

Span = tuple[int, int]


@dataclass(frozen=True, slots=True)
class Part:
    """Parts of a document that are about one area."""

    shape: BaseGeometry | None
    """The area, longitude first; None if it is not known, which may be everywhere."""
    spans: tuple[Span, ...] = ()
    """Where these parts stand in the document; none if it is the whole, or an envelope."""
    positions: tuple[int, ...] = ()
    """Their positions among all parts, in document order."""


@dataclass(frozen=True, slots=True)
class DocumentArea:
    """The areas that a document speaks of."""

    parts: tuple[Part, ...] = ()
    """Its parts with different areas."""
    remarks: tuple[str, ...] = ()
    """What is wrong with them, and how they were understood."""
    unresolved: str | None = None
    """The first remark on an area that is unknown, and so counts as everywhere."""
    envelope_path: PartPath | None = None
    """Where the parts are, if the document is an envelope."""

    @property
    def shape(self) -> BaseGeometry | None:
        """All areas together; None if none is known."""
        known = [part.shape for part in self.parts if part.shape is not None]
        return shapely.union_all(known) if known else None


def document_area(profile: Profile, payload: bytes | str, geocodes: Geocodes | None = None) -> DocumentArea:
    """The areas of a document, where its profile says. Raises `DocumentError`.

    >>> cap = Profile.load("cap")
    >>> document_area(cap, cap.sample("storm.xml")).shape.bounds
    (9.0, 47.5, 9.6, 47.75)
    """
    return area_of(profile.regions(payload), geocodes)


def area_of(regions: Sequence[Region], geocodes: Geocodes | None) -> DocumentArea:
    """The areas of a document with these regions."""
    remarks: list[str] = []
    parts: dict[tuple[AreaBlock, ...], dict[int, Span]] = {}
    for position, region in enumerate(regions):
        spans = parts.setdefault(region.blocks, {})
        if region.span is not None:
            spans[position] = region.span
            if not region.blocks:
                remarks.append(f"a block of the document names no area, and {_EVERYWHERE}")
    found = []
    for blocks, spans in parts.items():
        shapes = [shape for block in blocks for shape in _shapes(block, geocodes, remarks)]
        # The shapes of geocodes are shared between threads, so each document needs the copy that a union makes.
        is_ready = len(shapes) == 1 and isinstance(shapes[0], shapely.Polygon) and not blocks[0].geocodes
        found.append(Part(shapes[0] if is_ready else union(shapes), tuple(spans.values()), tuple(spans)))
    unresolved = next((each for each in remarks if _EVERYWHERE in each), None)
    return DocumentArea(tuple(found), tuple(dict.fromkeys(remarks))[:MOST_REMARKS], unresolved)


def union(shapes: Sequence[BaseGeometry | None]) -> BaseGeometry | None:
    """The union of shapes; None, which may be anywhere, if there are none or one is unknown."""
    known = [shape for shape in shapes if shape is not None]
    return shapely.union_all(known) if known and len(known) == len(shapes) else None


def _shapes(block: AreaBlock, geocodes: Geocodes | None, remarks: list[str]) -> list[BaseGeometry | None]:
    """The shapes that make up a block, with None for an unknown one."""
    shapes = [shape_of(text, remarks) for text in block.shapes]
    unknown: dict[str, str] = {}
    for system, code in block.geocodes:
        found = () if geocodes is None else geocodes.shapes(system, code)
        shapes += found
        if not found:
            unknown.setdefault(system, code)
    # Senders describe one place in several ways: coordinates, or one complete code system, are enough.
    if block.shapes or any(system not in unknown for system, _ in block.geocodes):
        return shapes
    cause = "the stream has no `geocodes` table" if geocodes is None else "it is not in the stream's `geocodes` table"
    remarks += [f"the geocode {system} {code} {_EVERYWHERE}: {cause}" for system, code in unknown.items()]
    if not unknown:
        remarks.append(f"an area has neither coordinates nor a geocode, and {_EVERYWHERE}")
    return [None]


def select(
    document: Document,
    profile: Profile | None,
    subscription_ids: Sequence[str],
    areas: Areas,
    find: Find | PartSelector,
    locate: Callable[[], DocumentArea] | None = None,
    *,
    report: Callable[[DeadLetter], None] = lambda letter: _log.warning("%s", letter),
) -> Sequence[str]:
    """Those of the subscriptions that a document matches whose area it touches.

    Subscriptions without an area are all among them, and so is every one if an area of the document is not known:
    better one alert too many. `find` gives a subscription, to see which parts of the document it selects. `locate`
    gives the area of the document; by default only its own coordinates count.

    `report` gets a dead letter for each subscription that is left out because a limit kept its parts unknown, and one
    without a subscription if the document's area cannot be read. By default they are logged.

    >>> cap = Profile.load("cap")
    >>> areas = Areas()
    >>> areas.update({"here": '{"type": "Point", "coordinates": [9.2, 47.6]}'})
    >>> areas.update({"far": '{"type": "Point", "coordinates": [2.35, 48.85]}'})
    >>> storm = Document("m1", cap.sample("storm.xml"))
    >>> select(storm, cap, ["all", "far", "here"], areas, lambda name: None)
    ['all', 'here']
    """
    shapes = areas.shapes
    limited = [name for name in subscription_ids if name in shapes]
    if not limited or profile is None or document.payload is None:
        return subscription_ids
    try:
        area = document_area(profile, document.payload) if locate is None else locate()
        parts = area.parts
        if all(part.shape is None for part in parts):
            return subscription_ids
        touching = areas.touched_by_each(limited, [part.shape for part in parts])
        told = set.intersection(*touching)
        if partly := sorted(set.union(*touching).intersection(limited) - told):
            selector = find if isinstance(find, PartSelector) else PartSelector(find)
            by_position = {at: who for part, who in zip(parts, touching, strict=True) for at in part.positions}
            selections = selector(document, area.envelope_path or PartPath.of(profile), partly, len(by_position))
            # An area outside of all parts is about the whole document.
            outside = [who for part, who in zip(parts, touching, strict=True) if not part.positions]
            for positions, names in selections.groups:
                if positions is None:
                    told.update(names)
                else:
                    own = set(names)
                    told.update(*(own & who for who in (*map(by_position.__getitem__, positions), *outside)))
            for letter in selections.undecided:
                if area.envelope_path is None:
                    report(letter)
                else:  # the limits are made for one document, and one of the envelope's documents touches the area
                    told.add(str(letter.subscription_id))
    except (DocumentError, shapely.errors.GEOSException) as error:
        # It exceeds the limits with which profiles read, or has a shape that cannot be compared.
        report(DeadLetter("limit", f"its area cannot be read, and {_EVERYWHERE}: {error}", document.document_id))
        return subscription_ids
    return [name for name in subscription_ids if name in told or name not in shapes]


def relevant_parts(
    name: str,
    area: BaseGeometry | None,
    document: Document,
    profile: Profile,
    parts: Sequence[Part],
    selector: PartSelector,
) -> list[Span]:
    """The parts that the subscription of a stored id selects in its area, in document order.

    A criterion that leaves none is dropped, as for a cancellation that only follows its alert.
    """
    spans = every = _by_position(parts)
    if area is not None:
        spans = _by_position(part for part in parts if part.shape is None or part.shape.intersects(area)) or spans
    if len(spans) > 1:
        for positions, names in selector(document, PartPath.of(profile), [name], len(every)).groups:
            if names and positions is not None:
                spans = {at: spans[at] for at in positions if at in spans} or spans
    return sorted(spans.values())


def _by_position(parts: Iterable[Part]) -> dict[int, Span]:
    return {at: span for part in parts for at, span in zip(part.positions, part.spans, strict=True)}


class Areas:
    """The areas of subscriptions, by their ids.

    >>> from shapely.geometry import Point
    >>> areas = Areas()
    >>> areas.update({"here": '{"type": "Point", "coordinates": [9.2, 47.6]}'})
    >>> areas.touched(["here"], Point(9.2, 47.6)), areas.touched(["here"], Point(0, 0))
    ({'here'}, set())
    """

    def __init__(self) -> None:
        self.shapes: dict[str, BaseGeometry] = {}
        self._changing = threading.Lock()
        self._tree: _Tree | None = None
        self._changed: set[str] = set()
        """What is not in the tree as it is now."""

    def update(self, areas: Mapping[str, str | None]) -> None:
        """Set areas, given as GeoJSON that `read_area` accepts; None removes one."""
        given = {name: area for name, area in areas.items() if area is not None}
        shapes = read_many(list(given.values()))
        with self._changing:
            self._changed.update(areas)
            for name in areas.keys() - given.keys():
                self.shapes.pop(name, None)
            self.shapes.update(zip(given, shapes, strict=True))
            if len(self._changed) > max(_FEW, len(self.shapes) // 10):
                self._changed = set()
                self._tree = None
                if len(self.shapes) > _FEW:
                    self._tree = _Tree(dict(self.shapes))

    def touched(self, subscription_ids: Sequence[str], shape: BaseGeometry) -> set[str]:
        """Those of some subscriptions with an area that touch a shape, and perhaps others that do so."""
        shapely.prepare(shape)
        with self._changing:
            tree, changed = self._tree, set(self._changed) if len(subscription_ids) > _FEW else set()
        if tree is None or len(subscription_ids) <= _FEW:
            return self._intersecting(subscription_ids, shape)
        return (tree.touched(shape) - changed) | self._intersecting(changed, shape)

    def touched_by_each(self, subscription_ids: Sequence[str], shapes: Sequence[BaseGeometry | None]) -> list[set[str]]:
        """`touched` for each of several shapes; an unknown shape touches all."""
        if len(shapes) == 1 or (self._tree is not None and len(subscription_ids) > _FEW):
            touched: Callable[[BaseGeometry], set[str]] = partial(self.touched, subscription_ids)
        else:
            touched = _Tree({name: own for name in subscription_ids if (own := self.shapes.get(name))}).touched
        every = set(subscription_ids) if any(shape is None for shape in shapes) else set()
        return [every if shape is None else touched(shape) for shape in shapes]

    def _intersecting(self, names: Iterable[str], shape: BaseGeometry) -> set[str]:
        found = {name: own for name in names if (own := self.shapes.get(name)) is not None}
        if not found:
            return set()
        return set(compress(found, shapely.intersects(shape, np.fromiter(found.values(), object, len(found))).tolist()))


class _Tree:
    """Areas by their place, made when they are first asked for."""

    def __init__(self, shapes: Mapping[str, BaseGeometry]) -> None:
        self._names = list(shapes)
        self._shapes = list(shapes.values())

    @cached_property
    def _tree(self) -> STRtree:
        return STRtree(self._shapes)

    def touched(self, shape: BaseGeometry) -> set[str]:
        return set(map(self._names.__getitem__, self._tree.query(shape, predicate="intersects").tolist()))
