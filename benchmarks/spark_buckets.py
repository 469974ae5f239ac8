"""CPU time of stream joins on the driver and on the executors, in interleaved micro-batches. Linux only.

One join pairs shipments with orders anywhere in its window. The CPU time is that of all processes for a whole
micro-batch, without the JIT compiler. The driver's part is this process and the JVM's driver threads.
"""

from __future__ import annotations

import os
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from random import Random
from statistics import median
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq

from benchmarks.measure import Figure, median_ratio, process_tree, spark_peaks
from sardonyx import Broker

__all__ = ["run"]

BATCH = 200_000
BUCKETS = 4
LARGE = 10
"""Batches in the window of the large state."""
WARM_UP = 15
"""Small batches that come first, so that Spark's planner is not measured in the JVM's interpreter."""

_DRIVER_THREADS = ("stream exec", "Thread-", "dag-sched", "task-result", "dispatcher", "spark-listener", "map-output")


def run(full: bool) -> Iterator[Figure]:
    """Microseconds of CPU time for each document, and their ratios."""
    from sardonyx.spark.joins.buckets.stream import STATE_STORE
    from sardonyx.spark.session import local_session

    title = f"Spark, stream joins, batches of {BATCH:,} documents"
    settings = {"spark.sql.shuffle.partitions": str(BUCKETS), "spark.sql.streaming.pollingDelay": "1s"}
    spark = local_session(driver_memory="4g", settings=STATE_STORE | settings)
    try:
        with tempfile.TemporaryDirectory() as folder:
            driver, small, large = ways = [
                _Way(spark, Path(folder), *way) for way in (("driver", 1), ("executors", 1), ("executors", LARGE))
            ]
            for _ in range(WARM_UP):
                driver.step(100)
                small.step(100)
            overheads = {way.name: median(way.total[-5:]) * BATCH / 1e6 for way in (driver, small)}
            for way in reversed(ways):
                for _ in range(way.window + 1):
                    way.step()
                way.total.clear()
                way.serial.clear()
            for _ in range(12 if full else 4):
                for way in ways:
                    way.step()
            peaks = spark_peaks(f"{title}, all three streams", os.getpid())
            for way in ways:
                way.query.stop()
    finally:
        spark.stop()
    if driver.answers != small.answers:
        raise AssertionError(f"the answers differ: {driver.answers} and {small.answers}")
    yield from peaks
    for name, seconds in overheads.items():
        yield Figure(title, f"{name}, CPU time of a batch of 100", seconds, "s")
    for way in ways:
        details = {"total_us": way.total, "driver_us": way.serial, **way.each.join_stats}
        yield Figure(title, way.name, median(way.total), "µs", details=details)
        share = 100 * median_ratio(way.serial, way.total)
        yield Figure(title, f"{way.name}, the driver's share", share, "%", None if way is driver else 3)
        # Amdahl's law, without network or stragglers.
        rate = 1e6 / (median(way.total) * (share / 100 + (1 - share / 100) / 100))
        yield Figure(title, f"{way.name}, calculated for 100 cores", rate, "documents/s")
    yield Figure(title, "executors against driver", sum(small.total) / sum(driver.total), "times", 1.5)
    yield Figure(title, f"{LARGE} times the state", sum(large.total) / sum(small.total), "times", 1.3)


class _Way:
    """A running query, which `step` gives one batch."""

    def __init__(self, spark: Any, folder: Path, joins_on: Any, window: int) -> None:
        from sardonyx.spark import match_each_batch

        self.name, self.window = f"{joins_on}, window of {window * BATCH:,} documents", window
        self._home, self._jvm = folder / f"{joins_on}{window}", spark.sparkContext._gateway.proc.pid
        self._sent = 0
        self.answers: list[Any] = []
        self.total: list[float] = []
        self.serial: list[float] = []
        (self._home / "in").mkdir(parents=True)
        broker = Broker()
        broker.register("j", f"/order[id->a] JOIN{{a = b, {window * BATCH} s}} /ship[id->b]", language="xscl")
        broker.save(self._home / "index.sdx")

        def write(joined: Any, _batch_id: int) -> None:
            self.answers += joined.selectExpr("count(*)", "bit_xor(xxhash64(notification_id, result))").collect()

        self.each = match_each_batch(
            self._home / "index.sdx", self._home / "state", lambda *_: None, write_joined=write,
            payload="xml", document_id="n", timestamp="n", joins_on=joins_on,
        )  # fmt: skip
        self.query = self.each.attach(
            spark.readStream.option("maxFileAge", "36500d").schema("n long, xml binary").parquet(str(self._home / "in"))
        ).start()

    def step(self, count: int = BATCH) -> None:
        number = len(self.answers)
        pq.write_table(_documents(self._sent, count, self.window * BATCH), self._home / "next")
        self._sent += count
        before, began = _cpu_seconds(self._jvm), time.process_time()
        (self._home / "next").rename(self._home / "in" / f"{number}.parquet")
        while not (self._home / "state" / "commits" / str(number)).exists():
            self.query.awaitTermination(1)
        spent: Any = Counter(python=(time.process_time() - began) * 1e6 / BATCH)
        for (kind, _), seconds in (_cpu_seconds(self._jvm) - before).items():
            spent[kind] += seconds * 1e6 / BATCH
        self.total.append(spent["python"] + spent["process"] - spent["compiler"])
        self.serial.append(spent["python"] + spent["driver"])


def _documents(first: int, count: int, window: int) -> pa.Table:
    """About 250 bytes each; every fourth is the shipment of an earlier order."""
    random, numbers, texts = Random(first), range(first, first + count), []
    for n in numbers:
        name, order = ("order", n) if n % 4 else ("ship", random.randrange(max(0, n - window), n + 1) | 1)
        lines = f'<line sku="{n % 1009}"><count>{n % 7}</count></line>' * 3
        texts.append(f"<{name}><id>{order}</id><note>{random.randbytes(42).hex()}</note>{lines}</{name}>".encode())
    return pa.table({"n": numbers, "xml": texts})


def _cpu_seconds(jvm: int) -> Any:
    """CPU time so far, by kind and process or thread."""
    spent: Any = Counter()
    for pid in process_tree(jvm):
        with suppress(OSError):
            spent["process", pid] = time.clock_gettime(~pid << 3 | 2)  # as clock_getcpuclockid
        for thread in Path(f"/proc/{pid}/task").glob("*"):
            with suppress(OSError):
                name = (thread / "comm").read_text()
                if pid == jvm and name.startswith(("C1 ", "C2 ", *_DRIVER_THREADS)):
                    ticks = (thread / "stat").read_text().rpartition(")")[2].split()[11:13]
                    spent["compiler" if name[0] == "C" else "driver", thread] = sum(map(int, ticks)) / 100
    return spent
