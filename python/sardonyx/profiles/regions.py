"""The areas of a document as it writes them: coordinates and geocodes, grouped by block and part."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from sardonyx.model import MatchedNode

__all__ = ["AreaBlock", "Region", "regions_of"]


@dataclass(frozen=True, slots=True)
class AreaBlock:
    """One place that a document describes."""

    shapes: tuple[str, ...]
    """Coordinate lists; empty elements are left out."""
    geocodes: tuple[tuple[str, str], ...]
    """Pairs of code system and code."""


@dataclass(frozen=True, slots=True)
class Region:
    """A part of a document, whose area is the union of its blocks."""

    blocks: tuple[AreaBlock, ...]
    """Its places."""
    span: tuple[int, int] | None
    """Where it starts and ends in the document; None for the whole document."""


def regions_of(nodes: Mapping[str, Sequence[MatchedNode]]) -> list[Region]:
    """Group the nodes that the fields of `Places` selected. A document without parts is one region."""
    parts = {node.path: (node.start or 0, node.end or 0) for node in nodes["part"]}
    shapes: dict[str, list[str]] = {node.path: [] for node in nodes["area_block"]}
    codes: dict[str, list[tuple[str, str]]] = defaultdict(list)

    def block_of(node: MatchedNode) -> str:
        path = _ancestor(node.path, shapes) or _ancestor(node.path, parts)
        shapes.setdefault(path, [])
        return path

    for node in sorted(nodes["area"], key=lambda node: node.start or 0):
        if node.value.strip():
            shapes[block_of(node)].append(node.value)
    systems = {node.path.rpartition("/")[0]: node.value.strip() for node in nodes["geocode_name"]}
    for node in nodes["geocode"]:
        if code := node.value.strip():
            codes[block_of(node)].append((systems.get(_ancestor(node.path, systems), ""), code))
    blocks: dict[str, list[AreaBlock]] = {path: [] for path in parts}
    for path, texts in shapes.items():
        blocks.setdefault(_ancestor(path, parts), []).append(AreaBlock(tuple(texts), tuple(codes[path])))
    return [Region(tuple(own), parts.get(path)) for path, own in blocks.items()] or [Region((), None)]


def _ancestor(path: str, among: Mapping[str, object]) -> str:
    """The nearest ancestor-or-self of a node among some paths; empty if there is none."""
    while path and path not in among:
        path = path.rpartition("/")[0]
    return path
