"""`Timekeeper`: lets the time of joins pass while no document arrives, but not during an outage."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import partial

from sardonyx.joins.engine import JoinEngine, Pause, StreamSet
from sardonyx.joins.idle import Idle, Uptime
from sardonyx.joins.progress import InputProgress
from sardonyx.model import from_microseconds, to_microseconds
from sardonyx.service.clock import Clock
from sardonyx.service.joins.engines.deadlines import Deadlines, Due
from sardonyx.service.joins.time.bypassed import Bypassed
from sardonyx.service.joins.time.frontiers import ClockHistory, Frontiers
from sardonyx.service.joins.time.input_reports import Arrivals, InputReports
from sardonyx.service.joins.time.outages import Input, Outages, Progress, seen_by
from sardonyx.service.joins.time.pauses import Pauses
from sardonyx.service.joins.time.queues import JoinQueues
from sardonyx.settings import JoinSettings, microseconds
from sardonyx.store import Store, uptime
from sardonyx.store.details import Outage
from sardonyx.store.scope import NOTICES
from sardonyx.store.service.join_state import tenant_key

__all__ = ["OpenDeadlines", "Pending", "Timekeeper"]

_LEAST_GAP = timedelta(seconds=5)
"""A pause of the service counts as downtime if it is longer than this and than `grace`."""
_HEARTBEAT_US = (1_000_000, 60_000_000)
"""The least and the most uptime between two heartbeats, and so the most that a crash delays a deadline by."""
_STARTING = timedelta(seconds=30)
"""For so long after its start, a source that has brought nothing is expected to bring a backlog."""
_LAST_US = to_microseconds(datetime(9999, 1, 1, tzinfo=UTC))


@dataclass(frozen=True, slots=True)
class Pending:
    """An open deadline of a subscription."""

    documents: tuple[str, ...]
    """The ids of the documents that have opened it."""
    due: datetime
    """When it is due, in the time of the documents."""


@dataclass(frozen=True, slots=True)
class OpenDeadlines:
    """What waits for time to pass, for an account or for one subscription."""

    open: int
    """How many deadlines are open."""
    next_due: datetime | None
    """When the first is due, in the time of the documents."""
    held: tuple[Outage, ...]
    """Why time does not pass now, for some of the streams."""
    pending: tuple[Pending, ...] = ()
    """For a subscription, the first deadlines."""


class Timekeeper:
    """Applies the rule of `sardonyx.joins.idle` to each stream set. For the publishing thread, unless stated.

    While deadlines are open, it saves the uptime in heartbeats, more often as the next deadline comes near.
    """

    def __init__(self, store: Store, deadlines: Deadlines, settings: JoinSettings, clock: Clock) -> None:
        self._store, self._deadlines, self._settings, self._clock = store, deadlines, settings, clock
        self.outages, self.pauses, self.frontiers = Outages(), Pauses(settings.timestamps or ()), Frontiers()
        self.bypassed, self._inputs = Bypassed(store), InputReports(settings)
        self.queues = JoinQueues(store)
        self._backlogs = InputReports(settings)
        """Follows only the sources that read a backlog."""
        self._catching_up: dict[str, dict[str | None, int]] = {}
        """The owners for which `follow_backlog` applies, each with the frontiers that it has raised, by stream."""
        self._started_at = clock.now()
        self._longest_gap = max(settings.grace, _LEAST_GAP)
        self._uptime, self._saved_us = Uptime(microseconds(self._longest_gap)), 0
        self._running_at: datetime | None = None
        """The time of the last tick; None before `start`."""
        self._is_interrupted = False
        self._joined_at = self._started_at
        """When documents were last given to joins, or the service started."""
        self._idle: dict[str, Mapping[int | None, Idle]] = {}
        """By tenant and stream set, as in `uptime.Heartbeat`."""
        self._streams: dict[str, Sequence[StreamSet]] = {}
        """By owner, the stream sets at the last tick."""
        self._histories: dict[tuple[str, int], ClockHistory] = {}
        """By owner and stream set."""
        self._saved: dict[str, Mapping[int | None, Idle]] = {}

    def start(self) -> None:
        """Go on where the last service of the store ended. The time since then was downtime."""
        beat, now = uptime.load(self._store), self._clock.now()
        self._uptime, self._saved_us = Uptime(microseconds(self._longest_gap), beat.total_us), beat.total_us
        self._uptime.tick(to_microseconds(now))
        self._idle, self._saved, self._running_at = dict(beat.idle), dict(beat.idle), now
        self._deadlines.measure([owner for owner, _ in self._deadlines.brokers()])
        self._started_at = self._joined_at = now
        self.queues.invalidate()
        self.queues.repair()
        self.outages.resume(beat.outages, now)
        self.pauses.resume(uptime.load_dated(self._store))
        if beat.running_at is not None and beat.running_at < now and self._deadlines.is_used:
            self.outages.add(Outage("down", beat.running_at, now))
            self.pauses.add_downtime(beat.running_at, now)

    @property
    def is_started(self) -> bool:
        """Whether this process serves the store, and lets time pass."""
        return self._running_at is not None

    def rest(self) -> None:
        """In place of `tick` while no join waits for time or a source. Any thread may call it between ticks."""
        self._uptime.pause()
        self.bypassed.rest()
        self._running_at, self._is_interrupted = self._clock.now(), False

    def interrupt(self) -> None:
        """Note that documents cannot be published now: the time since the last tick is downtime."""
        self._uptime.pause()
        self._is_interrupted = True

    def _downtime(self, now: datetime) -> list[Outage]:
        """The downtime since the last tick, if there has been any."""
        since = self._running_at
        is_down = since is not None and (self._is_interrupted or now - since > self._longest_gap)
        return [Outage("down", since, now)] if since is not None and is_down else []

    def all_outages(self) -> list[Outage]:
        """All outages up to now; those of one cause come newest first."""
        return [*self._downtime(now := self._clock.now()), *self.outages.all(now)]

    def catch_up(self, streams: Collection[str]) -> datetime | None:
        """Before documents of some streams are joined: if joins must be told `pauses_for` them, returns the time."""
        if self._running_at is None:
            return None
        now = self._clock.now()
        if self._downtime(now) and self._deadlines.is_used:
            self.tick(now, self.outages.progress())
        self._joined_at = now
        if self.pauses.is_outdated:
            self.frontiers.expire()
        if self.frontiers.renew(now) and self._deadlines.has_joins:
            self.pauses.note_reading(progress := self.outages.progress())
            self._follow_inputs(progress, now)
        return now if self.pauses.is_outdated or not self.frontiers.are_told(streams) else None

    def pauses_for(self, streams: Collection[str]) -> dict[str, Pause]:
        """By owner, what joins are to be told before documents of some streams; without streams, after a `tick`."""
        told = {}
        for owner, broker in self._deadlines.brokers():
            readable = self._deadlines.readable(owner)
            is_needed = self.frontiers.is_needed(owner, readable, streams)
            if is_needed or not streams or self.pauses.is_outdated:
                read = self.pauses.read_up_to(owner, readable).items()
                frontiers = [
                    (name, self._frontier_us(owner, broker.joins, name, at) if at else None) for name, at in read
                ]
                if owner in self._catching_up or self.queues.of(owner):
                    frontiers = list(self._within_backlog(owner, frontiers))
                told[owner] = self.pauses.for_streams(owner, readable, frontiers, documents_follow=is_needed)
        return told

    def follow_backlog(self, owner: str) -> None:
        """Move an owner's frontiers with each batch of a large backlog, instead of at its end.

        The state keeps all replies and open deadlines since the frontiers, and would otherwise grow with the backlog.
        """
        self._catching_up.setdefault(owner, {})
        self.frontiers.expire_for(owner)

    def _within_backlog(
        self, owner: str, frontiers: Sequence[tuple[str | None, int | None]]
    ) -> Iterator[tuple[str | None, int | None]]:
        """Raise frontiers to the progress of their inputs, and keep them before the documents that wait.

        They stay behind by twice the disorder that the inputs have shown, so that late documents still count. More
        disorder does not move them back: a reply to a reported absence would seem expected, and get no dead letter.
        """
        report, queued = self.source_progress(owner, Arrivals(), _LAST_US), self.queues.progress(owner)
        lateness_us, raised_us = microseconds(self._settings.lateness), self._catching_up.setdefault(owner, {})
        for stream, frontier_us in frontiers:
            known_us = [] if frontier_us is None else [frontier_us]
            read_us, first_us = _least(report, stream), _least(queued, stream)
            inputs = self._inputs.holding(owner, None if stream is None else [stream])
            margin_us = max(lateness_us, 2 * max((source.disorder_us for source in inputs), default=0))
            if read_us is not None and not self.pauses.is_stamped(stream):
                raised_us[stream] = max(read_us - margin_us, raised_us.get(stream, read_us - margin_us))
                known_us.append(min(raised_us[stream], read_us - lateness_us))
            most_us = _LAST_US if first_us is None else first_us - lateness_us
            yield stream, min(max(known_us), most_us) if known_us else None

    def mark_told(self, streams: Collection[str], told: Mapping[str, Pause]) -> None:
        """Note that the store has the result of `pauses_for`."""
        self.pauses.mark_told()
        self.frontiers.mark_told(streams, (owner for owner, each in told.items() if each.documents_follow))

    @property
    def has_inputs(self) -> bool:
        """Whether `progress_for` may have anything to report."""
        return not self._inputs.is_empty

    def has_ended(self, source: Input) -> bool:
        """Whether an input has lost its hold. Thread-safe."""
        return self._inputs.has_ended(source)

    def progress_for(self, owner: str, arrivals: Arrivals, until_us: int | None = None) -> list[InputProgress]:
        """The report for an owner's joins before some documents, after `catch_up`, or before an advance to a time."""
        return self.source_progress(owner, arrivals, until_us) + self.queues.progress(owner)

    def source_progress(self, owner: str, arrivals: Arrivals, until_us: int | None = None) -> list[InputProgress]:
        """As `progress_for`, without the documents that wait in the store."""
        return self._report(self._inputs, owner, arrivals, until_us)

    def backlog_progress(self, owner: str, arrivals: Arrivals) -> list[InputProgress]:
        """As `source_progress`, for the sources that read a backlog."""
        return self._report(self._backlogs, owner, arrivals, None)

    def _report(
        self, inputs: InputReports, owner: str, arrivals: Arrivals, until_us: int | None
    ) -> list[InputProgress]:
        if inputs.is_empty or (engine := self._deadlines.engine(owner)) is None:
            return []
        time_at, stream_sets = partial(self._time_at, owner, engine), self._stream_sets(owner, engine)
        return inputs.report(owner, engine, self._deadlines.readable(owner), time_at, arrivals, until_us, stream_sets)

    def _stream_sets(self, owner: str, engine: JoinEngine) -> list[StreamSet]:
        return [self.queues.with_waiting(owner, stream_set) for stream_set in engine.stream_sets()]

    def has_backlog(self, owner: str) -> bool:
        """Whether a source of the streams that an owner may read is reading a backlog."""
        return not self._backlogs.is_empty and any(self._backlogs.holding(owner, self._deadlines.readable(owner)))

    def is_held(self, owner: str) -> bool:
        """Whether a source of an owner's joins is behind, failing or paused, even if its hold has ended."""
        engine = self._deadlines.engine(owner)
        stream_sets = () if engine is None else engine.stream_sets()
        return any(self._held(owner, self._streams_of(owner, stream_set)) for stream_set in stream_sets)

    def has_read_past(self, owner: str, moment: datetime) -> bool:
        """Whether all inputs that may hold an owner's joins have caught up after a moment."""
        inputs = self._inputs.holding(owner, self._deadlines.readable(owner))
        return all(source.caught_up_at is not None and source.caught_up_at > moment for source in inputs)

    def _frontier_us(self, owner: str, engine: JoinEngine, stream: str | None, read_at: datetime) -> int | None:
        """The time of an owner's absences up to which a stream has been read; None if that is unknown.

        Their clocks may differ. The report of progress holds back the slower ones, but that hold may end in an outage.
        """
        if self.pauses.is_stamped(stream):
            return to_microseconds(read_at)
        waiting = (each for each in self._streams.get(owner, ()) if each.has_absences)
        readers = (each for each in waiting if stream is None or each.reads(stream))
        times = [time_us for each in readers if (time_us := self._time_at(owner, engine, each, read_at)) is not None]
        choose = min if self.pauses.is_held_up(owner, stream) else max
        return choose(times) - microseconds(self._settings.lateness) if times else None

    def _time_at(self, owner: str, engine: JoinEngine, stream_set: StreamSet, moment: datetime) -> int | None:
        """The time of a stream set at a moment, before `lateness` is subtracted; None if it had no document then."""
        lag_us = max(microseconds((self._running_at or moment) - moment), 0)
        history = self._histories.get((owner, stream_set.stream_set_id))
        idle = Idle() if history is None else history.before(self._uptime.total_us - lag_us)
        if idle.clock_us is None or (time_us := self._time_us(engine, idle, lag_us)) is None:
            return None
        # `grace` is for the time that passes without documents, not for the watermark that documents have set.
        return max(time_us + microseconds(self._settings.lateness), idle.clock_us)

    def _idle_of(self, owner: str, stream_set: StreamSet) -> Idle:
        """The `Idle` of a stream set at the last tick."""
        own = self._idle.get(tenant_key(owner), {})
        return own.get(stream_set.stream_set_id) or own.get(None) or Idle()

    def tick(self, now: datetime, progress: Sequence[Progress]) -> None:
        """Count the time up to `now`, when the sources had this progress."""
        for stream in self.bypassed.streams():
            self.outages.add(Outage("bypassed", min(self._running_at or now, now), now, stream=stream or None))
        for outage in self._downtime(now):
            self.outages.add(outage)
            self.pauses.add_downtime(outage.since, now)
        before_us = self._uptime.total_us
        self._uptime.tick(to_microseconds(now))
        self._running_at, self._is_interrupted = now, False
        joined_us = max(self._uptime.total_us - max(microseconds(now - self._joined_at), 0), before_us)
        self._streams = {owner: self._stream_sets(owner, engine) for owner, engine in self._deadlines.engines()}
        histories, self._histories = self._histories, {}
        for owner, stream_sets in self._streams.items():
            self._idle[tenant_key(owner)] = {
                each.stream_set_id: self._idle_of(owner, each).seeing(each.clock_us, joined_us)
                for each in stream_sets
                if each.clock_us is not None
            }
            for each in stream_sets:
                key = (owner, each.stream_set_id)
                self._histories[key] = history = histories.get(key) or ClockHistory()
                if each.clock_us is not None:
                    history.add(self._idle_of(owner, each))
        self.outages.follow(progress, now)
        self.pauses.follow(progress, self._started_at)
        self.frontiers.expire()  # `progress` may be older than what documents have been joined with
        self._follow_inputs(progress, now)
        for owner in list(self._catching_up):
            if not (self.queues.of(owner) or self.has_backlog(owner)):
                del self._catching_up[owner]

    def _follow_inputs(self, progress: Sequence[Progress], now: datetime) -> None:
        backlogs = [source for source in progress if _reads_backlog(source, now)]
        self._inputs.follow(progress, self._uptime.total_us, self.pauses.is_stamped)
        self._backlogs.follow(backlogs, self._uptime.total_us, self.pauses.is_stamped)

    def due(self, now: datetime, progress: Sequence[Progress]) -> list[Due]:
        """What may be due after a `tick` with these arguments, once the joins have its pauses."""
        lags = self._lags(progress, now)
        due: list[Due] = []
        for owner, engine, stream_set, next_us, time_us in self._waiting():
            own = [lags[each] for each in {"", owner} if each in lags]
            # What documents have made due behind a hold fires when that hold has passed, without `grace`.
            clock_us = stream_set.clock_us
            passed_us = next_us if clock_us is None else clock_us - microseconds(self._settings.lateness)
            lag_us = _longest(own, self._streams_of(owner, stream_set)) if next_us < max(time_us, passed_us) else None
            read_us = None if lag_us is None else self._time_us(engine, self._idle_of(owner, stream_set), lag_us)
            if read_us is not None and next_us < max(read_us, passed_us):
                due.append(Due(owner, max(read_us, passed_us), [stream_set.stream_set_id]))
        return due

    def _lags(self, progress: Sequence[Progress], now: datetime) -> dict[str, dict[str | None, int | None]]:
        """By the owner of the sources and by stream, for how long these may have had unread documents; None if unknown.

        An input whose hold has ended does not count.
        """
        lags: dict[str, dict[str | None, int | None]] = {}
        for each in progress:
            holding = [it.caught_up_at for it in each.inputs if not self._inputs.has_ended(it)]
            own = lags.setdefault(each.owner, {})
            for read_at in holding if len(holding) < len(each.inputs) else [each.read_up_to]:
                known = own.get(each.stream, 0)
                own[each.stream] = None if known is None or read_at is None else max(known, microseconds(now - read_at))
        return lags

    def stalled(self, progress: Sequence[Progress]) -> list[Outage]:
        """After a `tick` with this progress: the outages of the sources without which the time of a join passes."""
        found: dict[str, Outage] = {}
        for each in progress:
            if each.outage is not None and any(map(self._inputs.has_ended, each.inputs)):
                owners = [each.owner] if each.owner else self._streams
                stream_sets = ((it, own) for it in owners for own in self._streams.get(it, ()))
                streams = (self._streams_of(it, own) for it, own in stream_sets if own.clock_us is not None)
                if any(_concerns(each.stream, own) for own in streams):
                    found.setdefault(each.source, each.outage)
        return list(found.values())

    def overdue(self) -> dict[str, list[Outage]]:
        """After a `tick`: by owner, the outages for which deadlines wait whose time has come."""
        found: dict[str, list[Outage]] = {}
        for owner, _, stream_set, next_us, time_us in self._waiting():
            if next_us < time_us and (held := self._held(owner, self._streams_of(owner, stream_set))):
                found[owner] = list(dict.fromkeys((*found.get(owner, ()), *held)))
        return found

    def _streams_of(self, owner: str, stream_set: StreamSet) -> Collection[str] | None:
        """The streams of a stream set that an owner may read; None for all."""
        return self._deadlines.readable(owner) if None in stream_set.streams else {*filter(None, stream_set.streams)}

    def _waiting(self) -> Iterator[tuple[str, JoinEngine, StreamSet, int, int]]:
        """Each stream set with an open deadline: its owner and engine, its first due time, and its idle time."""
        for owner, broker in self._deadlines.brokers():
            for each in broker.joins.stream_sets() if broker.joins.next_deadline_us is not None else ():
                time_us = self._time_us(broker.joins, self._idle_of(owner, each))
                if each.next_deadline_us is not None and time_us is not None:
                    yield owner, broker.joins, each, each.next_deadline_us, time_us

    def _time_us(self, engine: JoinEngine, idle: Idle, lag_us: int = 0) -> int | None:
        """The time to advance to. It skips downtime, by which the state has postponed its absences."""
        if idle.clock_us is None or (time_us := idle.time_us(self._settings, self._uptime.total_us)) is None:
            return None
        return engine.after_uptime(idle.clock_us, time_us - lag_us - idle.clock_us)

    def heartbeat(self, *, is_last: bool = False) -> None:
        """Save the uptime if that is due, and the outages if they have changed."""
        if self._running_at is None:
            return
        (least_us, most_us), total_us = _HEARTBEAT_US, self._uptime.total_us
        changed, intervals = {}, []
        for owner, _, _, next_us, time_us in self._waiting():
            intervals.append(most_us if next_us < time_us else min(max((next_us - time_us) // 10, least_us), most_us))
            if self._idle[key := tenant_key(owner)] != self._saved.get(key):
                changed[key] = self._idle[key]
        if is_last:
            self.outages.note_losses(self.outages.progress())
        outages = self.outages.unsaved()
        if is_last or outages or (intervals and total_us - self._saved_us >= min(intervals)):
            uptime.save(self._store, uptime.Heartbeat(total_us, self._running_at, changed, outages))
            self._saved_us = total_us
            self._saved |= changed
            self.outages.mark_saved()

    def state_of(self, owner: str) -> OpenDeadlines:
        """The open deadlines of a tenant; for the operator, those of all. Thread-safe; it blocks."""
        own = self._deadlines.broker(owner) if owner else None
        brokers = [broker for _, broker in self._deadlines.brokers()] if not owner else [own] if own else []
        engines = [broker.joins for broker in brokers]
        times = (each.next_due_us() for each in engines)
        first_us = min((due_us for due_us in times if due_us is not None), default=None)
        held = self._held(owner, self._awaited(owner, engines)) if engines else ()
        count = sum(each.open_deadlines for each in engines)
        return OpenDeadlines(count, None if first_us is None else _moment(first_us), held)

    def state_of_subscription(self, subscription_id: str, limit: int) -> OpenDeadlines | None:
        """The open deadlines of a join, by its stored id; None if it needs no time to pass. Thread-safe; it blocks."""
        if (found := self._deadlines.find(subscription_id)) is None:
            return None
        owner, broker, _ = found
        count, first = broker.joins.pending(subscription_id, limit)
        pending = tuple(Pending(tuple(documents), _moment(due_us)) for documents, due_us in first)
        held = self._held(owner, self._deadlines.streams_of(subscription_id))
        return OpenDeadlines(count, pending[0].due if pending else None, held, pending)

    def _awaited(self, owner: str, engines: Sequence[JoinEngine]) -> Collection[str] | None:
        """The streams on which the open deadlines of some engines depend, or without any, their joins; None for all."""
        stream_sets = [each for engine in engines for each in engine.stream_sets()]
        waiting = [each for each in stream_sets if each.next_deadline_us is not None] or stream_sets
        streams = {stream for each in waiting for stream in each.streams}
        return self._deadlines.readable(owner) if None in streams else {*filter(None, streams)}

    def _held(self, owner: str, streams: Collection[str] | None) -> tuple[Outage, ...]:
        outages = [each.outage for each in self.outages.progress() if each.outage is not None and each.holds]
        return tuple(seen_by(outages, streams, owner))

    def time_for_notices(self) -> datetime | None:
        """A timestamp with which a notice moves no watermark of joins that wait for a source. Thread-safe; it blocks.

        None if there are no such joins.
        """
        if (engine := self._deadlines.engine("")) is None or not self._held("", None):
            return None
        readers = (each for each in engine.stream_sets() if each.reads(NOTICES))
        held = (each for each in readers if self._held("", self._streams_of("", each)))
        clock_us = min((each.clock_us for each in held if each.clock_us is not None), default=None)
        return None if clock_us is None else _moment(clock_us)

    def held_streams(self) -> dict[tuple[str, ...], bool]:
        """For each stream with a source and each cause, whether time is held; the empty one is all. Thread-safe."""
        held = {(each.stream, each.cause) for each in self._held("", None)} if self._deadlines.is_used else ()
        streams = {each.stream for each in self.outages.progress() if not each.owner}
        flags = {(name, cause): False for name in streams for cause in ("failing", "backlog")}
        return {(name or "", cause): is_held for (name, cause), is_held in (flags | dict.fromkeys(held, True)).items()}


def _moment(time_us: int) -> datetime:
    return from_microseconds(min(time_us, _LAST_US))


def _reads_backlog(source: Progress, now: datetime) -> bool:
    """Whether a source is behind and at work. A feed that still waits for its first poll is not."""
    if source.outage is None or source.outage.cause != "backlog":
        return False
    has_begun = any(partition.position for partition in source.inputs)
    return has_begun or not source.is_starting or now - source.outage.since < _STARTING


def _least(report: Sequence[InputProgress], stream: str | None) -> int | None:
    """The least progress of the inputs of a stream, or of all streams; None if it is unknown."""
    times_us = [progress.read_up_to_us for progress in report if stream in (None, progress.stream)]
    return None if None in times_us else min((time_us for time_us in times_us if time_us is not None), default=None)


def _concerns(stream: str | None, streams: Collection[str] | None) -> bool:
    """Whether a source of a stream may bring one of some streams; None stands for all."""
    return stream is None or streams is None or stream in streams


def _longest(lags: Sequence[Mapping[str | None, int | None]], streams: Collection[str] | None) -> int | None:
    """The longest lag of the sources that may bring some streams, or any stream; None if a lag is unknown.

    >>> lags = [{None: 1, "feed": 60}, {"topic": 5, "broken": None}]
    >>> _longest(lags, ["feed", "topic"]), _longest(lags, ["shop"]), _longest(lags, None)
    (60, 1, None)
    """
    own = [lag for each in lags for name, lag in each.items() if _concerns(name, streams)]
    return None if None in own else max(filter(None, own), default=0)
