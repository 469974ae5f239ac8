"""`Deadlines`: the open deadlines of the operator and of all tenants, and how they are fired in bounded steps."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from datetime import UTC, datetime
from typing import Any

from sardonyx import _core
from sardonyx.broker import Broker
from sardonyx.inputs.encoding import as_bytes
from sardonyx.joins.session import Joined, JoinSession
from sardonyx.model import Document, to_microseconds
from sardonyx.service.publishing.tenant_joins import TenantJoins
from sardonyx.settings import BrokerSettings, microseconds
from sardonyx.store.join_advances import Advance, Pause
from sardonyx.store.join_snapshots import OPERATOR
from sardonyx.store.join_state import JoinMemory, tenant_key
from sardonyx.store.matching import Matches
from sardonyx.store.operator_joins import OperatorJoins
from sardonyx.store.scope import prefix_in

__all__ = ["Complete", "Deadlines", "largest_timestamp", "stated_times"]

Complete = Callable[[str, Joined], Matches]
"""Given an owner and what its deadlines have fired, adds what subscriptions make of the published results."""

_STEP = 16
"""Notifications that are made before their size is looked at; each may have a result as large as its budget."""
_TURN_SIZE = 512 * 1024
"""The `Matches.size` at which an owner's deadlines stop firing, until these are written."""
_MOST_READERS = 100
"""So many joins at most are assumed to share a deadline."""
_AT_ONCE = 20_000
"""Documents that may fire more notifications than this are preceded by advances."""


class Deadlines:
    """An owner is named by the prefix of its ids. What changes state must run where documents are published."""

    def __init__(self, joins: OperatorJoins, tenant_joins: TenantJoins, settings: BrokerSettings) -> None:
        self._joins, self._tenant_joins, self._settings = joins, tenant_joins, settings
        self._crowded: set[str] = set()
        """The owners that had many open deadlines when that was last measured."""
        self.has_fired = False
        """Whether an advance has changed a state. Whoever commits it, or repairs the state, sets this back."""

    def _memory(self, owner: str) -> JoinMemory:
        return self._tenant_joins if owner else self._joins

    def brokers(self) -> Iterator[tuple[str, Broker]]:
        """The owners that have a join which needs time to pass, each with its broker. Thread-safe."""
        for owner in (*self._joins.owners(), *self._tenant_joins.owners()):
            if (broker := self.broker(owner)) is not None:
                yield owner, broker

    def broker(self, owner: str) -> Broker | None:
        """An owner's broker, if it has a join that needs time to pass. Thread-safe."""
        broker = self._memory(owner).broker(owner)
        return broker if broker is not None and broker.index.has_deadlines else None

    @property
    def is_used(self) -> bool:
        """Whether any join needs time to pass. Thread-safe."""
        return next(self.brokers(), None) is not None

    def count(self) -> int:
        """How many deadlines are open. Thread-safe."""
        return sum(broker._session.state.stats()["join_deadlines"] for _, broker in self.brokers())

    def find(self, subscription_id: str) -> tuple[str, Broker, dict[str, Any]] | None:
        """The owner, broker and outline of a join that needs time to pass, by its stored id. Thread-safe."""
        for owner in dict.fromkeys((prefix_in(subscription_id), OPERATOR)):
            if (broker := self.broker(owner)) is not None and (outline := broker.index.join_outline(subscription_id)):
                is_timed = outline["having"] is not None or not {"next", "absence"}.isdisjoint(outline["operators"])
                return (owner, broker, outline) if is_timed else None
        return None

    def readable(self, owner: str) -> Collection[str] | None:
        """The streams of documents that an owner's joins may read; None for all."""
        return self._memory(owner).readable(owner)

    def readers(self, documents: Sequence[Document]) -> dict[int, set[str]]:
        """By position, the owners for whose joins a document has a witness. No state changes. Thread-safe."""
        found: dict[int, set[str]] = {}
        documents = [Document(it.document_id, as_bytes(it.payload), it.stream, it.timestamp) for it in documents]
        for owner in (*self._joins.owners(), *self._tenant_joins.owners()):
            broker, streams = self._memory(owner).broker(owner), self.readable(owner)
            positions = [at for at, each in enumerate(documents) if streams is None or each.stream in streams]
            if broker is not None and positions:
                session = JoinSession(self._settings.joins, broker.settings.limits.cost_limit)
                arrived = session.reception.receive([documents[at] for at in positions], datetime.now(UTC))
                bindings = session.state.witness_tables(broker.index, *arrived.columns[:4])["bindings"]
                for row in bindings["document"].unique().to_pylist():
                    found.setdefault(positions[row], set()).add(owner)
        return found

    def streams_of(self, subscription_id: str) -> Collection[str] | None:
        """The streams whose documents a join may depend on, also through derived streams; None for all."""
        if (found := self.find(subscription_id)) is None:
            return ()
        owner, _, outline = found
        reads = set(outline["streams"])
        return self.readable(owner) if None in reads or outline["reads_derived"] else reads

    def fire(self, owner: str, time_us: int, held: Sequence[str], complete: Complete) -> tuple[Matches, bool]:
        """Fire the first deadlines that are due before a time; also returns whether more may be due."""
        advance = Advance(tenant_key(owner), time_us, held, _STEP, datetime.now(UTC))
        matches, size, calls, is_cut = Matches(), 0, 0, True
        while is_cut and size < _TURN_SIZE:
            if (joined := self._memory(owner).fire(owner, advance)) is None:
                is_cut = False
                break
            self.has_fired, calls = True, calls + 1
            is_cut = len(joined.notifications) + len(joined.dead_letters) + len(joined.derived) >= _STEP
            size += (more := complete(owner, joined)).size()
            matches.extend(more)
        matches.advances = [advance._replace(calls=calls)] if calls else ()
        return matches, is_cut

    def pause(self, owner: str, now: datetime, pause: Pause) -> list[Advance]:
        """Tell an owner's joins of outages and sources; returns what must be logged."""
        if not self._memory(owner).pause(owner, now_us := to_microseconds(now), pause):
            return []
        self.has_fired = True
        return [Advance(tenant_key(owner), now_us, (), 0, datetime.now(UTC), 0, pause)]

    def make_way(self, documents: Sequence[Document], complete: Complete) -> tuple[int, Matches]:
        """How many of some new documents can be joined now, without firing very many deadlines at once.

        If not even the first can, it returns 0 and the first part of what that document would fire.
        """
        self.measure((OPERATOR, *self._tenant_joins.changed_owners))
        count = len(documents)
        for owner in sorted(self._crowded):
            broker = self.broker(owner)
            if broker is None or not self._is_many(broker, self._latest(documents[:count])):
                continue
            positions = self._memory(owner).given_to(owner, documents[:count])
            own = [documents[at] for at in positions]
            taken = len(own)
            while taken and self._is_many(broker, self._latest(own[:taken])):
                taken //= 2
            if taken or not own:
                count = positions[taken] if taken < len(own) else count
            elif positions[0]:
                count = positions[0]
            elif self._is_many(broker, watermark_us := self._watermark(own[:1])):
                assert watermark_us is not None
                if (matches := self.fire(owner, watermark_us, (), complete)[0]).advances:
                    return 0, matches
            else:
                count = 1
        return count, Matches()

    def measure(self, owners: Collection[str]) -> None:
        """Note which of some owners have many open deadlines."""
        for owner in owners:
            broker = self.broker(owner)
            if broker is not None and broker._session.state.stats()["join_deadlines"] > _few(broker):
                self._crowded.add(owner)
            else:
                self._crowded.discard(owner)

    def _is_many(self, broker: Broker, time_us: int | None) -> bool:
        few = _few(broker)
        return time_us is not None and broker._session.state.due_before(time_us, few + 1) > few

    def _latest(self, documents: Sequence[Document]) -> int | None:
        """A time that documents do not move the watermark past. Only those that state no timestamp are read."""
        times = [each.timestamp for each in documents if each.timestamp is not None]
        if len(times) < len(documents):
            return self._watermark(documents)
        return max(map(to_microseconds, times)) - microseconds(self._settings.joins.lateness)

    def _watermark(self, documents: Sequence[Document]) -> int | None:
        clock_us = largest_timestamp(self._settings, documents)
        return None if clock_us is None else clock_us - microseconds(self._settings.joins.lateness)


