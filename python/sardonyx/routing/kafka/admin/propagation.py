"""Where the subscriptions of a site are in force, as the site's heartbeat says."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from contextlib import closing
from dataclasses import dataclass
from typing import NamedTuple

from sardonyx.kafka import clients
from sardonyx.kafka.clients import Consumer, TopicPartition
from sardonyx.routing.heartbeats import UNKNOWN, Heartbeat, expiry
from sardonyx.routing.kafka.admin.state import SHORT_S, SILENT_S, has_workers, silence_s
from sardonyx.routing.kafka.control.announcements import HEARTBEAT, state_key
from sardonyx.routing.kafka.settings import SiteSettings

__all__ = [
    "End",
    "HeartbeatReader",
    "Propagation",
    "StateReader",
    "is_running",
    "last_heartbeat",
    "registrations_end",
    "wait_in_force",
    "wait_until_safe",
]

POLL_S = 0.1
_TAIL = 64
"""So many offsets at the end of `interests` nearly always hold a heartbeat and a report of progress."""


class End(NamedTuple):
    """The end of a site's topic `registrations`."""

    topic_id: str
    offset: int


@dataclass(frozen=True, slots=True)
class Propagation:
    """How far the subscriptions that a site had at some moment have come. Immutable."""

    offset: int
    """The end of the site's topic `registrations` at that moment."""
    acknowledged: Mapping[str, int]
    """For each site, the offset up to which its documents reach the subscriptions; -1 if it has acknowledged none."""

    @classmethod
    def of(cls, settings: SiteSettings, heartbeat: Heartbeat | None, end: End) -> Propagation:
        """According to the site's last heartbeat."""
        if heartbeat is None or heartbeat.topic_id != end.topic_id:
            heartbeat = Heartbeat(0, "")
        return cls(end.offset, heartbeat.acknowledged(settings.site, settings.sites))

    @property
    def waiting(self) -> tuple[str, ...]:
        """The sites at which they are not known to be in force."""
        return tuple(site for site, offset in self.acknowledged.items() if offset < self.offset)

    @property
    def unheard(self) -> tuple[str, ...]:
        """The sites that have acknowledged nothing: unreachable, or with other links."""
        return tuple(site for site, offset in self.acknowledged.items() if offset == UNKNOWN)


class StateReader:
    """Finds the last value of a name in `Announcements.state`, without reading the routing table. Not thread-safe."""

    def __init__(self, settings: SiteSettings, reader: Consumer, name: str) -> None:
        """`reader` is a `clients.reader`, which `latest` assigns."""
        self._topic, self._reader, self._key = settings.topic("interests"), reader, state_key(name)
        self._last: bytes | None = None
        self._end = 0

    def latest(self) -> bytes | None:
        """None if the site has written none. Raises `KafkaException`."""
        oldest, end = self._reader.get_watermark_offsets(TopicPartition(self._topic, 0), clients.WAIT_S)
        if end < self._end:  # the topic was re-created
            self._last, self._end = None, 0
        oldest, start = max(oldest, self._end), end
        while start > oldest:
            start, stop = max(oldest, start - max(_TAIL, 8 * (end - start))), start
            messages = clients.read_on(self._reader, self._topic, 0, start, stop)
            values = [message.value() for message in messages if message.key() == self._key]
            self._reader.unassign()
            if values:
                self._last = values[-1]
                break
        self._end = end
        return self._last


class HeartbeatReader:
    """A `StateReader` for the heartbeats of a site."""

    def __init__(self, settings: SiteSettings, reader: Consumer) -> None:
        self._state = StateReader(settings, reader, HEARTBEAT)

    def latest(self) -> Heartbeat | None:
        """None if the site has sent none. Raises `KafkaException`."""
        return Heartbeat.from_bytes(self._state.latest())


def last_heartbeat(settings: SiteSettings) -> Heartbeat | None:
    """The last heartbeat of a site; None if it has sent none. Raises `KafkaException`."""
    with closing(clients.reader(settings.cluster(), settings.group)) as consumer:
        clients.partitions(consumer, settings.topic("interests"))  # names a missing topic or ACL
        return HeartbeatReader(settings, consumer).latest()


def is_running(settings: SiteSettings) -> bool:
    """Whether a site runs now, on workers or on Spark; true also if Kafka does not say."""
    try:
        if has_workers(settings):
            return True
        heartbeat = last_heartbeat(settings)
    except clients.KafkaException:
        return True
    return heartbeat is not None and heartbeat.on_spark and silence_s(settings, heartbeat, time.time()) is None


def registrations_end(settings: SiteSettings) -> End:
    """An offset after all that is registered at a site by now. Raises `KafkaException`."""
    asked, topic = clients.admin(settings.cluster()), settings.topic("registrations")
    return End(clients.topic_id(settings.cluster(), topic), clients.high_watermarks(asked, topic, [0])[0])


def wait_in_force(
    settings: SiteSettings, timeout_seconds: float = 600, progress: Callable[[Propagation], None] = lambda _: None
) -> Propagation:
    """Wait until the workers of all sites route by the subscriptions that a site has now.

    `progress` is called several times a second. After the timeout, `waiting` of the result is not empty. Raises
    `KafkaException`. Thread-safe.
    """
    return _wait(settings, timeout_seconds, progress, lambda *_: False)


def wait_until_safe(
    settings: SiteSettings, timeout_seconds: float, progress: Callable[[Propagation], None]
) -> Propagation:
    """Like `wait_in_force`, but also content with sites whose tables have gone stale, since these keep everything."""
    site, sites = settings.site, settings.sites
    loaded_at: float | None = None
    asked_at, may_run = 0.0, True

    def is_safe(heartbeat: Heartbeat | None, end: End) -> bool:
        nonlocal loaded_at, asked_at, may_run
        if heartbeat is None:
            return True  # so all other sites keep everything
        now = time.time()
        loaded = heartbeat.lagging.get(site, {}).get(site, heartbeat.offsets.get(site, UNKNOWN))
        if heartbeat.topic_id == end.topic_id and loaded >= end.offset:
            last = loaded_at = loaded_at or now
        else:
            # Workers that are busy with a large registration are silent, too.
            if now - heartbeat.time > SHORT_S and now - asked_at > SHORT_S:
                asked_at, may_run = now, heartbeat.on_spark or has_workers(settings)
            if now - heartbeat.time <= (SILENT_S if may_run else SHORT_S):
                return False
            last = heartbeat.time  # workers load all subscriptions before they route again
        hops = max(len(sites.path(other, site)) for other in sites.neighbours)
        if heartbeat.links != sites.fingerprint:  # the file is ahead of the workers
            hops = len(heartbeat.watermarks)
        return now > expiry(last, hops, settings.stale_after_seconds or SHORT_S)

    return _wait(settings, timeout_seconds, progress, is_safe)


def _wait(
    settings: SiteSettings,
    timeout_seconds: float,
    progress: Callable[[Propagation], None],
    is_enough: Callable[[Heartbeat | None, End], bool],
) -> Propagation:
    deadline, end = time.monotonic() + timeout_seconds, registrations_end(settings)
    with closing(clients.reader(settings.cluster(), settings.group)) as consumer:
        clients.partitions(consumer, settings.topic("interests"))  # names a missing topic or ACL
        reader = HeartbeatReader(settings, consumer)
        while True:
            found = Propagation.of(settings, heartbeat := reader.latest(), end)
            progress(found)
            if not found.waiting or is_enough(heartbeat, end) or time.monotonic() >= deadline:
                return found
            time.sleep(POLL_S)
