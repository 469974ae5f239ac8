"""What joins with deadlines add to the rows of a table or stream: the columns `kind` and `due`."""

from __future__ import annotations

from pyspark.sql import DataFrame

from sardonyx import _core
from sardonyx.generations import Generation
from sardonyx.spark.schemas import KIND_AND_DUE

__all__ = ["OPEN_DEADLINES", "has_deadlines", "without_kind"]

OPEN_DEADLINES = "open_deadlines"
"""In the metadata of the column `due` of a joined table: how many deadlines were still open at its end."""


def has_deadlines(generation: Generation) -> bool:
    """Whether a generation has a join that needs time to pass. It loads the index; raises what that raises."""
    return bool(generation.joins) and _core.Index.load(generation.path, verify=False).has_deadlines


def without_kind(rows: DataFrame) -> DataFrame:
    """Rows of `schemas.JOINED_WITH_KIND` as rows of `schemas.JOINED`, which the sinks of older programs expect."""
    return rows.drop(*KIND_AND_DUE.names)
