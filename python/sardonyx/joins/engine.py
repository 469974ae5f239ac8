"""`JoinEngine`: the only door to the core's join state. Every runner joins through it."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from datetime import datetime, time
from itertools import repeat
from typing import Any, NamedTuple

lazy import pyarrow as pa

from sardonyx import _core
from sardonyx.inputs.given_times import as_text, in_zone, is_local
from sardonyx.joins.declared_times import (
    common_zone,
    new_state,
    split_time_zones,
    streams_with_other_zones,
    time_zones,
    with_time_zones,
)
from sardonyx.joins.output import TIME_WARNINGS, Joined, JoinOutput, JoinWarning, WarningLog
from sardonyx.joins.progress import InputProgress
from sardonyx.joins.reception import Arrived, Timing
from sardonyx.model import Notification, to_microseconds
from sardonyx.notification_objects import from_rows, letters_of
from sardonyx.setting_values import MatcherName
lazy from sardonyx.joins.rebuilt import RebuiltState, combined, main_part, pack, unpack

__all__ = [
    "JoinEngine",
    "Matching",
    "Objects",
    "Pause",
    "StreamSet",
    "core_state",
    "join_in_step",
    "replayed",
    "warn_of_separate_patterns",
]

_FOR_OWNERS = (
    "belated_reply",
    "hot_key",
    "tie",
    "uncertain_result",
    "unfindable_name",
    "unreadable_value",
)
_MANY_PATTERNS = 100
_UNLIMITED = 2**62

type Objects = tuple[Joined, _core.View]
"""The output of a call, and the subscriptions at the time of that call."""


def warn_of_separate_patterns(before: int, index: _core.Index) -> None:
    """Log if an earlier state has left an index with many separate patterns, and with more than it had `before`."""
    if (count := index.separate_join_patterns) >= _MANY_PATTERNS and count > before:
        logging.getLogger("sardonyx").warning(
            "%s blocks of joins have lists or similar conditions, and each stores its own copy of the nodes that it "
            "selects, which can fill the join state. These joins continue the state of an earlier release. To share "
            "their nodes, remove them and register them again, which empties their state (docs/internals/joins.md)",
            f"{count:,}",
        )


def core_state(saved: bytes) -> bytes:
    """What the core has saved for the main engine, within the result of `JoinEngine.save`."""
    return main_part(split_time_zones(saved)[0])


def replayed(saved: bytes, log: bytes) -> bytes:
    """Apply logged changes to a state from `JoinEngine.save`, and return the new state. Raises `IndexFormatError`."""
    state, zones = split_time_zones(saved)
    return with_time_zones(_core.replay_join_log(state, log), zones)


class Matching(NamedTuple):
    """How filters and transformations are asked in the same parse: these arguments of `Index.match_batch`."""

    matcher: str
    sharing: int
    routing: _core.Index | None
    hits: bool


class StreamSet(NamedTuple):
    """The streams that some joins read, which have a time of their own. Times are microseconds."""

    stream_set_id: int
    """A hash of the names of the streams and of the paths of the blocks without one, the same in every process."""
    streams: Sequence[str | None]
    """These streams, and those from which they are derived; None stands for any stream in which a path may occur."""
    clock_us: int | None
    """The largest timestamp of the streams; None before their first document."""
    watermark_us: int | None
    """Documents before this time are late for the joins."""
    next_deadline_us: int | None
    """The earliest due time. For a dated document, it includes the lag behind undated documents."""
    has_absences: bool
    """Whether any of the joins has `NOT FOLLOWED BY`."""
    has_only_dates: bool = False
    """Whether its documents have stated dates, and no time of day."""
    lateness_us: int = 0
    """The lateness that applies now: 0 after only undated documents."""
    found_streams: Sequence[str | None] = ()
    """The streams in which the paths have occurred so far; None stands for the documents without a stream."""
    family_id: int | None = None
    """The id without the paths. Stored times and advances may have it in place of `stream_set_id`."""

    def reads(self, stream: str | None) -> bool:
        """Whether the joins may get documents of a stream, and so wait for its inputs."""
        return None in self.streams or stream in self.streams

    def follows(self, stream: str | None) -> bool:
        """Whether every document of a stream moves its time."""
        return stream in self.found_streams or (stream is not None and stream in self.streams)


class Pause(NamedTuple):
    """What absences must allow for, if documents are stamped with their arrival or can be sent again."""

    down: Sequence[tuple[int, int]]
    """The starts and ends of the times in which no document could arrive."""
    lasting: Sequence[tuple[str | None, int]]
    """The streams (None: all) that pause now, each with the start of its pause. Other pauses end."""
    dated: Sequence[str]
    """The streams whose documents state their own time, and so are partners only within the plain window."""
    read: Sequence[tuple[str | None, int | None]]
    """The streams with sources, each with its frontier: the time up to which these have been read (None: as before)."""
    documents_follow: bool
    """Whether documents are about to be joined. Otherwise the frontiers move only for the sake of a deadline."""
    separate: Sequence[str] = ()
    """The streams of `read` whose sources carry no other stream, so that their order against others is unknown."""


class JoinEngine:
    """The joins of an index with their state: buffered witnesses, open deadlines, totals and watermarks.

    Each set of streams that a join reads has its own watermark. A runner feeds the engine with documents, reports how
    far its inputs have been read, and stores what comes out. All times are microseconds. Thread-safe; the properties
    and `stats` do not wait for documents that are being joined. All calls include the `rebuilt` states.

    >>> from sardonyx import Broker, Document
    >>> broker = Broker()
    >>> broker.register("unshipped", "/order[id->a] NOT FOLLOWED BY{a = b, 1 h} /ship[id->b]", language="xscl")
    >>> _ = broker.publish(Document("o1", "<order><id>7</id></order>"))
    >>> broker.joins.advance(2**62, 0).notifications["key"].to_pylist()
    [['7']]
    """

    def __init__(
        self, index: _core.Index, settings: Mapping[str, Any], cost_limit: int,
        new_index: Callable[[], _core.Index] = _core.Index,
    ) -> None:  # fmt: skip
        """An empty state; `settings` are those of `JoinSettings.for_core`. Raises `SettingsError`.

        `new_index` makes an empty index with the limits of `index`.
        """
        self.index, self.settings, self._cost_limit, self._new_index = index, dict(settings), cost_limit, new_index
        self.rebuilt: Sequence[RebuiltState[JoinEngine]] = ()
        """The states that answer for some edited joins. Only the service has any, and changes them on one thread."""
        self._followed_generation = -1
        self.has_joined = False
        """Whether it gets the documents of a `Broker`: it does from the first on that is published to a join."""
        self.for_owners: set[JoinWarning] = set()
        """The warnings about subscriptions. A runner that shows these to their owners takes them out."""
        self.for_operator: dict[str, str] = {}
        """A subject for each kind of warning about streams. A runner that shows these to its operator removes them."""
        self.logs_warnings = True
        """False for a join that no user has written, and whose warnings nobody could act on."""
        self._state = new_state({**settings, "cost_limit": cost_limit})
        self._warnings = WarningLog()

    def new_engine(self) -> JoinEngine:
        """An engine with the same settings and limits, which has no joins. Stored joins keep UTC there too."""
        engine = JoinEngine(self._new_index(), self.settings, self._cost_limit, self._new_index)
        engine._state.keep_utc_like(self._state)
        return engine

    def attach(self, state: RebuiltState[JoinEngine]) -> None:
        """Let a state answer for its joins from now on. It must have had all documents so far."""
        for earlier in self.rebuilt:
            earlier.joins = {name: settled for name, settled in earlier.joins.items() if name not in state.joins}
        self.rebuilt, self._followed_generation = (*self.rebuilt, state), -1
        self.follow_index()

    def follow_index(self) -> Sequence[RebuiltState[JoinEngine]]:
        """Take edited and removed joins out of the rebuilt states, and return the states that remain."""
        if self.rebuilt and self._followed_generation != (generation := self.index.generation):
            for state in self.rebuilt:
                state.follow(self.index)
            self.rebuilt, self._followed_generation = [state for state in self.rebuilt if state.joins], generation
        return self.rebuilt

    def _with_rebuilt(self, output: JoinOutput, outputs: Sequence[JoinOutput]) -> JoinOutput:
        """Merge the `outputs` of the rebuilt states into that of the main state."""
        parts = [state.own_part(own) for state, own in zip(self.rebuilt, outputs, strict=True)]
        for state in self.rebuilt:
            output = state.other_part(output)
        return combined([output, *parts])

    def _joined(self, answers: Sequence[Mapping[str, Any]]) -> JoinOutput:
        """The output of some documents, given the core's answers for the main state and for each rebuilt state."""
        output, *outputs = map(JoinOutput.of, answers)
        if outputs:
            output = self._with_rebuilt(output, outputs)
            self.rebuilt = [state for state in self.rebuilt if state.is_needed()]
        return self._noted(output)

    def time_to_advance_us(self, moment: datetime) -> int:
        """A time that the user has given for an advance. Raises `ValueError` if a zone is missing, and matters."""
        if (zone := common_zone(self.settings)) is not None:
            moment = in_zone(moment, zone)
        time_us = to_microseconds(moment)
        has_no_zone = is_local(moment)
        if has_no_zone and moment.time() == time.min:  # a date needs none
            return time_us
        if not self._state.is_ambiguous_advance(self.index, time_us, has_no_zone):
            return time_us
        if has_no_zone:
            raise ValueError(
                f"the time {as_text(moment)} has no time zone, but joins must compare it with the real clock or with "
                "times that have one. Give it a zone, or set time_zone"
            )
        raise ValueError(
            f"joins must compare the time {as_text(moment)} with the times of documents that have no time zone. Set "
            "time_zone to the zone of these documents, or to UTC"
        )

    def keep_utc(self) -> None:
        """Let the current joins read local times as UTC, to replay documents that were once joined that way."""
        self._state.keep_utc(self.index)

    def used_streams(self) -> list[str]:
        """The named streams that have had a document."""
        return self._state.used_streams()

    def set_lateness(self, lateness_us: int) -> None:
        """Go on with another `lateness`; no watermark goes back. For the service. A change copies the whole state."""
        if lateness_us == self.settings["lateness_us"]:
            return
        settings = self.settings | {"lateness_us": lateness_us}
        changed = new_state({**settings, "cost_limit": self._cost_limit})
        changed.restore(self.index, self._state.save(self.index))
        changed.keep_utc_like(self._state)
        self.settings = settings
        self._state = changed
        for state in self.rebuilt:
            state.engine.set_lateness(lateness_us)

    def assume_undated_except(self, dated: Collection[str]) -> None:
        """For a restored state that does not tell the kinds of its documents: only these streams were dated."""
        for engine in (self, *(state.engine for state in self.rebuilt)):
            engine._state.assume_undated_except(list(dated))

    def join(
        self, arrived: Arrived, together: bool = False, threads: int = 1, matching: Matching | None = None
    ) -> JoinOutput:
        """Join documents, each as a batch of its own or all `together`, so that none makes another late.

        `arrived` is from a `Reception` with the same `ahead` and `timestamps`. With `matching`, only the output's
        `matched` reports what cannot be parsed, and a document with a null id is not joined.
        """
        reception = (arrived.arrivals_us, arrived.now_us, arrived.trees, arrived.undated)
        given = (*arrived.columns, together, threads, *reception, matching)
        marks = (arrived.time_forms, arrived.places)
        answers = [self._state.publish(self.index, *given, *marks)]
        if (states := _core_states(self.follow_index())) and (count := len(arrived.payloads)):
            readers = [list(range(len(states)))] * count
            _, found = _core.join_in_step(states, readers, *arrived.columns, *reception, _UNLIMITED, _UNLIMITED, *marks)
            answers += (found[number] for number in range(len(states)))
        return self._joined(answers)

    def advance_objects(self, time_us: int, now_us: int, stream_sets: Sequence[int] | None) -> Objects | None:
        """As `advance`, with Python objects; None if there are none. It needs Arrow only for `rebuilt` states."""
        if self.follow_index():
            output = self.advance(time_us, now_us, stream_sets=stream_sets)
            return output.objects(now_us), output.view or self.index.view()
        rows, rest = self._state.advance_rows(self.index, time_us, now_us, stream_sets)
        if rest is not None:
            return self.objects(from_rows(rows), rest, None)
        return (Joined.of(from_rows(rows), (), (), (), 0), self.index.view()) if rows else None

    def join_one(
        self,
        payload: bytes | str,
        stream: str | None,
        now_us: int | None,
        names: _core.Names,
        matcher: MatcherName,
        hits: bool,
        fields: _core.FieldReader | None,
        place: int,
        timing: Timing,
    ) -> _core.Answer:
        """`join` for one document and an engine without `rebuilt` states. Give the answer's `JoinRest` to `objects`."""
        return self._state.publish_one(self.index, payload, stream, now_us, names, matcher, hits, fields, place, timing)

    def objects(self, notifications: list[Notification], rest: _core.JoinRest, document_id: str | None) -> Objects:
        """The output of one document or of an advance, as Python objects. Its warnings are logged."""
        derived, errors, repetitions, warnings, view, now_us = rest
        if warnings:
            self._warn([JoinWarning(*each) for each in warnings])
        return Joined.of(notifications, derived, repeat(now_us), letters_of(errors, document_id), repetitions), view

    def join_witnesses(self, witnesses: pa.Table, arrival_us: int | None) -> JoinOutput:
        """Join what `Extractor.witnesses` gave with the same index, as one batch that arrived at `arrival_us`.

        An additional boolean column `undated` marks the documents whose timestamp is only their arrival.
        """
        return self._joined([self._state.hear(self.index, witnesses, arrival_us=arrival_us)])

    def report_progress(self, inputs: Iterable[InputProgress]) -> bool:
        """Replace the list of the inputs that are not caught up; returns whether that is a change.

        The report is part of the saved state. It holds from the next document or advance on, and may count the
        documents of the next batch if these are joined `together`.
        """
        inputs = list(inputs)
        changes = [state.engine.report_progress(inputs) for state in self.rebuilt]
        return self._state.report_progress(self.index, inputs) or any(changes)

    def advance(
        self, time_us: int, now_us: int, held: Sequence[str] = (), limit: int | None = None,
        stream_sets: Sequence[int] | None = None,
    ) -> JoinOutput:  # fmt: skip
        """Fire what is due before a time, but not past the progress of an input. No watermark moves.

        Derived documents arrive at `now_us`. Deadlines that may depend on a `held` stream stay open, and so do those
        that are not of the `stream_sets`, if these are given. No further deadline fires once there are `limit`
        notifications, errors and derived documents.

        With `stream_sets`, the time counts as that of a runner's clock: where dated documents lag behind undated ones,
        their deadlines wait for that lag. Otherwise the time is believed.
        """
        given = (time_us, now_us, list(held), limit, stream_sets)
        if not (rebuilt := self.follow_index()):
            return self._noted(JoinOutput.of(self._state.advance(self.index, *given)))
        states, rounds, count = [(self._state, self.index), *_core_states(rebuilt)], list[JoinOutput](), 0
        while True:  # results that are left out must not look like the end of what is due
            outputs = [JoinOutput.of(state.advance(index, *given)) for state, index in states]
            if not (output := self._with_rebuilt(outputs[0], outputs[1:])).is_empty or output.warnings or not rounds:
                rounds.append(output)
            count += output.row_count
            if limit is None or count >= limit or all(each.row_count < limit for each in outputs):
                return self._noted(combined(rounds))

    def pause(self, now_us: int, pause: Pause) -> bool:
        """Begin and end pauses, and move frontiers; returns whether anything has changed.

        Pauses do not count towards the windows of absences, and absences wait for the frontiers. After the first call,
        late documents can still open and end absences.
        """
        changes = [state.engine.pause(now_us, pause) for state in self.rebuilt]
        return self._state.pause(self.index, now_us, *pause) or any(changes)

    def pauses(self, stream: str | None) -> list[tuple[int, int]]:
        """The starts and ends of the pauses of a stream (None: of any), oldest first; none if the stream is dated."""
        return self._state.pauses(stream)

    def after_uptime(self, start_us: int, length_us: int) -> int:
        """The moment that is `length_us` after `start_us`, if the times that were `Pause.down` do not count."""
        return self._state.after_uptime(start_us, length_us)

    def stream_sets(self) -> list[StreamSet]:
        """The time of each set of streams that a join reads."""
        found = {each[0]: StreamSet(*each) for each in self._state.stream_sets(self.index)}
        for other in (each for state in self.rebuilt for each in state.engine.stream_sets()):
            if (own := found.get(other.stream_set_id)) is not None:
                next_us = _earliest([own.next_deadline_us, other.next_deadline_us])
                # The clock of the main state stands still while none of its joins reads these streams.
                clock_us = max((each.clock_us for each in (own, other) if each.clock_us is not None), default=None)
                used = (each.lateness_us for each in (own, other) if each.clock_us is not None)
                streams = list(dict.fromkeys((*own.found_streams, *other.found_streams)))
                merged = own._replace(clock_us=clock_us, next_deadline_us=next_us, found_streams=streams)
                found[own.stream_set_id] = merged._replace(lateness_us=max(used, default=own.lateness_us))
        return list(found.values())

    def stream_sets_reading(self, streams: Collection[str | None]) -> list[int]:
        """The ids of the stream sets that may get documents of some streams."""
        return [each.stream_set_id for each in self.stream_sets() if any(map(each.reads, streams))]

    def pending(self, subscription_id: str, limit: int) -> tuple[int, list[tuple[list[str], int]]]:
        """How many things a subscription waits for, and the document ids and due times of the `limit` earliest."""
        for state in self.rebuilt:
            if state.answers_for(self.index, subscription_id):
                _, listed = state.engine.pending(subscription_id, state.engine.pending(subscription_id, 0)[0])
                listed = [each for each in listed if state.notifies(subscription_id, "".join(each[0][-1:]), each[1])]
                return len(listed), listed[:limit]
        return self._state.pending(self.index, subscription_id, limit)

    def warn_of_uncertain(self, subscription_ids: Iterable[str]) -> None:
        """Add the warning `uncertain_result` for each of these joins whose results can suppress a notification."""
        names = self._state.suppressing_publishers(self.index, list(subscription_ids))
        self.for_owners.update(JoinWarning("uncertain_result", name) for name in names)

    def due_before(self, time_us: int, most: int, stream_sets: Sequence[int] | None = None) -> int:
        """How many deadlines an `advance` would fire, counted up to `most`."""
        others = sum(state.engine.due_before(time_us, most, stream_sets) for state in self.rebuilt)
        return min(self._state.due_before(time_us, most, stream_sets) + others, most)

    def next_due_us(self) -> int | None:
        """As `next_deadline_us`, but postponed by the pauses so far."""
        return _earliest([self._state.next_due_us(self.index), *(state.engine.next_due_us() for state in self.rebuilt)])

    @property
    def next_deadline_us(self) -> int | None:
        """The earliest due time; None if nothing is pending."""
        return _earliest([self._state.next_deadline_us, *(state.engine.next_deadline_us for state in self.rebuilt)])

    @property
    def open_deadlines(self) -> int:
        """How many deadlines are open."""
        return self.stats()["join_deadlines"]

    @property
    def clock_us(self) -> int | None:
        """The largest timestamp of all streams; None before the first document."""
        return self._state.clock_us

    @property
    def lateness_us(self) -> int:
        """`StreamSet.lateness_us` for all streams together."""
        return self._state.lateness_us

    @property
    def watermark_us(self) -> int | None:
        """The largest watermark; None before the first document."""
        return self._state.watermark_us

    def stats(self) -> dict[str, int]:
        """Counters and sizes, all named `join_...`; docs/internals/joins.md describes each."""
        stats = self._state.stats()
        for other in (state.engine.stats() for state in self.rebuilt):
            for name in ("join_deadlines", "join_state_bytes"):
                stats[name] += other[name]
        return stats

    def save(self, log_bytes: int = 0) -> bytes:
        """The state as bytes, for an engine of the same index or of a later generation.

        With `log_bytes`, later changes are logged, and at most that many bytes may wait for `take_changes`.
        """
        saved = _core.begin_join_log(self._state, self.index, log_bytes) if log_bytes else self._state.save(self.index)
        return with_time_zones(pack(saved, self.follow_index()), time_zones(self.settings))

    def take_changes(self) -> bytes | None:
        """The next bytes of the log, for `replayed`. None if the log has ended, so that only `save` has the state."""
        return None if self.rebuilt else _core.take_join_log(self._state, self.index)

    def restore(self, saved: bytes, *, checks_time_zones: bool = True) -> tuple[list[str], list[str]]:
        """Continue with what `save` gave. Raises `IndexFormatError`, and then nothing has changed.

        Returns the ids of the saved joins whose state is dropped: those that have changed, and those that are missing.
        """
        separate = self.index.separate_join_patterns
        saved, former_zones = split_time_zones(saved)
        saved, rebuilt = unpack(saved, self.index, self.new_engine)
        dropped = self._state.restore(self.index, saved)
        self.rebuilt, self._followed_generation = rebuilt, -1
        self.has_joined = self.clock_us is not None
        warn_of_separate_patterns(separate, self.index)
        if checks_time_zones:
            self._check_time_zones(former_zones)
        return dropped

    def _check_time_zones(self, former_zones: Mapping[str | None, str]) -> None:
        """Warn if the restored timestamps of a stream were read in another zone than its new timestamps will be."""
        changed_streams = streams_with_other_zones(former_zones, time_zones(self.settings))
        running = [each for each in self.stream_sets() if each.clock_us is not None] if changed_streams else []
        for stream in changed_streams:
            if any(stream is None or stream_set.reads(stream) for stream_set in running):
                subject = "the documents" if stream is None else f"the stream {stream!r}"
                self._warn([JoinWarning("time_zone_changed", subject)])

    def _noted(self, output: JoinOutput) -> JoinOutput:
        if output.warnings:
            self._warn(output.warnings)
        return output

    def _warn(self, warnings: Sequence[JoinWarning]) -> None:
        if self.logs_warnings:
            self._warnings.add(Counter(warnings))
        self.for_owners.update(each for each in warnings if each.kind in _FOR_OWNERS)
        self.for_operator.update(each for each in warnings if each.kind in TIME_WARNINGS)


