"""Runs the replays of new, edited and resumed joins in turns with publishing, and attaches their states."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterator, Sequence
from datetime import timedelta
from functools import partial
from typing import Any, TypeVar

from sardonyx.broker import Broker
from sardonyx.errors import QuotaError
from sardonyx.joins.rebuilt import FOREVER_US
from sardonyx.model import DeadLetter, from_microseconds, to_microseconds
from sardonyx.service.joins.commits import JoinCommits
from sardonyx.service.joins.engines.merge import Merge
from sardonyx.service.joins.engines.replay import Replay, is_new
from sardonyx.service.joins.engines.replayed_frontiers import Delay
from sardonyx.service.joins.merges import Merges
from sardonyx.service.joins.stored import StoredDocuments
from sardonyx.service.notices.conditions import Conditions
from sardonyx.service.tenants.registry import Tenants
from sardonyx.store.joins import included_samples, join_rebuilds
from sardonyx.store.scope import EVERYTHING, prefix_in
from sardonyx.store.service.document_search import DocumentReads

__all__ = ["Rebuilds"]

_R = TypeVar("_R", bound=Replay)
_CATCHING_UP = timedelta(seconds=1)
"""How long after the end of a source's backlog or pause its last documents may have been stamped."""
_TURN_SECONDS = (0.05, 2.0)
"""How long a replay runs before documents have their turn. It gets longer turns while it falls behind them."""
_GAP = (
    "The join has started from the stored documents, but those of the stream {!r} from before {:%Y-%m-%d %H:%M} UTC "
    "{}. The deadlines, pairs and totals of missing documents are lost, and absences that they may have answered are "
    "marked as uncertain"
)
_DELETED = "are past keep_days"
_UNWANTED = "were stored only if a subscription wanted them at the time"
_FULL = "the join has started from the stored documents, but the limit of the join state had no room for all of them"
_PUBLISHER = (
    "the join that publishes {!r} was rebuilt, but this join gets its results without its earlier documents; for one "
    "window, some may be missing or false"
)


