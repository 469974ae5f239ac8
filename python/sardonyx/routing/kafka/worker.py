"""`Worker`: routes the documents of a site, each with all that comes of it in one transaction of Kafka.

The workers of a site are one consumer group. Its generation keeps a worker that has lost its partitions from committing
anything; names of producers that belong to partitions undo at once what a worker that died has left open.
Where the `Dispatcher` hands documents to a second stage, that commits their notifications.
"""

from __future__ import annotations

import threading
import time
from collections import Counter, defaultdict, deque
from collections.abc import Mapping

from sardonyx.broker import Broker
from sardonyx.kafka import clients
from sardonyx.kafka.clients import LOG, Consumer, KafkaError, KafkaException, TopicPartition
from sardonyx.kafka.records import Received
from sardonyx.routing.kafka.catalog import Catalog, TopicWatch, recreated_error
from sardonyx.routing.kafka.control import Control
from sardonyx.routing.kafka.dispatcher import Dispatcher
from sardonyx.routing.kafka.ledger import Ledger, document_offsets
from sardonyx.routing.kafka.links import Ends, Link
from sardonyx.routing.kafka.membership import IDLE_S, check_fenced
from sardonyx.routing.kafka.outbox import Outbox, committed, next_size, route
from sardonyx.routing.kafka.progress import Progress
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.kafka.subscriptions import held_by_router
from sardonyx.routing.kafka.topics import require_topics
from sardonyx.routing.router import Router

__all__ = ["Worker"]

POLL_S = 0.005
"""How long to wait for documents of this site before looking at the links."""
HOLDING_POLL_S = 0.001
"""The same while a link is about to hand over records."""
LAG_S = 0.5
"""How often the lag is computed."""


class Worker:
    """One of the workers of a site; `run` returns when `stop` is called, or raises what cannot be mended."""

    def __init__(self, settings: SiteSettings) -> None:
        """Raises `SettingsError` and `confluent_kafka.KafkaException`, also where topics are missing."""
        self.settings = settings
        self.router = Router(settings.site, settings.sites, Broker(settings.for_broker()))
        self.control = Control(settings, self.router, subscriptions=held_by_router(settings, self.router.broker))
        self.dispatcher = Dispatcher(settings, self.control.subscriptions, lambda: self.control.leads)
        self._routed = Progress()
        self._unread: Mapping[str, int] = {}
        self._stop = threading.Event()

    @property
    def progress(self) -> Progress:
        """What this worker has done since it began."""
        return self._routed.moved({}, self.dispatcher.counts)

    @property
    def lag(self) -> Mapping[str, int]:
        """How many documents wait: `here`, at each neighbour, and for the second stage."""
        return {**self._unread, **self.dispatcher.lag}

    def stop(self) -> None:
        """Let the transaction in hand end, and leave the group."""
        self._stop.set()

    def run(self) -> None:
        """Route documents until `stop` is called.

        Raises `SettingsError` for unsafe topics, and if another worker takes over this one's `group.instance.id`.
        """
        require_topics(self.settings)
        catalog = Catalog(self.settings)
        watch = TopicWatch(catalog, self.settings.own_topics())
        self.control.start()
        LOG.info(
            "%s: started, waiting for partitions; a dead worker's are reassigned after session.timeout.ms",
            self.settings.site,
        )
        try:
            self.dispatcher.start()
            while not self._stop.is_set():
                membership = _Membership(self, catalog)
                try:
                    while not self._stop.is_set():
                        self.control.check()
                        self.dispatcher.tend()
                        if topics := watch.recreated():
                            raise recreated_error(topics)
                        membership.step()
                    membership.flush()
                except KafkaException as error:
                    check_fenced(self.settings.site, error.args[0])
                    LOG.warning("%s: %s; rejoining the consumer group", self.settings.site, error.args[0].str())
                    self._stop.wait(clients.AGAIN_S)
                finally:
                    membership.close()
        finally:
            self.dispatcher.close()
            self.control.close()


