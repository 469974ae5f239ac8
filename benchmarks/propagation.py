"""A large registration at one end of three sites on Kafka, until the other end routes by it."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from random import Random
from statistics import median

import pyarrow.parquet as pq
from tests.routing.kafka_sites import STALE_AFTER_SECONDS, Sites
from tests.support.servers import kafka

from benchmarks.data import table
from benchmarks.everyday_shapes import flats, order
from benchmarks.measure import Figure, median_ratio, peak_bytes
from benchmarks.mixed import workload
from benchmarks.sites import cpu_s
from sardonyx import Document

__all__ = ["run"]

_WORKERS = {"c": "worker of the subscribers", "b": "worker in transit", "a": "worker of the publisher"}
_COMMAND = "route subscribe"
_PROBE_S = 0.5
_PATIENCE_S = 1_800
_IDLE_CORES = 0.1


@dataclass(frozen=True)
class _Cost:
    wall_s: float
    cpu_s: dict[str, float]
    peak_bytes: dict[str, int]


def _filters(size: int) -> list[str]:
    random = Random(1)
    return workload([make(random).encode() for make in (order, flats) for _ in range(50)], size).queries


def _probe(sites: Sites, name: str, workers: Mapping[str, subprocess.Popen[bytes]]) -> None:
    """Register one more subscription at `c`, and wait until `a` routes by it, and so by all earlier ones.

    A link without a current table carries everything, so unwanted documents around the probe must stay at `a`.
    """
    sites.register("c", (name, f"/{name}"))
    deadline = time.monotonic() + _PATIENCE_S
    for number in count():
        key = f"{name}-{number}"
        unwanted = Document(f"unwanted-{key}", b"<unwanted/>")
        sites.publish("a", [unwanted, Document(key, f"<{name}/>".encode()), unwanted])
        time.sleep(_PROBE_S)
        if heard := {f"unwanted-{document}".encode() for document, who in sites.heard("c") if who == name}:
            link = sites.records("a", f"link.{sites.prefix}b")
            if heard - {message.key() for message in link}:
                return
        if time.monotonic() > deadline or any(worker.poll() is not None for worker in workers.values()):
            raise RuntimeError(f"the subscriptions are not in force: {sites.errors()}")


def _idle_cpu_s(workers: Mapping[str, subprocess.Popen[bytes]]) -> dict[str, float]:
    """The CPU time of each worker, once all have finished what they do in the background."""
    while True:
        before = {name: cpu_s(worker.pid) for name, worker in workers.items()}
        time.sleep(1)
        if all(cpu_s(worker.pid) - before[name] < _IDLE_CORES for name, worker in workers.items()):
            return before


def _finish(pid: int, sites: Sites) -> tuple[float, int]:
    """Wait for the command; returns its CPU time and peak RSS. `ru_maxrss` would be at least that of this process."""
    peak = 0
    while not (ended := os.wait4(pid, os.WNOHANG))[0]:
        with suppress(IndexError):  # it has just ended
            peak = peak_bytes(pid)
        time.sleep(0.05)
    _, status, usage = ended
    if status:
        raise RuntimeError(f"{_COMMAND} failed: {sites.errors()}")
    return usage.ru_utime + usage.ru_stime, peak


def _measure(python: str, servers: str, file: Path) -> _Cost:
    folder = Path(tempfile.mkdtemp(dir=file.parent))
    sites = Sites(folder, servers, [("a", "b"), ("b", "c")], stale_after_seconds=STALE_AFTER_SECONDS)
    with open(sites.folder / "errors", "ab") as log, ExitStack() as stack:

        def start(*arguments: str | Path) -> subprocess.Popen[bytes]:
            command = [python, "-m", "sardonyx", "route", *arguments]
            process = stack.enter_context(subprocess.Popen(command, stdout=log, stderr=log, cwd=sites.folder))
            stack.callback(process.kill)
            return process

        workers = {name: start("run", sites.files[site]) for site, name in _WORKERS.items()}
        _probe(sites, "first", workers)
        before, began = _idle_cpu_s(workers), time.perf_counter()
        command_s, command_bytes = _finish(start("subscribe", sites.files["c"], "-s", file).pid, sites)
        _probe(sites, "last", workers)
        wall_s, after = time.perf_counter() - began, _idle_cpu_s(workers)
        return _Cost(
            wall_s,
            {_COMMAND: command_s} | {name: after[name] - before[name] for name in workers},
            {_COMMAND: command_bytes} | {name: peak_bytes(worker.pid) for name, worker in workers.items()},
        )


def run(full: bool, against: str | None = None, size: int | None = None) -> Iterator[Figure]:
    """Filters of the nine shapes of `mixed`; `against` is another installation's interpreter. Kafka is not counted."""
    size = size or 100_000
    title = f"propagation, {size:,} filters"
    pythons = {"Sardonyx": sys.executable, **({"other": os.path.abspath(against)} if against else {})}
    costs: dict[str, list[_Cost]] = {label: [] for label in pythons}
    with tempfile.TemporaryDirectory() as folder, kafka.running(Path(folder)) as servers:
        pq.write_table(table(_filters(size)), file := Path(folder, "filters.parquet"))
        for _ in range(3 if full else 1):
            for label, python in pythons.items():
                costs[label].append(_measure(python, servers, file))
    totals = {label: [sum(cost.cpu_s.values()) for cost in rounds] for label, rounds in costs.items()}
    for label, rounds in costs.items():
        yield Figure(title, f"{label}, until in force", median(cost.wall_s for cost in rounds), "s")
        yield Figure(title, f"{label}, CPU time", median(totals[label]), "s")
        for name in rounds[0].cpu_s:
            yield Figure(title, f"{label}, {name}, CPU time", median(cost.cpu_s[name] for cost in rounds), "s")
            yield Figure(title, f"{label}, {name}, peak RSS", max(cost.peak_bytes[name] for cost in rounds) / 1e6, "MB")
    if against:
        yield Figure(title, "CPU time against the other", median_ratio(*totals.values()), "times")
