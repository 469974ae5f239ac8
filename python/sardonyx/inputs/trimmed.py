"""Records that carry only a part of their file's DOCTYPE.

A record's identity includes the whole DOCTYPE: ids are hashes of that form, and stores of versions up to 0.3 hold it.
So a trimmed payload can give that form, for hashing and comparing.
"""

from __future__ import annotations

import hashlib
import io
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import islice, pairwise
from typing import NamedTuple

lazy import pyarrow as pa
lazy import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.errors import DocumentError

__all__ = ["Origins", "Trimmed", "fingerprint", "forms", "record_payloads", "untrimmed", "with_origins"]


class Trimmed(bytes):
    """A record without the declarations that do not affect it. It is pickled as plain bytes."""

    origin: tuple[bytes, bytes, Callable[[bytes], bytes]]
    """The whole DOCTYPE, the element, and what adds the entities of the setting `dtd`."""

    def __reduce__(self) -> tuple[type, tuple[bytes]]:
        return bytes, (bytes(self),)


def untrimmed[Payload: bytes | str | None](payload: Payload) -> Payload | bytes:
    """A trimmed record with the whole DOCTYPE of its file; any other payload itself."""
    if not isinstance(payload, Trimmed):
        return payload
    doctype, element, declare = payload.origin
    return declare(doctype + element)


def fingerprint(payload: bytes | str) -> str:
    """A hash of a content.

    >>> fingerprint("<a/>")
    '4475262bfc728fa0'
    """
    data = payload.encode() if isinstance(payload, str) else untrimmed(payload)
    return hashlib.blake2b(data, digest_size=8).hexdigest()


def forms(payload: bytes) -> Iterator[object]:
    """The bytes that a store may hold for a payload, to compare with."""
    yield payload
    if (whole := untrimmed(payload)) is not payload:
        yield whole
    elif payload.startswith(b"<!DOCTYPE"):  # another process may have sent a record untrimmed
        with suppress(DocumentError):
            for _, records in islice(record_payloads(_core.Splitter(io.BytesIO(payload), "*", 1)), 1):
                yield from (each for each in records if each and untrimmed(each) == payload)


class Origins(NamedTuple):
    """`Trimmed.origin` of consecutive records of one DOCTYPE, in Arrow."""

    doctype: bytes
    records: pa.RecordBatch
    """Their rows of `_core.Splitter`."""
    declare: Callable[[bytes], bytes]

    def slice(self, start: int, length: int) -> Origins:
        """Those of at most `length` of the records."""
        return self._replace(records=self.records.slice(start, length))

    def marked(self, payloads: list[bytes]) -> list[bytes]:
        """The payloads of the records, of which the trimmed ones are `Trimmed`."""
        rows = zip(payloads, self.records["payload"].to_pylist(), self.records["kept"].to_pylist(), strict=True)
        return [payload if kept is None else self._trimmed(payload, record[kept:]) for payload, record, kept in rows]

    def _trimmed(self, payload: bytes, element: bytes) -> Trimmed:
        record = Trimmed(payload)
        record.origin = self.doctype, element, self.declare
        return record


def with_origins(
    batches: Iterable[object], declare: Callable[[bytes], bytes] = bytes
) -> Iterator[tuple[pa.RecordBatch, Origins | None]]:
    """The batches of a `_core.Splitter`, cut where the DOCTYPE changes. Those with a trimmed record have origins."""
    doctype = b""
    for batch in map(pa.record_batch, batches):
        if batch["kept"].null_count == len(batch):
            yield batch, None
            continue
        for start, end in pairwise(
            sorted({0, *pc.indices_nonzero(batch["doctype"].is_valid()).to_pylist(), len(batch)})
        ):
            doctype, part = batch["doctype"][start].as_py() or doctype, batch.slice(start, end - start)
            yield part, Origins(doctype, part, declare)


def record_payloads(batches: Iterable[object]) -> Iterator[tuple[pa.RecordBatch, Sequence[bytes | None]]]:
    """The batches of a `_core.Splitter` with their payloads."""
    for batch, origins in with_origins(batches):
        payloads = batch["payload"].to_pylist()
        yield batch, payloads if origins is None else origins.marked(payloads)
