"""The input columns of joins."""

from __future__ import annotations

from pyspark.sql import Column

from sardonyx.spark.column.functions import as_column, as_text, time_columns

__all__ = ["witness_columns"]


def witness_columns(*given: str | Column | None) -> list[Column]:
    """The columns of `WitnessTask`, from payload, document id, stream and timestamp."""
    payload, document_id, stream, timestamp = given
    time_us, text = time_columns(timestamp)
    return [
        as_column(payload).alias("payload"),
        as_text(document_id).alias("document_id"),
        as_text(stream).alias("stream"),
        time_us.alias("timestamp"),
        text.alias("undated"),
    ]
