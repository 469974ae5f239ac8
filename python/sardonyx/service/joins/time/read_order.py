"""Tells the owners of joins when the order in which undated documents were read may have cost them results."""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from functools import cache
from itertools import chain
from typing import NamedTuple
from weakref import WeakKeyDictionary

from sardonyx import _core
from sardonyx.broker import Broker
from sardonyx.errors import UnknownSubscriptionError
from sardonyx.joins.delays import DelayLimit, delay_limits
from sardonyx.publishing.subscriptions import LiveSubscriptions
from sardonyx.service.clock import Clock
from sardonyx.service.joins.engines.deadlines import Deadlines
from sardonyx.service.joins.time.outages import Input
from sardonyx.service.joins.time.timekeeper import Timekeeper
from sardonyx.service.notices.conditions import Conditions
from sardonyx.service.tenants.registry import Tenants
from sardonyx.store.reading.queries import Queries
from sardonyx.store.scope import NOTICES, prefix_in

__all__ = ["ReadOrder"]

_REPORT_INTERVAL = timedelta(seconds=30)
_LONGEST_PAUSE = timedelta(minutes=10)
"""A backlog that has brought no document for so long is over."""
_LISTED, _NAME_CHARACTERS = 3, 60
_HTTP = Input("HTTP")
"""Stands for all publishers that are not sources."""
_JoinsByLimit = Mapping[DelayLimit, Sequence[str]]
_REMEDY = (
    "Time the documents by when they were sent (broker.joins.timestamps, without `clock: arrival`), "
    "or, for pairs, use JOIN with a window that also covers the longest backlog"
)
_NOTICE = (
    "Undated documents of {streams} waited in a source from about {since:%Y-%m-%d %H:%M} until at least "
    "{until:%Y-%m-%d %H:%M} UTC. They were stamped when they were read, which can change their order and the gaps "
    "between them, so these joins may have lost pairs or absences, or reported wrong ones: {joins}. "
    "Check the documents of that period. "
)
_WARNING = (
    "{joins} may lose pairs or absences: the documents of {streams} are stamped when they are read, so one that "
    "waits in a source can seem later than its successor from another source or partition. "
)


class _Wait(NamedTuple):
    """The period in which undated documents of a stream may have waited in a source."""

    since: datetime
    until: datetime

    def continues(self, earlier: _Wait) -> bool:
        """Whether both periods belong to one backlog."""
        return self.since <= earlier.until and self.until - earlier.until < _LONGEST_PAUSE


