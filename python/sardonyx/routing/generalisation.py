"""Fewer routing queries that take at least as much: a group of queries becomes what its members have in common.

This is the content generalisation of ONYX (section 4.2.1). The groups form a tree, whose root has all queries. The
widest groups are divided for as long as the table has room. A new or withdrawn query changes the groups on one path of
the tree. A group is divided afresh only when its common conjuncts change, or half of its members.
"""

from __future__ import annotations

import heapq
import json
from collections import Counter
from collections.abc import Iterable
from functools import reduce
from itertools import chain, count
from operator import or_

from sardonyx.routing.conjuncts import Conjunct, conjuncts_of, filter_of
from sardonyx.routing.parts import needed, read_needs

__all__ = ["Generaliser", "Query"]


_AT_ONCE = 20_000
"""Queries that are taken apart together."""


class Query:
    """A routing query. Generalisers may share it; the first that has too many queries takes it apart."""

    __slots__ = ("conjuncts", "is_read", "needs", "steps", "text")

    def __init__(self, text: str) -> None:
        """`text` is a JSON object with the columns of `interests.QUERIES`, without the id."""
        self.text = text
        self.is_read = False
        self.conjuncts: tuple[Conjunct, ...] = ()
        self.needs: str | None = None
        self.steps: str | None = None


class Generaliser:
    """Keeps at most `most_queries` filters, which take every document that its queries take. Not thread-safe.

    Raises `ValueError` for a number below 1.

    >>> generaliser = Generaliser(2)
    >>> for query in ["/offer[@new]", *(f"/order[@shop = 7][item = {number}]" for number in range(9))]:
    ...     generaliser.put(Query(json.dumps({"query": query})), roots=1)
    >>> sorted(json.loads(text)["query"] for text in generaliser.table())
    ['/offer[@new]', '/order/@shop[. = 7] and /order/item']
    """

    def __init__(self, most_queries: int) -> None:
        if most_queries < 1:
            raise ValueError(f"most_queries is {most_queries}; it must be at least 1")
        self._most = most_queries
        self._roots: dict[Query, int] = {}
        self._changed: dict[Query, None] = {}
        self._tree: _Group | None = None

    @property
    def has_changed(self) -> bool:
        """Whether a query has changed since the last call of `table`."""
        return bool(self._changed)

    def put(self, query: Query, roots: int) -> None:
        """Hold a query for a bit set of roots; the empty set withdraws the query."""
        if self._roots.get(query, 0) != roots:
            self._changed[query] = None
            if roots:
                self._roots[query] = roots
            else:
                del self._roots[query]

    def table(self) -> dict[str, int]:
        """The filters, as JSON, each with the roots of the queries that it stands for."""
        changed, self._changed = self._changed, {}
        if len(self._roots) <= self._most:
            self._tree = None
            return _united((query.text, roots) for query, roots in self._roots.items())
        if self._tree is None:
            self._tree, changed = _Group(), dict.fromkeys(self._roots)
        _read([query for query in changed if not query.is_read and query in self._roots])
        for query in changed:
            if query in self._tree.members:
                self._tree.remove(query)
            if query in self._roots:
                self._tree.add(query, self._roots[query])
        return _united(group.entry() for group in _cut(self._tree, self._most))


def _read(queries: list[Query]) -> None:
    for start in range(0, len(queries), _AT_ONCE):
        some = queries[start : start + _AT_ONCE]
        rows = [json.loads(query.text) for query in some]
        for query, row, conjuncts in zip(some, rows, conjuncts_of(rows), strict=True):
            query.conjuncts, query.needs, query.steps = conjuncts, row.get("needs"), row.get("steps")
            query.is_read = True


def _united(entries: Iterable[tuple[str, int]]) -> dict[str, int]:
    found: dict[str, int] = {}
    for text, roots in entries:
        found[text] = found.get(text, 0) | roots
    return found


def _cut(tree: _Group, most: int) -> list[_Group]:
    """At most so many groups that have all queries. Groups with the fewest common equalities are divided first."""
    found: list[_Group] = []
    waiting: list[tuple[int, int, int, _Group]] = []
    order, room = count(), most - 1

    def offer(group: _Group) -> None:
        if len(group.members) == 1 or not room:
            found.append(group)
        else:
            division = group.division(most)
            heapq.heappush(waiting, (division.equalities, len(division.groups), next(order), group))

    offer(tree)
    while waiting:
        _, size, _, group = heapq.heappop(waiting)
        if size - 1 > room:
            found.append(group)
        else:
            room -= size - 1
            for smaller in group.division(most).groups.values():
                offer(smaller)
    return found


