"""Arrow arrays and scalars from plain values, without the import of pandas, and Arrow streams from rows.

`pa.array` and `pa.scalar` import pandas if it is installed, only to ask whether their argument is of its types. That
takes longer than all the rest of a program's start. A function of `pyarrow.compute` calls them for each Python value
among its arguments.
"""

from __future__ import annotations

import sys
from array import array
from collections.abc import Sequence
from itertools import accumulate
from typing import Any

lazy import pyarrow as pa

__all__ = ["ArrowArray", "ArrowTable", "array_of", "packed", "scalar_of"]

type ArrowArray = pa.Array
type ArrowTable = pa.Table
"""Aliases for dataclasses, which look up the first name of a field's annotation, and so would import PyArrow."""

_SMALL_OFFSETS = 2**31 - 1


def array_of(values: Sequence[Any], kind: pa.DataType) -> pa.Array:
    """`pa.array` for strings, bytes, integers or truth values, and None.

    >>> array_of(["é", None, ""], pa.string()).to_pylist(), array_of([True, None], pa.bool_()).to_pylist()
    (['é', None, ''], [True, None])
    """
    return pa.array(values, kind) if "pandas" in sys.modules else _from_buffers(values, kind)


def scalar_of(value: object, kind: pa.DataType) -> pa.Scalar:
    """`pa.scalar` for a value that `array_of` accepts."""
    return pa.scalar(value, kind) if "pandas" in sys.modules else _from_buffers([value], kind)[0]


def _from_buffers(values: Sequence[Any], kind: pa.DataType) -> pa.Array:
    is_number = pa.types.is_integer(kind) or pa.types.is_boolean(kind)
    is_text = kind in (pa.string(), pa.large_string())
    types = set(map(type, values))
    validity = None
    filled = values
    if type(None) in types:
        bits = "".join(["0" if value is None else "1" for value in reversed(values)])
        validity = pa.py_buffer(int(bits, 2).to_bytes((len(bits) + 7) // 8, "little"))
        blank = 0 if is_number else "" if is_text else b""
        filled = [blank if value is None else value for value in values]
    if is_number:
        return pa.Array.from_buffers(pa.int64(), len(values), [validity, pa.py_buffer(array("q", filled))]).cast(kind)
    if not all(each is type(None) or issubclass(each, str if is_text else bytes) for each in types):
        return pa.array(values, kind)  # PyArrow converts or refuses the other values
    if is_text and (text := "".join(filled)).isascii():
        content = text.encode()
    else:
        filled = list(map(str.encode, filled)) if is_text else filled
        content = b"".join(filled)
    is_large = kind in (pa.large_string(), pa.large_binary())
    if not is_large and len(content) >= _SMALL_OFFSETS:
        return pa.array(values, kind)  # PyArrow makes several chunks
    offsets = array("q" if is_large else "i", accumulate(map(len, filled), initial=0))
    return pa.Array.from_buffers(kind, len(values), [validity, pa.py_buffer(offsets), pa.py_buffer(content)])


def packed(rows: pa.Table | pa.RecordBatch, compression: str | None = "lz4") -> bytes:
    """Rows as an Arrow stream."""
    sink = pa.BufferOutputStream()
    options = pa.ipc.IpcWriteOptions(compression=compression, use_threads=False)
    with pa.ipc.new_stream(sink, rows.schema, options=options) as writer:
        writer.write(rows)
    return bytes(sink.getvalue())
