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
    happened = sf.unix_micros(try_timestamp(as_column(timestamp)))
    return [
        as_column(payload).alias("payload"),
        as_text(document_id).alias("document_id"),
        as_text(stream).alias("stream"),
        happened.alias("timestamp"),
        (as_column(timestamp).isNotNull() & happened.isNull()).alias("undated"),
    ]
