"""The input columns of joins."""

from __future__ import annotations

from pyspark.sql import Column

from sardonyx.spark.column.functions import as_column, as_text, time_columns

__all__ = ["WitnessColumns"]


class WitnessColumns:
    """The arguments of `WitnessTask`. A stream keeps them, since making them takes many calls to the JVM."""

    names = ("payload", "document_id", "stream", "timestamp", "undated")

    def __init__(
        self,
        payload: str | Column | None,
        document_id: str | Column | None,
        stream: str | Column | None,
        timestamp: str | Column | None,
    ) -> None:
        columns = (as_column(payload), as_text(document_id), as_text(stream), *time_columns(timestamp))
        self.values = [column.alias(name) for column, name in zip(columns, self.names, strict=True)]
