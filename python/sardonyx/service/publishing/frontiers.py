"""`Frontiers`: how far the sources have been read, in the time of each owner's joins."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from datetime import datetime, timedelta

from sardonyx.joins.idle import Idle

__all__ = ["Frontiers"]

_FRESH = timedelta(seconds=1)
"""So long a state may get documents without being told its frontiers again."""


class Frontiers:
    """Decides when the join states are told their frontiers, and what these are for dated streams. For one thread."""

    def __init__(self) -> None:
        self._seen: dict[tuple[str, str | None], tuple[Idle, Idle]] = {}
        """By owner and stream, the latest `Idle` after which the stream has been read, and the next candidate."""
        self._since: datetime | None = None
        self._streams: set[str] = set()
        self._owners: set[str] = set()
        """The streams that have brought documents since `_since`, and the owners that were told for their sake."""

    def read_after(self, owner: str, stream: str | None, idle: Idle, read_us: int) -> Idle:
        """The latest known `Idle` of an owner that began before the uptime `read_us`, up to which a stream is read.

        Timestamps that have arrived later say nothing of that stream: its older documents may still be unread.

        >>> frontiers = Frontiers()
        >>> for idle, read_us in ((Idle(500, 10), 5), (Idle(900, 20), 15), (Idle(900, 20), 25)):
        ...     print(frontiers.read_after("", "feed", idle, read_us).clock_us)
        None
        500
        900
        """
        passed, candidate = self._seen.get((owner, stream), (Idle(), idle))
        if idle.since_us < read_us:
            passed = candidate = idle
        elif candidate.since_us < read_us:
            passed, candidate = candidate, idle
        self._seen[owner, stream] = (passed, candidate)
        return passed

    def expire(self) -> None:
        """Have the states told before their next documents. Any thread may call it."""
        self._since = None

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
