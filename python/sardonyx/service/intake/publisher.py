"""`Publisher`: the publish transaction of the service, with group commit and backpressure in front of it."""

from __future__ import annotations

import asyncio
import time
from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Collection, Container, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from itertools import accumulate, takewhile
from operator import attrgetter
from typing import Any

from sardonyx.document_batches import documents_at_once
from sardonyx.inputs.columns import in_parts, payload_bytes, streams_of
from sardonyx.joins.extraction import with_tree_for_time
from sardonyx.joins.output import Joined
from sardonyx.model import Document, Notification
from sardonyx.publishing.delayed import DelayedMatching
from sardonyx.publishing.intake.columns import as_objects
from sardonyx.publishing.recipients import Recipients
from sardonyx.publishing.references import References
from sardonyx.publishing.subscriptions import LiveSubscriptions
from sardonyx.publishing.tenants.budgets import FairMatcher
from sardonyx.publishing.transactions import UNWRITTEN_SIZE, Transactions
from sardonyx.service.clock import Clock
from sardonyx.service.joins.details.describer import Describer
from sardonyx.service.joins.details.overtaking import Overtaking
from sardonyx.service.joins.engines.deadlines import Deadlines, Due
from sardonyx.service.joins.engines.tenant_joins import Routes, TenantJoins
from sardonyx.service.joins.time.bypassed import Unselected
from sardonyx.service.joins.time.input_reports import Arrivals, Read
from sardonyx.service.joins.time.pacing import Pacing
from sardonyx.service.joins.time.timekeeper import Timekeeper
from sardonyx.service.joins.transaction import JoinGroup
from sardonyx.service.tenants.registry import Tenants
from sardonyx.store import join_advances, uptime
from sardonyx.store.columns import concatenated, last_number
from sardonyx.store.db.failures import is_disconnect, retried
from sardonyx.store.db.fence import fence_of
from sardonyx.store.documents import key, runs
from sardonyx.store.lookup import Lookup
from sardonyx.store.matching import Matches
from sardonyx.store.publishing import Transaction
from sardonyx.store.records import Published
from sardonyx.store.refusals import around_refusals
from sardonyx.store.service import pipelines
from sardonyx.store.service.join_snapshots import OPERATOR
from sardonyx.store.service.operator_joins import OperatorJoins
from sardonyx.store.unstorable import publish_around_refusals
from sardonyx.system.group_commit import GroupCommit
from sardonyx.system.serial_thread import SerialThread

__all__ = ["BusyError", "OnCommit", "Publisher"]

OnCommit = Callable[[Sequence[Published], float], None]
"""Gets a committed group and the seconds that it took, on the event loop."""

_Request = tuple[Sequence[Document], Mapping[str, Sequence[str]] | None, Mapping[str, bool], Read | None]
"""The arguments of `Publisher.publish`."""

_MANY_DOCUMENTS = 500
_WAITING_BYTES = 256 * 1024 * 1024
_JOINED_BYTES = 1024 * 1024
"""Payloads that are converted together for tenants' joins."""
_TURN_SECONDS = 0.25
"""Waiting documents are joined for about so long before new documents have their turn."""


class BusyError(Exception):
    """More documents wait to be written than the service keeps; the publisher should come back in a moment."""


