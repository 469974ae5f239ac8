"""A `ColumnTask` as a function of Spark."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pyarrow as pa
from pyspark.sql import functions as sf

from sardonyx.spark.column.task import ColumnTask

__all__ = ["column_function"]


def column_function(task: ColumnTask) -> Any:
    """What makes a column of columns.

    It is declared non-deterministic. Of any other function Spark makes two calls when its value is filtered by: one for
    the filter, below, and one for the value.
    """

    # Spark reads from the annotations what it shall hand over, and shows the name in its plans.
    def sardonyx(columns: Iterator[tuple[pa.Array, ...]]) -> Iterator[pa.Array]:
        return task(columns)

    return sf.arrow_udf(sardonyx, task.kind).asNondeterministic()  # type: ignore[attr-defined]
