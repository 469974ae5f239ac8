"""The JVM and its running query, for what PySpark has no API for. The functions raise `Py4JError`."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from importlib import resources
from typing import Any

from pyspark.sql import SparkSession
from pyspark.sql.streaming.query import StreamingQuery

from sardonyx.spark.portability import Py4JError

__all__ = [
    "compiled",
    "execution_of",
    "items",
    "query_with_id",
    "running_query",
    "runs_until_stopped",
    "source_options",
]


def query_with_id(spark: SparkSession, query_id: str) -> Any:
    """The `StreamExecution` of a running query. Raises `KeyError` if there is none."""
    key = getattr(spark._jvm, "java.util.UUID").fromString(query_id)
    return spark._jsparkSession.sharedState().activeStreamingQueries()[key]


def execution_of(query: StreamingQuery) -> Any:
    """The `StreamExecution` of a query, also after its end."""
    return query._jsq.streamingQuery()


def running_query(spark: SparkSession) -> Any:
    """That of the query in whose `foreachBatch` it is called; None outside a stream."""
    query_id = spark.sparkContext.getLocalProperty("sql.streaming.queryId")
    return None if query_id is None else query_with_id(spark, query_id)


def runs_until_stopped(spark: SparkSession) -> bool:
    """Whether that query is known to wait for more data, unlike one with the trigger `availableNow`. Raises nothing."""
    try:
        query = running_query(spark)
        return query is not None and query.trigger().getClass().getSimpleName() == "ProcessingTimeTrigger"
    except (Py4JError, KeyError):
        return False


def source_options(query: Any) -> Iterator[tuple[str, str]]:
    """The names and values of the options of all sources of a `StreamExecution`."""
    for leaf in items(query.analyzedPlan().collectLeaves()):
        if leaf.nodeName() == "StreamingRelationV2":
            yield from leaf.extraOptions().asCaseSensitiveMap().items()
        elif leaf.nodeName() == "StreamingRelation":
            yield from ((pair._1(), pair._2()) for pair in items(leaf.dataSource().options()))


@cache
def compiled(context: Any, package: str, name: str) -> Any:
    """An instance of the class in the file `NAME.java` of a package, in the JVM of a `SparkContext`."""
    compiler = context._jvm.org.codehaus.janino.SimpleCompiler()
    compiler.cook((resources.files(package) / f"{name}.java").read_text(encoding="utf-8"))
    return compiler.getClassLoader().loadClass(f"sardonyx.{name}").newInstance()


def items(collection: Any) -> Iterator[Any]:
    """The items of one of Scala's collections."""
    iterator = collection.iterator()
    while iterator.hasNext():
        yield iterator.next()
