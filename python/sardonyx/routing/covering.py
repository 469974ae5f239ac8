"""Which routing queries cover others: every document that satisfies the covered one satisfies its coverer.

The test is sound but incomplete. It embeds the coverer's conditions in those of the other query, with
the same steps: `/order[total > 10]` covers `/order[total > 20][vip]/item`, but `//order` does not cover `/order`.
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import islice, product
from typing import Any, Generic, NamedTuple, TypeVar

import pyarrow as pa

from sardonyx import _core
from sardonyx.routing.parts import read_needs
from sardonyx.routing.paths import steps_of
from sardonyx.settings import Limits
from sardonyx.subscriptions import tabular

__all__ = ["Coverers", "Shape", "shapes_of"]

T = TypeVar("T")

_BUCKET = 8
"""Coverers that are kept for one condition, which bounds the tests for a new query."""
_MOST_EMBEDDINGS = 64
_ANY_ROOT = ("/*",)
_COMPARE: Mapping[str, Callable[[float, float], bool]] = {
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}

_steps = lru_cache(maxsize=10_000)(steps_of)


class _Leaf(NamedTuple):
    steps: tuple[str, ...]
    operator: str
    value: str | float | None
    branches: tuple[tuple[int, int], ...]
    """The step and the number of each branch above it."""

    def implies(self, other: _Leaf) -> bool:
        if other.operator == "exists":
            return self.steps[: len(other.steps)] == other.steps
        mine, theirs = self.value, other.value
        if self.steps != other.steps:
            return False
        if self.operator == other.operator and mine == theirs:
            return True
        if isinstance(mine, float) and isinstance(theirs, float) and other.operator in _COMPARE:
            return self.operator[0] in ("=", other.operator[0]) and _COMPARE[other.operator](mine, theirs)
        if isinstance(mine, str) and isinstance(theirs, str) and self.operator != "!=":
            if other.operator == "contains":
                return theirs in mine
            return other.operator == "starts-with" and self.operator != "contains" and mine.startswith(theirs)
        return False

    def shared(self, other: _Leaf) -> int:
        """The last step at which both have to pass through the same node."""
        root = 0 if self.steps[0].startswith("//") or other.steps[0].startswith("//") else 1
        return max([root, *(branch[0] for branch in self.branches if branch in other.branches)])


_Conjunction = tuple[_Leaf, ...]


class Shape(NamedTuple):
    """A routing query, taken apart."""

    necessary: tuple[_Conjunction, ...]
    """A document that satisfies the query satisfies one of these."""
    sufficient: tuple[_Conjunction, ...]
    """A document that satisfies one of these satisfies the query."""
    stream: str | None
    needs: frozenset[str] | None
    steps: str | None

    def covers(self, other: Shape) -> bool:
        """Whether a link that carries what this query wants also carries what the other one wants."""
        if self.stream not in (None, other.stream):
            return False
        if self.needs is not None and (other.needs is None or other.steps != self.steps or other.needs - self.needs):
            return False
        return all(any(_embeds(wide, narrow) for wide in self.sufficient) for narrow in other.necessary)

    @property
    def size(self) -> tuple[int, int]:
        """As a rule, smaller for a coverer than for what it covers."""
        leaves = min(self.necessary, key=len)
        return len(leaves), sum(len(leaf.steps) + (leaf.operator != "exists") for leaf in leaves)


def _embeds(wide: _Conjunction, narrow: _Conjunction) -> bool:
    choices = []
    for leaf in wide:
        steps, is_prefix = leaf.steps, leaf.operator == "exists"
        implying = [each for each in narrow if (is_prefix or each.steps == steps) and each.implies(leaf)]
        if not implying:
            return False
        choices.append(implying)
    pairs = [(one, other, wide[one].shared(wide[other])) for one in range(len(wide)) for other in range(one)]
    return any(
        all(chosen[one] is chosen[other] or chosen[one].shared(chosen[other]) >= step for one, other, step in pairs)
        for chosen in islice(product(*choices), _MOST_EMBEDDINGS)
    )


def shapes_of(rows: Sequence[Mapping[str, Any]], limits: Limits) -> list[Shape]:
    """The shapes of routing queries, which have the columns of `interests.QUERIES` without ids.

    >>> wide, narrow = shapes_of([{"query": "/a[b > 1]"}, {"query": "/a[b = 2]/c"}], Limits())
    >>> wide.covers(narrow), narrow.covers(wide)
    (True, False)
    """
    table = pa.Table.from_pylist([{**row, "subscription_id": "1"} for row in rows], tabular.SCHEMA)
    taken = {name: pa.record_batch(part) for name, part in _core.decompose(table, limits.for_core()).items()}

    def columns(part: str, *names: str) -> Iterator[tuple[Any, ...]]:
        return zip(*(taken[part][name].to_pylist() for name in names), strict=True)

    parents = {(number, own): parent for number, own, parent in columns("branches", "conjunction", "branch", "parent")}
    leaves: dict[int, list[_Leaf]] = {}
    unread = set()
    for number, branch, path, branch_steps, test, text, value in columns(
        "leaves", "conjunction", "branch", "path", "branch_steps", "operator", "text", "number"
    ):
        branches, above = [], branch
        for step in reversed(branch_steps):
            branches.append((step, above))
            above = parents.get((number, above), 0)
        steps = _steps(path)
        if not steps:
            unread.add(number)
        elif (steps, test) != (_ANY_ROOT, "exists"):
            leaves.setdefault(number, []).append(_Leaf(steps, test, value if text is None else text, tuple(branches)))
    necessary: list[list[_Conjunction]] = [[] for _ in rows]
    sufficient: list[list[_Conjunction]] = [[] for _ in rows]
    for row, number, is_exact in columns("conjunctions", "row", "conjunction", "exact"):
        necessary[row].append(conjunction := tuple(leaves.get(number, ())))
        # A router that can read the sharper filter takes fewer documents than `query` says.
        if is_exact and number not in unread and not rows[row].get("sharper"):
            sufficient[row].append(conjunction)
    return [
        Shape(tuple(wide) or ((),), tuple(exact), row.get("stream"), read_needs(row.get("needs")), row.get("steps"))
        for row, wide, exact in zip(rows, necessary, sufficient, strict=True)
    ]


class Coverers(Generic[T]):
    """An index of queries that may cover others; each is kept under one of its conditions, if there is room."""

    def __init__(self) -> None:
        self._buckets: dict[Hashable, dict[T, Shape]] = {}
        self._keys: dict[T, list[Hashable]] = {}

    def near(self, shape: Shape) -> dict[T, Shape]:
        """The queries that may cover this one; among them are those that differ from it only in their ranges."""
        keys: dict[Hashable, None] = {(): None}
        for leaf in shape.necessary[0]:
            keys |= dict.fromkeys(leaf.steps[:length] for length in range(1, len(leaf.steps) + 1))
            keys[_key(leaf)] = None
        return {query: its for key in keys for query, its in self._buckets.get(key, {}).items()}

    def add(self, query: T, shape: Shape) -> None:
        """Keep a query."""
        if query in self._keys:
            return
        for conjunction in shape.sufficient:
            equalities = [_key(leaf) for leaf in conjunction if leaf.operator == "="]
            keys = equalities or [leaf.steps for leaf in conjunction] or [()]
            key = min(keys, key=lambda each: len(self._buckets.get(each, ())))
            if len(bucket := self._buckets.setdefault(key, {})) < _BUCKET and query not in bucket:
                bucket[query] = shape
                self._keys.setdefault(query, []).append(key)

    def discard(self, query: T) -> None:
        """Forget a query, if it is kept."""
        for key in self._keys.pop(query, ()):
            del self._buckets[key][query]
            if not self._buckets[key]:
                del self._buckets[key]


def _key(leaf: _Leaf) -> Hashable:
    return (leaf.steps, leaf.value) if leaf.operator == "=" else leaf.steps
