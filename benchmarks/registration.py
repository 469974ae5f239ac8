"""Registering in bulk, memory by subscription, and opening a saved index."""

from __future__ import annotations

import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import pyarrow as pa

from benchmarks import mixed
from benchmarks.contenders import interleaved_us, sardonyx
from benchmarks.data import REAL_CORPORA, corpus, nitf_documents, table, two_predicate_queries
from benchmarks.measure import Figure, median_ms, resident_bytes
from sardonyx import Broker
from sardonyx.workloads import load

__all__ = ["run"]


def _register(name: str, rows: pa.Table, documents: list[bytes], rate_bar: float, bytes_bar: float) -> Iterator[Figure]:
    before = resident_bytes()
    broker = Broker()
    began = time.perf_counter()
    report = broker.register_many(rows)
    first = time.perf_counter() - began
    assert not report.refused, report.refused[:3]
    broker.match_batch(documents, threads=1)
    grown = (resident_bytes() - before) / rows.num_rows
    again = median_ms(lambda: Broker().register_many(rows), 3) / 1000
    stats = broker.stats()
    kept = (stats["index_bytes"] + stats["cache_bytes"]) / rows.num_rows
    title = f"registration, {name}"
    yield Figure(title, "register", rows.num_rows / again, "subscriptions/s", rate_bar, at_least=True)
    yield Figure(title, "register, first time in the process", rows.num_rows / first, "subscriptions/s")
    yield Figure(title, "index and caches", kept, "bytes/subscription", bytes_bar, details=dict(stats))
    yield Figure(title, "growth of the process", grown, "bytes/subscription")
    with tempfile.TemporaryDirectory() as folder:
        saved = Path(folder) / "index.sdx"
        yield Figure(title, "save", median_ms(lambda: broker.save(saved), 3), "ms")
        yield Figure(title, "file", saved.stat().st_size / 1e6, "MB")
        bar = 50.0 if rows.num_rows >= 1_000_000 else None
        yield Figure(title, "read, checked", median_ms(lambda: Broker.load(saved), 5), "ms")
        yield Figure(title, "map, checked", median_ms(lambda: Broker.load(saved, mapped=True), 5), "ms", bar)
        yield Figure(title, "map, unchecked", median_ms(lambda: Broker.load(saved, False, mapped=True), 5), "ms")


def _one_by_one(queries: list[str]) -> Figure:
    """Each a generation of its own."""
    broker = Broker()
    began = time.perf_counter()
    for number, query in enumerate(queries):
        broker.register(str(number), query)
    rate = len(queries) / (time.perf_counter() - began)
    return Figure("registration, stock", "register one by one", rate, "subscriptions/s")


def _beside_another(against: str, rounds: int) -> Iterator[Figure]:
    """CPU time of registering in each language, beside the installation of another interpreter."""
    populations = {
        "xpath": mixed.workload(corpus(next(iter(REAL_CORPORA))), 100_000).queries,
        "xquery": [
            f"for $l in //line[sku = 's{n}'] where $l/qty > {n % 50} return <hit>{{$l/price}}</hit>"
            for n in range(20_000)
        ],
        "xscl": [
            f"/order[customer = 'c{n}'][id->a][sum->s] "
            f"FOLLOWED BY{{a = b WHERE p < s, {n % 9 + 1} h}} /pay[id->b][sum->p]"
            for n in range(5_000)
        ],
    }
    for language, queries in populations.items():
        with (
            sardonyx(sys.executable, queries, [], "register_many", language=language) as ours,
            sardonyx(against, queries, [], "register_many", language=language) as other,
        ):
            assert ours.answers == other.answers == [[len(queries)]]
            times = interleaved_us({"ours": ours, "other": other}, rounds)
        yield Figure(f"registration, {language}", "time of Sardonyx / other", times["ours"] / times["other"], "times")


def run(full: bool, against: str | None = None) -> Iterator[Figure]:
    """A million subscriptions to quotes, a hundred thousand queries with two predicates; some one by one."""
    if against:
        yield from _beside_another(against, 25 if full else 11)
    workload = load("stock", documents=10_000, subscriptions=1_000_000, notifications=100_000)
    rows = table(list(workload.subscriptions))
    yield from _register("stock", rows, list(workload.documents), 500_000, 150)
    yield _one_by_one(rows.column("query")[:20_000].to_pylist())
    documents = nitf_documents()
    yield from _register("two predicates", table(two_predicate_queries(100_000, documents)), documents, 150_000, 400)
