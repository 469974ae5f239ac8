"""From the core's flat tables, whose first column is the row number `document`, to one nested value for each document.

This runs for every Arrow batch, and a call of PyArrow costs as much as matching a document. So the common cases, such
as a batch without errors, make few calls. They also avoid `pa.array` and `to_numpy`, which import pandas: that
takes a new worker half a second.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.spark.schemas import FIELD_ERRORS, MATCHES, arrow_type
from sardonyx.spark.worker import as_type, structs

__all__ = ["faults", "field_members", "lists", "row_numbers", "starts"]

_ERROR, _UNDECIDED = (arrow_type(MATCHES[name].dataType) for name in ("error", "undecided"))
_FIELD_ERRORS = arrow_type(FIELD_ERRORS)


def row_numbers(count: int) -> pa.Array:
    """The numbers from 0 to `count` - 1."""
    return _integers(np.arange(count, dtype=np.int32))


def starts(documents: int, rows: pa.RecordBatch) -> Any:
    """Where the rows of each document start, and the last ones end; the rows are in the order of documents."""
    column = as_type(rows.column("document"), pa.uint32())
    numbers = np.frombuffer(column.buffers()[1] or b"", np.uint32, len(column), 4 * column.offset)
    return np.searchsorted(numbers, np.arange(documents + 1, dtype=np.uint32))


def lists(offsets: Any, rows: pa.RecordBatch, kind: pa.ListType) -> pa.Array:
    """The rows as lists of structs, which begin at the `offsets`."""
    return pa.ListArray.from_arrays(_integers(offsets), structs(rows, kind.value_type), kind)


def faults(documents: int, errors: pa.RecordBatch) -> tuple[pa.Array, pa.Array]:
    """The members `error` and `undecided` of each document."""
    if not errors.num_rows:
        return _blank(documents, _ERROR), _blank(documents, _UNDECIDED)
    of_pairs = pc.is_valid(errors.column("subscription_id"))
    whole, pairs = errors.filter(pc.invert(of_pairs)), errors.filter(of_pairs)
    places = pc.index_in(row_numbers(documents), value_set=whole.column("document").cast(pa.int32()))
    return structs(whole, _ERROR).take(places), lists(starts(documents, pairs), pairs, _UNDECIDED)


def field_members(
    documents: int, errors: pa.RecordBatch, records: pa.RecordBatch, field_errors: pa.RecordBatch
) -> tuple[pa.Array, pa.Array]:
    """The members `fields` and `field_errors` of each document. `fields` is null if the document has an `error`."""
    values = records.column("fields")
    if errors.num_rows:
        places = np.full(documents, -1)
        places[records.column("document").to_numpy()] = np.arange(records.num_rows)
        places[errors.column("document").filter(errors.column("subscription_id").is_null()).to_numpy()] = -1
        values = values.take(pa.array(places, mask=places < 0))
    if not field_errors.num_rows:
        return values, _blank(documents, _FIELD_ERRORS)
    return values, lists(starts(documents, field_errors), field_errors, _FIELD_ERRORS)


def _integers(numbers: Any) -> pa.Array:
    return pa.Array.from_buffers(pa.int32(), len(numbers), [None, pa.py_buffer(numbers.astype(np.int32, copy=False))])


def _blank(count: int, kind: pa.DataType) -> pa.Array:
    """So many empty lists, or nulls of another type."""
    return _blanks(1 << count.bit_length(), kind).slice(0, count)


@lru_cache(maxsize=64)
def _blanks(count: int, kind: pa.DataType) -> pa.Array:
    if pa.types.is_list(kind):
        return pa.ListArray.from_arrays(_integers(np.zeros(count + 1)), pa.nulls(0, kind.value_type), kind)
    return pa.nulls(count, kind)