class _Membership:
    """What a worker has while it is a member of its group; after any error it is made anew."""

    def __init__(self, worker: Worker, catalog: Catalog) -> None:
        self._catalog = catalog
        self._worker = worker
        self._settings = settings = worker.settings
        self._documents, self._tokens = settings.topic("documents"), settings.topic("links")
        self._outbox: Outbox | None = None
        self._gained: list[TopicPartition] | None = None
        """What the group has given to this worker since it last looked; None: nothing has changed."""
        self._most = 1
        """Documents that the next transaction takes from here, and from links: fewer where each has many results."""
        self._ledger: Ledger | None = None
        self._seats: list[int] = []
        """This worker's partitions of `links`."""
        self._topic_id = ""
        """The id of `documents` when its partitions were assigned."""
        self._offsets: dict[int, int] = {}
        """The committed offsets of `documents`."""
        self._positions: dict[str, dict[int, int]] = {}
        """The committed offsets of this worker's partitions of each link."""
        self._flush_at = self._lag_at = 0.0
        self._links = deque(Link(settings, site, catalog) for site in settings.neighbours)
        self._reader = clients.consumer(settings.cluster(), settings.group, enable_partition_eof=True)
        self._ends = Ends(self._reader)
        self._reader.subscribe([self._documents, self._tokens], on_assign=self._gain, on_revoke=self._lose)

    def close(self) -> None:
        self._reader.close()
        self._lose()
        clients.concurrently(Link.close, self._links)

    def _gain(self, reader: Consumer, partitions: list[TopicPartition]) -> None:
        """Read nothing yet: the call that tells of this may return what came before it, too."""
        reader.assign([])
        self._gained = partitions

    def _lose(self, *_: object) -> None:
        """What was taken and is not committed belongs to others now."""
        self._gained = []
        self._positions = {}
        self._ends.forget()
        self._worker.control.leads = False
        for link in self._links:
            link.stop()

    def step(self) -> None:
        """Take what has arrived, and commit what comes of it."""
        first = self._reader.poll(HOLDING_POLL_S if any(link.is_holding for link in self._links) else POLL_S)
        messages = [] if first is None else [first, *self._reader.consume(self._most, 0)]
        if self._gained is not None:
            for message in messages:
                if (error := message.error()) is not None and error.code() == KafkaError._FATAL:
                    raise KafkaException(error)
            gained, self._gained = self._gained, None
            self._begin(gained)
            return
        received = self._ends.records(messages) + self._from_links()
        if received:
            try:
                self._commit(received)
            except KafkaException:
                self._worker._unread = self._waiting(received)
                raise
        now = time.monotonic()
        if now >= self._flush_at:
            self.flush()
        if now >= self._lag_at:
            self._lag_at = now + LAG_S
            self._worker._unread = self._waiting([])
            for link in self._links:
                link.tell(self._positions.get(link.name, {}))

    def flush(self) -> None:
        """Commit offsets that have advanced without documents."""
        if self._ledger is not None:
            self._commit([])

    def _from_links(self) -> list[Received]:
        """Links take turns, so that the size of a transaction does not grow with their number."""
        received: list[Received] = []
        for _ in range(len(self._links)):
            link = self._links[0]
            self._links.rotate(-1)
            received += link.take(self._most, self._positions.get(link.name, {}))
            if len(received) >= self._most:
                break
        return received

    def _waiting(self, taken: list[Received]) -> dict[str, int]:
        """How many documents wait, with those that are taken and not committed."""
        counts = Counter(one.neighbour for one in taken)
        ends = {None: self._ends} | {link.neighbour: link.ends for link in self._links}
        return {site or "here": end.lag() + counts[site] for site, end in ends.items()}

    def _begin(self, partitions: list[TopicPartition]) -> None:
        """Undo what former owners of the partitions left open, and go on where they were."""
        reader = self._reader
        mine = sorted((one.topic, one.partition) for one in partitions)
        if not mine:
            return
        group = self._settings.group
        self._seats = seats = [number for topic, number in mine if topic == self._tokens]
        names = [f"{group}-{number}" for number in seats] or [f"{group}-documents-{number}" for _, number in mine]
        self._outbox = Outbox(self._settings, names, self._worker.dispatcher.lanes)
        self._worker.dispatcher.begin()
        self._ledger = Ledger(self._settings, reader)
        count = self._ledger.partitions
        # Of all partitions of `links`: Spark, and workers with another partition count, have written to other ones.
        positions = self._ledger.total().positions
        self._positions = {
            link: {number: offset for number, offset in offsets.items() if number % count in seats}
            for link, offsets in positions.items()
        }
        for link in self._links:
            link.start(lambda number: number % count in seats, positions)
        numbers = [number for topic, number in mine if topic == self._documents]
        self._topic_id, _ = self._catalog.describe(self._documents)
        self._offsets = document_offsets(committed(reader, self._documents, numbers), self._topic_id)
        starts = {number: self._offsets.get(number) for number in numbers}
        reader.assign(clients.resume(reader, self._documents, starts, cluster=self._settings.cluster()))
        self._worker.control.leads = 0 in seats
        shown = ", ".join(map(str, numbers))
        shards = self._settings.shards
        known = f"{len(self._worker.router.broker):,}" if shards is None else f"in {shards} shards"
        LOG.info("%s: partitions %s of documents; subscriptions: %s", self._settings.site, shown or "none", known)

    def _commit(self, received: list[Received]) -> None:
        """Route documents and commit all that comes of them, with what was read."""
        outbox, ledger = self._outbox, self._ledger
        assert outbox is not None, "documents come after partitions"
        assert ledger is not None
        self._flush_at = time.monotonic() + IDLE_S
        offsets = _advance(self._offsets, self._ends)
        steps: defaultdict[int, Progress] = defaultdict(Progress)
        for link in self._links:
            if link.ends.uncommitted:
                for number, offset in _advance(self._positions.setdefault(link.name, {}), link.ends).items():
                    steps[number % ledger.partitions].positions.setdefault(link.name, {})[number] = offset
        if not (received or offsets or steps):
            return
        # Counts belong to one partition, whichever it is.
        counted = steps[self._seats[0]] if self._seats else Progress()
        origins = Counter(one.neighbour for one in received)
        read = Counter({f"from {site or 'here'}": count for site, count in origins.items()})
        confirmations = self._catalog.request([self._documents]) if offsets else {}
        handover = self._worker.dispatcher.handover() if received else None

        def places(written: Counter[str]) -> list[TopicPartition]:
            if any(str(found.result().topic_id) != self._topic_id for found in confirmations.values()):
                raise recreated_error([self._documents])
            counted.counts = read + written
            if handover is not None:
                counted.counts += handover.counts(len(received), written)
            here = [TopicPartition(self._documents, number, after, self._topic_id) for number, after in offsets.items()]
            return here + [ledger.stage(number, step, outbox.snapshot) for number, step in steps.items()]

        records = route(self._worker.router, received, self._worker.control.sources, handover) if received else []
        outbox.commit(records, self._reader, places)
        ledger.accept()
        if received:
            self._most = next_size(len(received), len(records))
        self._worker._routed = self._worker._routed.moved({}, counted.counts)


def _advance(offsets: dict[int, int], ends: Ends) -> dict[int, int]:
    """Move `offsets` to where a consumer is, and return those that changed. A failed commit discards both."""
    changed = {number: offset for number, offset in ends.uncommitted.items() if offset != offsets.get(number, 0)}
    ends.uncommitted.clear()
    offsets |= changed
    return changed
