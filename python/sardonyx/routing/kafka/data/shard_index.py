"""`ShardIndex`: the subscriptions of one shard under one partitioning, at the version that a document asks for.

A replaced subscription may move to another shard. All shards match a document at the version that the routing stage
gave it, so that exactly one of them has the subscription, however far apart they are in their queues.

Compaction may have dropped that version. Then the next one *stands in* for it, in every shard that cannot tell whose it
was: a duplicate is better than a loss. Within the topic's `min.compaction.lag.ms` this never happens.
"""

from __future__ import annotations

import math
import time
from collections import deque
from collections.abc import Iterator
from typing import NamedTuple

from sardonyx.broker import QuietBroker
from sardonyx.kafka import clients
from sardonyx.kafka.clients import LOG, KafkaError, KafkaException, TopicPartition
from sardonyx.model import Subscription
from sardonyx.routing.kafka.catalog import Catalog, TopicWatch
from sardonyx.routing.kafka.control.following import AT_ONCE, POLL_S, follower, mark_of, may_displace
from sardonyx.routing.kafka.control.registrations import Registration
from sardonyx.routing.kafka.control.subscriptions import LocalSubscriptions
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.kafka.topics import registrations_lag_s
from sardonyx.routing.partitions import Partitions
from sardonyx.routing.versions import Registered
from sardonyx.subscriptions import tabular

__all__ = ["ShardIndex"]

UNDONE = 1_000
"""So many changes can be undone, for documents from a routing worker that had not read them yet."""
UNDONE_S = 60.0
"""For so long a change can be undone, however many changes follow. After that, undoing it reloads the shard."""


class _Change(NamedTuple):
    offset: int
    name: str
    subscription: Subscription | None
    """None if it is removed, or belongs to another shard."""
    may_displace: bool
    """Whether compaction may have dropped earlier versions before they were read."""
    record: Registered
    """The change as the whole site sees it."""


class _Done(NamedTuple):
    change: _Change
    before: Subscription | None
    at: float


