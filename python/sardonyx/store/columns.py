"""The outcome of `DocumentColumns`, in Arrow. It also behaves as the objects that it stands for."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import chain, groupby
from typing import overload

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.store.fan_outs import FanOutColumns
from sardonyx.store.records import Published

__all__ = [
    "PublishedColumns",
    "by_form",
    "concatenated",
    "has_notified",
    "last_number",
    "new_numbers",
    "parts_of",
    "with_rows",
]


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
    """Some outcomes one after another. Those in Arrow stay there, and the objects between them become one list."""
    parts: list[Sequence[Published]] = []
    for kind, group in groupby((part for each in sequences for part in parts_of(each) if part), type):
        if kind is PublishedColumns:
            parts += group
        else:
            parts.append(list(chain.from_iterable(group)))
    return _Parts(parts) if len(parts) > 1 else next(iter(parts), [])


def parts_of(published: Sequence[Published]) -> Sequence[Sequence[Published]]:
    """The `PublishedColumns` and the objects of which some outcomes consist, in their order."""
    return published.parts if isinstance(published, _Parts) else (published,)


def with_rows(published: Sequence[Published]) -> Iterator[tuple[slice, Sequence[Published]]]:
    """Each of the `parts_of` some outcomes, after the positions that it has among them."""
    end = 0
    for part in parts_of(published):
        yield slice(end, end := end + len(part)), part


def by_form(published: Sequence[Published]) -> tuple[list[Published], list[PublishedColumns]]:
    """Separate the outcomes that are objects from those in Arrow.

    The objects include all duplicates, and all outcomes with a dead letter or a warning.
    """
    objects: list[Published] = []
    columns: list[PublishedColumns] = []
    for part in parts_of(published):
        if isinstance(part, PublishedColumns):
            columns.append(part)
        else:
            objects += part
    return objects, columns


def has_notified(published: Sequence[Published]) -> bool:
    """Whether any of some documents has a recipient."""
    objects, columns = by_form(published)
    return any(outcome.subscriptions for outcome in objects) or any(part.fan_outs.notifications for part in columns)


def new_numbers(published: Sequence[Published]) -> pa.Int64Array:
    """The number of each document, or null if it is refused or a duplicate."""
    return pa.concat_arrays([
        part.fan_outs.documents if isinstance(part, PublishedColumns)
        else pa.array([None if outcome.is_duplicate else outcome.number for outcome in part], pa.int64())
        for part in parts_of(published)
    ])  # fmt: skip


def last_number(published: Sequence[Published]) -> int:
    """The highest number among some documents; 0 without any."""
    objects, columns = by_form(published)
    numbers = [outcome.number for outcome in objects] + [pc.max(part.fan_outs.documents).as_py() for part in columns]
    return max(filter(None, numbers), default=0)
