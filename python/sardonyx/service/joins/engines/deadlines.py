"""Gives access to the join engines of all owners, and fires their deadlines in bounded steps."""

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
from sardonyx.model import Document, Stamp, to_microseconds
from sardonyx.service.joins.engines.join_state import JoinMemory, tenant_key
from sardonyx.service.joins.engines.operator_joins import OperatorJoins
from sardonyx.service.joins.engines.tenant_joins import TenantJoins
from sardonyx.settings import BrokerSettings, microseconds
from sardonyx.store.joins.join_advances import Advance
from sardonyx.store.joins.join_snapshots import OPERATOR
from sardonyx.store.matching import Matches
from sardonyx.store.scope import prefix_in

__all__ = ["Deadlines", "DueDeadlines", "MatchDerived", "RunningJoin"]

MatchDerived = Callable[[str, Joined], Matches]
"""Given an owner and the results of its deadlines, adds the matches of the documents that they publish."""

_STEP_NOTIFICATIONS = 16
"""How many notifications are built between two checks of their size. Each result may be as large as its budget."""
_TURN_SIZE = 512 * 1024
"""The `Matches.size` at which an owner's deadlines stop firing until the matches are written."""
_MAX_JOINS_PER_DEADLINE = 100
"""The largest number of joins that are assumed to share a deadline."""
_MAX_NOTIFICATIONS = 20_000
"""Documents that may fire more notifications than this are preceded by advances."""
_NEVER_US = -(2**62)


class DueDeadlines(NamedTuple):
    """The deadlines of one owner that may fire: those before `time_us` in the stream sets with the given ids."""

    owner: str
    time_us: int
    stream_sets: Sequence[int]


class RunningJoin(NamedTuple):
    """A join with timers, and the broker that has its state."""

    owner: str
    broker: Broker
    outline: JoinOutline

    @property
    def lateness_us(self) -> int:
        """The lateness that applies to it now. A stream set with further streams may have more."""
        covering = (each for each in self.broker.joins.stream_sets() if all(map(each.reads, self.outline.streams)))
        return min((stream_set.lateness_us for stream_set in covering), default=self.broker.joins.lateness_us)


