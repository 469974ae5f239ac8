"""Matching in SQL beside the index in memory, on each database."""

from __future__ import annotations

import json
import os
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any

import pyarrow as pa
from tests.support.servers import postgresql

from benchmarks.measure import Figure
from sardonyx import Broker
from sardonyx.relational import Matcher, install
from sardonyx.relational.tables import TABLES
from sardonyx.store import Store
from sardonyx.workloads import load

__all__ = ["run"]

_ROUNDS = 3
# Processor time of each database against that of the index in memory, by workload.
_BARS = {
    "stock": {"duckdb": 3.0, "sqlite": 10.0, "postgresql": 12.0},
    "nasa": {"duckdb": 4.0, "sqlite": 7.0, "postgresql": 12.0},
}
_CHANGED = 1_000
_IN_DATABASE = 2_000
"""So many branching filters are also matched inside PostgreSQL."""
_NASA_OF_THE_PAPER = {"predicates": 7, "equality": 0.8}
"""The queries of section 5.2. The set's own have 1.15 equalities on average."""


def _server_seconds(pid: int | None) -> float:
    """Processor time of PostgreSQL's process for a connection; none for the others."""
    if pid is None:
        return 0.0
    fields = Path(f"/proc/{pid}/stat").read_text(encoding="ascii").rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def _server_process(matcher: Matcher) -> int | None:
    """PostgreSQL's process that matches."""
    reader = matcher._reader
    return int(reader.execute("SELECT pg_backend_pid()")[0][0]) if reader.dialect == "postgres" else None


def processor_seconds(work: Callable[[], object], pid: int | None = None, rounds: int = _ROUNDS) -> float:
    """The least processor time of some rounds, of this process and of a server's."""
    times = []
    for _ in range(rounds):
        began = time.process_time() + _server_seconds(pid)
        work()
        times.append(time.process_time() + _server_seconds(pid) - began)
    return min(times)


def _workload(name: str, subscriptions: int, shape: dict[str, float], stack: ExitStack) -> Iterator[Figure]:
    """One population and its documents on all databases."""
    sizes: dict[str, Any] = {"documents": 10_000, "notifications": 10_000} if name == "stock" else {"documents": 500}
    workload = load(name, subscriptions=subscriptions, query_shape=shape, **sizes)
    documents = pa.array(list(workload.documents), pa.binary())
    broker = Broker()
    broker.register_many(workload.batches())
    broker.compact()
    expected = broker.match_batch(documents, threads=1).matches.num_rows
    memory = processor_seconds(lambda: broker.match_batch(documents, threads=1))
    title = f"{name}, {subscriptions:,} subscriptions, {len(documents):,} documents{', as in 5.2' if shape else ''}"
    yield Figure(title, "index in memory", memory, "s", details={"found": expected})
    url = stack.enter_context(postgresql.running())
    file = Path(stack.enter_context(tempfile.TemporaryDirectory()), "store.db")
    with Store(file) as store, Store(url) as server:
        store.register_many(workload.batches())
        server.register_many(workload.batches())
        for engine, where, database in (
            ("duckdb", store, "duckdb"),
            ("sqlite", store, None),
            ("postgresql", server, None),
        ):
            matcher = Matcher(where, database)
            matcher.update()
            assert matcher.match_batch(documents, threads=1).matches.num_rows == expected
            pid = _server_process(matcher)
            seconds = processor_seconds(lambda matcher=matcher: matcher.match_batch(documents, threads=1), pid)  # type: ignore[misc]
            yield Figure(title, engine, seconds, "s")
            bar = None if shape else _BARS[name][engine]
            yield Figure(title, f"{engine} against the index in memory", seconds / memory, "times", bar)
            if engine == "sqlite":
                yield from _changes(store, matcher, documents, title)
            matcher.close()
        if name == "stock":
            yield _alone(server, documents, title)
            yield Figure(title, "postgresql, matching tables and indexes", _bytes(server) / subscriptions, "bytes each")
            yield _in_little_memory(file, title)
        elif subscriptions == _IN_DATABASE:
            yield replace(_alone(server, documents.slice(0, 100), title), bar=None)