class Rebuilds:
    """Each owner has one replay at a time, and a tenant's waits while its CPU time is used up.

    The store says which rebuilds are due, so a crash or a further edit only starts a replay again. Until a join is
    rebuilt, `JoinCommits` leaves out its notifications. Use it on the publishing thread.
    """

    def __init__(self, tenants: Tenants, commits: JoinCommits, stored: StoredDocuments, conditions: Conditions) -> None:
        self._tenants = tenants
        self._commits = commits
        self._stored = stored
        self._conditions = conditions
        self._population = commits.population
        self._store = commits.population.store
        self._deadlines = commits.deadlines
        self._timekeeper = commits.timekeeper
        self._running: dict[str, tuple[Replay, Iterator[None]]] = {}
        self._due: dict[str, list[Any]] = {}
        """By owner, the rows of the next replay. The owners are in the order of their turns."""
        self._with_samples: set[int] = set()
        """The numbers of those joins among the due ones that include samples."""
        self._version = -1
        self._merges = Merges(commits, partial(self._new_replay, Merge))

    @property
    def is_busy(self) -> bool:
        """Whether a replay has outlasted a turn, and is not finished. Thread-safe."""
        return bool(self._running)

    def take_turn(self, version: int, *, merges: bool) -> bool:
        """Continue one replay, and return whether any could. The engines must have the subscriptions of `version`.

        With `merges`, a turn that no replay takes goes to the merging of rebuilt states.
        """
        if version != self._version or not self._running:
            self._load(version)
        for owner, rows in self._due.items():
            if self._metered(owner, partial(self._continue, owner, rows)):
                self._due[owner] = self._due.pop(owner)
                return True
        self._version = -1
        owners = [owner for owner in self._merges.owners() if owner not in self._due] if merges else []
        return any(self._metered(owner, partial(self._merges.take_turn, owner, _turn_seconds)) for owner in owners)

    def _metered(self, owner: str, work: Callable[[], bool]) -> bool:
        """The result of some work for an owner; False, without doing it, if the owner's CPU time is used up."""
        if (throttle := self._tenants.owner_of(owner).throttle) is None:
            return work()
        try:
            throttle.require_cpu()
        except QuotaError:
            return False
        cpu_seconds = time.thread_time()
        try:
            return work()
        finally:
            throttle.charge(time.thread_time() - cpu_seconds)

    def _load(self, version: int) -> None:
        with self._store.reading() as connection:
            rows = [row for row in join_rebuilds.due(connection) if row.last_version <= version]
            self._with_samples = included_samples.joins_among(connection, {row.subscription for row in rows})
        groups: dict[str, dict[object, list[Any]]] = {}
        for row in sorted(rows, key=lambda row: (row.document, row.advance)):
            broker = self._deadlines.join_broker(owner := prefix_in(row.subscription_id) if row.is_isolated else "")
            extent = None if broker is None else broker.index.join_extent(row.subscription_id)
            position = None if is_new(row) else (row.document, row.advance, row.paused_document, row.paused_advance)
            is_alone = row.subscription in self._with_samples or join_rebuilds.inclusion_of(row) is not None
            key = row.subscription if is_alone else (position, extent and tuple(extent[0]))
            groups.setdefault(owner, {}).setdefault(key, []).append(row)
        owners = [owner for owner in dict.fromkeys([*self._due, *groups]) if owner in groups]
        self._due = {owner: next(iter(groups[owner].values())) for owner in owners}
        self._version = version
        # A replay of new joins goes on when further joins are registered, which share the next replay.
        self._running = {
            owner: run for owner, run in self._running.items() if set(run[0].rebuilds) <= set(self._due.get(owner, ()))
        }
        self._due |= {owner: list(replay.rebuilds) for owner, (replay, _) in self._running.items()}

    def _new_replay(self, kind: type[_R], owner: str, broker: Broker, rows: Sequence[Any]) -> _R:
        write = partial(self._stored.write_replayed, owner)
        streams = (self._selective_streams, lambda: self._timekeeper.pauses.dated)
        return kind(self._store, self._deadlines.memory(owner), owner, broker, rows, write, *streams, self._delays())

    def _delays(self) -> list[Delay]:
        """The recorded outages that a running join waits for, each until its wait would have ended."""
        settings = self._tenants.settings
        outages = self._timekeeper.outages
        delays = []
        for outage in (*outages.downtime(), *outages.holds(from_microseconds(0))):
            since = outage.since - (settings.broker.joins.grace if outage.cause == "down" else timedelta())
            until_us = FOREVER_US
            if outage.until is not None:
                retries = min(outage.until - outage.since, timedelta(seconds=settings.publisher_retry_seconds))
                wait = retries if outage.cause in ("down", "failing") else timedelta()
                until_us = to_microseconds(outage.until + max(wait, _CATCHING_UP))
            delays.append(Delay(outage.stream, to_microseconds(since), until_us))
        return delays

    def _continue(self, owner: str, rows: Sequence[Any]) -> bool:
        """Give a replay one turn. Returns True, for `_metered`."""
        started = time.monotonic()
        self._commits.repair()
        broker = self._deadlines.join_broker(owner)
        running = self._running.pop(owner, None)
        version = self._version
        self._version = -1  # an error ends the replay
        settled = {}
        copies = {}
        if broker is not None and broker.index.join_meaning(rows[0].subscription_id) is not None:
            if running is None or running[0].broker is not broker:
                replay = self._new_replay(Replay, owner, broker, rows)
                running = (replay, replay.steps())
            replay, steps = running
            for _ in steps:
                if time.monotonic() - started >= _turn_seconds(replay):
                    self._running[owner] = running
                    self._version = version
                    return True
            self._attach(owner, broker, replay)
            settled = replay.settled
            copies = replay.samples.new_copies
        self._commits.sample_copies.invalidate()
        with self._store.writing() as connection:
            included_samples.save_copies(connection, rows[0].subscription, copies)
            join_rebuilds.finish(connection, rows, settled)
        return True

    def _selective_streams(self) -> Collection[str]:
        """The streams in which Spark, a prefilter or a site has left out the documents that no subscription wanted."""
        outlined = DocumentReads(self._store, EVERYTHING, None).outlined_streams()
        return {*outlined, *(stream or "" for stream in self._population.streams.filtered.copy())}

    def _attach(self, owner: str, broker: Broker, replay: Replay) -> None:
        """Tell the owner what the state lacks, and then let the state answer for its joins."""
        memory = self._deadlines.memory(owner)
        index = broker.index
        state = replay.state
        is_empty = state.engine.clock_us is None and not any(replay.gaps.values())
        is_first = all(other.joins.keys().isdisjoint(state.joins) for other in broker.joins.follow_index())
        if is_empty and is_first and all(map(is_new, replay.rebuilds)):
            return  # without any document, the main state is as good
        for name, gaps in replay.gaps.items():
            for gap in {gap.is_deleted: gap for gap in gaps}.values():  # the latest gap of each cause
                text = _GAP.format(gap.stream, gap.until, _DELETED if gap.is_deleted else _UNWANTED)
                cause = "deleted" if gap.is_deleted else "unwanted"
                self._conditions.about(name).event("subscription-rebuilt", text, cause=cause)
        self._conditions.save()
        others = (other for other in broker.joins.rebuilt if other.joins.keys() - state.joins.keys())
        size = sum(each.engine.stats()["join_state_bytes"] for each in (state, *others))
        fits = size <= broker.joins.settings["state_bytes"]
        for name in state.joins if replay.was_full or not fits else ():
            memory.report(DeadLetter("join_state", _FULL, subscription_id=name))
        if published := set(filter(None, map(index.published_stream, state.joins))):
            with self._store.reading() as connection:
                replayed = join_rebuilds.due_ids(connection)  # their replays include their publishers
            for name in memory.join_ids(owner) - state.joins.keys() - replayed:
                for stream in published.intersection((index.join_extent(name) or [()])[0]):
                    memory.report(DeadLetter("join_state", _PUBLISHER.format(stream), subscription_id=name))
        if fits:
            pauses = self._timekeeper.pauses  # it knows no stream that had its documents before the first join
            pauses.note_documents(
                {name: True for name, is_dated in replay.is_dated.items() if is_dated and not pauses.is_stamped(name)}
            )
            if replay.is_resumed or any(row.former is None for row in replay.rebuilds):
                self._timekeeper.resume_idle_time(
                    owner, state.engine, replay.last_arrival, is_resumed=replay.is_resumed
                )
            memory.attach(owner, state)
            self._deadlines.measure([owner])
            self._timekeeper.note_rebuilt(owner)
            self._merges.note_attached(owner, state)


def _turn_seconds(replay: Replay) -> float:
    return float(min(_TURN_SECONDS[0] * 2**replay.slow_rounds, _TURN_SECONDS[1]))
