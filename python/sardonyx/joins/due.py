"""Advances each stream set of an engine to a time of its own."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping

from sardonyx.joins.engine import JoinEngine
from sardonyx.joins.output import JoinOutput

__all__ = ["advance_each"]

_FIRED_AT_ONCE = 10_000


def advance_each(engine: JoinEngine, times_us: Mapping[int, int], now_us: int) -> Iterator[JoinOutput]:
    """Fire in portions what is due before the times, which are given by the ids of stream sets.

    A stream set waits for the sets upstream of it, and their results may open deadlines. So it takes several rounds.
    """
    by_time: defaultdict[int, list[int]] = defaultdict(list)
    for stream_set_id, time_us in times_us.items():
        by_time[time_us].append(stream_set_id)
    while due := [each for each in sorted(by_time.items()) if engine.due_before(each[0], 1, each[1])]:
        for time_us, stream_sets in due:
            yield engine.advance(time_us, now_us, limit=_FIRED_AT_ONCE, stream_sets=stream_sets)
