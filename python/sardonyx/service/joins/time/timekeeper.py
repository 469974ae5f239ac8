"""Advances the time of joins while no document arrives, but not during an outage."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from functools import partial

from sardonyx.joins.engine import JoinEngine, Pause, StreamSet
from sardonyx.joins.idle import Idle, Uptime
from sardonyx.joins.progress import InputProgress
from sardonyx.model import Document, from_microseconds, to_microseconds
from sardonyx.service.clock import Clock
from sardonyx.service.joins.engines.deadlines import Deadlines, DueDeadlines
from sardonyx.service.joins.engines.join_state import tenant_key
from sardonyx.service.joins.time.deadline_counts import count_deadlines
from sardonyx.service.joins.time.frontiers import ClockHistory, FrontierSchedule
from sardonyx.service.joins.time.input_reports import Arrivals, BatchProgress, InputReports
from sardonyx.service.joins.time.outages import Input, Outages, SourceProgress, visible_outages
from sardonyx.service.joins.time.pauses import Pauses
from sardonyx.service.joins.time.queues import JoinQueues
from sardonyx.service.joins.time.recovery import Recovery
from sardonyx.settings import JoinSettings, microseconds
from sardonyx.store import Store
from sardonyx.store.details import Outage
from sardonyx.store.joins import uptime
from sardonyx.store.scope import Scope
from sardonyx.store.service.bypasses import BypassDetector

__all__ = ["MOST_LISTED", "OpenDeadlines", "Pending", "Timekeeper"]

MOST_LISTED = 250_000
"""The most deadlines of one subscription that a page may load."""
_MIN_DOWNTIME = timedelta(seconds=5)
"""A pause of the service counts as downtime if it is longer than this and than `grace`."""
_HEARTBEAT_US = (1_000_000, 60_000_000)
"""The shortest and longest uptime between two heartbeats. A crash delays a deadline by at most one such interval."""
_STARTING = timedelta(seconds=30)
"""For this long after its start, a source that has supplied nothing is assumed to have a backlog."""
_OLD_DATA = timedelta(days=1)
"""How far dated documents must be behind the wall clock to count as a replay."""
_LAST_US = to_microseconds(datetime(9999, 1, 1, tzinfo=UTC))


@dataclass(frozen=True, slots=True)
class Pending:
    """An open deadline of a subscription."""

    documents: tuple[str, ...]
    """The ids of the documents that have opened the deadline."""
    due: datetime
    """The due time, in event time."""


@dataclass(frozen=True, slots=True)
class OpenDeadlines:
    """The deadlines of an account or of one subscription that have not fired yet."""

    open: int
    """How many deadlines are open."""
    next_due: datetime | None
    """The earliest due time, in event time."""
    held: tuple[Outage, ...]
    """The outages that currently keep time from advancing in some of the streams."""
    pending: tuple[Pending, ...] = ()
    """For a subscription, the first deadlines."""
    by_subscription: Mapping[str, int] = field(default_factory=dict)
    """For an account, the count of each join by its stored id. If `is_estimate`, some joins are missing."""
    is_estimate: bool = False
    """Whether there were too many joins and deadlines to count, so that `open` includes shared and dropped timers."""
    is_rebuilding: bool = False
    """Whether a replay has not caught up yet, so that the deadlines of the documents before an edit are missing."""

    def plus(self, other: OpenDeadlines | None) -> OpenDeadlines:
        """The deadlines of an account, with the deadlines of further subscriptions."""
        if other is None:
            return self
        return OpenDeadlines(
            self.open + other.open,
            min(filter(None, (self.next_due, other.next_due)), default=None),
            tuple(dict.fromkeys((*self.held, *other.held))),
            by_subscription={**self.by_subscription, **other.by_subscription},
            is_estimate=self.is_estimate,
            is_rebuilding=self.is_rebuilding or other.is_rebuilding,
        )


class Timekeeper:
    """Converts the service's uptime and the progress of its sources into the event time of each stream set.

    `Joins.pass_time` calls `tick` about once a second, and then fires the deadlines that `due` returns. Time
    advances by the rule of `sardonyx.joins.idle`, without the time since the slowest source caught up. `Recovery` adds
    the downtime. Before documents are joined, `pauses_for` and `progress_for` give the reports that each engine
    needs. The timekeeper itself changes no engine.

    While deadlines are open, it saves the uptime in heartbeats, more often as the next deadline comes near. Use it on
    the publishing thread, except for methods that are marked as thread-safe.
    """

    def __init__(
        self,
        store: Store,
        deadlines: Deadlines,
        outages: Outages,
        settings: JoinSettings,
        clock: Clock,
        retry_seconds: float,
    ) -> None:
        self._store = store
        self._deadlines = deadlines
        self._settings = settings
        self._clock = clock
        self.outages = outages
        self.pauses = Pauses(settings.timestamps or ())
        self.frontiers = FrontierSchedule()
        self.bypassed = BypassDetector(store)
        self._inputs = InputReports(settings)
        self.queues = JoinQueues(store)
        self.recovery = Recovery(timedelta(seconds=retry_seconds))
        self.last_overdue: Mapping[str, Sequence[Outage]] | None = None
        """The result of the last `note_overdue`. Any thread may read it."""
        self._backlogs = InputReports(settings)
        """Follows only the sources that read a backlog."""
        self._catching_up: dict[str, dict[str | None, int]] = {}
        """The owners in the mode of `follow_backlog`, each with its raised frontiers by stream."""
        self._sets_at_start: dict[str, Sequence[StreamSet]] = {}
        self._started_at = clock.now()
        self._longest_gap = max(settings.grace, _MIN_DOWNTIME)
        self._uptime = Uptime(microseconds(self._longest_gap))
        self._saved_us = 0
        self._running_at: datetime | None = None
        """The time of the last tick; None before `start`."""
        self._is_interrupted = False
        self._joined_at = self._started_at
        """When documents were last given to joins, or the service started."""
        self._idle: dict[str, Mapping[int | None, Idle]] = {}
        """By tenant and stream set, as in `uptime.Heartbeat`."""
        self._sets_at_tick: dict[str, Sequence[StreamSet]] = {}
        """By owner, the stream sets at the last tick."""
        self._histories: dict[tuple[str, int], ClockHistory] = {}
        """By owner and stream set."""
        self._queue_histories: dict[tuple[str, str], ClockHistory] = {}
        """By owner and stream, the history of the largest timestamp that waits in the queue."""
        self._saved_idle: dict[str, Mapping[int | None, Idle]] = {}

    def start(self) -> None:
        """Resume from the store's last heartbeat. The time since then was downtime."""
        beat = uptime.load(self._store)
        now = self._clock.now()
        self._uptime = Uptime(microseconds(self._longest_gap), beat.total_us)
        self._saved_us = beat.total_us
        self._uptime.tick(to_microseconds(now))
        self._idle = dict(beat.idle)
        self._saved_idle = dict(beat.idle)
        self._running_at = now
        self._deadlines.measure([owner for owner, _ in self._deadlines.brokers()])
        self._started_at = self._joined_at = now
        self._sets_at_start = {owner: engine.stream_sets() for owner, engine in self._deadlines.engines()}
        self.queues.invalidate()
        self.queues.repair()
        self.outages.resume(beat.outages, now)
        self.pauses.resume(uptime.load_dated(self._store))
        if beat.running_at is not None and beat.running_at < now and self._deadlines.needs_outages:
            self.outages.add(Outage("down", beat.running_at, now))
            self.pauses.add_downtime(now)
        self.recovery.follow(self.outages, now, self._uptime.total_us)

    @property
    def is_started(self) -> bool:
        """Whether this process serves the store, and lets time pass."""
        return self._running_at is not None

    def rest(self) -> None:
        """Replaces `tick` while no join waits for time or for a source. Any thread may call it between ticks."""
        self._uptime.pause()
        self.bypassed.rest()
        self.last_overdue = {}
        self._running_at = self._clock.now()
        self._is_interrupted = False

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
        """Prepare for documents of `streams`. Returns the current time if the engines need `pauses_for` first."""
        if self._running_at is None:
            return None
        now = self._clock.now()
        if self._downtime(now) and self._deadlines.is_used:
            self.tick(now, self.outages.progress())
        self._joined_at = now
        if self.pauses.is_outdated:
            if self.outages.unsaved():  # after a crash, the documents would hide the downtime before them
                self.heartbeat()
            self.frontiers.expire()
        if self.frontiers.renew(now) and self._deadlines.has_joins:
            self.pauses.note_reading(progress := self.outages.progress())
            self._follow_inputs(progress, now)
        return now if self.pauses.is_outdated or not self.frontiers.are_reported(streams) else None

    def pauses_for(self, streams: Collection[str]) -> dict[str, Pause]:
        """The pauses and frontiers to report to each owner before documents of `streams`. After a `tick`, pass none."""
        reports = {}
        for owner, broker in self._deadlines.brokers():
            readable = self._deadlines.readable(owner)
            is_needed = self.frontiers.is_needed(owner, readable, streams)
            if is_needed or not streams or self.pauses.is_outdated:
                read = self.pauses.read_up_to(owner, readable).items()
                frontiers = [
                    (stream, self._frontier_us(owner, stream, read_at) if read_at else None) for stream, read_at in read
                ]
                if owner in self._catching_up or self.queues.of(owner):
                    frontiers = list(self._within_backlog(owner, frontiers))
                frontiers = self._before_retries(owner, broker.joins, dict(frontiers))
                reports[owner] = self.pauses.for_streams(readable, frontiers, documents_follow=is_needed)
        return reports

    def _before_retries(
        self, owner: str, engine: JoinEngine, frontiers: dict[str | None, int | None]
    ) -> list[tuple[str | None, int | None]]:
        """Keep frontiers before the outages after which publishers may still retry. Downtime concerns all streams."""
        self.recovery.note_deadline(owner, engine.next_deadline_us)
        for outage in self._awaited_retries(owner, engine):
            since_us = self.recovery.keep_frontier(owner, outage, self._read_before(outage, engine))
            since_us = min(since_us, self._first_delayed_by_rebuild_us(engine))
            if outage.cause == "down":
                frontiers.setdefault(None, since_us)
            if (frontier_us := frontiers.get(outage.stream)) is not None:
                frontiers[outage.stream] = min(frontier_us, since_us)
        return list(frontiers.items())

    def _first_delayed_by_rebuild_us(self, engine: JoinEngine) -> int:
        """The first open deadline of undated streams that was overdue when its rebuild ended.

        An edit can make a deadline due long before an outage, although only the outage has kept it from firing.
        """
        overdue_us = (
            stream_set.next_deadline_us
            for state in engine.rebuilt
            for stream_set in state.engine.stream_sets()
            if stream_set.has_absences and not any(map(stream_set.reads, self.pauses.dated))
            if stream_set.next_deadline_us is not None and stream_set.next_deadline_us < state.ended_us
        )
        return min(overdue_us, default=_LAST_US)

    def resume_idle_time(
        self, owner: str, rebuilt: JoinEngine, last_arrival: datetime | None, *, is_resumed: bool
    ) -> None:
        """Count the time since the last document of a replay, for joins that are new or resumed.

        Dated documents may be old data that is still being sent, so their time moves on only if a join `is_resumed`,
        and would have done so without its pause. If other joins have kept the time of a stream set, it stays.
        """
        if last_arrival is None:
            return
        idle = dict(self._idle.get(tenant_key(owner), {}))
        for stream_set in rebuilt.stream_sets():
            is_dated = any(map(stream_set.reads, self.pauses.dated))
            if stream_set.clock_us is None or (is_dated and not is_resumed):
                continue
            since = last_arrival if is_dated else from_microseconds(stream_set.clock_us)
            since_us = self._uptime.total_us - self._uptime_since(since)
            kept = self._idle_of(owner, stream_set)
            is_outdated = kept.clock_us is None or kept.clock_us < stream_set.clock_us
            if is_outdated or (kept.clock_us == stream_set.clock_us and since_us < kept.since_us):
                idle[stream_set.stream_set_id] = Idle(stream_set.clock_us, since_us)
        self._idle[tenant_key(owner)] = idle

    def _uptime_since(self, moment: datetime) -> int:
        """The microseconds from a moment to the last tick, without the downtime that `Recovery` adds."""
        now = self._running_at or moment
        downtime = ((outage.until or now) - max(outage.since, moment) for outage in self.outages.downtime())
        return max(microseconds(now - moment) - sum(max(microseconds(span), 0) for span in downtime), 0)

    def note_rebuilt(self, owner: str) -> None:
        """Note that a rebuild has given an owner's engine deadlines, which may have to wait for retries."""
        self.recovery.end_exemptions(owner)
        self.frontiers.expire()

    def _read_before(self, outage: Outage, engine: JoinEngine) -> int:
        """The event time up to which documents had arrived before an outage. Timestamps may lag behind the clock."""
        since_us = to_microseconds(outage.since)
        if outage.cause != "down":
            return since_us
        waiting = [stream_set for stream_set in engine.stream_sets() if stream_set.has_absences]
        lateness_us = max((stream_set.lateness_us for stream_set in waiting), default=0)
        since_us -= lateness_us + microseconds(self._settings.grace)  # these deadlines had not fired yet
        watermarks_us = [
            stream_set.watermark_us for stream_set in waiting if any(map(stream_set.reads, self.pauses.dated))
        ]
        latest_us = max(filter(None, watermarks_us), default=since_us)
        return latest_us if since_us - microseconds(_OLD_DATA) <= latest_us < since_us else since_us

    def _awaited_retries(self, owner: str, engine: JoinEngine) -> list[Outage]:
        if not self.recovery.is_waiting:
            return []
        waiting = [stream_set for stream_set in engine.stream_sets() if stream_set.has_absences]
        dated = [name for name in self.pauses.dated if any(stream_set.reads(name) for stream_set in waiting)]
        return [
            outage
            for outage in self.recovery.awaited(owner, dated)
            if not all(self._replays_before(owner, stream_set, outage.since) for stream_set in waiting)
        ]

    def _replays_before(self, owner: str, stream_set: StreamSet, moment: datetime) -> bool:
        """Whether a stream set reads old data, whose time and deadlines are long before a moment of the wall clock."""
        idle = self._idle_of(owner, stream_set).seeing(stream_set.clock_us, self._uptime.total_us)
        if (time_us := self._idle_time_us(stream_set, idle)) is None or not any(
            map(stream_set.reads, self.pauses.dated)
        ):
            return False
        return max(time_us, stream_set.next_deadline_us or time_us) < to_microseconds(moment - _OLD_DATA)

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
        report = self.source_progress(owner, Arrivals(), _LAST_US)
        queued = self.queues.progress(owner)
        lateness_us = microseconds(self._settings.lateness)
        raised_us = self._catching_up.setdefault(owner, {})
        for stream, frontier_us in frontiers:
            known_us = [] if frontier_us is None else [frontier_us]
            read_us = _least_progress(report, stream)
            first_us = _least_progress(queued, stream)
            inputs = self._inputs.holding(owner, None if stream is None else [stream])
            margin_us = max(lateness_us, 2 * max((source.disorder_us for source in inputs), default=0))
            if read_us is not None and not self.pauses.is_stamped(stream):
                raised_us[stream] = max(read_us - margin_us, raised_us.get(stream, read_us - margin_us))
                progress_us = min(raised_us[stream], read_us - lateness_us)
                if known_us or not self.was_late_at_start(owner, stream, progress_us):
                    known_us.append(progress_us)
            most_us = _LAST_US if first_us is None else first_us - lateness_us
            yield stream, min(max(known_us), most_us) if known_us else None

    def was_late_at_start(self, owner: str, stream: str | None, time_us: int) -> bool:
        """Whether a time is before the restored watermark of an owner's absences that read a stream.

        Inputs forget their progress in a restart, but a late document must not move the saved frontier back, whether
        as the progress of its input or by waiting in the queue.
        """
        return any(
            stream_set.watermark_us is not None and time_us < stream_set.watermark_us
            for stream_set in self._sets_at_start.get(owner, ())
            if stream_set.has_absences and (stream is None or stream_set.reads(stream))
        )

    def mark_reported(self, streams: Collection[str], reports: Mapping[str, Pause]) -> None:
        """Record that the reports from `pauses_for` are committed."""
        self.pauses.mark_reported()
        self.frontiers.mark_reported(streams, (owner for owner, pause in reports.items() if pause.documents_follow))

    @property
    def has_inputs(self) -> bool:
        """Whether `progress_for` may have anything to report."""
        return not self._inputs.is_empty

    def arrivals(self, requests: Iterable[tuple[Sequence[Document], BatchProgress | None]]) -> Arrivals:
        """What `progress_for` must know of requests that are about to be joined. Without inputs, that is nothing."""
        return Arrivals.of(requests if self.has_inputs else (), self._settings)

    def has_ended(self, source: Input) -> bool:
        """Whether an input has lost its hold. Thread-safe."""
        return self._inputs.has_ended(source)

    def progress_for(self, owner: str, arrivals: Arrivals, until_us: int | None = None) -> list[InputProgress]:
        """The progress to report before `arrivals` (call `catch_up` first), or before an advance to `until_us`."""
        return self.source_progress(owner, arrivals, until_us) + self.queues.progress(owner)

    def source_progress(self, owner: str, arrivals: Arrivals, until_us: int | None = None) -> list[InputProgress]:
        """As `progress_for`, without the documents that wait in the store."""
        return self._report(self._inputs, owner, arrivals, until_us)

    def retry_holds(self, owner: str, engine: JoinEngine) -> list[InputProgress]:
        """The waits for publishers' retries, during which the state grows as it does behind a source."""
        report: list[InputProgress] = []
        for outage in self._awaited_retries(owner, engine):
            waiting = {stream for found in engine.stream_sets() if found.has_absences for stream in found.streams}
            streams = waiting if outage.stream is None else [outage.stream]
            since_us = self._read_before(outage, engine)
            report += (InputProgress(stream, since_us) for stream in streams)
        return report

    def queue_hold_us(self, owner: str, stream: str, stream_sets: Iterable[StreamSet], *, only_backlogs: bool) -> int:
        """The least progress of the sources for which the queued documents of a stream wait.

        A source has passed every document that was waiting when it caught up, whatever the time of the joins. Otherwise
        a join that has no time yet, or that of a slower stream, would wait for what only these documents can bring.
        """
        inputs = self._backlogs if only_backlogs else self._inputs
        history = self._queue_histories.get((owner, stream)) or ClockHistory()
        readable = self._deadlines.readable(owner)

        def time_at(reader: StreamSet, moment: datetime) -> int | None:
            waited_us = history.before(self._uptime.total_us - self._lag_us(moment)).clock_us
            times_us = (waited_us, self._time_at(owner, reader, moment))
            return max((time_us for time_us in times_us if time_us is not None), default=None)

        holds_us = []
        for reader in (stream_set for stream_set in stream_sets if stream_set.reads(stream)):
            streams = self._streams_of(owner, reader)
            if streams is not None and readable is not None:
                streams = [name for name in streams if name in readable]
            holds_us.append(inputs.hold_us(owner, streams, partial(time_at, reader)))
        return min(holds_us, default=_LAST_US)

    def backlog_progress(self, owner: str, arrivals: Arrivals) -> list[InputProgress]:
        """As `source_progress`, for the sources that read a backlog."""
        return self._report(self._backlogs, owner, arrivals, None)

    def _report(
        self, inputs: InputReports, owner: str, arrivals: Arrivals, until_us: int | None
    ) -> list[InputProgress]:
        if inputs.is_empty or (engine := self._deadlines.engine(owner)) is None:
            return []
        time_at = partial(self._time_at, owner)
        stream_sets = self._stream_sets(owner, engine)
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
        return any(self._holding_outages(owner, self._streams_of(owner, stream_set)) for stream_set in stream_sets)

    def has_read_past(self, owner: str, moment: datetime) -> bool:
        """Whether all inputs that may hold an owner's joins have caught up after a moment."""
        inputs = self._inputs.holding(owner, self._deadlines.readable(owner))
        return all(source.caught_up_at is not None and source.caught_up_at > moment for source in inputs)

    def _frontier_us(self, owner: str, stream: str | None, read_at: datetime) -> int | None:
        """The event time up to which a stream has been read, for an owner's absences; None if that is unknown.

        The clocks of the absences may differ. The latest one usually applies, because the progress report holds back
        the slower ones. In an outage that hold may end, so the earliest one applies.
        """
        if self.pauses.is_stamped(stream):
            return to_microseconds(read_at)
        waiting = (stream_set for stream_set in self._sets_at_tick.get(owner, ()) if stream_set.has_absences)
        readers = (stream_set for stream_set in waiting if stream is None or stream_set.reads(stream))
        times_us = [
            time_us - reader.lateness_us
            for reader in readers
            if (time_us := self._time_at(owner, reader, read_at)) is not None
        ]
        choose = min if self.pauses.is_held_up(owner, stream) else max
        return choose(times_us, default=None)

    def _time_at(self, owner: str, stream_set: StreamSet, moment: datetime) -> int | None:
        """The time of a stream set at a moment, before `lateness` is subtracted; None if it had no document then."""
        lag_us = self._lag_us(moment)
        history = self._histories.get((owner, stream_set.stream_set_id))
        idle = Idle() if history is None else history.before(self._uptime.total_us - lag_us)
        if idle.clock_us is None or (time_us := self._idle_time_us(stream_set, idle, lag_us)) is None:
            return None
        # `grace` is for the time that passes without documents, not for the watermark that documents have set.
        return max(time_us + stream_set.lateness_us, idle.clock_us)

    def _lag_us(self, moment: datetime) -> int:
        """The time from a moment to the last tick."""
        return max(microseconds((self._running_at or moment) - moment), 0)

    def _idle_of(self, owner: str, stream_set: StreamSet) -> Idle:
        """The `Idle` of a stream set at the last tick."""
        by_stream_set = self._idle.get(tenant_key(owner), {})
        keys = (stream_set.stream_set_id, stream_set.family_id, None)
        return next((by_stream_set[key] for key in keys if key in by_stream_set), Idle())

    def tick(self, now: datetime, progress: Sequence[SourceProgress]) -> None:
        """Advance the uptime to `now`, and record the sources' `progress` at that moment."""
        for stream in self.bypassed.streams():
            self.outages.add(Outage("bypassed", min(self._running_at or now, now), now, stream=stream or None))
        for outage in self._downtime(now):
            self.outages.add(outage)
            self.pauses.add_downtime(now)
        before_us = self._uptime.total_us
        self._uptime.tick(to_microseconds(now))
        self._running_at = now
        self._is_interrupted = False
        joined_us = max(self._uptime.total_us - max(microseconds(now - self._joined_at), 0), before_us)
        self._sets_at_tick = {owner: self._stream_sets(owner, engine) for owner, engine in self._deadlines.engines()}
        histories = self._histories
        self._histories = {}
        for owner, stream_sets in self._sets_at_tick.items():
            self._idle[tenant_key(owner)] = {
                stream_set.stream_set_id: self._idle_of(owner, stream_set).seeing(stream_set.clock_us, joined_us)
                for stream_set in stream_sets
                if stream_set.clock_us is not None
            }
            for stream_set in stream_sets:
                key = (owner, stream_set.stream_set_id)
                self._histories[key] = history = histories.get(key) or ClockHistory()
                if stream_set.clock_us is not None:
                    history.add(self._idle_of(owner, stream_set))
        self._follow_queues(joined_us)
        self.outages.follow(progress, self.pauses.follow(progress, self._started_at), now)
        self.recovery.follow(self.outages, now, self._uptime.total_us)
        self.frontiers.expire()  # `progress` may be older than the last report before documents
        self._follow_inputs(progress, now)
        for owner in list(self._catching_up):
            if not (self.queues.of(owner) or self.has_backlog(owner)):
                del self._catching_up[owner]

    def _follow_queues(self, uptime_us: int) -> None:
        histories = self._queue_histories
        self._queue_histories = {}
        for owner in self.queues.owners():
            for stream, summary in self.queues.of(owner).items():
                self._queue_histories[owner, stream] = history = histories.get((owner, stream)) or ClockHistory()
                history.see(summary.last_us, uptime_us)

    def _follow_inputs(self, progress: Sequence[SourceProgress], now: datetime) -> None:
        backlogs = [source for source in progress if _reads_backlog(source, now)]
        self._inputs.follow(progress, self._uptime.total_us, self.pauses.is_stamped)
        self._backlogs.follow(backlogs, self._uptime.total_us, self.pauses.is_stamped)

    def due(self, now: datetime, progress: Sequence[SourceProgress]) -> list[DueDeadlines]:
        """The deadlines that may fire. Call `tick` with the same arguments first, and report its pauses."""
        lags = self._lags(progress, now)
        due: list[DueDeadlines] = []
        for owner, stream_set, next_us, time_us in self._sets_with_deadlines():
            owner_lags = [lags[prefix] for prefix in {"", owner} if prefix in lags]
            # A deadline that documents have passed during a hold fires as soon as the hold allows, without `grace`.
            clock_us = stream_set.clock_us
            passed_us = next_us if clock_us is None else clock_us - stream_set.lateness_us
            lag_us = (
                _longest_lag(owner_lags, self._streams_of(owner, stream_set))
                if next_us < max(time_us, passed_us)
                else None
            )
            idle = self._idle_of(owner, stream_set)
            read_us = None if lag_us is None else self._idle_time_us(stream_set, idle, lag_us)
            if read_us is not None and next_us < max(read_us, passed_us):
                due.append(DueDeadlines(owner, max(read_us, passed_us), [stream_set.stream_set_id]))
        return due

    def _lags(self, progress: Sequence[SourceProgress], now: datetime) -> dict[str, dict[str | None, int | None]]:
        """How long the sources may have had unread documents, by their owner and stream; None if that is unknown.

        An input whose hold has ended does not count.
        """
        lags: dict[str, dict[str | None, int | None]] = {}
        for source in progress:
            holding = [partition.caught_up_at for partition in source.inputs if not self._inputs.has_ended(partition)]
            by_stream = lags.setdefault(source.owner, {})
            for read_at in holding if len(holding) < len(source.inputs) else [source.read_up_to]:
                known = by_stream.get(source.stream, 0)
                by_stream[source.stream] = (
                    None if known is None or read_at is None else max(known, microseconds(now - read_at))
                )
        return lags

    def stalled(self, progress: Sequence[SourceProgress]) -> list[Outage]:
        """The outages of the sources for which a join has stopped waiting. Call `tick` with this progress first."""
        found: dict[str, Outage] = {}
        for source in progress:
            if source.outage is not None and any(map(self._inputs.has_ended, source.inputs)):
                owners = [source.owner] if source.owner else self._sets_at_tick
                stream_sets = (
                    (owner, stream_set) for owner in owners for stream_set in self._sets_at_tick.get(owner, ())
                )
                streams = (
                    self._streams_of(owner, stream_set)
                    for owner, stream_set in stream_sets
                    if stream_set.clock_us is not None
                )
                if any(_may_supply(source.stream, names) for names in streams):
                    found.setdefault(source.source, source.outage)
        return list(found.values())

    def note_overdue(self) -> None:
        """Record by owner the outages that delay deadlines which would otherwise be due. Call it after `tick`."""
        found: dict[str, list[Outage]] = {}
        for owner, stream_set, next_us, time_us in self._sets_with_deadlines():
            if next_us < time_us and (held := self._holding_outages(owner, self._streams_of(owner, stream_set))):
                found[owner] = list(dict.fromkeys((*found.get(owner, ()), *held)))
        self.last_overdue = found

    def _streams_of(self, owner: str, stream_set: StreamSet) -> Collection[str] | None:
        """The streams of a stream set that an owner may read; None for all."""
        return self._deadlines.readable(owner) if None in stream_set.streams else {*filter(None, stream_set.streams)}

    def _sets_with_deadlines(self) -> Iterator[tuple[str, StreamSet, int, int]]:
        """Each stream set with an open deadline: its owner, its first due time, and its idle time."""
        for owner, broker in self._deadlines.brokers():
            for stream_set in broker.joins.stream_sets() if broker.joins.next_deadline_us is not None else ():
                time_us = self._idle_time_us(stream_set, self._idle_of(owner, stream_set))
                if stream_set.next_deadline_us is not None and time_us is not None:
                    yield owner, stream_set, stream_set.next_deadline_us, time_us

    def _idle_time_us(self, stream_set: StreamSet, idle: Idle, lag_us: int = 0) -> int | None:
        """The time to advance to. Downtime does not carry it beyond the present."""
        if (time_us := idle.time_us(self._settings, self._uptime.total_us, stream_set.lateness_us)) is None:
            return None
        margin_us = lag_us + stream_set.lateness_us + microseconds(self._settings.grace)
        latest_us = to_microseconds(self._running_at or self._started_at) - margin_us
        return max(time_us - lag_us, min(self.recovery.with_downtime(idle, time_us - lag_us), latest_us))

    def heartbeat(self, *, is_last: bool = False) -> None:
        """Save the uptime if that is due, and the outages if they have changed."""
        if self._running_at is None:
            return
        least_us, most_us = _HEARTBEAT_US
        total_us = self._uptime.total_us
        changed = {}
        intervals = []
        for owner, _, next_us, time_us in self._sets_with_deadlines():
            intervals.append(most_us if next_us < time_us else min(max((next_us - time_us) // 10, least_us), most_us))
            if self._idle[key := tenant_key(owner)] != self._saved_idle.get(key):
                changed[key] = self._idle[key]
        if is_last:
            self.outages.note_losses(self.outages.progress())
        outages = self.outages.unsaved()
        if is_last or outages or (intervals and total_us - self._saved_us >= min(intervals)):
            uptime.save(self._store, uptime.Heartbeat(total_us, self._running_at, changed, outages))
            self._saved_us = total_us
            self._saved_idle |= changed
            self.outages.mark_saved()

    def state_of(self, scope: Scope) -> OpenDeadlines:
        """The open deadlines of the joins in a scope. Thread-safe and blocking."""
        total, first_us, counts, is_estimate = count_deadlines(self._visible_engines(scope))
        first = None if first_us is None else _moment(first_us)
        return OpenDeadlines(total, first, self.held_for(scope), (), counts, is_estimate)

    def held_for(self, scope: Scope) -> tuple[Outage, ...]:
        """The `held` of `state_of`, without the cost of counting. Thread-safe and blocking."""
        owner = scope.prefix
        engines = self._visible_engines(scope)
        return self._holding_outages(owner, self._awaited_streams(owner, engines)) if engines else ()

    def _visible_engines(self, scope: Scope) -> list[JoinEngine]:
        if scope.is_everything:
            return [broker.joins for _, broker in self._deadlines.brokers()]
        broker = self._deadlines.broker(scope.prefix)
        return [] if broker is None else [broker.joins]

    def state_of_subscription(self, subscription_id: str, limit: int) -> OpenDeadlines | None:
        """The open deadlines of a join, by its stored id; None if it uses no timers. Thread-safe and blocking."""
        if (found := self._deadlines.find(subscription_id)) is None:
            return None
        owner, broker, outline = found
        count, first = broker.joins.pending(subscription_id, limit)
        pending = tuple(Pending(tuple(documents), _moment(due_us)) for documents, due_us in first)
        held = self._holding_outages(owner, streams := self._deadlines.streams_of(subscription_id))
        if outline.is_absence and pending and not held:
            due = pending[0].due
            retried = visible_outages(self._awaited_retries(owner, broker.joins), streams, owner)
            held = tuple(outage for outage in retried if due <= self._clock.now())
        return OpenDeadlines(count, pending[0].due if pending else None, held, pending)

    def _awaited_streams(self, owner: str, engines: Sequence[JoinEngine]) -> Collection[str] | None:
        """The streams on which the engines' open deadlines depend, or their joins if none is open; None for all."""
        stream_sets = [stream_set for engine in engines for stream_set in engine.stream_sets()]
        waiting = [stream_set for stream_set in stream_sets if stream_set.next_deadline_us is not None] or stream_sets
        streams = {stream for stream_set in waiting for stream in stream_set.streams}
        return self._deadlines.readable(owner) if None in streams else {*filter(None, streams)}

    def _holding_outages(self, owner: str, streams: Collection[str] | None) -> tuple[Outage, ...]:
        outages = [source.outage for source in self.outages.progress() if source.outage is not None and source.holds]
        return tuple(visible_outages(outages, streams, owner))

    def held_streams(self) -> dict[tuple[str, ...], bool]:
        """Whether time is held, for each stream with a source and each cause. "" means all streams. Thread-safe."""
        held = (
            {(outage.stream, outage.cause) for outage in self._holding_outages("", None)}
            if self._deadlines.is_used
            else ()
        )
        streams = {source.stream for source in self.outages.progress() if not source.owner}
        flags = {(name, cause): False for name in streams for cause in ("failing", "backlog")}
        return {(name or "", cause): is_held for (name, cause), is_held in (flags | dict.fromkeys(held, True)).items()}


def _moment(time_us: int) -> datetime:
    return from_microseconds(min(time_us, _LAST_US))


def _reads_backlog(source: SourceProgress, now: datetime) -> bool:
    """Whether a source is actively reading a backlog. A feed that still waits for its first poll is not."""
    if source.outage is None or source.outage.cause != "backlog":
        return False
    has_begun = any(partition.position for partition in source.inputs)
    return has_begun or not source.is_starting or now - source.outage.since < _STARTING


def _least_progress(report: Sequence[InputProgress], stream: str | None) -> int | None:
    """The least progress of the inputs of a stream, or of all streams; None if it is unknown."""
    times_us = [progress.read_up_to_us for progress in report if stream in (None, progress.stream)]
    return None if None in times_us else min((time_us for time_us in times_us if time_us is not None), default=None)


def _may_supply(stream: str | None, streams: Collection[str] | None) -> bool:
    """Whether a source of `stream` may supply any of `streams`. In both, None means all streams."""
    return stream is None or streams is None or stream in streams


def _longest_lag(lags: Sequence[Mapping[str | None, int | None]], streams: Collection[str] | None) -> int | None:
    """The longest lag among the sources that may supply `streams` (None for all); None if a lag is unknown.

    >>> lags = [{None: 1, "feed": 60}, {"topic": 5, "broken": None}]
    >>> _longest_lag(lags, ["feed", "topic"]), _longest_lag(lags, ["shop"]), _longest_lag(lags, None)
    (60, 1, None)
    """
    relevant = [lag for by_stream in lags for name, lag in by_stream.items() if _may_supply(name, streams)]
    return None if None in relevant else max(filter(None, relevant), default=0)
