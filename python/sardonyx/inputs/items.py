"""What a file is read as: single documents, and runs of records that stay in Arrow."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.errors import DocumentError
from sardonyx.model import DeadLetter, Document

__all__ = ["Item", "Records", "each_item", "joined_bytes", "numbers"]


class Item(NamedTuple):
    """A document of a file, or why there is none."""

    member: str
    """`Member.suffix`."""
    record: int | None
    """Its number in the member, from 0, if that is split."""
    payload: bytes | DocumentError

    @property
    def suffix(self) -> str:
        """What its id adds to the name of the file."""
        return self.member if self.record is None else f"{self.member}#{self.record}"

    def document(self, name: str, stream: str | None) -> Document | DeadLetter:
        """The item of the file with a `name`, under its id."""
        if isinstance(self.payload, bytes):
            return Document(name + self.suffix, self.payload, stream)
        return replace(DeadLetter.of(self.payload), document_id=name + self.suffix)


class Records(NamedTuple):
    """Consecutive records of a dump, none of which has an error."""

    member: str
    """`Member.suffix`."""
    first: int
    """The number of the first record in the member, from 0."""
    payloads: pa.BinaryArray

    def numbers(self) -> pa.Array:
        """The number of each record."""
        return numbers(self.first, len(self.payloads))

    def slice(self, start: int, length: int) -> Records:
        """At most `length` of the records, without a copy."""
        return Records(self.member, self.first + start, self.payloads.slice(start, length))


def each_item(runs: Iterable[Item | Records]) -> Iterator[Item]:
    """The items one by one, also those of runs of records."""
    for run in runs:
        if isinstance(run, Item):
            yield run
        else:
            for number, payload in enumerate(run.payloads.to_pylist(), run.first):
                yield Item(run.member, number, payload)


def numbers(first: int, count: int) -> pa.Array:
    """Consecutive integers.

    >>> numbers(7, 3).to_pylist()
    [7, 8, 9]
    """
    return pc.cumulative_sum(pa.repeat(pa.scalar(1, pa.int64()), count), start=pa.scalar(first - 1, pa.int64()))


def joined_bytes(values: pa.Array) -> bytes:
    """The values of a binary or string array without nulls, one after another.

    >>> joined_bytes(pa.array(["a", "bc", "d"])[1:])
    b'bcd'
    """
    _validity, offsets, data = values.buffers()
    is_large = pa.types.is_large_string(values.type) or pa.types.is_large_binary(values.type)
    ends = memoryview(offsets).cast("q" if is_large else "i")
    return bytes(data[ends[values.offset] : ends[values.offset + len(values)]]) if len(values) else b""
