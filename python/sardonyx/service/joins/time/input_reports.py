"""Computes the progress of inputs (sources and their partitions), with which they hold the watermarks of joins.

An input's progress is the later of two times: the largest timestamp among its documents, and the event time that its
joins had reached when it last caught up. All times are microseconds.

A join that names no stream waits for all inputs, but has the time of only those streams in which its paths have
occurred. Its time may thus be unknown or far behind for ever, and must not be compared with documents of other streams.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from functools import cache, partial
from itertools import accumulate, chain, islice
from types import MappingProxyType
from typing import NamedTuple

from sardonyx.inputs.batch import as_batch
from sardonyx.joins.engine import JoinEngine, StreamSet
from sardonyx.joins.progress import Backlog, Holds, InputProgress
from sardonyx.model import Document
from sardonyx.service.joins.time.outages import Input, SourceProgress
from sardonyx.settings import JoinSettings, microseconds

__all__ = ["Arrivals", "BatchProgress", "InputReports", "TimeAt"]

TimeAt = Callable[[StreamSet, datetime], int | None]
"""The event time that a stream set had reached at a moment; None if that is unknown."""
_Clock = Callable[[datetime], int | None]
"""The event time at a moment; None if that is unknown."""

_NEVER_US = -(2**62)
_FOREVER_US = 2**62
_NO_STREAM = ""
"""The stream of documents that name none. A report for it affects only the joins that read every stream."""
_MAX_UNNAMED_STREAMS = 20
"""How many streams that no join names are reported, slowest first, so that a new join starts behind them."""


class BatchProgress(NamedTuple):
    """The progress that a source makes by publishing one batch."""

    largest_us: Mapping[Input, int]
    """The value of `Input.largest_us` for each input, once the batch is published."""
    declared_us: Sequence[int]
    """The timestamps that `JoinSettings.timestamps` finds in the batch."""
    backlog_since: datetime | None = None
    """If the batch is part of a backlog, since when its documents may have waited in the source."""
    is_in_order: bool = True
    """Whether the source had no older document that it has left unread, as in `MessageBatch`."""


class Arrivals(NamedTuple):
    """The streams and the range of timestamps of the documents that are about to be joined."""

    streams: Collection[str | None] = ()
    last_us: int = _NEVER_US
    """An upper bound of the timestamps."""
    first_us: int = _NEVER_US
    largest_us: Mapping[Input, int] = MappingProxyType({})
    """As in `BatchProgress`; empty unless the documents are in order within `lateness`."""

    @classmethod
    def of(
        cls, requests: Iterable[tuple[Sequence[Document], BatchProgress | None]], settings: JoinSettings
    ) -> Arrivals:
        """Summarise requests that are joined in the given order, without parsing any document."""
        streams = set[str | None]()
        times = list[int]()
        largest_us = dict[Input, int]()
        for documents, read in requests:
            batch = as_batch(documents)
            streams |= batch.streams()
            stated_us = batch.known_times_us()
            if read is not None:
                times += read.declared_us
                largest_us.update(read.largest_us)
            elif len(stated_us) < len(documents):
                times += (_FOREVER_US, _NEVER_US)
            times += stated_us
        lateness_us = microseconds(settings.lateness)
        is_in_order = all(
            max_us - lateness_us <= time_us for time_us, max_us in zip(times, accumulate(times, max), strict=True)
        )
        first_us = min(times, default=_NEVER_US)
        last_us = max(times, default=_NEVER_US)
        return cls(streams, last_us, first_us, largest_us if is_in_order else {})


@dataclass(slots=True)
class _InputGroup:
    """Inputs that still hold, and inputs whose hold has ended. Each list is sorted by when its inputs caught up."""

    holding: list[tuple[datetime | None, Input]] = field(default_factory=list)
    ended: list[tuple[datetime | None, Input]] = field(default_factory=list)


class _Reader(NamedTuple):
    """The time of a stream set, as a report needs it."""

    time_at: _Clock
    clock_us: int
    """Its clock after the documents that are about to be joined."""


_NO_READER = _Reader(lambda _: None, _NEVER_US)


class InputReports:
    """Builds the reports for `JoinEngine.report_progress`.

    `follow` groups the inputs by owner and stream, and ends the hold of an input that has stalled for `hold_timeout`.
    `report` then gives the least progress for each stream of one engine. The operator's inputs hold the joins of all
    owners, and a tenant's inputs only that tenant's. Use it on the publishing thread.
    """

    def __init__(self, settings: JoinSettings) -> None:
        self._holds = Holds(settings)
        self._by_owner: dict[str, dict[str | None, _InputGroup]] = {}
        """The inputs by owner and stream, slowest first. The stream None has the inputs that may carry any stream."""
        self._operator_inputs = _InputGroup()

    @property
    def is_empty(self) -> bool:
        """Whether no input can hold a watermark, or make a notification uncertain."""
        return not self._by_owner

    def has_ended(self, source: Input) -> bool:
        """Whether an input has made no progress for `hold_timeout`, as of the last `follow`."""
        return source.name in self._holds.ended

    def holding(self, owner: str, streams: Collection[str] | None) -> Iterator[Input]:
        """The inputs that hold an owner's joins of `streams` (None for all), as of the last `follow`."""
        return (source for group in self._groups(owner, streams) for _, source in group.holding)

    def hold_us(self, owner: str, streams: Collection[str] | None, time_at: _Clock) -> int:
        """The least progress of the inputs that are `holding`, by the clock `time_at`."""
        return _least_progress((group.holding for group in self._groups(owner, streams)), time_at, {})

    def _groups(self, owner: str, streams: Collection[str] | None) -> list[_InputGroup]:
        """The inputs that may carry any of `streams` (None for all) to an owner's joins."""
        if streams is None:  # only the operator's joins may read all streams
            return [self._operator_inputs]
        tables = (self._by_owner[name] for name in {"", owner} if name in self._by_owner)
        return [table[stream] for table in tables for stream in table.keys() & {None, *streams}]

    def follow(
        self, progress: Sequence[SourceProgress], uptime_us: int, is_stamped: Callable[[str | None], bool]
    ) -> None:
        """Record how far the sources have been read. Waiting for a poll or starting up does not count as a stall."""
        stalled = (
            source for source in progress if source.outage is not None and source.holds and not source.is_starting
        )
        inputs = chain.from_iterable(source.inputs for source in stalled)
        behind = {
            partition.name: Backlog((), partition.largest_us, (partition.position, partition.caught_up_at))
            for partition in inputs
        }
        self._holds.report(behind, uptime_us)
        self._by_owner = {}
        self._operator_inputs = _InputGroup()
        rows = [(partition.caught_up_at, partition, source) for source in progress for partition in source.inputs]
        for caught_up_at, partition, source in sorted(rows, key=lambda row: (row[0] is not None, row[0])):
            has_ended = self.has_ended(partition)
            # A document that is stamped with its arrival cannot be late, however long it waits.
            if has_ended or partition.largest_us is not None or not is_stamped(source.stream):
                stream_inputs = self._by_owner.setdefault(source.owner, {}).setdefault(source.stream, _InputGroup())
                for group in (stream_inputs,) if source.owner else (stream_inputs, self._operator_inputs):
                    (group.ended if has_ended else group.holding).append((caught_up_at, partition))

    def report(
        self,
        owner: str,
        engine: JoinEngine,
        readable: Collection[str] | None,
        time_at: TimeAt,
        arrivals: Arrivals,
        until_us: int | None,
        all_sets: Sequence[StreamSet],
    ) -> list[InputProgress]:
        """The report for an owner's engine before `arrivals`, or before an advance to `until_us`.

        `all_sets` are the engine's stream sets, with clocks that include the queued documents. Inputs that are too far
        ahead to matter are omitted, so that the report seldom changes and is seldom logged.
        """
        tables = [self._by_owner[prefix] for prefix in {"", owner} if prefix in self._by_owner]
        if not tables:
            return []
        readers = _readers(all_sets, arrivals, time_at)
        lateness_us = max((stream_set.lateness_us for stream_set in all_sets), default=0)
        counted = arrivals.largest_us
        for stream_set in (each for each in all_sets if any(map(each.reads, arrivals.streams))):
            if stream_set.clock_us is not None and stream_set.clock_us - stream_set.lateness_us > arrivals.first_us:
                counted = {}  # documents are joined one by one, so the first would make the others late
        advanced_us = None if until_us is None else until_us + lateness_us
        horizon_us = max(
            bound_us for bound_us in (engine.clock_us, arrivals.last_us, advanced_us) if bound_us is not None
        )
        report = []
        for stream, groups in self._by_stream(tables, readable, readers):
            of_any_stream = readers.get(None, [])
            if named := readers.get(stream, []):
                # These have their hold in the report for `_NO_STREAM`, where it delays no join that names its streams.
                of_any_stream = [reader._replace(clock_us=_NEVER_US) for reader in of_any_stream]
            for holds in (True, False):
                if lists := [inputs for group in groups if (inputs := group.holding if holds else group.ended)]:
                    times = [
                        (_least_progress(lists, reader.time_at, counted), reader.clock_us)
                        for reader in [*named, *of_any_stream] or [_NO_READER]
                    ]
                    if (time_us := _common_progress(times, holds=holds)) < horizon_us:
                        report.append(InputProgress(stream, None if time_us == _NEVER_US else time_us, holds))
        return report

    def _by_stream(
        self,
        tables: Sequence[Mapping[str | None, _InputGroup]],
        readable: Collection[str] | None,
        named: Collection[str | None],
    ) -> Iterable[tuple[str, list[_InputGroup]]]:
        """The streams to report, each with the inputs that may carry it."""
        streams = {*named, *islice(tables[0], _MAX_UNNAMED_STREAMS)} if readable is None else readable
        for stream in streams:
            if stream:
                yield stream, [table[key] for table in tables for key in (stream, None) if key in table]
        if readable is None and None in named:
            yield _NO_STREAM, [self._operator_inputs]


