"""A `ColumnTask` as a function of Spark.

By default it is declared non-deterministic. Of a deterministic function Spark makes two calls when its value is
filtered by: one for the filter, below, and one for the value.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pyarrow as pa
from pyspark.sql import functions as sf

from sardonyx.spark.column.task import ColumnTask
from sardonyx.spark.interpreters import for_workers

__all__ = ["column_function"]


def column_function(task: ColumnTask, *, is_deterministic: bool = False) -> Any:
    """A UDF for DataFrames and `spark.udf.register`. Its columns may be binary, string, int, bigint or boolean."""
    run = for_workers(task)

    # Spark reads from the annotations what it shall hand over, and shows the name in its plans.
    def sardonyx(columns: Iterator[tuple[pa.Array, ...]]) -> Iterator[pa.Array]:
        yield from run(columns)

    udf: Any = sf.arrow_udf(sardonyx, task.kind)  # type: ignore[attr-defined]
    return udf if is_deterministic else udf.asNondeterministic()