class ReadOrder:
    """Collects the backlogs of undated documents, and finds the joins that depend on their order.

    Publishing only notes the streams of each batch. Joins are examined by `report`, and only after such a backlog.
    All methods are thread-safe; `report` and `warnings` block.
    """

    def __init__(
        self, population: LiveSubscriptions, tenants: Tenants, deadlines: Deadlines, timekeeper: Timekeeper,
        conditions: Conditions, clock: Clock,
    ) -> None:  # fmt: skip
        self._population, self._tenants, self._deadlines = population, tenants, deadlines
        self._timekeeper, self._conditions, self._clock = timekeeper, conditions, clock
        self._noting, self._reporting = threading.Lock(), threading.Lock()
        self._http_streams: set[str] = set()
        self._waits: dict[str, _Wait] = {}
        """By stream, the backlogs that `report` has not examined yet."""
        self._examined_at: datetime | None = None
        self._reported: dict[str, dict[str, _Wait]] = {}
        """By owner and stream, the latest reported backlog."""
        self._limits: WeakKeyDictionary[Broker, tuple[int, _JoinsByLimit]] = WeakKeyDictionary()
        """By an owner's broker, the generation that was examined, and the result."""

    def note_published(self, streams: Collection[str]) -> None:
        """Note that streams have got documents that do not come from a source."""
        with self._noting:
            self._http_streams.update(streams)

    def note_backlog(self, streams: Iterable[str], since: datetime) -> None:
        """Note that undated documents are stamped now, although they may have waited since an earlier time."""
        wait = _Wait(since, self._clock.now())
        with self._noting:
            for stream in streams:
                self._waits[stream] = _span([wait, self._waits.get(stream, wait)])

    def report(self, *, is_last: bool = False) -> None:
        """Report the noted backlogs to the owners of the affected joins. Call it every few seconds."""
        with self._reporting:
            now = self._clock.now()
            is_due = is_last or self._examined_at is None or abs(now - self._examined_at) >= _REPORT_INTERVAL
            if not (self._waits and is_due):
                return
            with self._noting:
                waits = dict(self._waits)
            inputs = self._inputs()
            for owner, _ in self._deadlines.engines():
                self._report_to(owner, waits, inputs)
            with self._noting:
                self._waits = dict(self._waits.items() - waits.items())
            self._examined_at = now
            self._conditions.save()

    def _report_to(self, owner: str, waits: Mapping[str, _Wait], inputs: Mapping[str | None, set[Input]]) -> None:
        before = self._reported.get(owner, {})
        is_new = not before or not _span(waits.values()).continues(_span(before.values()))
        waits = dict(waits)
        for stream, wait in () if is_new else before.items():
            waits[stream] = _span([wait, waits.get(stream, wait)])
        delays = {stream: max((until - since).total_seconds(), 0) for stream, (since, until) in waits.items()}
        streams, joins = self._affected(owner, delays, inputs, lambda read: self._all_limits(owner, read))
        if joins and (affected := {stream: waits[stream] for stream in streams}) != before:
            since, until = _span(affected.values())
            text = _NOTICE.format(streams=_listed(streams), since=since, until=until, joins=_listed(joins))
            # A backlog that continues only updates the text of its event.
            self._conditions.about(owner).event("join-order", text + _REMEDY, count=int(is_new))
            self._reported[owner] = affected

    def warnings(self, owner: str, names: Iterable[str]) -> list[str]:
        """A warning if any delay in a source can cost the named joins results. `names` is iterated only if needed."""

        def limits(delayed: Collection[str]) -> _JoinsByLimit:
            broker = self._broker_reading(owner, delayed)
            return {} if broker is None else _joins_by_limit(broker.index, owner, names)

        return self._warnings(owner, limits)

    def paused_warnings(self, owner: str, name: str, index: _core.Index) -> list[str]:
        """As `warnings`, for a join that is in no engine. `index` has it under `name`."""
        return self._warnings(owner, lambda _: _joins_by_limit(index, "", [name]))

    def _warnings(self, owner: str, limits: Callable[[Collection[str]], _JoinsByLimit]) -> list[str]:
        inputs, by_arrival = self._inputs(), self._population.streams.by_arrival
        fed = {stream for stream, sources in inputs.items() if stream and sources != {_HTTP}}
        undated = [stream for stream in fed if stream in by_arrival or self._timekeeper.pauses.is_stamped(stream)]
        streams, joins = self._affected(owner, dict.fromkeys(undated, 0), inputs, limits)
        return [_WARNING.format(streams=_listed(streams), joins=_listed(joins)) + _REMEDY] if joins else []

    def _inputs(self) -> dict[str | None, set[Input]]:
        """The known inputs of each stream. The key None has the inputs that may carry any stream."""
        with self._noting:
            inputs: dict[str | None, set[Input]] = {
                stream: {_HTTP} for stream in self._http_streams if stream != NOTICES and not prefix_in(stream)
            }
        for source in (*self._timekeeper.outages.progress(), *self._timekeeper.outages.of_tenants()):
            inputs.setdefault(source.stream, set()).update(source.inputs)
        return inputs

    def _affected(
        self, owner: str, delays: Mapping[str, float], inputs: Mapping[str | None, set[Input]],
        limits: Callable[[Collection[str]], _JoinsByLimit],
    ) -> tuple[set[str], set[str]]:  # fmt: skip
        """The streams whose delay (in seconds) affects an owner's joins, and some of these joins.

        `limits` gets the delayed streams that the owner may read, and returns the joins to examine.
        """
        streams, joins = set[str](), set[str]()
        tenant = self._tenants.owner_of(owner).scope.tenant
        readable = (
            {*delays, *(stream for stream in inputs if stream is not None)} if tenant is None else {*tenant.streams}
        )
        if not (delayed := delays.keys() & readable):
            return streams, joins
        origins = _origin_finder(self._deadlines.join_broker(owner), readable)
        for limit, examples in limits(delayed).items():
            is_unordered = _has_several_inputs(origins(limit.streams, limit.reads_derived), inputs)
            seconds = limit.seconds if is_unordered else limit.seconds_in_order
            side = origins(limit.side, limit.reads_derived)
            if too_late := {stream for stream in delayed & side if delays[stream] >= seconds}:
                streams |= too_late
                joins.update(examples)
        return streams, joins

    def _broker_reading(self, owner: str, streams: Collection[str]) -> Broker | None:
        """An owner's broker, if any of its joins depends on one of the streams."""
        broker = self._deadlines.join_broker(owner)
        return broker if broker is not None and broker.joins.stream_sets_reading(streams) else None

    def _all_limits(self, owner: str, delayed: Collection[str]) -> _JoinsByLimit:
        if (broker := self._broker_reading(owner, delayed)) is None:
            return {}
        generation = broker.generation
        if broker not in self._limits or self._limits[broker][0] != generation:
            joins = Queries(self._population.store, scope=self._tenants.owner_of(owner).scope).all_joins()
            names = (join.subscription_id for join in joins)
            self._limits[broker] = generation, _joins_by_limit(broker.index, owner, names)
        return self._limits[broker][1]


