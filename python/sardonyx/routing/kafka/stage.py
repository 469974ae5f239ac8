"""`Stage`: the consume-transform-produce loop of a consumer group that reads one of a site's `Queues`."""

from __future__ import annotations

import threading
import time
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Mapping
from contextlib import closing
from dataclasses import replace

from sardonyx.kafka import clients
from sardonyx.kafka.clients import LOG, Consumer, KafkaError, KafkaException, TopicPartition
from sardonyx.kafka.records import Received, Record
from sardonyx.routing.kafka.catalog import Catalog, TopicWatch, recreated_error
from sardonyx.routing.kafka.links import Ends
from sardonyx.routing.kafka.membership import IDLE_S, check_fenced
from sardonyx.routing.kafka.outbox import Outbox, committed, next_size
from sardonyx.routing.kafka.queues import Position, Queues
from sardonyx.routing.kafka.settings import SiteSettings

__all__ = ["Stage"]

POLL_S = 0.1
"""How long to wait for records before doing other things."""
HELD_S = 0.5
"""How often to ask again whether a held record may be taken."""
_PATIENT = {"max.poll.interval.ms": 86_400_000}
"""Loading a shard may take long; heartbeats show that its worker is alive."""


class Stage(ABC):
    """One member of the group of a queue, for one thread. A *lane* is a partition of the queue."""

    def __init__(self, settings: SiteSettings, queue: str) -> None:
        self.settings, self.queue = settings, queue
        self.counts: Counter[str] = Counter()
        """The records written since it began, by topic; replaced, never changed."""
        self.lag = 0
        self._topic, self._catalog = settings.topic(queue), Catalog(settings)
        self._gained: list[int] | None = None
        self._positions: dict[int, Position] = {}
        self._next: dict[int, int] = {}
        self._held: dict[int, Received] = {}
        self._most = 1
        self._flush_at = self._ask_at = 0.0

    @abstractmethod
    def begin(self, positions: Mapping[int, Position]) -> None:
        """Forget all state: these lanes follow, each from its `replay` or its `offset`."""

    @abstractmethod
    def records(self, received: list[Received]) -> list[Record]:
        """What to write for records of the queue."""

    def may_take(self, record: Received, queues: Queues) -> bool:  # noqa: ARG002
        """Whether a record's turn has come; its lane is held until then."""
        return True

    def replay(self, lane: int) -> int | None:  # noqa: ARG002
        """The offset from which the present state of a lane can be restored."""
        return None

    def idle(self) -> None:  # noqa: B027
        """Called before joining the group, and whenever nothing has arrived."""

    def run(self, stop: threading.Event) -> None:
        """Work until `stop` is set. Raises `SettingsError`."""
        cluster, group = {**_PATIENT, **self.settings.cluster()}, self.settings.stage_group(self.queue)
        watch = TopicWatch(self._catalog, [self._topic])
        while not stop.is_set():
            reader = clients.consumer(cluster, group, enable_partition_eof=True)
            with closing(reader), closing(Queues(self.settings)) as queues:
                try:
                    self.idle()
                    self._ends = Ends(reader)
                    reader.subscribe([self._topic], on_assign=self._gain, on_revoke=self._lose)
                    self._gained = []
                    while not stop.is_set():
                        if topics := watch.recreated():
                            raise recreated_error(topics)
                        self._step(reader, queues)
                except KafkaException as error:
                    check_fenced(self.settings.site, error.args[0])
                    LOG.warning(
                        "%s, %s: %s; rejoining the consumer group", self.settings.site, self.queue, error.args[0].str()
                    )
                    stop.wait(clients.AGAIN_S)

    def _gain(self, reader: Consumer, partitions: list[TopicPartition]) -> None:
        reader.assign([])
        self._gained = sorted(place.partition for place in partitions)

    def _lose(self, *_: object) -> None:
        self._gained = []

    def _step(self, reader: Consumer, queues: Queues) -> None:
        first = reader.poll(POLL_S)
        messages = [] if first is None else [first, *reader.consume(self._most, 0)]
        if self._gained is not None:
            for message in messages:
                if (error := message.error()) is not None and error.code() == KafkaError._FATAL:
                    raise KafkaException(error)
            lanes, self._gained = self._gained, None
            self._take_over(reader, queues, lanes)
            return
        held, received = set(self._held), []
        for record in self._ends.records(messages):
            if record.partition not in self._held:
                if self.may_take(record, queues):
                    received.append(record)
                else:
                    self._held[record.partition] = record
        self._next |= self._ends.uncommitted | {lane: record.offset for lane, record in self._held.items()}
        self._ends.uncommitted.clear()
        now = time.monotonic()
        if received or now >= self._flush_at or self._held.keys() != held:
            self._commit(reader, received)
        if self._held.keys() != held:
            self._assign(reader)
        elif self._held and now >= self._ask_at:
            self._ask_at = now + HELD_S
            self._held = {lane: record for lane, record in self._held.items() if not self.may_take(record, queues)}
            if self._held.keys() != held:
                self._assign(reader)
        if first is None and not self._held:
            self.idle()

    def _assign(self, reader: Consumer) -> None:
        free = self._next.keys() - self._held.keys()
        reader.assign([TopicPartition(self._topic, lane, self._next[lane]) for lane in free])

    def _take_over(self, reader: Consumer, queues: Queues, lanes: list[int]) -> None:
        """Abort what former owners of the lanes left open, and go on where they were."""
        self._positions, self._next, self._held = {}, {}, {}
        self._ends.forget()
        if not lanes:
            return
        names = [f"{self.settings.group}-{self.queue}-{lane}" for lane in lanes]
        verdicts = {queue: count for queue, count in queues.lanes().items() if queue == "verdicts"}
        self._outbox = Outbox(self.settings, names, verdicts)
        topic_id, _ = self._catalog.describe(self._topic)
        for lane, place in committed(reader, self._topic, lanes).items():
            position = Position.of(place)
            is_stale = position.topic_id not in ("", topic_id)
            self._positions[lane] = replace(Position() if is_stale else position, topic_id=topic_id)
        starts = {lane: one.offset if one.replay is None else one.replay for lane, one in self._positions.items()}
        places = clients.resume(reader, self._topic, starts, transactional=True, cluster=self.settings.cluster())
        self._next = {place.partition: place.offset for place in places}
        self.begin(self._positions)
        self._assign(reader)
        LOG.info("%s: partitions %s of %s", self.settings.site, ", ".join(map(str, lanes)), self.queue)

    def _commit(self, reader: Consumer, received: list[Received]) -> None:
        records = self.records(received) if received else []
        self._flush_at = time.monotonic() + IDLE_S
        moved = {
            lane: replace(before, offset=self._next[lane], replay=self.replay(lane))
            for lane, before in self._positions.items()
            if self._next[lane] > (before.offset or 0)
        }
        staged: dict[int, Position] = {}
        counted: Counter[str] = Counter()

        def places(written: Counter[str]) -> list[TopicPartition]:
            nonlocal counted
            counted, first = written, min(moved)  # counts belong to one lane, whichever it is
            staged.update(moved | {first: replace(moved[first], counts=moved[first].counts + written)})
            return [position.place(self._topic, lane) for lane, position in staged.items()]

        if moved:
            self._outbox.commit(records, reader, places)
        self._positions |= staged
        self.counts = self.counts + counted
        self.lag = self._ends.lag() + len(self._held)
        if received:
            self._most = next_size(len(received), len(records))
