"""Parquet files and Arrow streams. With limits, their decoded size is measured before anything is expanded."""

from __future__ import annotations

import os
import struct
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.errors import SubscriptionFileError
from sardonyx.subscriptions import columns
from sardonyx.subscriptions.options import ReadOptions
from sardonyx.subscriptions.tabular import SubscriptionBatch, notices

__all__ = ["read_arrow_stream", "read_parquet", "read_rows"]

_ROWS = 250_000
_MEASURED_BYTES = 128 << 20
"""What one batch may take at worst while a column is measured by decoding it."""


def read_parquet(path: Path, options: ReadOptions) -> Iterator[SubscriptionBatch]:
    """`.parquet`: columns `subscription_id` (or `id`) and `query`; others than the known ones are ignored."""
    with _opened(path) as raw:
        file = _parquet_file(raw, buffer_size=1 << 20, pre_buffer=False)
        if not file.metadata.num_rows:
            return
        header = _header(file.schema_arrow.names, path, options)
        names = [header.cells[position] for position in header.positions.values()]
        rows = _ROWS
        if options.limits is not None:
            rows = _batch_rows(file.metadata.num_rows, _checked_size(raw, file, names, path, options))
        yield from _batches(file.iter_batches(rows, columns=names), header, path, options)


def read_rows(rows: pa.Table, path: Path, options: ReadOptions) -> Iterator[SubscriptionBatch]:
    """Rows that a library or Spark has read from the table at `path`."""
    parts = (rows.slice(start, _ROWS) for start in range(0, rows.num_rows, _ROWS))
    yield from _batches(parts, _header(rows.column_names, path, options), path, options)


def read_arrow_stream(path: Path, options: ReadOptions) -> Iterator[SubscriptionBatch]:
    """An Arrow IPC stream with the columns of a Parquet file."""
    with _opened(path, pa.memory_map) as raw:
        options.check(path, size=sum(map(_decompressed_size, pa.ipc.MessageReader.open_stream(raw))))
        raw.seek(0)
        table = pa.ipc.open_stream(raw).read_all()
        options.check(path, rows=table.num_rows)
        header = _header(table.column_names, path, options)
        table = table.select(list(header.positions.values()))
        size = sum(_expanded_size(chunk) for column in table.columns for chunk in column.chunks)
        options.check(path, size=size)
        table.validate(full=True)
        rows = _batch_rows(table.num_rows, size)
        yield from _batches((table.slice(at, rows) for at in range(0, table.num_rows, rows)), header, path, options)


def _parquet_file(raw: pa.NativeFile, **options: Any) -> Any:
    import pyarrow.parquet  # slow, since it imports the clients of all cloud file systems

    return pyarrow.parquet.ParquetFile(raw, **options)


def _header(names: list[str], path: Path, options: ReadOptions) -> columns.Header:
    return columns.read_header(names, str(path), options, strict=False)


