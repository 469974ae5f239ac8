"""Our matching in SQL beside the plans of Tian et al. (SIGMOD 2004). At full size, the paper's plans take hours."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing
from functools import partial

import pyarrow as pa

from benchmarks.measure import Figure, cpu_ms_in_turns
from benchmarks.peers.sql_plans import MODELLED, PLANS, Plan, SqlPlans
from benchmarks.quotes import Quotes
from sardonyx.relational import Matcher
from sardonyx.store import Store

__all__ = ["main_experiment", "plans", "run", "tables"]

_TITLE = "plans in SQL, table"
_MEASURED_IN_PAPER: tuple[Plan, ...] = ("unrolled", "shared", "buckets")


def _works(
    stack: ExitStack,
    store: Store,
    theirs: SqlPlans,
    chosen: Sequence[Plan],
    quotes: Quotes,
    database: str | None = None,
) -> tuple[dict[str, Callable[[], object]], int]:
    """The work of some plans and of our matcher, and the number of notifications, on which all must agree.

    The work of the paper's plans is one statement; ours includes reading XML and naming subscriptions.
    """
    matcher = stack.enter_context(closing(Matcher(store, database)))
    matcher.update()
    ours = partial(matcher.match_batch, pa.array(quotes.documents(), pa.binary()), threads=1)
    expected = sorted((message, int(each)) for message, ids in enumerate(ours().ids()) for each in ids)
    for plan in chosen:
        if theirs.notifications(plan) != expected:
            raise AssertionError(f"the plan {plan} and our matcher find different notifications")
    return {**{plan: partial(theirs.match, plan) for plan in chosen}, "Sardonyx": ours}, len(expected)


def plans(quotes: Quotes, title: str, at: float, axis: str) -> Iterator[Figure]:
    """All plans of the paper and ours on SQLite and DuckDB, and the paper's cost metric."""
    messages = len(quotes.values)
    with Store() as store:
        store.register_many(quotes.subscriptions())
        for engine in ("sqlite", "duckdb"):
            with closing(SqlPlans(engine, quotes)) as theirs, ExitStack() as stack:
                works, found = _works(stack, store, theirs, PLANS, quotes, None if engine == "sqlite" else engine)
                for name, ms in cpu_ms_in_turns(works, 1, messages).items():
                    yield Figure(
                        title, f"{engine}, {name}", ms, "ms/message", details={"found": found}, at=at, axis=axis
                    )
                if engine == "sqlite":
                    costs = {str(plan): theirs.cost(plan) for plan in PLANS}
                    costs |= {f"{plan} by the cost model": theirs.modelled(plan) for plan in MODELLED}
    for name, cost in costs.items():
        yield Figure(f"{title}, index lookups", name, cost.lookups / messages, "a message", at=at, axis=axis)
        yield Figure(f"{title}, rows retrieved", name, cost.rows / messages, "a message", at=at, axis=axis)


def _tables(subscriptions: int, messages: int) -> Iterator[tuple[str, str, dict[float, Quotes]]]:
    """The title, the axis and the workloads of tables 5.1 and 5.2.

    They have up to a thousand subscriptions for each symbol, and the paper's notifications per message.
    """
    symbols = max(1, subscriptions // 1000)
    rows = {each: Quotes.draw(subscriptions, messages, each * messages, symbols) for each in (0.1, 1, 10, 100)}
    yield f"{_TITLE} 5.1", "notifications per message", rows
    counts = (subscriptions // 10, subscriptions // 5, subscriptions)
    rows = {count: Quotes.draw(count, messages, 10 * messages * count / subscriptions, symbols) for count in counts}
    yield f"{_TITLE} 5.2", "subscriptions", rows


def tables(subscriptions: int, messages: int) -> Iterator[Figure]:
    """Tables 5.1 and 5.2 with all plans, on both databases."""
    for title, axis, rows in _tables(subscriptions, messages):
        for at, quotes in rows.items():
            yield from plans(quotes, title, at, axis)


def _on_sqlite(title: str, axis: str, rows: dict[float, Quotes], messages: int, rounds: int) -> Iterator[Figure]:
    """One table. All its cells take turns, so that a change in the speed of the machine does not bend a curve."""
    cells: dict[tuple[float, str], Callable[[], object]] = {}
    found: dict[float, int] = {}
    with ExitStack() as stack:
        for at, quotes in rows.items():
            store, theirs = stack.enter_context(Store()), stack.enter_context(closing(SqlPlans("sqlite", quotes)))
            store.register_many(quotes.subscriptions())
            works, found[at] = _works(stack, store, theirs, _MEASURED_IN_PAPER, quotes)
            cells |= {(at, name): work for name, work in works.items()}
        times = cpu_ms_in_turns(cells, rounds, messages)
    for (at, name), ms in times.items():
        yield Figure(title, name, ms, "ms/message", details={"found": found[at]}, at=at, axis=axis)


def main_experiment(subscriptions: int = 30_000, messages: int = 200, rounds: int = 7) -> Iterator[Figure]:
    """Tables 5.1 and 5.2 on SQLite, with the three plans that the paper measures and ours."""
    for title, axis, rows in _tables(subscriptions, messages):
        yield from _on_sqlite(title, axis, rows, messages, rounds)


def run(full: bool) -> Iterator[Figure]:
    """The paper's sizes if `full`."""
    return tables(1_000_000, 10_000) if full else tables(20_000, 300)
