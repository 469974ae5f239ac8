"""`Stage`: a member of the consumer group that reads one of a site's `Queues`."""

from __future__ import annotations

import time
from abc import abstractmethod
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import replace

from sardonyx.kafka import clients
from sardonyx.kafka.clients import LOG, TopicPartition
from sardonyx.kafka.loop import TransactionalLoop
from sardonyx.kafka.records import Received, Record
from sardonyx.routing.kafka.catalog import Catalog, TopicWatch, recreated_error
from sardonyx.routing.kafka.data.outbox import Outbox
from sardonyx.routing.kafka.queues import Position, Queues
from sardonyx.routing.kafka.settings import SiteSettings

__all__ = ["Stage"]

POLL_S = 0.1
"""How long to wait for records before doing other things."""
PAUSED_S = 0.5
"""How often to ask again whether the first record of a paused partition may be taken."""
_PATIENT = {"max.poll.interval.ms": 86_400_000}
"""Loading a shard may take long; heartbeats show that its worker is alive."""


class Stage(TransactionalLoop):
    """For one thread; others may read `counts` and `lag`."""

    def __init__(self, settings: SiteSettings, queue: str) -> None:
        self._topic, self._catalog = settings.topic(queue), Catalog(settings)
        cluster = {**_PATIENT, **settings.cluster()}
        super().__init__(f"{settings.site}, {queue}", cluster, settings.stage_group(queue), [self._topic])
        self.settings, self.queue = settings, queue
        self.counts: Counter[str] = Counter()
        """The records written since it began, by topic; replaced, never changed."""
        self.lag = 0
        self._watch = TopicWatch(self._catalog, [self._topic])
        self._positions: dict[int, Position] = {}
        self._next: dict[int, int] = {}
        self._paused: dict[int, Received] = {}
        """The first record of each partition that has to wait."""
        self._assigned: set[int] = set()
        self._ask_at = 0.0

    @abstractmethod
    def begin(self, positions: Mapping[int, Position]) -> None:
        """Forget all state: these partitions follow, each from its `replay` or its `offset`."""

    @abstractmethod
    def records(self, received: list[Received]) -> list[Record]:
        """What to write for records of the queue."""

    def may_take(self, record: Received, queues: Queues) -> bool:  # noqa: ARG002
        """Whether a record's turn has come; its partition is paused until then."""
        return True

    def replay(self, partition: int) -> int | None:  # noqa: ARG002
        """The offset from which the present state of a partition can be restored."""
        return None

    def idle(self) -> None:
        """Called before joining the group, and whenever nothing has arrived."""

    @contextmanager
    def session(self) -> Iterator[None]:
        """Loads what the first records will need."""
        self.revoked()
        with closing(Queues(self.settings)) as self._queues:
            self.idle()
            yield

    def poll_seconds(self) -> float:
        """Always `POLL_S`."""
        return POLL_S

    def revoked(self) -> None:
        """Forget the partitions."""
        self._positions, self._next, self._paused, self._assigned = {}, {}, {}, set()

    def resume(self, partitions: list[TopicPartition]) -> None:
        """Each partition has its own transactional id."""
        self.revoked()
        if not (numbers := sorted(place.partition for place in partitions)):
            return
        names = [f"{self.settings.group}-{self.queue}-{number}" for number in numbers]
        outputs = {queue: count for queue, count in self._queues.partition_counts().items() if queue == "verdicts"}
        self._outbox = Outbox(self.settings, names, outputs)
        topic_id, _ = self._catalog.describe(self._topic)
        for number, place in clients.committed(self.consumer, self._topic, numbers).items():
            position = Position.of(place)
            is_stale = position.topic_id not in ("", topic_id)
            self._positions[number] = replace(Position() if is_stale else position, topic_id=topic_id)
        starts = {number: one.offset if one.replay is None else one.replay for number, one in self._positions.items()}
        places = clients.resume(self.consumer, self._topic, starts, transactional=True, cluster=self.settings.cluster())
        self._next = {place.partition: place.offset for place in places}
        self.begin(self._positions)
        self._assign()
        LOG.info("%s: partitions %s of %s", self.settings.site, ", ".join(map(str, numbers)), self.queue)

    def batch(self, polled: list[Received]) -> list[Received]:
        """The records whose turn has come."""
        taken = []
        for record in polled:
            if record.partition not in self._paused:
                if self.may_take(record, self._queues):
                    taken.append(record)
                else:
                    self._paused[record.partition] = record
        self._next |= self.ends.uncommitted | {number: record.offset for number, record in self._paused.items()}
        self.ends.uncommitted.clear()
        return taken

    def commit(self, batch: list[Received]) -> int:
        """The metadata of the offsets counts what was written."""
        records = self.records(batch) if batch else []
        moved = {
            number: replace(before, offset=self._next[number], replay=self.replay(number))
            for number, before in self._positions.items()
            if self._next[number] > (before.offset or 0)
        }
        staged: dict[int, Position] = {}
        counted: Counter[str] = Counter()

        def places(written: Counter[str]) -> list[TopicPartition]:
            nonlocal counted
            counted, first = written, min(moved)  # counts belong to one partition, whichever it is
            staged.update(moved | {first: replace(moved[first], counts=moved[first].counts + written)})
            return [position.place(self._topic, number) for number, position in staged.items()]

        if moved:
            self._outbox.commit(records, self.consumer, places)
        self._positions |= staged
        self.counts = self.counts + counted
        self.lag = self.ends.lag() + len(self._paused)
        return len(records)

    def tend(self, is_idle: bool) -> None:
        """Pause and resume partitions."""
        if topics := self._watch.recreated():
            raise recreated_error(topics)
        self._assign()
        if self._paused and time.monotonic() >= self._ask_at:
            self._ask_at = time.monotonic() + PAUSED_S
            self._paused = {number: one for number, one in self._paused.items() if not self.may_take(one, self._queues)}
            self._assign()
        if is_idle and not self._paused:
            self.idle()

    def _assign(self) -> None:
        """Read the partitions that are not paused, if these have changed."""
        if (free := self._next.keys() - self._paused.keys()) != self._assigned:
            self.consumer.assign([TopicPartition(self._topic, number, self._next[number]) for number in free])
            self._assigned = free
