"""Documents between two sites on one Kafka: the latency of a hop, and what a worker costs."""

from __future__ import annotations

import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing, suppress
from pathlib import Path

from tests.routing.kafka_sites import STALE_AFTER_SECONDS, Sites, until
from tests.support.servers import kafka

import sardonyx
from benchmarks.measure import Figure, median_ratio, peak_bytes, process_tree, spark_peaks
from sardonyx import Broker, Document
from sardonyx.kafka import clients
from sardonyx.routing.source_routes import ROUTE

__all__ = ["cpu_s", "run"]

DEMO = Path(sardonyx.__file__).parent / "demo"
PER_SECOND = 100
_TITLE = "sites, alerts"
_OURS = "Sardonyx"
_SUBSCRIPTIONS = [
    *((str(number), f"//Param[@name = 'TrigID'][@value = {number}]") for number in range(1_000)),
    ("all", "/*"),
]
_IDLE_S = 20
_TICKS = os.sysconf("SC_CLK_TCK")


def cpu_s(pid: int) -> float:
    """Processor time of a process and of all below it, of which some may end meanwhile."""
    ticks = 0
    for each in process_tree(pid):
        with suppress(OSError):
            fields = Path(f"/proc/{each}/stat").read_text(encoding="ascii").rpartition(")")[2].split()
            ticks += sum(map(int, fields[11:15]))
    return ticks / _TICKS


def _matching_us(documents: list[bytes]) -> float:
    """Processor time of a document that is matched and nothing more, for comparison: the machine may be busy."""
    broker = Broker()
    broker.register_many(_SUBSCRIPTIONS)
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
    writer.flush(30)
    reader.close()
    return times


class _Network:
    """The sites `a` and `b`, each with a worker of one installation. What is measured is the worker of `a`."""

    def __init__(self, python: str, servers: str, folder: Path, documents: list[bytes], stack: ExitStack) -> None:
        self.sites = Sites(
            Path(tempfile.mkdtemp(dir=folder)), servers, [("a", "b")], stale_after_seconds=STALE_AFTER_SECONDS
        )
        self._python, self._documents, self._stack = python, documents, stack
        for site in "ab":
            self.sites.register(site, *_SUBSCRIPTIONS)
        self.worker = self.start("a")
        self.start("b")
        self.route(500)

    def start(self, site: str, *options: str) -> subprocess.Popen[bytes]:
        process = self.sites.start(site, *options, python=self._python)
        self._stack.callback(process.wait)
        self._stack.callback(process.terminate)
        return process

    def route(self, count: int) -> tuple[float, float]:
        """Publish documents at once, and wait until both sites have them. Returns CPU µs a document, and the rate."""
        before, began = cpu_s(self.worker.pid), time.perf_counter()
        documents = self._documents
        self.sites.publish("a", [Document(f"bulk-{n}", documents[n % len(documents)]) for n in range(count)])
        a, b = self.sites.settings["a"], self.sites.settings["b"]
        self._wait(a.group, a.topic("documents"))
        took, cpu = time.perf_counter() - began, cpu_s(self.worker.pid) - before
        self._wait(b.link_group(), a.topic(f"link.{b.site}"))
        return cpu / count * 1e6, count / took

    def _wait(self, group: str, topic: str) -> None:
        """Wait until a group has committed the end of a topic, less the marker of its last transaction."""
        with closing(clients.reader({"bootstrap.servers": self.sites.servers}, group)) as reader:
            place = clients.TopicPartition(topic, 0)
            end = reader.get_watermark_offsets(place, 30)[1] - (".link." in topic)

            def is_committed() -> bool:
                assert self.worker.poll() is None, f"the worker has ended with the code {self.worker.returncode}"
                return reader.committed([place], 30)[0].offset >= end

            try:
                until(is_committed, f"all documents of {topic}")
            except AssertionError as error:
                print(self.sites.errors(), file=sys.stderr)  # the folder is deleted when the benchmark ends
                raise RuntimeError(f"{error}; the end of the sites' log is on standard error") from error


