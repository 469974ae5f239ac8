"""The rows that a pipeline writes, from the matcher's column.

The expressions are SQL text, because they are made for every micro-batch, and each operation on a `Column` takes about
ten calls to the JVM.
"""

from __future__ import annotations

import re

from pyspark.sql import DataFrame

from sardonyx.fields.exploding import Explosion
from sardonyx.spark.column.functions import quoted
from sardonyx.spark.schemas import JOINED, REASON

__all__ = ["EXACT_TIMES", "exploded", "result_rows"]

EXACT_TIMES = {
    "timeZone": "UTC",
    "timestampFormat": "yyyy-MM-dd'T'HH:mm:ss.SSSSSSXXX",
    "timestampNTZFormat": "yyyy-MM-dd'T'HH:mm:ss.SSSSSS",
}
"""Options for writing rows as text. By default, Spark cuts timestamps to milliseconds, and drops the seconds from the
offset that the session's zone had in early years."""

_TYPES = {field.name: re.sub(r"(\w+):", r"`\1`:", field.dataType.simpleString()) for field in JOINED.fields[1:]}
"""The members of structs are quoted, because a session may reserve words such as `column`."""


def result_rows(
    matched: DataFrame, joined: DataFrame | None = None, has_fields: bool = False, with_uncertainty: bool = False
) -> DataFrame:
    """Notifications and faults as rows of `schemas.JOINED`, followed by their document's fields if it `has_fields`.

    `matched` has the columns `document_id` and `matches`, and perhaps `error`, which says why there is no payload;
    `joined` is what joins gave of the same documents, and its fields are null. If it has `kind` and `due`, all rows
    have these columns, before the fields. `with_uncertainty` adds the column `uncertainty` between these.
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
    if has_fields:
        unread = _row(error="struct(f.kind, f.message, NULL, NULL)")
        arrays.append(f"transform(matches.field_errors, f -> {unread})")
    fields = ["string(NULL) AS uncertainty"] * with_uncertainty + ["matches.fields.*"] * has_fields
    results = matched.selectExpr("document_id", f"inline(concat({', '.join(arrays)}))", *fields)
    if joined is None:
        return results
    if "due" in joined.columns:
        kind_and_due = ("if(error IS NULL, 'match', NULL) AS kind", "timestamp_micros(NULL) AS due")
        own = map(quoted, results.columns[len(JOINED) :])
        results = results.selectExpr(*JOINED.names, *kind_and_due, *own)
    return results.unionByName(joined, allowMissingColumns=has_fields)


def exploded(results: DataFrame, explosion: Explosion) -> DataFrame:
    """`result_rows` with a row for each element of an array. A fault keeps one row, without any element."""
    for step in explosion.steps:
        name = quoted(step.name)
        elements = f"if(error IS NULL, {name}, NULL)"
        if step.members:
            replacement = f"inline_outer({elements if step.is_array else f'array({name})'})"
        else:
            replacement = f"explode_outer({elements}) AS {name}"
        results = results.selectExpr(*(replacement if each == step.name else quoted(each) for each in results.columns))
    return results


def _row(**values: str) -> str:
    """A struct with the columns of `JOINED` after `document_id`; those without a value are null."""
    columns = (f"CAST({values.get(name, 'NULL')} AS {kind}) AS `{name}`" for name, kind in _TYPES.items())
    return f"struct({', '.join(columns)})"
