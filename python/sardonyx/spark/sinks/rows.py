"""The rows that a pipeline writes, from the matcher's column.

The expressions are SQL text, because they are made for every micro-batch, and each operation on a `Column` takes about
ten calls to the JVM.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from pyspark.sql import DataFrame

from sardonyx.fields import Fields
from sardonyx.fields.declarations import Field, each_field
from sardonyx.fields.exploding import Explosion
from sardonyx.spark.column.functions import quoted
from sardonyx.spark.schemas import FILE_PATH, JOINED, REASON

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
    matched: DataFrame, joined: DataFrame | None = None, fields: Fields | None = None, with_uncertainty: bool = False
) -> DataFrame:
    """Notifications and faults as rows of `schemas.JOINED`, followed by their document's `fields`.

    `matched` has the columns `document_id` and `matches`, and perhaps `error`, which says why there is no payload;
    `joined` is what joins gave of the same documents, and its fields are null. If it has `kind` and `due`, all rows
    have these columns, before the fields. `uncertainty` is between these if `joined` has it, or `with_uncertainty`.

    Of a document's field errors only the first has the arrays, since each of their elements can have an error.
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
    joined_columns = [] if joined is None else joined.columns
    uncertainty = ["string(NULL) AS uncertainty"] * (with_uncertainty or "uncertainty" in joined_columns)
    path = [FILE_PATH] * (FILE_PATH in matched.columns)
    unread = f"transform(matches.field_errors, f -> {_row(error='struct(f.kind, f.message, NULL, NULL)')})"
    if fields is None or not any(each.is_array for each in each_field(fields._columns)):
        more, typed = ([], path) if fields is None else ([unread], ["matches.fields.*", *path])
        results = matched.selectExpr("document_id", f"inline(concat({', '.join(arrays + more)}))", *uncertainty, *typed)
    else:
        # In two steps, because Spark copies the columns beside `inline` for each row, even if it then discards them.
        whole = f"struct(concat({', '.join(arrays)}, slice({unread}, 1, 1)) AS results, matches.fields AS fields)"
        further = f"slice({unread}, 2, greatest(size(matches.field_errors), 0))"
        brief = f"struct({further} AS results, {_without_arrays('matches.fields', fields._columns)} AS fields)"
        parts = matched.selectExpr("document_id", f"inline(array({whole}, {brief}))", *path)
        results = parts.selectExpr("document_id", "inline(results)", *uncertainty, "fields.*", *path)
    if joined is None:
        return results
    if "due" in joined_columns:
        kind_and_due = ("if(error IS NULL, 'match', NULL) AS kind", "timestamp_micros(NULL) AS due")
        own = map(quoted, results.columns[len(JOINED) :])
        results = results.selectExpr(*JOINED.names, *kind_and_due, *own)
    return results.unionByName(joined, allowMissingColumns=fields is not None or bool(path))


def exploded(results: DataFrame, explosion: Explosion) -> DataFrame:
    """`result_rows` with a row for each element of an array. A fault keeps one row, without any element."""
    for step in explosion.steps:
        name = quoted(step.name)
        columns = {column: quoted(column) for column in results.columns}
        if step.is_array:
            elements = f"posexplode_outer(if(error IS NULL, {name}, NULL)) AS (sardonyx_position, {name})"
            results = results.selectExpr(*(columns | {step.name: elements}).values())
            if explosion.rescued:
                rescued = quoted(explosion.rescued)
                columns[explosion.rescued] = f"if(sardonyx_position > 0, NULL, {rescued}) AS {rescued}"
        if step.members:
            columns[step.name] = f"{name}.*"
        results = results.selectExpr(*columns.values())
    return results


def _without_arrays(struct: str, members: Sequence[Field]) -> str:
    """A struct of fields with nulls for its arrays, at any depth."""
    values = []
    for each in members:
        value = f"{struct}.{quoted(each.name)}"
        if each.is_array:
            value = f"if(false, {value}, NULL)"  # a null of this type
        elif each.members:
            value = _without_arrays(value, each.members)
        values.append(f"{value} AS {quoted(each.name)}")
    return f"if({struct} IS NULL, NULL, struct({', '.join(values)}))"


def _row(**values: str) -> str:
    """A struct with the columns of `JOINED` after `document_id`; those without a value are null."""
    columns = (f"CAST({values.get(name, 'NULL')} AS {kind}) AS `{name}`" for name, kind in _TYPES.items())
    return f"struct({', '.join(columns)})"
