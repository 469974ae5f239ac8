"""`JoinMemory`: what joins keep of earlier documents outlives the process, also one that is killed."""

from __future__ import annotations

import logging
import math
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable, Collection, Container, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from datetime import UTC, datetime
from functools import cache, partial
from itertools import groupby, islice
from operator import itemgetter
from typing import NamedTuple

from sardonyx.broker import Broker
from sardonyx.errors import SardonyxError
from sardonyx.joins.engine import JoinEngine, Pause
from sardonyx.joins.outline import outline_of
from sardonyx.joins.output import Joined
from sardonyx.joins.progress import InputProgress
from sardonyx.joins.rebuilt import RebuiltState
from sardonyx.joins.reception import Reception
from sardonyx.model import DeadLetter, Document, to_microseconds
from sardonyx.service.joins.engines.former_rules import join_as_logged
from sardonyx.service.joins.engines.usable_documents import first_usable_arrival_of
from sardonyx.settings import JoinSettings, microseconds
from sardonyx.store import Store, completeness
from sardonyx.store.db.fence import fence_of
from sardonyx.store.documents import write_letters
from sardonyx.store.joins import join_advances, join_periods, join_queue, join_rebuilds, join_snapshots
from sardonyx.store.joins.join_advances import Advance, Logged
from sardonyx.store.joins.join_periods import Period, period_of
from sardonyx.store.joins.join_snapshots import Snapshot
from sardonyx.store.reading import history
from sardonyx.store.scope import prefix_in, tenant_of
from sardonyx.store.tenants import Registration

__all__ = ["AddJoins", "JoinMemory", "tenant_key"]

AddJoins = Callable[[str, Sequence[Registration]], object]
"""Adds joins to those of an owner whose state is being rebuilt."""

_REPLAYED = 50
"""Documents that are in memory at a time during a replay."""
_GROUP_OWNERS = 200
"""The most snapshots in one transaction."""
_GROUP_BYTES = 16 * 2**20
_log = logging.getLogger("sardonyx")


class _Position(NamedTuple):
    """The numbers of the last document and the last advance that a state reflects."""

    document: int
    advance: int


class _Beginning(NamedTuple):
    """When some joins begin in a replay."""

    moment: datetime
    is_registration: bool
    """Otherwise it is their first usable arrival, and they must meet no document that has arrived earlier."""


