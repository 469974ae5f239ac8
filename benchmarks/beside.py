"""A million subscriptions, and the same work done by others.

It takes two minutes. Times are processor time of one thread, the least of several rounds, so that other work on the
machine changes them little. The answers of each peer are compared with ours before it is timed.
"""

from __future__ import annotations

import json
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path

import pyarrow as pa

from benchmarks.contenders import interleaved_us, require_same_answers, sardonyx
from benchmarks.joining import Engine, Peer, draw, register, time_pairs
from benchmarks.measure import Figure
from benchmarks.peers.join_loop import JoinLoop
from benchmarks.peers.lxml_loop import LxmlLoop
from benchmarks.peers.mokaccino_percolator import MokaccinoPercolator
from benchmarks.peers.saxon_transformations import SaxonTransformations
from sardonyx import Broker
from sardonyx.relational.joins.reference import JoinReference
from sardonyx.workloads import Workload, load

__all__ = ["run"]


def _processor_ms(work: Callable[[], object], rounds: int, per: int) -> float:
    """Least processor time of `work`, in milliseconds for each of the `per` documents that it handles."""
    work()
    times = []
    for _ in range(rounds):
        began = time.process_time()
        work()
        times.append((time.process_time() - began) * 1000 / per)
    return min(times)


def _ours_ms(broker: Broker, documents: Sequence[bytes]) -> float:
    payloads = pa.array(documents, pa.binary())
    return _processor_ms(lambda: broker.match_batch(payloads, threads=1), 20, len(documents))


def _size(title: str, documents: Sequence[bytes]) -> Figure:
    return Figure(title, "mean document", sum(map(len, documents)) / len(documents), "bytes")


def _compared(title: str, peer: str, theirs: float, ours: float) -> Iterator[Figure]:
    yield Figure(title, peer, theirs, "ms/document")
    yield Figure(title, "Sardonyx", ours, "ms/document")
    yield Figure(title, f"{peer} against Sardonyx", theirs / ours, "times")


def _peak(title: str, queries: Iterable[str], documents: Sequence[bytes], method: str, **fields: object) -> Figure:
    """Peak RSS of a process that holds no baseline: it registers the queries, and handles the documents once."""
    with sardonyx(sys.executable, list(queries), documents, method, **fields) as process:
        process.cpu_seconds(1)
        return Figure(title, "Sardonyx, peak RSS", process.peak_megabytes(), "MB")


def _million(against: str | None) -> Iterator[Figure]:
    """Quotes against a million subscriptions, ten of which want each quote."""
    workload = load("stock", documents=10_000, subscriptions=1_000_000, notifications=100_000)
    broker = Broker()
    broker.register_many(workload.batches())
    broker.compact()
    title = "a million subscriptions to quotes"
    yield Figure(title, "index in memory", broker.stats()["index_bytes"] / 1e6, "MB")
    yield Figure(title, "one thread", 1000 / _ours_ms(broker, list(workload.documents)), "documents/s")
    with tempfile.TemporaryDirectory() as folder:
        saved = Path(folder) / "index.sdx"
        broker.save(saved)
        opening_ms = _processor_ms(lambda: Broker.load(saved, mapped=True), 5, 1)
        yield Figure(title, "opening the saved index", opening_ms, "ms")
    queries, documents = list(workload.subscriptions), list(workload.documents)
    yield _peak(title, queries, documents, "match_batch")
    if against:
        with sardonyx(sys.executable, queries, documents) as ours, sardonyx(against, queries, documents) as other:
            require_same_answers(contenders := {"Sardonyx": ours, "other": other})
            times = interleaved_us(contenders, 20)
        yield Figure(title, "CPU time against the other", times["Sardonyx"] / times["other"], "times")


def _lxml_ms(workload: Workload, broker: Broker, documents: list[bytes]) -> float:
    """Lxml evaluates every filter on some of the documents."""
    loop, sample = LxmlLoop(list(workload.subscriptions), dict(workload.namespaces())), documents[:10]
    for document in sample:
        if sorted(int(match) - 1 for match in broker.match(document)) != loop.match(document):
            raise AssertionError("lxml answers otherwise")
    return _processor_ms(lambda: [loop.match(document) for document in sample], 3, len(sample))


