"""The second stage of a site on Kafka: the memory of shards, and forwarding beside a costly transformation."""

from __future__ import annotations

import contextlib
import re
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from tests.routing.kafka_sites import Sites, until
from tests.routing.sharded_sites import set_shards
from tests.support.servers import kafka

from benchmarks.measure import Figure
from benchmarks.sites import cpu_s
from sardonyx import Broker, Document, Subscription
from sardonyx.kafka import clients
from sardonyx.routing.kafka.admin import shard_status
from sardonyx.routing.kafka.data.plans import Plans
from sardonyx.routing.kafka.data.shard_index import ShardIndex

__all__ = ["run"]

SHARDS = 8
DOCUMENTS = 5_000
COSTLY = "for $f in /feed return <n>{count(for $a in $f/e, $b in $f/e where $a/@v + 1 < $b/@v return $a)}</n>"


def _query(number: int) -> str:
    """Most ask for a customer, some for a product, and one in a thousand for nothing that partitions."""
    if number % 1000 == 0:
        return f"/order[total > {10**6 + number}]"
    if number % 5 == 0:
        return f"/order[item/@sku = 'p{number}'][total > {number % 90}]"
    return f"/order[@kind = 'sale'][customer = {number}][total > {number % 90}]"


def _orders(count: int) -> list[Document]:
    """Each notifies one subscriber."""
    text = "<order kind='sale'><customer>{}</customer><item sku='q{}'/><total>100</total></order>"
    return [Document(str(n), text.format(5 * n + 1, n).encode()) for n in range(count)]


