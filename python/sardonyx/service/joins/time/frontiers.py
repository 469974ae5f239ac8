"""The clock history from which frontiers are computed, and the schedule for reporting them.

The frontier of a stream is the event time up to which all its sources have been read. An absence cannot fire before the
frontier of its replies has passed its deadline.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection, Iterable
from datetime import datetime, timedelta
from itertools import pairwise

from sardonyx.joins.idle import Idle

__all__ = ["ClockHistory", "FrontierSchedule"]

_REPORT_LIFETIME = timedelta(seconds=1)
"""How long an engine may receive documents before its frontiers are reported again."""
_MAX_ENTRIES = 128
_RESOLUTION = 4
"""A thinned history has an entry for about every quarter of the time that has passed since."""


class ClockHistory:
    """Records at which uptime the clock of a stream set, or of a waiting stream, reached each value.

    `Timekeeper` adds an entry at each tick, and uses the history to convert the moment at which a source caught up into
    event time. Old entries are thinned out. That only makes answers earlier, so no deadline fires too soon.

    >>> history = ClockHistory()
    >>> history.add(Idle(500, 10)), history.add(Idle(900, 20))
    (None, None)
    >>> [history.before(uptime_us).clock_us for uptime_us in (5, 15, 20, 25)]
    [None, 500, 500, 900]
    """

    def __init__(self) -> None:
        self._entries: list[Idle] = []

    def add(self, idle: Idle) -> None:
        """Record the current clock, unless it is unchanged."""
        if self._entries[-1:] != [idle]:
            self._entries.append(idle)
        if len(self._entries) > _MAX_ENTRIES:
            kept = self._entries[:1]
            for entry, later in pairwise(self._entries[1:]):
                if (later.since_us - kept[-1].since_us) * _RESOLUTION > idle.since_us - later.since_us:
                    kept.append(entry)
            self._entries = [*kept, idle]

    def see(self, clock_us: int, uptime_us: int) -> None:
        """Record the clock of a waiting stream, for which the caller keeps no `Idle`."""
        self.add((self._entries[-1] if self._entries else Idle()).seeing(clock_us, uptime_us))

    def before(self, uptime_us: int) -> Idle:
        """The last entry that began before an uptime.

        Timestamps that arrive after a source was read say nothing about that source, which may still have older
        documents.
        """
        count = bisect_left(self._entries, uptime_us, key=lambda entry: entry.since_us)
        return self._entries[count - 1] if count else Idle()


class FrontierSchedule:
    """Decides which engines need new frontiers before their next documents.

    Reports that change a state must be logged, so an engine gets one for each `_REPORT_LIFETIME` rather than for each
    batch. The schedule remembers the owners and streams that the current period has covered. Use it on the publishing
    thread.
    """

    def __init__(self) -> None:
        self._period_start: datetime | None = None
        self._reported_streams: set[str] = set()
        self._reported_owners: set[str] = set()

    def expire(self) -> None:
        """Require a report to every engine before its next documents. Thread-safe."""
        self._period_start = None

    def expire_for(self, owner: str) -> None:
        """Require a report to one owner's engine before its next documents."""
        self._reported_streams.clear()
        self._reported_owners.discard(owner)

    def renew(self, now: datetime) -> bool:
        """Start a new period if the current one has expired, and return whether it had."""
        if (since := self._period_start) is not None and abs(now - since) < _REPORT_LIFETIME:
            return False
        self._period_start = now
        self._reported_streams = set()
        self._reported_owners = set()
        return True

    def are_reported(self, streams: Collection[str]) -> bool:
        """Whether all engines that read these streams have had their report in this period."""
        return self._reported_streams.issuperset(streams)

    def is_needed(self, owner: str, readable: Collection[str] | None, streams: Collection[str]) -> bool:
        """Whether an owner needs a report before documents of `streams`. A `readable` of None means all streams."""
        return owner not in self._reported_owners and any(readable is None or name in readable for name in streams)

    def mark_reported(self, streams: Iterable[str], owners: Iterable[str]) -> None:
        """Record that these owners have had their report for documents of these streams."""
        self._reported_streams.update(streams)
        self._reported_owners.update(owners)
