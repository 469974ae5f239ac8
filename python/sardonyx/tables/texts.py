"""The values of fields as texts and as JSON."""

from __future__ import annotations

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx import _core

__all__ = ["as_texts", "is_text", "json_objects"]


def as_texts(values: pa.ChunkedArray) -> pa.Array:
    """The values of a field for people and CSV: times in ISO 8601, and arrays and structs as JSON."""
    if is_text(values.type):
        return values.cast(pa.large_string()).combine_chunks()
    texts = _json_texts(values.combine_chunks())
    return pc.if_else(pc.equal(texts, "null"), None, pc.ascii_trim(texts, '"'))


def json_objects(table: pa.Table) -> pa.Array:
    """Each row as JSON. Decimals keep all their digits; times, infinities and NaN are strings.

    >>> from decimal import Decimal
    >>> print(json_objects(pa.table({"total": [Decimal("0E-8")], "ratios": [[float("-inf"), None, 1e-7]]}))[0])
    {"total": 0.00000000, "ratios": ["-Infinity", null, 1e-07]}
    """
    columns = [column.combine_chunks() for column in table.columns]
    return _json_texts(pa.StructArray.from_arrays(columns, table.column_names))


def _json_texts(values: pa.Array) -> pa.Array:
    """Arrow chooses the digits of a `float`: of 2550690.2 and 2550690.3, which are equally near, the even one."""
    if (wide := _replacing_floats(values.type, pa.float64())) != values.type:
        values = values.cast(_replacing_floats(values.type, pa.large_string())).cast(wide)
    return _core.json_texts(values)


def _replacing_floats(kind: pa.DataType, other: pa.DataType) -> pa.DataType:
    if pa.types.is_list(kind):
        return pa.list_(kind.value_field.with_type(_replacing_floats(kind.value_type, other)))
    if pa.types.is_struct(kind):
        return pa.struct([member.with_type(_replacing_floats(member.type, other)) for member in kind])
    return other if kind == pa.float32() else kind


def is_text(kind: pa.DataType) -> bool:
    """Whether a type is one of Arrow's two for strings."""
    return kind in (pa.string(), pa.large_string())
