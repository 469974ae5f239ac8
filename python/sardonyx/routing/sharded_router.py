"""`ShardedRouter`: all stages of a site with shards in one process, for a `Network`."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

import pyarrow.compute as pc

from sardonyx.broker import QuietBroker
from sardonyx.kafka.records import Received, Record
from sardonyx.routing.partitions import Partitions
from sardonyx.routing.planner import Planner
from sardonyx.routing.records import Arrival
from sardonyx.routing.router import Router
from sardonyx.routing.shards import LANE, Handover, Tickets, forwarder, match_handed
from sardonyx.routing.versions import Versions
from sardonyx.subscriptions import tabular

__all__ = ["ShardedRouter"]


class ShardedRouter:
    """Routes as `router` does, through shards that follow its subscriptions. Not thread-safe."""

    def __init__(self, router: Router, count: int) -> None:
        """Raises `ValueError` for less than two shards."""
        self._router, self._count = router, count
        self._has_joined = False
        self._partition()

    def route(self, arrivals: Sequence[Arrival]) -> list[Record]:
        """As `Router.route`. Joins need all subscriptions in one broker, so a site that has had any is not sharded."""
        if self._generation != self._router.broker.generation:
            self._partition()
        if self._has_joined:
            return self._router.route(arrivals)
        arrivals = self._router._repaired(arrivals)
        records = forwarder(self._router).route(arrivals)
        queues: defaultdict[str, list[Received]] = defaultdict(list)

        def send(some: list[Record]) -> None:
            for record in some:
                if LANE in record.topic:
                    queue = queues[record.topic.partition(LANE)[0]]
                    queue.append(Received(*record[1:], 0, len(queue)))
                else:
                    records.append(record)

        send(self._handover.records(arrivals, [0] * len(arrivals), records))
        for number, shard in enumerate(self._shards):
            send(match_handed(shard.route, shard.site, queues[f"shard.{number}"]))
        return records + list(filter(None, map(Tickets().take, queues["verdicts"])))

    def _partition(self) -> None:
        site, broker = self._router.site, self._router.broker
        self._generation = broker.generation
        held = {name: broker[name] for name in broker}
        self._has_joined |= any(one.language == "xscl" for one in held.values())
        table, planner = tabular.table_of(list(held.values())), Planner(self._count)
        planner.apply(held)
        partitions = Partitions.balanced(table, self._count)
        self._handover = Handover(site, 0, "", partitions, planner.has_rest(partitions), broker.settings.limits)
        places, nothing = partitions.place(table), QuietBroker(broker.settings)
        self._shards = [
            Router(site, self._router.sites, QuietBroker(broker.settings), nothing) for _ in range(self._count)
        ]
        for number, shard in enumerate(self._shards):
            shard.versions = Versions()  # in a `Network`, no edit overtakes a document
            shard.broker.register_many(table.filter(pc.equal(places, number)), stored=True)
