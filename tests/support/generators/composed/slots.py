"""Queries with slots for constants, and the populations that fill them."""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from random import Random

Draw = Callable[[Random], object]
MARKER = re.compile(r"«(\d+)»")
"""The place of a slot in a template, with the slot's number."""


@dataclass(frozen=True)
class Slot:
    """A constant that differs between subscriptions, with at most `distinct` values if that is given."""

    draw: Draw
    distinct: int | None

    def column(self, random: Random, count: int) -> list[str]:
        if self.distinct is None:
            return [str(self.draw(random)) for _ in range(count)]
        return random.choices([str(self.draw(random)) for _ in range(self.distinct)], k=count)


def fill(template: str, slots: Sequence[Slot], seed: int, count: int) -> list[str]:
    """Instances of a template. A smaller count gives the first instances of a larger one."""
    columns = [
        slots[int(part)].column(Random(seed * 1000 + int(part)), count) if place % 2 else [part] * count
        for place, part in enumerate(MARKER.split(template))
    ]
    return list(map("".join, zip(*columns, strict=True)))


@dataclass(frozen=True)
class Shape:
    language: str
    seed: int
    template: str
    slots: tuple[Slot, ...]

    def queries(self, count: int) -> list[str]:
        return fill(self.template, self.slots, self.seed, count)

    def __str__(self) -> str:
        """The first query, with each constant and the bound on its distinct values, as in `«17|4»`."""
        marked = MARKER.sub(lambda found: f"«{found[0]}|{self.slots[int(found[1])].distinct or 'any'}»", self.template)
        return f"{self.language} {self.seed}: {fill(marked, self.slots, self.seed, 1)[0]}"
