"""Turns a scenario into the steps that a runner sees: batches, restarts and edits.

The steps are computed, so a scenario stays valid when events or disturbances are removed from it.
"""

from collections import Counter
from dataclasses import dataclass, replace

from tests.support.simulator.disturbances import (
    Backlog,
    Batching,
    Downtime,
    Edit,
    Outage,
    Rebuild,
    Restart,
    Retry,
    Shortening,
)
from tests.support.simulator.model import ARRIVAL_STREAMS, Event

PROBE_SECONDS = 5
"""Without events, an empty batch comes so often."""


@dataclass(frozen=True)
class Batch:
    """Events that are read at a true time, in the order in which they were written."""

    second: int
    events: tuple[Event, ...]
    behind: dict[str, int | None]
    """The inputs that are not caught up after this batch, each with the largest event time read from it."""
    failing: frozenset[str] = frozenset()
    """Those of them that cannot be read."""


def steps(scenario):
    """Every step, until all inputs are caught up."""
    world, reader = scenario.world, _Reader(scenario)
    batching = next(iter(scenario.all(Batching)), None)
    ends = [each.end for each in scenario.all(Backlog | Outage)]
    ends += [each.second for each in scenario.all(Retry | Restart | Edit | Rebuild)]
    shortenings = scenario.all(Shortening)
    downtime = scenario.all(Downtime) + [Downtime(each.second, each.end, each.end, True) for each in shortenings]
    last = max([world.end, *ends, *(each.retried for each in downtime)])
    for second in range(last + 1):
        yield from (each for each in shortenings if each.second == second)
        yield from (each for each in downtime if each.start == second)
        if any(each.start <= second < each.end for each in downtime):
            continue
        yield from (each for each in scenario.all(Restart | Edit | Rebuild) if each.second == second)
        for retry in scenario.all(Retry):
            if retry.second == second and (events := reader.again(retry)):
                yield reader.batch(second, events)
        if not any(each.start <= second < each.retried for each in downtime):
            yield from (reader.batch(second, (event,)) for event in reader.arrivals(second))
        is_polled = batching is None or second % batching.interval == 0 or second == last
        while is_polled and (events := reader.take(second, batching)):
            yield reader.batch(second, events)
        if second % PROBE_SECONDS == 0 or second == last:
            yield reader.batch(second, ())


def retried(scenario):
    """The ids of the events that are delivered more than once."""
    counts = Counter(event.id for step in steps(scenario) if isinstance(step, Batch) for event in step.events)
    return {name for name, count in counts.items() if count > 1}


class _Reader:
    """The offsets of a consumer in all inputs."""

    def __init__(self, scenario):
        self._backlogs, self._outages = scenario.all(Backlog), scenario.all(Outage)
        delayed = {name: each.end for each in scenario.all(Shortening) for name in each.transfers}
        self._unread = [replace(event, written=delayed.get(event.id, event.written)) for event in scenario.world.events]
        self._read = {each.name: [] for each in scenario.world.inputs}

    def arrivals(self, second):
        """Read the new events of the streams whose clock is arrival."""
        events = [event for event in self._unread if event.stream in ARRIVAL_STREAMS and event.written <= second]
        for event in events:
            self._unread.remove(event)
        return events

    def take(self, second, batching):
        """Read the next batch."""
        limits = {name: self._readable_until(name, second) for name in self._read}
        ready = [event for event in self._unread if event.written <= limits[event.input]]
        if batching is None:
            taken = ready[:1]
        else:
            heads = {name: [event for event in ready if event.input == name][: batching.size] for name in self._read}
            taken = [event for event in ready if event in heads[event.input]]
        for event in taken:
            self._unread.remove(event)
            self._read[event.input].append(event)
        return tuple(taken)

    def again(self, retry):
        return () if retry.input in self._failing(retry.second) else tuple(self._read[retry.input][-retry.count :])

    def batch(self, second, events):
        failing = self._failing(second)
        names = failing | {event.input for event in self._unread if event.written < second}
        behind = {name: max((event.second for event in self._read[name]), default=None) for name in sorted(names)}
        return Batch(second, events, behind, failing)

    def _failing(self, second):
        return frozenset(each.input for each in self._outages if each.start <= second < each.end)

    def _readable_until(self, name, second):
        if name in self._failing(second):
            return -1
        starts = [each.start for each in self._backlogs if each.input == name and each.start <= second < each.end]
        return min((start + (second - start) // 4 - 1 for start in starts), default=second)
