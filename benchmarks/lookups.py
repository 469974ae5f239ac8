"""Publishing to a store whose filters all use one look-up, beside the same filters with a constant."""

from __future__ import annotations

import sqlite3
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

from benchmarks.measure import Figure, median_ratio
from sardonyx.store import LookupSettings, Store

__all__ = ["run"]

_CUSTOMERS, _BATCH, _ROUNDS = 500_000, 500, 9
_LIMITS = ("sx:lookup('credit', @customer)", "500")
_ITEMS = "<item sku='a'>text</item>" * 20


def run(full: bool) -> Iterator[Figure]:
    """CPU time of registering and loading, and of batches in which every other order is notified."""
    count = 1_000_000 if full else 100_000
    title = f"{count:,} filters with a look-up"
    with ExitStack() as stack:
        shop = Path(stack.enter_context(tempfile.TemporaryDirectory()), "shop.db")
        with closing(sqlite3.connect(shop)) as connection, connection:
            connection.execute("CREATE TABLE customer (id INTEGER PRIMARY KEY, credit INTEGER)")
            connection.executemany("INSERT INTO customer VALUES (?, 500)", ((n,) for n in range(_CUSTOMERS)))
        lookups = {"credit": LookupSettings(query="SELECT id, credit FROM customer", database=str(shop))}
        stores, starts = [], []
        for limit in _LIMITS:
            store, began = stack.enter_context(Store(lookups=lookups)), time.process_time()
            store.register_many((str(n), f"/order[@shop = 's{n}' and total > {limit}]") for n in range(count))
            store.publish(["<none/>"], broker := store.broker())
            stores.append((store, broker))
            starts.append(time.process_time() - began)
        times: list[list[float]] = [[] for _ in stores]
        for first in range(0, _ROUNDS * _BATCH, _BATCH):
            orders = [
                f"<order shop='s{n}' customer='{37 * n}'><total>{500 + n % 2}</total>{_ITEMS}</order>"
                for n in range(first, first + _BATCH)
            ]
            for (store, broker), own in zip(stores, times, strict=True):
                began = time.process_time()
                report = store.publish(orders, broker)
                own.append(time.process_time() - began)
                assert len(report) == _BATCH // 2
    yield Figure(title, "registering and loading", starts[0], "s")
    yield Figure(title, "registering and loading, against a constant", starts[0] / starts[1], "times")
    yield Figure(title, "publishing an order", 1e6 * min(times[0]) / _BATCH, "µs")
    yield Figure(title, "publishing, against a constant", median_ratio(*times), "times")
