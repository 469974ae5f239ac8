"""Parts of a population that is too large for one host, so that a document has to visit few of them.

A document seldom has two values where it has one place for them: whoever asks for `@region = 'north'` and whoever asks
for `@region = 'south'` never want the same document, if it has one region. So subscriptions are put into partitions by
the constants that they compare such *exclusive* paths with, and a document visits the partitions of its own values.
This is PEP, partitioning based on exclusiveness patterns (Diao, Rizvi and Franklin, VLDB 2004, section 4.4).
"""

from __future__ import annotations

import hashlib
import heapq
import json
import math
import re
import zlib
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from functools import cached_property
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.inputs import payloads
from sardonyx.settings import Limits

__all__ = ["ExclusivePath", "Partitions", "compared_paths"]

_BUCKETS = 16
"""Hash buckets for each partition in `Partitions.balanced`; a value that would fill two of them is placed by itself."""

_NUMBER = re.compile(r"[ \t\r\n]*([-+]?(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)(?:[eE][-+]?[0-9]+)?)[ \t\r\n]*")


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
    """A content-based partitioning: where each subscription goes, and which partitions a document visits. Immutable.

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
    """How many leading partitions hold subscriptions that compare no exclusive path; every document visits them."""
    paths: tuple[ExclusivePath, ...]
    """The exclusive paths, the most used first."""
    buckets: tuple[int, ...] = ()
    """The partition of each hash bucket, for all paths. If empty, each path has its own range of partitions."""
    frequent: Mapping[int, tuple[int, ...]] = field(default_factory=dict, hash=False)
    """By the hash of a path and a frequent value, the partitions that share its subscriptions."""

    @classmethod
    def of(cls, subscriptions: pa.Table, count: int, most_paths: int = 10) -> Partitions:
        """Partition a subscription set: the paths that cover most of it, and partitions by how much each covers.

        `subscriptions` has the columns of `tabular.SCHEMA`. Raises `ValueError` for fewer than two partitions.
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

    @classmethod
    def balanced(cls, subscriptions: pa.Table, count: int, most_paths: int = 32) -> Partitions:
        """Partitions of about equal size, each with buckets of every path, as in the paper; a sample is enough.

        Paths are ranked by how finely they divide the subscriptions, and a frequent value may get several partitions.
        Raises `ValueError` for fewer than two partitions.

        >>> queries = [f"/order[@kind = 'sale'][customer = {number}]" for number in range(1000)]
        >>> orders = pa.table({"subscription_id": list(map(str, range(1000))), "query": queries})
        >>> [one.path for one in Partitions.balanced(orders, 8).paths]
        ['/order/customer']
        """
        if count < 2:
            raise ValueError(f"count is {count}; there must be at least 2 partitions")
        total, compared = subscriptions.num_rows, _comparisons(subscriptions)
        if not total:
            return cls(count, count, ())
        paths = tuple(ExclusivePath(path, 0, count) for path in _dividing(compared, total / count, most_paths))
        sizes = Counter(_hash(one, name) for one, name in _values(compared, paths).values())
        rest = total - sizes.total()
        loads = [(0.0, number) for number in range(count)]

        def spread(size: float) -> tuple[int, ...]:
            emptiest = [heapq.heappop(loads) for _ in range(min(count, max(1, math.ceil(size * count / total))))]
            for load, number in emptiest:
                heapq.heappush(loads, (load + size / len(emptiest), number))
            return tuple(number for _, number in emptiest)

        rest_partitions = len(spread(rest))
        least = max(2, 2 * total / (count * _BUCKETS))
        frequent = {value: spread(size) for value, size in sorted(sizes.items(), key=_largest_first) if size >= least}
        rare = sum(size for size in sizes.values() if size < least)
        # Values that nobody asks for yet go to all partitions, and not just to the emptiest.
        buckets = [spread(rare / (count * _BUCKETS))[0] if rare else at % count for at in range(count * _BUCKETS)]
        return cls(count, rest_partitions, paths, tuple(buckets), frequent)

    def to_json(self) -> str:
        """As text for `from_json`; equal partitions give equal text."""
        return json.dumps(asdict(self), sort_keys=True, separators=(",", ":"))

    @classmethod
    def from_json(cls, text: str | bytes) -> Partitions:
        """What `to_json` wrote. Raises `ValueError` for anything else."""
        try:
            said = json.loads(text)
            paths = tuple(ExclusivePath(**one) for one in said["paths"])
            frequent = {int(value): tuple(numbers) for value, numbers in said["frequent"].items()}
            return cls(said["count"], said["rest"], paths, tuple(said["buckets"]), frequent)
        except (KeyError, TypeError, AttributeError) as error:
            raise ValueError(f"not the JSON of Partitions: {error!r}") from error

    def place(self, subscriptions: pa.Table) -> pa.Array:
        """The partition of each subscription (int32), also of one that was added later."""
        names = subscriptions.column_names
        ids = subscriptions["subscription_id" if "subscription_id" in names else "id"].to_pylist()
        choices = zip(ids, self.choices(subscriptions), strict=True)
        return pa.array([among[zlib.crc32(name.encode()) % len(among)] for name, among in choices], pa.int32())

    def choices(self, subscriptions: pa.Table) -> list[Sequence[int]]:
        """For each subscription the partitions of which its id selects one; a document for it visits them all."""
        found: list[Sequence[int]] = [range(self.rest)] * subscriptions.num_rows
        if self.paths:
            for row, (one, name) in _values(_comparisons(subscriptions), self.paths).items():
                found[row] = self._holding(one, name)
        return found

    def visited(self, documents: Any) -> list[set[int]]:
        """The partitions that may have a match for each document, given as `Broker.match_batch` takes them.

        For one that is not well-formed there are none.
        """
        return [set() if found is None else found.union(range(self.rest)) for found in self.by_values(documents)]

    def by_values(self, documents: Any, limits: Limits | None = None) -> list[set[int] | None]:
        """As `visited`, without those of the `rest`; None for a document that cannot be read within `limits`."""
        paths = [one.path for one in self.paths]
        path_set = self._path_set if limits is None else _core.PathSet(paths, limits.for_core())
        found: list[set[int] | None] = []
        for part in payloads.many(documents).parts:
            here: list[set[int]] = [set() for _ in range(len(part.payloads))]
            nodes, errors = (pa.record_batch(one) for one in path_set.shred(part.payloads, _LONGEST))
            columns = (nodes["document"], nodes["tag_path"].indices, nodes["text"], nodes["number"])
            selecting = self._selecting(path_set, nodes["tag_path"].dictionary.to_pylist())
            for document, tag_path, text, number in zip(*(column.to_pylist() for column in columns), strict=True):
                if len(here[document]) == self.count:
                    continue
                # A node equals constants by its text, and others by its number.
                for name in {_name(text, None), _name(text, number)} - {None}:
                    for one in selecting.get(tag_path, ()):
                        here[document].update(self._holding(one, name))
            unread = set(errors["document"].to_pylist())
            found += (None if document in unread else numbers for document, numbers in enumerate(here))
        return found

    def _holding(self, one: ExclusivePath, name: str | None) -> Sequence[int]:
        """The partitions of those who compare a path with a value."""
        if not self.buckets:
            return (one.first + zlib.crc32(str(name).encode()) % one.count,)
        value = _hash(one, name)
        return self.frequent.get(value) or (self.buckets[value % len(self.buckets)],)

    @cached_property
    def _path_set(self) -> _core.PathSet:
        return _core.PathSet([one.path for one in self.paths])

    def _selecting(self, path_set: _core.PathSet, tag_paths: list[str]) -> dict[int, list[ExclusivePath]]:
        selected = pa.record_batch(path_set.selecting(tag_paths))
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
    # A join has no order, and every process must choose the same of two constants.
    columns = ["row", "path", "text", "number"]
    return joined.filter(short).select(columns).sort_by([(name, "ascending") for name in columns])


