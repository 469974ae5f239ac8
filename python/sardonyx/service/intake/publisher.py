"""The service's publish transaction, with group commit and backpressure."""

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
from sardonyx.inputs.batch import DocumentList, as_batch, in_parts
from sardonyx.joins.extraction import with_tree_for_time
from sardonyx.joins.output import Joined
from sardonyx.model import DeadLetter, Document, Notification
from sardonyx.publishing.batch import ColumnBatch
from sardonyx.publishing.delayed import DelayedMatching
from sardonyx.publishing.intake.columns import as_objects
from sardonyx.publishing.recipients import Recipients
from sardonyx.publishing.references import References
from sardonyx.publishing.subscriptions import LiveSubscriptions
from sardonyx.publishing.tenants.budgets import FairMatcher
from sardonyx.publishing.transactions import UNWRITTEN_SIZE, Transactions
from sardonyx.service.clock import Clock
from sardonyx.service.intake.indexing import DocumentIndex
from sardonyx.service.joins.details.describer import Describer
from sardonyx.service.joins.details.overtaking import OvertakingSearch
from sardonyx.service.joins.engines.deadlines import Deadlines, DueDeadlines
from sardonyx.service.joins.engines.tenant_joins import Routes, TenantJoins
from sardonyx.service.joins.time.bypassed import BypassReporter
from sardonyx.service.joins.time.input_reports import Arrivals, BatchProgress
from sardonyx.service.joins.time.pacing import Pacing
from sardonyx.service.joins.time.timekeeper import Timekeeper
from sardonyx.service.joins.transaction import JoinTransaction
from sardonyx.service.tenants.registry import Tenants
from sardonyx.store import join_advances, join_rebuilds, uptime
from sardonyx.store.columns import concatenated, last_number
from sardonyx.store.db.failures import is_disconnect, retried
from sardonyx.store.db.fence import fence_of
from sardonyx.store.details import Details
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
"""Called on the event loop with a committed group and its duration in seconds."""

_Request = tuple[Sequence[Document], Mapping[str, Sequence[str]] | None, Mapping[str, bool], BatchProgress | None]
"""The arguments of `Publisher.publish`."""

_MANY_DOCUMENTS = 500
_WAITING_BYTES = 256 * 1024 * 1024
_JOINED_BYTES = 1024 * 1024
"""The bytes of payloads that are converted to Arrow together for tenants' joins."""
_TURN_SECONDS = 0.25
"""Roughly how long queued documents are joined before new documents have their turn."""


class BusyError(Exception):
    """Too many documents are waiting to be written. The caller should retry in a moment."""


