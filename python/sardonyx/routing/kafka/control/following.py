"""Reading the single-partition topics that hold a site's state: `registrations`, `interests` and `routes`."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

from sardonyx.kafka import clients
from sardonyx.kafka.catch_up import CatchUp
from sardonyx.kafka.clients import LOG, Consumer, Message, TopicPartition
from sardonyx.model import Subscription
from sardonyx.routing.changes import Changed
from sardonyx.routing.heartbeats import Watermark
from sardonyx.routing.history import RECENT
from sardonyx.routing.kafka.control.registrations import Registration, Source, subscription_changes
from sardonyx.routing.kafka.control.subscriptions import LocalSubscriptions
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.versions import Registered, held_version

__all__ = [
    "AT_ONCE",
    "POLL_S",
    "Follower",
    "follower",
    "mark_of",
    "may_displace",
    "note_edits",
    "registrations",
    "taken",
]

POLL_S = 0.02
"""How long to wait for records."""
AT_ONCE = 10_000
"""Records handled together: subscriptions are registered faster in large numbers."""


def follower(settings: SiteSettings, site: str | None, offsets: Mapping[str, int]) -> Consumer:
    """A consumer of single-partition topics at a site, each from an offset; it reports when it reaches their ends."""
    options = {"enable_partition_eof": True} | ({} if site else {"fetch_wait_max_ms": 100})
    reader = clients.consumer(settings.cluster(site), settings.group_at(site), auto_offset_reset="earliest", **options)
    reader.assign([TopicPartition(topic, 0, offset) for topic, offset in offsets.items()])
    return reader


class Follower:
    """Reads one topic of a site; None is this site."""

    def __init__(
        self, settings: SiteSettings, site: str | None, topic: str, offset: int = clients.OFFSET_BEGINNING
    ) -> None:
        self._reader = follower(settings, site, {settings.topic(topic, site): offset})
        self._catch_up = CatchUp(self._reader)
        self.offset = offset
        """Where to resume."""
        self.reached = max(0, offset)
        """Like `offset`, but also past the markers of transactions."""
        self.has_backlog = False
        """Whether the last `poll` has left records for the next one."""
        self.is_current = False
        """Whether it has reached the end once."""

    def poll(self, timeout_s: float) -> Iterator[Message]:
        """The next records; errors are logged."""
        messages = self._reader.consume(AT_ONCE, timeout_s)
        self.has_backlog = len(messages) == AT_ONCE
        for message in messages:
            if message.error() is None:
                self.reached = self.offset = clients.place_of(message)[2] + 1
                yield message
            elif clients.is_end(message):
                self.reached, self.is_current = clients.place_of(message)[2], True
        self.is_current = self.is_current or bool(self._catch_up.topics(messages))

    def close(self) -> None:
        """Release the consumer."""
        self._reader.close()


def taken(take: Callable[[bytes, bytes | None], str], messages: Iterable[Message]) -> set[str]:
    """Hand records to `take`, and return the sites that they are about. Those that it refuses are logged."""
    sites = set()
    for message in messages:
        try:
            sites.add(take(message.key() or b"", message.value()))
        except ValueError as error:
            LOG.error("%s, offset %s, is skipped: %s", message.topic(), message.offset(), error)
    return sites


def registrations(
    messages: Iterable[Message], sources: dict[str, Mapping[str, Any]], *, quiet: bool = False
) -> Changed:
    """The subscriptions that records of `registrations` change; `sources` is updated in place."""
    if messages := list(messages):
        with suppress(ValueError):  # sources, hosts and invalid records are read one by one
            return subscription_changes([one.key() or b"" for one in messages], [one.value() for one in messages])
    subscriptions: dict[str, Subscription | None] = {}
    for message in messages:
        one = Registration.of(message.key() or b"", message.value())
        if one.problem is not None and not quiet:
            LOG.error("%s, offset %s, is skipped: %s", message.topic(), message.offset(), one.problem)
        if isinstance(one.registered, Source):
            sources[one.name] = one.registered.said()
        elif one.kind == "source":
            sources.pop(one.name, None)
        elif one.kind == "subscription":
            subscriptions[one.name] = one.registered
    return subscriptions


def mark_of(message: Message) -> Watermark:
    """The time and offset of a record; the present time for a record that has none."""
    written_ms = message.timestamp()[1]
    return Watermark(written_ms / 1000 if written_ms > 0 else time.time(), clients.place_of(message)[2])


def may_displace(message: Message, lag_s: float) -> bool:
    """Whether compaction with this lag may have dropped the earlier records of a record's key."""
    # Without a lag, the clock of whoever registered must not count.
    return not lag_s or message.timestamp()[1] <= (time.time() - lag_s) * 1000


def note_edits(messages: Sequence[Message], held: LocalSubscriptions) -> None:
    """Tell `held.versions` of records of `registrations`, before they are applied. Most records need no parsing."""
    names = [(message.key() or b"").decode(errors="replace").partition("/")[2] for message in messages]
    counts = Counter(names)
    recent = set([row for row, message in enumerate(messages) if message.value() is not None][-RECENT:])
    latest: dict[str, Subscription | None] = {}
    for row, (name, message) in enumerate(zip(names, messages, strict=True)):
        if row in recent or counts[name] > 1 or name in held.transformations or name in held.versions:
            record = Registration.of(message.key() or b"", message.value())
            if record.kind == "subscription" and not isinstance(record.registered, Source):
                before = latest[name] if name in latest else held_version(held.broker, name)
                held.versions.note(Registered(mark_of(message), name, record.registered), before)
                latest[name] = record.registered
