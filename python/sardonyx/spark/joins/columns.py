"""The input columns of joins."""

from __future__ import annotations

from pyspark.sql import Column
from pyspark.sql import functions as sf

from sardonyx.spark.column.functions import as_column, as_text
from sardonyx.spark.portability import try_timestamp

__all__ = ["witness_columns"]


def witness_columns(*given: str | Column | None) -> list[Column]:
    """The columns of `WitnessTask`, from payload, document id, stream and timestamp."""
    payload, document_id, stream, timestamp = given
    time = as_column(timestamp)
    # Spark would take every whole number for seconds, also 20260504 and milliseconds. The task reads those.
    happened = sf.when(~sf.typeof(time).isin("int", "bigint"), sf.unix_micros(try_timestamp(time)))
    return [
        as_column(payload).alias("payload"),
        as_text(document_id).alias("document_id"),
        as_text(stream).alias("stream"),
        happened.alias("timestamp"),
        sf.when(happened.isNull(), time.cast("string")).alias("undated"),
    ]
