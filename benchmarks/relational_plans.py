"""Our matching in SQL beside the plans of Tian et al. (SIGMOD 2004). At full size, the paper's plans take hours."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import closing

import pyarrow as pa

from benchmarks.measure import Figure
from benchmarks.peers.sql_plans import MODELLED, PLANS, SqlPlans
from benchmarks.quotes import Quotes
from benchmarks.relational import processor_seconds
from sardonyx.relational import Matcher
from sardonyx.store import Store

__all__ = ["plans", "run", "tables"]


def plans(quotes: Quotes, title: str, at: int, axis: str) -> Iterator[Figure]:
    """The paper's plans and ours on SQLite and DuckDB, all with the same number of notifications, and the cost metric.

    The time of the paper's plans is that of one statement; ours includes reading XML and naming subscriptions.
    """
    payloads = pa.array(quotes.documents(), pa.binary())
    with Store() as store:
        store.register_many(quotes.subscriptions())
        for engine in ("sqlite", "duckdb"):
            matcher = Matcher(store, None if engine == "sqlite" else engine)
            matcher.update()
            expected = matcher.match_batch(payloads, threads=1).matches.num_rows
            own = processor_seconds(lambda matcher=matcher: matcher.match_batch(payloads, threads=1))  # type: ignore[misc]
            matcher.close()
            yield Figure(title, f"{engine}, ours", own, "s", details={"found": expected}, at=at, axis=axis)
            with closing(SqlPlans(engine, quotes)) as theirs:
                for plan in PLANS:
                    began = time.process_time()
                    found = theirs.match(plan)
                    seconds = time.process_time() - began
                    if found != expected:
                        raise AssertionError(f"{engine}, {plan}: {found} notifications, not {expected}")
                    yield Figure(title, f"{engine}, {plan}", seconds, "s", at=at, axis=axis)
                if engine == "sqlite":
                    costs = {str(plan): theirs.cost(plan) for plan in PLANS}
                    costs |= {f"{plan} by the cost model": theirs.modelled(plan) for plan in MODELLED}
    for name, cost in costs.items():
        yield Figure(f"{title}, index lookups", name, cost.lookups / len(payloads), "a message", at=at, axis=axis)
        yield Figure(f"{title}, rows retrieved", name, cost.rows / len(payloads), "a message", at=at, axis=axis)


def tables(subscriptions: int, messages: int) -> Iterator[Figure]:
    """Tables 5.1 and 5.2, with a thousand subscriptions for each symbol and the paper's notifications per message."""
    symbols, title = max(1, subscriptions // 1000), "plans in SQL, table 5"
    for notifications in (messages // 10, messages, 10 * messages, 100 * messages):
        quotes = Quotes.draw(subscriptions, messages, notifications, symbols)
        yield from plans(quotes, f"{title}.1, {subscriptions:,} subscriptions", notifications, "notifications")
    for count in (subscriptions // 10, subscriptions // 5, subscriptions):
        quotes = Quotes.draw(count, messages, 10 * messages * count / subscriptions, symbols)
        yield from plans(quotes, f"{title}.2, {messages:,} messages", count, "subscriptions")


def run(full: bool) -> Iterator[Figure]:
    """The paper's sizes if `full`."""
    return tables(1_000_000, 10_000) if full else tables(20_000, 300)