def _joins_by_limit(index: _core.Index, prefix: str, names: Iterable[str]) -> _JoinsByLimit:
    """For each limit, enough of its joins for `_listed`."""
    found: dict[DelayLimit, list[str]] = {}
    for name in names:
        with suppress(UnknownSubscriptionError):  # it has just been removed
            for limit in set(delay_limits(index, prefix + name)):
                if len(examples := found.setdefault(limit, [])) <= _LISTED:
                    examples.append(name)
    return found


def _origin_finder(broker: Broker | None, every_stream: set[str]) -> Callable[[frozenset[str | None], bool], set[str]]:
    """A function that returns the streams whose documents reach the blocks of some streams."""
    # Listing the streams that no join publishes visits every subscription, so only derived streams cause it.
    direct_streams = cache(lambda index: {stream for stream, _ in index.input_streams()})

    @cache
    def origins(streams: frozenset[str | None], reads_derived: bool) -> set[str]:
        if reads_derived and broker is not None and not streams <= (direct := direct_streams(broker.index)):
            # A stream set also has the origins of its derived streams.
            sets = (stream_set.streams for stream_set in broker.joins.stream_sets())
            smallest = min((names for names in sets if streams.issubset(names)), key=len, default=[None])
            streams = frozenset(stream for stream in smallest if stream is None or stream in direct)
        return every_stream if None in streams else {stream for stream in streams if stream is not None}

    return origins


def _has_several_inputs(streams: Collection[str], inputs: Mapping[str | None, set[Input]]) -> bool:
    """A stream without a known input can only be published to, perhaps before the last restart."""
    for_all = inputs.get(None, set())
    feeding = set(chain(for_all, *(inputs.get(stream) or for_all or [_HTTP] for stream in streams)))
    return len(feeding) > 1 or any(source.is_merged for source in feeding)


def _span(waits: Collection[_Wait]) -> _Wait:
    return _Wait(min(wait.since for wait in waits), max(wait.until for wait in waits))


def _listed(names: Collection[str]) -> str:
    first = ", ".join(repr(name[:_NAME_CHARACTERS]) for name in sorted(names)[:_LISTED])
    return f"{first} and others" if len(names) > _LISTED else first
