"""Ids that are given more than once in one call of `Broker.register_many`: the last subscription of an id counts."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import accumulate

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.model import DeadLetter

__all__ = ["Registered", "replaced"]

_FEW = 1000


@dataclass(frozen=True, slots=True)
class Registered:
    """What the core was given of one batch."""

    ids: pa.ChunkedArray
    """The ids of its rows."""
    refused: frozenset[int]
    """The rows that it did not take."""
    locate: Callable[[int], str] | None
    """Where a row came from."""


def replaced(parts: Sequence[Registered]) -> list[DeadLetter]:
    """A dead letter for each subscription that a later one of the same id replaced; both places are in it.

    >>> ids = pa.chunked_array([["a", "b", "a"]])
    >>> [str(letter) for letter in replaced([Registered(ids, frozenset(), "queries.csv:{}".format)])]
    ["queries.csv:0: subscription 'a': the id is given again at queries.csv:2, and the last one counts [duplicate_id]"]
    """
    ids = pa.chunked_array([chunk for part in parts for chunk in part.ids.chunks], pa.string())
    # For a few ids Arrow's hash table takes longer than registering them; for many it spares the interpreter.
    distinct = ids.unique() if len(ids) > _FEW else set(ids.to_pylist())
    if len(distinct) == len(ids):
        return []
    counts = pc.value_counts(ids)
    repeated = counts.field("values").filter(pc.greater(counts.field("counts"), 1))
    rows = pc.indices_nonzero(pc.is_in(ids, value_set=repeated))
    starts = list(accumulate((len(part.ids) for part in parts), initial=0))
    letters: list[DeadLetter] = []
    last: dict[str, str] = {}
    for row, name in zip(reversed(rows.to_pylist()), reversed(ids.take(rows).to_pylist()), strict=True):
        number = bisect_right(starts, row) - 1
        part = parts[number]
        at = row - starts[number]
        if at in part.refused:
            continue
        place = None if part.locate is None else part.locate(at)
        if name in last:
            message = f"the id is given again{last[name]}, and the last one counts"
            letters.append(DeadLetter("duplicate_id", message, subscription_id=name, source=place))
        else:
            last[name] = "" if place is None else f" at {place}"
    letters.reverse()
    return letters
