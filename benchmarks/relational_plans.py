"""Our matching in SQL beside the plans of Tian et al. (SIGMOD 2004). At full size, the paper's plans take hours."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from functools import partial
from typing import Literal

import pyarrow as pa

from benchmarks.measure import Figure, cpu_ms_in_turns
from benchmarks.peers.sql_plans import MODELLED, PLANS, Plan, SqlPlans
from benchmarks.quotes import Quotes
from sardonyx.relational import Matcher
from sardonyx.store import Store

__all__ = ["main_experiment", "plans", "run", "tables"]

_TITLE = "plans in SQL, table"
_MEASURED_IN_PAPER: tuple[Plan, ...] = ("unrolled", "shared", "buckets")


def _in_turns(
    store: Store,
    engine: Literal["sqlite", "duckdb"],
    theirs: SqlPlans,
    chosen: Sequence[Plan],
    quotes: Quotes,
    rounds: int,
) -> tuple[dict[str, float], int]:
    """CPU milliseconds a message of some plans and of our matcher, and the number of notifications, which must agree.

    The time of the paper's plans is that of one statement; ours includes reading XML and naming subscriptions.
    """
    payloads = pa.array(quotes.documents(), pa.binary())
    with closing(Matcher(store, None if engine == "sqlite" else engine)) as matcher:
        matcher.update()
        ours = partial(matcher.match_batch, payloads, threads=1)
        expected = sorted((message, int(each)) for message, ids in enumerate(ours().ids()) for each in ids)
        for plan in chosen:
            if theirs.notifications(plan) != expected:
                raise AssertionError(f"{engine}: the plan {plan} and our matcher find different notifications")
        works: dict[str, Callable[[], object]] = {plan: partial(theirs.match, plan) for plan in chosen}
        return cpu_ms_in_turns(works | {"Sardonyx": ours}, rounds, len(payloads)), len(expected)


def plans(quotes: Quotes, title: str, at: float, axis: str) -> Iterator[Figure]:
    """All plans of the paper and ours on SQLite and DuckDB, and the paper's cost metric."""
    with Store() as store:
        store.register_many(quotes.subscriptions())
        for engine in ("sqlite", "duckdb"):
            with closing(SqlPlans(engine, quotes)) as theirs:
                times, found = _in_turns(store, engine, theirs, PLANS, quotes, rounds=1)
                for name, ms in times.items():
                    yield Figure(
                        title, f"{engine}, {name}", ms, "ms/message", details={"found": found}, at=at, axis=axis
                    )
                if engine == "sqlite":
                    costs = {str(plan): theirs.cost(plan) for plan in PLANS}
                    costs |= {f"{plan} by the cost model": theirs.modelled(plan) for plan in MODELLED}
    messages = len(quotes.values)
    for name, cost in costs.items():
        yield Figure(f"{title}, index lookups", name, cost.lookups / messages, "a message", at=at, axis=axis)
        yield Figure(f"{title}, rows retrieved", name, cost.rows / messages, "a message", at=at, axis=axis)


def _workloads(subscriptions: int, messages: int) -> Iterator[tuple[Quotes, str, float, str]]:
    """The rows of tables 5.1 and 5.2, each with its title, its place on the axis, and the name of the axis.

    They have a thousand subscriptions for each symbol, and the paper's notifications per message.
    """
    symbols = max(1, subscriptions // 1000)
    for each in (0.1, 1, 10, 100):
        quotes = Quotes.draw(subscriptions, messages, each * messages, symbols)
        yield quotes, f"{_TITLE} 5.1", each, "notifications per message"
    for count in (subscriptions // 10, subscriptions // 5, subscriptions):
        quotes = Quotes.draw(count, messages, 10 * messages * count / subscriptions, symbols)
        yield quotes, f"{_TITLE} 5.2", count, "subscriptions"


def tables(subscriptions: int, messages: int) -> Iterator[Figure]:
    """Tables 5.1 and 5.2 with all plans, on both databases."""
    for workload in _workloads(subscriptions, messages):
        yield from plans(*workload)


def main_experiment(subscriptions: int = 50_000, messages: int = 300, rounds: int = 3) -> Iterator[Figure]:
    """Tables 5.1 and 5.2 on SQLite, with the three plans that the paper measures and ours."""
    for quotes, title, at, axis in _workloads(subscriptions, messages):
        with Store() as store, closing(SqlPlans("sqlite", quotes)) as theirs:
            store.register_many(quotes.subscriptions())
            times, found = _in_turns(store, "sqlite", theirs, _MEASURED_IN_PAPER, quotes, rounds)
        for name, ms in times.items():
            yield Figure(title, name, ms, "ms/message", details={"found": found}, at=at, axis=axis)


def run(full: bool) -> Iterator[Figure]:
    """The paper's sizes if `full`."""
    return tables(1_000_000, 10_000) if full else tables(20_000, 300)
