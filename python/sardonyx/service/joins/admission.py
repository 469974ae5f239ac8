"""The part that joins play in one of the publisher's transactions."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager

from sardonyx.document_batches import documents_at_once
from sardonyx.inputs.batch import DocumentList, as_batch
from sardonyx.joins.extraction import with_tree_for_time
from sardonyx.model import Document
from sardonyx.publishing.intake.columns import as_objects
from sardonyx.publishing.transactions import UNWRITTEN_SIZE
from sardonyx.service.joins.commits import JoinCommits
from sardonyx.service.joins.engines.tenant_joins import joined_together
from sardonyx.service.joins.stamping import Stamped
from sardonyx.service.joins.time.pacing import Pacing
from sardonyx.service.joins.timers import Timers
from sardonyx.service.joins.transaction import JoinTransaction
from sardonyx.store.columns import last_number
from sardonyx.store.joins import uptime
from sardonyx.store.joins.join_snapshots import OPERATOR
from sardonyx.store.matching import Matches
from sardonyx.store.publishing import PublishTransaction
from sardonyx.store.records import Published

__all__ = ["Admission"]


class Admission:
    """Lets the joins see the new documents of one attempt at a publish transaction. Use it on the publishing thread.

    The publisher calls `prepare`, and opens its transaction within `joining`. It passes the transaction through
    `take_part`, publishes, and calls `write` last. The other methods are for its matcher.

    The operator's joins are in the same index as the filters, and so get each document that the publisher matches
    with that index. The joins of tenants have engines of their own, which get documents through `tenants_joiner`.
    """

    def __init__(self, commits: JoinCommits, timers: Timers, pacing: Pacing, requests: Sequence[Stamped]) -> None:
        self._commits = commits
        self._timers = timers
        self._pacing = pacing
        self._requests = requests
        self._deadlines = commits.deadlines
        self._timekeeper = commits.timekeeper
        self._queuing: JoinTransaction
        self._published: Sequence[Published] = ()

    def prepare(self, parts: Sequence[Sequence[Document]]) -> Sequence[Sequence[Document]]:
        """The same documents, already parsed if the joins will read them before they are matched."""
        if not self._deadlines.is_crowded:
            return parts
        population = self._commits.population
        settings = population.broker.settings
        documents = (document for part in parts for document in as_objects(part, population.profile))
        return [DocumentList(with_tree_for_time(settings, document) for document in documents)]

    @contextmanager
    def joining(self) -> Iterator[None]:
        """The joins keep what they get in this block if it succeeds, and forget it if it raises an error.

        It begins by repairing what an earlier failure has left, in the joins and in the `PublishSession`.
        """
        is_dated: dict[str, bool] = {}
        for request in self._requests:
            is_dated |= {stream: dated and is_dated.get(stream, True) for stream, dated in request.is_dated.items()}
        self._commits.repair()
        self._timekeeper.pauses.note_documents(is_dated)
        self._timers.catch_up(is_dated.keys())
        arrivals = self._timekeeper.arrivals((request.documents, request.progress) for request in self._requests)
        self._queuing = JoinTransaction(self._deadlines, self._timekeeper, self._pacing, arrivals)
        with self._commits.restoring_on_error():
            yield
        self._timekeeper.pauses.unsaved.clear()
        self._timekeeper.bypassed.note(self._published)
        self._commits.keep_changes(last_number(self._published))

    def take_part(self, transaction: PublishTransaction) -> PublishTransaction:
        """Store which streams state their times, and return the transaction to publish in.

        That transaction gives absences and totals their summaries and their marks of uncertainty.
        """
        uptime.save_dated(transaction.connection, self._timekeeper.pauses.unsaved)
        if self.has_joins:
            streams = {
                stream for request in self._requests for stream in as_batch(request.documents).streams() if stream
            }
            documents = (document for request in self._requests for document in request.documents)
            self._commits.sample_copies.request_rebuilds(transaction.connection, streams, documents)
        return self._commits.take_part(transaction)

    def write(self, transaction: PublishTransaction, published: Sequence[Published]) -> None:
        """Store what the joins must remember of the published documents."""
        self._queuing.write(transaction, _new_numbers(published))
        self._commits.before_commit(transaction)
        self._published = published

    @property
    def has_joins(self) -> bool:
        """Whether the operator or a tenant has a join."""
        return self._deadlines.has_joins

    @property
    def has_operator_joins(self) -> bool:
        """Whether the index of the filters has joins."""
        return self._deadlines.operator_joins.is_used

    def take(self, documents: Sequence[Document]) -> tuple[int, Matches]:
        """Prepare the engines for new documents, and return how many of the first may be matched now.

        If even the first document would make too many deadlines due at once, this fires some of them instead. It then
        returns 0 and their notifications, and the matcher calls it again after these are written.
        """
        if not self._queuing.has_postponed:  # the operator's joins may have met postponed documents already
            self._queuing.set_aside(OPERATOR, documents)
        self._queuing.report_progress([OPERATOR])
        return self._deadlines.limit_batch(documents, self._commits.complete, self._queuing.report_progress)

    @property
    def has_deferred(self) -> bool:
        """Whether any document `is_deferred`."""
        return self._queuing.has_waiting(OPERATOR)

    def is_deferred(self, document: Document) -> bool:
        """Whether a document will wait in the queue of the operator's joins, so that only filters see it now."""
        return self._queuing.is_waiting(OPERATOR, document)

    def may_concern_tenants(self, documents: Sequence[Document]) -> bool:
        """False if no tenant's join reads the streams of these documents."""
        return self._deadlines.tenant_joins.may_read(as_batch(documents).streams())

    def tenants_joiner(self, documents: Sequence[Document]) -> tuple[int, Callable[[int, int], tuple[int, Matches]]]:
        """The most documents that the tenants' joins take together, and a function that joins a range of them.

        Call the function for consecutive ranges. It returns how many documents it has joined, and their matches, and
        stops early if these are large.
        """
        session = self._commits.session
        count = joined_together(documents)
        join = self._deadlines.tenant_joins.joiner(documents[:count], session.suspender.withhold, self._queuing.admit)

        def join_range(start: int, end: int) -> tuple[int, Matches]:
            return join(start, end, UNWRITTEN_SIZE, documents_at_once(session.match_with_joins.shares))

        return count, join_range

    def finish(self, matches: Matches) -> Matches:
        """The result of one call of the matcher, with the records that a replay of the joins needs."""
        return self._queuing.logged_with(matches)


def _new_numbers(published: Iterable[Published]) -> Iterator[tuple[tuple[str, str], int]]:
    """The key and the number of each document that is new in the store."""
    for result in published:
        if result.number and not result.is_duplicate:
            yield (result.stream or "", result.document_id), result.number
