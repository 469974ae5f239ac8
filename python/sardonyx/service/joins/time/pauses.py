"""Reports to the engines how far the sources have been read, and tells which outages an absence has waited for."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from functools import cache

from sardonyx.joins.engine import JoinEngine, Pause
from sardonyx.joins.outline import JoinOutline
from sardonyx.model import from_microseconds, to_microseconds
from sardonyx.service.joins.time.outages import Input, SourceProgress
from sardonyx.store.details import Outage
from sardonyx.store.joins.uptime import Origin

__all__ = ["PausedWindow", "Pauses"]

_CATCHING_UP_US = 1_000_000
"""How long after the end of an outage its last documents may have been stamped."""
_NEVER_JOINED = ("bypassed", "lost")
"""The causes of outages whose documents never reach the joins."""


class Pauses:
    """Collects the contents of the next `Pause` for each engine.

    These are the service's downtime, the current outages of sources, how far each source has been read, and which
    streams are dated (their documents state their own time). `Timekeeper` updates them. Downtime is kept until
    `mark_reported` confirms that its report is committed. Use it on the publishing thread.
    """

    def __init__(self, dated: Collection[str]) -> None:
        """`dated` are the streams whose documents are expected to state their own time."""
        self._is_dated = dict.fromkeys(dated, True)
        """By stream, whether its latest document has stated its own time."""
        self._declared = dict(self._is_dated)
        self.unsaved: dict[str, bool] = {}
        """The entries of `_is_dated` that are not stored yet. Whoever has stored them clears them after its commit."""
        self.is_outdated = True
        """Whether every engine needs a report before its next document."""
        self._unreported_downtime: list[tuple[int, int]] = []
        self._held_up: set[tuple[str, str | None]] = set()
        """The owner and the stream of each source that holds deadlines."""
        self._read_at: dict[Origin, datetime] = {}
        self._read_by_owner: dict[str, dict[str | None, datetime | None]] = {}
        self._sharing: set[str | None] = set()
        """The streams that have a source which also carries another stream."""

    @property
    def dated(self) -> list[str]:
        """The streams whose documents state their own time. Thread-safe."""
        return sorted(name for name, is_dated in self._is_dated.items() if is_dated)

    def resume(self, is_dated: Mapping[str, bool]) -> None:
        """Load which streams were dated in earlier runs."""
        self._is_dated = {**is_dated, **self._declared, **self.unsaved}

    def note_documents(self, is_dated: Mapping[str, bool]) -> None:
        """Note, by stream, whether the documents that are about to be joined state their own time."""
        if not is_dated.items() <= self._is_dated.items():
            self._is_dated = {**self._is_dated, **is_dated}
            self.unsaved.update(is_dated)
            self.is_outdated = True

    def is_stamped(self, stream: str | None) -> bool:
        """Whether the documents of a stream (None for all streams) are known to be stamped with their arrival."""
        if stream is None:
            return bool(self._is_dated) and not any(self._is_dated.values())
        return self._is_dated.get(stream) is False

    def add_downtime(self, until: datetime) -> None:
        """Record the end of downtime. The engines get an empty period: they expect retries, but lengthen no window."""
        self._unreported_downtime.append((to_microseconds(until), to_microseconds(until)))
        self.is_outdated = True

    def note_reading(self, progress: Sequence[SourceProgress]) -> None:
        """Record how far the sources have been read. A failing source keeps its previous time."""
        self._read_by_owner = {}
        before = self._read_at
        self._read_at = {}
        carried: dict[Input, set[str | None]] = {}
        for source in progress:
            if source.inputs:  # a source lists the same inputs for each of its streams
                carried.setdefault(source.inputs[0], set()).add(source.stream)
            origin = (source.source, source.stream)
            read = self._read_by_owner.setdefault(source.owner, {})
            if (read_at := source.read_up_to or before.get(origin)) is not None:
                self._read_at[origin] = read_at
            read[source.stream] = _earlier(read_at, read.get(source.stream, read_at))
        self._sharing = {stream for streams in carried.values() if len(streams) > 1 for stream in streams}

    def are_read_apart(self, owner: str, first: str | None, second: str | None) -> bool:
        """Whether no source can carry both streams (None for any), so that a look-back allows for their delays."""
        if first is None or second is None or first == second:
            return False
        fed = self.read_up_to(owner, (first, second))
        return None not in fed and not self._sharing.issuperset(fed)

    def read_up_to(self, owner: str, streams: Collection[str] | None) -> dict[str | None, datetime | None]:
        """For each of `streams` that has sources, the time up to which all of them have been read; None if unknown."""
        read = dict(self._read_by_owner.get("", {}))
        for stream, read_at in self._read_by_owner.get(owner, {}).items() if owner else ():
            read[stream] = _earlier(read_at, read.get(stream, read_at))
        return {
            stream: read_at
            for stream, read_at in read.items()
            if stream is None or streams is None or stream in streams
        }

    def follow(self, progress: Sequence[SourceProgress], started_at: datetime) -> list[Outage]:
        """Record which sources delay their streams now, and return their outages, except for their start-up.

        An outage counts from `started_at` at the earliest: the time before was downtime, or part of an earlier run.
        """
        self.note_reading(progress)
        self._held_up = set()
        holds = []
        for source in progress:
            origin = (source.source, source.stream)
            if source.outage is not None and source.holds:
                # Single entries may have been failing for much longer than the source.
                since = max(source.outage.since, started_at, self._read_at.get(origin, started_at))
                holds += [] if source.is_starting else [replace(source.outage, since=since)]
                self._held_up.add((source.owner, source.stream))
        return holds

    def is_held_up(self, owner: str, stream: str | None) -> bool:
        """Whether a source of a stream had an outage at the last `follow`."""
        return any((prefix, stream) in self._held_up for prefix in ("", owner))

    def for_streams(
        self, streams: Collection[str] | None, read: Sequence[tuple[str | None, int | None]], *, documents_follow: bool
    ) -> Pause:
        """The report for an engine whose joins read `streams` (None for all), with the frontiers `read`."""
        dated = [name for name in self.dated if streams is None or name in streams]
        separate = [name for name, _ in read if name is not None and name not in self._sharing]
        return Pause(self._unreported_downtime, (), dated, read, documents_follow, separate)

    def mark_reported(self) -> None:
        """Record that the reports to all engines are committed."""
        self._unreported_downtime = []
        self.is_outdated = False


def _earlier(first: datetime | None, second: datetime | None) -> datetime | None:
    """The earlier of two times; None if either is unknown."""
    return first and second and min(first, second)


class PausedWindow:
    """The window of one subscription, and the outages for which its deadlines have waited.

    `Describer` uses it to decide whether an outage makes a notification uncertain. A state of release 0.5.0 or earlier
    may still have pauses, by which that release has extended the windows of absences with undated replies.
    """

    def __init__(
        self, engine: JoinEngine, outline: JoinOutline, dated: Collection[str], holds: Sequence[Outage]
    ) -> None:
        *self._left, right = outline.streams
        self._has_any_left = None in self._left or outline.reads_derived
        self._window_us = outline.window_us or 0
        self._dated = dated
        self._pauses = cache(engine.pauses)
        self._spans = [] if right in dated or not outline.is_absence else self._pauses(right)
        self._holds = holds
        self._awaits_replies = outline.awaits_replies
        self._right = None if outline.reads_derived else right
        self._awaits_undated = outline.is_absence and not (dated if self._right is None else right in dated)

    def opened(self, due: datetime) -> datetime:
        """The start of the window that ends at `due`."""
        return from_microseconds(self._opened_us(to_microseconds(due)))

    def _opened_us(self, due_us: int) -> int:
        opened_us = due_us - self._window_us
        for start_us, end_us in reversed(self._spans):
            if opened_us < end_us <= due_us:
                opened_us -= end_us - start_us
        return opened_us

    def compensates_for(self, outage: Outage, due: datetime) -> bool:
        """Whether undated replies have counted until an outage was made up for, so that it has hidden none.

        That does not suffice if the outage may have delayed the request too: within one stream, the reply may
        then have overtaken the request.
        """
        if outage.until is None or outage.cause in _NEVER_JOINED:
            return False
        since_us, until_us, due_us = map(to_microseconds, (outage.since, outage.until, due))
        is_left = outage.stream is None or self._has_any_left or outage.stream in self._left
        if is_left and since_us <= self._opened_us(due_us):
            return False
        is_awaited = self._awaits_undated and (self._right is None or outage.stream in (None, self._right))
        return is_awaited and since_us <= due_us and (outage.cause == "down" or self._was_held(outage, until_us))

    def ended_undisturbed(self, due: datetime, arrival: datetime | None, outages: Sequence[Outage]) -> bool:
        """Whether a window for undated replies has ended without an outage. Later downtime hides only late replies.

        That needs a request which has arrived before its deadline, unlike one from old data.
        """
        if not (self._awaits_replies and self._awaits_undated) or arrival is None or due < arrival:
            return False
        opened = min(self.opened(due), arrival)
        return not any(outage.since <= due and (outage.until is None or opened <= outage.until) for outage in outages)

    def _was_held(self, outage: Outage, until_us: int) -> bool:
        """Whether the frontier of an outage's stream stood still from the outage's start until some time."""
        own = (hold for hold in self._holds if hold.stream in (None, outage.stream))
        spans = [(to_microseconds(hold.since), to_microseconds(hold.until) if hold.until else until_us) for hold in own]
        held_us = to_microseconds(outage.since)
        for start_us, end_us in sorted([*spans, *self._pauses(outage.stream)]):
            if start_us <= held_us and (held_us := max(held_us, end_us)) >= until_us:
                return True
        return False

    def may_have_delayed_request(self, outage: Outage, due: datetime) -> bool:
        """Whether an outage of the request's stream may have delayed the request without holding a frontier.

        That happens if only some entries failed: the source then counts as read.
        """
        since_us = to_microseconds(outage.since)
        opened_us = self._opened_us(to_microseconds(due))
        if outage.cause in _NEVER_JOINED or outage.stream in self._dated or opened_us < since_us:
            return False
        until_us = opened_us if outage.until is None else min(to_microseconds(outage.until), opened_us)
        return opened_us - until_us <= _CATCHING_UP_US and not self._was_held(outage, until_us)
