"""A Kafka cluster of three brokers, which also form the controller quorum. It survives the loss of any one."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path

from tests.support.servers.kafka import Node, cluster_id, free_port

PROPERTIES = """
process.roles=broker,controller
node.id={node}
controller.quorum.voters={voters}
listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}
advertised.listeners=PLAINTEXT://127.0.0.1:{port}
controller.listener.names=CONTROLLER
log.dirs={folder}/data
# 79 years: no record expires for its old timestamp.
log.retention.ms=2500000000000
auto.create.topics.enable=false
group.initial.rebalance.delay.ms=0
default.replication.factor=3
min.insync.replicas=2
offsets.topic.num.partitions=3
transaction.state.log.num.partitions=3
log.cleaner.dedupe.buffer.size=8388608
initial.broker.registration.timeout.ms=300000
"""


@contextlib.contextmanager
def running(folder: Path) -> Iterator[tuple[str, dict[int, Node]]]:
    """Gives `bootstrap.servers`, and the brokers by their ids."""
    controllers = {node: free_port() for node in (1, 2, 3)}
    voters = ",".join(f"{node}@127.0.0.1:{port}" for node, port in controllers.items())
    brokers, cluster = {}, cluster_id()
    for node, controller in controllers.items():
        own, port = folder / str(node), free_port()
        own.mkdir(parents=True)
        properties = own / "kafka.properties"
        properties.write_text(PROPERTIES.format(node=node, voters=voters, port=port, controller=controller, folder=own))
        brokers[node] = Node(properties, port, heap_mb=256)
        brokers[node].format(cluster)
    with contextlib.ExitStack() as stack:
        for broker in brokers.values():
            stack.callback(broker.kill)
            broker.start()
        for broker in brokers.values():
            broker.wait(300)
        yield ",".join(f"127.0.0.1:{broker.port}" for broker in brokers.values()), brokers