def _earliest(times_us: Iterable[int | None]) -> int | None:
    return min((time_us for time_us in times_us if time_us is not None), default=None)


def _core_states(rebuilt: Iterable[RebuiltState[JoinEngine]]) -> list[tuple[_core.JoinState, _core.Index]]:
    return [(state.engine._state, state.engine.index) for state in rebuilt]


def join_in_step(
    engines: Sequence[JoinEngine], readers: Sequence[Sequence[int]], arrived: Arrived, size_limit: int,
    follow_up_limit: int,
) -> tuple[int, dict[int, JoinOutput]]:  # fmt: skip
    """`JoinEngine.join` for several engines; `readers` has for each document the places of the engines that get it.

    All stop after the same document: when the notifications reach `size_limit` (see `Index.match_batch`), or when
    `follow_up_limit` documents have caused errors or derived documents. Returns how many documents were joined, and by
    its place the output of each engine that got any.
    """
    states = [(each._state, each.index) for each in engines]
    further: dict[int, range] = {}
    for at, engine in enumerate(engines):
        if engine.rebuilt:
            further[at] = range(len(states), len(states := states + _core_states(engine.follow_index())))
    if further:
        readers = [[*own, *(place for at in own for place in further.get(at, ()))] for own in readers]
    given = (*arrived.columns, arrived.arrivals_us, arrived.now_us, arrived.trees, arrived.undated)
    count, answers = _core.join_in_step(
        states, readers, *given, size_limit, follow_up_limit, time_forms=arrived.time_forms
    )
    places = {at: (at, *further.get(at, ())) for at in answers if at < len(engines)}
    return count, {at: engines[at]._joined([answers[place] for place in own]) for at, own in places.items()}
