"""What a population costs before any document: its memory, its file, and the time of a restart, in each language.

It also compares the first documents after a registration with later ones.
"""

from __future__ import annotations

import multiprocessing
import random
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

import pyarrow as pa

from benchmarks.measure import Figure, resident_bytes
from sardonyx import Broker
from sardonyx.broker import QuietBroker

__all__ = ["run"]

_CONDITIONS = (
    "[customer = 'c{customer}']",
    "[customer = 'c{customer}'][total > {total}]",
    "[customer = ('c{customer}', 'd{customer}')]",
    "[line/sku = 's{customer}'][total < {total}]",
)
_FORMS = {
    "xpath3": "/order{condition}",
    "xquery": "for $o in /order{condition} return <hit>{{$o/id}}{{$o/total}}</hit>",
    "xscl": "/order{condition}[id->a] NOT FOLLOWED BY{{a = b, {hours} h}} /ship[order->b]",
}
_NAMES = {"xpath3": "filters", "xquery": "transformations", "xscl": "joins"}
_SIZES = ("index_bytes", "compiled_transformation_bytes", "compiled_join_bytes")
_FIRST_DOCUMENTS = 5


def _subscriptions(language: str, count: int) -> pa.Table:
    draw = random.Random(1)
    queries = []
    for _ in range(count):
        condition = draw.choice(_CONDITIONS).format(customer=draw.randrange(count), total=draw.randrange(5000))
        queries.append(_FORMS[language].format(condition=condition, hours=draw.randint(1, 9)))
    return pa.table({"id": list(map(str, range(count))), "query": queries, "language": [language] * count})


def _seconds(work: Callable[[], object]) -> float:
    started = time.process_time()
    work()
    return time.process_time() - started


def _order(number: int) -> bytes:
    return f"<order><id>{number}</id><customer>c{number}</customer><total>9000</total></order>".encode()


def _measure(language: str, count: int) -> list[Figure]:
    """Runs in a new process, whose growth is due to this population alone."""
    title = f"{count:,} {_NAMES[language]}"
    subscriptions = _subscriptions(language, count)
    broker = Broker()
    broker.register_many(subscriptions[:10])
    before = resident_bytes()
    registering = _seconds(lambda: broker.register_many(subscriptions))
    broker.compact()
    growth = resident_bytes() - before
    counted = sum(broker.stats()[name] for name in _SIZES)
    broker.publish(_order(0))
    with tempfile.TemporaryDirectory() as folder:
        index = Path(folder, "index.sdx")
        broker.save(index)
        restarting = _seconds(lambda: Broker.load(index, mapped=True))
        file_bytes = index.stat().st_size
    return [
        Figure(title, "register_many", registering, "s"),
        Figure(title, "growth of the process", growth / count, "bytes/subscription"),
        Figure(title, "counted by stats()", counted / count, "bytes/subscription"),
        Figure(title, "file", file_bytes / count, "bytes/subscription"),
        Figure(title, "load with the join state", restarting * 1000, "ms"),
    ]


def _first_documents() -> Iterator[Figure]:
    """Every round has a new broker, whose caches are cold for its first documents. A `QuietBroker` seeks no hints."""
    subscriptions = _subscriptions("xpath3", 1_000)
    orders = list(map(_order, range(_FIRST_DOCUMENTS)))
    first_seconds = dict.fromkeys((Broker, QuietBroker), 0.0)
    later_seconds = dict(first_seconds)
    for kind in [*first_seconds] * 200:
        broker = kind()
        broker.register_many(subscriptions)
        first_seconds[kind] += _seconds(lambda broker=broker: list(map(broker.match, orders)))
        list(map(broker.match, orders * 20))
        later_seconds[kind] += _seconds(lambda broker=broker: list(map(broker.match, orders)))
    title = "The first five documents for 1,000 filters"
    yield Figure(title, "against later ones", first_seconds[Broker] / later_seconds[Broker], "times")
    yield Figure(title, "against a broker without hints", first_seconds[Broker] / first_seconds[QuietBroker], "times")


def run(full: bool) -> Iterator[Figure]:
    """100,000 subscriptions of four everyday forms in each language, or with `full` a million."""
    for language in _FORMS:
        with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
            yield from process.submit(_measure, language, 1_000_000 if full else 100_000).result()
    yield from _first_documents()