class _Tally:
    """How many members of a group have each conjunct, set of roots, needed line and list of steps."""

    __slots__ = ("conjuncts", "lines", "roots", "steps")

    def __init__(self, members: dict[Query, int]) -> None:
        self.conjuncts = Counter(chain.from_iterable(query.conjuncts for query in members))
        self.roots = Counter(members.values())
        self.lines = Counter(chain.from_iterable(map(_lines, members)))
        self.steps = Counter(query.steps for query in members)

    def change(self, query: Query, roots: int, by: int) -> None:
        _count(self.conjuncts, query.conjuncts, by)
        _count(self.roots, (roots,), by)
        _count(self.lines, _lines(query), by)
        _count(self.steps, (query.steps,), by)

    def needs(self) -> dict[str, str | None]:
        """The columns `needs` and `steps` for all members."""
        if None in self.lines:
            return {}
        lines = frozenset(filter(None, self.lines))
        fewer = needed([lines])
        steps = next(iter(self.steps)) if len(self.steps) == 1 and fewer == lines else None
        return {"needs": "\n".join(sorted(fewer)), "steps": steps}


def _lines(query: Query) -> Iterable[str | None]:
    """None stands for the whole document."""
    lines = read_needs(query.needs)
    return (None,) if lines is None else lines


def _count[T](counts: Counter[T], keys: Iterable[T], by: int) -> None:
    for key in keys:
        if total := counts.get(key, 0) + by:
            counts[key] = total
        else:
            counts.pop(key)


class _Group:
    """Queries with their roots. All else is computed when it is first asked for, and then kept up to date."""

    __slots__ = ("_common", "_division", "_entry", "_tally", "members")

    def __init__(self) -> None:
        self.members: dict[Query, int] = {}
        self._tally: _Tally | None = None
        self._common: frozenset[Conjunct] | None = None
        self._entry: tuple[str, int] | None = None
        self._division: _Division | None = None

    def add(self, query: Query, roots: int) -> None:
        self.members[query] = roots
        self._note(query, roots, 1)
        if self._division is not None:
            self._division.add(query, roots)

    def remove(self, query: Query) -> None:
        self._note(query, self.members.pop(query), -1)
        if self._division is not None:
            self._division.remove(query)

    def _note(self, query: Query, roots: int, by: int) -> None:
        self._common = self._entry = None
        if self._tally is not None:
            self._tally.change(query, roots, by)
        if self._division is not None:
            self._division.changes += 1
            if 2 * self._division.changes > len(self.members):
                self._division = None

    def tally(self) -> _Tally:
        if self._tally is None:
            self._tally = _Tally(self.members)
        return self._tally

    def common(self) -> frozenset[Conjunct]:
        if self._common is None:
            counts, member = self.tally().conjuncts, next(reversed(self.members))
            self._common = frozenset(each for each in member.conjuncts if counts[each] == len(self.members))
        return self._common

    def division(self, most: int) -> _Division:
        if self._division is None or self._division.common != self.common():
            self._division = _Division(self, most)
        return self._division

    def entry(self) -> tuple[str, int]:
        """The filter that stands for the members, and their roots."""
        if len(self.members) == 1:
            ((query, roots),) = self.members.items()
            return query.text, roots
        if self._entry is None:
            tally = self.tally()
            row = filter_of(self.common(), tally.conjuncts) | tally.needs()
            self._entry = json.dumps(row), reduce(or_, tally.roots)
        return self._entry


class _Division:
    """The members of a group in smaller groups, each of which has one more conjunct in common, or a single member.

    If all members ask for one of a few values at the same path, that value decides: such groups tend to exclude each
    other. Otherwise each member goes by its most frequent conjunct, which makes few groups.
    """

    __slots__ = ("_counts", "_keys", "_path", "changes", "common", "equalities", "groups")

    def __init__(self, group: _Group, most: int) -> None:
        self.common, self._counts = group.common(), group.tally().conjuncts
        self.equalities = sum(each.is_equality for each in self.common)
        self.changes = 0
        self.groups: dict[Conjunct | Query, _Group] = {}
        self._keys: dict[Query, Conjunct | Query] = {}
        values: dict[str, list[int]] = {}
        for conjunct, members in self._counts.items():
            if conjunct.is_equality and conjunct not in self.common:
                values.setdefault(conjunct.path, []).append(members)
        paths = [path for path, counts in values.items() if len(counts) <= most and sum(counts) >= len(group.members)]
        self._path = min(paths, key=lambda path: (len(values[path]), path), default=None)
        for query, roots in group.members.items():
            self.add(query, roots)

    def add(self, query: Query, roots: int) -> None:
        own = [each for each in query.conjuncts if each not in self.common]
        own = [each for each in own if each.path == self._path and each.is_equality] or own
        key = self._keys[query] = max(own, key=self._counts.__getitem__) if own else query
        if key not in self.groups:
            self.groups[key] = _Group()
        self.groups[key].add(query, roots)

    def remove(self, query: Query) -> None:
        group = self.groups[key := self._keys.pop(query)]
        group.remove(query)
        if not group.members:
            del self.groups[key]
