"""Fires due deadlines in portions, so that their results need not all be in memory."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence

from sardonyx.joins.engine import JoinEngine
from sardonyx.joins.output import JoinOutput

__all__ = ["advance_all", "advance_each"]

_FIRED_AT_ONCE = 10_000


def advance_all(
    engine: JoinEngine, time_us: int, now_us: int, stream_sets: Sequence[int] | None = None
) -> Iterator[JoinOutput]:
    """`JoinEngine.advance` in portions."""
    while engine.due_before(time_us, 1, stream_sets):
        yield engine.advance(time_us, now_us, limit=_FIRED_AT_ONCE, stream_sets=stream_sets)


def advance_each(engine: JoinEngine, times_us: Mapping[int, int], now_us: int) -> Iterator[JoinOutput]:
    """Fire in portions what is due before the times, which are given by the ids of stream sets.

    A stream set waits for the sets upstream of it, and their results may open deadlines. So it takes several rounds.
    """
    by_time: defaultdict[int, list[int]] = defaultdict(list)
    for stream_set_id, time_us in times_us.items():
        by_time[time_us].append(stream_set_id)
    while due := [each for each in sorted(by_time.items()) if engine.due_before(each[0], 1, each[1])]:
        for time_us, stream_sets in due:
            yield from advance_all(engine, time_us, now_us, stream_sets)
