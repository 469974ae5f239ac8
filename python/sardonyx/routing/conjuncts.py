"""Routing queries as conjunctions of linear paths with tests, the normal form of ONYX (section 4.2.1), and back."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Mapping, Sequence
from decimal import Decimal
from functools import lru_cache
from itertools import accumulate
from typing import Any, NamedTuple

import pyarrow as pa

from sardonyx import _core
from sardonyx.routing.paths import PathWriter, steps_of
from sardonyx.subscriptions import tabular

__all__ = ["Conjunct", "conjuncts_of", "filter_of"]

_EXISTS, _ANY_OF, _STREAM = "", "any of", "stream"
_BOUNDED = {">": "above", ">=": "above", "<": "below", "<=": "below"}
"""For a comparison, the operator of the conjunct that leaves its number open."""
_BETWEEN_PATHS = "\x00"
_MOST_CONJUNCTS = 64
"""The rest of a larger query is left out, which makes the query wider."""


class Conjunct(NamedTuple):
    """A condition that holds for every document that satisfies a query."""

    path: str
    """As `_core.decompose` writes it. `_ANY_OF` has several paths, and `_STREAM` has none."""
    operator: str = _EXISTS
    value: str = ""
    """An XPath literal, or the name of a stream."""

    @property
    def is_equality(self) -> bool:
        """Whether it asks for one value or stream."""
        return self.operator in ("=", _STREAM)


def conjuncts_of(rows: Sequence[Mapping[str, Any]]) -> list[tuple[Conjunct, ...]]:
    """The sorted conjuncts of routing queries, with the weaker conjuncts that they imply.

    >>> [" ".join(each).strip() for each in conjuncts_of([{"query": "/a[b > 1][not(c)]"}])[0]]
    ['/a', '/a/b', '/a/b > 1', '/a/b above']
    """
    table = pa.Table.from_pylist([{**row, "subscription_id": "1"} for row in rows], tabular.SCHEMA)
    taken = _core.decompose(table)
    leaves, conjunctions = pa.record_batch(taken["leaves"]), pa.record_batch(taken["conjunctions"])
    by_number: dict[int, set[Conjunct]] = {}
    columns = (leaves[name].to_pylist() for name in ("conjunction", "path", "operator", "text", "number"))
    for conjunction, path, operator, text, number in zip(*columns, strict=True):
        found = by_number.setdefault(conjunction, set())
        found.update(prefixes := _prefixes(path))
        if prefixes and (literal := _literal(text, number)):
            found.add(Conjunct(prefixes[-1].path, operator, literal))
    disjuncts: list[list[set[Conjunct]]] = [[] for _ in rows]
    for row, conjunction in zip(conjunctions["row"].to_pylist(), conjunctions["conjunction"].to_pylist(), strict=True):
        disjuncts[row].append(by_number.get(conjunction, set()))
    # A query without disjuncts cannot be read here, and stands for everything.
    return [_necessary(own or [set()], row.get("stream")) for row, own in zip(rows, disjuncts, strict=True)]


@lru_cache(maxsize=10_000)
def _prefixes(path: str) -> tuple[Conjunct, ...]:
    return tuple(Conjunct(prefix) for prefix in accumulate(steps_of(path)) if prefix != "/*")


def _literal(text: str | None, number: float | None) -> str | None:
    """None where XPath 1.0 has no literal for the value."""
    if text is not None:
        return next((f"{quote}{text}{quote}" for quote in "\"'" if quote not in text), None)
    if number is None or not math.isfinite(number):
        return None
    return f"{Decimal(repr(number)):f}".removesuffix(".0")


def _necessary(disjuncts: list[set[Conjunct]], stream: str | None) -> tuple[Conjunct, ...]:
    common = set.intersection(*disjuncts)
    if len(disjuncts) > 1 and all(disjuncts):
        longest = [max((steps_of(each.path) for each in sorted(own)), key=len) for own in disjuncts]
        for depth in range(1, max(map(len, longest)) + 1):
            paths = sorted({"".join(steps[:depth]) for steps in longest})
            if "/*" not in paths and common.isdisjoint(map(Conjunct, paths)):
                common.add(Conjunct(_BETWEEN_PATHS.join(paths), _ANY_OF))
    if stream is not None:
        common.add(Conjunct("", _STREAM, stream))
    kept = sorted(common)[:_MOST_CONJUNCTS]
    kept += {Conjunct(each.path, _BOUNDED[each.operator]) for each in kept if each.operator in _BOUNDED}
    return tuple(sorted(kept))


def filter_of(common: Collection[Conjunct], every: Collection[Conjunct]) -> dict[str, Any]:
    """The filter for the conjuncts that some queries have in `common`; `every` has the conjuncts of each query.

    >>> one, other = map(set, conjuncts_of([{"query": "/a[b > 1][c = 'x'][d]"}, {"query": "/a[b >= 5][c = 'x']"}]))
    >>> filter_of(one & other, one | other)["query"]
    '/a/b[. > 1] and /a/c[. = "x"]'
    """
    tests = {each for each in common if each.value and each.operator != _STREAM}
    tests |= {_weakest(each, every) for each in common if each.operator in _BOUNDED.values()}
    paths = {each for each in common if each.operator == _EXISTS}
    implied = {Conjunct(each.path) for each in tests}.union(*(_prefixes(each.path)[:-1] for each in paths))
    writer = PathWriter()
    texts = [writer.write(each.path) + _predicate(each) for each in sorted(tests | paths - implied)]
    if unions := sorted(each.path for each in common if each.operator == _ANY_OF):
        texts.append(" | ".join(map(writer.write, max(unions, key=len).split(_BETWEEN_PATHS))))
    return {
        "query": " and ".join(texts) or "/*",
        "namespaces": writer.namespaces,
        "stream": next((each.value for each in common if each.operator == _STREAM), None),
        "ignore_namespaces": writer.ignores_namespaces,
    }


def _weakest(bounded: Conjunct, every: Iterable[Conjunct]) -> Conjunct:
    sign = 1 if bounded.operator == "above" else -1
    bounds = (each for each in every if each.path == bounded.path and _BOUNDED.get(each.operator) == bounded.operator)
    return min(bounds, key=lambda each: (sign * float(each.value), "=" not in each.operator))


def _predicate(conjunct: Conjunct) -> str:
    _, operator, value = conjunct
    if operator == _EXISTS:
        return ""
    return f"[{operator}(., {value})]" if operator in ("contains", "starts-with") else f"[. {operator} {value}]"
