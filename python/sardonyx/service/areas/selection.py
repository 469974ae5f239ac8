"""Areas: a subscription to public alerts is told of those that touch its own area.

A document may have several parts with an area each, such as a storm here and the end of one there. Then only those
parts count that a query selects.
"""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property

import numpy as np
import shapely
from shapely import STRtree
from shapely.geometry.base import BaseGeometry

from sardonyx.broker import Broker
from sardonyx.errors import DocumentError, SardonyxError
from sardonyx.model import FILTER_LANGUAGES, Document, Subscription
from sardonyx.profiles import Profile
from sardonyx.profiles.regions import AreaBlock
from sardonyx.service.areas.geocodes import Geocodes
from sardonyx.service.areas.geometry import read_many, shape_of
from sardonyx.settings import BrokerSettings, Limits
from sardonyx.store.scope import prefix_in

__all__ = ["Areas", "DocumentArea", "Part", "document_area", "relevant_parts", "select", "union"]

_FEW = 5000
"""So many areas are compared one by one faster than a tree of all is made."""
_QUERIES = 100
"""Different queries of one owner that are asked for what they select; who has another one is told."""
_ALL_QUERIES = 5_000
_TENANT_COST = 100_000
"""The `cost_limit` of that question for a tenant: it is asked on the publishing thread, outside any budget."""

_MEANING = ("language", "ignore_namespaces", "namespaces", "query")
_NODES = 10_000
"""With so many nodes there may be more, which are about other parts."""
_REMARKS = 10
_UNRESOLVED = "the geocode"
"""How the remark on an unknown geocode starts."""

Span = tuple[int, int]


@dataclass(frozen=True, slots=True)
class Part:
    """Parts of a document that are about one area."""

    shape: BaseGeometry | None
    """The area, longitude first; None if it is not known, which may be everywhere."""
    spans: tuple[Span, ...] = ()
    """Where these parts stand in the document; none if it is the whole."""


@dataclass(frozen=True, slots=True)
class DocumentArea:
    """The areas that a document speaks of."""

    parts: tuple[Part, ...] = ()
    """Its parts with different areas."""
    remarks: tuple[str, ...] = ()
    """What is wrong with them, and how they were understood."""
    unresolved: str | None = None
    """The first remark on a geocode that counts as everywhere."""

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
    remarks: list[str] = []
    parts: dict[tuple[AreaBlock, ...], list[Span]] = {}
    for region in profile.regions(payload):
        spans = parts.setdefault(region.blocks, [])
        spans += [region.span] if region.span is not None else []
    found = [
        Part(union([shape for block in blocks for shape in _shapes(block, geocodes, remarks)]), tuple(spans))
        for blocks, spans in parts.items()
    ]
    unresolved = next((each for each in remarks if each.startswith(_UNRESOLVED)), None)
    return DocumentArea(tuple(found), tuple(dict.fromkeys(remarks))[:_REMARKS], unresolved)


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
    remarks += [f"{_UNRESOLVED} {system} {code} counts as everywhere: {cause}" for system, code in unknown.items()]
    if not unknown:
        remarks.append("an area has neither coordinates nor a geocode, and counts as everywhere")
    return [None]


