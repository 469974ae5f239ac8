"""`notification_rows` and `dead_letter_rows` for Declarative Pipelines, where a flow must not read a schema.

Spark itself finds out which members the column has. The documents' columns wait in a struct meanwhile, so that none of
their names is taken for a member. Only `select` is used: for `drop` and the like, Spark Connect analyses the input at
once, which may be a table that the pipeline has yet to create.
"""

from __future__ import annotations

import sys
from collections.abc import Callable

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as sf

from sardonyx.spark.portability import is_connect
from sardonyx.spark.schemas import FIELD_ERRORS, MATCHES

__all__ = ["dead_letters", "may_be_in_flow", "notifications"]


def may_be_in_flow(documents: DataFrame) -> bool:
    """Whether Spark may refuse to give the schema of a DataFrame, or give that of a table from the previous run."""
    return "pyspark.pipelines" in sys.modules and is_connect(documents.sparkSession)


def notifications(documents: DataFrame, matches: str) -> DataFrame:
    """`notification_rows`; `matches` is a quoted name."""
    members = _members(documents, matches, "notifications", fields=sf.struct())
    return members.select("document.*", sf.inline("notifications"), "found_fields.*")


def dead_letters(documents: DataFrame, matches: str, letters: Callable[[Column, Column, Column], Column]) -> DataFrame:
    """`dead_letter_rows`, where `letters` makes an array of rows from `error`, `undecided` and `field_errors`."""
    empty = {"undecided": MATCHES["undecided"].dataType, "field_errors": FIELD_ERRORS}
    members = _members(documents, matches, "error", **{name: sf.array().cast(kind) for name, kind in empty.items()})
    rows = letters(sf.col("error"), sf.col("found_undecided"), sf.col("found_field_errors"))
    return members.select("document.*", sf.inline(rows))


def _members(documents: DataFrame, matches: str, required: str, **defaults: Column) -> DataFrame:
    """The other columns as the struct `document`, a member, and `found_NAME` for each optional one or its default."""
    members = documents.selectExpr(f"struct(* EXCEPT ({matches})) AS document", f"{matches}.*")
    # A name means a column of the input if there is one, and otherwise an earlier alias of the same `select`.
    aliases = (default.alias(name) for name, default in defaults.items())
    found = (sf.col(name).alias(f"found_{name}") for name in defaults)
    return members.select("document", required, *aliases, *found)