def _waited_for_processor() -> float:
    """Seconds for which this thread was ready to run while others had all processors."""
    fields = Path(f"/proc/self/task/{threading.get_native_id()}/schedstat").read_text(encoding="ascii").split()
    return int(fields[1]) / 1e9


def _changes(store: Store, matcher: Matcher, documents: pa.Array, title: str) -> Iterator[Figure]:
    """Registering and removing while another thread matches; waiting for a busy machine is told apart from locks."""
    done = threading.Event()

    def match() -> None:
        while not done.is_set():
            matcher.match_batch(documents.slice(0, 100), threads=1)

    thread = threading.Thread(target=match)
    thread.start()
    times: dict[str, list[tuple[float, float, float]]] = {"register 1,000": [], "remove 1,000": []}
    try:
        new = [(f"new-{number}", f"/stock[symbol='S{number}' and price > {number}]") for number in range(_CHANGED)]
        for _ in range(5):
            for what, change in (
                ("register 1,000", lambda: store.register_many(new)),
                ("remove 1,000", lambda: store.unregister(name for name, _ in new)),
            ):
                began, worked, waited = time.perf_counter(), time.thread_time(), _waited_for_processor()
                change()
                matcher.update()
                whole, waited = time.perf_counter() - began, _waited_for_processor() - waited
                times[what].append((whole - waited, whole, time.thread_time() - worked))
    finally:
        done.set()
        thread.join()
    for what, rounds in times.items():
        without, whole, worked = (statistics.median(column) * 1000 for column in zip(*rounds, strict=True))
        name = f"sqlite, {what} while matching"
        yield Figure(title, f"{name}, without waiting for a core", without, "ms", 100.0)
        yield Figure(title, name, whole, "ms")
        yield Figure(title, f"{name}, CPU time", worked, "ms")


def _alone(store: Store, documents: pa.Array, title: str) -> Figure:
    """Documents that PostgreSQL matches by itself in a second of its processor time, in one transaction."""
    install(store)
    payloads = documents.to_pylist()
    with store.writing() as connection:
        raw: Any = connection.connection.driver_connection
        pid = raw.info.backend_pid
        times = []
        for number in range(_ROUNDS):
            began = _server_seconds(pid)
            with (
                raw.cursor() as cursor,
                cursor.copy("COPY document (document_id, payload) FROM STDIN (FORMAT BINARY)") as copy,
            ):
                copy.set_types(["text", "bytea"])
                for place, payload in enumerate(payloads):
                    copy.write_row((f"{number}-{place}", payload))
            times.append(_server_seconds(pid) - began)
    return Figure(title, "in-database matching", len(payloads) / min(times), "documents/s", 3_000.0, at_least=True)


def _bytes(store: Store) -> int:
    """The size of the matching tables in PostgreSQL, with their indexes."""
    with store.writing() as connection:
        sizes = (connection.exec_driver_sql(f"SELECT pg_total_relation_size('{name}')").scalar_one() for name in TABLES)
        return int(sum(sizes))


def _in_little_memory(file: Path, title: str) -> Figure:
    """How many times larger the store is than what a new process needs to match with it."""
    command = [sys.executable, "-m", "tests.relational.little_memory", str(file), "", "", "100000"]
    done = subprocess.run(command, check=True, capture_output=True, text=True)
    grown = json.loads(done.stdout)["grown"]
    return Figure(title, "sqlite, size of the store against memory", file.stat().st_size / grown, "times", 4.0, True)


def run(full: bool) -> Iterator[Figure]:
    """Quotes, which are flat, and bushy queries over astronomical records."""
    for name, subscriptions, shape in (
        ("stock", 1_000_000 if full else 100_000, {}),
        ("nasa", _IN_DATABASE, {}),
        ("nasa", 80_000 if full else 20_000, {}),
        ("nasa", 130_000 if full else 10_000, _NASA_OF_THE_PAPER),
    ):
        with ExitStack() as stack:
            yield from _workload(name, subscriptions, shape, stack)
