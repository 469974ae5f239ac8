"""Joins documents that are already stored and matched: those of pipelines, of the queues, and of a replay."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial

from sardonyx.document_batches import documents_at_once
from sardonyx.joins.output import Joined
from sardonyx.model import Document
from sardonyx.publishing.transactions import UNWRITTEN_SIZE
from sardonyx.service.joins.commits import JoinCommits
from sardonyx.service.joins.engines.tenant_joins import Routes, joined_together
from sardonyx.service.joins.time.input_reports import Arrivals, BatchProgress
from sardonyx.service.joins.time.pacing import Pacing
from sardonyx.service.joins.timers import Timers
from sardonyx.service.joins.transaction import JoinTransaction
from sardonyx.store.db.failures import retried
from sardonyx.store.documents import key, runs
from sardonyx.store.joins import uptime
from sardonyx.store.joins.join_snapshots import OPERATOR
from sardonyx.store.matching import Matches
from sardonyx.store.refusals import around_refusals
from sardonyx.store.service import pipelines

__all__ = ["StoredDocuments"]

_TURN_SECONDS = 0.25
"""Roughly how long queued documents are joined before new documents have their turn."""


class StoredDocuments:
    """Gives stored documents to the engines, in transactions of their own. Use it on the publishing thread."""

    def __init__(self, commits: JoinCommits, timers: Timers, pacing: Pacing) -> None:
        self._commits = commits
        self._timers = timers
        self._pacing = pacing
        self._population = commits.population
        self._session = commits.session
        self._deadlines = commits.deadlines
        self._timekeeper = commits.timekeeper

    def join_page(self, page: pipelines.Unjoined) -> None:
        """Join documents of a pipeline. After an error, those that are not joined are still in the pipeline's queue."""
        start = 0
        notified = 0
        while start < len(page.documents):
            join = partial(self._join_page_once, page.documents[start:], page.times_us[start:], page.stamps)
            document_count, notification_count = retried(partial(around_refusals, join))
            start += document_count
            notified += notification_count
        self._commits.count_notifications(notified)

    def _join_page_once(
        self, stored: Sequence[tuple[int, Document]], times_us: Sequence[int], stamps: Mapping[int, datetime]
    ) -> tuple[int, int]:
        """Join the first documents in one transaction. Returns the numbers of joined documents and of notifications."""
        self._commits.repair()
        now = datetime.now(UTC)
        documents = next(runs([replace(document, arrival=now) for _, document in stored]))
        numbers = [number for number, _ in stored[: len(documents)]]
        is_dated = {
            document.stream or "": document.stream not in self._population.streams.by_arrival for document in documents
        }
        self._timekeeper.pauses.note_documents(is_dated)
        self._timers.catch_up(is_dated.keys())
        declared_us = [
            time_us for document, time_us in zip(documents, times_us, strict=False) if document.timestamp is None
        ]
        arrivals = self._timekeeper.arrivals([(documents, BatchProgress({}, declared_us))])
        joining = JoinTransaction(self._deadlines, self._timekeeper, self._pacing, arrivals)
        with self._commits.restoring_on_error():
            count, matches = self._join(joining, documents, numbers, now, joining.admit)
            with self._commits.transaction() as transaction:
                uptime.save_dated(transaction.connection, self._timekeeper.pauses.unsaved)
                self._commits.sample_copies.request_rebuilds(transaction.connection, is_dated, documents[:count])
                pipelines.save_stamps(transaction.connection, numbers[:count], stamps)
                notified = self._session.joined(transaction, documents[:count], numbers[:count], matches)
                pipelines.mark_joined(transaction.connection, numbers[:count])
                joining.write(transaction, zip(map(key, documents[:count]), numbers, strict=False))
        self._timekeeper.pauses.unsaved.clear()
        self._commits.committed()
        return count, notified

    def join_queued(self) -> bool:
        """Join documents from the owners' queues, in turns; returns whether it has joined any.

        It returns soon, but not while a queue exceeds its bound.
        """
        owners = deque(self._timekeeper.queues.owners())
        has_joined = False
        until = time.monotonic() + _TURN_SECONDS
        while owners:
            owner = owners.popleft()
            has_turn = not has_joined or time.monotonic() < until or self._pacing.is_overflowing(owner)
            if has_turn and retried(partial(around_refusals, partial(self._join_queued_once, owner))):
                owners.append(owner)
                has_joined = True
        return has_joined

    def _join_queued_once(self, owner: str) -> bool:
        """Join one page of an owner's queue in one transaction. Returns False if no document can be joined now."""
        self._commits.repair()
        if not (page := self._pacing.next_page(owner)):
            return False
        now = datetime.now(UTC)
        documents = next(runs([replace(document, arrival=now) for _, document in page]))
        entries = [entry for entry, _ in page[: len(documents)]]
        numbers = [entry.document for entry in entries]
        streams = {entry.stream for entry in entries}
        self._timers.catch_up(streams)
        arrivals = Arrivals(streams, entries[-1].time_us, entries[0].time_us)
        joining = JoinTransaction(self._deadlines, self._timekeeper, self._pacing, arrivals)

        def admit(_documents: Sequence[Document], routes: Routes) -> Routes:
            joining.report_progress([owner])
            return {owner: routes[owner]} if owner in routes else {}

        with self._commits.restoring_on_error():
            count, matches = self._join(joining, documents, numbers, now, admit)
            with self._commits.transaction() as transaction:
                notified = self._session.joined(transaction, documents[:count], numbers[:count], matches)
                self._timekeeper.queues.remove(transaction, owner, entries[:count])
        self._commits.committed()
        self._commits.count_notifications(notified)
        return True

    def _join(
        self,
        joining: JoinTransaction,
        documents: Sequence[Document],
        numbers: Sequence[int],
        now: datetime,
        admit: Callable[[Sequence[Document], Routes], Routes],
    ) -> tuple[int, Matches]:
        """Join stored documents without running filters. Returns how many of the first were joined, and their matches.

        The advances list these documents, since a replay cannot infer their order from their numbers. `admit` chooses
        the documents for each owner's joins, as `JoinTransaction.admit` does.
        """
        if not self._deadlines.has_joins:
            return len(documents), Matches()
        operator_joins = self._deadlines.operator_joins
        tenant_joins = self._deadlines.tenant_joins
        routes = dict(admit(documents, {OPERATOR: range(len(documents))} if operator_joins.is_used else {}))
        count, matches = self._deadlines.limit_batch(documents, self._commits.complete, joining.report_progress)

        def admit_for_tenants(routed: Sequence[Document], tenant_routes: Routes) -> Routes:
            admitted = admit(routed, tenant_routes)
            routes.update(admitted)
            return admitted

        if count and tenant_joins.is_used:
            most = min(count, joined_together(documents))
            join = tenant_joins.joiner(documents[:most], self._session.suspender.withhold, admit_for_tenants)
            count = 0
            while count < most and matches.size() < UNWRITTEN_SIZE:
                follow_up_limit = documents_at_once(self._session.match_with_joins.shares)
                joined_count, of_tenants = join(count, most, UNWRITTEN_SIZE, follow_up_limit)
                count += joined_count
                matches.extend(of_tenants)
        if for_operator := [documents[position] for position in routes.get(OPERATOR, ()) if position < count]:
            of_operator = self._commits.complete(OPERATOR, operator_joins.join(for_operator))
            of_operator.mark_earlier(self._population.broker, for_operator)
            matches.extend(of_operator)
        joined_numbers = {
            owner: routed
            for owner, route in routes.items()
            if (routed := [numbers[position] for position in route if position < count])
        }
        matches.extend(Matches(advances=self._deadlines.note_joined(joined_numbers, now)))
        return count, joining.logged_with(matches)

    def write_replayed(self, owner: str, documents: Sequence[Document], numbers: Sequence[int], joined: Joined) -> None:
        """Write what a replay has found in stored documents with distinct ids."""

        def write() -> int:
            self._commits.repair()
            with self._commits.restoring_on_error():
                matches = self._commits.complete(owner, joined)
                matches.mark_earlier(self._deadlines.join_broker(owner) or self._population.broker, documents)
                with self._commits.transaction(is_replay=True) as transaction:
                    return self._session.joined(transaction, documents, numbers, matches)

        notified = retried(partial(around_refusals, write))
        self._commits.committed()
        self._commits.count_notifications(notified)