class JoinMemory(ABC):
    """Keeps the state of joins as a snapshot from time to time, and as the documents and advances since then.

    Each owner of joins has a state and a snapshot of its own. An owner is named by the prefix of its stored ids, which
    is empty for the operator. Subclasses say which broker holds an owner's joins and which documents those get. Saving,
    restoring and rebuilding are the same for all owners, and every way back to a state goes through `_replay`.

    Methods that change or save state must run where documents are published, so that none is published meanwhile.
    `now` tells the time that retention goes by.
    """

    _threads = 1
    """How many threads a replay may use."""

    def __init__(self, store: Store, settings: JoinSettings, now: Callable[[], datetime]) -> None:
        self._store = store
        self._settings = settings
        self.now = now
        self._covered = history.last_document(store)
        """The number of the last document that the state reflects."""
        self._last_advance = join_advances.last(store)
        """The same for advances."""
        self._unsaved: set[str] = set()
        """The owners whose snapshot is outdated."""
        self._saved: dict[str, _Position] = {}
        """By owner, what its snapshot covers."""
        self._uncommitted: set[str] = set()
        """The owners whose state may reflect other documents or advances than the stored ones."""

    @abstractmethod
    def owners(self) -> list[str]:
        """The owners that have joins. Thread-safe."""

    def broker(self, owner: str) -> Broker | None:
        """The broker that holds an owner's joins, to look at; None if the owner has none. Thread-safe."""
        return self._broker_of(owner)

    def readable(self, owner: str) -> Collection[str] | None:
        """The streams of documents that an owner's joins may read; None for all."""
        return self._streams([owner])

    def given_to(self, owner: str, documents: Sequence[Document]) -> Sequence[int]:
        """The ascending positions of the documents that an owner's joins would get."""
        return self._route(documents).get(owner, ())

    @property
    def changed_owners(self) -> Collection[str]:
        """The owners whose state the next `commit` is about."""
        return self._uncommitted

    def join_ids(self, owner: str) -> set[str]:
        """The ids of an owner's stored joins that are in force."""
        return {each.subscription.subscription_id for each in self._registrations(owner)}

    @abstractmethod
    def attach(self, owner: str, state: RebuiltState[JoinEngine]) -> None:
        """Add a state that reflects all stored documents to an owner's engine, and save the engine."""

    @abstractmethod
    def _broker_of(self, owner: str) -> Broker | None:
        """The broker that holds an owner's joins and their state; None if the owner has no joins."""

    @abstractmethod
    def _streams(self, owners: Collection[str]) -> Collection[str] | None:
        """The streams that some owners' joins may read; None for all but those of tenants' notices."""

    @abstractmethod
    def _route(self, documents: Sequence[Document]) -> Mapping[str, Sequence[int]]:
        """By owner, the ascending positions of the documents that its joins get."""

    @abstractmethod
    def _registrations(self, owner: str) -> Sequence[Registration]:
        """An owner's stored joins that are in force."""

    @abstractmethod
    def _emptied(self, owners: Collection[str]) -> AbstractContextManager[AddJoins]:
        """Inside, the owners start without joins or state. Afterwards they have all joins, with the state reached."""

    def _read(self, owner: str) -> Iterator[tuple[str, Snapshot]]:
        """An owner's snapshots with where each is kept, the best first."""
        if (snapshot := join_snapshots.load(self._store, tenant_key(owner))) is not None:
            yield "the snapshot in the database", snapshot

    def _write(self, snapshots: Mapping[str, Snapshot | None]) -> None:
        """Replace the snapshots of some owners; None removes one."""
        join_snapshots.save(self._store, {tenant_key(owner): each for owner, each in snapshots.items()})

    def _save(self, owners: Iterable[str]) -> None:
        """Write the snapshots of those of some owners that are outdated."""
        for group in self._groups(self._unsaved.intersection(owners)):
            snapshots: dict[str, Snapshot | None] = dict.fromkeys(group)
            for owner in group:
                if (broker := self._broker_of(owner)) is not None:
                    snapshots[owner] = Snapshot(self._covered, broker.joins.save(), self._last_advance)
            self._write(snapshots)
            self._unsaved.difference_update(group)
            self._note_saved(group)

    def _note_saved(self, owners: Iterable[str]) -> None:
        self._saved |= dict.fromkeys(owners, _Position(self._covered, self._last_advance))

    def saved_positions(self) -> list[tuple[int, int]]:
        """For each owner, the numbers of the last document and advance that its snapshot covers. Thread-safe."""
        return [self._saved.get(owner, (0, 0)) for owner in self.owners()]

    def unsaved(self) -> list[list[str]]:
        """The owners whose snapshot is outdated, in groups that are quick to save. Thread-safe."""
        return self._groups(list(self._unsaved))

    def _groups(self, owners: Iterable[str]) -> list[list[str]]:
        groups: list[list[str]] = []
        size = 0
        for owner in owners:
            if not groups or size > _GROUP_BYTES or len(groups[-1]) == _GROUP_OWNERS:
                groups.append([])
                size = 0
            groups[-1].append(owner)
            if (broker := self._broker_of(owner)) is not None:
                size += broker.joins.stats()["join_state_bytes"]
        return groups

    def fire(self, owner: str, advance: Advance) -> Joined | None:
        """Make one call of an advance; None if nothing was due. Otherwise log it and `commit`, or `repair`."""
        if (broker := self._broker_of(owner)) is None:
            return None
        engine = broker.joins
        was_committed = owner not in self._uncommitted
        before = (engine.next_deadline_us, engine.open_deadlines)
        self._uncommitted.add(owner)
        joined = _advanced(engine, advance)
        if len(joined) or before != (engine.next_deadline_us, engine.open_deadlines):
            return joined
        if was_committed:
            self._uncommitted.discard(owner)
        return None

    def pause(self, owner: str, time_us: int, pause: Pause) -> bool:
        """Tell an owner's joins of outages; returns whether they changed. Then log that and `commit`, or `repair`."""
        broker = self._broker_of(owner)
        if is_changed := broker is not None and broker.joins.pause(time_us, pause):
            self._uncommitted.add(owner)
        return is_changed

    def report_progress(self, owner: str, inputs: Sequence[InputProgress]) -> bool:
        """As `pause`, for the progress of their inputs."""
        broker = self._broker_of(owner)
        if is_changed := broker is not None and broker.joins.report_progress(inputs):
            self._uncommitted.add(owner)
        return is_changed

    def commit(self, last_document: int, last_advance: int = 0) -> None:
        """Note that the documents and advances which joins have met are stored, up to these numbers."""
        self._covered = max(self._covered, last_document)
        self._last_advance = max(self._last_advance, last_advance)
        self._unsaved |= self._uncommitted
        self._uncommitted = set()

    def repair(self) -> None:
        """Restore the state of owners whose joins have met documents that were not stored after all.

        If that fails, as it does while the database is away, the next call tries again.
        """
        if not self._uncommitted:
            return
        if (fence := fence_of(self._store.engine)) is not None:
            fence.check()  # otherwise the documents since the snapshots are another process's
        with self._replaying(self._uncommitted) as periods:
            owners = filter(self._has_joins, self._uncommitted)
            covered = {owner: self._load(owner, periods) for owner in owners}
            self._replay({owner: position for owner, position in covered.items() if position is not None}, periods)
        if lost := [owner for owner, position in covered.items() if position is None]:
            self._rebuild(lost)
        self._uncommitted = set()

    def _catch_up(self) -> None:
        """A snapshot must cover what other processes have stored, or it could replace a better one of theirs."""
        self.repair()
        last = _Position(history.last_document(self._store), join_advances.last(self._store))
        if last.document > self._covered or last.advance > self._last_advance:
            with self._replaying(owners := self.owners()) as periods:
                self._replay(dict.fromkeys(owners, _Position(self._covered, self._last_advance)), periods)
            self.commit(*last)

    def _has_joins(self, owner: str) -> bool:
        return self._broker_of(owner) is not None

    @contextmanager
    def _replaying(self, owners: Collection[str]) -> Iterator[Sequence[Period]]:
        """Gives the periods of the log. Inside, the owners' engines may take the lateness of any of these."""
        try:
            yield join_periods.load(self._store, self._settings)
        finally:
            for broker in map(self._broker_of, owners):
                if broker is not None:
                    broker.joins.set_lateness(microseconds(self._settings.lateness))

    def _load(self, owner: str, periods: Sequence[Period]) -> _Position | None:
        """Load an owner's best readable snapshot; returns what it covers, or None without one."""
        broker = self._broker_of(owner)
        assert broker is not None
        for place, snapshot in self._read(owner):
            period = period_of(periods, document=snapshot.document, advance=snapshot.advance)
            broker.joins.set_lateness(period.lateness_us)
            try:
                broker.joins.restore(snapshot.content)
            except SardonyxError as error:
                _log.error("rebuilding the join state of %s from stored documents: %s: %s", _name(owner), place, error)
            else:
                if period.knows_dated_streams:
                    broker.joins.assume_undated_except(period.dated)
                self._unsaved.discard(owner)
                self._saved[owner] = _Position(snapshot.document, snapshot.advance)
                return self._saved[owner]
        self._saved.pop(owner, None)
        return None

    def _rebuild(self, owners: Collection[str]) -> None:
        """Make states from the stored documents and advances. Each join meets them from its beginning on."""
        joins = {owner: self._registrations(owner) for owner in owners}
        first = {owner: min(each.changed_at for each in own) for owner, own in joins.items() if own}
        start = history.last_document(self._store, before=min(first.values(), default=None))
        beginnings = {owner: self._beginnings(owner, own) for owner, own in joins.items()}
        with self._emptied(owners) as add, self._replaying(owners) as periods:
            due = (
                (beginning, partial(add, owner, together))
                for owner, own in beginnings.items()
                for beginning, together in own.items()
            )
            positions = dict.fromkeys(first, _Position(start, 0))
            full = self._replay(positions, periods, sorted(due, key=itemgetter(0)), start)
        for owner, since in first.items():
            _log.warning("rebuilt the join state of %s from the documents stored since %s", _name(owner), _shown(since))
            self._report_deleted(owner, joins[owner])
            if owner in full:
                message = "the joins' state was rebuilt from the stored documents, but its limit had no room for some"
                self.report(DeadLetter("join_state", message, subscription_id=owner or None))
        if first:
            with self._store.writing() as connection:  # edited joins have just started at their edit
                join_rebuilds.repeat(connection, set().union(*map(self.join_ids, first)))
        self._unsaved.update(owners)
        self._save(owners)

    def _beginnings(self, owner: str, joins: Sequence[Registration]) -> dict[_Beginning, list[Registration]]:
        """An owner's joins by their registration, or by the first arrival that is usable for them if that is later."""
        broker = self._broker_of(owner)
        deleted = completeness.complete_since(self._store, self._streams([owner]))
        floor_of = cache(partial(completeness.quota_floor, self._store))
        beginnings: dict[_Beginning, list[Registration]] = {}
        for join in joins:
            name = join.subscription.subscription_id
            floor = floor_of(prefix_in(name))
            usable = None if broker is None else first_usable_arrival_of(broker.index, name, deleted, self.now(), floor)
            moment = max(join.changed_at, usable or join.changed_at)
            beginnings.setdefault(_Beginning(moment, moment == join.changed_at), []).append(join)
        return beginnings

    def _replay(
        self,
        after: Mapping[str, _Position],
        periods: Sequence[Period],
        events: Iterable[tuple[_Beginning, Callable[[], object]]] = (),
        empty_until: int = 0,
    ) -> set[str]:
        """Let each owner's joins meet the documents and advances after a position; what they found is in the store.

        Documents count as arriving when they first did. `events` are what else happened to the joins, in the order of
        their times. Each is repeated before the first document or advance that was not earlier. Advances before
        the document `empty_until` are left out. Returns the owners whose state had no room for some documents.
        """
        full: set[str] = set()
        if not after:
            return full
        first = _Position(*map(min, zip(*after.values(), strict=True)))
        stored = history.documents_after(self._store, first.document, self._streams(after))
        owners = {tenant_key(owner): owner for owner in after}
        advances = join_advances.after(self._store, first.advance, empty_until, owners)
        advance = next(advances, None)
        reception = Reception(self._settings, is_replay=True)
        due = deque(events)

        def repeat(logged: Logged, next_arrival: datetime | None = None) -> None:
            while due and (beginning := due[0][0]).moment <= logged.advance.advanced_at:
                if not beginning.is_registration and next_arrival is not None and next_arrival < beginning.moment:
                    break
                due.popleft()[1]()
            owner = owners[logged.advance.tenant]
            if self._repeat(owner, logged, after, period_of(periods, advance=logged.number)):
                full.add(owner)

        def meet(documents: Sequence[tuple[int, Document]]) -> None:
            for period, run in groupby(documents, lambda each: period_of(periods, document=each[0])):
                full.update(self._meet(list(run), after, period, reception, queued))

        while page := list(islice(stored, _REPLAYED)):
            start = 0
            queued = join_queue.queued_between(self._store, page[0][0], page[-1][0])
            for position, (number, document) in enumerate(page):
                while advance is not None and advance.document < number:
                    meet(page[start:position])
                    start = position
                    repeat(advance, document.arrival)
                    advance = next(advances, None)
                while due and document.arrival is not None and due[0][0].moment <= document.arrival:
                    meet(page[start:position])
                    start = position
                    due.popleft()[1]()
            meet(page[start:])
        while advance is not None:
            repeat(advance)
            advance = next(advances, None)
        return full

    def _repeat(self, owner: str, logged: Logged, after: Mapping[str, _Position], period: Period) -> bool:
        """Repeat an advance; returns whether the state had no room for one of its documents."""
        is_full = False
        if logged.number > after[owner].advance and (broker := self._broker_of(owner)) is not None:
            broker.joins.set_lateness(period.lateness_us)
            if (pause := logged.advance.pause) is not None:
                broker.joins.pause(logged.advance.time_us, pause)
            if (progress := logged.advance.progress) is not None:
                broker.joins.report_progress(progress)
            if (numbers := logged.advance.documents) is not None:
                is_full = self._meet_again(owner, numbers, logged.advance.advanced_at, period)
            for _ in range(logged.advance.calls):
                _advanced(broker.joins, logged.advance)
            self._unsaved.add(owner)
        self._last_advance = max(self._last_advance, logged.number)
        return is_full

    def _meet_again(self, owner: str, numbers: Sequence[int], arrival: datetime, period: Period) -> bool:
        """Let an owner's joins meet documents that have waited in the store; returns whether one found no room."""
        with self._store.reading() as connection:
            stored = [(at, replace(each, arrival=arrival)) for at, each in history.documents_in(connection, numbers)]
        return bool(self._meet(stored, {owner: _Position(0, 0)}, period, Reception(self._settings, is_replay=True)))

    def _meet(
        self,
        stored: Sequence[tuple[int, Document]],
        after: Mapping[str, _Position],
        period: Period,
        reception: Reception,
        queued: Container[tuple[str, int]] = (),
    ) -> set[str]:
        """Let joins meet documents, given with their numbers; returns the owners whose state had no room for one.

        `queued` has the tenants and numbers of the documents to skip, because they were not joined on arrival.
        """
        full: set[str] = set()
        if not stored:
            return full
        documents = [document for _, document in stored]
        arrived = reception.receive(documents, datetime.now(UTC))
        for owner, positions in self._route(documents).items():
            if owner in after and (broker := self._broker_of(owner)) is not None:
                tenant = tenant_key(owner)
                new = (at for at in positions if stored[at][0] > after[owner].document)
                for start, end in spans([at for at in new if (tenant, stored[at][0]) not in queued]):
                    errors = join_as_logged(broker.joins, arrived.slice(start, end), period, self._threads).errors
                    self._unsaved.add(owner)
                    if errors.num_rows and "state_limit" in errors["kind"].to_pylist():
                        full.add(owner)
        self._covered = max(self._covered, stored[-1][0])
        return full

    def _report_deleted(self, owner: str, joins: Sequence[Registration]) -> None:
        """Tell the owner if retention has deleted documents that the windows of its rebuilt joins reach back to."""
        if (broker := self._broker_of(owner)) is None:
            return
        recorded = completeness.complete_since(self._store, self._streams([owner]))
        complete_since = {name: kept.timestamp() for name, kept in recorded.items()}
        for name, reads, since in _needs(broker, joins):
            if cut := [it for it, kept in complete_since.items() if since < kept and (reads is None or it in reads)]:
                kept_since = _shown(datetime.fromtimestamp(complete_since[cut[0]], UTC))
                message = (
                    f"the join's state was rebuilt from the stored documents, but those of the stream {cut[0]!r} from "
                    f"before {kept_since} are past keep_days; it misses what it would have found with them"
                )
                if (outline := outline_of(broker.index, name)) is not None and outline.is_absence:
                    message += ", and may report them as absent"
                self.report(DeadLetter("join_state", message, subscription_id=name))

    def report(self, letter: DeadLetter) -> None:
        """Tell the operator in the log, and the owner of the subscription by a dead letter."""
        _log.error("%s", letter)
        with self._store.writing() as connection:
            write_letters(connection, [(None, letter)])