def _overhead(sites: Sites) -> Iterator[Figure]:
    """What heartbeats and source routes add to the records, before compression."""
    a, b = sites.settings["a"], sites.settings["b"]
    beats = [one for one in sites.admin.read(a.topic("interests")) if (one.key() or b"").startswith(b"!")]
    seconds = (beats[-1].timestamp()[1] - beats[0].timestamp()[1]) / 1000
    size = sum(len(one.key() or b"") + len(one.value() or b"") for one in beats)
    yield Figure(_TITLE, "heartbeats of a site and its worker", size / seconds, "bytes/s")
    route = dict(sites.records("a", f"link.{b.site}")[-1].headers() or ())[ROUTE]
    yield Figure(_TITLE, f"header {ROUTE}", len(ROUTE) + len(route), "bytes")


def _workers(networks: Mapping[str, _Network], count: int) -> Iterator[Figure]:
    """The costs of a worker without documents, and with many at once. The networks take turns."""
    before = {label: cpu_s(network.worker.pid) for label, network in networks.items()}
    time.sleep(_IDLE_S)
    for label, network in networks.items():
        yield Figure(
            _TITLE, f"{label}, idle worker", (cpu_s(network.worker.pid) - before[label]) / _IDLE_S * 100, "% of a core"
        )
    rounds = [[network.route(count) for network in networks.values()] for _ in range(5)]
    times = []
    for (label, network), own in zip(networks.items(), zip(*rounds, strict=True), strict=True):
        cpu_us, rates = zip(*own, strict=True)
        times.append(cpu_us)
        yield Figure(_TITLE, f"{label}, worker, CPU time of a document", statistics.median(cpu_us), "us", 70)
        yield Figure(_TITLE, f"{label}, worker, many at once", statistics.median(rates), "documents/s", 8_000, True)
        yield Figure(_TITLE, f"{label}, worker, peak RSS", peak_bytes(network.worker.pid) / 1e6, "MB")
    if len(times) > 1:
        yield Figure(_TITLE, "worker, CPU time against the other", median_ratio(*times), "times")


def _latencies(networks: Mapping[str, _Network], documents: list[bytes], seconds: float) -> Iterator[Figure]:
    """Until a notification at the publishing site and at its neighbour. The networks take three turns."""
    for site, hops, bars in (("a", "one worker", (15, 100)), ("b", "two workers", (None, None))):
        times: dict[str, list[float]] = {label: [] for label in networks}
        for label, network in 3 * list(networks.items()):
            times[label] += _latencies_ms(network.sites, site, documents, seconds)
        for label, own in times.items():
            yield Figure(_TITLE, f"{label}, {hops}, median", statistics.median(own), "ms", bars[0])
            yield Figure(_TITLE, f"{label}, {hops}, p99", sorted(own)[int(len(own) * 0.99)], "ms", bars[1])


def _spark(network: _Network, state: Path, count: int) -> Iterator[Figure]:
    network.worker.terminate()
    network.worker.wait()
    os.environ["JDK_JAVA_OPTIONS"] = ""  # a JVM as people run it, and not one that only starts quickly
    network.worker = network.start("a", "--spark", str(state))
    # The JVM is warm after some batches.
    *_, (cpu_us, rate) = (network.route(size) for size in (count, count, 4 * count))
    yield Figure(_TITLE, "Spark, CPU time of a document", cpu_us, "us", 180)
    yield Figure(_TITLE, "Spark, many at once", rate, "documents/s", 5_000, at_least=True)
    yield from spark_peaks(f"{_TITLE}, Spark", network.worker.pid)


def run(full: bool, against: str | None = None) -> Iterator[Figure]:
    """Alerts of 4 kB; each site has a thousand subscriptions to single bursts, and one to all alerts.

    `against` is the interpreter of another installation, whose workers run a second network in the same Kafka.
    """
    documents = [file.read_bytes() for file in sorted((DEMO / "alerts").glob("*.xml")) if "truncated" not in file.name]
    count = 50_000 if full else 10_000
    with tempfile.TemporaryDirectory() as name, kafka.running(folder := Path(name)) as servers, ExitStack() as stack:
        ours = _Network(sys.executable, servers, folder, documents, stack)
        with ExitStack() as own:
            other = {"other": _Network(os.path.abspath(against), servers, folder, documents, own)} if against else {}
            yield from _workers(networks := {_OURS: ours, **other}, count)
            yield from _latencies(networks, documents, 20 if full else 4)
        yield from _overhead(ours.sites)
        yield Figure(_TITLE, "matching alone, CPU time of a document", _matching_us(documents), "us")
        yield from _spark(ours, folder / "state", count)
