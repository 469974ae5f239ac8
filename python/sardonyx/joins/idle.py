"""How far a runner lets the time of joins pass while no document arrives.

The rule is, for each set of streams: their largest timestamp, plus the time that the runner has run since that
document arrived, minus their lateness and `JoinSettings.grace`. Replaying old data therefore reports no absence
early, and the runner's own downtime does not look like silence. All times are microseconds.
"""

from __future__ import annotations

from typing import NamedTuple

from sardonyx.settings import JoinSettings, microseconds

__all__ = ["Idle", "Uptime"]


class Uptime:
    """Counts the time for which a runner has run, over all its restarts. For one thread.

    A runner saves `total_us`, and starts again with that value. An outdated value only delays deadlines.

    >>> uptime = Uptime(longest_step_us=100, total_us=5)
    >>> uptime.tick(1000), uptime.tick(1010), uptime.tick(9000), uptime.tick(9020), uptime.total_us
    (True, True, False, True, 35)
    """

    def __init__(self, longest_step_us: int, total_us: int = 0) -> None:
        """A longer step between two ticks is downtime: the process was paused, or the clock has jumped."""
        self.total_us = total_us
        self._longest_step_us = longest_step_us
        self._last_us: int | None = None

    def tick(self, now_us: int) -> bool:
        """Count the wall time since the last tick; returns False if that time was downtime."""
        step_us = 0 if self._last_us is None else max(now_us - self._last_us, 0)
        self._last_us = now_us
        if step_us > self._longest_step_us:
            return False
        self.total_us += step_us
        return True

    def pause(self) -> None:
        """Do not count the time until the next tick."""
        self._last_us = None


class Idle(NamedTuple):
    """Since when the largest timestamp of some streams has not changed. Immutable; a runner saves both fields.

    >>> settings = JoinSettings(lateness="2 us", grace="3 us")
    >>> idle = Idle().seeing(clock_us=1000, uptime_us=50)
    >>> idle.seeing(1000, 70).time_us(settings, 70), idle.seeing(1001, 70).time_us(settings, 70)
    (1015, 996)
    """

    clock_us: int | None = None
    """The largest timestamp; None before the first document."""
    since_us: int = 0
    """`Uptime.total_us` when that timestamp was first seen."""

    def seeing(self, clock_us: int | None, uptime_us: int) -> Idle:
        """The value after a look at that timestamp."""
        return self if clock_us == self.clock_us else Idle(clock_us, uptime_us)

    def time_us(self, settings: JoinSettings, uptime_us: int, lateness_us: int | None = None) -> int | None:
        """The time to advance to; None before the first document. `StreamSet.lateness_us` overrides the setting."""
        if self.clock_us is None:
            return None
        if lateness_us is None:
            lateness_us = microseconds(settings.lateness)
        return self.clock_us + uptime_us - self.since_us - lateness_us - microseconds(settings.grace)