def _readers(all_sets: Sequence[StreamSet], arrivals: Arrivals, time_at: TimeAt) -> dict[str | None, list[_Reader]]:
    """The times that need a hold before `arrivals`, by stream. The key None is for joins that name no stream.

    A stream set whose paths may occur in `arrivals` for the first time is listed twice: with its own time, and with the
    one that it would then have. The stream sets that already follow those streams supply the latter.
    """
    streams = {stream or None for stream in arrivals.streams}
    followers = {each.stream_set_id: each for each in all_sets if any(map(each.follows, streams))}

    @cache
    def time_of_arrivals(moment: datetime) -> int | None:
        times_us = {key: time_at(follower, moment) for key, follower in followers.items()}
        timed = [follower for key, follower in followers.items() if times_us[key] is not None]
        # A stream without a time may be any distance behind the others.
        if not all(any(follower.follows(stream) for follower in timed) for stream in streams):
            return None
        return min(_known(times_us.values()), default=None)

    def time_if_found(stream_set: StreamSet, moment: datetime) -> int | None:
        return max(_known([time_at(stream_set, moment), time_of_arrivals(moment)]), default=None)

    readers: dict[str | None, list[_Reader]] = {}
    for stream_set in all_sets:
        clock_us = _NEVER_US if stream_set.clock_us is None else stream_set.clock_us
        moved_us = max(clock_us, arrivals.last_us)
        is_follower = stream_set.stream_set_id in followers
        times = [_Reader(partial(time_at, stream_set), moved_us if is_follower else clock_us)]
        if not is_follower and any(map(stream_set.reads, streams)):
            times.append(_Reader(partial(time_if_found, stream_set), moved_us))
        for stream in [None] if None in stream_set.streams else stream_set.streams:
            readers.setdefault(stream, []).extend(times)
    return readers


