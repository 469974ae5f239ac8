"""The differences between Spark 3.5, 4.0 and later, and between classic Spark and Spark Connect."""

from __future__ import annotations

import os
from typing import Any

import pyarrow as pa
import pyspark
from pyspark.errors import PySparkRuntimeError
from pyspark.sql import Column, DataFrame, SparkSession
from pyspark.sql import functions as sf
from pyspark.sql.pandas.types import to_arrow_schema
from pyspark.sql.types import StructType, TimestampType

from sardonyx.errors import MissingExtraError, SettingsError
from sardonyx.system.spark_sessions import keeping_active_session

try:
    from py4j.protocol import Py4JError
except ModuleNotFoundError:  # `pyspark-client` has no JVM to call

    class Py4JError(Exception):  # type: ignore[no-redef]
        """Never raised."""


__all__ = [
    "HAS_ARROW_UDF",
    "HAS_JVM",
    "OLDEST_JAVA",
    "SCALA",
    "SPARK",
    "Py4JError",
    "add_file",
    "from_arrow",
    "in_session",
    "is_connect",
    "relisted",
    "require_classic",
    "to_arrow",
    "try_timestamp",
    "uses_connect",
]

SPARK = tuple(map(int, pyspark.__version__.split(".")[:2]))
"""PySpark's major and minor version."""

if SPARK < (3, 5):
    raise MissingExtraError(f"sardonyx.spark needs Spark 3.5 or later; {pyspark.__file__} is {pyspark.__version__}")

OLDEST_JAVA = 17 if SPARK >= (4, 0) else 8
SCALA = "2.13" if SPARK >= (4, 0) else "2.12"
"""That of PySpark's own jars, for the names of connectors."""

HAS_ARROW_UDF = hasattr(sf, "arrow_udf")
"""From 4.1 on. Before, columns pass through `sardonyx.spark.pandas_bridge`."""

HAS_JVM = hasattr(pyspark, "SparkContext")
"""False for `pyspark-client`, which has only Spark Connect: no `SparkContext`, `SparkFiles` or `Broadcast`."""


def is_connect(spark: SparkSession) -> bool:
    """Whether a session is one of Spark Connect, which has no `SparkContext` and no JVM."""
    return type(spark).__module__.startswith("pyspark.sql.connect")


def uses_connect() -> bool:
    """Whether this process has, or will get, a session of Spark Connect."""
    try:
        return is_connect(SparkSession.active())
    except PySparkRuntimeError:
        return not HAS_JVM or "SPARK_REMOTE" in os.environ


def require_classic(what: str, spark: SparkSession | None = None) -> None:
    """Raise `SettingsError` if the session, by default that of this process, is one of Spark Connect."""
    if uses_connect() if spark is None else is_connect(spark):
        remedy = "without SPARK_REMOTE and with SPARK_API_MODE=classic"
        if not HAS_JVM:
            remedy = "with the package pyspark instead of pyspark-client"
        raise SettingsError(
            f"{what} needs the JVM of a classic Spark session, which Spark Connect does not offer. Run it with "
            f"spark-submit, or {remedy}. On Spark Connect, use `matcher`, `join` and `match_each_batch`"
        )


def add_file(spark: SparkSession, path: str) -> None:
    """Send a file to all executors for the rest of the session. Its name must identify its content."""
    if SPARK >= (4, 0) or is_connect(spark):
        spark.addArtifacts(path, file=True)
    elif not os.path.exists(pyspark.SparkFiles.get(os.path.basename(path))):
        spark.sparkContext.addFile(path)


def to_arrow(frame: DataFrame) -> pa.Table:
    """`DataFrame.toArrow`."""
    if SPARK >= (4, 0):
        return frame.toArrow()
    batches = frame._collect_as_arrow()  # type: ignore[operator]
    return pa.Table.from_batches(batches) if batches else to_arrow_schema(frame.schema).empty_table()


def relisted(frame: DataFrame) -> DataFrame:
    """A DataFrame over the files that its tables have now; Spark lists them only once. Spark Connect cannot do this."""
    if is_connect(frame.sparkSession):
        return frame
    frame._jdf.queryExecution().analyzed().refresh()
    return frame.select("*")  # a DataFrame that has run keeps its scan


def from_arrow(spark: SparkSession, table: pa.Table, schema: StructType) -> DataFrame:
    """`SparkSession.createDataFrame` of an Arrow table that has exactly the types of `schema`."""
    # Spark reads no further than the first empty batch, and makes nothing of no batch at all.
    batches = [batch for batch in table.to_batches() if batch.num_rows]
    if batches and SPARK < (4, 0):
        from pyspark.sql.pandas.serializers import ArrowStreamSerializer

        jvm: Any = spark._jvm
        sql = jvm.PythonSQLUtils
        sent = spark.sparkContext._serialize_to_jvm(
            batches, ArrowStreamSerializer(), sql.readArrowStreamFromFile, jvm.ArrowIteratorServer
        )
        return DataFrame(sql.toDataFrame(sent, schema.json(), spark._jsparkSession), spark)
    with keeping_active_session(spark):  # `spark` may be a micro-batch's private session
        return spark.createDataFrame(pa.Table.from_batches(batches) if batches else [], schema)


def try_timestamp(column: Column) -> Column:
    """`Column.try_cast` to a timestamp with a time zone."""
    if SPARK >= (4, 0):
        return column.try_cast(TimestampType())
    jvm: Any = SparkSession.active()._jvm
    sql = jvm.org.apache.spark.sql
    cast = column.cast(TimestampType())._jc.expr()  # type: ignore[operator]
    mode = sql.catalyst.expressions.EvalMode.TRY()
    return Column(sql.Column(cast.copy(cast.child(), cast.dataType(), cast.timeZoneId(), mode)))


def in_session(spark: SparkSession, frame: DataFrame) -> DataFrame:
    """A DataFrame that another classic session has analysed, to be run by this one."""
    name = "org.apache.spark.sql.classic.Dataset" if SPARK >= (4, 0) else "org.apache.spark.sql.Dataset"
    plan = frame._jdf.queryExecution().analyzed()
    return DataFrame(getattr(spark._jvm, name).ofRows(spark._jsparkSession, plan), spark)
