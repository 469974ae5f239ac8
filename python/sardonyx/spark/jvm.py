"""The running query in the JVM, for what PySpark has no API for. The functions raise `Py4JError`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from pyspark.sql import SparkSession

__all__ = ["items", "query_with_id", "running_query"]


def query_with_id(spark: SparkSession, query_id: str) -> Any:
    """The `StreamExecution` of a running query. Raises `KeyError` if there is none."""
    key = getattr(spark._jvm, "java.util.UUID").fromString(query_id)
    return spark._jsparkSession.sharedState().activeStreamingQueries()[key]


def running_query(spark: SparkSession) -> Any:
    """That of the query in whose `foreachBatch` it is called; None outside a stream."""
    query_id = spark.sparkContext.getLocalProperty("sql.streaming.queryId")
    return None if query_id is None else query_with_id(spark, query_id)


def items(collection: Any) -> Iterator[Any]:
    """The items of one of Scala's collections."""
    iterator = collection.iterator()
    while iterator.hasNext():
        yield iterator.next()
