"""What a neighbouring site has for this one, read from the neighbour's own Kafka."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Any

from sardonyx.kafka import clients
from sardonyx.kafka.clients import LOG, Consumer, KafkaException, Message, TopicPartition
from sardonyx.kafka.loop import Ends
from sardonyx.kafka.records import Received
from sardonyx.routing.kafka.catalog import Catalog
from sardonyx.routing.kafka.settings import SiteSettings

__all__ = ["Link"]

LOOK_S = 30.0
"""How often to look for partitions that were added."""
RETRY_S = 1.0
"""The same while the neighbour cannot be reached."""
PREFETCH_KB = 256 * 1024
"""The prefetch queues of all links together; each gets 1 to 16 MB."""
TELL_S = 1.0
"""How often to tell the neighbour's Kafka how far this site has read."""


@dataclass(frozen=True, slots=True, eq=False)
class _Share:
    """Which partitions a worker reads, and from where: `Progress.positions`."""

    is_mine: Callable[[int], bool] = lambda _: False
    positions: Mapping[str, Mapping[int, int]] = field(default_factory=dict)


_Found = tuple[_Share, str, list[TopicPartition] | None]


class Link:
    """Some partitions of the topic `link.SITE` at a neighbour.

    What has been read is known here, where the documents went, so positions are given. The neighbour's Kafka is told
    of them, too, for people who look there at the lag of the group.

    Fetched records are held back until the neighbour confirms the topic's id: only then are their offsets known to
    belong to the topic that `name` stands for.

    confluent-kafka serializes the calls of a consumer. So the lookup thread uses it only while no partition is
    assigned, and the routing thread only while one is.
    """

    def __init__(self, settings: SiteSettings, neighbour: str, catalog: Catalog | None = None) -> None:
        self.neighbour = neighbour
        self.topic = settings.topic(f"link.{settings.site}", neighbour)
        prefetch = min(max(PREFETCH_KB // len(settings.neighbours), 1024), 16 * 1024)
        self._cluster = {"queued.max.messages.kbytes": prefetch} | settings.cluster(neighbour)
        self._group = settings.link_group()
        self._catalog = catalog or Catalog(settings)
        self._reader = self._connect()
        self._held: list[Message] = []
        self._confirmation: Future[Any] | None = None
        self.name = ""
        """How `Progress.positions` names it; known when the first documents come."""
        self.ends = Ends(self._reader)
        """How far this worker has read."""
        # Asking takes as long as the neighbour takes to answer, and the documents of this site do not wait for that.
        self._executor = ThreadPoolExecutor(1, f"link-{neighbour}")
        self._asked: Future[_Found] | None = None
        self._look_at = 0.0
        self._tell_at = 0.0
        self._committed: Mapping[int, int] = {}
        self._told: Mapping[int, int] = {}
        self._share = _Share()
        self._assigned: set[int] = set()

    def _connect(self) -> Consumer:
        return clients.consumer(self._cluster, self._group, enable_partition_eof=True)

    @property
    def is_holding(self) -> bool:
        """Whether `take` is about to return records."""
        return bool(self._held)

    def start(self, is_mine: Callable[[int], bool], positions: Mapping[str, Mapping[int, int]]) -> None:
        """Read those partitions that are this worker's, from where `Progress.positions` says or their beginning."""
        self._begin(_Share(is_mine, positions))

    def stop(self) -> None:
        """Read nothing until the next start."""
        self._begin(_Share())

    def _begin(self, share: _Share, wait_s: float = 0.0) -> None:
        if self._assigned:
            self._reader.unassign()
        self.ends.forget()
        self._held, self._confirmation = [], None
        self._assigned = set()
        self._share = share
        self._look_at = time.monotonic() + wait_s

    def _restart(self, wait_s: float = 0.0) -> None:
        self._begin(_Share(self._share.is_mine, {**self._share.positions, self.name: self._committed}), wait_s)

    def take(self, limit: int, positions: Mapping[int, int]) -> list[Received]:
        """What has arrived, without waiting; `positions` is how far everything of this link is committed.

        An error of the neighbour stops nobody but this link, which begins again after a moment.
        """
        self._committed = positions
        self._look()
        if not self._assigned:
            return []
        try:
            return self.ends.records(self._confirmed(limit), self.neighbour)
        except KafkaException as error:
            LOG.warning("%s at %s: %s; trying again", self.topic, self.neighbour, error.args[0].str())
            self._restart(RETRY_S)
            return []

    def _confirmed(self, limit: int) -> list[Message]:
        """Held messages whose topic id is confirmed; the next ones are fetched meanwhile."""
        messages: list[Message] = []
        if self._confirmation is not None and self._confirmation.done():
            name = f"{self.neighbour} {self._confirmation.result().topic_id}"
            if name != self.name:
                self._switch(name)
                return []
            messages, self._held = self._held[:limit], self._held[limit:]
        if not self._held:
            self._held = self._reader.consume(limit, 0)
            self._confirmation = self._catalog.request([self.topic], self.neighbour)[self.topic] if self._held else None
        return messages

    def _switch(self, name: str) -> None:
        """Start over on a re-created topic, with a consumer that has cached nothing of the former one."""
        self._restart()
        self._executor.submit(self._reader.close)  # after a lookup that may still use it
        self._reader = self._connect()
        self.name, self.ends, self._told = name, Ends(self._reader), {}

    def _look(self) -> None:
        """Find partitions that are not read yet, and begin to read them."""
        now = time.monotonic()
        if self._asked is None:
            if now >= self._look_at:
                self._asked = self._executor.submit(self._find, self._share, self._assigned)
            return
        if not self._asked.done():
            return
        (share, name, found), self._asked = self._asked.result(), None
        if share is not self._share:  # it was asked for a former one
            return
        self._look_at = now + (RETRY_S if found is None else LOOK_S)
        if name and self.name and name != self.name:
            self._switch(name)
            return
        self.name = name or self.name
        if found and self._assigned:  # partitions were added
            self._restart()
        elif found:
            self._reader.assign(found)
            self._assigned = {place.partition for place in found}

    def _find(self, share: _Share, assigned: set[int]) -> _Found:
        """The places from which to read; None if the neighbour cannot be reached or has no such topic."""
        try:
            topic_id, count = self._catalog.describe(self.topic, self.neighbour)
            name = f"{self.neighbour} {topic_id}"
            if self.name not in ("", name):
                return share, name, []
            new = [number for number in range(count) if share.is_mine(number) and number not in assigned]
            if assigned or not new:
                return share, name, [TopicPartition(self.topic, number) for number in new]
            known = clients.positions_of(name, share.positions)
            positions = {number: known.get(number) for number in new}
            return share, name, clients.resume(self._reader, self.topic, positions, transactional=True)
        except KafkaException as error:
            LOG.warning("%s at %s: %s; trying again", self.topic, self.neighbour, error.args[0].str())
            return share, self.name, None

    def tell(self, positions: Mapping[int, int], *, is_last: bool = False) -> None:
        """Tell the neighbour's Kafka how far this site has read: now and then, and before the worker leaves."""
        if (
            self._assigned
            and positions
            and (is_last or (positions != self._told and time.monotonic() >= self._tell_at))
        ):
            self._tell_at = time.monotonic() + TELL_S
            self._told = dict(positions)
            offsets = [TopicPartition(self.topic, number, offset) for number, offset in positions.items()]
            self._reader.commit(offsets=offsets, asynchronous=True)

    def close(self) -> None:
        """Leave the neighbour's Kafka."""
        clients.close_in_time(self._disconnect, self.neighbour)

    def _disconnect(self) -> None:
        self._executor.shutdown()
        self._reader.close()
