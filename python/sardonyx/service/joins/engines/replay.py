"""`Replay`: rebuilds the state of some new, edited or resumed joins from the stored documents, in short steps."""

from __future__ import annotations

import heapq
import json
from collections import defaultdict
from collections.abc import Callable, Collection, Generator, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from itertools import groupby, islice, takewhile
from operator import attrgetter, itemgetter
from typing import Any, NamedTuple

import pyarrow as pa

from sardonyx import _core
from sardonyx.broker import Broker
from sardonyx.joins.engine import JoinEngine
from sardonyx.joins.extraction import stated_times
from sardonyx.joins.outline import JoinOutline, outline_of
from sardonyx.joins.output import Joined, JoinOutput
from sardonyx.joins.progress import InputProgress
from sardonyx.joins.rebuilt import (
    FOREVER_US,
    Key,
    RebuiltState,
    Settled,
    add_publishers,
    as_table,
    copy_joins,
    reach_us,
)
from sardonyx.joins.reception import Reception
from sardonyx.joins.undated import is_undated
from sardonyx.model import Document, Stamp, from_microseconds, to_microseconds
from sardonyx.service.joins.engines.join_state import JoinMemory, tenant_key
from sardonyx.service.joins.engines.replayed_frontiers import HOLD, Delay, Frontiers, ReplayedFrontiers, frontiers_at
from sardonyx.service.joins.engines.replayed_samples import ReplayedSamples
from sardonyx.service.joins.engines.settling import EditTimes, PastResults, fire_all, settle_absences, settle_others
from sardonyx.service.joins.engines.standing_totals import StandingTotals, Total, compares_whole_window, total_of
from sardonyx.service.joins.engines.usable_documents import first_usable_arrival
from sardonyx.settings import microseconds
from sardonyx.store import Store, completeness
from sardonyx.store.documents import runs
from sardonyx.store.joins import join_advances, join_queue, join_rebuilds
from sardonyx.store.joins.join_advances import Advance, Logged
from sardonyx.store.joins.join_rebuilds import Extent
from sardonyx.store.outcomes import DocumentOutcomes
from sardonyx.store.reading import history
from sardonyx.store.scope import NOTICES, prefix_in
from sardonyx.subscriptions import tabular

__all__ = ["Gap", "Replay", "WriteJoined", "is_new"]

WriteJoined = Callable[[Sequence[Document], Sequence[int], Joined], None]
"""Writes the results of some stored documents, which are given with their numbers."""
_Stored = Sequence[tuple[int, Document]]
_PAGE_DOCUMENTS = 50
_SCANNED_NUMBERS = 2000
"""The range of document numbers that one statement searches."""
_UNSETTLED = Settled(-FOREVER_US)
_DAY_US = 86_400_000_000
_RECENT_ADVANCES = 100
_RELEASE_US = 60_000_000
"""For this long after a hold has ended, its deadlines may still be open."""
_LOGGED_US = 29 * _DAY_US
"""An older result that the clock has fired counts as reported, even if the log no longer has it."""


class Gap(NamedTuple):
    """The documents of a stream before some time, which a join needs, but which may not be stored."""

    stream: str
    until: datetime
    is_deleted: bool
    """Whether retention is the cause. Otherwise no subscription wanted them when they arrived."""