def _resident_mb(process: subprocess.Popen[bytes]) -> float:
    (kilobytes,) = re.findall(r"VmRSS:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text(encoding="ascii"))
    return int(kilobytes) / 1000


def _start(stack: contextlib.ExitStack, sites: Sites, site: str, *options: str) -> subprocess.Popen[bytes]:
    process = sites.start(site, *options)
    stack.callback(process.wait)
    stack.callback(process.terminate)
    return process


def _cpu_us(sites: Sites, processes: list[subprocess.Popen[bytes]]) -> float:
    """The CPU time of all processes for a document, in the cheapest of some rounds.

    In the first ones, shards still follow the routing worker through the registrations.
    """
    rounds = []
    for _ in range(4):
        known, before = len(sites.matched("a")), sum(cpu_s(process.pid) for process in processes)
        sites.publish("a", _orders(DOCUMENTS))
        while len(sites.matched("a")) < known + DOCUMENTS:
            assert all(process.poll() is None for process in processes), sites.errors()
            time.sleep(0.5)
        rounds.append((sum(cpu_s(process.pid) for process in processes) - before) / DOCUMENTS * 1e6)
    return min(rounds)


def _index_mb(sites: Sites, shard: int | None) -> float:
    """Of the index that a worker loads, by the same code in this process."""
    settings = sites.settings["a"]
    with contextlib.closing(Plans(settings)) as plans:
        partitions = None if shard is None else plans.current(SHARDS)[1]
    with contextlib.closing(ShardIndex(settings, shard or 0, partitions)) as index:
        return index.broker.stats()["index_bytes"] / 1e6


def _memory(folder: Path, servers: str, count: int) -> Iterator[Figure]:
    """The site starts empty, and partitions itself while the subscriptions arrive."""
    title = f"{count:,} subscriptions in {SHARDS} shards"
    sites = Sites(folder, servers, [("a", "a")])
    settings = set_shards(sites, "a", SHARDS)
    with contextlib.ExitStack() as stack:
        routing = _start(stack, sites, "a")
        for start in range(0, count, 50_000):
            sites.register("a", *((f"s{number}", _query(number)) for number in range(start, start + 50_000)))
        with contextlib.closing(Plans(settings)) as plans:
            until(lambda: len(plans.current(SHARDS)[1].paths) == 2, "a partitioning by both paths")
        workers = [_start(stack, sites, "a", "--shard", str(shard)) for shard in range(SHARDS)]
        yield Figure(title, "CPU time of a document, all workers", _cpu_us(sites, [routing, *workers]), "us")
        yield Figure(title, "RSS of the largest shard worker", max(map(_resident_mb, workers)), "MB")
        yield Figure(title, "RSS of the routing worker", _resident_mb(routing), "MB")
    found = shard_status.status(settings)
    assert found is not None
    sizes = [queue.subscriptions or 0 for queue in found.queues]
    largest, whole = _index_mb(sites, sizes.index(max(sizes))), _index_mb(sites, None)
    yield Figure(title, "shards visited", 100 * (found.visited or 0), "%")
    yield Figure(title, "index of the largest shard", largest, "MB")
    yield Figure(title, "index without shards", whole, "MB")
    yield Figure(title, "largest index, of that without shards", 100 * largest / whole, "%", 25)
    set_shards(sites, "a", None)
    with contextlib.ExitStack() as stack:
        worker = _start(stack, sites, "a")
        yield Figure(title, "CPU time of a document without shards", _cpu_us(sites, [worker]), "us")
        yield Figure(title, "RSS of a worker without shards", _resident_mb(worker), "MB")


def _forwarded_ms(sites: Sites, writer: clients.Producer, reader: clients.Consumer, feed: bytes) -> float:
    """From publishing a document until the link has it; then waits for its transformation."""
    known, began = len(sites.read("a")), time.perf_counter()
    writer.produce(sites.settings["a"].topic("documents"), feed, "feed")
    writer.flush(30)
    while (message := reader.poll(0.001)) is None or message.error() is not None:
        assert time.perf_counter() < began + 120, sites.errors()
    took = time.perf_counter() - began
    until(lambda: len(sites.read("a")) > known, "the transformation")
    return took * 1000


def _priority(folder: Path, servers: str, rounds: int) -> Iterator[Figure]:
    """Two sites take turns; one lacks the topic `shard.0`, and so has one stage."""
    title = "forwarding beside a costly transformation"
    feed = f"<feed>{''.join(f'<e v={str(n)!r}/>' for n in range(500))}</feed>".encode()
    costly = [Subscription(f"costly{n}", COSTLY.replace("+ 1", f"+ {n}"), language="xquery") for n in range(3)]
    broker = Broker()
    broker.register_many(costly)
    began = time.process_time()
    assert len(broker.transform(feed)) == len(costly)
    yield Figure(title, "CPU time of the transformations", (time.process_time() - began) * 1000, "ms")
    writer = clients.Producer({"bootstrap.servers": servers, "linger.ms": 0})
    with contextlib.ExitStack() as stack:
        ways = {}
        for name in ("one stage", "two stages"):
            (folder / name).mkdir()
            sites = Sites(folder / name, servers, [("a", "b")], only="a")
            if name == "one stage":
                topic = sites.settings["a"].topic("shard.0")
                sites.admin.client.delete_topics([topic])[topic].result()
            sites.register("a", *costly)
            _start(stack, sites, "a")
            reader = stack.enter_context(contextlib.closing(clients.reader({"bootstrap.servers": servers}, name)))
            link = sites.settings["a"].topic(f"link.{sites.prefix}b")
            reader.assign([clients.TopicPartition(link, 0, clients.OFFSET_BEGINNING)])
            ways[name] = (sites, writer, reader, feed)
        times = [{name: _forwarded_ms(*way) for name, way in ways.items()} for _ in range(rounds + 3)][3:]
    for name in ways:
        yield Figure(title, f"{name}, median", statistics.median(each[name] for each in times), "ms")


def run(full: bool) -> Iterator[Figure]:
    """Workers are processes, as `sardonyx route run` starts them."""
    with tempfile.TemporaryDirectory() as folder, kafka.running(Path(folder)) as servers:
        yield from _priority(Path(folder), servers, 100 if full else 20)
        yield from _memory(Path(folder), servers, 1_000_000 if full else 200_000)