def compared_paths(subscriptions: pa.Table) -> set[frozenset[str]]:
    """The distinct sets of paths that one subscription compares with constants.

    A subscription belongs to the `rest` of some `Partitions` if its set has none of their paths.
    """
    lists = _comparisons(subscriptions).group_by("row", use_threads=False).aggregate([("path", "list")])["path_list"]
    found = {frozenset(text.split("\0")) for text in pc.binary_join(lists, "\0").unique().to_pylist()}
    return found | {frozenset()} if len(lists) < subscriptions.num_rows else found


def _values(compared: pa.Table, paths: Sequence[ExclusivePath]) -> dict[int, tuple[ExclusivePath, str | None]]:
    """By row, the first of `paths` that a subscription compares, and the value."""
    found = {}
    for one in reversed(paths):
        own = compared.filter(pc.equal(compared["path"], one.path))
        for row, text, number in zip(*(own[name].to_pylist() for name in ("row", "text", "number")), strict=True):
            found[row] = (one, _name(text, number))
    return found


def _dividing(compared: pa.Table, fair_size: float, most_paths: int) -> list[str]:
    """A greedy cover of the subscriptions with paths. No value counts for more than a partition's `fair_size`."""
    chosen: list[str] = []
    while compared.num_rows and len(chosen) < most_paths:
        values = compared.group_by(["path", "text", "number"]).aggregate([("row", "count_distinct")])
        scores: Counter[str] = Counter()
        for path, size in zip(values["path"].to_pylist(), values["row_count_distinct"].to_pylist(), strict=True):
            # A path with `//` is likely to have several values in a document, and each costs a visit.
            scores[path] += min(size, math.ceil(fair_size)) * (1 if "//" in re.sub(r"\{.*?\}", "", path) else 2)
        chosen.append(min(scores.items(), key=_largest_first)[0])
        rows = compared.filter(pc.equal(compared["path"], chosen[-1]))["row"]
        compared = compared.filter(pc.invert(pc.is_in(compared["row"], value_set=rows.combine_chunks())))
    return chosen


def _largest_first(counted: tuple[Any, int]) -> tuple[int, Any]:
    return -counted[1], counted[0]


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


def _name(text: str | None, number: float | None) -> str | None:
    """What stands for a value. Texts that are numbers are taken as such: `'10'` and `10.0` may be equal."""
    if number is None and text is not None and (match := _NUMBER.fullmatch(text)):
        number = float(match[1])
    return repr(number + 0.0) if number is not None else None if text is None else f"'{text}"


def _hash(one: ExclusivePath, name: str | None) -> int:
    """Not a CRC, whose low bits cluster for similar values."""
    return int.from_bytes(hashlib.blake2b(f"{one.path} {name}".encode(), digest_size=4).digest())
