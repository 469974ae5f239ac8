"""What a DTD says of documents, as far as matching makes use of it: for the setting `dtd`."""

from __future__ import annotations

import os
from collections.abc import Mapping
from contextlib import suppress
from typing import TYPE_CHECKING

from sardonyx.errors import SettingsError

if TYPE_CHECKING:
    from sardonyx._core import Schema
    from sardonyx.inputs.dtd import Element, Particle

__all__ = ["read_schema"]


def read_schema(dtd: str | os.PathLike[str]) -> Schema:
    """The elements that each element may contain, and the order of siblings.

    `dtd` is a file or the text of a DTD. Raises `SettingsError` where it cannot be used, and `MissingExtraError`
    without lxml.

    >>> read_schema("<!ELEMENT order (item+, note?)> <!ELEMENT item EMPTY> <!ELEMENT note (#PCDATA)>")
    ({'order': ['item', 'note'], 'item': [], 'note': []}, [['item', 'note']])
    """
    # Most brokers have no DTD and need nothing of this.
    from sardonyx.inputs.dtd import read
    from sardonyx.inputs.entities import Entities

    try:
        elements = read(dtd).elements
    except SettingsError as error:
        with suppress(SettingsError):
            if Entities.read(dtd).texts:
                return {}, []  # it serves for its entities alone
        raise SettingsError(f"dtd: {error.message}") from None
    children = {name: _children(element, elements) for name, element in elements.items()}
    return children, _sibling_order(elements, children)


def _children(element: Element, elements: Mapping[str, Element]) -> list[str]:
    """The elements that one may contain, in the order in which its content model names them first."""
    return list(elements) if element.holds_any else list(dict.fromkeys(element.children()))


def _sibling_order(elements: Mapping[str, Element], children: Mapping[str, list[str]]) -> list[list[str]]:
    """Chains of names of which no earlier one ever comes after a later one, whatever element they are children of."""
    later: dict[str, set[str]] = {name: set() for name in elements}
    for element in elements.values():
        if element.holds_any:
            return []  # which has all elements in any order
        if element.content is not None:
            _note_later(element.content, later)
    chains: dict[tuple[str, ...], None] = {}
    for names in children.values():
        in_chains: set[str] = set()
        for at, name in enumerate(names):
            if name in in_chains:
                continue
            chain: list[str] = []
            for place, other in enumerate(names):
                first, second = (other, name) if place < at else (name, other)
                if (other == name or first not in later[second]) and not later[other].intersection(chain):
                    chain.append(other)
            in_chains.update(chain)
            if len(chain) > 1:
                chains[tuple(chain)] = None
    return [list(chain) for chain in chains]


def _note_later(particle: Particle, later: dict[str, set[str]]) -> set[str]:
    """Add to each name of a particle those that may come after it; gives its names."""
    names = {particle.name} if particle.kind == "element" else set()
    for part in particle.parts:
        own = _note_later(part, later)
        if particle.kind == "sequence":
            for name in names:
                later[name] |= own
        names |= own
    if particle.occurs in ("mult", "plus"):
        for name in names:
            later[name] |= names
    return names
