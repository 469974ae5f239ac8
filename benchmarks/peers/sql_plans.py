"""The plans of Tian et al. (SIGMOD 2004), which keep subscriptions as rows of path, operator and constant.

They answer for the messages and subscriptions of the workload `stock` alone. Each value of a message becomes the
interval of constants with which it satisfies a comparison, so that one `BETWEEN` serves all operators.
"""

from __future__ import annotations

import re
import sqlite3
from collections.abc import Iterable
from typing import Any, Literal

import duckdb
import numpy as np
import pyarrow as pa

from sardonyx.relational.steps import translated
from sardonyx.store.db import bulk

__all__ = ["PLANS", "SqlPlans"]

Plan = Literal["recursive", "shared", "buckets", "unrolled"]
PLANS: tuple[Plan, ...] = ("recursive", "shared", "buckets", "unrolled")
"""A chain of predicates for each subscription; chains that share equal beginnings; the same with constants in buckets,
so that values are joined by equality first; all predicates in one row.

How the paper forms its buckets, and the cost model of its section 4.1, are reconstructed from what others say of them.
"""

_PREDICATES = 5
"""The symbol, and the least and the most of price and of volume."""
_MOST = 2**31 - 1
_BUCKETS = 16
"""Buckets for the constants of each predicate, all equally wide."""

_RECURSIVE = """
WITH RECURSIVE reached (document, node) AS (
    SELECT document, 0 FROM message
    UNION ALL
    SELECT r.document, c.node
    FROM reached AS r
    JOIN {probe} AS p ON p.document = r.document
    JOIN {plan}_chain AS c ON c.previous = r.node AND c.predicate = p.predicate
        {bucket} AND c.constant BETWEEN p.least AND p.greatest
)
SELECT count(*) FROM reached AS r JOIN {plan}_end AS e ON e.node = r.node
"""

_UNROLLED = "SELECT count(*) FROM probe AS p1 JOIN unrolled AS u ON " + " JOIN ".join(
    (f"probe AS p{place} ON p{place}.document = p1.document AND " if place > 1 else "")
    + f"u.predicate_{place} = p{place}.predicate AND u.constant_{place} BETWEEN p{place}.least AND p{place}.greatest"
    for place in range(1, _PREDICATES + 1)
)


class SqlPlans:
    """Subscriptions and messages in the tables of all plans."""

    def __init__(self, database: Literal["sqlite", "duckdb"], subscriptions: Iterable[str], messages: Iterable[bytes]):
        self._dialect = database
        self._raw: Any = sqlite3.connect(":memory:") if database == "sqlite" else duckdb.connect()
        constants = np.array([re.findall(r"\d+", text) for text in subscriptions], np.int64)
        self._greatest = constants.max(axis=0)
        self._nodes: dict[Plan, list[int]] = {}
        for plan in PLANS[:3]:
            self._make_chains(plan, constants)
        unrolled: dict[str, Any] = {}
        for place in range(_PREDICATES):
            unrolled[f"predicate_{place + 1}"] = np.full(len(constants), place)
            unrolled[f"constant_{place + 1}"] = constants[:, place]
        self._make("unrolled", unrolled | {"number": np.arange(len(constants))})

        values = np.array([re.findall(rb"\d+", text) for text in messages], np.int64)
        document = np.arange(len(values))
        symbol, price, volume = values.T
        none, most = np.zeros_like(symbol), np.full_like(symbol, _MOST)
        satisfied = [(symbol, symbol), (none, price), (price, most), (none, volume), (volume, most)]
        self._make("message", {"document": document})
        probe = {
            "document": np.tile(document, _PREDICATES),
            "predicate": np.repeat(np.arange(_PREDICATES), len(document)),
            "least": np.concatenate([least for least, _ in satisfied]),
            "greatest": np.concatenate([greatest for _, greatest in satisfied]),
        }
        self._make("probe", probe)
        self._make("bucket_probe", self._in_buckets(probe))
        self._messages = len(values)
        shares = [self._share(constants[:, place], *both) for place, both in enumerate(satisfied)]
        self._reached = np.cumprod(shares)

    def _bucket(self, predicate: Any, constant: Any) -> Any:
        greatest = self._greatest[predicate]
        return np.clip(constant, 0, greatest) * _BUCKETS // (greatest + 1)

    def _in_buckets(self, probe: dict[str, Any]) -> dict[str, Any]:
        """Each interval once for every bucket that it touches."""
        first, last = (self._bucket(probe["predicate"], probe[side]) for side in ("least", "greatest"))
        count = last - first + 1
        at = np.repeat(np.arange(len(first)), count)
        bucket = first[at] + np.arange(len(at)) - np.repeat(np.cumsum(count) - count, count)
        rows = {name: column[at] for name, column in probe.items()}
        return {"document": rows.pop("document"), "predicate": rows.pop("predicate"), "bucket": bucket, **rows}

    @staticmethod
    def _share(constants: Any, least: Any, greatest: Any) -> float:
        """The share of constants that a message satisfies, on average."""
        ordered = np.sort(constants)
        found = np.searchsorted(ordered, greatest, "right") - np.searchsorted(ordered, least, "left")
        return float(found.mean() / len(constants))

    def rows(self, plan: Plan) -> float:
        """How many rows of subscriptions a plan reads by the cost model, in which predicates are independent."""
        if plan == "unrolled":
            return float(self._messages * self._nodes["recursive"][0] * self._reached[0])
        return float(self._messages * (np.array(self._nodes[plan]) * self._reached).sum())

    def _make_chains(self, plan: Plan, constants: Any) -> None:
        """One row for each predicate, which leads from a node to the next one; 0 is where all chains begin."""
        rows = []
        node, count = np.zeros(len(constants), np.int64), 0
        for predicate in range(_PREDICATES):
            steps = np.stack([node, constants[:, predicate]], axis=1)
            if plan != "recursive":
                steps, place = np.unique(steps, axis=0, return_inverse=True)
            else:
                place = np.arange(len(steps))
            numbers = count + 1 + np.arange(len(steps))
            rows.append(np.stack([steps[:, 0], np.full(len(steps), predicate), steps[:, 1], numbers], axis=1))
            node, count = numbers[place.reshape(-1)], count + len(steps)
        self._nodes[plan] = [len(steps) for steps in rows]
        previous, predicates, constant, numbers = np.concatenate(rows).T
        chain = {"previous": previous, "predicate": predicates}
        if plan == "buckets":
            chain["bucket"] = self._bucket(predicates, constant)
        self._make(f"{plan}_chain", {**chain, "constant": constant, "node": numbers})
        self._make(f"{plan}_end", {"node": node, "number": np.arange(len(node))})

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
        has_buckets = plan == "buckets"
        recursive = _RECURSIVE.format(
            plan=plan,
            probe="bucket_probe" if has_buckets else "probe",
            bucket="AND c.bucket = p.bucket" if has_buckets else "",
        )
        statement = _UNROLLED if plan == "unrolled" else recursive
        (count,) = self._raw.execute(translated(statement, self._dialect)).fetchone()
        return int(count)

    def close(self) -> None:
        """Close the database."""
        self._raw.close()
