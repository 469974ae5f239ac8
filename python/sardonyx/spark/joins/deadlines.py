"""What joins with deadlines add to the rows of a table or stream: the columns `kind`, `due` and `uncertainty`."""

from __future__ import annotations

from pyspark.sql import DataFrame

from sardonyx import _core
from sardonyx.generations import Generation
from sardonyx.spark.schemas import KIND_AND_DUE, UNCERTAINTY

__all__ = ["OPEN_DEADLINES", "chosen_columns", "has_deadlines"]

OPEN_DEADLINES = "open_deadlines"
"""In the metadata of the column `due` of a joined table: how many deadlines were still open at its end."""


def has_deadlines(generation: Generation) -> bool:
    """Whether a generation has a join that needs time to pass. It loads the index; raises what that raises."""
    return bool(generation.joins) and _core.Index.load(generation.path, verify=False).has_deadlines


def chosen_columns(rows: DataFrame, *, with_kind: bool, with_uncertainty: bool) -> DataFrame:
    """Rows of `schemas.JOINED_IN_FULL` without the optional columns that a sink does not expect."""
    return rows.drop(*(() if with_kind else KIND_AND_DUE.names), *(() if with_uncertainty else UNCERTAINTY.names))