def _filters(name: str, kind: str, title: str) -> Iterator[Figure]:
    workload = load(name, documents=200, subscriptions=10_000, kind=kind)
    broker, documents = Broker(), list(workload.documents)
    broker.register_many(workload.batches())
    yield from _compared(title, "lxml", _lxml_ms(workload, broker, documents), _ours_ms(broker, documents))
    yield _size(title, documents)
    namespaces = json.dumps(dict(workload.namespaces()))
    yield _peak(title, workload.subscriptions, documents, "match_batch", namespaces=namespaces)


def _quotes() -> Iterator[Figure]:
    workload = load("stock", documents=2_000, subscriptions=10_000, notifications=2_000)
    broker, documents = Broker(), list(workload.documents)
    broker.register_many(workload.batches())
    peer = MokaccinoPercolator(list(workload.subscriptions))
    fields = [peer.fields(document) for document in documents]
    found = [sorted(int(match) - 1 for match in ids) for ids in broker.match_batch(documents).ids()]
    if found != [sorted(peer.match(each)) for each in fields]:
        raise AssertionError("mokaccino answers otherwise")
    ours = _ours_ms(broker, documents)
    theirs = _processor_ms(lambda: [peer.match(each) for each in fields], 3, len(fields))
    yield from _compared("10,000 filters, quotes", "mokaccino", theirs, ours)
    yield from _compared("10,000 filters, quotes", "lxml", _lxml_ms(workload, broker, documents), ours)
    yield _size("10,000 filters, quotes", documents)
    yield _peak("10,000 filters, quotes", workload.subscriptions, documents, "match_batch")


def _saxon() -> Iterator[Figure]:
    workload = load("bib-flwr", documents=200, subscriptions=1_000)
    documents, queries = list(workload.documents), list(workload.subscriptions)
    broker, peer = Broker(), SaxonTransformations(queries)
    broker.register_many((str(number), query, "xquery") for number, query in enumerate(queries))
    sample = documents[:10]
    for document in sample:
        results = [text for text in peer.transform(peer.parse(document)) if "<item" in text]
        if len(results) != len(broker.transform(document)):
            raise AssertionError("Saxon finds another number of results")
    theirs = _processor_ms(lambda: [peer.transform(peer.parse(document)) for document in sample], 3, len(sample))
    yield from _compared("1,000 transformations", "Saxon", theirs, _ours_ms(broker, documents))
    yield _size("1,000 transformations", documents)
    yield _peak("1,000 transformations", queries, documents, "match_batch", language="xquery")


def _joins() -> Iterator[Figure]:
    """The second document of a pair that agrees in all values."""
    drawn = draw("join-flat", 1_000, 1, document_shape={"values": 1})
    ours = time_pairs(Engine(register(drawn.queries)), drawn.documents[0], 50)
    for name, make in (("SQLite", lambda queries: JoinReference(queries, sharing="templates")), ("a loop", JoinLoop)):
        theirs = time_pairs(Peer(drawn.distinct, make), drawn.documents[0], 4)
        if theirs.found != ours.found:
            raise AssertionError(f"{name} finds {theirs.found}, Sardonyx {ours.found}")
        yield from _compared("1,000 joins of two documents", name, theirs.later_ms, ours.later_ms)
        yield from _compared("1,000 joins, first pair", name, theirs.first_ms, ours.first_ms)
    yield _size("1,000 joins of two documents", drawn.documents)
    yield _peak("1,000 joins of two documents", drawn.queries, 2 * drawn.documents, "publish", language="xscl")


def run(full: bool, against: str | None = None) -> Iterator[Figure]:
    """All of it; the sizes are always the same. `against` is another installation's interpreter, for the million."""
    yield from _million(against)
    yield from _filters("feeds", "conditions", "10,000 filters, items of feeds")
    yield from _filters("psd", "bushy-10.45", "10,000 filters with ten conditions, protein records")
    yield from _quotes()
    yield from _saxon()
    yield from _joins()
