"""Parts of a population that is too large for one host, so that a document has to visit few of them.

A document seldom has two values where it has one place for them: whoever asks for `@region = 'north'` and whoever asks
for `@region = 'south'` never want the same document, if it has one region. So subscriptions are put into partitions by
the constants that they compare such *exclusive* paths with, and a document visits the partitions of its own values.
This is PEP, partitioning based on exclusiveness patterns (Diao, Rizvi and Franklin, VLDB 2004, section 4.4).
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Iterable
from dataclasses import dataclass
from functools import cached_property
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.inputs import payloads

__all__ = ["ExclusivePath", "Partitions"]

_NUMBER = re.compile(r"[ \t\r\n]*(-?(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+))[ \t\r\n]*")


@dataclass(frozen=True, slots=True)
class ExclusivePath:
    """A path on which documents have one value as a rule, and the partitions of those who ask for one."""

    path: str
    """The path, as `_core.decompose` writes it."""
    first: int
    """The first of its partitions."""
    count: int
    """How many it has."""


@dataclass(frozen=True)
class Partitions:
    """Where subscriptions are, and where documents have to go.

    >>> regions = ["north", "south", "east", "west"] * 5
    >>> queries = [f"/order[@region = '{region}']" for region in regions]
    >>> orders = pa.table({"subscription_id": list(map(str, range(20))), "query": queries})
    >>> partitions = Partitions.of(orders, count=9, most_paths=1)
    >>> partitions.paths
    (ExclusivePath(path='/order/@region', first=1, count=8),)
    >>> (visited,) = partitions.visited(["<order region='south'/>"])
    >>> len(visited), partitions.place(orders).to_pylist()[1] in visited
    (2, True)
    """

    count: int
    """How many partitions there are, from 0."""
    rest: int
    """The first so many hold subscriptions that compare no exclusive path; every document visits them."""
    paths: tuple[ExclusivePath, ...]
    """The exclusive paths, the one that most subscriptions ask for first."""

    @classmethod
    def of(cls, subscriptions: pa.Table, count: int, most_paths: int = 10) -> Partitions:
        """Partition a subscription set: the paths that cover most of it, and partitions by how much each covers.

        `subscriptions` has the columns of `tabular.SCHEMA`. Raises `ValueError` for less than two partitions.
        """
        if count < 2:
            raise ValueError(f"count is {count}; there must be at least 2 partitions")
        left = _comparisons(subscriptions)
        covered: list[tuple[str, int]] = []
        while left.num_rows and len(covered) < min(most_paths, count - 1):
            counts = left.group_by("path").aggregate([("row", "count_distinct")])
            best = (
                counts.sort_by([("row_count_distinct", "descending"), ("path", "ascending")]).slice(0, 1).to_pylist()[0]
            )
            covered.append((best["path"], best["row_count_distinct"]))
            rows = left.filter(pc.equal(left["path"], best["path"]))["row"]
            left = left.filter(pc.invert(pc.is_in(left["row"], value_set=rows.combine_chunks())))
        rest = subscriptions.num_rows - sum(size for _, size in covered)
        shares = _shares([rest, *(size for _, size in covered)], count)
        paths, first = [], shares[0]
        for (path, _), share in zip(covered, shares[1:], strict=True):
            paths.append(ExclusivePath(path, first, share))
            first += share
        return cls(first, shares[0], tuple(paths))

    def place(self, subscriptions: pa.Table) -> pa.Array:
        """The partition of each subscription (int32), also of one that came later."""
        names = subscriptions.column_names
        ids = subscriptions["subscription_id" if "subscription_id" in names else "id"].to_pylist()
        placed = [zlib.crc32(name.encode()) % self.rest for name in ids]
        compared = _comparisons(subscriptions)
        # The first path that a subscription compares counts, so later ones are written first.
        for one in reversed(self.paths):
            own = compared.filter(pc.equal(compared["path"], one.path))
            for row, text, number in zip(*(own[name].to_pylist() for name in ("row", "text", "number")), strict=True):
                placed[row] = _bucket(one, text, number)
        return pa.array(placed, pa.int32())

    def visited(self, documents: Any) -> list[set[int]]:
        """The partitions that may have something for each document, given as `Broker.match_batch` takes them.

        For one that is not well-formed there are none.
        """
        found: list[set[int]] = []
        for part in payloads.many(documents).parts:
            here = [set(range(self.rest)) for _ in range(len(part.payloads))]
            nodes, errors = (pa.record_batch(one) for one in self._path_set.shred(part.payloads, _LONGEST))
            columns = (nodes["document"], nodes["tag_path"].indices, nodes["text"], nodes["number"])
            selecting = self._selecting(nodes["tag_path"].dictionary.to_pylist())
            for document, tag_path, text, number in zip(*(column.to_pylist() for column in columns), strict=True):
                here[document].update(_bucket(one, text, number) for one in selecting.get(tag_path, ()))
            for document in errors["document"].to_pylist():
                here[document] = set()
            found += here
        return found

    @cached_property
    def _path_set(self) -> _core.PathSet:
        return _core.PathSet([one.path for one in self.paths])

    def _selecting(self, tag_paths: list[str]) -> dict[int, list[ExclusivePath]]:
        selected = pa.record_batch(self._path_set.selecting(tag_paths))
        found: dict[int, list[ExclusivePath]] = {}
        for tag_path, path in zip(selected["tag_path"].to_pylist(), selected["path"].to_pylist(), strict=True):
            found.setdefault(tag_path, []).append(self.paths[path])
        return found


_LONGEST = 1 << 16
"""Who compares with a longer text is left to the rest."""


def _comparisons(subscriptions: pa.Table) -> pa.Table:
    """Who compares which path with which constant: columns `row`, `path`, `text`, `number`.

    Only where a document has to have that value; one with alternatives may do without it.
    """
    taken = {name: pa.table(pa.record_batch(part)) for name, part in _core.decompose(subscriptions).items()}
    conjunctions = taken["conjunctions"]
    alternatives = conjunctions.group_by("row").aggregate([("conjunction", "min"), ("conjunction", "count")])
    alone = alternatives.filter(pc.equal(alternatives["conjunction_count"], 1)).select(["row", "conjunction_min"])
    leaves = taken["leaves"]
    equal = leaves.filter(pc.equal(leaves["operator"], "=")).select(["conjunction", "path", "text", "number"])
    joined = equal.join(alone, "conjunction", "conjunction_min", "inner")
    short = pc.less(pc.fill_null(pc.binary_length(joined["text"]), 0), _LONGEST)
    return joined.filter(short).select(["row", "path", "text", "number"]).sort_by("row")


def _shares(sizes: Iterable[int], count: int) -> list[int]:
    """Partitions for parts of a population, by size; at least one for each."""
    given = list(sizes)
    free, total = count - len(given), max(1, sum(given))
    shares = [1 + free * size // total for size in given]
    # What rounding has left over goes to where partitions are fullest.
    for _ in range(count - sum(shares)):
        fullest = max(range(len(given)), key=lambda at: given[at] / shares[at])
        shares[fullest] += 1
    return shares


def _bucket(one: ExclusivePath, text: str | None, number: float | None) -> int:
    """The partition of a value. Texts that are numbers are taken as such: `'10'` and `10.0` may be equal."""
    if number is None and text is not None and (match := _NUMBER.fullmatch(text)):
        number = float(match[1])
    name = repr(number + 0.0) if number is not None else f"'{text}"
    return one.first + zlib.crc32(name.encode()) % one.count
