"""`RoutingStage`: routes the documents of a site, each with all that comes of it in one transaction.

The workers of a site are one consumer group. A worker's partitions of the topic `links` decide which partitions of the
neighbours' links it reads. Transactional ids follow these partitions, so a successor aborts at once what a dead worker
has left open. Where the `Dispatcher` hands documents to a second stage, that commits their notifications.
"""

from __future__ import annotations

import time
from collections import Counter, defaultdict, deque
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from sardonyx.kafka import clients
from sardonyx.kafka.clients import LOG, KafkaException, TopicPartition
from sardonyx.kafka.loop import Ends, TransactionalLoop
from sardonyx.kafka.records import Received
from sardonyx.routing.kafka.catalog import Catalog, TopicWatch, recreated_error
from sardonyx.routing.kafka.control.plane import Control
from sardonyx.routing.kafka.data.dispatcher import Dispatcher
from sardonyx.routing.kafka.data.links import Link
from sardonyx.routing.kafka.data.outbox import Outbox, route, weight
from sardonyx.routing.kafka.ledger import Ledger, document_offsets
from sardonyx.routing.kafka.progress import Progress
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.router import Router

__all__ = ["RoutingStage"]

POLL_S = 0.005
"""How long to wait for documents of this site before looking at the links."""
HOLDING_POLL_S = 0.001
"""The same while a link is about to hand over records."""
LAG_S = 0.5
"""How often the lag is computed."""


