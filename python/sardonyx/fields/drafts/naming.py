"""Short, distinct names for drafted fields. Members are distinct too, so that every array can be exploded.

Such a name depends on the other fields of the draft. `path_names.py` has the names that do not.
"""

from __future__ import annotations

import re
from collections import Counter, deque
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import cached_property, lru_cache
from itertools import groupby
from typing import Literal

from sardonyx.fields.drafts.outline import ValueType

__all__ = ["DraftedField", "Role", "Steps", "assign_names", "flattened", "snake_case"]

type Steps = tuple[str, ...]
"""The steps from the root element to a node, with both of these."""
type Role = Literal["node", "value", "exists", "position", "positions", "rows", "root"]


@dataclass
class DraftedField:
    """A column, or a member of a struct.

    `steps` and `role` identify it in every draft. The role `node` is for the value or the array of a node. `value` is
    the text inside an array of structs. `exists`, `position` and `positions` stand beside the node's other fields.
    `rows` is an array for an element that does not repeat, and `root` is the name of the root element.
    """

    path: str
    steps: Steps
    role: Role = "node"
    options: dict[str, str | list[str]] = field(default_factory=dict)
    """The keys of its declaration beside `path`, such as `type`."""
    remark: str = ""
    members: list[DraftedField] = field(default_factory=list)
    is_array: bool = False
    value: ValueType = field(default_factory=ValueType)
    name: str = ""

    @cached_property
    def words(self) -> list[str]:
        """The words for its short name, from the root."""
        *earlier, last = ("root" if step == "*" else snake_case(step) for step in self.steps)
        if self.role in ("exists", "position", "positions"):
            return [*earlier, f"{last}_{self.role}"]
        return [*earlier, last, "value"] if self.role == "value" else [*earlier, last]


def assign_names(columns: list[DraftedField], taken: set[str]) -> None:
    """Give each field without a name a short one that is not `taken`. Outer and shorter paths choose first.

    A name that skips steps suggests the shortest path that has its words, so no longer path gets that name.
    """
    shortest: dict[str, int] = {}
    for each in sorted(flattened(columns), key=lambda each: -len(each.words)):
        shortest |= dict.fromkeys(_names(each.words), len(each.words))
    structs = deque([columns])
    while structs:
        fields = sorted(structs.popleft(), key=lambda each: len(each.words))
        claims = Counter((name, len(each.words)) for each in fields for name in _names(each.words))
        for each in (each for each in fields if not each.name):
            steps, endings = len(each.words), {_joined(each.words[at:]) for at in range(len(each.words))}
            apt = (name for name in _names(each.words) if name in endings or shortest[name] == steps)
            fitting = (name for name in apt if name not in taken and claims[name, steps] == 1)
            numbered = (f"{each.words[-1]}_{number}" for number in range(2, len(taken) + 3))
            each.name = next(fitting, "") or next(name for name in (each.words[-1], *numbered) if name not in taken)
            taken.add(each.name)
        structs.extend(each.members for each in fields if each.members)


def flattened(fields: list[DraftedField]) -> Iterator[DraftedField]:
    """Each field, followed by its members."""
    for each in fields:
        yield each
        yield from flattened(each.members)


def _names(words: list[str]) -> list[str]:
    """The names that a path may give: its last step, that with one earlier step, and ever more of its last steps.

    >>> _names(["order", "buyer_party", "party", "name"])
    ['name', 'party_name', 'buyer_party_name', 'order_name', 'order_buyer_party_name']
    """
    *earlier, last = words
    chosen = [[last]] * (last != "value") + [[word, last] for word in reversed(earlier)]
    chosen += [words[-count:] for count in range(3, len(words) + 1)]
    return list(dict.fromkeys(map(_joined, chosen)))


def _joined(words: list[str]) -> str:
    return "_".join(part for part, _ in groupby("_".join(words).split("_")))


@lru_cache(maxsize=4096)
def snake_case(step: str) -> str:
    """The local name in snake case.

    >>> snake_case("cbc:EndpointID"), snake_case("@xml:lang"), snake_case("URIName"), snake_case("first_x0020_name")
    ('endpoint_id', 'lang', 'uri_name', 'first_name')
    """
    local = re.sub(r"_x[0-9A-F]{4,6}_", "_", step.rpartition(":")[2])
    local = re.sub(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])", "_", local)
    return re.sub(r"[\W_]+", "_", local).strip("_").lower() or "field"
