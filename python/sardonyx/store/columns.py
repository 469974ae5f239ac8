"""The outcome of `DocumentColumns`, in Arrow. It also behaves as the objects that it stands for."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import chain
from typing import overload

import pyarrow.compute as pc

from sardonyx.store.fan_outs import FanOutColumns
from sardonyx.store.records import Published

__all__ = ["PublishedColumns", "concatenated", "has_notified", "last_number", "objects_of", "parts_of"]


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


@dataclass(frozen=True, slots=True, eq=False)
class _Parts(Sequence[Published]):
    """Columns and lists, one after another."""

    parts: Sequence[Sequence[Published]]

    def __len__(self) -> int:
        return sum(map(len, self.parts))

    @overload
    def __getitem__(self, rows: int) -> Published: ...
    @overload
    def __getitem__(self, rows: slice) -> Sequence[Published]: ...
    def __getitem__(self, rows: int | slice) -> Published | Sequence[Published]:
        if not isinstance(rows, slice):
            row = range(len(self))[rows]
            return self[row : row + 1][0]
        start, stop, step = rows.indices(len(self))
        if step != 1:
            return list(self)[rows]
        parts = []
        for part in self.parts:
            parts.append(part[max(start, 0) : max(stop, 0)])
            start, stop = start - len(part), stop - len(part)
        return concatenated(parts)

    def __iter__(self) -> Iterator[Published]:
        return chain.from_iterable(self.parts)


def concatenated(sequences: Iterable[Sequence[Published]]) -> Sequence[Published]:
    """Some outcomes one after another; those that are in Arrow stay there."""
    parts = [part for each in sequences for part in parts_of(each) if part]
    if len(parts) == 1:
        return parts[0]
    if any(isinstance(each, PublishedColumns) for each in parts):
        return _Parts(parts)
    return [each for part in parts for each in part]


def parts_of(published: Sequence[Published]) -> Sequence[Sequence[Published]]:
    """The `PublishedColumns` and the objects of which some outcomes consist, in their order."""
    return published.parts if isinstance(published, _Parts) else (published,)


def objects_of(published: Sequence[Published]) -> Iterator[Published]:
    """The outcomes that are not in Arrow. They include all with a dead letter or a warning, and all duplicates."""
    return (each for part in parts_of(published) if not isinstance(part, PublishedColumns) for each in part)


def _fan_outs(published: Sequence[Published]) -> list[FanOutColumns]:
    return [each.fan_outs for each in parts_of(published) if isinstance(each, PublishedColumns)]


def has_notified(published: Sequence[Published]) -> bool:
    """Whether any of some documents has a recipient."""
    if any(each.subscriptions for each in objects_of(published)):
        return True
    return any(each.notifications for each in _fan_outs(published))


def last_number(published: Sequence[Published]) -> int:
    """The highest number among some documents; 0 without any."""
    in_arrow = (pc.max(each.documents).as_py() for each in _fan_outs(published))
    return max(filter(None, chain(in_arrow, (each.number for each in objects_of(published)))), default=0)