def _advanced(engine: JoinEngine, advance: Advance) -> Joined:
    """Make one call of an advance."""
    now_us = to_microseconds(advance.advanced_at)
    return engine.advance(advance.time_us, now_us, advance.held, advance.most, advance.stream_sets).objects(now_us)


def _needs(broker: Broker, joins: Sequence[Registration]) -> Iterator[tuple[str, Collection[str] | None, float]]:
    """Each join's id, the streams that it depends on (None: any), and the POSIX time since which it needs them."""
    index = broker.index
    stream_sets = broker.joins.stream_sets()
    by_id = {each.subscription.subscription_id: each for each in joins}
    extents = {name: extent for name in by_id if (extent := index.join_extent(name)) is not None}
    windows_us = {name: math.inf if window_us is None else window_us for name, (_, window_us) in extents.items()}
    published = {name: stream for name in extents if (stream := index.published_stream(name))}
    derived_streams = set(published.values())
    upstream_us = sum(windows_us[name] for name in published)
    for name, (reads, _) in extents.items():
        # A derived document stands for documents that are older by the windows of the joins that led to it.
        reads_derived = not derived_streams.isdisjoint(reads)
        window_us = windows_us[name] + (upstream_us if reads_derived else 0)
        own = [each for each in stream_sets if each.clock_us is not None and all(map(each.reads, reads))]
        # A deadline before the watermark waits for a source.
        times = (time_us for each in own for time_us in (each.watermark_us, each.next_deadline_us))
        since = (min((each for each in times if each is not None), default=-math.inf) - window_us) / 1e6
        reads_any = reads_derived or by_id[name].subscription.stream is None
        yield name, None if reads_any else reads, max(since, by_id[name].changed_at.timestamp())


def spans(positions: Sequence[int]) -> Iterator[tuple[int, int]]:
    """The start and the end of each run of consecutive positions.

    >>> list(spans([0, 1, 2, 5, 7, 8]))
    [(0, 3), (5, 6), (7, 9)]
    """
    for _, run in groupby(enumerate(positions), lambda each: each[1] - each[0]):
        own = [position for _, position in run]
        yield own[0], own[-1] + 1


def tenant_key(owner: str) -> str:
    """What the column `tenant` holds for an owner.

    >>> tenant_key("@acme:"), tenant_key("")
    ('acme', '')
    """
    return tenant_of(owner) or join_snapshots.OPERATOR


def _name(owner: str) -> str:
    return f"the tenant {tenant_of(owner)}" if owner else "the operator"


def _shown(moment: datetime) -> str:
    return f"{moment.astimezone(UTC):%Y-%m-%d %H:%M:%S} UTC"
