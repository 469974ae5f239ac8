"""`Pauses`: makes outages into pauses of the join states, which do not count towards the windows of absences."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from typing import Any

from sardonyx.broker import Broker
from sardonyx.model import from_microseconds, to_microseconds
from sardonyx.service.publishing.outages import Progress
from sardonyx.store.details import Outage
from sardonyx.store.join_advances import Pause
from sardonyx.store.uptime import Origin

__all__ = ["Pauses", "Window"]


class Pauses:
    """What the join states are to be told of outages. For the publishing thread, unless stated."""

    def __init__(self, dated: Collection[str]) -> None:
        """`dated` are the streams whose documents are known to state their own time."""
        self.dated = frozenset(dated)
        self._told_dated: frozenset[str] | None = None
        self._down: list[tuple[int, int]] = []
        """The downtime that the states have not been told."""
        self._lasting: dict[str | None, int] = {}
        self._read_at: dict[Origin, datetime] = {}

    def note_dated(self, stream: str) -> None:
        """Note that a document of a stream states its own time. For the event loop, before the document is queued."""
        if stream not in self.dated:
            self.dated |= {stream}

    @property
    def is_outdated(self) -> bool:
        """Whether the states must be told before they get a document."""
        return bool(self._down) or self._told_dated is not self.dated

    def add_downtime(self, since: datetime, until: datetime) -> None:
        """Note a time in which the service took no documents."""
        self._down.append((to_microseconds(since), to_microseconds(until)))

    def follow(self, progress: Sequence[Progress], started_at: datetime) -> None:
        """Note which sources hold up their streams now. What was before the service's start is downtime, or past."""
        self._lasting = {}
        for each in progress:
            origin = (each.source, each.stream)
            if each.read_up_to is not None:
                self._read_at[origin] = each.read_up_to
            if each.outage is not None and each.holds:
                # Single entries may have been failing for much longer than the source.
                since_us = to_microseconds(max(each.outage.since, started_at, self._read_at.get(origin, started_at)))
                self._lasting[each.stream] = min(since_us, self._lasting.get(each.stream, since_us))

    def for_streams(self, streams: Collection[str] | None, dated: frozenset[str]) -> Pause:
        """What to tell a state whose joins read some streams, or all.

        A source does not pause a `dated` stream, whose own timestamps tell how far it has been read.
        """
        own = sorted(name for name in dated if streams is None or name in streams)
        lasting = [
            (name, since_us)
            for name, since_us in self._lasting.items()
            if (not own if name is None else name not in dated and (streams is None or name in streams))
        ]
        return Pause(self._down, lasting, own)

    def mark_told(self, dated: frozenset[str]) -> None:
        """Note that the store has what all states were told."""
        self._down, self._told_dated = [], dated


class Window:
    """The pauses in the windows of one absence subscription."""

    def __init__(self, broker: Broker, outline: Mapping[str, Any], dated: Collection[str]) -> None:
        *self._left, right = outline["streams"]
        self._has_any_left = None in self._left or outline["reads_derived"]
        self._window_us = outline["window_us"] or 0
        self._spans = [] if right in dated else broker._session.state.pauses(right)

    def opened(self, due: datetime) -> datetime:
        """When a window began to count."""
        return from_microseconds(self._opened_us(to_microseconds(due)))

    def _opened_us(self, due_us: int) -> int:
        opened_us = due_us - self._window_us
        for start_us, end_us in reversed(self._spans):
            if opened_us < end_us <= due_us:
                opened_us -= end_us - start_us
        return opened_us

    def makes_up_for(self, outage: Outage, due: datetime) -> bool:
        """Whether the window was extended by an outage, so that the outage has hidden no partner.

        That is not so if the outage may have held up the left document too, which its partner may then have overtaken.
        """
        if outage.until is None:
            return False
        since_us, until_us, due_us = map(to_microseconds, (outage.since, outage.until, due))
        is_left = outage.stream is None or self._has_any_left or outage.stream in self._left
        if is_left and since_us <= self._opened_us(due_us):
            return False
        return any(start_us <= since_us and until_us <= end_us <= due_us for start_us, end_us in self._spans)
