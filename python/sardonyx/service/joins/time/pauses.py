"""`Pauses`: what the join states are told of outages and sources, so that neither is taken for silence."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from functools import cache

from sardonyx.joins.engine import JoinEngine, Pause
from sardonyx.joins.outline import JoinOutline
from sardonyx.model import from_microseconds, to_microseconds
from sardonyx.service.joins.time.outages import Progress
from sardonyx.store.details import Outage
from sardonyx.store.uptime import Origin

__all__ = ["Pauses", "Window"]

_CATCHING_UP_US = 1_000_000
"""The stamps of the documents that end an outage may be so much later than its end."""
_NEVER_JOINED = ("bypassed", "lost")
"""The causes whose documents are not merely held up."""


class Pauses:
    """What the join states are to be told. For the publishing thread."""

    def __init__(self, dated: Collection[str]) -> None:
        """`dated` are the streams whose documents are expected to state their own time."""
        self._is_dated = dict.fromkeys(dated, True)
        """By stream, whether its latest document has stated its own time."""
        self._declared = dict(self._is_dated)
        self.unsaved: dict[str, bool] = {}
        """What the store lacks of `_is_dated`. Whoever commits it clears this."""
        self.is_outdated = True
        """Whether all states must be told before they get a document."""
        self._down: list[tuple[int, int]] = []
        """The downtime that the states have not been told."""
        self._lasting: dict[str, dict[str | None, int]] = {}
        """By the owner of the sources and by stream, since when these hold it up."""
        self._read_at: dict[Origin, datetime] = {}
        self._read: dict[str, dict[str | None, datetime | None]] = {}

    @property
    def dated(self) -> list[str]:
        """The streams whose documents state their own time. Thread-safe."""
        return sorted(name for name, is_dated in self._is_dated.items() if is_dated)

    def resume(self, is_dated: Mapping[str, bool]) -> None:
        """Take over what earlier runs have stored."""
        self._is_dated = {**is_dated, **self._declared, **self.unsaved}

    def note_documents(self, is_dated: Mapping[str, bool]) -> None:
        """Note, by stream, whether the documents that are about to be joined state their own time."""
        if not is_dated.items() <= self._is_dated.items():
            self._is_dated = {**self._is_dated, **is_dated}
            self.unsaved.update(is_dated)
            self.is_outdated = True

    def is_stamped(self, stream: str | None) -> bool:
        """Whether the documents of a stream, or of all, are known to be stamped with their arrival."""
        if stream is None:
            return bool(self._is_dated) and not any(self._is_dated.values())
        return self._is_dated.get(stream) is False

    def add_downtime(self, since: datetime, until: datetime) -> None:
        """Note a time in which the service took no documents."""
        self._down.append((to_microseconds(since), to_microseconds(until)))
        self.is_outdated = True

    def note_reading(self, progress: Sequence[Progress]) -> None:
        """Note how far the sources have been read. For one that fails, that is as far as before."""
        self._read, before, self._read_at = {}, self._read_at, {}
        for each in progress:
            origin, read = (each.source, each.stream), self._read.setdefault(each.owner, {})
            if (own := each.read_up_to or before.get(origin)) is not None:
                self._read_at[origin] = own
            read[each.stream] = _earlier(own, read.get(each.stream, own))

    def read_up_to(self, owner: str, streams: Collection[str] | None) -> dict[str | None, datetime | None]:
        """For those of some streams that have sources, how far all of these have been read; None if unknown."""
        read = dict(self._read.get("", {}))
        for name, at in self._read.get(owner, {}).items() if owner else ():
            read[name] = _earlier(at, read.get(name, at))
        return {name: at for name, at in read.items() if name is None or streams is None or name in streams}

    def follow(self, progress: Sequence[Progress], started_at: datetime) -> None:
        """Note which sources hold up their streams now. What was before the service's start is downtime, or past."""
        self.note_reading(progress)
        self._lasting = {}
        for each in progress:
            origin = (each.source, each.stream)
            if each.outage is not None and each.holds:
                # Single entries may have been failing for much longer than the source.
                since_us = to_microseconds(max(each.outage.since, started_at, self._read_at.get(origin, started_at)))
                lasting = self._lasting.setdefault(each.owner, {})
                lasting[each.stream] = min(since_us, lasting.get(each.stream, since_us))

    def is_held_up(self, owner: str, stream: str | None) -> bool:
        """Whether a source of a stream had an outage at the last `follow`."""
        return any(stream in self._lasting.get(each, ()) for each in ("", owner))

    def for_streams(
        self, owner: str, streams: Collection[str] | None, read: Sequence[tuple[str | None, int | None]], *,
        documents_follow: bool,
    ) -> Pause:  # fmt: skip
        """What to tell a state whose joins read some streams, or all, and have the frontiers `read`.

        A source does not pause a dated stream, whose own timestamps tell whether a document is in time.
        """
        dated = [name for name in self.dated if streams is None or name in streams]
        lasting = [
            (name, since_us)
            for each in dict.fromkeys(("", owner))
            for name, since_us in self._lasting.get(each, {}).items()
            if (not dated if name is None else name not in dated and (streams is None or name in streams))
        ]
        return Pause(self._down, lasting, dated, read, documents_follow)

    def mark_told(self) -> None:
        """Note that the store has what all states were told."""
        self._down, self.is_outdated = [], False


def _earlier(first: datetime | None, second: datetime | None) -> datetime | None:
    """None if either is unknown."""
    return first and second and min(first, second)


class Window:
    """The pauses in the windows of one subscription. They postpone only absences."""

    def __init__(self, engine: JoinEngine, outline: JoinOutline, dated: Collection[str]) -> None:
        *self._left, right = outline.streams
        self._has_any_left = None in self._left or outline.reads_derived
        self._window_us = outline.window_us or 0
        self._dated, self._pauses = dated, cache(engine.pauses)
        self._spans = [] if right in dated or not outline.is_absence else self._pauses(right)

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

        That is not so if the outage may have held up the left document too: within one stream, its partner may then
        have overtaken it.
        """
        if outage.until is None or outage.cause in _NEVER_JOINED:
            return False
        since_us, until_us, due_us = map(to_microseconds, (outage.since, outage.until, due))
        is_left = outage.stream is None or self._has_any_left or outage.stream in self._left
        if is_left and since_us <= self._opened_us(due_us):
            return False
        return any(start_us <= since_us and until_us <= end_us <= due_us for start_us, end_us in self._spans)

    def may_have_let_overtake(self, outage: Outage, due: datetime) -> bool:
        """Whether an outage of a stream that is not awaited may have held up the left document without a frontier.

        That is so if only some entries failed: the source then counts as read, and there is no pause.
        """
        since_us, opened_us = to_microseconds(outage.since), self._opened_us(to_microseconds(due))
        if outage.cause in _NEVER_JOINED or outage.stream in self._dated or opened_us < since_us:
            return False
        until_us = opened_us if outage.until is None else min(to_microseconds(outage.until), opened_us)
        spans = self._pauses(outage.stream)
        is_paused = any(start_us <= since_us and until_us <= end_us for start_us, end_us in spans)
        return not is_paused and opened_us - until_us <= _CATCHING_UP_US
