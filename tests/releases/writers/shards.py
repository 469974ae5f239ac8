"""Runs three sites with aggregated tables, one of them with shards, and saves their records and committed offsets.

From the repository's root, with the Python of the release: `python -m tests.releases.writers.shards FOLDER`.
"""

from __future__ import annotations

import json
import lzma
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from sardonyx import Document, Subscription, __version__
from sardonyx.routing.kafka.worker import Worker
from tests.releases.writers.kafka import LINKS, dump
from tests.releases.writers.modules import first_of
from tests.routing.kafka_sites import Sites, knows_all, until
from tests.routing.sharded_sites import running, set_shards
from tests.support.servers import kafka

dispatcher = first_of("routing.kafka.data.dispatcher", "routing.kafka.dispatcher")
shard_status = first_of("routing.kafka.admin.shard_status", "routing.kafka.shard_status")
status = first_of("routing.kafka.admin.status", "routing.kafka.status")
ShardWorker = first_of("routing.kafka.data.shard_worker", "routing.kafka.shard_worker").ShardWorker

PREFIXES = {"0.2.0": "sharded-", "0.3.0": "routed-", "0.4.0": "reported-", "0.7.0": "keyed-"}
"""By version. Tests restore the sites under the same names, because the hashes of tables may depend on them."""
TURNS = 4
SUBSCRIPTIONS = {
    "paris": [Subscription("orders", "/order")],
    "london": [
        *(Subscription(f"sku {sku}", f"/order[sku = {sku}]") for sku in range(30)),
        Subscription("states", "for $a in /alert return $a/state", "xquery"),
    ],
    "oslo": [Subscription("alerts", "/alert"), Subscription("covered", "/alert[state]")],
}
DOUBTFUL_IN_PARIS = [
    Subscription("any order", "/order[sku = 1 or 'none']"),
    Subscription("pair", "/order[sku->a] FOLLOWED BY{a = b, 1 h} /order[sku->b]", "xscl"),
]
"""Release 0.7.0 also stores a condition that is always true, and a join that the site's workers do not run."""


def documents(turn: int) -> list[Document]:
    """Orders for one shard and for both, an alert, and a document that nobody wants."""
    payloads = {f"order{n}": f"<order><sku>{n}</sku><sku>{n * 7 % 30}</sku></order>" for n in range(8)}
    payloads |= {"alert": f"<alert><state>état {turn}</state></alert>", "memo": "<memo/>"}
    return [Document(f"{name}-{turn}", text.encode()) for name, text in payloads.items()]


def _run(sites: Sites) -> None:
    """Turn 0 is routed everywhere. Turn 1 waits in `shard.1`, turn 2 in the link to london, turn 3 in `documents`."""
    paris, london, oslo = (sites.settings[name] for name in SUBSCRIPTIONS)

    def waiting_in_shards() -> list[int]:
        found = shard_status.status(london)
        assert found is not None
        return [queue.waiting for queue in found.queues]

    def publish(turn: int) -> None:
        sites.publish("paris", documents(turn))
        until(lambda: status.status(paris).published == 10 * (turn + 1), f"turn {turn} in paris")

    with running(Worker(paris)) as first:
        with running(Worker(london)) as second, running(Worker(oslo)) as third, ExitStack() as shard_1:
            shard_1.enter_context(running(ShardWorker(london, [1])))
            with running(ShardWorker(london, [0])):
                until(lambda: all(knows_all(each.router) for each in (first, second, third)), "all tables")
                until(lambda: bool(second.dispatcher.plan and second.dispatcher.plan[1].paths), "a partitioning")
                publish(0)
                until(lambda: len(sites.matched("london")) == 8 and len(sites.heard("oslo")) == 2, "turn 0")
                until(lambda: not any(waiting_in_shards()), "empty queues")
                shard_1.close()
                publish(1)
                until(lambda: len(sites.heard("oslo")) == 4, "turn 1 in oslo")
                until(lambda: waiting_in_shards()[0] == 0 < waiting_in_shards()[1], "turn 1 in shard 0")
        publish(2)
    sites.publish("paris", documents(3))


def main(target: Path) -> None:
    dispatcher.PLAN_S = 0.2
    with tempfile.TemporaryDirectory() as folder, kafka.running(Path(folder)) as servers:
        sites = Sites(Path(folder), servers, LINKS, prefix=PREFIXES[__version__])
        london = set_shards(sites, "london", 2)
        for name, subscriptions in SUBSCRIPTIONS.items():
            sites.register(name, *subscriptions)
        if __version__ == "0.7.0":
            sites.register("paris", *DOUBTFUL_IN_PARIS)
        _run(sites)
        every = sites.settings.values()
        groups = [group for settings in every for group in (settings.group, settings.link_group())]
        groups += map(london.stage_group, ("shard.0", "shard.1", "verdicts"))
        saved = dump(sites.admin, [topic for settings in every for topic in settings.own_topics()], groups)
    target.mkdir(parents=True, exist_ok=True)
    (target / "cluster.json.xz").write_bytes(lzma.compress(json.dumps(saved, indent=1).encode()))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
