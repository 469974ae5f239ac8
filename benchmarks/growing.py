"""CPU time of a service that reads a topic itself, and of executors, driver, PostgreSQL and service on Spark."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import NamedTuple

from tests.service.process import Process, serving
from tests.support.databases import empty_database
from tests.support.kafka_admin import Administrator, until
from tests.support.servers import kafka, postgresql

from benchmarks.data import alerts
from benchmarks.measure import Figure, process_tree
from sardonyx.profiles import Profile

__all__ = ["run"]

_PARTITIONS, _EXECUTOR_CORES, _SERVER_CORES = 4, 100, 16
_WARM_UP, _SMALL_BATCHES = 2000, 10
_SENT_AT_ONCE = 50_000
"""A producer queues at most 100,000 records."""
_TARGET = 0.1
_PATIENCE_S, _IDLE_S = 1800, 20


class _Case(NamedTuple):
    title: str
    profile: str
    one_in: int
    """Of so many documents, one is wanted."""


class _Cost(NamedTuple):
    """In seconds."""

    cpu: float
    """For each document."""
    idle: float
    """CPU time for each second without documents."""
    wall: float
    """For each document."""
    batch: float
    """CPU time, beyond idling, for a batch with one document for each partition."""

    @property
    def marginal(self) -> float:
        """CPU time for each further document."""
        return max(self.cpu - self.idle * self.wall, 0)


_CASES = (
    _Case("VOEvent, 1 % wanted", "voevent", 100),
    _Case("VOEvent, all wanted", "voevent", 1),
    _Case("CAP, 1 % wanted", "cap", 100),
)


def _seconds(pids: Sequence[int]) -> float:
    """CPU time so far of some processes, and of their children that have ended."""
    ticks = 0
    for pid in pids:
        with suppress(OSError):  # the process has ended
            ticks += sum(
                map(int, Path(f"/proc/{pid}/stat").read_text(encoding="utf-8").rpartition(")")[2].split()[11:15])
            )
    return ticks / os.sysconf("SC_CLK_TCK")


class _Installation:
    """A service on PostgreSQL, and the runner of its topic."""

    def __init__(self, stack: ExitStack, admin: Administrator, server: str, case: _Case, runs_on: str) -> None:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="sardonyx-benchmark-")))
        self._admin, self._case, self._topic, self._sent = admin, case, folder.name, 0
        self._texts = [each.decode() for each in (alerts() if case.profile == "voevent" else [_storm()])]
        self._postmaster = int(Path(server.partition("host=")[2], "data", "postmaster.pid").read_text().split()[0])
        admin.create(self._topic, partitions=_PARTITIONS)
        source = {"kafka": "main", "topic": self._topic, "group": self._topic, "runs_on": runs_on}
        settings = {"store": empty_database(server), "kafka": {"main": admin.cluster}}
        streams = {"s": {"profile": case.profile, "sources": [source]}}
        self._service: Process = stack.enter_context(serving(folder, fresh=True, streams=streams, **settings))
        self._stack, self._folder = stack, folder
        self._driver: subprocess.Popen[bytes] | None = None

    def register(self, filters: int) -> None:
        """Each wanted document satisfies one filter."""
        rows = "id,query\n" + "".join(f"{n},/*[@customer = 'c{n}']\n" for n in range(filters))
        headers = {**self._service.headers, "Content-Type": "text/csv"}
        request = urllib.request.Request(f"{self._service.url}/v1/subscriptions", rows.encode(), headers)
        with urllib.request.urlopen(request) as response:
            assert json.load(response)["registered"] == filters

    def start_spark(self) -> None:
        command = [sys.executable, "-m", "sardonyx", "run", "--service", str(self._folder / "service.yaml")]
        process = self._stack.enter_context(subprocess.Popen(command, stderr=subprocess.DEVNULL))
        self._stack.callback(process.send_signal, signal.SIGINT)
        self._driver = process

    def publish(self, count: int, filters: int) -> None:
        """Write documents to the topic, and wait until they are published."""
        numbers = range(self._sent, self._sent + count)
        for start in range(0, count, _SENT_AT_ONCE):
            some = numbers[start : start + _SENT_AT_ONCE]
            self._admin.send(self._topic, ((None, self._document(each, filters)) for each in some))
        self._sent += count
        until(self._has_read_all, "the end of the topic", _PATIENCE_S)

    def measure(self, count: int, filters: int) -> dict[str, _Cost]:
        """What publishing costs each part."""
        busy, busy_s = self._during(lambda: self.publish(count, filters))
        small, small_s = self._during(lambda: [self.publish(_PARTITIONS, filters) for _ in range(_SMALL_BATCHES)])
        idle, idle_s = self._during(lambda: time.sleep(_IDLE_S))
        batch = {name: max(small[name] - idle[name] / idle_s * small_s, 0) / _SMALL_BATCHES for name in busy}
        return {name: _Cost(busy[name] / count, idle[name] / idle_s, busy_s / count, batch[name]) for name in busy}

    def _during(self, work: Callable[[], object]) -> tuple[dict[str, float], float]:
        before, began = self._spent(), time.monotonic()
        work()
        time.sleep(1.5)  # the service reads the log once a second
        return {name: seconds - before[name] for name, seconds in self._spent().items()}, time.monotonic() - began

    def _document(self, number: int, filters: int) -> str:
        text, mark = self._texts[number % len(self._texts)], f"c{number % filters}"
        customer = f' customer="{"none" if number % self._case.one_in else mark}"'
        if self._case.profile == "cap":
            return text.replace("<alert", f"<alert{customer}").replace("<identifier>", f"<identifier>{number}-")
        return text.replace('ivorn="', f'{customer} ivorn="{number}-', 1)

    def _has_read_all(self) -> bool:
        assert self._driver is None or self._driver.poll() is None, "the driver has ended"
        return sum(offset for offset, _ in self._admin.offsets(self._topic).values()) == self._sent

    def _spent(self) -> Mapping[str, float]:
        """In a local session, the driver's JVM also does the little that the executors' JVMs have to do."""
        spent = {
            "service": _seconds([self._service.process.pid]),
            "PostgreSQL": _seconds(process_tree(self._postmaster)),
        }
        if self._driver:
            tree = process_tree(self._driver.pid)
            spent |= {"driver": _seconds(tree[:2]), "executors": _seconds(tree[2:])}
        return spent


def _storm() -> bytes:
    return Profile.load("cap").sample("storm.xml")


def _figures(title: str, alone: Mapping[str, _Cost], grown: Mapping[str, _Cost]) -> Iterator[Figure]:
    for where, costs in (("alone", alone), ("on Spark", grown)):
        for name, cost in costs.items():
            yield Figure(title, f"{where}, {name}", cost.cpu * 1e6, "µs/document")
            yield Figure(title, f"{where}, {name}, beyond idling", cost.marginal * 1e6, "µs/document")
            yield Figure(title, f"{where}, {name}, idle", cost.idle * 1000, "ms/s")
            yield Figure(title, f"{where}, {name}, for a batch", cost.batch * 1000, "ms")
    yield Figure(title, "on Spark, rate", 1 / grown["service"].wall, "documents/s")
    share = (grown["driver"].cpu + grown["service"].cpu) / alone["service"].cpu
    yield Figure(title, "driver and service / service alone", share, "times", _TARGET)
    marginal = grown["driver"].marginal + grown["service"].marginal
    yield Figure(title, "the same beyond idling", marginal / alone["service"].marginal, "times", _TARGET)
    fixed = sum(grown[name].idle + grown[name].batch for name in ("driver", "service"))
    if (room := _TARGET * alone["service"].marginal - marginal) > 0:
        yield Figure(title, "with a batch each second, a tenth from", fixed / room, "documents/s")
    # The driver's time is for each batch, not for each document, and so sets no ceiling.
    cores = {"executors": _EXECUTOR_CORES, "PostgreSQL": _SERVER_CORES, "service": 1}
    ceilings = {name: count / grown[name].marginal for name, count in cores.items() if grown[name].marginal}
    limit = min(ceilings, key=ceilings.__getitem__)
    about = f"with {_EXECUTOR_CORES} cores for executors and {_SERVER_CORES} for PostgreSQL, the limit is: {limit}"
    yield Figure(title, "calculated ceiling", ceilings[limit], "documents/s", details=ceilings, about=about)


def run(full: bool, size: int | None = None) -> Iterator[Figure]:
    """With 100,000 filters, or `size`, and without endpoints and joins."""
    filters, count = size or 100_000, 200_000 if full else 30_000
    with (
        tempfile.TemporaryDirectory() as folder,
        kafka.running(Path(folder)) as servers,
        postgresql.running() as server,
    ):
        for case in _CASES:
            spent = []
            for runs_on in ("service", "spark"):
                with ExitStack() as stack:
                    installation = _Installation(stack, Administrator(servers), server, case, runs_on)
                    installation.register(filters)
                    if runs_on == "spark":
                        installation.start_spark()
                    for _ in range(2):
                        installation.publish(_WARM_UP, filters)
                    spent.append(installation.measure(count, filters))
            yield from _figures(f"growing, {case.title}", *spent)
