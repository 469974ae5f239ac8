"""The plans of Tian et al. (SIGMOD 2004), which keep subscriptions as rows of path, operator and constant.

They answer for `Quotes` alone, where a predicate's number stands for its path and operator. Each number of a message
becomes the interval of constants with which it satisfies a comparison, so that one `BETWEEN` serves `<` and `>`.
"""

from __future__ import annotations

import sqlite3
from typing import Any, Literal, NamedTuple

import duckdb
import numpy as np
import pyarrow as pa

from benchmarks.quotes import COMPARISONS, FIELDS, VALUES, Quotes
from sardonyx.store.db import bulk

__all__ = ["MODELLED", "PLANS", "Cost", "Plan", "SqlPlans"]

Plan = Literal["recursive", "shared", "buckets", "unrolled"]
PLANS: tuple[Plan, ...] = ("recursive", "shared", "buckets", "unrolled")
"""A chain of predicates for each subscription (3.3); chains that share their non-final predicates (4.2); the same with
a bucket's bound in place of the first comparison, which moves to the end (4.2); all predicates in one row (4.3)."""
MODELLED: tuple[Plan, ...] = ("recursive", "unrolled")
"""The plans that the paper has a cost formula for."""

_BUCKETS = 20
_EQUAL_PROBES = 1 + len(FIELDS)
_UNEQUAL_PROBES = 2 * len(FIELDS)

# The two stages of 3.3: equalities, of which a subscription has one, and then the recursion over the comparisons.
# SQLite keeps the order of a CROSS JOIN, which makes these the index nested-loop joins of the paper.
_RECURSIVE = """
WITH RECURSIVE reached (document, node, is_final) AS (
    SELECT e.document, c.node, c.is_final FROM equal AS e CROSS JOIN {plan}_chain AS c
    WHERE c.previous = 0 AND c.predicate = e.predicate AND c.constant = e.constant
    UNION ALL
    SELECT r.document, c.node, c.is_final FROM reached AS r CROSS JOIN unequal AS p CROSS JOIN {plan}_chain AS c
    WHERE r.is_final = 0 AND p.document = r.document
        AND c.previous = r.node AND c.predicate = p.predicate AND c.constant BETWEEN p.low AND p.high
)
"""
_COUNTED = _RECURSIVE + "SELECT coalesce(sum(is_final), 0), count(*) FROM reached"


def _unrolled(comparisons: int, columns: str = "count(*)") -> str:
    """Figure 4.2: pairs of a message's values probe the index, and its rows are checked against the other values."""
    places = range(1, comparisons + 1)
    others = "".join(f" CROSS JOIN unequal AS p{place}" for place in places[1:])
    tests = "".join(
        f" AND p{place}.document = e.document AND u.predicate_{place} = p{place}.predicate"
        f" AND u.constant_{place} BETWEEN p{place}.low AND p{place}.high"
        for place in places
    )
    return (
        f"SELECT {columns} FROM equal AS e CROSS JOIN unequal AS p1 CROSS JOIN unrolled AS u{others}"
        f" WHERE u.predicate_0 = e.predicate AND u.constant_0 = e.constant{tests}"
    )


class Cost(NamedTuple):
    """The cost metric of 4.1, for all messages together."""

    lookups: float
    """Accesses to the index of predicates."""
    rows: float
    """Rows that these retrieve."""