class Publisher:
    """Writes documents in groups."""

    def __init__(
        self, population: LiveSubscriptions, tenants: Tenants, joins: OperatorJoins, tenant_joins: TenantJoins,
        delayed: DelayedMatching, clock: Clock, on_commit: OnCommit, deadlines: Deadlines, timekeeper: Timekeeper,
        pacing: Pacing,
    ) -> None:  # fmt: skip
        self._store, self._population, self._tenants = population.store, population, tenants
        self._joins, self._tenant_joins = joins, tenant_joins
        self._clock = clock
        self.deadlines, self.timekeeper, self._pacing = deadlines, timekeeper, pacing
        self.on_timed: Callable[[int], None] = lambda _: None
        """Gets the number of committed notifications that were made because time passed, on the publishing thread."""
        self._transactions = transactions = Transactions(population, tenants, delayed, tenant_joins)
        self._suspender, self._with_lookups = transactions.suspender, population.with_lookups
        self._fair = FairMatcher(population.broker, tenants, self._suspender.withhold)
        self._fair_notices, self._fair_lookups = transactions.match_filters, transactions.match_lookups
        self.unselected = Unselected(population)
        self._overtaking = Overtaking(population.streams)
        self._last_advance = 0
        self._ahead: tuple[int, Matches] | None = None
        """How many of the postponed documents the shared index has matched already, and their matches."""
        self._thread = SerialThread("sardonyx-publishing")
        # After a lost connection, what was committed after all is a duplicate.
        self._groups = GroupCommit(self._thread, self._write, on_commit, is_disconnect)

    def publish(
        self, documents: Sequence[Document], also: Mapping[str, Sequence[str]] | None, is_dated: Mapping[str, bool],
        read: Read | None,
    ) -> asyncio.Future[Sequence[Published]]:  # fmt: skip
        """Publish documents; the answer comes when all of them are on the disk.

        `also` names, by the id of a document, subscriptions that are notified whatever they ask for. `is_dated` says
        by stream whether the documents state their own time, and `read` is for those of a source. Raises `BusyError`
        while too much waits.
        """
        if (waiting := self._groups.waiting_bytes) > _WAITING_BYTES:
            raise BusyError(f"documents of {waiting:,} bytes wait to be written")
        return self._groups.submit((documents, also, is_dated, read), len(documents), payload_bytes(documents))

    def between(self, work: Callable[[], object]) -> None:
        """Do something while nothing is published, and wait for it."""
        self._thread.call(work)

    def in_turn(self, work: Callable[[], object]) -> asyncio.Future[None]:
        """As `between`, for the event loop: after the documents that wait now, and before any that come later."""
        return self._groups.call_in_turn(work)

    async def settle(self) -> None:
        """Wait until the documents that wait now are written, or on their way through the publishing thread."""
        if self._groups.waiting_bytes:
            await self._groups.submit(((), None, {}, None), 0, 0)

    def fire(self, due: Sequence[Due]) -> tuple[bool, bool]:
        """Fire the first of some deadlines in one transaction; returns whether any have fired, and whether some remain.

        Call it within `between`. An owner with many deadlines takes turns with the others, and with documents.
        """
        matches, size, unfinished = Matches(), 0, set[str]()
        until_us = {each.owner: each.time_us for each in sorted(due, key=attrgetter("time_us"))}
        with self._undoing():
            for each in due:
                if size >= UNWRITTEN_SIZE:
                    unfinished.add(each.owner)
                elif each.owner not in unfinished:
                    if each.owner in until_us:
                        inputs = self.timekeeper.progress_for(each.owner, Arrivals(), until_us.pop(each.owner))
                        matches.extend(Matches(advances=self.deadlines.report_progress(each.owner, inputs)))
                    more, is_cut = self.deadlines.fire(each, self._complete)
                    size += more.size()
                    matches.extend(more)
                    unfinished.update([each.owner] if is_cut else ())
            if matches.advances:
                with self._transaction() as transaction:
                    transaction.advance(matches)
        if matches.advances:
            self._committed(0)
        return bool(matches.advances), bool(unfinished)

    def join_stored(self, page: pipelines.Unjoined) -> int:
        """Join documents that a pipeline has stored and matched; returns the number of notifications that joins made.

        Call it within `between`. After an error, the documents that are not joined are still in the pipeline's queue.
        """
        start = notified = 0
        while start < len(page.documents):
            join = partial(self._join_stored_once, page.documents[start:], page.times_us[start:], page.stamps)
            count, more = retried(partial(around_refusals, join))
            start, notified = start + count, notified + more
        return notified

    def _join_stored_once(
        self, stored: Sequence[tuple[int, Document]], times_us: Sequence[int], stamps: Mapping[int, datetime]
    ) -> tuple[int, int]:
        """One transaction; returns how many of the first documents it has joined, and their notifications."""
        self.repair()
        now = datetime.now(UTC)
        documents = next(runs([replace(each, arrival=now) for _, each in stored]))
        numbers = [number for number, _ in stored[: len(documents)]]
        is_dated = {each.stream or "": each.stream not in self._population.streams.by_arrival for each in documents}
        self.timekeeper.pauses.note_documents(is_dated)
        self._catch_up_pauses(is_dated.keys())
        declared_us = [time_us for each, time_us in zip(documents, times_us, strict=False) if each.timestamp is None]
        joining = self._join_group([(documents, None, is_dated, Read({}, declared_us))])
        with self._undoing():
            count, matches = self._join(joining, documents, numbers, now, joining.admit)
            with self._transaction() as transaction:
                uptime.save_dated(transaction.connection, self.timekeeper.pauses.unsaved)
                pipelines.save_stamps(transaction.connection, numbers[:count], stamps)
                notified = self._transactions.joined(transaction, documents[:count], numbers[:count], matches)
                pipelines.mark_joined(transaction.connection, numbers[:count])
                joining.write(transaction, zip(map(key, documents[:count]), numbers, strict=False))
        self.timekeeper.pauses.unsaved.clear()
        self._committed(0)
        return count, notified

    def join_waiting(self) -> bool:
        """Join documents from the owners' queues, in turns; returns whether it has joined any.

        Call it within `between`. It returns soon, but not while a queue exceeds its bound.
        """
        owners, has_joined = deque(self.timekeeper.queues.owners()), False
        until = time.monotonic() + _TURN_SECONDS
        while owners:
            owner = owners.popleft()
            has_turn = not has_joined or time.monotonic() < until or self._pacing.is_overflowing(owner)
            if has_turn and retried(partial(around_refusals, partial(self._join_waiting_once, owner))):
                owners.append(owner)
                has_joined = True
        return has_joined

    def _join_waiting_once(self, owner: str) -> bool:
        """One transaction; returns False if none of an owner's waiting documents can be joined now."""
        self.repair()
        if not (page := self._pacing.next_page(owner)):
            return False
        now = datetime.now(UTC)
        documents = next(runs([replace(document, arrival=now) for _, document in page]))
        entries = [entry for entry, _ in page[: len(documents)]]
        numbers, streams = [entry.document for entry in entries], {entry.stream for entry in entries}
        self._catch_up_pauses(streams)
        arrivals = Arrivals(streams, entries[-1].time_us, entries[0].time_us)
        joining = JoinGroup(self.deadlines, self.timekeeper, self._pacing, arrivals)

        def admit(_documents: Sequence[Document], routes: Routes) -> Routes:
            joining.tell([owner])
            return {owner: routes[owner]} if owner in routes else {}

        with self._undoing():
            count, matches = self._join(joining, documents, numbers, now, admit)
            with self._transaction() as transaction:
                notified = self._transactions.joined(transaction, documents[:count], numbers[:count], matches)
                self.timekeeper.queues.remove(transaction, owner, entries[:count])
        self._committed(0)
        self.on_timed(notified)
        return True

    def _join(
        self, joining: JoinGroup, documents: Sequence[Document], numbers: Sequence[int], now: datetime,
        admit: Callable[[Sequence[Document], Routes], Routes],
    ) -> tuple[int, Matches]:  # fmt: skip
        """As `_match` for joins alone: how many of the first documents they have met, and what they have found.

        The advances name these documents, since a replay cannot tell their order from their numbers. `admit` chooses
        the documents that each owner's joins get, as `JoinGroup.admit` does.
        """
        if not self.deadlines.has_joins:
            return len(documents), Matches()
        routes = dict(admit(documents, {OPERATOR: range(len(documents))} if self._joins.is_used else {}))
        count, matches = self.deadlines.make_way(documents, self._complete, joining.tell)

        def prepare(routed: Sequence[Document], found: Routes) -> Routes:
            routes.update(admitted := admit(routed, found))
            return admitted

        if count and self._tenant_joins.is_used:
            most = min(
                count, bisect_left(list(accumulate(len(it.payload or b"") for it in documents)), _JOINED_BYTES) + 1
            )
            join, count = self._tenant_joins.joiner(documents[:most], self._suspender.withhold, prepare), 0
            while count < most and matches.size() < UNWRITTEN_SIZE:
                more, found = join(count, most, UNWRITTEN_SIZE, documents_at_once(self._fair.shares))
                count += more
                matches.extend(found)
        if for_operator := [documents[at] for at in routes.get(OPERATOR, ()) if at < count]:
            found = self._complete(OPERATOR, self._joins.join(for_operator))
            found.mark_earlier(self._population.broker, for_operator)
            matches.extend(found)
        met = {owner: own for owner, route in routes.items() if (own := [numbers[at] for at in route if at < count])}
        matches.extend(Matches(advances=self.deadlines.note_joined(met, now)))
        return count, joining.logged_with(matches)

    def pause(self, now: datetime, streams: Collection[str] = ()) -> None:
        """Tell joins what `Timekeeper.pauses_for` gives, and log what that changes. Call it within `between`."""
        told = self.timekeeper.pauses_for(streams)
        with self._undoing():
            advances = [advance for owner, each in told.items() for advance in self.deadlines.pause(owner, now, each)]
            if advances:
                with self._transaction() as transaction:
                    transaction.advance(Matches(advances=advances))
        if advances:
            self._committed(0)
        self.timekeeper.mark_told(streams, told)

    def _catch_up_pauses(self, streams: Collection[str] = ()) -> None:
        if (now := self.timekeeper.catch_up(streams)) is not None:
            self.repair()
            self.pause(now, streams)

    def repair(self) -> None:
        """If a transaction has failed, restore the state of joins and what it suspended. Call it within `between`."""
        self._joins.repair()
        self._tenant_joins.repair()
        self._transactions.repair()
        self.timekeeper.queues.repair()

    async def close(self) -> None:
        """Wait until everything is written that was given."""
        await self._groups.drain()
        await asyncio.to_thread(self.between, self._joins.save)
        # Without the claim, its state may lack what the active service has published.
        if self._store.engine.dialect.name != "postgresql" or fence_of(self._store.engine) is not None:
            for prefixes in self._tenant_joins.unsaved():
                await asyncio.to_thread(self.between, partial(self._tenant_joins.save, prefixes))
        if self.deadlines.is_used:
            await asyncio.to_thread(self.between, self._catch_up_pauses)
            await asyncio.to_thread(self.between, partial(self.timekeeper.heartbeat, is_last=True))
        self._thread.close()

    def _write(self, group: Sequence[_Request]) -> Sequence[Published]:
        if len(group) > 1:  # after an error, each request comes again alone
            return retried(partial(self._write_once, group))
        ((documents, also, is_dated, read),) = group

        def write(rows: slice) -> Sequence[Published]:
            is_last = rows.stop == len(documents)
            part = documents if is_last and not rows.start else documents[rows]
            # The source's progress holds only once its last document is written.
            progress = read if read is None or is_last else read._replace(largest_us={})
            return retried(partial(self._write_once, [(part, also, is_dated, progress)]))

        return publish_around_refusals(self._store, documents, self._population.broker.generation, write)

    def _write_once(self, group: Sequence[_Request]) -> Sequence[Published]:
        if not (parts := in_parts([own for own, *_ in group])):
            return []
        also: dict[str, Sequence[str]] = {}
        is_dated: dict[str, bool] = {}
        for _, further, dating, _ in group:
            also |= further or {}
            is_dated |= {name: each and is_dated.get(name, True) for name, each in dating.items()}
        if self.deadlines.is_crowded:
            settings, profile_of = self._population.broker.settings, self._population.profile
            parts = [[with_tree_for_time(settings, it) for each in parts for it in as_objects(each, profile_of)]]
        prepared = list(map(self._transactions.prepare, parts))
        self.repair()
        self.timekeeper.pauses.note_documents(is_dated)
        self._catch_up_pauses(is_dated.keys())
        match = partial(self._match, joining := self._join_group(group))
        with self._undoing(), self._transaction() as transaction:
            uptime.save_dated(transaction.connection, self.timekeeper.pauses.unsaved)
            published = concatenated([self._transactions.publish(transaction, it, match, also) for it in prepared])
            self.unselected.write(transaction, published)
            joining.write(transaction, _new_numbers(published))
        self.timekeeper.pauses.unsaved.clear()
        self.timekeeper.bypassed.note(published)
        self.unselected.note(published)
        self._committed(last_number(published))
        return published

    def _join_group(self, group: Sequence[_Request]) -> JoinGroup:
        requests = ((documents, read) for documents, *_, read in group if self.timekeeper.has_inputs)
        arrivals = Arrivals.of(requests, self._population.broker.settings.joins)
        return JoinGroup(self.deadlines, self.timekeeper, self._pacing, arrivals)

    @contextmanager
    def _undoing(self) -> Iterator[None]:
        """After an error in the block, joins forget the documents and advances that are not stored."""
        try:
            yield
        except BaseException:
            self._ahead, self.deadlines.has_fired = None, False
            self.timekeeper.queues.invalidate()
            self._joins.restore()
            raise

    @contextmanager
    def _transaction(self) -> Iterator[Transaction]:
        """The publish transaction. `_committed` must follow."""
        with self._transactions.begin() as transaction:
            describer = self._describer(transaction.connection)
            displaced = References(self._population.streams, Lookup(transaction)).displaced
            yield transaction._replace(policy=transaction.policy._replace(describe=describer, displaced=displaced))
            self._last_advance = join_advances.last_in(transaction.connection) if self.deadlines.has_fired else 0
        if describer.count:
            self.on_timed(describer.count)

    def _describer(self, connection: Any) -> Describer:
        population, lookup = self._population, Lookup(connection)

        def recipients() -> Recipients:
            return Recipients(References(population.streams, lookup), population.areas, self._transactions.parts)

        located = recipients if population.areas.shapes else None
        settings = population.broker.settings.joins
        return Describer(self.deadlines, self.timekeeper, lookup, located, self._clock, settings, self._overtaking)

    def _committed(self, last_document: int) -> None:
        if self.deadlines.has_fired:
            self.deadlines.has_fired = False
            self._joins.commit(last_document, self._last_advance)
        if self._tenant_joins.is_used:
            self.deadlines.measure(self._tenant_joins.changed_owners)
            self._tenant_joins.commit(last_document, self._last_advance)
        self._transactions.committed()

    def _complete(self, owner: str, joined: Joined) -> Matches:
        """What an owner's deadlines have fired, and what subscriptions make of the published results."""
        if owner:
            return self._tenant_joins.complete(owner, joined, self._suspender.withhold)
        matches = Matches(notifications=joined.notifications, letters=joined.dead_letters, derived=joined.derived)
        if joined.derived:
            found, ids = self._fair_notices(joined.derived), self._population.broker.notification_ids
            told = [
                Notification(name, who, ids.make(name, who, each.stream), found.results[name].get(who))
                for each in joined.derived
                for name in [each.document_id]
                for who in found.ids[name]
            ]
            matches.extend(Matches(notifications=told, letters=found.letters))
            if self._with_lookups:
                self._with_lookups.add_to(matches, [], self._store.notification_ids, self._fair_lookups)
        return matches

    def _match(self, joining: JoinGroup, documents: Sequence[Document]) -> Matches:
        count = len(documents)
        if count and self.deadlines.has_joins:
            if not joining.has_postponed:  # the operator's joins may have met postponed documents already
                joining.set_aside(OPERATOR, documents)
            joining.tell([OPERATOR])
            count, fired = self.deadlines.make_way(documents, self._complete, joining.tell)
            if not count:
                fired.postponed = len(documents)
                return joining.logged_with(fired)
        if self._tenants or joining.has_waiting(OPERATOR):
            count, matches, joined = self._match_some(joining, documents, count)
        else:
            matches, joined = self._fair(documents[:count]), None
        matches.postponed, documents = len(documents) - count, documents[:count]
        if matches.notifications:
            matches.mark_earlier(self._population.broker, documents)
        if self._with_lookups:
            self._with_lookups.add_to(matches, list(documents), self._store.notification_ids, self._fair_lookups)
        if joined is not None:
            matches.extend(joined)
        return joining.logged_with(matches)

    def _match_some(self, joining: JoinGroup, documents: Sequence[Document], most: int) -> tuple[int, Matches, Matches]:
        """Match up to `most` documents; returns how many, what the shared index finds, and what tenants' joins find.

        A tenant's results must fit into memory until they are charged and written, so matching stops once they are
        large. If the joins stop before the shared index did, its further matches are kept for the next call.
        """
        shared, joined, join = Matches(), Matches(), None
        given, documents = documents, documents[: min(most, _MANY_DOCUMENTS)]
        if self._tenant_joins.is_used:
            sizes = list(accumulate(len(each.payload or b"") for each in documents))
            documents = documents[: bisect_left(sizes, _JOINED_BYTES) + 1]
            join = self._tenant_joins.joiner(documents, self._suspender.withhold, joining.admit)
        private = {stream for stream in streams_of(documents) if self._tenants.owner_of(stream).tenant_id}
        count = matched = size = 0  # `matched` documents have passed the shared index, and `count` the joins too
        if self._ahead is not None:
            (matched, shared), self._ahead = self._ahead, None
        can_split = True
        while count < len(documents) and (size < UNWRITTEN_SIZE or (count < matched and not can_split)):
            if count == matched:
                limit = UNWRITTEN_SIZE - size if join is not None or self._fair.has_transformations else None
                more, matches = self._match_shared(joining, documents[count:], private, limit)
                matched, size = matched + more, size + matches.size()
                # What the operator's joins make cannot be split by document, but they get few documents at a time.
                can_split = not (matches.notifications or matches.derived)
                shared.extend(matches)
            if join is None:
                count = matched
            else:
                end, few = min(matched, len(documents)), documents_at_once(self._fair.shares)
                more, matches = join(count, end, UNWRITTEN_SIZE, few)
                count, size = count + more, size + matches.size()
                joined.extend(matches)
        if count < matched:
            self._ahead = (matched - count, shared.split_off(given[count:matched]))
        return count, shared, joined

    def _match_shared(
        self, joining: JoinGroup, documents: Sequence[Document], private: Container[str | None], size_limit: int | None
    ) -> tuple[int, Matches]:
        """Match the first documents with the shared index; returns how many, and their matches."""

        def skips_joins(document: Document) -> bool:
            # A tenant's notices, whose streams are `private`, must not move the watermark of the operator's joins.
            return document.stream in private or joining.is_waiting(OPERATOR, document)

        only_filters = skips_joins(documents[0])
        if private or joining.has_waiting(OPERATOR):
            documents = list(takewhile(lambda document: skips_joins(document) == only_filters, documents))
        matches = (self._fair_notices if only_filters else self._fair)(documents, size_limit)
        return len(documents) - matches.postponed, matches


def _new_numbers(published: Sequence[Published]) -> Iterator[tuple[tuple[str, str], int]]:
    """The key and the number of each document that is new in the store."""
    for result in published:
        if result.number and not result.is_duplicate:
            yield (result.stream or "", result.document_id), result.number
