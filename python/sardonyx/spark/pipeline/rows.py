"""The rows that a pipeline writes, from the matcher's column.

The expressions are SQL text, because they are made for every micro-batch, and each operation on a `Column` takes about
ten calls to the JVM.
"""

from __future__ import annotations

from pyspark.sql import DataFrame

from sardonyx.spark.schemas import JOINED, REASON

__all__ = ["result_rows"]


def result_rows(matched: DataFrame, joined: DataFrame | None = None) -> DataFrame:
    """Notifications and faults as rows of `schemas.JOINED`.

    `matched` has the columns `document_id` and `matches`, and perhaps `error`, which says why there is no payload;
    `joined` is what joins gave of the same documents.
    """
    notification = _row(subscription_id="n.subscription_id", notification_id="n.notification_id", result="n.result")
    reason = ", ".join(f"u.`{name}`" for name in REASON.names)
    undecided = _row(subscription_id="u.subscription_id", error=f"struct({reason})")
    failed = _row(error="coalesce(error, matches.error)" if "error" in matched.columns else "matches.error")
    arrays = [
        f"transform(matches.notifications, n -> {notification})",
        f"transform(matches.undecided, u -> {undecided})",
        f"array_repeat({failed}, int(matches.error IS NOT NULL))",
    ]
    results = matched.selectExpr("document_id", f"inline(concat({', '.join(arrays)}))")
    return results if joined is None else results.unionByName(joined)


def _row(**values: str) -> str:
    """A struct with the columns of `JOINED` after `document_id`; those without a value are null."""
    columns = (
        f"CAST({values.get(field.name, 'NULL')} AS {field.dataType.simpleString()}) AS {field.name}"
        for field in JOINED.fields[1:]
    )
    return f"struct({', '.join(columns)})"
