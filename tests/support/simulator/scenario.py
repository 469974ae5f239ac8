"""A world with its disturbances: all that a runner needs."""

from dataclasses import dataclass

from tests.support.simulator import disturbances, world
from tests.support.simulator.model import World

_LAST = (
    "rules",
    "look_backs",
    "tight_state",
    "unequal_density",
    "business_dates",
    "catching_up",
    "open_transactions",
    "preceded_by",
    "downtime",
    "rebuilds",
)
SWITCHES = (*(name for name in (*world.FEATURES, *disturbances.DISTURBANCES) if name not in _LAST), *_LAST)
"""A mix draws them in this order, so a new one at the end keeps the mixes of known seeds."""
SIZE = 50


@dataclass(frozen=True)
class Scenario:
    seed: int
    switches: frozenset[str]
    size: int
    world: World
    disturbances: tuple

    def all(self, kind):
        """The disturbances of one class."""
        return [each for each in self.disturbances if isinstance(each, kind)]

    def __str__(self):
        lines = [f"{name} {value}" for name, value in self.world.join_settings.items()]
        for query in self.world.queries:
            fields = "".join(f" [{name} {value}]" for name in ("stream", "tenant") if (value := getattr(query, name)))
            lines.append(f"{query.id}{fields}: {query.text}")
        lines += [
            f"{each.id}: {each.stream} at {each.second} s, written to {each.input!r} at {each.written} s: "
            f"{each.xml:.300}"
            for each in self.world.events
        ]
        return "\n".join([*lines, *map(str, self.disturbances)])


def generate(seed, switches, size=SIZE):
    """The scenario of a seed, with some features of the world and some kinds of disturbance switched on."""
    switches = frozenset(switches)
    if unknown := switches.difference(SWITCHES):
        raise ValueError(f"unknown switches {sorted(unknown)}; there are {', '.join(SWITCHES)}")
    made = world.generate(seed, switches, size)
    return Scenario(seed, switches, size, made, disturbances.generate(seed, switches, made))