class Publisher:
    """Owns the publishing thread, on which documents are matched, joined and stored.

    Requests that arrive during a transaction are written together in the next one. Fired deadlines and queued documents
    have their own transactions on the same thread, so the join states change in the order of the log. An engine changes
    before its transaction commits, so after a failure `repair` restores it from the store.

    Call `publish` and the coroutines on the event loop. Other threads use `run_exclusively`.
    """

    def __init__(
        self, population: LiveSubscriptions, tenants: Tenants, joins: OperatorJoins, tenant_joins: TenantJoins,
        delayed: DelayedMatching, clock: Clock, on_commit: OnCommit, deadlines: Deadlines, timekeeper: Timekeeper,
        pacing: Pacing, document_index: DocumentIndex,
    ) -> None:  # fmt: skip
        self._store, self._population, self._tenants = population.store, population, tenants
        self._joins, self._tenant_joins = joins, tenant_joins
        self._clock, self._document_index = clock, document_index
        self.deadlines, self.timekeeper, self._pacing = deadlines, timekeeper, pacing
        self.on_timed: Callable[[int], None] = lambda _: None
        """Called on the publishing thread with the number of committed notifications that timers have fired."""
        self._transactions = transactions = Transactions(population, tenants, delayed, tenant_joins)
        self._suspender, self._with_lookups = transactions.suspender, population.with_lookups
        self._fair = FairMatcher(population.broker, tenants, self._suspender.withhold)
        self._match_filters, self._match_lookups = transactions.match_filters, transactions.match_lookups
        self.bypass_reporter = BypassReporter(population)
        self._overtaking = OvertakingSearch(population.streams)
        self._last_advance = 0
        self._matched_ahead: tuple[int, Matches] | None = None
        """How many of the postponed documents the shared index has matched already, and their matches."""
        self._thread = SerialThread("sardonyx-publishing")
        # Retrying after a lost connection is safe: documents that were committed after all become duplicates.
        self._groups = GroupCommit(self._thread, self._write, on_commit, is_disconnect)

    def publish(
        self, documents: Sequence[Document], also: Mapping[str, Sequence[str]] | None, is_dated: Mapping[str, bool],
        read: BatchProgress | None,
    ) -> asyncio.Future[Sequence[Published]]:  # fmt: skip
        """Publish documents. The future completes when all of them are on the disk.

        `also` maps document ids to subscriptions that are notified regardless of their queries. `is_dated` says by
        stream whether the documents state their own time. `read` is given for the documents of a source. Raises
        `BusyError` while too many bytes are waiting.
        """
        if (waiting := self._groups.waiting_bytes) > _WAITING_BYTES:
            raise BusyError(f"documents of {waiting:,} bytes wait to be written")
        documents = as_batch(documents)
        return self._groups.submit((documents, also, is_dated, read), len(documents), sum(documents.payload_sizes()))

    def run_exclusively(self, work: Callable[[], object]) -> None:
        """Run `work` on the publishing thread, between transactions, and wait for it."""
        self._thread.call(work)

    def in_turn(self, work: Callable[[], object]) -> asyncio.Future[None]:
        """Schedule `work` from the event loop, after the documents that are waiting and before any later ones."""
        return self._groups.call_in_turn(work)

    async def settle(self) -> None:
        """Wait until the documents that wait now are written, or on their way through the publishing thread."""
        if self._groups.waiting_bytes:
            await self._groups.submit(((), None, {}, None), 0, 0)

    def fire(self, due: Sequence[DueDeadlines]) -> tuple[bool, bool]:
        """Fire the earliest deadlines in one transaction. Returns whether any have fired, and whether any remain.

        Call it within `run_exclusively`. An owner with many deadlines takes turns with other owners, and with
        documents.
        """
        matches, size, unfinished = Matches(), 0, set[str]()
        until_us = {deadlines.owner: deadlines.time_us for deadlines in sorted(due, key=attrgetter("time_us"))}
        with self._restoring_on_error():
            for deadlines in due:
                if size >= UNWRITTEN_SIZE:
                    unfinished.add(deadlines.owner)
                elif deadlines.owner not in unfinished:
                    if deadlines.owner in until_us:
                        inputs = self.timekeeper.progress_for(
                            deadlines.owner, Arrivals(), until_us.pop(deadlines.owner)
                        )
                        matches.extend(Matches(advances=self.deadlines.report_progress(deadlines.owner, inputs)))
                    more, has_more = self.deadlines.fire(deadlines, self._complete)
                    size += more.size()
                    matches.extend(more)
                    unfinished.update([deadlines.owner] if has_more else ())
            if matches.advances:
                with self._transaction() as transaction:
                    transaction.advance(matches)
        if matches.advances:
            self._committed(0)
        return bool(matches.advances), bool(unfinished)

    def join_stored(self, page: pipelines.Unjoined) -> int:
        """Join documents that a pipeline has stored and matched, and return the number of new notifications.

        Call it within `run_exclusively`. After an error, the documents that are not joined are still in the pipeline's
        queue.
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
        """Join the first documents in one transaction. Returns the numbers of joined documents and of notifications."""
        self.repair()
        now = datetime.now(UTC)
        documents = next(runs([replace(document, arrival=now) for _, document in stored]))
        numbers = [number for number, _ in stored[: len(documents)]]
        is_dated = {
            document.stream or "": document.stream not in self._population.streams.by_arrival for document in documents
        }
        self.timekeeper.pauses.note_documents(is_dated)
        self._catch_up_pauses(is_dated.keys())
        declared_us = [
            time_us for document, time_us in zip(documents, times_us, strict=False) if document.timestamp is None
        ]
        joining = self._join_transaction([(documents, None, is_dated, BatchProgress({}, declared_us))])
        with self._restoring_on_error():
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

        Call it within `run_exclusively`. It returns soon, but not while a queue exceeds its bound.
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
        """Join one page of an owner's queue in one transaction. Returns False if no document can be joined now."""
        self.repair()
        if not (page := self._pacing.next_page(owner)):
            return False
        now = datetime.now(UTC)
        documents = next(runs([replace(document, arrival=now) for _, document in page]))
        entries = [entry for entry, _ in page[: len(documents)]]
        numbers, streams = [entry.document for entry in entries], {entry.stream for entry in entries}
        self._catch_up_pauses(streams)
        arrivals = Arrivals(streams, entries[-1].time_us, entries[0].time_us)
        joining = JoinTransaction(self.deadlines, self.timekeeper, self._pacing, arrivals)

        def admit(_documents: Sequence[Document], routes: Routes) -> Routes:
            joining.report_progress([owner])
            return {owner: routes[owner]} if owner in routes else {}

        with self._restoring_on_error():
            count, matches = self._join(joining, documents, numbers, now, admit)
            with self._transaction() as transaction:
                notified = self._transactions.joined(transaction, documents[:count], numbers[:count], matches)
                self.timekeeper.queues.remove(transaction, owner, entries[:count])
        self._committed(0)
        self.on_timed(notified)
        return True

    def _join(
        self, joining: JoinTransaction, documents: Sequence[Document], numbers: Sequence[int], now: datetime,
        admit: Callable[[Sequence[Document], Routes], Routes],
    ) -> tuple[int, Matches]:  # fmt: skip
        """Join stored documents without running filters. Returns how many of the first were joined, and their matches.

        The advances list these documents, since a replay cannot infer their order from their numbers. `admit` chooses
        the documents for each owner's joins, as `JoinTransaction.admit` does.
        """
        if not self.deadlines.has_joins:
            return len(documents), Matches()
        routes = dict(admit(documents, {OPERATOR: range(len(documents))} if self._joins.is_used else {}))
        count, matches = self.deadlines.limit_batch(documents, self._complete, joining.report_progress)

        def prepare(routed: Sequence[Document], found: Routes) -> Routes:
            routes.update(admitted := admit(routed, found))
            return admitted

        if count and self._tenant_joins.is_used:
            most = min(count, _joined_together(documents))
            join, count = self._tenant_joins.joiner(documents[:most], self._suspender.withhold, prepare), 0
            while count < most and matches.size() < UNWRITTEN_SIZE:
                more, found = join(count, most, UNWRITTEN_SIZE, documents_at_once(self._fair.shares))
                count += more
                matches.extend(found)
        if for_operator := [documents[position] for position in routes.get(OPERATOR, ()) if position < count]:
            found = self._complete(OPERATOR, self._joins.join(for_operator))
            found.mark_earlier(self._population.broker, for_operator)
            matches.extend(found)
        joined_numbers = {
            owner: routed
            for owner, route in routes.items()
            if (routed := [numbers[position] for position in route if position < count])
        }
        matches.extend(Matches(advances=self.deadlines.note_joined(joined_numbers, now)))
        return count, joining.logged_with(matches)

    def write_joined(self, owner: str, documents: Sequence[Document], numbers: Sequence[int], joined: Joined) -> None:
        """Write what a replay has found in stored documents with distinct ids. Call it within `run_exclusively`."""

        def write() -> int:
            self.repair()
            with self._restoring_on_error():
                matches = self._complete(owner, joined)
                matches.mark_earlier(self.deadlines.join_broker(owner) or self._population.broker, documents)
                with self._transaction(is_replay=True) as transaction:
                    return self._transactions.joined(transaction, documents, numbers, matches)

        notified = retried(partial(around_refusals, write))
        self._committed(0)
        self.on_timed(notified)

    def pause(self, now: datetime, streams: Collection[str] = ()) -> None:
        """Report `Timekeeper.pauses_for` to the engines, and log the changes. Call it within `run_exclusively`."""
        reports = self.timekeeper.pauses_for(streams)
        with self._restoring_on_error():
            advances = [
                advance for owner, pause in reports.items() for advance in self.deadlines.pause(owner, now, pause)
            ]
            if advances:
                with self._transaction() as transaction:
                    transaction.advance(Matches(advances=advances))
        if advances:
            self._committed(0)
        self.timekeeper.mark_reported(streams, reports)

    def _catch_up_pauses(self, streams: Collection[str] = ()) -> None:
        if (now := self.timekeeper.catch_up(streams)) is not None:
            self.repair()
            self.pause(now, streams)

    def repair(self) -> None:
        """Restore the join states and suspensions after a failed transaction. Call it within `run_exclusively`."""
        self._joins.repair()
        self._tenant_joins.repair()
        self._transactions.repair()
        self.timekeeper.queues.repair()

    async def close(self) -> None:
        """Write all accepted documents, save the join states, and stop the publishing thread."""
        await self._groups.drain()
        await asyncio.to_thread(self.run_exclusively, self._joins.save)
        # Without the claim, this process's state may lack documents that the active service has published.
        if self._store.engine.dialect.name != "postgresql" or fence_of(self._store.engine) is not None:
            for prefixes in self._tenant_joins.unsaved():
                await asyncio.to_thread(self.run_exclusively, partial(self._tenant_joins.save, prefixes))
        if self.deadlines.is_used:
            await asyncio.to_thread(self.run_exclusively, self._catch_up_pauses)
            await asyncio.to_thread(self.run_exclusively, partial(self.timekeeper.heartbeat, is_last=True))
        self._thread.close()

    def _write(self, group: Sequence[_Request]) -> Sequence[Published]:
        if len(group) > 1:  # after an error, each request is retried alone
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
        if not (parts := in_parts([documents for documents, *_ in group])):
            return []
        also: dict[str, Sequence[str]] = {}
        is_dated: dict[str, bool] = {}
        for _, further, dating, _ in group:
            also |= further or {}
            is_dated |= {name: dated and is_dated.get(name, True) for name, dated in dating.items()}
        if self.deadlines.is_crowded:
            settings, profile_of = self._population.broker.settings, self._population.profile
            objects = (document for part in parts for document in as_objects(part, profile_of))
            parts = [DocumentList(with_tree_for_time(settings, document) for document in objects)]
        prepared = list(map(self._transactions.prepare, parts))
        self.repair()
        self.timekeeper.pauses.note_documents(is_dated)
        self._catch_up_pauses(is_dated.keys())
        match = partial(self._match, joining := self._join_transaction(group))
        with self._restoring_on_error(), self._transaction() as transaction:
            uptime.save_dated(transaction.connection, self.timekeeper.pauses.unsaved)
            outcomes = [self._transactions.publish(transaction, part, match, also) for part in prepared]
            published = concatenated(outcomes)
            self.bypass_reporter.write(transaction, published)
            joining.write(transaction, _new_numbers(published))
        self.timekeeper.pauses.unsaved.clear()
        self.timekeeper.bypassed.note(published)
        self.bypass_reporter.note(published)
        self._committed(last_number(published))
        for batch, own in zip(prepared, outcomes, strict=True):
            if isinstance(batch, ColumnBatch):
                self._document_index.note(batch.documents, own)
        return published

    def _join_transaction(self, group: Sequence[_Request]) -> JoinTransaction:
        requests = ((documents, read) for documents, *_, read in group if self.timekeeper.has_inputs)
        arrivals = Arrivals.of(requests, self._population.broker.settings.joins)
        return JoinTransaction(self.deadlines, self.timekeeper, self._pacing, arrivals)

    @contextmanager
    def _restoring_on_error(self) -> Iterator[None]:
        """After an error in the block, joins forget the documents and advances that are not stored."""
        try:
            yield
        except BaseException:
            self._matched_ahead, self.deadlines.has_fired = None, False
            self.timekeeper.queues.invalidate()
            self._joins.restore()
            raise

    @contextmanager
    def _transaction(self, *, is_replay: bool = False) -> Iterator[Transaction]:
        """The publish transaction. `_committed` must follow."""
        with self._transactions.begin() as transaction:
            describer = self._describer(transaction.connection)
            displaced = References(self._population.streams, Lookup(transaction)).displaced
            # A process that does not serve the store runs no replays, and so leaves nothing to them.
            is_direct = is_replay or not self.timekeeper.is_started
            describe = describer if is_direct else partial(_without_rebuilding, transaction.connection, describer)
            yield transaction._replace(policy=transaction.policy._replace(describe=describe, displaced=displaced))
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
        """The results of an owner's joins, together with the matches of their derived documents."""
        if owner:
            return self._tenant_joins.complete(owner, joined, self._suspender.withhold)
        matches = Matches(notifications=joined.notifications, letters=joined.dead_letters, derived=joined.derived)
        if joined.derived:
            found, ids = self._match_filters(joined.derived), self._population.broker.notification_ids
            notifications = [
                Notification(
                    name,
                    subscription_id,
                    ids.make(name, subscription_id, document.stream),
                    found.results[name].get(subscription_id),
                )
                for document in joined.derived
                for name in [document.document_id]
                for subscription_id in found.ids[name]
            ]
            matches.extend(Matches(notifications=notifications, letters=found.letters))
            if self._with_lookups:
                self._with_lookups.add_to(matches, [], self._store.notification_ids, self._match_lookups)
        return matches

    def _match(self, joining: JoinTransaction, documents: Sequence[Document]) -> Matches:
        count = len(documents)
        if count and self.deadlines.has_joins:
            if not joining.has_postponed:  # the operator's joins may have met postponed documents already
                joining.set_aside(OPERATOR, documents)
            joining.report_progress([OPERATOR])
            count, fired = self.deadlines.limit_batch(documents, self._complete, joining.report_progress)
            if not count:
                fired.postponed = len(documents)
                return joining.logged_with(fired)
            if self._with_lookups or joining.has_waiting(OPERATOR):  # look-ups and pacing read single documents
                documents = DocumentList(documents)
        if self._tenants or joining.has_waiting(OPERATOR):
            count, matches, joined = self._match_some(joining, documents, count)
        else:
            matches, joined = self._fair(documents[:count]), None
        matches.postponed, documents = len(documents) - count, documents[:count]
        if matches.notifications:
            matches.mark_earlier(self._population.broker, documents)
        if self._with_lookups:
            self._with_lookups.add_to(matches, list(documents), self._store.notification_ids, self._match_lookups)
        if joined is not None:
            matches.extend(joined)
        return joining.logged_with(matches)

    def _match_some(
        self, joining: JoinTransaction, documents: Sequence[Document], most: int
    ) -> tuple[int, Matches, Matches]:
        """Match up to `most` documents. Returns their count, the shared index's matches, and those of tenants' joins.

        A tenant's results must fit into memory until they are charged and written, so matching stops once they are
        large. If the joins stop before the shared index did, its further matches are kept for the next call.
        """
        shared, joined, join = Matches(), Matches(), None
        given, documents = documents, documents[: min(most, _MANY_DOCUMENTS)]
        if self._tenant_joins.may_read(as_batch(documents).streams()) or self._matched_ahead is not None:
            documents = documents[: _joined_together(documents)]
            join = self._tenant_joins.joiner(documents, self._suspender.withhold, joining.admit)
        is_limited = join is not None or self._fair.has_transformations
        if is_limited and self._joins.is_used:  # these joins then get a few documents at a time
            documents = DocumentList(documents)
        private = {stream for stream in as_batch(documents).streams() if self._tenants.owner_of(stream).tenant_id}
        count = matched = size = 0  # `matched` documents have passed the shared index, and `count` the joins too
        if self._matched_ahead is not None:
            (matched, shared), self._matched_ahead = self._matched_ahead, None
        can_split = True
        while count < len(documents) and (size < UNWRITTEN_SIZE or (count < matched and not can_split)):
            if count == matched:
                limit = UNWRITTEN_SIZE - size if is_limited else None
                more, matches = self._match_shared(joining, documents[count:], private, limit)
                matched, size = matched + more, size + matches.size()
                # Results of the operator's joins cannot be split by document, but these joins get small batches.
                can_split = not (matches.notifications or matches.derived)
                shared.extend(matches)
            if join is None:
                count = matched
            else:
                end, follow_up_limit = min(matched, len(documents)), documents_at_once(self._fair.shares)
                more, matches = join(count, end, UNWRITTEN_SIZE, follow_up_limit)
                count, size = count + more, size + matches.size()
                joined.extend(matches)
        if count < matched:
            self._matched_ahead = (matched - count, shared.split_off(given[count:matched]))
        return count, shared, joined

    def _match_shared(
        self,
        joining: JoinTransaction,
        documents: Sequence[Document],
        private: Container[str | None],
        size_limit: int | None,
    ) -> tuple[int, Matches]:
        """Match the first documents with the shared index; returns how many, and their matches."""

        def skips_joins(document: Document) -> bool:
            # A tenant's notices, whose streams are `private`, must not move the watermark of the operator's joins.
            return document.stream in private or joining.is_waiting(OPERATOR, document)

        only_filters = skips_joins(documents[0])
        if private or joining.has_waiting(OPERATOR):
            documents = list(takewhile(lambda document: skips_joins(document) == only_filters, documents))
        matches = (self._match_filters if only_filters else self._fair)(documents, size_limit)
        return len(documents) - matches.postponed, matches


def _joined_together(documents: Sequence[Document]) -> int:
    """How many of the first documents reach `_JOINED_BYTES`."""
    return bisect_left(list(accumulate(as_batch(documents).payload_sizes())), _JOINED_BYTES) + 1


def _without_rebuilding(
    connection: Any, describer: Describer, found: Sequence[Notification], new: Collection[str],
    letters: list[DeadLetter], earlier: Collection[str],
) -> dict[str, Details | None]:  # fmt: skip
    """As the describer, but leave out what edited joins have found without their earlier documents.

    Their replay finds the true results. The store is asked because any thread or process may have edited a join.
    """
    names = join_rebuilds.due_ids(connection)
    ids = {each.notification_id for each in found if each.subscription_id in names}
    ids |= {each.notification_id for each in found if not each.documents and each.document_id in ids}
    kept = [each for each in found if each.notification_id not in ids]
    return describer(kept, new, letters, earlier) | dict.fromkeys(ids)


def _new_numbers(published: Sequence[Published]) -> Iterator[tuple[tuple[str, str], int]]:
    """The key and the number of each document that is new in the store."""
    for result in published:
        if result.number and not result.is_duplicate:
            yield (result.stream or "", result.document_id), result.number
