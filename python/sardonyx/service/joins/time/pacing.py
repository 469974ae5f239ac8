"""Decides which documents wait in the `JoinQueues`, and when they are joined.

A document that is ahead of a hold cannot expire. It is still joined at once while the state is small, so that its pairs
are not delayed. Otherwise it waits until the hold has reached it, which merges the inputs by event time. An
input has reached a document at the latest when it catches up afterwards, so no wait depends on the time of a join.

The queue is one more input of its owner's joins. Documents leave it sorted by time, and are named in the log for a
replay. They do not wait beyond `hold_timeout`, because one dead source would then stop the owner's other joins for
good. Pausing the faster source would delay filters, and one queue for all owners would let one tenant delay the others.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import UTC, datetime
from functools import cache
from itertools import accumulate
from typing import NamedTuple

from sardonyx.inputs.batch import as_batch
from sardonyx.joins.engine import JoinEngine, StreamSet
from sardonyx.joins.extraction import stated_times
from sardonyx.joins.progress import InputProgress
from sardonyx.model import Document, to_microseconds
from sardonyx.publishing.identity import backlog_of
from sardonyx.service.joins.engines.deadlines import Deadlines
from sardonyx.service.joins.engines.join_state import tenant_key
from sardonyx.service.joins.time.input_reports import Arrivals
from sardonyx.service.joins.time.timekeeper import Timekeeper
from sardonyx.service.notices.conditions import Conditions
from sardonyx.service.settings import ServiceSettings
from sardonyx.store import Store
from sardonyx.store.joins import join_queue
from sardonyx.store.joins.join_queue import Entry
from sardonyx.store.reading import history

__all__ = ["Pacing"]

_SMALL_BYTES = 2**20
"""While an input reads a backlog, a larger state gets no documents that are ahead of that input.

