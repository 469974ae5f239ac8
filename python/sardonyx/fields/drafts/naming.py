"""Short, distinct names for drafted fields. Members are distinct too, so that every array can be exploded."""

from __future__ import annotations

import re
from collections import Counter, deque
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import groupby

__all__ = ["DraftedField", "assign_names", "snake_case"]


@dataclass
class DraftedField:
    """A column, or a member of an array of structs."""

    path: str
    words: list[str]
    """The steps from the root, in snake case."""
    options: dict[str, str | list[str]] = field(default_factory=dict)
    """The keys of its declaration beside `path`, such as `type`."""
    remark: str = ""
    members: list[DraftedField] = field(default_factory=list)
    name: str = ""


def assign_names(columns: list[DraftedField], taken: set[str]) -> None:
    """Give each field a short name that tells it from the others. Outer and shorter paths choose first.

    A name that skips steps suggests the shortest path that has its words, so no longer path gets that name.
    """
    shortest: dict[str, int] = {}
    for each in sorted(_flattened(columns), key=lambda each: -len(each.words)):
        shortest |= dict.fromkeys(_names(each.words), len(each.words))
    structs = deque([columns])
    while structs:
        fields = sorted(structs.popleft(), key=lambda each: len(each.words))
        claims = Counter((name, len(each.words)) for each in fields for name in _names(each.words))
        for each in fields:
            steps, endings = len(each.words), {_joined(each.words[at:]) for at in range(len(each.words))}
            apt = (name for name in _names(each.words) if name in endings or shortest[name] == steps)
            fitting = (name for name in apt if name not in taken and claims[name, steps] == 1)
            numbered = (f"{each.words[-1]}_{number}" for number in range(2, len(taken) + 3))
            each.name = next(fitting, "") or next(name for name in (each.words[-1], *numbered) if name not in taken)
            taken.add(each.name)
        structs.extend(each.members for each in fields if each.members)


def _flattened(fields: list[DraftedField]) -> Iterator[DraftedField]:
    for each in fields:
        yield each
        yield from _flattened(each.members)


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


def snake_case(step: str) -> str:
    """The local name in snake case.

    >>> snake_case("cbc:EndpointID"), snake_case("@xml:lang"), snake_case("URIName"), snake_case("first_x0020_name")
    ('endpoint_id', 'lang', 'uri_name', 'first_name')
    """
    local = re.sub(r"_x[0-9A-F]{4,6}_", "_", step.rpartition(":")[2])
    local = re.sub(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])", "_", local)
    return re.sub(r"[\W_]+", "_", local).strip("_").lower() or "field"
