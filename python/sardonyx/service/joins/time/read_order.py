"""Tells the owners of joins when the order in which undated documents were read may have cost them results.

A backlog is noted in the table of conditions before its documents are published, and the joins are examined later:
parsing them all would stall publishing. After a crash the former inputs are unknown, so they count as unordered.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from functools import cache, partial
from itertools import chain
from typing import NamedTuple
from weakref import WeakKeyDictionary
from zlib import crc32

from sardonyx import _core
from sardonyx.broker import Broker
from sardonyx.errors import UnknownSubscriptionError
from sardonyx.joins.delays import DelayLimit, delay_limits
from sardonyx.publishing.subscriptions import LiveSubscriptions
from sardonyx.service.clock import Clock
from sardonyx.service.joins.engines.deadlines import Deadlines
from sardonyx.service.joins.time.outages import Input, SourceProgress
from sardonyx.service.joins.time.read_notes import ReadNotes, Wait, span
from sardonyx.service.joins.time.timekeeper import Timekeeper
from sardonyx.service.notices.conditions import Conditions
from sardonyx.service.tenants.registry import Tenants
from sardonyx.settings import microseconds
from sardonyx.store.details import Outage
from sardonyx.store.joins.lookup import JoinLookup
from sardonyx.store.reading import history
from sardonyx.store.reading.queries import Queries

__all__ = ["ReadOrder"]

_REPORT_INTERVAL = timedelta(seconds=30)
_ROUNDING = timedelta(seconds=1)
"""The most by which a stored arrival time is rounded down."""
_WINDOW_SHARE = 0.1
"""A backlog is reported from this share of a window on, since it moves partners across the window's edge."""
_LISTED = 3
_NAME_CHARACTERS = 60
_HTTP = Input("HTTP")
"""Stands for all publishers that are not sources."""
_UNKNOWN = Input("unknown", is_merged=True)
"""Stands for the inputs of a wait that `is_unordered`."""
_JoinsByLimit = Mapping[DelayLimit, Sequence[str]]
_REMEDY = (
    "Time the documents by when they were sent (broker.joins.timestamps, without `clock: arrival`), "
    "or, for pairs, use JOIN with a window that also covers the longest backlog"
)
_NOTICE = (
    "Undated documents of {streams} waited in a source from about {since:%Y-%m-%d %H:%M} until about "
    "{until:%Y-%m-%d %H:%M} UTC. They were stamped when they were read, which can change their order and the gaps "
    "between them, so these joins may have lost pairs or absences, or reported wrong ones: {joins}. "
    "Check the documents of that period. "
)
_RETRY_NOTICE = (
    "After an outage, absences wait for publishers' retries from {since:%Y-%m-%d %H:%M} until about "
    "{until:%Y-%m-%d %H:%M} UTC. Undated documents have arrived in that time, and such a reply counts even if it is "
    "too late, so these joins with shorter windows may lose absences: {joins}. "
    "Give the replies timestamps, or lower publisher_retry_seconds"
)
_WARNING = (
    "{joins} may lose pairs or absences: the documents of {streams} are stamped when they are read, so one that "
    "waits in a source can miss its window, or seem later than its successor from another source or partition. "
)
_LOOK_BACK_REMEDY = (
    ". Against false alarms of a look-back, name two streams with separate sources, or let the window end after 0: "
    "instead of NOT PRECEDED BY{a = b, 1 h}, write NOT FOLLOWED BY{a = b, -1 h TO 1 s}; but keep the look-back if a "
    "predecessor can match both blocks, since only a look-back sees it"
)


class _Affected(NamedTuple):
    """The delayed streams that affect an owner's joins, and some of these joins."""

    streams: set[str]
    joins: set[str]
    limits: set[DelayLimit]

    def warnings(self) -> list[str]:
        """One warning, unless no join is affected."""
        if not self.joins:
            return []
        advice = _LOOK_BACK_REMEDY if any(limit.is_mixed_look_back for limit in self.limits) else ""
        return [_WARNING.format(streams=_listed(self.streams), joins=_listed(self.joins)) + _REMEDY + advice]


