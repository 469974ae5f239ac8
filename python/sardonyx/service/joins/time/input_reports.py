"""`InputReports`: tells joins the progress of their inputs, which are sources and their partitions.

An input's progress is the later of two times: the largest timestamp that it has brought, and the event time that its
joins had reached when it last caught up. All times are microseconds.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from itertools import accumulate, chain, islice
from types import MappingProxyType
from typing import NamedTuple

from sardonyx.inputs.columns import DocumentColumns, streams_of
from sardonyx.joins.engine import JoinEngine, StreamSet
from sardonyx.joins.progress import Backlog, Holds, InputProgress
from sardonyx.model import Document, to_microseconds
from sardonyx.service.joins.time.outages import Input, Progress
from sardonyx.settings import JoinSettings, microseconds

__all__ = ["Arrivals", "InputReports", "Read", "TimeAt"]

TimeAt = Callable[[StreamSet, datetime], int | None]
"""The event time that a stream set had reached at a moment; None if that is unknown."""

_NEVER_US, _FOREVER_US = -(2**62), 2**62
_NO_STREAM = ""
"""Only the joins that read every stream get documents without a stream, so a report for it concerns only these."""
_UNNAMED_STREAMS = 20
"""Of the streams that no join names, so many are reported, the slowest first: a new join then starts behind them."""


class Read(NamedTuple):
    """What some documents of a source say of its progress."""

    largest_us: Mapping[Input, int]
    """The `Input.largest_us` of their inputs, once they are published."""
    declared_us: Sequence[int]
    """The timestamps that `JoinSettings.timestamps` finds in them."""


class Arrivals(NamedTuple):
    """The documents that are about to be joined."""

    streams: Collection[str | None] = ()
    last_us: int = _NEVER_US
    """None of them has a later timestamp."""
    first_us: int = _NEVER_US
    largest_us: Mapping[Input, int] = MappingProxyType({})
    """As in `Read`; empty unless the documents are in order within `lateness`."""

    @classmethod
    def of(cls, requests: Iterable[tuple[Sequence[Document], Read | None]], settings: JoinSettings) -> Arrivals:
        """Of some requests, in their order. It parses no document."""
        streams, times, largest_us = set[str | None](), list[int](), dict[Input, int]()
        for documents, read in requests:
            streams |= streams_of(documents)
            if isinstance(documents, DocumentColumns):
                own = documents.times_us.drop_null().to_pylist()
            else:
                own = [to_microseconds(each.timestamp) for each in documents if each.timestamp is not None]
            if read is not None:
                times += read.declared_us
                largest_us.update(read.largest_us)
            elif len(own) < len(documents):
                times += (_FOREVER_US, _NEVER_US)
            times += own
        lateness_us = microseconds(settings.lateness)
        is_in_order = all(most - lateness_us <= own for own, most in zip(times, accumulate(times, max), strict=True))
        first_us, last_us = min(times, default=_NEVER_US), max(times, default=_NEVER_US)
        return cls(streams, last_us, first_us, largest_us if is_in_order else {})


@dataclass(slots=True)
class _Inputs:
    """Some inputs, each with the time at which it had caught up; the earliest first."""

    holding: list[tuple[datetime | None, Input]] = field(default_factory=list)
    ended: list[tuple[datetime | None, Input]] = field(default_factory=list)


class InputReports:
    """Makes the reports for `JoinEngine.report_progress`. For the publishing thread."""

    def __init__(self, settings: JoinSettings) -> None:
        self._lateness_us, self._holds = microseconds(settings.lateness), Holds(settings)
        self._by_owner: dict[str, dict[str | None, _Inputs]] = {}
        """By the owner of the sources, and by stream, the slowest first; None for those that may bring any stream."""
        self._of_operator = _Inputs()

    @property
    def is_empty(self) -> bool:
        """Whether no input can hold a watermark, or make a notification uncertain."""
        return not self._by_owner

    def has_ended(self, source: Input) -> bool:
        """Whether an input has made no progress for `hold_timeout`, as of the last `follow`."""
        return source.name in self._holds.ended

    def holding(self, owner: str, streams: Collection[str] | None) -> Iterator[Input]:
        """The inputs that hold an owner's joins of some streams, or of all, as of the last `follow`."""
        for table in (self._by_owner[name] for name in {"", owner} if name in self._by_owner):
            for stream in table if streams is None else table.keys() & {None, *streams}:
                yield from (source for _, source in table[stream].holding)

    def follow(self, progress: Sequence[Progress], uptime_us: int, is_stamped: Callable[[str | None], bool]) -> None:
        """Note how far the sources have been read. The time that a source needs to poll or to start is no stall."""
        stalled = (each for each in progress if each.outage is not None and each.holds and not each.is_starting)
        inputs = chain.from_iterable(each.inputs for each in stalled)
        behind = {it.name: Backlog((), it.largest_us, (it.position, it.caught_up_at)) for it in inputs}
        self._holds.report(behind, uptime_us)
        self._by_owner, self._of_operator = {}, _Inputs()
        rows = [(it.caught_up_at, it, each) for each in progress for it in each.inputs]
        for caught_up_at, source, each in sorted(rows, key=lambda row: (row[0] is not None, row[0])):
            has_ended = self.has_ended(source)
            # A document that is stamped with its arrival cannot be late, however long it waits.
            if has_ended or source.largest_us is not None or not is_stamped(each.stream):
                own = self._by_owner.setdefault(each.owner, {}).setdefault(each.stream, _Inputs())
                for some in (own,) if each.owner else (own, self._of_operator):
                    (some.ended if has_ended else some.holding).append((caught_up_at, source))

    def report(
        self, owner: str, engine: JoinEngine, readable: Collection[str] | None, time_at: TimeAt, arrivals: Arrivals,
        until_us: int | None, all_sets: Iterable[StreamSet],
    ) -> list[InputProgress]:  # fmt: skip
        """What an owner's joins are told before some documents, or before an advance up to a time.

        `all_sets` are the engine's stream sets, with clocks that count the documents which wait in the store.
        It leaves out the inputs that are too far ahead to matter, so that it seldom changes and is seldom logged.
        """
        tables = [self._by_owner[each] for each in {"", owner} if each in self._by_owner]
        if not tables:
            return []
        readers: dict[str | None, list[StreamSet]] = {}
        clocks: dict[int, int] = {}
        counted = arrivals.largest_us
        for each in all_sets:
            for stream in [None] if None in each.streams else each.streams:
                readers.setdefault(stream, []).append(each)
            clocks[each.stream_set_id] = clock_us = _NEVER_US if each.clock_us is None else each.clock_us
            if any(map(each.reads, arrivals.streams)):
                clocks[each.stream_set_id] = max(clock_us, arrivals.last_us)
                if clock_us - self._lateness_us > arrivals.first_us:
                    counted = {}  # they are joined one by one, so the first would let the watermark pass the others
        advanced_us = None if until_us is None else until_us + self._lateness_us
        horizon_us = max(each for each in (engine.clock_us, arrivals.last_us, advanced_us) if each is not None)

        def least(inputs: Iterable[tuple[datetime | None, Input]], stream_set: StreamSet | None) -> int:
            least_us = _FOREVER_US
            for caught_up_at, source in inputs:
                time_us = None if caught_up_at is None or stream_set is None else time_at(stream_set, caught_up_at)
                if time_us is not None and time_us >= least_us:
                    break  # the further inputs have caught up later
                known = (time_us, source.largest_us, counted.get(source))
                least_us = min(least_us, max((each for each in known if each is not None), default=_NEVER_US))
            return least_us

        report = []
        for stream, own in self._by_stream(tables, readable, readers):
            stream_sets: list[StreamSet | None] = [*readers.get(stream, ()), *readers.get(None, ())]
            for holds in (True, False):
                if lists := [inputs for each in own if (inputs := each.holding if holds else each.ended)]:
                    times = [
                        (min(least(inputs, it) for inputs in lists), clocks[it.stream_set_id] if it else _NEVER_US)
                        for it in stream_sets or [None]
                    ]
                    if (time_us := _for_all(times, holds=holds)) < horizon_us:
                        report.append(InputProgress(stream, None if time_us == _NEVER_US else time_us, holds))
        return report

    def _by_stream(
        self, tables: Sequence[Mapping[str | None, _Inputs]], readable: Collection[str] | None,
        named: Collection[str | None],
    ) -> Iterable[tuple[str, list[_Inputs]]]:  # fmt: skip
        """The streams to report, each with the inputs that may carry it."""
        streams = {*named, *islice(tables[0], _UNNAMED_STREAMS)} if readable is None else readable
        for stream in streams:
            if stream:
                yield stream, [table[key] for table in tables for key in (stream, None) if key in table]
        if readable is None and None in named:
            yield _NO_STREAM, [self._of_operator]


def _for_all(times: Sequence[tuple[int, int]], *, holds: bool) -> int:
    """One progress for all readers of a stream, given the progress in the time of each, and each one's clock.

    The clocks may be far apart. A reader whose clock has not passed the input needs no hold, so it delays no other.

    >>> _for_all([(5, 4), (900, 950)], holds=True), _for_all([(5, 6), (900, 950)], holds=True)
    (900, 5)
    """
    passed = (time_us for time_us, clock_us in times if time_us < clock_us or (clock_us > _NEVER_US and not holds))
    return min(passed, default=max(time_us for time_us, _ in times))
