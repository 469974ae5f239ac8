"""Merges the rebuilt states of an owner, so that joins share their work although they were registered one by one."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from sardonyx.broker import Broker
from sardonyx.joins.engine import JoinEngine
from sardonyx.joins.outline import outline_of
from sardonyx.joins.rebuilt import FOREVER_US, RebuiltState
from sardonyx.model import to_microseconds
from sardonyx.service.joins.commits import JoinCommits
from sardonyx.service.joins.engines.merge import Merge
from sardonyx.store import completeness
from sardonyx.store.joins import included_samples, join_rebuilds

__all__ = ["Merges"]

_State = RebuiltState[JoinEngine]
_MOST_WAITS = 120
"""For how many turns, of about one each second, a merge waits for its moment. Its states then stay separate."""


@dataclass(slots=True)
class _Candidate:
    state: _State
    complete_since: Mapping[str, datetime] = field(default_factory=dict)
    """How far retention had deleted each stream at the end of the state's replay. It is empty after a restart."""
    kind: Hashable = ()
    """Equal for states that one replay can serve. It is empty until it is needed, and None if the state stays alone."""


@dataclass(slots=True)
class _Run:
    merge: Merge
    steps: Iterator[None]
    candidates: Sequence[_Candidate]
    waits: int = 0


class Merges:
    """Each owner has one `Merge` at a time. Nothing is stored until it ends. Use it on the publishing thread.

    States are merged if their joins read the same streams, wait for the same kind of deadline, and find in the store
    all documents that they hold.
    """

    def __init__(self, commits: JoinCommits, new_merge: Callable[[str, Broker, Sequence[Any]], Merge]) -> None:
        """`new_merge` gets an owner, its broker, and rows of `join_rebuilds.finished`."""
        self._commits = commits
        self._deadlines = commits.deadlines
        self._store = commits.population.store
        self._new_merge = new_merge
        self._candidates: dict[str, list[_Candidate]] = {}
        self._running: dict[str, _Run] = {}

    def note_attached(self, owner: str, state: _State, kind: Hashable = ()) -> None:
        """Note a state whose replay has just ended."""
        self._candidates.setdefault(owner, []).append(_Candidate(state, self._complete_since(owner), kind))

    def owners(self) -> list[str]:
        """The owners that have several rebuilt states. It forgets the states that are gone."""
        states = {owner: engine.rebuilt for owner, engine in self._deadlines.engines() if engine.rebuilt}
        known = {id(candidate.state): candidate for listed in self._candidates.values() for candidate in listed}
        self._candidates = {
            owner: [known.get(id(state)) or _Candidate(state) for state in rebuilt] for owner, rebuilt in states.items()
        }
        owners = [owner for owner, rebuilt in states.items() if len(rebuilt) > 1]
        self._running = {owner: run for owner, run in self._running.items() if owner in owners}
        return owners

    def take_turn(self, owner: str, seconds: Callable[[Merge], float]) -> bool:
        """Start or continue the merge of one of `owners`, and return whether it can go on at once."""
        started = time.monotonic()
        self._commits.repair()
        run = self._running.pop(owner, None)  # an error ends the merge
        if (broker := self._deadlines.join_broker(owner)) is None:
            return False
        if run is None or run.merge.broker is not broker:
            run = self._start(owner, broker)
        if run is None:
            return False
        for _ in run.steps:
            if run.merge.is_waiting:
                run.waits += 1
                run.merge.is_waiting = False
                if run.waits > _MOST_WAITS:
                    break
                self._running[owner] = run
                return False
            if time.monotonic() - started >= seconds(run.merge):
                self._running[owner] = run
                return True
        if not run.merge.state.joins:
            for candidate in run.candidates:
                candidate.kind = None
        elif len(self._complete(owner, run.candidates)) == len(run.candidates):  # retention has gone on meanwhile
            self._deadlines.memory(owner).attach(owner, run.merge.state)
            self._deadlines.measure([owner])
            self._commits.timekeeper.note_rebuilt(owner)
            self.note_attached(owner, run.merge.state, run.candidates[0].kind)
        return False

    def _start(self, owner: str, broker: Broker) -> _Run | None:
        in_force = {id(state) for state in broker.joins.follow_index()}
        by_kind: dict[Hashable, list[_Candidate]] = {}
        for candidate in self._candidates.get(owner, ()):
            if id(candidate.state) in in_force:
                if candidate.kind == ():
                    candidate.kind = self._kind_of(broker, candidate.state)
                by_kind.setdefault(candidate.kind, []).append(candidate)
        for kind, similar in sorted(by_kind.items(), key=lambda item: -len(item[1])):
            if kind is not None and len(similar) > 1 and len(candidates := self._complete(owner, similar)) > 1:
                names = [name for candidate in candidates for name in candidate.state.joins]
                with self._store.reading() as connection:
                    rows = join_rebuilds.finished(connection, names)
                if len(rows) == len(names):  # otherwise a join has just been edited
                    merge = self._new_merge(owner, broker, rows)
                    return _Run(merge, merge.steps_for([candidate.state for candidate in candidates]), candidates)
        return None

    def _kind_of(self, broker: Broker, state: _State) -> Hashable:
        with self._store.reading() as connection:
            rows = join_rebuilds.finished(connection, list(state.joins))
            if included_samples.joins_among(connection, {row.subscription for row in rows}):
                return None
        if len(rows) < len(state.joins) or state.answered_us == FOREVER_US:
            return None
        kinds = set[Hashable]()
        for row in rows:
            outline = outline_of(broker.index, row.subscription_id)
            if outline is None or outline.reads_derived:
                return None
            # The lenient periods of an earlier replay apply to all joins of an engine.
            settled = json.loads(row.settled) if row.settled else {}
            periods = json.dumps([settled.get("held", []), settled.get("paused", [])])
            kinds.add((frozenset(outline.streams), outline.needs_time, outline.is_absence, periods))
        return frozenset(kinds)

    def _complete_since(self, owner: str) -> dict[str, datetime]:
        return completeness.complete_since(self._store, self._deadlines.memory(owner).readable(owner))

    def _complete(self, owner: str, candidates: Sequence[_Candidate]) -> list[_Candidate]:
        """The candidates that hold no document which retention may have deleted."""
        complete_since = self._complete_since(owner)

        def has_lost(candidate: _Candidate, stream: str, since: datetime) -> bool:
            stream_sets = [each for each in candidate.state.engine.stream_sets() if each.reads(stream)]
            times_us = [
                time_us for each in stream_sets for time_us in (each.clock_us, each.next_deadline_us) if time_us
            ]
            if not times_us or min(times_us) - candidate.state.reach_us >= to_microseconds(since):
                return False
            return candidate.complete_since.get(stream) != since

        return [
            candidate
            for candidate in candidates
            if not any(has_lost(candidate, stream, since) for stream, since in complete_since.items())
        ]