class Deadlines:
    """One interface to the engines of the operator and of all tenants.

    Every method that changes an engine returns `Advance` records. The caller logs them in its transaction, so that a
    replay reaches the same state. Deadlines fire in steps, so that their notifications fit into memory even if very
    many are due at once.

    Methods that change state must run on the publishing thread.
    """

    def __init__(self, joins: OperatorJoins, tenant_joins: TenantJoins, settings: BrokerSettings) -> None:
        self.operator_joins = joins
        self.tenant_joins = tenant_joins
        self._settings = settings
        self._crowded: set[str] = set()
        """The owners that had many open deadlines when that was last measured."""
        self.has_fired = False
        """Whether an advance has changed a state. `JoinCommits` resets it after a commit or a failure."""
        self.has_paused_joins = False
        """Whether a paused join will get its state back. `Joins` keeps it current."""

    def memory(self, owner: str) -> JoinMemory:
        """What saves and restores an owner's state."""
        return self.tenant_joins if owner else self.operator_joins

    def _owners(self) -> tuple[str, ...]:
        return (*self.operator_joins.owners(), *self.tenant_joins.owners())

    def engines(self) -> Iterator[tuple[str, JoinEngine]]:
        """The owners that have any join, each with its engine. Thread-safe."""
        for owner in self._owners():
            if (engine := self.engine(owner)) is not None:
                yield owner, engine

    def engine(self, owner: str) -> JoinEngine | None:
        """An owner's engine, if it has any join. Thread-safe."""
        broker = self.join_broker(owner)
        return None if broker is None else broker.joins

    def join_broker(self, owner: str) -> Broker | None:
        """An owner's broker, if it has any join. Thread-safe."""
        return self.memory(owner).broker(owner)

    def take_warnings(self) -> Iterator[JoinWarning]:
        """Remove and yield the engines' warnings about subscriptions. Only one thread may call this."""
        for _, engine in self.engines():
            while engine.for_owners:
                yield engine.for_owners.pop()

    @property
    def has_joins(self) -> bool:
        """Whether the operator or a tenant has a join. Thread-safe."""
        return self.operator_joins.is_used or self.tenant_joins.is_used

    def brokers(self) -> Iterator[tuple[str, Broker]]:
        """The owners that have a join with timers, each with its broker. Thread-safe."""
        for owner in self._owners():
            if (broker := self.broker(owner)) is not None:
                yield owner, broker

    def broker(self, owner: str) -> Broker | None:
        """An owner's broker, if it has a join with timers. Thread-safe."""
        broker = self.memory(owner).broker(owner)
        return broker if broker is not None and broker.index.has_deadlines else None

    @property
    def is_used(self) -> bool:
        """Whether any join uses timers. Thread-safe."""
        return next(self.brokers(), None) is not None

    @property
    def needs_outages(self) -> bool:
        """Whether outages must be recorded, also for a join that is resumed later. Thread-safe."""
        return self.has_paused_joins or self.is_used

    def find(self, subscription_id: str) -> RunningJoin | None:
        """A join with timers, by its stored id. Thread-safe."""
        for owner in dict.fromkeys((prefix_in(subscription_id), OPERATOR)):
            if (broker := self.broker(owner)) is not None and (outline := outline_of(broker.index, subscription_id)):
                return RunningJoin(owner, broker, outline) if outline.needs_time else None
        return None

    def last_block_streams(self, subscription_id: str) -> Collection[str] | None:
        """The streams that may store the document of a join's last block, with or without timers; None for all."""
        for owner in dict.fromkeys((prefix_in(subscription_id), OPERATOR)):
            if (broker := self.memory(owner).broker(owner)) is not None and subscription_id in broker:
                if owner != prefix_in(subscription_id) and outline_of(broker.index, subscription_id) is None:
                    break  # the operator's broker also has the filters of tenants
                stream = broker.index.last_block_stream(subscription_id)
                readable = self.readable(owner)
                if stream is None:
                    return readable
                return [stream] if readable is None or stream in readable else []
        return []

    def is_quiet(self, subscription_id: str) -> bool:
        """Whether a stored id is that of a join with a quiet period. Faster than `find`. Thread-safe."""
        brokers = filter(None, map(self.broker, (prefix_in(subscription_id), OPERATOR)))
        return any(broker.index.has_quiet_period(subscription_id) for broker in brokers)

    def readable(self, owner: str) -> Collection[str] | None:
        """The streams of documents that an owner's joins may read; None for all."""
        return self.memory(owner).readable(owner)

    def readers(self, documents: Sequence[Document]) -> dict[int, set[str]]:
        """By position, the owners for whose joins a document has a witness. No state changes. Thread-safe."""
        found: dict[int, set[str]] = {}
        documents = [
            Document(document.document_id, as_bytes(document.payload), document.stream, document.timestamp)
            for document in documents
        ]
        for owner in self._owners():
            broker = self.memory(owner).broker(owner)
            streams = self.readable(owner)
            positions = [
                position for position, document in enumerate(documents) if streams is None or document.stream in streams
            ]
            if broker is not None and positions:
                extractor = Extractor(broker.joins.settings | {"cost_limit": broker.settings.limits.cost_limit})
                for row in extractor.with_witnesses(broker.index, [documents[position] for position in positions]):
                    found.setdefault(positions[row], set()).add(owner)
        return found

    def streams_of(self, subscription_id: str) -> Collection[str] | None:
        """The streams whose documents a join may depend on, also through derived streams; None for all."""
        if (found := self.find(subscription_id)) is None:
            return ()
        owner, _, outline = found
        reads = {*outline.streams, *outline.origins}
        readable = self.readable(owner)
        if None in reads:
            return readable
        named = {*filter(None, reads)}
        # A tenant's derived stream may be named like a stream of the operator.
        return named.intersection(readable) if outline.reads_derived and readable is not None else named

    def fire(self, due: DueDeadlines, complete: MatchDerived) -> tuple[Matches, bool]:
        """Fire the earliest deadlines of `due`. Returns their matches, and whether more may be due."""
        owner, time_us, stream_sets = due
        advance = Advance(
            tenant_key(owner), time_us, (), _STEP_NOTIFICATIONS, datetime.now(UTC), stream_sets=stream_sets
        )
        matches = Matches()
        size = 0
        calls = 0
        has_more = True
        while has_more and size < _TURN_SIZE:
            if (joined := self.memory(owner).fire(owner, advance)) is None:
                has_more = False
                break
            self.has_fired = True
            calls = calls + 1
            has_more = len(joined) >= _STEP_NOTIFICATIONS
            size += (more := complete(owner, joined)).size()
            matches.extend(more)
        matches.advances = [advance._replace(calls=calls)] if calls else ()
        return matches, has_more

    def pause(self, owner: str, now: datetime, pause: Pause) -> list[Advance]:
        """Report pauses and frontiers to an owner's engine, and return the advances to log."""
        if not self.memory(owner).pause(owner, now_us := to_microseconds(now), pause):
            return []
        self.has_fired = True
        return [Advance(tenant_key(owner), now_us, (), 0, datetime.now(UTC), 0, pause)]

    def report_progress(self, owner: str, inputs: Sequence[InputProgress]) -> list[Advance]:
        """Report the progress of its inputs to an owner's engine, and return the advances to log."""
        if not self.memory(owner).report_progress(owner, inputs):
            return []
        self.has_fired = True
        return [Advance(tenant_key(owner), 0, (), 0, datetime.now(UTC), 0, progress=inputs)]

    def note_joined(self, numbers: Mapping[str, Sequence[int]], now: datetime) -> list[Advance]:
        """Set `has_fired`, and return the advances that log which stored documents each owner's engine has joined."""
        self.has_fired |= bool(numbers)
        return [Advance(tenant_key(owner), 0, (), 0, now, 0, documents=joined) for owner, joined in numbers.items()]

    def limit_batch(
        self, documents: Sequence[Document], complete: MatchDerived, prepare: Callable[[Collection[str]], None]
    ) -> tuple[int, Matches]:
        """Return how many of the first documents can be joined without firing very many deadlines at once.

        If even the first document would fire too many, this fires a part of them, and returns 0 with their matches.
        `prepare` is called beforehand with the owners whose deadlines may fire.
        """
        self.measure((OPERATOR, *self.tenant_joins.changed_owners))
        prepare(self._crowded)
        count = len(documents)
        for owner in sorted(self._crowded):
            broker = self.broker(owner)
            for due in () if broker is None else self._released(owner, broker):
                if (matches := self.fire(due, complete)[0]).advances:
                    return 0, matches
            if broker is None or not self._fires_many(owner, broker, documents[:count]):
                continue
            positions = self.memory(owner).given_to(owner, documents[:count])
            routed = [documents[position] for position in positions]
            taken = len(routed)
            while taken and self._fires_many(owner, broker, routed[:taken]):
                taken //= 2
            if taken or not routed:
                count = positions[taken] if taken < len(routed) else count
            elif positions[0]:
                count = positions[0]
            elif not self._is_accepted(routed[0]):
                count = 1
            elif (matches := self.fire(self._due_by(owner, broker, routed[:1]), complete)[0]).advances:
                return 0, matches
        return count, Matches()

    @property
    def is_crowded(self) -> bool:
        """Whether an owner had so many open deadlines at the last `measure` that `limit_batch` reads timestamps."""
        return bool(self._crowded)

    def measure(self, owners: Collection[str]) -> None:
        """Record which of these owners have many open deadlines."""
        for owner in owners:
            broker = self.broker(owner)
            if broker is not None and broker.joins.open_deadlines > _deadline_limit(broker):
                self._crowded.add(owner)
            else:
                self._crowded.discard(owner)

    def _is_accepted(self, document: Document) -> bool:
        """Whether joins can read a document and accept its timestamp, so that the document moves a watermark."""
        limits = self._settings.limits
        joins = self._settings.joins
        now = datetime.now(UTC)
        if is_undated(document, joins):
            document = replace(document, timestamp=now)
        found = Extractor(joins.for_core() | {"cost_limit": limits.cost_limit}).timestamps([document], limits).rows
        times = found["timestamp_us"].to_pylist()
        now_us = to_microseconds(now)
        return any(not is_too_far_ahead(joins, document.stream, time_us - now_us) for time_us in times)

    def _due_by(self, owner: str, broker: Broker, documents: Sequence[Document]) -> DueDeadlines:
        """An upper bound of the deadlines that documents make due. Only documents without a timestamp are parsed."""
        times = stated_times(self._settings, documents)
        now_us = to_microseconds(datetime.now(UTC))
        stamped = (now_us for document in documents if is_undated(document, self._settings.joins))
        # A timestamp in the future moves the watermark no further than the present does.
        latest_us = min(max((*times.values(), *stamped), default=_NEVER_US), now_us)
        streams = {document.stream for document in documents}
        stream_sets = [each.stream_set_id for each in broker.joins.stream_sets() if any(map(each.follows, streams))]
        if any(not isinstance(documents[position].timestamp, Stamp) for position in times):
            lateness_us = microseconds(self._settings.joins.lateness)
        else:
            readers = (each for each in broker.joins.stream_sets() if each.stream_set_id in stream_sets)
            lateness_us = max((stream_set.lateness_us for stream_set in readers), default=0)
        return DueDeadlines(owner, latest_us - lateness_us, stream_sets)

    def _released(self, owner: str, broker: Broker) -> Iterator[DueDeadlines]:
        """The large sets of deadlines that an input has held back, and that the next document would fire at once."""
        limit = _deadline_limit(broker)
        for stream_set in broker.joins.stream_sets():
            if stream_set.clock_us is not None and stream_set.next_deadline_us is not None:
                due = DueDeadlines(owner, stream_set.clock_us - stream_set.lateness_us, [stream_set.stream_set_id])
                if broker.joins.due_before(due.time_us, limit + 1, due.stream_sets) > limit:
                    yield due

    def _fires_many(self, owner: str, broker: Broker, documents: Sequence[Document]) -> bool:
        due = self._due_by(owner, broker, documents)
        limit = _deadline_limit(broker)
        return due.time_us > _NEVER_US and broker.joins.due_before(due.time_us, limit + 1, due.stream_sets) > limit


def _deadline_limit(broker: Broker) -> int:
    return _MAX_NOTIFICATIONS // min(max(broker.index.view().joins, 1), _MAX_JOINS_PER_DEADLINE)