def _batch_rows(rows: int, size: int) -> int:
    """How many rows of average size fill a batch."""
    return min(columns.BATCH_ROWS, 1 + rows * columns.BATCH_BYTES // max(size, 1))


@contextmanager
def _opened(path: Path, opener: Callable[[bytes], pa.NativeFile] = pa.OSFile) -> Iterator[pa.NativeFile]:
    try:
        # As bytes, because names need not be UTF-8.
        with opener(os.fsencode(path)) as raw:
            yield raw
    except (pa.ArrowException, OSError, struct.error, UnicodeError) as error:
        raise SubscriptionFileError(f"{path}: {error}") from None


def _batches(
    parts: Iterable[Any], header: columns.Header, path: Path, options: ReadOptions
) -> Iterator[SubscriptionBatch]:
    yield from notices(*header.warnings)
    start = 0
    for part in parts:
        table = pa.table({name: part[header.cells[position]] for name, position in header.positions.items()})
        locate = partial(lambda first, row: f"{path}: row {first + row}", start)
        yield columns.from_columns(table, path, options, locate)
        start += part.num_rows


def _checked_size(raw: pa.NativeFile, file: Any, names: list[str], path: Path, options: ReadOptions) -> int:
    groups = [file.metadata.row_group(number) for number in range(file.num_row_groups)]
    options.check(path, rows=sum(group.num_rows for group in groups))
    leaves = [at for at in range(len(file.schema)) if file.schema.column(at).path.partition(".")[0] in names]
    chunks = [(number, at, group.column(at)) for number, group in enumerate(groups) for at in leaves]
    options.check(path, size=sum(chunk.total_uncompressed_size for _, _, chunk in chunks))
    size = sum(chunk.num_values * max(4, file.schema.column(at).length) for _, at, chunk in chunks)
    options.check(path, size=size)
    paths = [file.schema.column(at).path for at in leaves]
    encoded = _parquet_file(raw, metadata=file.metadata, read_dictionary=paths)
    for number, at, chunk in chunks:
        if chunk.physical_type != "BYTE_ARRAY":
            continue
        if "DELTA_BYTE_ARRAY" in chunk.encodings or file.schema.column(at).logical_type.type not in ("STRING", "NONE"):
            # pyarrow cannot keep these encoded, and each value may be as long as the whole chunk.
            source, rows = file, max(1, _MEASURED_BYTES // max(chunk.total_uncompressed_size, 1024))
        elif any("DICTIONARY" in encoding for encoding in chunk.encodings):
            source, rows = encoded, _ROWS
        else:
            size += chunk.total_uncompressed_size
            continue
        for batch in source.iter_batches(rows, [number], [chunk.path_in_schema], use_threads=False):
            size += _expanded_size(batch.column(0))
            options.check(path, size=size)
    options.check(path, size=size)
    return int(size)


def _expanded_size(array: Any) -> int:
    """The bytes of an array once its dictionaries and string views are plain strings."""
    kind = array.type
    if pa.types.is_dictionary(kind):
        return int(pc.sum(_lengths(array.dictionary).take(array.indices)).as_py() or 0)
    if pa.types.is_string_view(kind) or pa.types.is_binary_view(kind):
        return int(pc.sum(_lengths(array)).as_py() or 0)
    if pa.types.is_struct(kind):
        return sum(len(array) * len(field.name) + _expanded_size(array.field(at)) for at, field in enumerate(kind))
    if isinstance(array, pa.ListArray | pa.LargeListArray | pa.FixedSizeListArray):
        return 8 * len(array.values) + _expanded_size(array.values)
    if kind.num_fields:
        raise pa.ArrowNotImplementedError(f"columns of type {kind} cannot be imported")
    return int(array.storage.nbytes if isinstance(array, pa.ExtensionArray) else array.nbytes)


def _lengths(array: Any) -> Any:
    if pa.types.is_string_view(array.type) or pa.types.is_binary_view(array.type):
        # Arrow has no kernel for it. A view has four 32-bit words, the first of which is the length.
        words = pa.Array.from_buffers(pa.uint32(), 4 * len(array), [None, array.buffers()[1]])
        return pc.list_element(pa.FixedSizeListArray.from_arrays(words, 4), 0)
    return pc.binary_length(array.cast(pa.string()) if pa.types.is_primitive(array.type) else array)


def _decompressed_size(message: Any) -> int:
    """The size of an IPC message's body after decompression, which pyarrow does not tell without doing it.

    The metadata is a FlatBuffer (Message.fbs of the Arrow format); each compressed buffer starts with its full length.
    """
    metadata, body = message.metadata, message.body

    def number(code: str, at: int) -> int:
        return int(struct.unpack_from(code, metadata, at)[0])

    def member(table: int, index: int) -> int:
        slots = table - number("<i", table)
        offset = number("<H", slots + 4 + 2 * index) if 4 + 2 * index < number("<H", slots) else 0
        return offset and table + offset + number("<I", table + offset)

    if message.type not in ("record batch", "dictionary") or body is None:
        return 0
    batch = member(number("<I", 0), 2)  # Message.header
    if message.type == "dictionary":
        batch = member(batch, 1)  # DictionaryBatch.data
    if not member(batch, 3):  # RecordBatch.compression
        return int(body.size)
    buffers = member(batch, 2)  # RecordBatch.buffers
    spans = (struct.unpack_from("<qq", metadata, buffers + 4 + 16 * at) for at in range(number("<I", buffers)))
    return sum(max(length, struct.unpack_from("<q", body, offset)[0]) for offset, length in spans if length)
