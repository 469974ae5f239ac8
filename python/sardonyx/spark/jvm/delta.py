"""The log of a Delta table. `access` has the Hadoop settings for its file system."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pyspark.sql import DataFrame, SparkSession

from sardonyx.spark.jvm.access import java_class, private

__all__ = ["history", "transaction_version"]


@private("reading the history of a Delta table")
def history(spark: SparkSession, path: str, access: Mapping[str, str]) -> DataFrame:
    """`DESCRIBE HISTORY`, which itself takes no settings."""
    return DataFrame(_table(spark, path, access).history(), spark)


@private("reading the transactions of a Delta table")
def transaction_version(spark: SparkSession, path: str, access: Mapping[str, str], application: str) -> int:
    """The last `txnVersion` that was written under a `txnAppId`, or -1."""
    return int(_table(spark, path, access).deltaLog().startTransaction().txnVersion(application))


def _table(spark: SparkSession, path: str, access: Mapping[str, str]) -> Any:
    return java_class(spark, "io.delta.tables.DeltaTable").forPath(spark._jsparkSession, path, dict(access))