def _known(times_us: Iterable[int | None]) -> Iterator[int]:
    return (time_us for time_us in times_us if time_us is not None)


def _least_progress(
    lists: Iterable[Iterable[tuple[datetime | None, Input]]], time_at: _Clock, counted: Mapping[Input, int]
) -> int:
    """The least progress in some lists of an `_InputGroup`. `counted` is as `Arrivals.largest_us`."""
    least_us = _FOREVER_US
    for inputs in lists:
        for caught_up_at, source in inputs:
            time_us = None if caught_up_at is None else time_at(caught_up_at)
            if time_us is not None and time_us >= least_us:
                break  # the remaining inputs have caught up later
            least_us = min(least_us, max(_known([time_us, source.largest_us, counted.get(source)]), default=_NEVER_US))
    return least_us


def _common_progress(times: Sequence[tuple[int, int]], *, holds: bool) -> int:
    """Choose one progress for all stream sets that read a stream, given the pair (progress, clock) of each.

    The clocks may be far apart. A stream set whose clock has not passed the input needs no hold, so it must not delay
    the others.

    >>> _common_progress([(5, 4), (900, 950)], holds=True), _common_progress([(5, 6), (900, 950)], holds=True)
    (900, 5)
    """
    passed = (time_us for time_us, clock_us in times if time_us < clock_us or (clock_us > _NEVER_US and not holds))
    return min(passed, default=max(time_us for time_us, _ in times))
