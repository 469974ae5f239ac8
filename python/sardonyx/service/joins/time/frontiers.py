"""What the frontiers of sources are made from, and when joins are told them."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection, Iterable
from datetime import datetime, timedelta
from itertools import pairwise

from sardonyx.joins.idle import Idle

__all__ = ["ClockHistory", "Frontiers"]

_FRESH = timedelta(seconds=1)
"""So long a state may get documents without being told its frontiers again."""
_MOST_IDLES = 128
_RESOLUTION = 4
"""A thinned history has an entry for about every quarter of the time that has passed since."""


class ClockHistory:
    """When the clock of a stream set has moved. The older entries are thinned out, which only makes answers earlier.

    >>> history = ClockHistory()
    >>> history.add(Idle(500, 10)), history.add(Idle(900, 20))
    (None, None)
    >>> [history.before(uptime_us).clock_us for uptime_us in (5, 15, 20, 25)]
    [None, 500, 500, 900]
    """

    def __init__(self) -> None:
        self._idles: list[Idle] = []

    def add(self, idle: Idle) -> None:
        """Note the current value."""
        if self._idles[-1:] != [idle]:
            self._idles.append(idle)
        if len(self._idles) > _MOST_IDLES:
            kept = self._idles[:1]
            for each, later in pairwise(self._idles[1:]):
                if (later.since_us - kept[-1].since_us) * _RESOLUTION > idle.since_us - later.since_us:
                    kept.append(each)
            self._idles = [*kept, idle]

    def before(self, uptime_us: int) -> Idle:
        """The last value that began before an uptime.

        Timestamps that arrive after a source was read say nothing of that source: it may have older documents.
        """
        count = bisect_left(self._idles, uptime_us, key=lambda each: each.since_us)
        return self._idles[count - 1] if count else Idle()


class Frontiers:
    """Decides when the join states are told their frontiers. For one thread."""

    def __init__(self) -> None:
        self._since: datetime | None = None
        self._streams: set[str] = set()
        self._owners: set[str] = set()
        """The streams that have brought documents since `_since`, and the owners that were told for their sake."""

    def expire(self) -> None:
        """Have the states told before their next documents. Any thread may call it."""
        self._since = None

    def expire_for(self, owner: str) -> None:
        """Have one owner's state told before its next documents."""
        self._streams.clear()
        self._owners.discard(owner)

    def renew(self, now: datetime) -> bool:
        """Forget who has been told, if that is too long ago; returns whether it is."""
        if (since := self._since) is not None and abs(now - since) < _FRESH:
            return False
        self._since, self._streams, self._owners = now, set(), set()
        return True

    def are_told(self, streams: Collection[str]) -> bool:
        """Whether the states that read some streams are ready for documents of these."""
        return self._streams.issuperset(streams)

    def is_needed(self, owner: str, readable: Collection[str] | None, streams: Collection[str]) -> bool:
        """Whether an owner that may read some streams, or all, must be told before documents of `streams`."""
        return owner not in self._owners and any(readable is None or name in readable for name in streams)

    def mark_told(self, streams: Iterable[str], owners: Iterable[str]) -> None:
        """Note that some owners have been told for the documents of some streams."""
        self._streams.update(streams)
        self._owners.update(owners)