class Replay:
    """Rebuilds joins of one owner that have the same streams and were edited together. For the publishing thread.

    1. The documents before the edit are joined with the new and with the former queries. No time passes, so none of
       them is late.
    2. The deadlines of both, and the log, show which results are no news (see `settling`). A total
       notifies once for each key that is past its limit now, and was not before the edit (see `standing_totals`).
    3. The documents since the edit are joined in the order in which the owner's engine got them, and their pairs are
       written, unless the log has them. No deadline could fire meanwhile, so after an edit an undated reply among these
       documents counts even if it is too late for the new window (see `ReplayedFrontiers`).

    Resuming a join counts as an edit. The documents of the pause belong to the first step, so their pairs and totals
    notify nobody. But its deadlines have fired only up to the pause, and so all later ones are still open.

    Including earlier documents counts as an edit too, whose former query gets only the documents that the join had.

    New joins need not have been registered together. The first registration then counts as the edit, and each later
    join is silent in the third step until its registration.

    Nothing else is stored, so a replay that is interrupted starts again. Its deadlines fire once `state` is attached.
    """

    def __init__(
        self,
        store: Store,
        memory: JoinMemory,
        owner: str,
        broker: Broker,
        rebuilds: Sequence[Any],
        write: WriteJoined,
        selective_streams: Callable[[], Collection[str]],
        dated_streams: Callable[[], Collection[str]],
        delays: Sequence[Delay],
    ) -> None:
        """`rebuilds` are rows of `join_rebuilds.due`, whose joins the `broker` has.

        A join with samples or with an `Inclusion` comes alone.

        `selective_streams` gives the streams of which only the documents that some subscription wanted are stored,
        and `dated_streams` the streams whose documents state their time. `delays` are the recorded outages.
        """
        self._store = store
        self._memory = memory
        self._owner = owner
        self.broker = broker
        self._write = write
        self.rebuilds = rebuilds
        self._edit = rebuilds[0]
        self._selective_streams = selective_streams
        self._reception = Reception(broker.settings.joins, is_replay=True)
        self._engine = broker.joins.new_engine()
        self._former = broker.joins.new_engine()
        self._register(*rebuilds)
        names = [row.subscription_id for row in rebuilds]
        self._reach_us, former_us = (_reach_us(broker.index, each.index, names) for each in self._engines)
        edited = (row.subscription_id for row in rebuilds if row.former is not None and row.paused_document is None)
        self._extended = {name for name in edited if _looks_back(self._engine, name) > _looks_back(self._former, name)}
        """The joins that look back only since their edit."""
        self._inclusion = join_rebuilds.inclusion_of(self._edit)
        self._longest_us = max(self._reach_us, former_us)
        self._has_absences = any(each.has_absences for each in self._former.stream_sets())
        read = {stream for engine in self._engines for each in engine.stream_sets() for stream in each.streams}
        readable = memory.readable(owner)
        named = [stream for stream in read if stream is not None and (readable is None or stream in readable)]
        self._streams = readable if None in read else named
        self._unbegun = sorted((row for row in rebuilds if row.began_us), key=lambda row: row.began_us, reverse=True)
        self._frontiers = ReplayedFrontiers(dated_streams)
        self._delays = [delay for delay in delays if self._reads(delay.stream)]
        self._can_hold = any(each.has_absences for each in self._engine.stream_sets())
        self._earlier = {row.subscription_id: json.loads(row.settled) for row in rebuilds if row.settled}
        """By subscription id, the `settled` of the previous rebuild."""
        self._held = {(after, last) for each in self._earlier.values() for after, last in each.get("held", ())}
        """For each earlier rebuild, the numbers of the last document before its edit and before its end."""
        self.is_resumed = self._edit.paused_document is not None
        self._paused = {(after, last) for each in self._earlier.values() for after, last in each.get("paused", ())}
        """For each pause, the numbers of the last document before its start and before its end."""
        if self.is_resumed:
            self._paused.add((self._edit.paused_document, self._edit.document))
        self._is_edit = not self.is_resumed and any(row.former is not None for row in rebuilds)
        self._position = (self._edit.document, self._edit.advance)
        """The numbers of the last document and the last advance that the third step has read."""
        self._unregistered: list[tuple[Any, Settled]] = []
        """The new joins whose registration the third step has not reached, the earliest last."""
        self.is_dated: dict[str, bool] = {}
        """By stream, whether the last replayed document has stated its time."""
        self.samples = ReplayedSamples(store, self._edit.subscription)
        self.last_arrival: datetime | None = None
        """When the newest document that the joins have got was received."""
        self._written: set[str] = set()
        """The ids of the notifications in the log."""
        self._written_for = defaultdict[tuple[str, int | None], set[str]](set)
        """The same, by subscription id and document number."""
        self._widened_us: dict[str, int] = {}
        """By subscription id, when the join last began to want other documents."""
        settings = broker.joins.settings
        self._ahead_us = max([settings["ahead_us"], *settings["ahead_us_by_stream"].values()])
        self.state = RebuiltState(self._engine, {}, self._reach_us + self._ahead_us, -FOREVER_US)
        self.settled: dict[str, str] = {}
        """By subscription id, the JSON to store for the next rebuild of the join."""
        self.gaps: dict[str, list[Gap]] = {}
        """By subscription id, the parts of its window that the store lacks."""
        self.was_full = False
        """Whether the state had no room for a document, or has let deadlines go to make room."""
        self.slow_rounds = 0
        """How often more documents were published during a round of catching up than that round has joined."""

    @property
    def _engines(self) -> tuple[JoinEngine, JoinEngine]:
        return self._engine, self._former

    def _register(self, *rows: Any) -> None:
        """Let both queries of some joins start empty."""
        copy_joins(self.broker.index, [row.subscription_id for row in rows], self._engine.index, keep_state=False)
        if former := [json.loads(row.former) for row in rows if row.former is not None]:
            for fields in former:
                fields["stream"] = fields["stream"] and fields["stream"].removeprefix(self._owner)
            self._former.index.register(pa.Table.from_pylist(former, tabular.SCHEMA), stored=True)

    def steps(self) -> Iterator[None]:
        """Do the work, and yield where other work may run. At the end, `state` reflects all stored documents."""
        edit = self._edit
        now_us = to_microseconds(datetime.now(UTC))
        edit_us, held_us, edit_fired_us = self._former_progress(edit.document, edit.advance, now_us)
        open_from_us = edit_us
        fired_us = edit_fired_us
        if self.is_resumed and self._can_hold:
            open_from_us, _, fired_us = self._former_progress(edit.paused_document, edit.paused_advance, -FOREVER_US)
        self._note_widened({name: each["widened_us"] for name, each in self._earlier.items()})
        earlier = {name: each for name, each in self._earlier.items() if each["until_us"] > -FOREVER_US}
        # The overdue deadlines of a recent rebuild may not have fired yet.
        recent_us = (each["until_us"] + 1 for each in earlier.values() if each["edit_us"] > open_from_us - _DAY_US)
        from_us = min(open_from_us, *recent_us, FOREVER_US)
        first = yield from self._first_document(from_us - self._longest_us)
        yield from self._replay_past(first)
        clock_us = self.state.replayed_us = self._engine.clock_us or -FOREVER_US
        logged_from_us = to_microseconds(self._memory.now()) - _LOGGED_US
        times = EditTimes(from_us, min(clock_us, held_us), fired_us, logged_from_us)
        resumed = EditTimes(edit_us, min(clock_us + 1, held_us), edit_fired_us, logged_from_us)
        if self._engine.clock_us is None:  # without a document, no time has passed for these joins
            times = resumed = EditTimes(*[-FOREVER_US] * 4)
        settled_earlier = {name: Settled(each["until_us"], each["requests"]) for name, each in earlier.items()}
        yield from self._settle(first, times, resumed, settled_earlier)
        self.state.answered_us = times.open_from_us - 1
        last = yield from self._catch_up()
        self._reach_registrations(last + 1)
        if self._is_edit:
            self._held.add((self._edit.document, last))
        periods = {
            name: sorted((after, end) for after, end in spans if after < end and first <= end)
            for name, spans in (("held", self._held), ("paused", self._paused))
        }
        for name, (until_us, requests, *_) in self.state.joins.items():
            times_us = {"edit_us": edit_us, "until_us": until_us, "widened_us": self._widened_us[name]}
            outline = outline_of(self._engine.index, name)
            lenient = periods if outline is not None and outline.awaits_replies else {}
            self.settled[name] = json.dumps({**times_us, "requests": sorted(requests or ()), **lenient})
        self._note_gaps(clock_us, times.open_from_us - self._longest_us)
        self.state.replayed_us = self._engine.clock_us or -FOREVER_US
        self.state.ended_us = to_microseconds(self._memory.now())

    def _note_widened(self, earlier_us: Mapping[str, int]) -> None:
        """An edit that keeps the documents which a join wants, such as one of its window, keeps the earlier time.

        A paused join has wanted no documents.
        """
        for name in (row.subscription_id for row in self.rebuilds):
            is_same = not self.is_resumed and _wanted(self._engine.index, name) == _wanted(self._former.index, name)
            now_us = to_microseconds(self._memory.now())
            self._widened_us[name] = earlier_us.get(name, -FOREVER_US) if is_same else now_us
            if self._inclusion is not None:
                self._widened_us[name] = max(self._widened_us[name], self._inclusion.former.began_us or -FOREVER_US)

    def _past(self, first: int) -> Iterator[_Stored | Advance]:
        """The documents from a number on that the owner's engine had got before the edit, and its advances."""
        edit = self._edit
        tenant = tenant_key(self._owner)
        waiting = join_queue.unjoined(self._store, tenant)
        for logged in join_advances.after(self._store, edit.advance, 0, [tenant]):
            waiting.update(logged.advance.documents or ())
        since = self._first_usable_arrival()

        def is_joined(stored: tuple[int, Document]) -> bool:
            number, document = stored
            return number not in waiting and (since is None or (document.arrival or since) >= since)

        for step in self._history((first - 1, 0), (edit.document, edit.advance), is_past=True):
            yield step if isinstance(step, Advance) else list(filter(is_joined, step))

    def _replay_past(self, first: int) -> Iterator[None]:
        """Give the `_past` to both engines."""
        for step in self._past(first):
            if not isinstance(step, Advance):
                for frontiers, stored in groupby(step, self._frontiers_of):
                    self._frontiers.prepare(self._engines, frontiers)
                    self._join_past(list(stored), first)
            elif step.pause is not None and (self._has_absences or self._can_hold):
                self._frontiers.report(self._engines, step.time_us, step.pause)
            yield
        self._frontiers.prepare(self._engines)
        while self._unbegun:
            self._register(self._unbegun.pop())

    def _first_usable_arrival(self) -> datetime | None:
        deleted = completeness.complete_since(self._store, self._streams) if self._can_hold else {}
        end_us = min(row.paused_us for row in self.rebuilds) if self.is_resumed else to_microseconds(self._memory.now())
        return first_usable_arrival(deleted, self._streams, end_us - self._reach_us, self._quota_floor())

    def _quota_floor(self) -> datetime | None:
        """None if an absence looks back, since skipping the earlier partners of its requests would cause alarms."""
        outlines = (outline_of(self._engine.index, row.subscription_id) for row in self.rebuilds)
        if not self._can_hold or any(each is not None and each.is_absence and each.looks_back for each in outlines):
            return None
        return completeness.quota_floor(self._store, prefix_in(self._edit.subscription_id))

    def _within_quota(self, stored: _Stored) -> _Stored:
        """Without the documents whose replies the tenant's quota may have deleted."""
        if not stored or (floor := self._quota_floor()) is None:
            return stored
        since = first_usable_arrival(completeness.complete_since(self._store, self._streams), self._streams, 0, floor)
        return [each for each in stored if since is None or (each[1].arrival or since) >= since]

    def _frontiers_of(self, stored: tuple[int, Document]) -> Frontiers | None:
        """The frontiers for a past document; None for the logged ones. A reply that once counted must count again."""
        number, document = stored
        if not self._can_hold:
            return None
        if any(after < number <= last for after, last in self._held):
            return HOLD
        arrival = document.timestamp or document.arrival
        if arrival is not None and any(after < number <= last for after, last in self._paused):
            return frontiers_at(self._delays, to_microseconds(arrival))
        return None

    def _settle(
        self, first: int, times: EditTimes, resumed: EditTimes, earlier: Mapping[str, Settled]
    ) -> Iterator[None]:
        """`resumed` has the times at the end of a pause, before which only requests that await a reply are news."""
        former = yield from fire_all(self._former)
        former_index = self._former.index
        oldest = min([first, *self.samples.numbers[:1]])
        self._former = trial = self._copy_of_engine()
        new = yield from fire_all(trial)
        joins = {}
        past: dict[str, PastResults] = {}
        past_keys: dict[str, set[Key]] = {}
        self._former = trial = self._engine.new_engine()
        for row in self.rebuilds:
            outline = outline_of(self._engine.index, name := row.subscription_id)
            assert outline is not None
            is_timed = outline.needs_time or outline.reads_derived
            with self._store.reading() as connection:
                reported, logged, totals_us = join_rebuilds.notified(connection, row, oldest, is_timed=is_timed)
            reported |= self.samples.with_copies_among(reported)
            self._written.update(logged)
            for notification_id, number in logged.items():
                self._written_for[name, number].add(notification_id)
            settle, known = (settle_absences, reported) if outline.is_absence else (settle_others, logged)
            owes_nothing = self.is_resumed and not outline.awaits_replies
            owed = () if owes_nothing else former.get(name, ())
            own_times = resumed if owes_nothing else times
            is_first_look_back = is_new(row) or name in self._extended or self._inclusion is not None
            if is_first_look_back and self._engine.clock_us is not None:
                own_times = times._replace(passed_us=self._past_until_us(self._edit, outline, times.passed_us))
            given = (owed, new.get(name, ()), known, earlier.get(name, _UNSETTLED), own_times)
            settled = settle(*given) if is_timed else _UNSETTLED
            if outline.having is not None and self._is_changed(row, former_index):
                past[name] = PastResults(owed, new.get(name, ()), logged.keys(), settled.until_us, totals_us)
                past_keys[name] = past[name].silent_keys()
                settled = settled._replace(past_keys=past_keys[name])
            joins[name] = settled
            yield
        for name, key in (yield from self._report_standing_totals(first, former_index, past)):
            past_keys[name].add(key)
        later = [row for row in reversed(self.rebuilds) if row.document > self._edit.document]
        self._unregistered = [(row, joins.pop(row.subscription_id)) for row in later]
        self.state.joins = joins

    def _copy_of_engine(self) -> JoinEngine:
        """For firing deadlines, which empties the state."""
        copy = self._engine.new_engine()
        copy_joins(self._engine.index, self._engine.index.ids().to_pylist(), copy.index)
        copy.restore(self._engine.save())
        return copy

    def _is_changed(self, row: Any, former_index: _core.Index) -> bool:
        """Whether a join is new, or has another meaning or further documents than before."""
        name = row.subscription_id
        return self._inclusion is not None or former_index.join_meaning(name) != self._engine.index.join_meaning(name)

    def _report_standing_totals(
        self, first: int, former_index: _core.Index, past: Mapping[str, PastResults]
    ) -> Generator[None, None, set[tuple[str, Key]]]:
        """Write the totals that are past their limits, if that is news. Returns the id and key of each such total."""
        rows = [row for row in self.rebuilds if (results := past.get(row.subscription_id)) and results.silent_keys()]
        if not rows or (last_us := self._engine.clock_us) is None:
            return set()
        now_us = max(last_us, self._time_of_edit_us(self._edit))

        def pages() -> Iterator[_Stored]:
            for step in self._past(first):
                stored = () if isinstance(step, Advance) else step
                yield [stored[at] for at in self._memory.given_to(self._owner, [document for _, document in stored])]

        def totals(index: _core.Index, extent: Extent | None = None) -> dict[str, Total]:
            found = {
                it.subscription_id: total_of(index, it.subscription_id, extent or Extent(it.began_us)) for it in rows
            }
            return {name: total for name, total in found.items() if total is not None}

        standing = StandingTotals(self.broker, pages, last_us, now_us)
        known = yield from standing.keys(former_index, totals(former_index, self._inclusion and self._inclusion.former))
        for name, results in past.items():
            known -= {(name, key) for key in results.owed_keys(now_us)}
            known |= {(name, key) for key in results.notified_keys(now_us)}
        index = self._engine.index
        write = partial(self._write, [], [])
        found = yield from standing.report(index, totals(index), known, self._written, write)
        lasting = {
            notification_id
            for name, results in past.items()
            if compares_whole_window(index, name)
            for key, notification_id in results.lasting_ids(now_us).items()
            if (name, key) not in found and (name, key) not in known
        }
        if lasting:
            yield from standing.report_results(self._copy_of_engine(), lasting, write)
        return found

    def _time_of_edit_us(self, row: Any) -> int:
        """If the documents are undated, time has gone on since the last one; otherwise this is `-FOREVER_US`."""
        if any(self.is_dated.values()):
            return -FOREVER_US
        edit_us = max(to_microseconds(row.changed_at), self._inclusion.time_us if self._inclusion else -FOREVER_US)
        return min(edit_us, to_microseconds(self._memory.now()))

    def _past_until_us(self, row: Any, outline: JoinOutline, passed_us: int) -> int:
        """`EditTimes.passed_us` for a new join at its registration: its earlier results notify nobody."""
        clock_us = self._engine.clock_us or -FOREVER_US
        if not any(self.is_dated.values()):
            clock_us = max(clock_us, self._time_of_edit_us(row))
            waiting_us = (delay.since_us for delay in self._delays if delay.until_us >= clock_us)
            passed_us = max(passed_us, min([clock_us, *waiting_us]))
        return passed_us if outline.awaits_replies else clock_us + int(outline.is_absence)

    def _reach_registrations(self, number: int) -> None:
        """Let the new joins notify that were registered before the document with a number."""
        while self._unregistered and self._unregistered[-1][0].document < number:
            row, settled = self._unregistered.pop()
            outline = outline_of(self._engine.index, name := row.subscription_id)
            assert outline is not None
            past_us = self._past_until_us(row, outline, self._engine.clock_us or -FOREVER_US)
            if settled.requests is not None:
                _, pending = self._engine.pending(name, self._engine.pending(name, 0)[0])
                overdue = (documents[-1] for documents, due_us in pending if due_us < past_us)
                settled = settled._replace(requests={*settled.requests, *overdue})
            elif outline.needs_time:
                settled = settled._replace(until_us=max(settled.until_us, past_us))
            self.state.joins = {**self.state.joins, name: settled}

    def _former_progress(self, document: int, advance: int, empty_us: int) -> tuple[int, int, int]:
        """`EditTimes.open_from_us`, the least progress of an input that was behind, and `EditTimes.fired_us`.

        They are those after a document and an advance. `empty_us` is the time if the joins have no stored document.
        """
        last_us = self._time_of_last(document) or empty_us
        times_us = [last_us]
        ids = {each.stream_set_id for engine in self._engines for each in engine.stream_sets()}
        for each in self.broker.joins.stream_sets():
            if each.stream_set_id in ids:
                times_us += filter(None, (each.watermark_us, each.next_deadline_us))
        recent = join_advances.recent(self._store, advance, tenant_key(self._owner), _RECENT_ADVANCES)
        fired = (each.advance for each in recent if each.advance.calls)
        fired_us = [each.time_us - 1 for each in fired if not ids.isdisjoint(each.stream_sets or ids)]
        progress = self._holds([(it, it.advance.progress) for it in recent if it.advance.progress is not None])
        # Frontiers are reported so often that the beginning of a failure may not be among the recent advances.
        before_us = to_microseconds(self._memory.now()) - _LOGGED_US if len(recent) == _RECENT_ADVANCES else None
        reports = [(it, it.advance.pause.read) for it in recent if it.advance.pause and self._has_absences]
        frontiers = self._holds(reports, before_us)
        since_us = max([last_us, *(to_microseconds(each.advance.advanced_at) for each in recent)]) - _RELEASE_US
        times_us += (held_us for held_us, ended_us in (*progress, *frontiers) if ended_us > since_us)
        open_from_us = min(times_us) - microseconds(self.broker.settings.joins.lateness)
        return open_from_us, progress[-1][0] if progress else FOREVER_US, max(fired_us, default=-FOREVER_US)

    def _holds(
        self, reports: Sequence[tuple[Logged, Iterable[Any]]], before_us: int | None = None
    ) -> list[tuple[int, int]]:
        """For each report of inputs: the time at which these held the joins, and when the next report replaced it.

        An input that has read nothing keeps the time where it stood, which for the first report is `before_us`.
        """
        held_us = list[int]()
        stopped_us = None
        for logged, inputs in reports:
            read_us = [time_us for stream, time_us, *_ in inputs if self._reads(stream)]
            if None not in read_us:
                stopped_us = None
            elif stopped_us is None:
                earlier_us = held_us[-1] if held_us else before_us or FOREVER_US
                stopped_us = min(earlier_us, self._time_of_last(logged.document) or -FOREVER_US)
            known_us = (time_us for time_us in (*read_us, stopped_us) if time_us is not None)
            held_us.append(min(known_us, default=FOREVER_US))
        ended_us = [to_microseconds(logged.advance.advanced_at) for logged, _ in reports[1:]]
        return list(zip(held_us, [*ended_us, FOREVER_US], strict=False))

    def _time_of_last(self, number: int) -> int | None:
        """The timestamp of the joins' last document up to a number, or its arrival if that is earlier."""
        with self._store.reading() as connection:
            last = history.previous_document(connection, self._streams, number + 1)
            documents = [document for _, document in history.documents_in(connection, [last])]
        arrivals_us = (to_microseconds(document.arrival) for document in documents if document.arrival)
        return min([*stated_times(self.broker.settings, documents).values(), *arrivals_us], default=None)

    def _reads(self, stream: str | None) -> bool:
        return stream is None or self._streams is None or stream in self._streams

    def _first_document(self, since_us: int) -> Generator[None, None, int]:
        """The number of the last document before a time, which shows the engine that the joins have run since then."""
        began_us = min(row.began_us or -FOREVER_US for row in self.rebuilds)
        arrived_us = max(since_us - self._ahead_us, began_us)
        first = end = self._edit.document + 1
        while end > 1:
            start = max(end - _SCANNED_NUMBERS, 1)
            found, is_start = history.first_since(self._store, self._streams, range(start, end), since_us, arrived_us)
            first = found or first
            end = 0 if is_start else start
            yield
        with self._store.reading() as connection:
            return history.previous_document(connection, self._streams, first) or first

    def _history(self, start: tuple[int, int], end: tuple[int, int], *, is_past: bool) -> Iterator[_Stored | Advance]:
        """Pages of documents and the owner's advances between two pairs of a document's and an advance's number."""
        logged = join_advances.after(self._store, start[1], start[0] if is_past else 0, [tenant_key(self._owner)])
        advances = ((each.document, each.advance) for each in takewhile(lambda each: each.number <= end[1], logged))
        documents = self._documents(start[0], end[0], is_past)
        steps: Iterable[Any] = heapq.merge(
            documents, self.samples.read() if is_past else (), advances, key=itemgetter(0)
        )
        for is_document, run in groupby(steps, lambda step: isinstance(step[1], Document)):
            while page := list(islice(run, _PAGE_DOCUMENTS if is_document else 1)):
                yield page if is_document else page[0][1]

    def _documents(self, after: int, last: int, with_pipelines: bool) -> Iterator[tuple[int, Any]]:
        """The documents with their numbers. An empty page after each range lets other work run."""
        for start in range(after, last, _SCANNED_NUMBERS):
            end = min(start + _SCANNED_NUMBERS, last)
            stored = history.documents_after(self._store, start, self._streams, end, with_pipelines=with_pipelines)
            yield from self.samples.without_copies(stored)
            yield end, ()

    def _join_past(self, stored: _Stored, first: int) -> None:
        def has_begun(row: Any, document: Document) -> bool:
            return document.arrival is None or bool(row.began_us <= to_microseconds(document.arrival))

        while stored:
            while self._unbegun and has_begun(self._unbegun[-1], stored[0][1]):
                self._register(self._unbegun.pop())
            page = list(takewhile(lambda each: not (self._unbegun and has_begun(self._unbegun[-1], each[1])), stored))
            stored = stored[len(page) :]
            documents = [document for _, document in page]
            if len(self._unbegun) == len(self.rebuilds):
                continue
            self._note_dated(documents)
            routed = {*self._memory.given_to(self._owner, documents), *([0] if page[0][0] == first else ())}
            self.last_arrival = documents[max(routed)].arrival if routed else self.last_arrival
            extent = Extent() if self._inclusion is None else self._inclusion.former
            for_former = [document for number, document in page if extent.has(number, document)]
            for engine, given in zip(
                self._engines, ([documents[at] for at in sorted(routed)], for_former), strict=True
            ):
                if given and len(engine.index):
                    engine.report_progress([InputProgress(None, None)])
                    output = engine.join(self._reception.receive(given, datetime.now(UTC)))
                    kinds = {*output.errors["kind"].to_pylist(), *output.notifications["kind"].to_pylist()}
                    self.was_full |= not kinds.isdisjoint(("state_limit", "absence"))

    def _note_dated(self, documents: Iterable[Document]) -> None:
        settings = self.broker.settings.joins
        for document in documents:
            if document.stream != NOTICES:
                is_stamped = isinstance(document.timestamp, Stamp) or is_undated(document, settings)
                self.is_dated[document.stream or ""] = not is_stamped

    def _catch_up(self) -> Generator[None, None, int]:
        """Join the documents since the edit, and return the number of the last one."""
        position = self._position
        tenant = tenant_key(self._owner)
        gap = FOREVER_US
        store = self._store
        while (end := (max(history.last_document(store), position[0]), join_advances.last(store))) > position:
            self.slow_rounds = self.slow_rounds + (end[0] - position[0] >= gap)
            gap = end[0] - position[0]
            for step in self._history(position, end, is_past=False):
                if isinstance(step, Advance):
                    if step.pause is not None:
                        self._frontiers.report([self._engine], step.time_us, step.pause)
                    with self._store.reading() as connection:
                        stored = list(
                            self.samples.without_copies(history.documents_in(connection, step.documents or ()))
                        )
                    usable = self._within_quota(stored)
                    self._join_new([(number, replace(each, arrival=step.advanced_at)) for number, each in usable])
                elif step:
                    queued = join_queue.queued_between(self._store, step[0][0], step[-1][0])
                    self._join_new([stored for stored in self._within_quota(step) if (tenant, stored[0]) not in queued])
                yield
            position = self._position = end
        self._frontiers.prepare([self._engine])
        return int(position[0])

    def _join_new(self, stored: _Stored) -> None:
        while stored:
            self._reach_registrations(stored[0][0])
            last = self._unregistered[-1][0].document if self._unregistered else FOREVER_US
            page = list(takewhile(lambda numbered: numbered[0] <= last, stored))  # noqa: B023
            self._join_page(page)
            stored = stored[len(page) :]

    def _join_page(self, stored: _Stored) -> None:
        self._frontiers.prepare([self._engine], HOLD if self._can_hold and self._is_edit else None)
        self._note_dated(document for _, document in stored)
        stored = [stored[at] for at in self._memory.given_to(self._owner, [document for _, document in stored])]
        self.last_arrival = stored[-1][1].arrival if stored else self.last_arrival
        withheld = DocumentOutcomes(self._store).withheld([number for number, _ in stored])
        for is_withheld, group in groupby(stored, lambda each: each[0] in withheld):
            numbers, documents = zip(*group, strict=True)
            for run in map(list, runs(list(documents))):
                self._engine.report_progress([InputProgress(None, None)])
                arrived = self._reception.receive(run, datetime.now(UTC))
                output = self._engine.join(arrived)
                joined = self.state.own_part(output, self._already_written(output, numbers)).objects(arrived)
                self.was_full |= any(letter.kind == "state_limit" for letter in joined.dead_letters)
                if joined.notifications and not is_withheld:  # the owner's engine has written the dead letters
                    self._write(run, numbers[: len(run)], replace(joined, dead_letters=()))
                numbers = numbers[len(run) :]

    def _already_written(self, output: JoinOutput, numbers: Sequence[int]) -> set[str]:
        """The ids of the notifications of some documents that the log has, under these ids or under others.

        If the log has other ids for a document, an earlier query of the join has already answered that document.
        """
        made = defaultdict[tuple[str, int], set[str]](set)
        written = set[str]()
        columns = output.notifications.select(["subscription_id", "document", "notification_id"])
        for name, position, notification_id in zip(*columns.to_pydict().values(), strict=True):
            made[name, numbers[position]].add(notification_id)
        for key, ids in made.items():
            written |= ids & self._written if self._written_for.get(key, set()) <= ids else ids
        return written

    def _note_gaps(self, clock_us: int, start_us: int) -> None:
        """Find the gaps in the windows, also before `start_us`. Retention goes on during a replay, so this is last."""
        complete_since = completeness.complete_since(self._store, self._streams)
        joins = dict(self.state.joins)
        deleted = [Gap(stream, since, is_deleted=True) for stream, since in complete_since.items()]
        selective = sorted(filter(self._reads, self._selective_streams()))
        now_us = to_microseconds(self._memory.now()) if clock_us == -FOREVER_US else clock_us
        # For undated documents, time has gone on since the last one, and retention has followed it.
        passed_us = now_us if any(self.is_dated.values()) else max(now_us, to_microseconds(self._memory.now()))
        if self.is_resumed and self._can_hold:
            now_us = min(now_us, *(row.paused_us for row in self.rebuilds))
            passed_us = min(passed_us, *(row.paused_us for row in self.rebuilds))
        for row in self.rebuilds:
            name = row.subscription_id
            outline = outline_of(self._engine.index, row.subscription_id)
            assert outline is not None
            needed_us = max(now_us - self._longest_us, row.began_us or -FOREVER_US)
            gaps = list(deleted)
            if (widened_us := self._widened_us[name]) > -FOREVER_US:
                gaps += (Gap(stream, from_microseconds(widened_us), is_deleted=False) for stream in selective)
            gaps = sorted((gap for gap in gaps if needed_us < to_microseconds(gap.until)), key=attrgetter("until"))
            start_of_window = from_microseconds(max(passed_us - self._longest_us, 0))
            self.gaps[name] = [gap for gap in gaps if not gap.is_deleted or start_of_window < gap.until]
            of_replies = (gap for gap in gaps if outline.reads_derived or outline.streams[-1] in (None, gap.stream))
            # The window of a late request may begin before the replay does.
            complete_us = max([start_us, *(to_microseconds(gap.until) for gap in of_replies)])
            joins[name] = joins[name]._replace(uncertain_until_us=complete_us + self._absence_span_us(name))
        self.state.joins = joins

    def _absence_span_us(self, name: str) -> int:
        """The length of the window of an absence; 0 for any other join."""
        outline = outline_of(self._engine.index, name)
        assert outline is not None
        lower_us, upper_us = outline.windows_us[-1] if outline.is_absence else (0, 0)
        return (upper_us or 0) - (lower_us or 0)


def is_new(rebuild: Any) -> bool:
    """Whether a row of `join_rebuilds.due` is that of a join which has had no state."""
    return rebuild.former is None and rebuild.paused_document is None


def _looks_back(engine: JoinEngine, name: str) -> bool:
    return (outline := outline_of(engine.index, name)) is not None and outline.looks_back


def _wanted(index: _core.Index, name: str) -> object:
    """A value that is equal for two joins which want the same documents; None if the index lacks the join."""
    if (table := as_table(index, name)) is None or (extent := index.join_extent(name)) is None:
        return None
    return pa.record_batch(_core.conditions(table)).to_pylist(), extent[0]


def _reach_us(source: _core.Index, index: _core.Index, names: Sequence[str]) -> int:
    """Copy the publishers that some joins need into their index, and return how far back the joins reach."""
    found = add_publishers(source, index, names)
    publishers = [name for name in found if len(found) > 1 and index.published_stream(name)]
    upstream_us = sum(reach_us(index, name) for name in publishers)
    return min(max(reach_us(index, name) for name in names) + upstream_us, FOREVER_US)
