"""How far `sardonyx match` lets the time of joins pass while a pipe is open. All times are microseconds.

A pipe may carry live documents, or a recording in any order, as from `cat`. So deadlines wait while the pipe looks
like a backlog, and for the disorder that it has shown. Otherwise the rule of `joins.idle` applies.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Mapping, Sequence

from sardonyx.joins.engine import StreamSet
from sardonyx.joins.idle import Idle, Uptime
from sardonyx.settings import JoinSettings, microseconds

__all__ = ["PipeTime"]

_LOOK_US = 1_000_000
"""The least time between two looks at the deadlines."""
_DAY_US = 86_400_000_000
_BACKLOG_DOCUMENTS = 100
"""So many documents between two looks are a backlog, if their timestamps run far ahead of the real time."""
_LONGEST_STEP_US = 5_000_000
"""After a longer step the process was stopped, or its output was blocked, so the pipe may have unread documents."""


class PipeTime:
    """Follows one pipe. `now_us` is the real time. For one thread."""

    def __init__(self, settings: JoinSettings) -> None:
        self._settings = settings
        self._uptime = Uptime(_LONGEST_STEP_US)
        self._looked_us = 0
        self._documents = 0
        self._idle: defaultdict[int, Idle] = defaultdict(Idle)
        self._looked_clocks_us: dict[int, int] = {}
        self._disorder: defaultdict[int, deque[tuple[int, int]]] = defaultdict(deque)
        """By stream set, uptimes with the disorder beyond `lateness` that was seen then. The largest is first."""

    def see(self, count: int, disorder_us: Mapping[int, int], stream_sets: Sequence[StreamSet], now_us: int) -> None:
        """Note documents that have been joined, and the result of `Disorder.beyond_lateness` for them."""
        self._uptime.tick(now_us)
        self._documents += count
        for stream_set_id, excess_us in disorder_us.items():
            seen = self._disorder[stream_set_id]
            while seen and seen[-1][1] <= excess_us:
                seen.pop()
            seen.append((self._uptime.total_us, excess_us))
        for each in stream_sets:
            self._idle[each.stream_set_id] = self._idle[each.stream_set_id].seeing(each.clock_us, self._uptime.total_us)

    def look(self, stream_sets: Sequence[StreamSet], now_us: int, *, is_last: bool = False) -> dict[int, int]:
        """By stream set, the time before which deadlines fire, given that the pipe has no unread document."""
        self._uptime.tick(now_us)
        uptime_us = self._uptime.total_us
        elapsed_us = uptime_us - self._looked_us
        if elapsed_us < _LOOK_US and not is_last:
            return {}
        times_us = {}
        for each in stream_sets:
            name = each.stream_set_id
            idle_us = self._idle[name].time_us(self._settings, uptime_us, each.lateness_us)
            if each.clock_us is None or idle_us is None:
                continue
            if each.has_only_dates:  # further documents with the latest date may come for a whole day
                idle_us -= _DAY_US
            former_us = self._looked_clocks_us.get(name)
            self._looked_clocks_us[name] = each.clock_us
            is_racing = former_us is None or each.clock_us - former_us > elapsed_us + each.lateness_us
            if not (is_racing and self._documents >= _BACKLOG_DOCUMENTS):
                # A timestamp in the future must not fire the deadlines of present documents.
                passed_us = min(max(each.clock_us - each.lateness_us, idle_us), now_us - each.lateness_us)
                times_us[name] = passed_us - self._recent_disorder_us(name)
        self._looked_us = uptime_us
        self._documents = 0
        return times_us

    def _recent_disorder_us(self, stream_set_id: int) -> int:
        """The largest disorder beyond `lateness` within the last `hold_timeout`."""
        seen = self._disorder[stream_set_id]
        while seen and self._uptime.total_us - seen[0][0] >= microseconds(self._settings.hold_timeout):
            seen.popleft()
        return seen[0][1] if seen else 0
