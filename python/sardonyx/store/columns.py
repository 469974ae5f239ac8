"""The outcome of `DocumentColumns`, in Arrow. It also behaves as the objects that it stands for."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import overload

import pyarrow.compute as pc

from sardonyx.store.fan_outs import FanOutColumns
from sardonyx.store.records import Published

__all__ = ["PublishedColumns", "has_notified", "last_number"]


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
