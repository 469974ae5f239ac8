"""The Spark jobs of `sardonyx demo`, written as a user would write them."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Any

import pyarrow as pa
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql.types import BinaryType, StringType, StructType, TimestampType

from sardonyx.model import Document, Subscription
from sardonyx.spark import join, matcher, notification_rows, prepare
from sardonyx.spark.portability import from_arrow

_SCHEMA = StructType().add("document_id", StringType()).add("payload", BinaryType()).add("timestamp", TimestampType())


class MarketplaceJobs:
    """Indexes subscriptions once, and runs them over batches of documents. Notifications are returned as dicts."""

    def __init__(self, spark: SparkSession, subscriptions: Sequence[Subscription]) -> None:
        self._spark = spark
        self._population = prepare(subscriptions)
        self._matches = matcher(self._population)("payload", document_id="document_id").alias("matches")

    def match(self, documents: Sequence[Document]) -> list[dict[str, Any]]:
        """The notifications of filters and transformations."""
        matched = self._frame(documents).select("document_id", self._matches)
        return list(notification_rows(matched).toArrow().to_pylist())

    def join(self, documents: Sequence[Document], until: datetime) -> list[dict[str, Any]]:
        """The notifications of joins, including the deadlines up to `until`."""
        joined = join(
            self._frame(documents),
            self._population,
            payload="payload",
            document_id="document_id",
            timestamp="timestamp",
            until=until,
            joins_on="driver",
        )
        return list(joined.where("error IS NULL").toArrow().to_pylist())

    def _frame(self, documents: Sequence[Document]) -> DataFrame:
        columns = {name: [getattr(document, name) for document in documents] for name in _SCHEMA.names}
        return from_arrow(self._spark, pa.table(columns), _SCHEMA)
