"""Records that carry only a part of their file's DOCTYPE.

A record's identity includes the whole DOCTYPE: ids are hashes of that form, and stores of versions up to 0.3 hold it.
So a trimmed payload can give that form, for hashing and comparing.
"""

from __future__ import annotations

import io
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from itertools import islice
from typing import TypeVar

import pyarrow as pa

from sardonyx import _core
from sardonyx.errors import DocumentError

__all__ = ["RecordPayloads", "Trimmed", "forms", "record_payloads", "untrimmed"]

_Payload = TypeVar("_Payload", bound=bytes | str | None)


class Trimmed(bytes):
    """A record without the declarations that do not affect it. It is pickled as plain bytes."""

    origin: tuple[bytes, bytes, Callable[[bytes], bytes]]
    """The whole DOCTYPE, the element, and what adds the entities of the setting `dtd`."""

    def __reduce__(self) -> tuple[type, tuple[bytes]]:
        return bytes, (bytes(self),)


def untrimmed(payload: _Payload) -> _Payload | bytes:
    """A trimmed record with the whole DOCTYPE of its file; any other payload itself."""
    if not isinstance(payload, Trimmed):
        return payload
    doctype, element, declare = payload.origin
    return declare(doctype + element)


def forms(payload: bytes) -> Iterator[object]:
    """The bytes that a store may hold for a payload, to compare with."""
    yield payload
    if (whole := untrimmed(payload)) is not payload:
        yield whole
    elif payload.startswith(b"<!DOCTYPE"):  # another process may have sent a record untrimmed
        with suppress(DocumentError):
            for _, records in islice(record_payloads(_core.Splitter(io.BytesIO(payload), "*", 1)), 1):
                yield from (each for each in records if each and untrimmed(each) == payload)


class RecordPayloads:
    """Makes payloads of the batches of one `_core.Splitter`, which gives each whole DOCTYPE only once."""

    def __init__(self, declare: Callable[[bytes], bytes] = bytes) -> None:
        """`declare` is applied to each payload."""
        self._declare, self._doctype = declare, b""

    def of(self, batch: pa.RecordBatch) -> list[bytes | None]:
        """The payloads of a batch. No earlier batch with a trimmed record may have been left out."""
        given = batch["payload"].to_pylist()
        payloads = [each and self._declare(each) for each in given]
        if batch["kept"].null_count < len(batch):
            for row, (kept, new) in enumerate(
                zip(batch["kept"].to_pylist(), batch["doctype"].to_pylist(), strict=True)
            ):
                if kept is not None:
                    self._doctype, record = new or self._doctype, Trimmed(payloads[row])
                    record.origin = self._doctype, given[row][kept:], self._declare
                    payloads[row] = record
        return payloads


def record_payloads(batches: Iterable[object]) -> Iterator[tuple[pa.RecordBatch, list[bytes | None]]]:
    """Each batch of a `_core.Splitter` with its payloads."""
    payloads = RecordPayloads()
    for batch in map(pa.record_batch, batches):
        yield batch, payloads.of(batch)
