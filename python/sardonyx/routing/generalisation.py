"""Fewer routing queries that take at least as much: first without predicates, then with shorter paths."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

import pyarrow as pa

from sardonyx import _core
from sardonyx.routing.paths import query_of, shortened, steps_of
from sardonyx.subscriptions import tabular

__all__ = ["generalised"]

Paths = frozenset[tuple[str, ...]]
"""Paths, of which a document has at least one if it satisfies the query; an empty path is the document itself."""

_ANY: Paths = frozenset({()})


@dataclass(frozen=True, slots=True)
class _Query:
    """A query, or what has taken the place of several."""

    row: dict[str, Any] | None
    """As it was given; None for a wider one."""
    stream: str | None
    paths: Paths
    needs: str | None
    """What they need of documents, as lines; None for everything."""

    def written(self) -> dict[str, Any]:
        if self.row is not None:
            return self.row
        query, namespaces, ignores = ("/*", None, False) if () in self.paths else query_of(self.paths)
        return {
            "query": query,
            "language": None,
            "namespaces": namespaces,
            "stream": self.stream,
            "ignore_namespaces": ignores,
            "notify_empty": False,
            "needs": self.needs,
        }


def generalised(queries: list[dict[str, Any]], most_queries: int) -> list[dict[str, Any]]:
    """At most so many filters, which together take every document that these take.

    Those that differ least become one first: where many ask for the same path with different predicates, the path is
    left; if there are still too many, paths lose their last steps, and in the end streams. Queries are rows of
    `tabular.SCHEMA` without ids. Raises `ValueError` for a number below 1.

    >>> orders = [{"query": f"/order[item = {number}]"} for number in range(9)]
    >>> [one["query"] for one in generalised([*orders, {"query": "/offer[@new]"}], 2)]
    ['/offer[@new]', '/order/item']
    """
    if most_queries < 1:
        raise ValueError(f"most_queries is {most_queries}; it must be at least 1")
    paths = _necessary_paths(queries)
    found = [_Query(row, row.get("stream"), own, row.get("needs")) for row, own in zip(queries, paths, strict=True)]
    deepest = max((len(steps) for own in paths for steps in own), default=0)
    for depth in range(deepest, -1, -1):
        found = _fewer(found, most_queries, partial(_cut, depth=depth))
    found = _fewer(found, most_queries, _everything)
    return [query.written() for query in found]


def _necessary_paths(queries: list[dict[str, Any]]) -> list[Paths]:
    """For each query the longest path of each of its conjunctions."""
    rows = [{**row, "subscription_id": str(number)} for number, row in enumerate(queries)]
    taken = _core.decompose(pa.Table.from_pylist(rows, schema=tabular.SCHEMA))
    leaves = pa.record_batch(taken["leaves"])
    longest: dict[int, tuple[str, ...]] = {}
    for number, path in zip(leaves["conjunction"].to_pylist(), leaves["path"].to_pylist(), strict=True):
        steps = steps_of(path)
        if len(steps) > len(longest.get(number, ())):
            longest[number] = steps
    paths: list[set[tuple[str, ...]]] = [set() for _ in queries]
    conjunctions = pa.record_batch(taken["conjunctions"])
    for row, number in zip(conjunctions["row"].to_pylist(), conjunctions["conjunction"].to_pylist(), strict=True):
        paths[row].add(longest.get(number, ()))
    # What has no conjunctions cannot be read here: it stands for everything.
    return [frozenset(one) or _ANY for one in paths]


def _together(needs: Iterable[str | None]) -> str | None:
    """What several queries need."""
    texts = set(needs)
    return None if None in texts else "\n".join(sorted({line for text in texts if text for line in text.split("\n")}))


def _everything(query: _Query) -> _Query:
    return _Query(None, None, _ANY, query.needs)


def _cut(query: _Query, depth: int) -> _Query:
    return _Query(None, query.stream, frozenset(shortened(steps, depth) for steps in query.paths), query.needs)


def _fewer(queries: list[_Query], most: int, widen: Callable[[_Query], _Query]) -> list[_Query]:
    """Put wider queries in the place of those that they stand for, the largest groups first, until few are left."""
    left = len(queries)
    if left <= most:
        return queries
    groups: defaultdict[Hashable, list[_Query]] = defaultdict(list)
    for query in queries:
        wider = widen(query)
        groups[wider.stream or "", wider.stream is None, wider.paths].append(query)
    found: list[_Query] = []
    for group in sorted(groups.values(), key=len, reverse=True):
        if left > most and len(group) > 1:
            left -= len(group) - 1
            found.append(replace(widen(group[0]), needs=_together(query.needs for query in group)))
        else:
            found += group
    return sorted(found, key=lambda query: (query.row is None, len(query.paths)))
