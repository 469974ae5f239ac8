"""One dump of 1 GB with `sardonyx.spark.read`, on one core and on two. These are elapsed times: use an idle machine.

Each session is a process tree that may use only its number of cores. Times include planning and verifying the cuts.
"""

from __future__ import annotations

import os
import statistics
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from pathlib import Path
from typing import Any

from benchmarks.command_line import write_orders
from benchmarks.measure import Figure, spark_peaks
from benchmarks.spark_read import checksum, discard, orders_by_sardonyx, orders_by_spark
from sardonyx.spark import local_session

__all__ = ["run"]

_TITLE = "Spark reads a dump of 1 GB"
_ORDERS = 2_250_000


def run(full: bool) -> Iterator[Figure]:
    """The rows of both sessions are compared with the rows of Spark's XML reader."""
    seconds, answers = [], []
    with tempfile.TemporaryDirectory(prefix="sardonyx-benchmark-") as folder:
        write_orders(dump := Path(folder, "orders.xml"), _ORDERS)
        write_orders(tenth := Path(folder, "tenth.xml"), _ORDERS // 10)
        for cores in (1, 2):
            with ProcessPoolExecutor(1, get_context("spawn")) as driver:
                elapsed, peaks, checksums = driver.submit(_measure, cores, dump, tenth, 7 if full else 3).result()
            seconds.append(elapsed)
            answers += checksums
            yield Figure(_TITLE, f"cores: {cores}", elapsed, "seconds")
            yield from peaks
    assert answers[0] == answers[1] == answers[2]
    yield Figure(_TITLE, "one core / two cores", seconds[0] / seconds[1], "times", 1.7, at_least=True)


def _measure(cores: int, dump: Path, tenth: Path, rounds: int) -> tuple[float, list[Figure], list[Any]]:
    """The median time, the peaks of memory after a tenth of the size and after the full size, and checksums."""
    os.sched_setaffinity(0, sorted(os.sched_getaffinity(0))[:cores])
    spark, times = local_session(cores=cores), []
    try:
        for _ in range(5):
            discard(orders_by_sardonyx(tenth))
        peaks = spark_peaks(f"{_TITLE}, cores: {cores}, a tenth of it", os.getpid())
        checksums = [checksum(orders_by_sardonyx(dump))]
        for _ in range(rounds):
            started = time.perf_counter()
            discard(orders_by_sardonyx(dump))
            times.append(time.perf_counter() - started)
        peaks += spark_peaks(f"{_TITLE}, cores: {cores}", os.getpid())
        checksums += [checksum(orders_by_spark(spark, dump))] if cores == 2 else []
    finally:
        spark.stop()
    return statistics.median(times), peaks, checksums