def select(
    document: Document,
    profile: Profile | None,
    subscription_ids: Sequence[str],
    areas: Areas,
    find: Callable[[str], Subscription | None],
    locate: Callable[[], DocumentArea] | None = None,
) -> Sequence[str]:
    """Those of the subscriptions that a document matches whose area it touches.

    Subscriptions without an area are all among them, and so is every one if an area of the document is not known:
    better one alert too many. `find` gives a subscription, to see which parts of the document it selects. `locate`
    gives the area of the document; by default only its own coordinates count.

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
        parts = (document_area(profile, document.payload) if locate is None else locate()).parts
        if all(part.shape is None for part in parts):
            return subscription_ids
        if len(parts) == 1:
            assert parts[0].shape is not None
            told = areas.touched(limited, parts[0].shape)
        else:
            told = _told_by_part(document, limited, parts, areas, find)
    except (DocumentError, shapely.errors.GEOSException):
        # It exceeds the limits with which profiles read, or has a shape that cannot be compared.
        return subscription_ids
    return [name for name in subscription_ids if name in told or name not in shapes]


def _told_by_part(
    document: Document,
    names: Sequence[str],
    parts: Sequence[Part],
    areas: Areas,
    find: Callable[[str], Subscription | None],
) -> set[str]:
    """Those of some subscriptions that select a part about their area."""
    every = set(names)
    touching = [every if part.shape is None else areas.touched(names, part.shape) for part in parts]
    told = set.intersection(*touching) & every
    selected: dict[str, list[Span] | None] = {}
    asked: Counter[str] = Counter()
    for name in sorted((set.union(*touching) & every) - told):
        subscription = find(name)
        if subscription is None or subscription.language not in FILTER_LANGUAGES:
            told.add(name)
            continue
        prefix = prefix_in(name)
        key = str((bool(prefix), *(getattr(subscription, each) for each in _MEANING)))
        if key not in selected:
            asked[prefix] += 1
            if asked[prefix] > _QUERIES or len(selected) >= _ALL_QUERIES:
                told.add(name)
                continue
            selected[key] = _selected(subscription, document, is_tenants=bool(prefix))
        spans = selected[key]
        hit = (part.spans for part, who in zip(parts, touching, strict=True) if name in who)
        if spans is None or any(not places or _overlap(spans, places) for places in hit):
            told.add(name)
    return told


def relevant_parts(
    subscription: Subscription, area: BaseGeometry | None, document: Document, parts: Sequence[Part]
) -> list[Span]:
    """The parts that a subscription, given with its stored id, selects in its area; in document order.

    A criterion that leaves none is dropped, as for a cancellation that only follows its alert.
    """
    spans = sorted(span for part in parts for span in part.spans)
    if area is not None:
        here = (part for part in parts if part.shape is None or part.shape.intersects(area))
        spans = sorted(span for part in here for span in part.spans) or spans
    if len(spans) > 1 and subscription.language in FILTER_LANGUAGES:
        selected = _selected(subscription, document, is_tenants=bool(prefix_in(subscription.subscription_id)))
        spans = [span for span in spans if _overlap(selected or (), [span])] or spans
    return spans


def _selected(subscription: Subscription, document: Document, *, is_tenants: bool) -> list[Span] | None:
    """Where the nodes stand that a filter selects; None if that cannot be said."""
    limits = Limits(cost_limit=_TENANT_COST) if is_tenants else Limits()
    broker = Broker(BrokerSettings(node_limit=_NODES, limits=limits))
    try:
        broker.register_many([subscription])
        # It is of the stream that the subscription reads: otherwise nobody would ask.
        found = broker.match(
            Document("document", document.payload, subscription.stream, arrival=document.arrival), nodes=True
        )
    except SardonyxError:
        return None
    nodes = [node for result in found for node in result.nodes]
    if len(nodes) >= _NODES:
        return None
    spans = [(node.start, node.end) for node in nodes if node.start is not None and node.end is not None]
    return spans if spans and len(spans) == len(nodes) else None


def _overlap(some: Iterable[Span], others: Sequence[Span]) -> bool:
    return any(start < other_end and other_start < end for start, end in some for other_start, other_end in others)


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

    def _intersecting(self, names: Iterable[str], shape: BaseGeometry) -> set[str]:
        found = [(name, own) for name in names if (own := self.shapes.get(name)) is not None]
        if not found:
            return set()
        hit = shapely.intersects(shape, np.array([own for _, own in found], dtype=object))
        return {found[row][0] for row in np.flatnonzero(hit)}


class _Tree:
    """Areas by their place, made when they are first asked for."""

    def __init__(self, shapes: Mapping[str, BaseGeometry]) -> None:
        self._names = list(shapes)
        self._shapes = list(shapes.values())

    @cached_property
    def _tree(self) -> STRtree:
        return STRtree(self._shapes)

    def touched(self, shape: BaseGeometry) -> set[str]:
        return {self._names[row] for row in self._tree.query(shape, predicate="intersects")}
