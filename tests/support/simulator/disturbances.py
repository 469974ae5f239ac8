"""What can go wrong between the inputs and the joins, from a seed."""

from dataclasses import dataclass
from random import Random

from tests.support.simulator import queries
from tests.support.simulator.model import ARRIVAL_STREAMS, Query

HOLD_TIMEOUT = 300


@dataclass(frozen=True)
class Batching:
    """Inputs are polled every `interval` seconds, and a batch takes up to `size` events of each."""

    interval: int
    size: int


@dataclass(frozen=True)
class Backlog:
    """From `start` until `end`, an input is read at a quarter of the speed at which it is written."""

    input: str
    start: int
    end: int


@dataclass(frozen=True)
class Outage:
    """From `start` until `end`, reading an input fails."""

    input: str
    start: int
    end: int


@dataclass(frozen=True)
class OpenTransaction:
    """Another producer writes to an input in a Kafka transaction, which hides all later records until the end."""

    input: str
    second: int
    is_aborted: bool


@dataclass(frozen=True)
class Retry:
    """The last events that were read from an input are delivered again."""

    input: str
    second: int
    count: int


@dataclass(frozen=True)
class Restart:
    """The runner stops, and goes on from what it has stored."""

    second: int
    is_crash: bool


@dataclass(frozen=True)
class Downtime:
    """The runner is off from `start` until `end`. Publishers of undated documents send them again at `retried`."""

    start: int
    end: int
    retried: int
    is_crash: bool

    @property
    def second(self):
        return self.start


@dataclass(frozen=True)
class Edit:
    """A subscription that is not part of the world is registered or replaced, or else removed."""

    second: int
    query: Query
    is_removal: bool = False


@dataclass(frozen=True)
class Rebuild:
    """The world's joins get queries with the same answers but another meaning, and their replay is slow until `end`."""

    second: int
    end: int


@dataclass(frozen=True)
class Shortening:
    """The window for unpaid invoices is long until `second`. The runner is killed after `steps` of the replay.

    The runner is off until `end`. Only then do the `transfers` arrive, which are too late for the short window.
    """

    second: int
    steps: int
    end: int
    transfers: frozenset[str]


def _span(random, world):
    start = random.choice((0, random.randint(0, world.end // 2)))
    return start, start + random.randint(world.end // 3, world.end) + 1


def _input(random, world):
    return random.choice([each.name for each in world.inputs if each.name not in ARRIVAL_STREAMS] + ["shop", "depot"])


def _batches(random, world):
    return [Batching(random.choice((2, 7, 30)), random.choice((1, 3, 100)))]


def _catching_up(random, world):
    """Nothing is read until all is written, and then equally many events of each input at a time."""
    return [Batching(3600, random.choice((4, 10, 30)))]


def _open_transactions(random, world):
    name = random.choice(("depot", _input(random, world)))
    return [OpenTransaction(name, random.randint(0, world.end // 2), random.random() < 0.3)]


def _backlogs(random, world):
    return [Backlog(_input(random, world), *_span(random, world)) for _ in range(random.randint(1, 2))]


def _outages(random, world):
    return [Outage(_input(random, world), *_span(random, world)) for _ in range(random.randint(1, 2))]


def _long_outages(random, world):
    return [Outage(random.choice(("shop", "depot")), world.end // 2, world.end + HOLD_TIMEOUT + 60)]


def _retries(random, world):
    return [Retry(_input(random, world), random.randint(0, world.end), random.randint(1, 4)) for _ in range(4)]


def _restarts(random, world):
    return [Restart(random.randint(0, world.end), random.random() < 0.5) for _ in range(random.randint(1, 2))]


def _downtime(random, world):
    """It follows the last undated request, which would otherwise get another time than the oracle gives it."""
    invoices = [event.written for event in world.events if event.stream == "invoices"]
    start, length = max(invoices, default=random.randint(0, world.end)) + 1, random.randint(15, 50)
    return [Downtime(start, start + length, start + length + random.randrange(length), random.random() < 0.5)]


def _edits(random, world):
    return [Edit(random.randint(0, world.end), queries.bystander(random), random.random() < 0.3) for _ in range(4)]


def _rebuilds(random, world):
    """Each replay is killed, and the second edit may interrupt the first. A tight state has no room for a replay."""
    first, length = random.randint(world.end // 4, world.end), random.randint(2, 12)
    edits = [Rebuild(second, second + length) for second in (first, first + random.randint(1, 20))]
    kills = [Restart(edit.second + random.randint(1, length), is_crash=True) for edit in edits]
    return [] if world.state_bytes else [*edits, *kills, *_shortening(random, world)]


def _shortening(random, world):
    """It follows all other edits and downtime, when the short window has ended for every invoice."""
    transfers, second = [event.id for event in world.events if event.stream == "bank"], world.end + 110
    steps = random.choice((0, 3, 1000))
    return [Shortening(second, steps, second + 15, frozenset(transfers[::2]))] if transfers else []


DISTURBANCES = {
    "catching_up": _catching_up,
    "batches": _batches,
    "backlogs": _backlogs,
    "outages": _outages,
    "long_outages": _long_outages,
    "retries": _retries,
    "restarts": _restarts,
    "edits": _edits,
    "open_transactions": _open_transactions,
    "downtime": _downtime,
    "rebuilds": _rebuilds,
}


def generate(seed, names, world):
    """The disturbances of some kinds. Each kind has its own random numbers, so it does not depend on the others."""
    return tuple(
        each for name, make in DISTURBANCES.items() if name in names for each in make(Random(f"{name} {seed}"), world)
    )
