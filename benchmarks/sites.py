"""Documents between two sites on one Kafka: the latency of a hop, and what a worker costs."""

from __future__ import annotations

import contextlib
import os
import statistics
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from tests.routing.kafka_sites import Sites, until
from tests.support.servers import kafka

import sardonyx
from benchmarks.measure import Figure, peak_bytes, process_tree, spark_peaks
from sardonyx import Broker, Document
from sardonyx.kafka import clients

__all__ = ["cpu_s", "run"]

DEMO = Path(sardonyx.__file__).parent / "demo"
PER_SECOND = 100
_TICKS = os.sysconf("SC_CLK_TCK")


def cpu_s(pid: int) -> float:
    """Processor time of a process and of all below it, of which some may end meanwhile."""
    ticks = 0
    for each in process_tree(pid):
        with contextlib.suppress(OSError):
            fields = Path(f"/proc/{each}/stat").read_text(encoding="ascii").rpartition(")")[2].split()
            ticks += sum(map(int, fields[11:15]))
    return ticks / _TICKS


def _matching_us(documents: list[bytes], subscriptions: list[tuple[str, str]]) -> float:
    """Processor time of a document that is matched and nothing more, for comparison: the machine may be busy."""
    broker = Broker()
    broker.register_many(subscriptions)
    given = documents * 20
    began = time.process_time()
    broker.match_batch(given)
    return (time.process_time() - began) / len(given) * 1e6


def _latencies_ms(sites: Sites, site: str, documents: list[bytes], seconds: float) -> list[float]:
    """From publishing at site `a` until a reader at a site sees the notification."""
    reader = clients.reader({"bootstrap.servers": sites.servers}, "benchmark")
    topic = sites.settings[site].topic("notifications")
    _, end = reader.get_watermark_offsets(clients.TopicPartition(topic, 0), 30)
    reader.assign([clients.TopicPartition(topic, 0, end)])
    writer = clients.Producer({"bootstrap.servers": sites.servers, "linger.ms": 0})
    target = sites.settings["a"].topic("documents")
    sent: dict[str, float] = {}
    times: list[float] = []
    begin = time.perf_counter()
    count = round(seconds * PER_SECOND)
    while len(times) < count and time.perf_counter() < begin + 3 * seconds + 10:
        due = begin + len(sent) / PER_SECOND
        if len(sent) < count and time.perf_counter() >= due:
            name = f"timed-{begin}-{len(sent)}"
            writer.produce(target, documents[len(sent) % len(documents)], name)
            writer.poll(0)
            sent[name] = time.perf_counter()
        message = reader.poll(0.001)
        if message is not None and message.error() is None:
            name = (message.value() or b"").decode().split('"document_id": "')[1].split('"')[0]
            if sent.get(name):
                times.append((time.perf_counter() - sent[name]) * 1000)
                sent[name] = 0.0
    reader.close()
    return sorted(times)


def _published(sites: Sites, documents: list[bytes], count: int) -> None:
    sites.publish("a", [Document(f"bulk-{n}", documents[n % len(documents)]) for n in range(count)])


def _done(sites: Sites, count: int) -> None:
    """Wait until a site has committed that it has read so many documents."""
    reader = clients.reader({"bootstrap.servers": sites.servers}, sites.settings["a"].group)
    place = clients.TopicPartition(sites.settings["a"].topic("documents"), 0)
    until(lambda: reader.committed([place], 30)[0].offset >= count, "all documents")
    reader.close()


def run(full: bool) -> Iterator[Figure]:
    """Alerts of 4 kB; each site has a thousand subscriptions to single bursts, and one to all alerts."""
    documents = [file.read_bytes() for file in sorted((DEMO / "alerts").glob("*.xml")) if "truncated" not in file.name]
    filters = [(str(number), f"//Param[@name = 'TrigID'][@value = {number}]") for number in range(1_000)]
    title, count = "sites, alerts", 50_000 if full else 10_000
    with (
        tempfile.TemporaryDirectory() as folder,
        kafka.running(Path(folder)) as servers,
        contextlib.ExitStack() as stack,
    ):
        sites = Sites(Path(folder), servers, [("a", "b")])
        for site in "ab":
            sites.register(site, *filters)
            sites.register(site, ("all", "/*"))
        workers = {site: sites.start(site) for site in "ab"}
        for process in workers.values():
            stack.callback(process.wait)
            stack.callback(process.terminate)
        _published(sites, documents, 500)
        until(lambda: sum(one["subscription_id"] == "all" for one in sites.read("b")) == 500, "the first documents")
        read = 500
        for site, hops, bars in (("a", "one worker", (15, 100)), ("b", "two workers", (None, None))):
            times = _latencies_ms(sites, site, documents, 60 if full else 10)
            read += len(times)
            yield Figure(title, f"{hops}, median", statistics.median(times), "ms", bars[0])
            yield Figure(title, f"{hops}, p99", times[int(len(times) * 0.99)], "ms", bars[1])
        before, began = cpu_s(workers["a"].pid), time.perf_counter()
        _published(sites, documents, count)
        _done(sites, read + count)
        took, cpu = time.perf_counter() - began, cpu_s(workers["a"].pid) - before
        yield Figure(title, "worker, CPU time of a document", cpu / count * 1e6, "us", 70)
        yield Figure(title, "of this, matching", _matching_us(documents, [*filters, ("all", "/*")]), "us")
        yield Figure(title, "worker, many at once", count / took, "documents/s", 8_000, at_least=True)
        yield Figure(title, "worker, peak RSS", peak_bytes(workers["a"].pid) / 1e6, "MB")
        workers["a"].terminate()
        workers["a"].wait()
        read += count
        os.environ["JDK_JAVA_OPTIONS"] = ""  # a JVM as people run it, and not one that only starts quickly
        spark = sites.start("a", "--spark", str(Path(folder) / "state"))
        stack.callback(spark.wait)
        stack.callback(spark.terminate)
        # The JVM is warm after some batches.
        for size in (count, count, 4 * count):
            before, began = cpu_s(spark.pid), time.perf_counter()
            _published(sites, documents, size)
            read += size
            _done(sites, read)
            took, cpu = time.perf_counter() - began, cpu_s(spark.pid) - before
        yield Figure(title, "Spark, CPU time of a document", cpu / size * 1e6, "us", 180)
        yield Figure(title, "Spark, many at once", size / took, "documents/s", 5_000, at_least=True)
        yield from spark_peaks(f"{title}, Spark", spark.pid)
