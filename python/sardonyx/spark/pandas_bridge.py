"""Arrow functions as pandas UDFs, for versions of Spark that offer nothing else."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

import pandas as pd
import pyarrow as pa
from pyspark.sql import Column
from pyspark.sql import functions as sf
from pyspark.sql.types import StructType

from sardonyx.spark.accumulators import ArrowFunction
from sardonyx.spark.interpreters import for_workers

__all__ = ["lossless_udf", "plain_udf"]

_PARSED = {"bigint": pa.int64(), "int": pa.int32(), "boolean": pa.bool_()}


class _ArrowSeries(pd.Series):  # type: ignore[misc]
    """Has Spark's type already. PySpark would rebuild each nested value in Python, through `apply`."""

    def apply(self, *_: Any, **__: Any) -> _ArrowSeries:
        return self

    @property
    def _constructor(self) -> type[_ArrowSeries]:
        return _ArrowSeries


class _ArrowFrame(pd.DataFrame):  # type: ignore[misc]
    _constructor_sliced = _ArrowSeries


def plain_udf(function: ArrowFunction, kind: StructType, is_deterministic: bool) -> Any:
    """A UDF that can be registered for SQL. PySpark fails the task on a string that is not UTF-8."""
    return _udf(function, kind, is_deterministic, lambda batch: tuple(map(_inferred, batch)))


def lossless_udf(function: ArrowFunction, kind: StructType, is_deterministic: bool) -> Callable[..., Column]:
    """A function of binary, string, int, bigint and boolean columns, which arrive exactly as they are.

    All travel as bytes, beside their types: pandas would fail on invalid UTF-8, and round integers beside nulls.
    """
    udf = _udf(function, kind, is_deterministic, _decoded)

    def call(*given: str | Column) -> Column:
        columns = [sf.col(column) if isinstance(column, str) else column for column in given]
        types = sf.concat_ws(";", *map(sf.typeof, columns))
        result: Column = udf(types, *(column.cast("string").cast("binary") for column in columns))
        return result

    return call


def _udf(
    function: ArrowFunction, kind: StructType, is_deterministic: bool, to_arrays: Callable[[Any], tuple[pa.Array, ...]]
) -> Any:
    def frames(batches: Iterator[Any]) -> Iterator[pd.DataFrame]:
        # A single argument does not come in a tuple.
        for values in function(to_arrays(batch if isinstance(batch, tuple) else (batch,)) for batch in batches):
            yield _ArrowFrame(dict(zip(kind.names, map(pd.arrays.ArrowExtensionArray, values.flatten()), strict=True)))

    run = for_workers(frames)

    def sardonyx(batches: Iterator[tuple[pd.Series, ...]]) -> Iterator[pd.DataFrame]:
        yield from run(batches)

    udf: Any = sf.pandas_udf(sardonyx, kind)  # type: ignore[attr-defined]
    return udf if is_deterministic else udf.asNondeterministic()


def _inferred(series: pd.Series) -> pa.Array:
    if series.isna().all():
        return pa.nulls(len(series), pa.string())
    array = pa.array(series)
    is_widened = pa.types.is_float64(array.type) and array.null_count  # integers beside nulls
    return array.cast(pa.int64()) if is_widened and series.abs().max() < 2**53 else array


def _decoded(batch: tuple[pd.Series, ...]) -> tuple[pa.Array, ...]:
    arrays = []
    for name, series in zip(batch[0].iloc[0].split(";"), batch[1:], strict=False):
        array = pa.array(series, pa.binary())
        if name.startswith(("string", "char", "varchar")):
            array = array.view(pa.string())
        elif name in _PARSED:
            array = array.view(pa.string()).cast(_PARSED[name])
        elif name != "binary":
            array = pa.nulls(len(array), pa.opaque(pa.null(), name, "spark"))  # the function refuses it by this name
        arrays.append(array)
    return tuple(arrays)