An eighth of the state's limit takes its place if that is less. If the slower input is only quiet or failing, documents
wait from half to three quarters of the limit on, depending on the state's usual size; see `Pacing._thresholds`.
"""
_PAGE_ROWS = 500
"""The most documents that leave a queue in one transaction."""
_PAGE_BYTES = 2 * 2**20
"""The most `_estimated_bytes` of these documents."""
_NEVER_US = -(2**62)
_FOREVER_US = 2**62
_OVERFLOW = (
    "The documents that wait for a slower source exceed join_queue_bytes ({:,}), so the earliest are joined without "
    "waiting. If they fill the join state, notifications are marked as uncertain, and documents get dead letters. "
    "Repair that source, or have the operator raise the setting"
)


class _QueueThresholds(NamedTuple):
    """The state sizes, in bytes, from which documents are queued."""

    for_backlogs: int
    """Applies to documents that are ahead of an input which reads a backlog."""
    for_all: int
    """Applies to documents that are ahead of any input, even a quiet, seldom polled or failing one."""


class _SizeSamples(NamedTuple):
    """Samples of the size of a state. A sample is settled once all inputs have caught up after it was taken."""

    settled_bytes: int
    sampled_bytes: int
    sampled_at: datetime


class Pacing:
    """Keeps each owner's join state small while one input is behind the others.

    `must_wait` says which new documents to queue, and `next_page` which queued documents to join. Both
    compare the state's size with thresholds, which `tick` adapts to the room that the owner's windows usually need. Use
    it on the publishing thread.
    """

    def __init__(
        self,
        store: Store,
        settings: ServiceSettings,
        deadlines: Deadlines,
        timekeeper: Timekeeper,
        conditions: Conditions,
    ) -> None:
        self._store = store
        self._settings = settings
        self._conditions = conditions
        self._deadlines = deadlines
        self._timekeeper = timekeeper
        self._queues = timekeeper.queues
        self._usage: dict[str, _SizeSamples] = {}
        self._shares: dict[str, int] = {}
        """For each tenant, the size up to which its state fits into the memory that all tenants share."""
        self._overflowed: set[str] = set()
        """The owners whose queue has exceeded its bound since it was last empty."""
        self._excused: dict[str, int] = {}
        """The owners whose state filled during a backlog or an outage, each with the size at which strikes resume."""

    def start(self, now: datetime) -> None:
        """Treat the sizes of the restored states as settled, except for owners with queued documents."""
        sizes = {
            owner: _state_bytes(engine) for owner, engine in self._deadlines.engines() if not self._queues.of(owner)
        }
        self._usage = {owner: _SizeSamples(size, size, now) for owner, size in sizes.items()}

    def tick(self, now: datetime) -> None:
        """Sample the sizes of the states. Call it after `Timekeeper.tick`."""
        sizes = {owner: _state_bytes(engine) for owner, engine in self._deadlines.engines()}
        self._usage = {owner: self._usage.get(owner) or _SizeSamples(0, size, now) for owner, size in sizes.items()}
        for owner, usage in self._usage.items():
            if self._timekeeper.has_read_past(owner, usage.sampled_at):
                self._usage[owner] = _SizeSamples(min(usage.sampled_bytes, sizes[owner]), sizes[owner], now)
        self._divide_shared_memory()
        self._overflowed.intersection_update(self._queues.owners())
        self._excused = {owner: size for owner, size in self._excused.items() if sizes.get(owner, 0) > size}

    def _divide_shared_memory(self) -> None:
        """Give each tenant an equal part of the free room, so that one batch for all tenants cannot exceed it."""
        sizes = {owner: _state_bytes(engine) for owner, engine in self._deadlines.engines() if owner}
        free_bytes = self._settings.broker.joins.state_bytes * 3 // 4 - sum(sizes.values())
        self._shares = {
            owner: size + free_bytes // len(sizes) if free_bytes > 0 else 0 for owner, size in sizes.items()
        }

    def is_overflowing(self, owner: str) -> bool:
        """Whether an owner's queue exceeds its bound."""
        return self._queues.payload_bytes(owner) > self._settings.join_queue_bytes

    def is_excused(self, owner: str) -> bool:
        """Whether an owner's state may be full because of a backlog or an outage, rather than because of its windows.

        The excuse lasts until the state has room again, since an undated backlog stays in the state for a whole window.
        The state has room once a quarter of its limit is free.
        """
        is_new = owner not in self._excused and (owner in self._overflowed or self._timekeeper.is_held(owner))
        if is_new and (engine := self._deadlines.engine(owner)) is not None:
            self._excused[owner] = engine.settings["state_bytes"] * 3 // 4
        return owner in self._excused

    def _thresholds(self, owner: str, engine: JoinEngine) -> _QueueThresholds:
        """Documents that are ahead may take half of the room that is usually free; the input behind needs the rest."""
        if owner and owner not in self._shares:
            self._divide_shared_memory()
        limit = engine.settings["state_bytes"]
        usage = self._usage.get(owner)
        settled_bytes = 0 if usage is None else usage.settled_bytes
        for_all = min((limit + settled_bytes) // 2, limit * 3 // 4, self._shares.get(owner, limit))
        return _QueueThresholds(min(limit // 8, _SMALL_BYTES, for_all), for_all)

    def must_wait(
        self, owner: str, documents: Sequence[Document], arrivals: Arrivals, queued: Sequence[InputProgress]
    ) -> dict[int, int]:
        """By position, the event times of those new documents that an owner's joins must not get yet.

        `queued` are the holds of the documents that the open transaction has already chosen to wait.
        """
        timekeeper = self._timekeeper
        queued = [*queued, *self._queues.progress(owner)]
        if not (timekeeper.has_inputs or queued) or (engine := self._deadlines.engine(owner)) is None:
            return {}
        size = _state_bytes(engine)
        thresholds = self._thresholds(owner, engine)
        costs = list(map(_estimated_bytes, as_batch(documents).payload_sizes()))
        has_backlog = timekeeper.has_backlog(owner)
        if not queued and size + sum(costs) < (thresholds.for_backlogs if has_backlog else thresholds.for_all):
            return {}
        if has_backlog and size >= thresholds.for_backlogs:
            timekeeper.follow_backlog(owner)
        if not (timekeeper.is_started and self._settings.join_queue_bytes):
            return {}
        stream_sets = engine.stream_sets()
        holds = timekeeper.source_progress(owner, arrivals) + timekeeper.retry_holds(owner, engine)
        reports = (queued, timekeeper.backlog_progress(owner, arrivals), holds)
        holds_of = cache(lambda stream: [_hold_us(stream, stream_sets, report) for report in reports])
        waiting = {}
        for position, time_us in self._event_times(documents) if any(reports) else ():
            if timekeeper.was_late_at_start(owner, documents[position].stream or "", time_us):
                continue
            queue_us, backlog_us, source_us = holds_of(documents[position].stream or "")
            if (
                time_us >= queue_us
                or (time_us > backlog_us and size >= thresholds.for_backlogs)
                or (time_us > source_us and size >= thresholds.for_all)
            ):
                waiting[position] = time_us
            elif time_us > source_us:
                size += costs[position]
        return waiting

    def _event_times(self, documents: Sequence[Document]) -> list[tuple[int, int]]:
        """The positions and times of the documents whose results do not depend on when they are joined.

        That excludes undated documents, timestamps in the future, and a first poll that must not notify.
        """
        dated = set(self._timekeeper.pauses.dated)
        now_us = to_microseconds(datetime.now(UTC))
        return [
            (position, time_us)
            for position, time_us in sorted(stated_times(self._settings.broker, documents).items())
            if time_us <= now_us and (documents[position].stream or "") in dated and not backlog_of(documents[position])
        ]

    def next_page(self, owner: str) -> list[tuple[Entry, Document]]:
        """The earliest of an owner's waiting documents that its joins can get now, sorted by time."""
        if not self._queues.of(owner):
            return []
        if (engine := self._deadlines.engine(owner)) is None:
            self._queues.discard(owner)
            return []
        if self.is_overflowing(owner) and owner not in self._overflowed:
            self._overflowed.add(owner)
            self._conditions.about(owner).event("join-queue-full", _OVERFLOW.format(self._settings.join_queue_bytes))
        if not (until_us := self._releasable(owner, engine)):
            return []
        shared_bytes = self._settings.broker.joins.state_bytes // (len(self._queues.owners()) if owner else 1)
        page_bytes = min(engine.settings["state_bytes"] // 8, shared_bytes // 2, _PAGE_BYTES)
        with self._store.reading() as connection:
            entries = join_queue.earliest(connection, tenant_key(owner), until_us, _PAGE_ROWS)
            totals = list(accumulate(_estimated_bytes(entry.payload_bytes) for entry in entries))
            del entries[max(bisect_right(totals, page_bytes), 1) :]
            documents = dict(history.documents_in(connection, [entry.document for entry in entries]))
        if not documents:  # another program has deleted them
            self._queues.invalidate()
        self._timekeeper.follow_backlog(owner)
        return [(entry, documents[entry.document]) for entry in entries if entry.document in documents]

    def _releasable(self, owner: str, engine: JoinEngine) -> dict[str, int]:
        """For each stream whose first waiting document can be joined, the time up to which its documents can."""
        queue = self._queues.of(owner)
        size = _state_bytes(engine)
        thresholds = self._thresholds(owner, engine)
        stream_sets = engine.stream_sets()
        holds_us = dict.fromkeys(queue, _FOREVER_US)
        if size >= thresholds.for_backlogs and not self.is_overflowing(owner):
            only_backlogs = size < thresholds.for_all
            retries = [] if only_backlogs else self._timekeeper.retry_holds(owner, engine)
            for stream, summary in queue.items():
                source_us = self._timekeeper.queue_hold_us(owner, stream, stream_sets, only_backlogs=only_backlogs)
                if (hold_us := min(source_us, _hold_us(stream, stream_sets, retries))) < summary.last_us:
                    holds_us[stream] = hold_us
        first_us = {stream: summary.first_us for stream, summary in queue.items()}
        until_us = _with_blocked_streams(first_us, holds_us, stream_sets)
        return {stream: time_us for stream, time_us in until_us.items() if first_us[stream] <= time_us}


def _state_bytes(engine: JoinEngine) -> int:
    return engine.stats()["join_state_bytes"]


def _estimated_bytes(payload_bytes: int) -> int:
    """A generous estimate of the bytes that a document adds to a state, which is measured again after each batch."""
    return 4 * payload_bytes + 1024


def _hold_us(stream: str, stream_sets: Iterable[StreamSet], report: Collection[InputProgress]) -> int:
    """The least progress of the inputs that hold a join which reads a stream."""
    readers = (stream_set for stream_set in stream_sets if stream_set.reads(stream))
    holds = (hold for reader in readers for hold in report if hold.holds and reader.reads(hold.stream))
    return min((_NEVER_US if hold.read_up_to_us is None else hold.read_up_to_us for hold in holds), default=_FOREVER_US)


def _with_blocked_streams(
    first_us: Mapping[str, int], holds_us: Mapping[str, int], stream_sets: Sequence[StreamSet]
) -> dict[str, int]:
    """Lower the holds of the waiting streams, given their first times: documents that stay hold their partners too.

    Streams are partners if one join follows both. The times of other streams may be any distance apart.

    >>> stream_sets = [StreamSet(0, streams, None, None, None, False) for streams in (["b", "c"], [None])]
    >>> _with_blocked_streams({"b": 20, "c": 15, "d": 15}, {"b": 10, "c": 90, "d": 90}, stream_sets)
    {'b': 10, 'c': 20, 'd': 90}
    """
    groups = {tuple(stream for stream in first_us if each.follows(stream or None)) for each in stream_sets}
    until_us = dict(holds_us)
    while True:
        lowered = dict(until_us)
        for partners in filter(None, groups):
            blocked_us = min(max(until_us[stream], first_us[stream]) for stream in partners)
            lowered |= {stream: min(lowered[stream], blocked_us) for stream in partners}
        if lowered == until_us:
            return until_us
        until_us = lowered
