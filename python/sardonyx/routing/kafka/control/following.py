"""Reading the single-partition topics that hold a site's state: `registrations`, `interests` and `routes`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

from sardonyx.kafka import clients
from sardonyx.kafka.catch_up import CatchUp
from sardonyx.kafka.clients import LOG, Consumer, Message, TopicPartition
from sardonyx.model import Subscription
from sardonyx.routing.changes import Changed
from sardonyx.routing.kafka.control.registrations import Registration, Source, subscription_changes
from sardonyx.routing.kafka.control.subscriptions import LocalSubscriptions
from sardonyx.routing.kafka.settings import SiteSettings

__all__ = ["AT_ONCE", "POLL_S", "Follower", "follower", "former_transformations", "registrations", "taken"]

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


def former_transformations(messages: Sequence[Message], held: LocalSubscriptions) -> Iterator[Subscription]:
    """The transformations that records of `registrations` replace: those in `held`, and those of earlier records."""
    last = {one.key() or b"": one.value() for one in messages}
    for key, value in last.items() if held.transformations else ():
        name = key.decode(errors="replace").partition("/")[2]
        if name in held.transformations and Registration.of(key, value).registered not in (None, held.broker[name]):
            yield held.broker[name]
    for message in messages if len(last) < len(messages) else ():
        key, value = message.key() or b"", message.value()
        if last[key] not in (None, value):
            former = Registration.of(key, value).registered
            if isinstance(former, Subscription) and former.language == "xquery":
                yield former
