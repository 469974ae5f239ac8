"""Sends the documents that wait on the former links of a site to their destinations, on today's links."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing
from dataclasses import dataclass
from datetime import datetime

from sardonyx.errors import SettingsError
from sardonyx.kafka import clients
from sardonyx.kafka.clients import Consumer, KafkaException, Message, TopicPartition
from sardonyx.kafka.group_offsets import group_offsets
from sardonyx.kafka.loop import AT_ONCE
from sardonyx.kafka.records import Record
from sardonyx.routing.kafka.admin.state import SHORT_S, interests
from sardonyx.routing.kafka.control.former_links import former_neighbours, rerouted, rerouted_record
from sardonyx.routing.kafka.data.outbox import Outbox
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.sites import Sites
from sardonyx.routing.source_routes import SourceRoutes

__all__ = ["reroute"]

_TRANSACTION_BYTES = 16 * 1024 * 1024


@dataclass(frozen=True, slots=True)
class _Backlog:
    """One direction of a former link."""

    sender: str
    receiver: str
    name: str
    """As in `Progress.positions`."""
    offsets: Mapping[int, int]
    """How far the receiver has read."""
    since: datetime | None = None
    """Also take what it has read, from this time on."""


def reroute(
    settings: SiteSettings, since: datetime | None = None, progress: Callable[[int], None] = lambda _: None
) -> dict[str, int]:
    """Reroute what waits on the former links of a site; returns the number of documents by former neighbour.

    With `since`, also what a removed site has read from that time on, and may have lost. Otherwise a second call
    repeats nothing, also after an interruption. `progress` gets the count so far. Raises `SettingsError` while sites
    run with other links, and `KafkaException`, also if a later call has taken over.
    """
    return _Rerouting(settings, since, progress).run()


class _Rerouting:
    def __init__(self, settings: SiteSettings, since: datetime | None, progress: Callable[[int], None]) -> None:
        self._settings, self._sites, self._since, self._progress = settings, settings.sites, since, progress
        # First: it ends the transaction of an interrupted call.
        self._outbox = Outbox(settings, [f"{settings.group}-reroute"])
        self._known = interests(settings)
        self._counts: Counter[str] = Counter()

    def run(self) -> dict[str, int]:
        former = former_neighbours(self._settings, self._known)
        if former:
            self._require_agreement()
        backlogs = {site: [*self._inbound(site), self._outbound(site)] for site in former}
        for site, directions in backlogs.items():
            done = rerouted(self._known, site)
            for backlog in directions:
                self._send(site, backlog, done)
        return {site: self._counts[site] for site in former}

    def _require_agreement(self) -> None:
        heartbeat = self._known.heartbeat()
        heard = heartbeat.watermarks if heartbeat and heartbeat.links == self._sites.fingerprint else {}
        if missing := sorted(self._sites.neighbours.keys() - heard.keys()):
            raise SettingsError(
                f"{self._settings.site} has no heartbeat with these `links` from {', '.join(missing)}: all sites must "
                "run with the new `links`. If they do, try again when they have loaded their subscriptions. "
                "Nothing was rerouted"
            )

    def _name(self, sender: str, receiver: str, wait_s: float) -> str:
        topic = self._settings.topic(f"link.{receiver}", sender)
        return f"{sender} {clients.topic_id(self._settings.cluster(sender), topic, wait_s)}"

    def _outbound(self, site: str) -> _Backlog:
        settings, here = self._settings, self._settings.site
        name, topic = self._name(here, site, clients.WAIT_S), settings.topic(f"link.{site}")
        if site in self._sites.neighbours and (unlinked := self._known.by_site[site].unlinked) is not None:
            return _Backlog(here, site, name, unlinked.get(name, {}))
        try:
            offsets = group_offsets(settings.cluster(), settings.link_group(site), topic)
        except KafkaException as error:
            if error.args[0].code() not in clients.DENIED:
                raise
            offsets = {}
        if not offsets and self._since is None and name not in rerouted(self._known, site) and self._has_records(topic):
            raise SettingsError(
                f"the group {settings.link_group(site)} does not say how far {site} has read {topic}: it "
                "has read nothing, or the ACL Describe is missing. Say with --since when it last worked. Nothing was "
                "rerouted"
            )
        return _Backlog(here, site, name, offsets, self._since)

    def _has_records(self, topic: str) -> bool:
        with closing(clients.reader(self._settings.cluster(), self._settings.group)) as reader:
            return any(oldest < end for oldest, end in clients.offset_ranges(reader, topic).values())

    def _inbound(self, site: str) -> Iterator[_Backlog]:
        """What a removed site has left for this one. A site that stays reroutes its own documents."""
        settings, here = self._settings, self._settings.site
        if site in self._sites.neighbours:
            return
        try:
            name = self._name(site, here, SHORT_S) if site in settings.clusters else None
        except KafkaException:
            name = None
        unlinked = self._known.by_site[here].unlinked
        if name is None or unlinked is None:
            if self._since is None and self._name(here, site, clients.WAIT_S) not in rerouted(self._known, site):
                raise SettingsError(
                    f"the Kafka of {site} cannot be read, or is not in `clusters`, and documents may wait there. If it "
                    "is lost, reroute at each of its neighbours with --since. Nothing was rerouted"
                )
            return
        if (heartbeat := interests(settings, site).heartbeat()) is not None and time.time() < heartbeat.time + SHORT_S:
            time.sleep(SHORT_S)
            if interests(settings, site).heartbeat() != heartbeat:
                raise SettingsError(f"{site} has left the `links`, but still runs: stop its workers first")
        yield _Backlog(site, here, name, unlinked.get(name, {}))

    def _send(self, site: str, backlog: _Backlog, done: dict[str, dict[int, int]]) -> None:
        settings, sender = self._settings, backlog.sender
        topic = settings.topic(f"link.{backlog.receiver}", sender)
        # For records without the header `route`.
        links = self._known.by_site[site].links if site in self._known.by_site else settings.links
        arriving = SourceRoutes(backlog.receiver, Sites([*links, (site, settings.site)]))
        leaving = SourceRoutes(settings.site, self._sites)
        with closing(clients.reader(settings.cluster(sender), settings.group_at(sender))) as reader:
            ends = {number: end for number, (_, end) in clients.offset_ranges(reader, topic).items()}
            starts = _starts(reader, topic, ends, {**backlog.offsets, **done.get(backlog.name, {})}, backlog.since)
            reached = done[backlog.name] = {place.partition: place.offset for place in starts}

            def note(_: Counter[str]) -> list[TopicPartition]:
                self._outbox.note(*rerouted_record(site, done))
                return []

            for number, end in ends.items():
                for messages in _batches(clients.read_on(reader, topic, number, reached[number], end)):
                    records: list[Record] = []
                    for one in (clients.received(message, sender) for message in messages):
                        paths = tuple(filter(None, map(self._path, arriving.destinations(one))))
                        records += (forwarded := leaving.forwarded(one, paths))
                        self._counts[site] += bool(forwarded)
                        reached[number] = one.offset + 1
                    self._outbox.commit(records, reader, note)
                    self._progress(self._counts.total())
                reached[number] = end
            self._outbox.commit([], reader, note)

    def _path(self, destination: str) -> tuple[str, ...]:
        here = self._settings.site
        if destination != here:
            return self._sites.path(here, destination) if destination in self._sites.neighbours else ()
        if not (neighbours := self._sites.neighbours[here]):
            raise SettingsError(f"documents wait for {here}, which has no link left: run it with its former `links`")
        return neighbours[0], here  # workers take other sites' documents only from links


def _starts(
    reader: Consumer, topic: str, ends: Mapping[int, int], offsets: Mapping[int, int], since: datetime | None
) -> list[TopicPartition]:
    starts = {number: offsets.get(number) for number in ends}
    if since is not None:
        asked = [TopicPartition(topic, number, max(0, int(since.timestamp() * 1000))) for number in ends]
        for place in reader.offsets_for_times(asked, clients.WAIT_S):
            if place.error is not None:
                raise KafkaException(place.error)
            first = ends[place.partition] if place.offset < 0 else place.offset
            if place.partition in offsets or not offsets:  # else the partition is unread
                starts[place.partition] = min(first, offsets.get(place.partition, first))
    return clients.resume(reader, topic, starts, transactional=True)


def _batches(messages: Iterable[Message]) -> Iterator[list[Message]]:
    batch: list[Message] = []
    size = 0
    for message in messages:
        batch.append(message)
        size += len(message)
        if len(batch) == AT_ONCE or size >= _TRANSACTION_BYTES:
            yield batch
            batch, size = [], 0
    if batch:
        yield batch