def largest_timestamp(settings: BrokerSettings, documents: Sequence[Document]) -> int | None:
    """The largest timestamp that joins would take from some documents, in microseconds; None if they refuse all."""
    session = JoinSession(settings.joins, settings.limits.cost_limit)
    no_joins = _core.Index(settings.limits.for_core(), settings.limits.cost_limit)
    session.publish(no_joins, session.reception.receive(documents, datetime.now(UTC)), together=True)
    return session.state.clock_us


def stated_times(settings: BrokerSettings, documents: Sequence[Document]) -> dict[int, int]:
    """By position, the timestamps in microseconds of those documents that have one, or say one that joins can read."""
    times = {at: to_microseconds(each.timestamp) for at, each in enumerate(documents) if each.timestamp is not None}
    declared = settings.joins.timestamps or ()
    if unread := [at for at, each in enumerate(documents) if at not in times and each.stream in declared]:
        session = JoinSession(settings.joins, settings.limits.cost_limit)
        no_joins = _core.Index(settings.limits.for_core(), settings.limits.cost_limit)
        arrived = session.reception.receive([documents[at] for at in unread], datetime.now(UTC))
        found = session.state.witnesses(no_joins, *arrived.columns)["witnesses"].to_pydict()
        times |= {unread[at]: time_us for at, time_us in zip(found["document"], found["timestamp_us"], strict=True)}
    return times


def _few(broker: Broker) -> int:
    return _AT_ONCE // min(max(broker.index.view().joins, 1), _MOST_READERS)
