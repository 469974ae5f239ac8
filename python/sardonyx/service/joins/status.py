"""What pages, metrics, sources and registration may ask about the joins."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence

from sardonyx import _core
from sardonyx.joins.engine import StreamSet
from sardonyx.joins.outline import JoinOutline
from sardonyx.model import Document
from sardonyx.service.joins.engines.deadlines import Deadlines, RunningJoin
from sardonyx.service.joins.time.outages import Input
from sardonyx.service.joins.time.read_order import ReadOrder
from sardonyx.service.joins.time.source_order import absence_warnings
from sardonyx.service.joins.time.timekeeper import OpenDeadlines, Timekeeper
from sardonyx.service.settings import ServiceSettings
from sardonyx.service.tenants.admission import Extent
from sardonyx.settings import BrokerSettings
from sardonyx.store.details import Outage
from sardonyx.store.scope import Scope

__all__ = ["JoinStatus"]


class JoinStatus:
    """Answers questions about the joins, and changes none of their results.

    An `owner` is the prefix of a tenant, or "" for the operator. Subscription ids are in their stored form, except
    in `order_warnings`. All methods are thread-safe. The properties do not block, and the methods may.
    """

    def __init__(
        self, settings: ServiceSettings, deadlines: Deadlines, timekeeper: Timekeeper, read_order: ReadOrder
    ) -> None:
        self._settings = settings
        self._deadlines = deadlines
        self._timekeeper = timekeeper
        self._read_order = read_order
        self._tenant_joins = deadlines.tenant_joins

    @property
    def has_joins(self) -> bool:
        """Whether the operator or a tenant has a running join."""
        return self._deadlines.has_joins

    @property
    def has_deadlines(self) -> bool:
        """Whether any join needs time to pass."""
        return self._deadlines.is_used

    def find(self, subscription_id: str) -> RunningJoin | None:
        """A running join that needs time to pass."""
        return self._deadlines.find(subscription_id)

    def settings_of(self, owner: str) -> BrokerSettings | None:
        """The settings with which an owner's joins run; None if it has no join."""
        broker = self._deadlines.join_broker(owner)
        return None if broker is None else broker.settings

    def open_deadlines(self, scope: Scope) -> OpenDeadlines:
        """The open deadlines of the joins in a scope."""
        return self._timekeeper.state_of(scope)

    def open_deadlines_of(self, subscription_id: str, limit: int) -> OpenDeadlines | None:
        """The open deadlines of one join, with the first `limit` of them; None if it needs no time to pass."""
        return self._timekeeper.state_of_subscription(subscription_id, limit)

    def holding_outages(self, scope: Scope) -> tuple[Outage, ...]:
        """The outages for which the deadlines in a scope wait."""
        return self._timekeeper.held_for(scope)

    @property
    def overdue(self) -> Mapping[str, Sequence[Outage]] | None:
        """By owner, the outages that delayed due deadlines when time last passed; None until time has passed."""
        return self._timekeeper.last_overdue

    def held_streams(self) -> dict[tuple[str, ...], bool]:
        """By stream and cause, whether deadlines wait for a source."""
        return self._timekeeper.held_streams()

    def has_queued(self, owner: str) -> bool:
        """Whether documents wait in the store for an owner's joins, because another source is behind."""
        return bool(self._timekeeper.queues.of(owner))

    def owners_with_queued(self) -> set[str]:
        """The owners for which `has_queued` is true."""
        return set(self._timekeeper.queues.owners())

    def queued_bytes(self) -> int:
        """The size of the queued documents of all owners."""
        return self._timekeeper.queues.payload_bytes()

    def saved_positions(self) -> list[tuple[int, int]]:
        """For each saved state, the last document and the last advance that it covers."""
        return self._deadlines.operator_joins.saved_positions() + self._tenant_joins.saved_positions()

    def stream_sets(self) -> dict[str, list[StreamSet]]:
        """By owner with a join that needs time to pass, the times of its joins."""
        return {owner: broker.joins.stream_sets() for owner, broker in self._deadlines.brokers()}

    # Tenants

    def tenant_subscription_count(self) -> int:
        """How many subscriptions run in the engines of tenants, and therefore not in the shared index."""
        return self._tenant_joins.subscriptions

    def tenant_state_bytes(self, owner: str | None = None) -> int:
        """The size of a tenant's state, or of the states of all tenants, as last measured."""
        return self._tenant_joins.state_bytes(owner)

    def tenant_extents(self, owner: str) -> Mapping[str, Extent]:
        """The streams that each running join of a tenant reads and publishes."""
        return self._tenant_joins.extents(owner)

    def overdrawn(self) -> dict[str, str]:
        """If the states of all tenants exceed their memory, the joins to suspend, each with the reason."""
        return self._tenant_joins.measure()

    # For sources

    def readers(self, documents: Sequence[Document]) -> dict[int, set[str]]:
        """By position, the owners whose joins would read a document."""
        return self._deadlines.readers(documents)

    def has_stopped_waiting_for(self, source: Input) -> bool:
        """Whether an input has been behind for so long that joins no longer wait for it. It does not block."""
        return self._timekeeper.has_ended(source)

    def has_timed_without(self, new: Collection[str], known: Collection[str]) -> bool:
        """Whether time has passed for joins that read any of the `new` streams, and none of the `known` ones."""
        return any(
            any(map(stream_set.reads, new)) and not any(map(stream_set.reads, known))
            for _, broker in self._deadlines.brokers()
            for stream_set in broker.joins.stream_sets()
            if stream_set.clock_us is not None
        )

    # For registration

    def absence_warnings(self, owner: str, outline: JoinOutline) -> list[str]:
        """Warnings for an absence whose replies may overtake their requests unseen."""
        return absence_warnings(self._settings, outline, self._deadlines.readable(owner), self._timekeeper.pauses.dated)

    def order_warnings(self, owner: str, subscription_ids: Iterable[str]) -> list[str]:
        """Warnings for new joins that depend on when undated documents are read."""
        return self._read_order.warnings(owner, subscription_ids)

    def paused_order_warnings(self, owner: str, subscription_id: str, index: _core.Index) -> list[str]:
        """As `order_warnings`, for a join that does not run, and is compiled in `index`."""
        return self._read_order.paused_warnings(owner, subscription_id, index)
