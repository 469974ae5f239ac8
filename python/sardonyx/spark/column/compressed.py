"""Payloads that are compressed or behind Schema Registry's prefix, unpacked on the workers in bounded batches."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Any

import numpy as np
import pyarrow as pa

from sardonyx._core import container_format
from sardonyx.errors import DocumentError, EncodingError
from sardonyx.inputs.containers import HEAD_BYTES
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.schema_registry import has_prefix, without_prefix
from sardonyx.settings import Limits

__all__ = ["only_document", "unpacked"]

BATCH_BYTES = 16 * 1024 * 1024
"""Unpacked bytes after which a batch ends."""

_STARTS_XML = np.isin(np.arange(256), list(b"<\xfe\xff"))
_PADDING = np.isin(np.arange(256), list(b" \t\r\n\xef\xbb\xbf"))
"""White space and a byte order mark, which may precede XML and wrappers alike."""
_PADDING_BYTES = 16


def unpacked(documents: pa.RecordBatch, limits: Limits) -> Iterator[tuple[pa.RecordBatch, dict[int, DocumentError]]]:
    """The same rows with `payload` unpacked. Each batch comes with the errors of its rows that cannot be."""
    payloads = documents.column("payload")
    packed = _packed_rows(payloads)
    if not packed:
        yield documents, {}
        return
    reader, position = FileReader(limits=limits), documents.schema.get_field_index("payload")
    values: list[bytes | None] = []
    failed: dict[int, DocumentError] = {}
    size = 0
    for row, scalar in enumerate(payloads):
        value = only_document(scalar.as_py(), reader) if row in packed else scalar.as_py()
        if isinstance(value, DocumentError):
            failed[len(values)], value = value, None
        values.append(value)
        size += len(value or b"")
        if size >= BATCH_BYTES or row == len(payloads) - 1:
            part = documents.slice(row + 1 - len(values), len(values))
            yield part.set_column(position, "payload", pa.array(values, pa.large_binary())), failed
            values, failed, size = [], {}, 0


def only_document(payload: bytes, reader: FileReader) -> bytes | DocumentError:
    """The one document in compressed data, in an archive or behind a prefix, or why there is not exactly one."""
    if has_prefix(payload):
        return without_prefix(payload)
    found = [item.payload for item in islice(reader.items(payload, "payload", on_skip=lambda _: None), 2)]
    if errors := [each for each in found if isinstance(each, DocumentError)]:
        return DocumentError(errors[0].message, kind=errors[0].kind)  # without frames, which hold what was read
    if len(found) != 1:
        return EncodingError(
            f"the payload is an archive with {'several' if found else 'no'} documents, but a row is one document: "
            "read archives with record_rows"
        )
    return found[0]


def _packed_rows(payloads: pa.Array) -> set[int]:
    """The rows that need `only_document`. XML is ruled out by its first bytes, without a call for each row."""
    is_large = pa.types.is_large_binary(payloads.type)
    if not (is_large or pa.types.is_binary(payloads.type)) or not payloads.total_values_length:
        return set()
    _, offset_buffer, buffer = payloads.buffers()
    ends = payloads.offset + len(payloads) + 1
    offsets: Any = np.frombuffer(offset_buffer, np.int64 if is_large else np.int32, ends)[payloads.offset :]
    data, starts = np.frombuffer(buffer, np.uint8), offsets[:-1].astype(np.int64)
    for _ in range(_PADDING_BYTES):
        first_bytes = data.take(starts, mode="clip")
        if not (is_padded := _PADDING[first_bytes]).any():
            break
        starts += is_padded
    others = np.flatnonzero(~_STARTS_XML[first_bytes]).tolist()
    heads = ((row, (payloads[row].as_py() or b"")[:HEAD_BYTES]) for row in others)
    return {row for row, head in heads if has_prefix(head) or container_format(head)}
