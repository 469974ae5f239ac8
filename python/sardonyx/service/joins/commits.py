"""Keeps the join engines in step with the store, and turns their output into what a transaction writes."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Any

from sardonyx.joins.output import Joined
from sardonyx.model import DeadLetter, Notification
from sardonyx.publishing.recipients import Recipients
from sardonyx.publishing.references import References
from sardonyx.publishing.subscriptions import LiveSubscriptions
from sardonyx.publishing.transactions import PublishSession
from sardonyx.service.clock import Clock
from sardonyx.service.joins.details.describer import Describer
from sardonyx.service.joins.details.overtaking import OvertakingSearch
from sardonyx.service.joins.engines.deadlines import Deadlines
from sardonyx.service.joins.sample_copies import SampleCopies
from sardonyx.service.joins.time.read_order import ReadOrder
from sardonyx.service.joins.time.timekeeper import Timekeeper
from sardonyx.store.details import Details
from sardonyx.store.joins import join_advances, join_rebuilds, reported_requests
from sardonyx.store.joins.lookup import JoinLookup
from sardonyx.store.lookup import Lookup
from sardonyx.store.matching import Matches
from sardonyx.store.publishing import PublishTransaction

__all__ = ["JoinCommits"]


class JoinCommits:
    """The steps around every transaction in which a join engine changes. Use it on the publishing thread.

    An engine changes before its transaction commits, so a failed transaction leaves it ahead of the store. Call
    `repair` first, change the engines within `restoring_on_error`, write within `transaction`, and then call
    `committed`. In the publisher's transaction, `take_part`, `before_commit` and `keep_changes` replace the last two.
    """

    def __init__(
        self,
        population: LiveSubscriptions,
        session: PublishSession,
        deadlines: Deadlines,
        timekeeper: Timekeeper,
        read_order: ReadOrder,
        clock: Clock,
        count_notifications: Callable[[int], None],
    ) -> None:
        self.population = population
        self.session = session
        self.deadlines = deadlines
        self.timekeeper = timekeeper
        self.count_notifications = count_notifications
        self.sample_copies = SampleCopies()
        self._clock = clock
        self._read_order = read_order
        self._overtaking = OvertakingSearch()
        self._describer: Describer | None = None
        """The describer of the open transaction."""
        self._last_advance = 0

    def repair(self) -> None:
        """Restore the join states, the suspensions and the queues after a failed transaction."""
        self.deadlines.operator_joins.repair()
        self.deadlines.tenant_joins.repair()
        self.session.repair()
        self.timekeeper.queues.repair()

    @contextmanager
    def restoring_on_error(self) -> Iterator[None]:
        """After an error in the block, joins forget the documents and advances that are not stored."""
        try:
            yield
        except BaseException:
            self._describer = None
            self.deadlines.has_fired = False
            self.timekeeper.queues.invalidate()
            self.deadlines.operator_joins.restore()
            raise

    @contextmanager
    def transaction(self, *, is_replay: bool = False) -> Iterator[PublishTransaction]:
        """A transaction without new documents. `committed` must follow."""
        with self.session.begin() as transaction:
            yield self.take_part(transaction, is_replay=is_replay)
            self.before_commit(transaction)

    def take_part(self, transaction: PublishTransaction, *, is_replay: bool = False) -> PublishTransaction:
        """The same transaction, with a policy that adds the details of absences and totals."""
        describer = self._describer = self._new_describer(transaction.connection)
        # A process that does not serve the store runs no replays, and so leaves nothing to them.
        is_direct = is_replay or not self.timekeeper.is_started
        describe = describer if is_direct else partial(_without_rebuilding, transaction.connection, describer)
        return transaction._replace(policy=transaction.policy._replace(describe=describe))

    def _new_describer(self, connection: Any) -> Describer:
        population = self.population

        def recipients() -> Recipients:
            references = References(population.streams, Lookup(connection))
            return Recipients(references, population.areas, self.session.parts)

        return Describer(
            self.deadlines,
            self.timekeeper,
            JoinLookup(connection),
            recipients if population.areas.shapes else None,
            self._clock,
            population.broker.settings.joins,
            self._overtaking,
            self._read_order,
        )

    def before_commit(self, transaction: PublishTransaction) -> None:
        """Record the requests that the transaction has reported, and note the last advance that it has logged."""
        if self._describer is not None:
            reported_requests.add(transaction.connection, self._describer.reported)
        self._last_advance = join_advances.last_in(transaction.connection) if self.deadlines.has_fired else 0

    def committed(self) -> None:
        """End a `transaction` that has succeeded."""
        self.keep_changes(0)
        self.session.committed()

    def keep_changes(self, last_document: int) -> None:
        """Tell the engines that their changes are stored, up to the document with this number."""
        if self._describer is not None and self._describer.count:
            self.count_notifications(self._describer.count)
        self._describer = None
        tenant_joins = self.deadlines.tenant_joins
        if self.deadlines.has_fired:
            self.deadlines.has_fired = False
            self.deadlines.operator_joins.commit(last_document, self._last_advance)
        if tenant_joins.is_used:
            self.deadlines.measure(tenant_joins.changed_owners)
            tenant_joins.commit(last_document, self._last_advance)

    def complete(self, owner: str, joined: Joined) -> Matches:
        """The results of an owner's joins, together with the matches of their derived documents."""
        if owner:
            return self.deadlines.tenant_joins.complete(owner, joined, self.session.suspender.withhold)
        matches = Matches(notifications=joined.notifications, letters=joined.dead_letters, derived=joined.derived)
        if joined.derived:
            filtered = self.session.match_filters(joined.derived)
            ids = self.population.broker.notification_ids
            notifications = [
                Notification(
                    document.document_id,
                    subscription_id,
                    ids.make(document.document_id, subscription_id, document.stream),
                    filtered.results[document.document_id].get(subscription_id),
                )
                for document in joined.derived
                for subscription_id in filtered.ids[document.document_id]
            ]
            matches.extend(Matches(notifications=notifications, letters=filtered.letters))
            if with_lookups := self.population.with_lookups:
                with_lookups.add_to(matches, [], self.population.store.notification_ids, self.session.match_lookups)
        return matches


def _without_rebuilding(
    connection: Any,
    describer: Describer,
    notifications: Sequence[Notification],
    new: Collection[str],
    letters: list[DeadLetter],
    earlier: Collection[str],
) -> dict[str, Details | None]:
    """As the describer, but leave out what edited joins have found without their earlier documents.

    Their replay finds the true results. The store is asked because any thread or process may have edited a join.
    """
    edited = join_rebuilds.due_ids(connection)
    left_out = {
        notification.notification_id for notification in notifications if notification.subscription_id in edited
    }
    left_out |= {
        notification.notification_id
        for notification in notifications
        if not notification.documents and notification.document_id in left_out
    }
    kept = [notification for notification in notifications if notification.notification_id not in left_out]
    return describer(kept, new, letters, earlier) | dict.fromkeys(left_out)