class RoutingStage(TransactionalLoop):
    """One member of a site's consumer group. Other threads may read `progress` and `lag`."""

    def __init__(self, settings: SiteSettings, router: Router, control: Control, dispatcher: Dispatcher) -> None:
        self._documents, self._links_topic = settings.topic("documents"), settings.topic("links")
        super().__init__(settings.site, settings.cluster(), settings.group, [self._documents, self._links_topic])
        self._settings, self._router, self._control, self._dispatcher = settings, router, control, dispatcher
        self.progress = Progress()
        """What it has done since it began."""
        self.lag: Mapping[str, int] = {}
        """How many documents wait `here`, and at each neighbour."""
        self._catalog = Catalog(settings)
        self._watch = TopicWatch(self._catalog, settings.own_topics())
        self._outbox: Outbox | None = None
        """None while this worker has no partitions, as is `_ledger`."""
        self._ledger: Ledger | None = None
        self._link_partitions: list[int] = []
        """This worker's partitions of `links`."""
        self._topic_id = ""
        """The id of `documents` when its partitions were assigned."""
        self._offsets: dict[int, int] = {}
        """The committed offsets of `documents`."""
        self._positions: dict[str, dict[int, int]] = {}
        """The committed offsets of this worker's partitions of each link."""
        self._lag_at = 0.0
        self._links: deque[Link] = deque()

    @contextmanager
    def session(self) -> Iterator[None]:
        """Connects to the neighbours."""
        self._links = deque(Link(self._settings, site, self._catalog) for site in self._settings.neighbours)
        try:
            yield
        finally:
            self.revoked()
            clients.concurrently(Link.close, self._links)

    def poll_seconds(self) -> float:
        """Short, since the links are read on the same thread."""
        return HOLDING_POLL_S if any(link.is_holding for link in self._links) else POLL_S

    def resume(self, partitions: list[TopicPartition]) -> None:
        """The owner of partition 0 of `links` also leads the control plane."""
        reader = self.consumer
        mine = sorted((one.topic, one.partition) for one in partitions)
        if not mine:
            return
        group = self._settings.group
        self._link_partitions = owned = [number for topic, number in mine if topic == self._links_topic]
        names = [f"{group}-{number}" for number in owned] or [f"{group}-documents-{number}" for _, number in mine]
        self._outbox = Outbox(self._settings, names, self._dispatcher.partitions)
        self._dispatcher.begin()
        self._ledger = Ledger(self._settings, reader)
        count = self._ledger.partitions
        # Of all partitions of `links`: Spark, and workers with another partition count, have written to other ones.
        positions = self._ledger.total().positions
        self._positions = {
            link: {number: offset for number, offset in offsets.items() if number % count in owned}
            for link, offsets in positions.items()
        }
        for link in self._links:
            link.start(lambda number: number % count in owned, positions)
        numbers = [number for topic, number in mine if topic == self._documents]
        self._topic_id, _ = self._catalog.describe(self._documents)
        self._offsets = document_offsets(clients.committed(reader, self._documents, numbers), self._topic_id)
        starts = {number: self._offsets.get(number) for number in numbers}
        reader.assign(clients.resume(reader, self._documents, starts, cluster=self._settings.cluster()))
        self._control.leads = 0 in owned
        shown = ", ".join(map(str, numbers))
        shards = self._settings.shards
        known = f"{len(self._router.broker):,}" if shards is None else f"in {shards} shards"
        LOG.info("%s: partitions %s of documents; subscriptions: %s", self._settings.site, shown or "none", known)

    def revoked(self) -> None:
        """Stop leading, and reading the links."""
        self._outbox, self._ledger, self._positions = None, None, {}
        self._control.leads = False
        for link in self._links:
            link.stop()

    def leaving(self) -> None:
        """If the site never returns, its neighbours reroute from these offsets."""
        for link in self._links:
            link.tell(self._positions.get(link.name, {}), is_last=True)

    def batch(self, polled: list[Received]) -> list[Received]:
        """With what has arrived on the links."""
        return polled + self._from_links()

    def commit(self, batch: list[Received]) -> int:
        """Route documents, and commit all that comes of them with what was read."""
        if self._outbox is None or self._ledger is None:
            assert not batch, "documents come after partitions"
            return 0
        try:
            return self._commit(batch, self._outbox, self._ledger)
        except KafkaException:
            self.lag = self._waiting(batch)
            raise

    def tend(self, is_idle: bool) -> None:  # noqa: ARG002
        """Raise the errors of other threads, and report the lag."""
        self._control.check()
        self._dispatcher.tend()
        if topics := self._watch.recreated():
            raise recreated_error(topics)
        if time.monotonic() >= self._lag_at:
            self._lag_at = time.monotonic() + LAG_S
            self.lag = self._waiting([])
            for link in self._links:
                link.tell(self._positions.get(link.name, {}))

    def _from_links(self) -> list[Received]:
        """Links take turns, so that the size of a transaction does not grow with their number."""
        received: list[Received] = []
        for _ in range(len(self._links)):
            link = self._links[0]
            self._links.rotate(-1)
            received += link.take(self.batch_size, self._positions.get(link.name, {}))
            if len(received) >= self.batch_size:
                break
        return received

    def _waiting(self, taken: list[Received]) -> dict[str, int]:
        """How many documents wait, with those that are taken and not committed."""
        counts = Counter(one.neighbour for one in taken)
        ends = {None: self.ends} | {link.neighbour: link.ends for link in self._links}
        return {site or "here": end.lag() + counts[site] for site, end in ends.items()}

    def _commit(self, received: list[Received], outbox: Outbox, ledger: Ledger) -> int:
        offsets = _advance(self._offsets, self.ends)
        steps: defaultdict[int, Progress] = defaultdict(Progress)
        for link in self._links:
            if link.ends.uncommitted:
                for number, offset in _advance(self._positions.setdefault(link.name, {}), link.ends).items():
                    steps[number % ledger.partitions].positions.setdefault(link.name, {})[number] = offset
        if not (received or offsets or steps):
            return 0
        # Counts belong to one partition, whichever it is.
        counted = steps[self._link_partitions[0]] if self._link_partitions else Progress()
        origins = Counter(one.neighbour for one in received)
        read = Counter({f"from {site or 'here'}": count for site, count in origins.items()})
        confirmations = self._catalog.request([self._documents]) if offsets else {}
        handover = self._dispatcher.handover() if received else None

        def places(written: Counter[str]) -> list[TopicPartition]:
            if any(str(found.result().topic_id) != self._topic_id for found in confirmations.values()):
                raise recreated_error([self._documents])
            counted.counts = read + written
            if handover is not None:
                counted.counts += handover.counts(len(received), written)
            here = [TopicPartition(self._documents, number, after, self._topic_id) for number, after in offsets.items()]
            return here + [ledger.stage(number, step, outbox.snapshot) for number, step in steps.items()]

        self._router.stale = self._control.liveness.stale()
        self._router.watermarks = self._control.liveness.watermarks()
        sources, key_is_id = self._control.sources, self._settings.key_is_id
        records = (
            route(self._router, received, sources, handover, key_is_id, topic_id=self._topic_id) if received else []
        )
        outbox.commit(records, self.consumer, places)
        ledger.accept()
        self.progress = self.progress.moved({}, counted.counts)
        return weight(records)


def _advance(offsets: dict[int, int], ends: Ends) -> dict[int, int]:
    """Move `offsets` to where a consumer is, and return those that changed. A failed commit discards both."""
    changed = {number: offset for number, offset in ends.uncommitted.items() if offset != offsets.get(number, 0)}
    ends.uncommitted.clear()
    offsets |= changed
    return changed
