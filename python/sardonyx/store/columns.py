"""The matches and the outcome of `DocumentColumns`, in Arrow. Each also behaves as the objects that it stands for."""

from __future__ import annotations

from collections import UserDict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import overload

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.store.fan_outs import FanOutColumns, id_lists
from sardonyx.store.records import Published

__all__ = ["MatchColumns", "PublishedColumns", "has_notified", "last_number"]


class MatchColumns(UserDict[str, Sequence[str]]):
    """`Matches.ids` as a list of subscriptions for each document. Its first use as a mapping ends the columns."""

    def __init__(self, document_ids: pa.LargeStringArray, subscriptions: pa.LargeListArray) -> None:
        self._ids, self._subscriptions = document_ids, subscriptions

    @cached_property
    def data(self) -> dict[str, Sequence[str]]:  # type: ignore[override]
        """The mapping, which rules may change."""
        return dict(zip(self._ids.to_pylist(), id_lists(self._subscriptions), strict=True))

    @staticmethod
    def subscriptions(ids: object) -> pa.LargeListArray | None:
        """The column of some `Matches.ids`, if they are still in Arrow."""
        return ids._subscriptions if isinstance(ids, MatchColumns) and "data" not in vars(ids) else None

    @staticmethod
    def concatenated(first: object, second: object) -> MatchColumns | None:
        """The matches of both, if `second` is in Arrow and `first` is too, or is an empty dictionary."""
        is_empty = isinstance(first, dict) and not first
        parts = [second] if is_empty else [first, second]
        own = [each for each in parts if isinstance(each, MatchColumns) and "data" not in vars(each)]
        if len(own) < len(parts):
            return None
        columns = ([each._ids for each in own], [each._subscriptions for each in own])
        return MatchColumns(*(each[0] if is_empty else pa.concat_arrays(each) for each in columns))


@dataclass(frozen=True, slots=True, eq=False)
class PublishedColumns(Sequence[Published]):
    """What became of new documents of one stream, none of which has a dead letter or a warning."""

    fan_outs: FanOutColumns
    stream: str | None
    generation: int

    def __len__(self) -> int:
        """How many documents there are."""
        return len(self.fan_outs)

    @overload
    def __getitem__(self, rows: int) -> Published: ...
    @overload
    def __getitem__(self, rows: slice) -> PublishedColumns: ...
    def __getitem__(self, rows: int | slice) -> Published | PublishedColumns:
        """The outcome of a document, or the columns of some."""
        if isinstance(rows, slice):
            return replace(self, fan_outs=self.fan_outs[rows])
        row = range(len(self))[rows]
        return next(iter(self[row : row + 1]))

    def __iter__(self) -> Iterator[Published]:
        """The outcomes as objects."""
        return (Published(name, self.stream, self.generation, at, tuple(ids)) for at, name, ids in self.fan_outs)


def has_notified(published: Sequence[Published]) -> bool:
    """Whether any of some documents has a recipient."""
    if isinstance(published, PublishedColumns):
        return published.fan_outs.notifications > 0
    return any(each.subscriptions for each in published)


def last_number(published: Sequence[Published]) -> int:
    """The highest number among some documents; 0 without any."""
    if isinstance(published, PublishedColumns):
        return pc.max(published.fan_outs.documents).as_py() or 0
    return max((each.number or 0 for each in published), default=0)
