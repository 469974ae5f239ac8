"""`Deadlines`: the open deadlines of the operator and of all tenants, and how they are fired in bounded steps."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import NamedTuple

from sardonyx.broker import Broker
from sardonyx.inputs.encoding import as_bytes
from sardonyx.joins.engine import JoinEngine, Pause
from sardonyx.joins.extraction import Extractor, stated_times
from sardonyx.joins.outline import JoinOutline, outline_of
from sardonyx.joins.output import Joined, JoinWarning
from sardonyx.joins.progress import InputProgress
from sardonyx.joins.reception import is_too_far_ahead
from sardonyx.joins.undated import is_undated
from sardonyx.model import Document, to_microseconds
from sardonyx.service.joins.engines.tenant_joins import TenantJoins
from sardonyx.settings import BrokerSettings, microseconds
from sardonyx.store.join_advances import Advance
from sardonyx.store.matching import Matches
from sardonyx.store.scope import prefix_in
from sardonyx.store.service.join_snapshots import OPERATOR
from sardonyx.store.service.join_state import JoinMemory, tenant_key
from sardonyx.store.service.operator_joins import OperatorJoins

__all__ = ["Complete", "Deadlines", "Due"]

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
_NEVER_US = -(2**62)


class Due(NamedTuple):
    """Deadlines that may fire."""

    owner: str
    time_us: int
    """Those that are due before this time."""
    stream_sets: Sequence[int]
    """The ids of the stream sets whose time has passed."""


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

    def _owners(self) -> tuple[str, ...]:
        return (*self._joins.owners(), *self._tenant_joins.owners())

    def engines(self) -> Iterator[tuple[str, JoinEngine]]:
        """The owners that have any join, each with its engine. Thread-safe."""
        for owner in self._owners():
            if (engine := self.engine(owner)) is not None:
                yield owner, engine

    def engine(self, owner: str) -> JoinEngine | None:
        """An owner's engine, if it has any join. Thread-safe."""
        broker = self._memory(owner).broker(owner)
        return None if broker is None else broker.joins

    def take_warnings(self) -> Iterator[JoinWarning]:
        """The warnings about subscriptions since the last call. For any one thread."""
        for _, engine in self.engines():
            while engine.for_owners:
                yield engine.for_owners.pop()

    @property
    def has_joins(self) -> bool:
        """Whether the operator or a tenant has a join. Thread-safe."""
        return self._joins.is_used or self._tenant_joins.is_used

    def brokers(self) -> Iterator[tuple[str, Broker]]:
        """The owners that have a join which needs time to pass, each with its broker. Thread-safe."""
        for owner in self._owners():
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
        return sum(broker.joins.open_deadlines for _, broker in self.brokers())

    def find(self, subscription_id: str) -> tuple[str, Broker, JoinOutline] | None:
        """The owner, broker and outline of a join that needs time to pass, by its stored id. Thread-safe."""
        for owner in dict.fromkeys((prefix_in(subscription_id), OPERATOR)):
            if (broker := self.broker(owner)) is not None and (outline := outline_of(broker.index, subscription_id)):
                return (owner, broker, outline) if outline.needs_time else None
        return None

    def is_quiet(self, subscription_id: str) -> bool:
        """Whether a stored id is that of a join with a quiet period. Faster than `find`. Thread-safe."""
        brokers = filter(None, map(self.broker, (prefix_in(subscription_id), OPERATOR)))
        return any(broker.index.has_quiet_period(subscription_id) for broker in brokers)

    def readable(self, owner: str) -> Collection[str] | None:
        """The streams of documents that an owner's joins may read; None for all."""
        return self._memory(owner).readable(owner)

    def readers(self, documents: Sequence[Document]) -> dict[int, set[str]]:
        """By position, the owners for whose joins a document has a witness. No state changes. Thread-safe."""
        found: dict[int, set[str]] = {}
        documents = [Document(it.document_id, as_bytes(it.payload), it.stream, it.timestamp) for it in documents]
        for owner in self._owners():
            broker, streams = self._memory(owner).broker(owner), self.readable(owner)
            positions = [at for at, each in enumerate(documents) if streams is None or each.stream in streams]
            if broker is not None and positions:
                extractor = Extractor(broker.joins.settings | {"cost_limit": broker.settings.limits.cost_limit})
                for row in extractor.with_witnesses(broker.index, [documents[at] for at in positions]):
                    found.setdefault(positions[row], set()).add(owner)
        return found

    def streams_of(self, subscription_id: str) -> Collection[str] | None:
        """The streams whose documents a join may depend on, also through derived streams; None for all."""
        if (found := self.find(subscription_id)) is None:
            return ()
        owner, _, outline = found
        reads = set(outline.streams)
        return self.readable(owner) if None in reads or outline.reads_derived else {*filter(None, reads)}

    def fire(self, due: Due, complete: Complete) -> tuple[Matches, bool]:
        """Fire the first of some deadlines; also returns whether more may be due."""
        owner, time_us, stream_sets = due
        advance = Advance(tenant_key(owner), time_us, (), _STEP, datetime.now(UTC), stream_sets=stream_sets)
        matches, size, calls, is_cut = Matches(), 0, 0, True
        while is_cut and size < _TURN_SIZE:
            if (joined := self._memory(owner).fire(owner, advance)) is None:
                is_cut = False
                break
            self.has_fired, calls = True, calls + 1
            is_cut = len(joined) >= _STEP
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

    def report_progress(self, owner: str, inputs: Sequence[InputProgress]) -> list[Advance]:
        """Tell an owner's joins how far their inputs have been read; returns what must be logged."""
        if not self._memory(owner).report_progress(owner, inputs):
            return []
        self.has_fired = True
        return [Advance(tenant_key(owner), 0, (), 0, datetime.now(UTC), 0, progress=inputs)]

    def note_joined(self, numbers: Mapping[str, Sequence[int]], now: datetime) -> list[Advance]:
        """Note which documents of a pipeline each owner's joins have met; returns what must be logged."""
        self.has_fired |= bool(numbers)
        return [Advance(tenant_key(owner), 0, (), 0, now, 0, documents=own) for owner, own in numbers.items()]

    def make_way(
        self, documents: Sequence[Document], complete: Complete, prepare: Callable[[Collection[str]], None]
    ) -> tuple[int, Matches]:
        """How many of some new documents can be joined now, without firing very many deadlines at once.

        If not even the first can, it returns 0 and the first part of what that document would fire. `prepare` gets
        the owners whose deadlines it may fire.
        """
        self.measure((OPERATOR, *self._tenant_joins.changed_owners))
        prepare(self._crowded)
        count = len(documents)
        for owner in sorted(self._crowded):
            broker = self.broker(owner)
            for due in () if broker is None else self._released(owner, broker):
                if (matches := self.fire(due, complete)[0]).advances:
                    return 0, matches
            if broker is None or not self._fires_many(owner, broker, documents[:count]):
                continue
            positions = self._memory(owner).given_to(owner, documents[:count])
            own = [documents[at] for at in positions]
            taken = len(own)
            while taken and self._fires_many(owner, broker, own[:taken]):
                taken //= 2
            if taken or not own:
                count = positions[taken] if taken < len(own) else count
            elif positions[0]:
                count = positions[0]
            elif not self._is_accepted(own[0]):
                count = 1
            elif (matches := self.fire(self._due_by(owner, broker, own[:1]), complete)[0]).advances:
                return 0, matches
        return count, Matches()

    @property
    def is_crowded(self) -> bool:
        """Whether an owner had so many open deadlines at the last `measure` that `make_way` reads timestamps."""
        return bool(self._crowded)

    def measure(self, owners: Collection[str]) -> None:
        """Note which of some owners have many open deadlines."""
        for owner in owners:
            broker = self.broker(owner)
            if broker is not None and broker.joins.open_deadlines > _few(broker):
                self._crowded.add(owner)
            else:
                self._crowded.discard(owner)

    def _is_accepted(self, document: Document) -> bool:
        """Whether joins can read a document and believe its timestamp, so that the document moves a watermark."""
        limits, joins, now = self._settings.limits, self._settings.joins, datetime.now(UTC)
        if is_undated(document, joins):
            document = replace(document, timestamp=now)
        found = Extractor(joins.for_core() | {"cost_limit": limits.cost_limit}).timestamps([document], limits).rows
        times, now_us = found["timestamp_us"].to_pylist(), to_microseconds(now)
        return any(not is_too_far_ahead(joins, document.stream, each - now_us) for each in times)

    def _due_by(self, owner: str, broker: Broker, documents: Sequence[Document]) -> Due:
        """At most what some documents make due. Only the documents that have no timestamp are read."""
        times, now_us = stated_times(self._settings, documents), to_microseconds(datetime.now(UTC))
        stamped = (now_us for each in documents if is_undated(each, self._settings.joins))
        # A timestamp in the future moves the watermark no further than the present does.
        latest_us = min(max((*times.values(), *stamped), default=_NEVER_US), now_us)
        stream_sets = broker.joins.stream_sets_reading({each.stream for each in documents})
        return Due(owner, latest_us - microseconds(self._settings.joins.lateness), stream_sets)

    def _released(self, owner: str, broker: Broker) -> Iterator[Due]:
        """What an input has held back, where that is much: any document would fire it all."""
        lateness_us, few = microseconds(self._settings.joins.lateness), _few(broker)
        for each in broker.joins.stream_sets():
            if each.clock_us is not None and each.next_deadline_us is not None:
                due = Due(owner, each.clock_us - lateness_us, [each.stream_set_id])
                if broker.joins.due_before(due.time_us, few + 1, due.stream_sets) > few:
                    yield due

    def _fires_many(self, owner: str, broker: Broker, documents: Sequence[Document]) -> bool:
        due, few = self._due_by(owner, broker, documents), _few(broker)
        return due.time_us > _NEVER_US and broker.joins.due_before(due.time_us, few + 1, due.stream_sets) > few


def _few(broker: Broker) -> int:
    return _AT_ONCE // min(max(broker.index.view().joins, 1), _MOST_READERS)
