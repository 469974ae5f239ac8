"""Which routing queries cover others: every document that satisfies the covered one satisfies its coverer.

The test is sound but incomplete. It embeds the coverer's conditions in those of the other query, with
the same steps: `/order[total > 10]` covers `/order[total > 20][vip]/item`, but `//order` does not cover `/order`.

Queries that differ only in their constants share a *form*. Embeddings are sought once for each pair of forms, which
leaves a few comparisons of constants for each pair of queries.
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import accumulate, count, islice, pairwise, product
from typing import Any, NamedTuple

import pyarrow as pa

from sardonyx import _core
from sardonyx.routing import entries
from sardonyx.routing.parts import read_needs
from sardonyx.routing.paths import steps_of
from sardonyx.settings import Limits

__all__ = ["Coverers", "Shape", "shapes_of"]


_BUCKET = 8
"""Coverers that are kept for one condition, which bounds the tests for a new query."""
_MOST_EMBEDDINGS = 64
_FORMS = 8_192
"""Forms that a cache keeps."""
_ANY_ROOT = ("/*",)
_COMPARE: Mapping[str, Callable[[float, float], bool]] = {
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}

_steps = lru_cache(maxsize=10_000)(steps_of)

_Constants = tuple[Any, ...]
_Test = Callable[[_Constants, _Constants], bool]
"""A condition on the constants of a wide query and of a narrow one."""


def _always(_wide: _Constants, _narrow: _Constants) -> bool:
    return True


def _never(_wide: _Constants, _narrow: _Constants) -> bool:
    return False


def _all(tests: Iterable[_Test]) -> _Test:
    left = []
    for test in tests:
        if test is _never:
            return _never
        if test is not _always:
            left.append(test)

    def hold(wide: _Constants, narrow: _Constants) -> bool:
        for test in left:  # noqa: SIM110  a generator would take longer than the tests
            if not test(wide, narrow):
                return False
        return True

    return hold if len(left) > 1 else left[0] if left else _always


def _any(tests: Iterable[_Test]) -> _Test:
    left = [test for test in tests if test is not _never]
    if len(left) > 1:
        return lambda wide, narrow: any(test(wide, narrow) for test in left)
    return left[0] if left else _never


class _Leaf(NamedTuple):
    steps: tuple[str, ...]
    operator: str
    is_text: bool
    slot: int
    """The place of its constant among those of the query."""
    branches: tuple[tuple[int, int], ...]
    """The step and the number of each branch above it."""

    def implies(self, other: _Leaf) -> _Test:
        if other.operator == "exists":
            return _always if self.steps[: len(other.steps)] == other.steps else _never
        if self.steps != other.steps or self.is_text != other.is_text or not (holds := self._relation(other.operator)):
            return _never
        mine, theirs = self.slot, other.slot
        return lambda wide, narrow: holds(narrow[mine], wide[theirs])

    def _relation(self, implied: str) -> Callable[[Any, Any], bool] | None:
        """How its constant has to compare with that of a leaf with the `implied` operator."""
        if implied in _COMPARE and self.operator[0] in ("=", implied[0]):
            return _COMPARE[implied[0] + "=" if self.operator == implied else implied]
        if implied == "contains" and self.operator != "!=":
            return operator.contains
        if implied == "starts-with" and self.operator in ("=", implied):
            return str.startswith
        return operator.eq if self.operator == implied else None

    def shared(self, other: _Leaf) -> int:
        """The last step at which both have to pass through the same node."""
        root = 0 if self.steps[0].startswith("//") or other.steps[0].startswith("//") else 1
        return max([root, *(branch[0] for branch in self.branches if branch in other.branches)])


_Conjunction = tuple[_Leaf, ...]
_Branches = tuple[tuple[int, int], ...]
"""The parent and the step of each branch of a conjunction."""
_Signature = tuple[tuple[bool, _Branches, tuple[tuple[str, str, bool, int], ...]], ...]
"""For each conjunction: whether it is exact, its branches, and the first arguments of `_leaf` for each leaf."""


class _Form:
    """A routing query without its constants."""

    __slots__ = ("equalities", "homes", "necessary", "size", "sufficient")

    def __init__(self, signature: _Signature, has_sharper: bool) -> None:
        self.necessary: list[_Conjunction] = []
        """A document that satisfies the query satisfies one of these."""
        self.sufficient: list[_Conjunction] = []
        """A document that satisfies one of these satisfies the query."""
        slots = count()
        for is_exact, branches, leaves in signature:
            found = [_leaf(*leaf, branches, next(slots)) for leaf in leaves]
            kept = tuple(leaf for leaf in found if leaf.steps and (leaf.steps, leaf.operator) != (_ANY_ROOT, "exists"))
            self.necessary.append(kept)
            # A router that can read the sharper filter takes fewer documents than `query` says.
            if is_exact and not has_sharper and all(leaf.steps for leaf in found):
                self.sufficient.append(kept)
        self.necessary = self.necessary or [()]
        fewest = min(self.necessary, key=len)
        self.size = len(fewest), sum(len(leaf.steps) + (leaf.operator != "exists") for leaf in fewest)
        """As a rule, smaller for a coverer than for what it covers."""
        self.equalities = _equalities(self.necessary[0])
        self.homes = [(_equalities(each), tuple(leaf.steps for leaf in each) or ((),)) for each in self.sufficient]
        """For each sufficient conjunction, the equalities and the paths under which `Coverers` may keep it."""


_form = lru_cache(maxsize=_FORMS)(_Form)


@lru_cache(maxsize=_FORMS)
def _leaf(path: str, test: str, is_text: bool, branch: int, branches: _Branches, slot: int) -> _Leaf:
    above = []
    while branch:
        parent, step = branches[branch - 1]
        above.append((step, branch))
        branch = parent
    return _Leaf(_steps(path), test, is_text, slot, tuple(above))


def _equalities(conjunction: _Conjunction) -> tuple[tuple[tuple[str, ...], int], ...]:
    return tuple((leaf.steps, leaf.slot) for leaf in conjunction if leaf.operator == "=")


@lru_cache(maxsize=_FORMS)
def _covering(wide: _Form, narrow: _Form) -> _Test:
    return _all(_any([_embedding(each, other) for each in wide.sufficient]) for other in narrow.necessary)


def _embedding(wide: _Conjunction, narrow: _Conjunction) -> _Test:
    choices = []
    for leaf in wide:
        if not (implying := [(each, test) for each in narrow if (test := each.implies(leaf)) is not _never]):
            return _never
        choices.append(implying)
    pairs = [(one, other, wide[one].shared(wide[other])) for one in range(len(wide)) for other in range(one)]

    def meet(chosen: Sequence[_Leaf]) -> bool:
        return all(chosen[a] is chosen[b] or chosen[a].shared(chosen[b]) >= step for a, b, step in pairs)

    def search(own: _Constants, others: _Constants) -> bool:
        left = ([leaf for leaf, test in implying if test(own, others)] for implying in choices)
        return any(map(meet, islice(product(*left), _MOST_EMBEDDINGS)))

    if any(len(implying) > 1 for implying in choices):
        return search
    return _all(test for [(_, test)] in choices) if meet([leaf for [(leaf, _)] in choices]) else _never


@dataclass(slots=True)
class Shape:
    """A routing query, taken apart."""

    form: _Form
    constants: _Constants
    stream: str | None
    needs: frozenset[str] | None
    steps: str | None

    def covers(self, other: Shape) -> bool:
        """Whether a link that carries what this query wants also carries what the other one wants."""
        if self.stream not in (None, other.stream):
            return False
        if self.needs is not None and (other.needs is None or other.steps != self.steps or other.needs - self.needs):
            return False
        return _covering(self.form, other.form)(self.constants, other.constants)


def shapes_of(rows: Sequence[Mapping[str, Any]], limits: Limits) -> list[Shape]:
    """The shapes of routing queries, which have the columns of `interests.QUERIES` without ids.

    >>> wide, narrow = shapes_of([{"query": "/a[b > 1]"}, {"query": "/a[b = 2]/c"}], Limits())
    >>> wide.covers(narrow), narrow.covers(wide)
    (True, False)
    """
    taken = _core.decompose(entries.table_of(rows, ["1"] * len(rows)), limits.for_core())
    owners, are_exact = _columns(taken["conjunctions"], "row", "exact")
    of_branches, parents, depths = _columns(taken["branches"], "conjunction", "parent", "depth")
    of_leaves, paths, tests, below, texts, numbers = _columns(
        taken["leaves"], "conjunction", "path", "operator", "branch", "text", "number"
    )
    leaves = tuple(zip(paths, tests, [text is not None for text in texts], below, strict=True))
    constants = tuple(number if text is None else text for text, number in zip(texts, numbers, strict=True))
    branches = tuple(zip(parents, depths, strict=True))
    leaves_at, branches_at = _offsets(of_leaves, len(owners)), _offsets(of_branches, len(owners))
    conjunctions = (
        (is_exact, branches[branches_at[at] : branches_at[at + 1]], leaves[leaves_at[at] : leaves_at[at + 1]])
        for at, is_exact in enumerate(are_exact)
    )
    return [
        Shape(
            _form(tuple(islice(conjunctions, end - start)), bool(row.get("sharper"))),
            constants[leaves_at[start] : leaves_at[end]],
            row.get("stream"),
            read_needs(row.get("needs")),
            row.get("steps"),
        )
        for row, (start, end) in zip(rows, pairwise(_offsets(owners, len(rows))), strict=True)
    ]


def _columns(batch: pa.RecordBatch, *names: str) -> list[list[Any]]:
    return [batch[name].to_pylist() for name in names]


def _offsets(groups: Iterable[int], number: int) -> list[int]:
    """Where each of a `number` of groups begins and the last one ends, given the ascending group of each item."""
    sizes = [0] * number
    for group in groups:
        sizes[group] += 1
    return [0, *accumulate(sizes)]


class Coverers[T]:
    """An index of queries that may cover others; each is kept under one of its conditions, if there is room."""

    def __init__(self) -> None:
        self._buckets: dict[Hashable, tuple[T, ...]] = {}
        """By a path, or by the path and the constant of an equality."""
        self._shapes: dict[T, Shape] = {}
        self._on_paths = lru_cache(maxsize=_FORMS)(self._find_on_paths)

    def related(self, shape: Shape) -> list[tuple[T, bool]]:
        """Queries that cover this one (True), or else are covered by it, such as those with a narrower range."""
        own, near, found = shape.constants, [], []
        for query, its, is_wider, is_narrower in self._on_paths(shape.form):
            if is_wider(its, own) or is_narrower(own, its):
                near.append(query)
        for steps, slot in shape.form.equalities:
            near += self._buckets.get((steps, own[slot]), ())
        for query in near:
            other = self._shapes[query]
            if (covers := other.covers(shape)) or shape.covers(other):
                found.append((query, covers))
        return found

    def _find_on_paths(self, form: _Form) -> list[tuple[T, _Constants, _Test, _Test]]:
        paths = [(), *(leaf.steps[: last + 1] for leaf in form.necessary[0] for last in range(len(leaf.steps)))]
        found = []
        for query in dict.fromkeys(query for path in paths for query in self._buckets.get(path, ())):
            other = self._shapes[query]
            if (tests := (_covering(other.form, form), _covering(form, other.form))) != (_never, _never):
                found.append((query, other.constants, *tests))
        return found

    def add(self, query: T, shape: Shape) -> None:
        """Keep a query."""
        if query in self._shapes:
            return
        for equalities, paths in shape.form.homes:
            keys: Sequence[Hashable] = [(steps, shape.constants[slot]) for steps, slot in equalities] or paths
            key = keys[0] if len(keys) == 1 else min(keys, key=lambda each: len(self._buckets.get(each, ())))
            if len(bucket := self._buckets.get(key, ())) < _BUCKET and query not in bucket:
                self._buckets[key], self._shapes[query] = (*bucket, query), shape
                if not equalities:
                    self._on_paths.cache_clear()

    def discard(self, query: T) -> None:
        """Forget a query, if it is kept."""
        if (shape := self._shapes.pop(query, None)) is None:
            return
        for equalities, paths in shape.form.homes:
            for key in [(steps, shape.constants[slot]) for steps, slot in equalities] or paths:
                if others := tuple(each for each in self._buckets.pop(key, ()) if each != query):
                    self._buckets[key] = others
            if not equalities:
                self._on_paths.cache_clear()
