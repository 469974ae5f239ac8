"""`ShardIndex`: the subscriptions of one shard under one partitioning, at the version that a document asks for.

A replaced subscription may move to another shard. All shards match a document at the version that the routing stage
gave it, so that exactly one of them has the subscription, however far apart they are in their queues.
"""

from __future__ import annotations

import time
from collections import deque
from typing import NamedTuple

from sardonyx.broker import Broker
from sardonyx.model import Subscription
from sardonyx.routing.kafka import clients
from sardonyx.routing.kafka.catalog import Catalog, TopicWatch
from sardonyx.routing.kafka.clients import LOG, KafkaError, KafkaException, TopicPartition
from sardonyx.routing.kafka.registrations import Registration
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.kafka.subscriptions import LocalSubscriptions
from sardonyx.routing.partitions import Partitions
from sardonyx.subscriptions import tabular

__all__ = ["ShardIndex"]

AT_ONCE = 10_000
"""Records handled together."""
UNDONE = 1_000
"""So many changes can be undone, for documents from a routing worker that had not read them yet."""
UNDONE_S = 60.0
"""For so long a removal can be undone, however many changes follow. After that, undoing it reloads the shard."""


class _Change(NamedTuple):
    offset: int
    name: str
    subscription: Subscription | None
    """None if it is removed, or belongs to another shard."""


class _Done(NamedTuple):
    change: _Change
    before: Subscription | None
    at: float


class ShardIndex:
    """Follows `registrations` on demand. Methods raise `KafkaException`. Not thread-safe; close it."""

    def __init__(self, settings: SiteSettings, shard: int, partitions: Partitions | None) -> None:
        """Load the present subscriptions; all of them without `partitions`."""
        self._shard, self._partitions = shard, partitions
        self._topic = settings.topic("registrations")
        self.broker = Broker(settings.for_broker())
        self._subscriptions = LocalSubscriptions(settings.site, self.broker)
        self._ahead: deque[_Change] = deque()
        self._done: deque[_Done] = deque()
        self._oldest = 0
        """Seeking an older version than this would miss a subscription."""
        self._watch = TopicWatch(Catalog(settings), [self._topic])
        options = {"enable_partition_eof": True, "auto_offset_reset": "earliest", "fetch_wait_max_ms": 100}
        self._reader = clients.consumer(settings.cluster(), settings.group, **options)
        try:
            self._start()
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        """Leave Kafka."""
        self._reader.close()

    def seek(self, version: int) -> None:
        """Apply the records before this offset, and undo later ones."""
        if self._watch.recreated():
            self._start()
        if version < self._oldest:
            # The removal may be a move to a shard that matched the document without it.
            self._subscriptions.apply(dict.fromkeys(self.broker))
            self._rewind()
            self._keeps_all = True  # the input partitions of a backlog may be far apart
        undone: dict[str, Subscription | None] = {}
        while self._done and self._done[-1].change.offset >= version:
            change, undone[change.name], _ = self._done.pop()
            self._ahead.appendleft(change)
        if undone:
            self._subscriptions.apply(undone)
        self._apply(version)
        if self._read_to < version:
            # A version beyond the end is from before the topic was re-created.
            end = min(version, self._end())
            while self._read_to < end:
                self._read(0.02)
                self._apply(version)

    def catch_up(self) -> None:
        """Apply what has arrived, without waiting."""
        self._keeps_all = False
        self._read(0)
        self.seek(self._read_to)

    def _rewind(self) -> None:
        self._reader.assign([TopicPartition(self._topic, 0, clients.OFFSET_BEGINNING)])
        self._read_to = self._oldest = 0
        self._ahead.clear()
        self._done.clear()

    def _start(self) -> None:
        self._rewind()
        self._keeps_all, self._undone_s = False, 0.0
        self.seek(self._end())
        self._undone_s = UNDONE_S
        # Compaction may have dropped the version that an addition replaced, so it stays: twice is better than never.
        self._done = deque(one._replace(before=one.before or one.change.subscription) for one in self._done)

    def _end(self) -> int:
        return self._reader.get_watermark_offsets(TopicPartition(self._topic, 0), clients.WAIT_S)[1]

    def _read(self, wait_s: float) -> None:
        changes = []
        for message in self._reader.consume(AT_ONCE, wait_s):
            if (error := message.error()) is None:
                offset = clients.place_of(message)[2]
                self._read_to = offset + 1
                one = Registration.of(message.key() or b"", message.value())
                if one.kind == "subscription":  # routing workers report what cannot be read, and joins
                    known = one.registered
                    runs = isinstance(known, Subscription) and known.language != "xscl"
                    changes.append(_Change(offset, one.name, known if runs else None))  # type: ignore[arg-type]
            elif error.code() == KafkaError._PARTITION_EOF:
                self._read_to = clients.place_of(message)[2]
            elif error.code() in (*clients.DENIED, KafkaError.UNKNOWN_TOPIC_OR_PART) and not changes:
                raise KafkaException(error)
            else:
                LOG.warning("%s: %s", self._topic, error.str())
        present = [change.subscription for change in changes if change.subscription is not None]
        if self._partitions is not None and present:
            places = iter(self._partitions.place(tabular.table_of(present)).to_pylist())
            changes = [
                change._replace(subscription=None) if change.subscription and next(places) != self._shard else change
                for change in changes
            ]
        self._ahead += changes

    def _apply(self, version: int) -> None:
        changed: dict[str, Subscription | None] = {}
        now, done = time.monotonic(), self._done
        while self._ahead and self._ahead[0].offset < version:
            change = self._ahead.popleft()
            name = change.name
            before = changed.get(name)
            if name not in changed and name in self.broker:
                before = self.broker[name]
            if before is not None or change.subscription is not None:
                changed[name] = change.subscription
                done.append(_Done(change, before, now))
        while len(done) > UNDONE and not self._keeps_all:
            if done[0].change.subscription is None:
                if now - done[0].at < self._undone_s:
                    break
                self._oldest = done[0].change.offset + 1
            done.popleft()
        if changed:
            self._subscriptions.apply(changed)
