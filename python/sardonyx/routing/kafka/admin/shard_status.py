"""What goes on in the second stage of a site, read from Kafka: no worker is asked, and none has to run."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from itertools import islice

from sardonyx.kafka import clients
from sardonyx.model import Subscription
from sardonyx.routing.kafka.control.following import AT_ONCE
from sardonyx.routing.kafka.control.registrations import Registration
from sardonyx.routing.kafka.data.plans import Plans
from sardonyx.routing.kafka.ledger import Ledger
from sardonyx.routing.kafka.queues import Queues, runs_on
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.partitions import Partitions
from sardonyx.routing.shards import POSSIBLE_VISITS, VISITS
from sardonyx.subscriptions import tabular

__all__ = ["QueueStatus", "ShardsStatus", "check", "status", "written"]


@dataclass(frozen=True, slots=True)
class QueueStatus:
    """A topic between the stages."""

    name: str
    """`shard.N` or `verdicts`."""
    subscriptions: int | None
    """The size of the shard in the current partitioning; None if it has no part in that."""
    received: int | None
    """Documents that were handed to the shard."""
    waiting: int
    """The lag in offsets, which include transaction markers; 0 exactly if nothing waits."""
    has_workers: bool


@dataclass(frozen=True, slots=True)
class ShardsStatus:
    """The second stage of a site."""

    paths: tuple[str, ...] | None
    """The paths by whose values subscriptions are placed; None without the setting `shards`."""
    visited: float | None
    """The share of the shards that a document has visited on average, since the site has had shards."""
    queues: tuple[QueueStatus, ...]


def written(settings: SiteSettings) -> Counter[str]:
    """How many `notifications`, `matched` and `dead-letters` the second stage has written. Raises `KafkaException`."""
    with closing(Queues(settings)) as queues:
        positions = (one for queue in _readable(queues) for one in queues.positions(queue).values())
        return sum((one.counts for one in positions), Counter[str]())


def status(settings: SiteSettings) -> ShardsStatus | None:
    """None for a site without shards that has handed over no document. Raises `KafkaException`."""
    with closing(clients.reader(settings.cluster(), settings.group)) as reader:
        counts = Ledger(settings, reader).total().counts
    paths, sizes = None, {}
    if settings.shards is not None:
        with closing(Plans(settings)) as plans:
            _, partitions = plans.current(settings.shards)
        paths, sizes = tuple(one.path for one in partitions.paths), _sizes(settings, partitions)
    elif not counts["to shard.0"] and not counts[VISITS]:
        return None
    with closing(Queues(settings)) as queues:
        rows = tuple(
            QueueStatus(
                name=queue,
                subscriptions=sizes.get(queue),
                received=None if queue == "verdicts" else counts[f"to {queue}"],
                waiting=queues.waiting(queue, count),
                has_workers=queues.has_workers(queue),
            )
            for queue, count in _readable(queues).items()
        )
    return ShardsStatus(paths, counts[VISITS] / counts[POSSIBLE_VISITS] if counts[POSSIBLE_VISITS] else None, rows)


def check(settings: SiteSettings) -> Iterator[str]:
    """The shards that lack workers, also former ones in which documents still wait. Raises `KafkaException`."""
    needed = {f"shard.{shard}" for shard in range(settings.shards or 0)}
    with closing(Queues(settings)) as queues:
        if needed and (denied := queues.denied("shard.0")) is not None:
            yield denied
        for queue, count in _readable(queues).items():
            if queues.has_workers(queue):
                continue
            if queues.waiting(queue, count):
                yield f"documents wait in {queue}, which has no worker: start {runs_on(queue)}"
            elif queue in needed:
                yield f"{queue} has no worker: start {runs_on(queue)}"


def _readable(queues: Queues) -> dict[str, int]:
    counts = queues.partition_counts()
    return {} if not counts or queues.denied(next(iter(counts))) else counts


def _sizes(settings: SiteSettings, partitions: Partitions) -> dict[str, int]:
    records = clients.read_all(settings.cluster(), settings.topic("registrations"), settings.group)
    places: dict[str, int] = {}
    while some := [Registration.of(*record) for record in islice(records, AT_ONCE)]:
        last = {one.name: one.registered for one in some if one.kind == "subscription"}
        for name in last:
            places.pop(name, None)
        present = {name: one for name, one in last.items() if isinstance(one, Subscription) and one.language != "xscl"}
        places.update(zip(present, partitions.place(tabular.table_of(list(present.values()))).to_pylist(), strict=True))
    sizes = Counter(places.values())
    return {f"shard.{shard}": sizes[shard] for shard in range(partitions.count)}