class ShardIndex:
    """Follows `registrations` on demand. Methods raise `KafkaException`. Not thread-safe; close it."""

    def __init__(self, settings: SiteSettings, shard: int, partitions: Partitions | None) -> None:
        """Load the present subscriptions; all of them without `partitions`."""
        self._settings, self._shard, self._partitions = settings, shard, partitions
        self._topic = settings.topic("registrations")
        self._has_neighbours = bool(settings.neighbours)
        self.broker = QuietBroker(settings.for_broker())
        self._subscriptions = LocalSubscriptions(settings.site, self.broker)
        self.versions = self._subscriptions.versions
        self._ahead: deque[_Change] = deque()
        self._done: deque[_Done] = deque()
        self._is_loaded = False
        self._undoable_from = 0
        """An older version than this has to be loaded again."""
        self._stand_ins: dict[str, Subscription | None] = {}
        self._watch = TopicWatch(Catalog(settings), [self._topic])
        self._reader = follower(settings, None, {})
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
        if self._watch.recreated() or not self._is_loaded or version < self._undoable_from:
            # The input partitions of a backlog may be far apart, so everything stays undoable until `catch_up`.
            self._load(version, math.inf)
        undone: dict[str, Subscription | None] = {}
        while self._done and self._done[-1].change.offset >= version:
            change, undone[change.name], _ = self._done.pop()
            self._ahead.appendleft(change)
        if undone:
            self._subscriptions.apply(undone)
        self._advance(version)
        self.versions.seek(version)

    def catch_up(self) -> None:
        """Apply what has arrived, without waiting."""
        if self._watch.recreated() or not self._is_loaded:
            self._start()
        self._undone_s = UNDONE_S
        self._take(self._read(0))
        self._apply(self._read_to)

    def _start(self) -> None:
        self._load(self._end(), 0)
        self._undone_s = UNDONE_S

    def _load(self, version: int, undone_s: float) -> None:
        """Start over, at a version. After an error, the next call does it again."""
        self._is_loaded, self._undone_s = False, undone_s
        self._loaded_to = self._end()
        self._lag_s = registrations_lag_s(self._settings)
        self.versions.clear()
        self._subscriptions.apply(dict.fromkeys(self.broker))
        self._ahead.clear()
        self._done.clear()
        self._stand_ins = {}
        if version < self._loaded_to and self._lag_s < math.inf:
            self._assign(version)
            for changes in self._read_until(self._loaded_to):
                for change in changes:
                    if change.may_displace:
                        self._stand_ins.setdefault(change.name, change.subscription)
        self._assign(0)
        self._undoable_from = 0
        self._advance(version)
        stand_ins, self._stand_ins = {name: one for name, one in self._stand_ins.items() if one is not None}, {}
        if stand_ins:
            LOG.warning(
                "%s: shard %d has documents from before %s registrations that are older than min.compaction.lag.ms of "
                "%s, and may repeat notifications of another shard",
                self._settings.site, self._shard, f"{len(stand_ins):,}", self._topic,
            )  # fmt: skip
            self._subscriptions.apply(stand_ins)
        self._is_loaded = True

    def _advance(self, version: int) -> None:
        self._apply(version)
        if self._read_to < version:
            # A version beyond the end is from before the topic was re-created.
            for changes in self._read_until(min(version, self._end())):
                self._take(changes)
                self._apply(version)

    def _assign(self, offset: int) -> None:
        self._reader.assign([TopicPartition(self._topic, 0, offset or clients.OFFSET_BEGINNING)])
        self._read_to = offset

    def _end(self) -> int:
        return self._reader.get_watermark_offsets(TopicPartition(self._topic, 0), clients.WAIT_S)[1]

    def _read_until(self, end: int) -> Iterator[list[_Change]]:
        deadline = time.monotonic() + clients.WAIT_S
        while (before := self._read_to) < end:
            yield self._read(POLL_S)
            if self._read_to > before:
                deadline = time.monotonic() + clients.WAIT_S
            elif time.monotonic() > deadline:
                raise KafkaException(KafkaError(KafkaError._TIMED_OUT, f"{self._topic} cannot be read"))

    def _read(self, wait_s: float) -> list[_Change]:
        changes: list[_Change] = []
        messages = self._reader.consume(AT_ONCE, wait_s)
        for message in messages:
            if (error := message.error()) is None:
                offset = clients.place_of(message)[2]
                self._read_to = offset + 1
                one = Registration.of(message.key() or b"", message.value())
                if one.kind == "subscription":  # routing workers report what cannot be read, and joins
                    known = one.registered if isinstance(one.registered, Subscription) else None
                    runs = None if known is None or known.language == "xscl" else known
                    is_old = offset < self._loaded_to and may_displace(message, self._lag_s)
                    changes.append(
                        _Change(offset, one.name, runs, is_old, Registered(mark_of(message), one.name, known))
                    )
            elif error.code() == KafkaError._PARTITION_EOF:
                self._read_to = clients.place_of(message)[2]
            elif error.code() in (*clients.DENIED, KafkaError.UNKNOWN_TOPIC_OR_PART) and not changes:
                raise KafkaException(error)
            else:
                LOG.warning("%s: %s", self._topic, error.str())
        return changes

    def _take(self, changes: list[_Change]) -> None:
        """Queue changes as this shard sees them."""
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
            self._stand_ins.pop(name, None)
            before = changed.get(name)
            if name not in changed and name in self.broker:
                before = self.broker[name]
            if self._has_neighbours:
                self.versions.note(change.record, before, is_own=change.subscription is not None)
                if change.may_displace:
                    self.versions.note_gap(change.record.at)
            if before is not None or change.subscription is not None:
                changed[name] = change.subscription
                done.append(_Done(change, before, now))
            if change.may_displace and not self._is_loaded:  # only later records have stand-ins
                self._undoable_from = change.offset + 1
                done.clear()
        while len(done) > UNDONE and now - done[0].at >= self._undone_s:
            self._undoable_from = done.popleft().change.offset + 1
        if changed:
            self._subscriptions.apply(changed)