class _RetryWait(NamedTuple):
    """A wait for publishers' retries, during which undated replies count even if they are too late."""

    since: datetime
    until: datetime
    joins: Mapping[str | None, Sequence[str]]
    """Some of the absences with shorter windows, by the stream of their replies. None stands for every stream."""


class ReadOrder:
    """Finds the joins that depend on when undated documents are read.

    Publishing only adds to `notes`. `report` examines the joins, after a backlog or a change of the inputs.
    All methods are thread-safe, and `report` and `warnings` block.
    """

    def __init__(
        self,
        population: LiveSubscriptions,
        tenants: Tenants,
        deadlines: Deadlines,
        timekeeper: Timekeeper,
        conditions: Conditions,
        clock: Clock,
    ) -> None:
        self._population = population
        self._tenants = tenants
        self._deadlines = deadlines
        self._timekeeper = timekeeper
        self._conditions = conditions
        self._clock = clock
        self.notes = ReadNotes(conditions, clock)
        self._reporting = threading.Lock()
        self._examined_inputs: object = None
        """The usual delays and the inputs for which the owners have been warned."""
        self._examined_at: datetime | None = None
        self._reported: dict[str, dict[str, Wait]] = {}
        """By owner and stream, the latest reported backlog."""
        self._examined_retries: set[tuple[str, Outage]] = set()
        """The owner and the outage of each current wait for retries that has been examined."""
        self._unreported_retries: dict[tuple[str, Outage], _RetryWait] = {}
        """The examined waits in which no reply has arrived yet."""
        self._limits: WeakKeyDictionary[Broker, tuple[int, _JoinsByLimit]] = WeakKeyDictionary()
        """By an owner's broker, the generation that was examined, and the result."""

    def report(self, *, is_last: bool = False) -> None:
        """Report backlogs and new risks to the owners of the affected joins. Call it every few seconds."""
        with self._reporting:
            self._report_waits_for_retries()
            now = self._clock.now()
            waits = self.notes.waits()
            is_due = is_last or self._examined_at is None or abs(now - self._examined_at) >= _REPORT_INTERVAL
            if not (is_due and (waits or self.notes.undated_streams())):
                return
            inputs = self._inputs()
            # `has_kept_order` must know of a second input even after that input is removed.
            self.notes.note_unordered(stream for stream, feeding in inputs.items() if len(feeding) > 1)
            if not is_last:
                self._warn_of_new_inputs(inputs)
            if waits:
                marked = self._mark_retries(waits)
                for owner, _ in self._deadlines.engines():
                    self._report_to(owner, marked, inputs)
                self.notes.mark_reported(waits)  # after the events, so that every save has the one or the other
                self._conditions.save()
            self._examined_at = now

    def has_kept_order(self, streams: Collection[str] | None, since: datetime) -> bool:
        """Whether some streams (None for all) have got their documents since a time from one input, in its order.

        HTTP does not count, because it may stand for several publishers. It does not block.
        """
        inputs = self._inputs()
        names = {stream for stream in inputs if stream is not None} if streams is None else streams
        feeding = _feeding(names, inputs)
        if len(feeding) != 1 or any(source is _HTTP or source.is_merged for source in feeding):
            return False
        retried_at = (source.entry_failed_at for source in self._sources() if not feeding.isdisjoint(source.inputs))
        has_retried = any(moment is not None and moment >= since for moment in retried_at)
        return not (has_retried or self.notes.was_unordered(names, since - _REPORT_INTERVAL))

    def _report_waits_for_retries(self) -> None:
        """Report each wait once a document has arrived in it that may be a reply which was too late.

        An engine cannot hold the deadlines from before an outage without holding later deadlines too.
        """
        recovery = self._timekeeper.recovery
        owners = [owner for owner, _ in self._deadlines.brokers()] if recovery.is_waiting else []
        waits = {(owner, outage): end for owner in owners for outage, end in recovery.waits_of(owner).items()}
        for owner, outage in waits.keys() - self._examined_retries:
            since = outage.until or outage.since
            until = waits[owner, outage]
            joins = self._short_absences(owner, outage.stream, until - since)
            self._unreported_retries[owner, outage] = _RetryWait(since, until, joins)
        self._examined_retries = set(waits)
        for (owner, outage), wait in list(self._unreported_retries.items()):
            replied = (stream for stream in wait.joins if self._has_received(owner, stream, wait.since))
            if affected := [name for stream in replied for name in wait.joins[stream]]:
                text = _RETRY_NOTICE.format(since=wait.since, until=wait.until, joins=_listed(affected))
                self._conditions.about(owner).event("join-order", text, cause="retries")
            if affected or (owner, outage) not in waits:
                del self._unreported_retries[owner, outage]

    def _short_absences(self, owner: str, stream: str | None, wait: timedelta) -> dict[str | None, list[str]]:
        """Some of an owner's absences whose window is shorter than a wait for a stream (None for all).

        They are listed by the stream of their undated replies.
        """
        dated = self._timekeeper.pauses.dated
        by_stream: dict[str | None, list[str]] = {}
        for join in Queries(self._population.store, scope=self._tenants.owner_of(owner).scope).all_joins():
            found = self._deadlines.find(owner + join.subscription_id)
            if found is not None and found[0] == owner and (outline := found[2]).is_absence:
                replies = None if outline.reads_derived else outline.streams[-1]
                is_held = replies not in dated and (replies is None or stream in (None, replies))
                is_short = 0 < (outline.window_us or 0) < microseconds(wait)
                if is_held and is_short and len(examples := by_stream.setdefault(replies, [])) <= _LISTED:
                    examples.append(join.subscription_id)
        return by_stream

    def _has_received(self, owner: str, stream: str | None, since: datetime) -> bool:
        """Whether a stream has got an undated document since a time. None stands for all that the owner may read."""
        store = self._population.store
        streams = self._deadlines.readable(owner) if stream is None else [stream]
        dated = self._timekeeper.pauses.dated
        return JoinLookup(store).around(streams, history.last_document(store), since - _ROUNDING, None, 1, dated) != []

    def _warn_of_new_inputs(self, inputs: Mapping[str | None, set[Input]]) -> None:
        """Registration cannot warn of a later source or publisher, or of a stream that turns out to be undated."""
        delays = self._usual_delays()
        examined = delays, {stream: _has_several_inputs([stream], inputs) for stream in inputs if stream is not None}
        if examined == self._examined_inputs:
            return
        for owner, _ in self._deadlines.engines():
            for text in self._affected(owner, delays, inputs, partial(self._all_limits, owner)).warnings():
                # The cause identifies the text, so that a restart repeats no recent warning.
                cause = f"read order {crc32(text.encode())}"
                if not any(key.cause == cause for key in self._conditions.of(owner, "")):
                    self._conditions.about(owner).event("join-warning", text, cause=cause)
        self._examined_inputs = examined

    def _mark_retries(self, waits: Mapping[str, Wait]) -> dict[str, Wait]:
        """Mark the waits in which an entry has failed as unordered, since its successors were read before it."""
        marked = dict(waits)
        for source in self._sources():
            if source.entry_failed_at is not None:
                for stream, wait in waits.items():
                    if source.stream in (None, stream) and source.entry_failed_at >= wait.since:
                        marked[stream] = wait._replace(is_unordered=True)
        return marked

    def _report_to(self, owner: str, waits: Mapping[str, Wait], inputs: Mapping[str | None, set[Input]]) -> None:
        before = self._reported.get(owner, {})
        is_new = not before or not span(waits.values()).continues(span(before.values()))
        waits = dict(waits)
        for stream, wait in () if is_new else before.items():
            waits[stream] = span([wait, waits.get(stream, wait)])
        inputs = dict(inputs)
        inputs.update({stream: {_UNKNOWN} for stream, wait in waits.items() if wait.is_unordered})
        delays = {stream: max((wait.until - wait.since).total_seconds(), 0) for stream, wait in waits.items()}
        streams, joins, _ = self._affected(owner, delays, inputs, partial(self._all_limits, owner), share=_WINDOW_SHARE)
        if joins and (affected := {stream: waits[stream] for stream in streams}) != before:
            since, until, _ = span(affected.values())
            text = _NOTICE.format(streams=_listed(streams), since=since, until=until, joins=_listed(joins))
            # A backlog that continues only updates the text of its event.
            self._conditions.about(owner).event("join-order", text + _REMEDY, count=int(is_new))
            self._reported[owner] = affected

    def warnings(self, owner: str, names: Iterable[str]) -> list[str]:
        """A warning if a usual delay can cost the named joins results. `names` is iterated only if needed."""

        def limits(delayed: Collection[str]) -> _JoinsByLimit:
            broker = self._broker_reading(owner, delayed)
            return {} if broker is None else _joins_by_limit(broker.index, owner, names)

        return self._warnings(owner, limits)

    def paused_warnings(self, owner: str, name: str, index: _core.Index) -> list[str]:
        """As `warnings`, for a join that is in no engine. `index` has it under `name`."""
        return self._warnings(owner, lambda _: _joins_by_limit(index, "", [name]))

    def _warnings(self, owner: str, limits: Callable[[Collection[str]], _JoinsByLimit]) -> list[str]:
        return self._affected(owner, self._usual_delays(), self._inputs(), limits, is_registration=True).warnings()

    def _sources(self) -> Iterable[SourceProgress]:
        return chain(self._timekeeper.outages.progress(), self._timekeeper.outages.of_tenants())

    def _usual_delays(self) -> dict[str, float]:
        """For each undated stream with a source, the longest delay in seconds that does not count as a backlog."""
        undated = self.notes.undated_streams() | self._population.streams.by_arrival
        delays = dict[str, float]()
        for source in self._sources():
            for stream in undated if source.stream is None else [source.stream]:
                if stream in undated or self._timekeeper.pauses.is_stamped(stream):
                    delays[stream] = max(source.overdue_seconds, delays.get(stream, 0))
        return delays

    def _inputs(self) -> dict[str | None, set[Input]]:
        """The known inputs of each stream. The key None has the inputs that may carry any stream."""
        inputs: dict[str | None, set[Input]] = {stream: {_HTTP} for stream in self.notes.published_streams()}
        for source in self._sources():
            inputs.setdefault(source.stream, set()).update(source.inputs)
        return inputs

    def _affected(
        self,
        owner: str,
        delays: Mapping[str, float],
        inputs: Mapping[str | None, set[Input]],
        limits: Callable[[Collection[str]], _JoinsByLimit],
        *,
        share: float = 1,
        is_registration: bool = False,
    ) -> _Affected:
        """Find an owner's joins for which the delay of a stream (in seconds) reaches a `share` of their limit.

        `limits` gets the delayed streams that the owner may read, and returns the joins to examine.
        """
        affected = _Affected(set(), set(), set())
        tenant = self._tenants.owner_of(owner).scope.tenant
        readable = (
            {*delays, *(stream for stream in inputs if stream is not None)} if tenant is None else {*tenant.streams}
        )
        if not (delayed := delays.keys() & readable):
            return affected
        origins = _origin_finder(self._deadlines.join_broker(owner), readable)
        for limit, examples in limits(delayed).items():
            is_unordered = _has_several_inputs(origins(limit.streams, limit.reads_derived), inputs)
            is_unordered |= is_registration and limit.is_mixed_look_back  # its partitions may still be unknown
            seconds = limit.seconds if is_unordered else limit.seconds_in_order
            side = origins(limit.side, limit.reads_derived)
            if too_late := {stream for stream in delayed & side if delays[stream] >= share * seconds}:
                affected.streams.update(too_late)
                affected.joins.update(examples)
                affected.limits.add(limit)
        return affected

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


def _feeding(streams: Collection[str], inputs: Mapping[str | None, set[Input]]) -> set[Input]:
    """The inputs of some streams. A stream without a known input can only be published to, perhaps before a restart."""
    for_all = inputs.get(None, set())
    return set(chain(for_all, *(inputs.get(stream) or for_all or [_HTTP] for stream in streams)))


def _has_several_inputs(streams: Collection[str], inputs: Mapping[str | None, set[Input]]) -> bool:
    feeding = _feeding(streams, inputs)
    return len(feeding) > 1 or any(source.is_merged for source in feeding)


def _listed(names: Collection[str]) -> str:
    first = ", ".join(repr(name[:_NAME_CHARACTERS]) for name in sorted(names)[:_LISTED])
    return f"{first} and others" if len(names) > _LISTED else first
