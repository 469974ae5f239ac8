"""`Planner`: proposes a partitioning when a site's subscriptions have outgrown the one in use."""

from __future__ import annotations

import hashlib
import statistics
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pyarrow as pa

from sardonyx.routing.changes import Changed, SubscriptionChanges
from sardonyx.routing.partitions import Partitions, compared_paths
from sardonyx.subscriptions import tabular

__all__ = ["Planner"]

SAMPLE = 20_000
"""The most subscriptions to keep, and the most distinct sets of compared paths."""
CHANGED = 0.1
"""The share of the sample that must change before the partitioning is judged again."""
BETTER = 1.25
"""By this factor a new partitioning must be better, since all shards have to load it."""


class Planner:
    """Keeps a sample of the subscriptions, chosen by the hashes of their ids. Thread-safe."""

    def __init__(self, count: int) -> None:
        self._count = count
        self._sample: dict[str, dict[str, Any]] = {}
        self._below = 1 << 32
        self._changes = 0
        self._compared: frozenset[frozenset[str]] = frozenset()
        self._lock = threading.Lock()

    def apply(self, changed: Changed) -> None:
        """Take note of subscriptions that are new, replaced or removed."""
        changes = SubscriptionChanges.of(changed)
        compared = self._compared | compared_paths(changes.table)
        is_hopeless = len(compared) > SAMPLE or frozenset() in compared
        self._compared = frozenset({frozenset()}) if is_hopeless else compared
        with self._lock:
            self._changes += sum(self._sample.pop(name, None) is not None for name in changes.gone)
            is_sampled = pa.array([_rank(name) < self._below for name in changes.ids()], pa.bool_())
            for row in changes.table.filter(is_sampled).to_pylist():
                self._changes += self._sample.get(row["subscription_id"]) != row
                self._sample[row["subscription_id"]] = row
            while len(self._sample) > SAMPLE:
                self._below //= 2
                self._sample = {name: one for name, one in self._sample.items() if _rank(name) < self._below}

    def has_rest(self, partitions: Partitions) -> bool:
        """Whether a subscription that was ever applied compares none of the paths of `partitions`."""
        paths = {one.path for one in partitions.paths}
        return any(map(paths.isdisjoint, self._compared))

    @property
    def is_due(self) -> bool:
        """Whether enough has changed since the last `proposing`."""
        return self._changes >= CHANGED * len(self._sample) > 0

    @contextmanager
    def proposing(self, current: Partitions) -> Iterator[Partitions | None]:
        """A clearly better partitioning, if there is one. If the block raises an error, judging stays due."""
        with self._lock:
            changes, table = self._changes, pa.Table.from_pylist(list(self._sample.values()), tabular.SCHEMA)
        yield self._better(current, table) if table.num_rows else None
        with self._lock:
            self._changes -= changes

    def _better(self, current: Partitions, table: pa.Table) -> Partitions | None:
        proposed = Partitions.balanced(table, self._count)
        (size, visits), (new_size, new_visits) = _cost(current, table), _cost(proposed, table)
        # By chance alone, the largest shard of a small sample is some standard deviations above the mean.
        is_smaller = size > BETTER * new_size + 2 * new_size**0.5
        return proposed if is_smaller or visits > BETTER * new_visits else None


def _cost(partitions: Partitions, table: pa.Table) -> tuple[int, float]:
    """The size of the largest shard, and how many shards a document for one subscription visits."""
    largest = max(Counter(partitions.place(table).to_pylist()).values())
    choices = partitions.choices(table)
    rest = set(range(partitions.rest)) if range(partitions.rest) in choices else set()
    return largest, statistics.fmean(len(rest.union(among)) for among in choices)


def _rank(name: str) -> int:
    """Independent of the hash by which `Partitions` places ids."""
    return int.from_bytes(hashlib.blake2b(name.encode(), digest_size=4).digest())
