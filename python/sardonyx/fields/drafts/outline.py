"""The elements and attributes of some documents. `columns.py` turns them into fields."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Literal

__all__ = ["MOST_KINDS", "MOST_NODES", "NAMED_PATHS", "Node", "Outline", "ValueType", "first_few"]

MOST_NODES = 2000
"""The maximum number of nodes below one root of an outline."""
MOST_KINDS = 50
"""With more names of records, the names are data, such as `item17`, and the records are of one kind."""
NAMED_PATHS = 3


def first_few(names: list[str]) -> str:
    """The start of a list, for a message."""
    return ", ".join(names[:NAMED_PATHS]) + " and more" * (len(names) > NAMED_PATHS)


@dataclass(frozen=True)
class ValueType:
    """How to read the value of an element or attribute."""

    name: str = "string"
    """A type of fields that is no array."""
    formats: tuple[str, ...] = ()
    """The formats of a date."""
    remark: str = ""
    """The comment beside the field, such as an example."""
    is_tentative: bool = False
    """Whether further values might lead to another type, even if they fit this type."""
    digits: tuple[int, int] | None = None
    """The most digits that the samples have before and after a decimal point."""
    spellings: dict[str, str] = field(default_factory=dict)
    """The first sample with each of the `_core.FieldReader.spellings`."""


@dataclass
class Node:
    """All elements or attributes with one path."""

    step: str
    """Such as `p:name` or `@name`. A root has `*` if the documents have several root elements."""
    value: ValueType | None = None
    """None if the node has no direct text. A node without children still gets a field."""
    children: list[Node] = field(default_factory=list)
    """Attributes and elements, with distinct steps."""
    is_repeated: bool = False
    text: Literal["own"] | None = None
    """Set if the value is only the direct text, without the text of child elements."""
    is_empty: bool = False
    """Whether some element has no text, no child, and no attribute that a column shows."""
    alternates: bool = False
    """Whether some element stands among siblings whose names alternate, so that its position carries meaning."""


@dataclass
class Outline:
    """A tree of nodes, from which fields are written."""

    root: Node
    namespaces: dict[str, list[str]] = field(default_factory=dict)
    """The URIs of each prefix in the steps, except `xml`."""
    notes: list[str] = field(default_factory=list)
    """Warnings on the parts that the tree leaves out, and on doubtful input."""
    record: str | None = None
    """The pattern that splits files into the documents that the tree describes."""
    kinds: list[Node] = field(default_factory=list)
    """If the documents have several root elements: the tree of each, the most frequent first."""
    remarks: list[str] = field(default_factory=list)
    """Comments for a saved draft, but no warnings. A conversion rescues and counts the values concerned."""