class SqlPlans:
    """Subscriptions and messages in the tables of all plans."""

    def __init__(self, database: Literal["sqlite", "duckdb"], quotes: Quotes) -> None:
        self._dialect, self._quotes = database, quotes
        self._raw: Any = sqlite3.connect(":memory:") if database == "sqlite" else duckdb.connect()
        predicates, constants, values = quotes.predicates, quotes.constants, quotes.values
        self._make_chains("recursive", predicates, constants)
        self._make_chains("shared", predicates, constants)
        self._make_chains("buckets", *_with_buckets(predicates, constants))
        unrolled = {}
        for place in range(1 + COMPARISONS):
            unrolled |= {f"predicate_{place}": predicates[:, place], f"constant_{place}": constants[:, place]}
        self._make("unrolled", unrolled | {"number": np.arange(len(constants))})

        document, field = (each.ravel() for each in np.indices(values.shape))
        # Every value probes for equalities, although only the symbol has any; their numbers are from 0 down.
        self._make("equal", {"document": document, "predicate": -field, "constant": values.ravel()})
        document, field, value = (each[field > 0] for each in (document, field, values.ravel()))
        unequal = {
            "document": np.tile(document, 2),
            "predicate": np.concatenate([2 * field, 2 * field + 1]),
            "low": np.concatenate([np.full_like(value, -VALUES), value + 1]),
            "high": np.concatenate([value - 1, np.full_like(value, 2 * VALUES)]),
        }
        self._make("unequal", unequal)

    def _make_chains(self, plan: Plan, predicates: Any, constants: Any) -> None:
        """A row for each predicate, from a node to the next; chains begin at 0, and a final row is never shared."""
        rows, node, count = [], np.zeros(len(constants), np.int64), 0
        for place in range(constants.shape[1]):
            steps, taken = np.column_stack([node, predicates[:, place], constants[:, place]]), np.arange(len(node))
            is_final = place == constants.shape[1] - 1
            if plan != "recursive" and not is_final:
                steps, taken = np.unique(steps, axis=0, return_inverse=True)
            numbers = count + 1 + np.arange(len(steps))
            rows.append(np.column_stack([steps, numbers, np.full(len(steps), int(is_final))]))
            node, count = numbers[taken.reshape(-1)], count + len(steps)
        names = ("previous", "predicate", "constant", "node", "is_final")
        self._make(f"{plan}_chain", dict(zip(names, np.concatenate(rows).T, strict=True)))

    def _make(self, name: str, columns: dict[str, Any]) -> None:
        """A table whose rows lie in the order of all its columns."""
        order = np.lexsort([np.asarray(column) for column in reversed(columns.values())])
        rows = pa.table({column: pa.array(np.asarray(values)[order]) for column, values in columns.items()})
        if self._dialect == "duckdb":
            self._raw.register("incoming", rows)
            self._raw.execute(f"CREATE TABLE {name} AS SELECT * FROM incoming")
            self._raw.unregister("incoming")
            return
        declared = ", ".join(f"{column} INTEGER" for column in columns)
        self._raw.execute(f"CREATE TABLE {name} ({declared}, PRIMARY KEY ({', '.join(columns)})) WITHOUT ROWID")
        bulk.append(self._raw, name, rows)

    def match(self, plan: Plan) -> int:
        """How many notifications there are."""
        statement = _unrolled(COMPARISONS) if plan == "unrolled" else _COUNTED.format(plan=plan)
        return int(self._raw.execute(statement).fetchone()[0])

    def notifications(self, plan: Plan) -> list[tuple[int, int]]:
        """The numbers of the message and the subscription of each notification, sorted."""
        if plan == "unrolled":
            statement = _unrolled(COMPARISONS, "e.document, u.number")
        else:
            # The final nodes are numbered in the order of the subscriptions.
            first = f"SELECT min(node) FROM {plan}_chain WHERE is_final = 1"
            final = f"SELECT document, node - ({first}) FROM reached WHERE is_final = 1"
            statement = _RECURSIVE.format(plan=plan) + final
        return sorted(self._raw.execute(statement).fetchall())

    def cost(self, plan: Plan) -> Cost:
        """The cost of a plan, counted. DuckDB does other work for the same rows: it uses hash joins."""
        first = len(self._quotes.values) * _EQUAL_PROBES
        if plan == "unrolled":
            return Cost(first * _UNEQUAL_PROBES, self._raw.execute(_unrolled(1)).fetchone()[0])
        final, rows = self._raw.execute(_COUNTED.format(plan=plan)).fetchone()
        return Cost(first + (rows - final) * _UNEQUAL_PROBES, rows)

    def modelled(self, plan: Plan) -> Cost:
        """The cost of one of `MODELLED` by the recurrence of 4.1 or the formula of 4.3, from selectivities alone.

        Each iteration has its own selectivity. The paper's closed form averages them, which is far off where an
        equality is hundreds of times more selective than a comparison.
        """
        messages, predicates, constants = len(self._quotes.values), self._quotes.predicates, self._quotes.constants
        satisfying = np.where(predicates % 2, constants, VALUES - 1 - constants)[:, 1:]
        selectivities = [1 / (constants[:, 0].max() + 1), *(satisfying.mean(axis=0) / VALUES)]
        rows = messages * len(constants) * np.cumprod(selectivities)
        if plan == "unrolled":
            return Cost(messages * _EQUAL_PROBES * _UNEQUAL_PROBES, float(rows[1]))
        return Cost(float(messages * _EQUAL_PROBES + rows[:-1].sum() * _UNEQUAL_PROBES), float(rows.sum()))

    def close(self) -> None:
        """Close the database."""
        self._raw.close()


def _with_buckets(predicates: Any, constants: Any) -> tuple[Any, Any]:
    """Rewrite `x > c AND P` to `x > b AND P AND x > c`, where `b` is the lower bound of `c`'s bucket; `<` alike."""
    first, bounds = predicates[:, 1], constants[:, 1].copy()
    for predicate in np.unique(first):
        own = bounds[first == predicate]
        width = (own.max() - own.min()) // _BUCKETS + 1
        bounds[first == predicate] = own - (own - own.min()) % width + (width if predicate % 2 else 0)
    rewritten = np.column_stack([constants[:, 0], bounds, constants[:, 2:], constants[:, 1]])
    return np.column_stack([predicates, first]), rewritten
