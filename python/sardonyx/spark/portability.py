"""The differences between classic Spark and Spark Connect, and the checks of PySpark's version and of Java."""

from __future__ import annotations

import os
import warnings
from typing import TYPE_CHECKING, Any

import pyarrow as pa
import pyspark
from pyspark.errors import AnalysisException, PySparkRuntimeError
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql.types import StructType

from sardonyx.errors import MissingExtraError, SettingsError
from sardonyx.system import java
from sardonyx.system.spark_sessions import is_connect, keeping_active_session

if TYPE_CHECKING:
    from pyspark import SparkContext

try:
    from py4j.protocol import Py4JError
except ModuleNotFoundError:  # `pyspark-client` has no JVM to call

    class Py4JError(Exception):  # type: ignore[no-redef]
        """Never raised."""


__all__ = [
    "HAS_JVM",
    "Py4JError",
    "binary_files",
    "empty_frame",
    "from_arrow",
    "is_connect",
    "is_local",
    "require_classic",
    "require_java",
    "uses_connect",
]

HAS_JVM = hasattr(pyspark, "SparkContext")
"""False for `pyspark-client`, which has only Spark Connect: no `SparkContext`, `SparkFiles` or `Broadcast`."""

if tuple(map(int, pyspark.__version__.split(".")[:2])) < (4, 3):
    raise MissingExtraError(
        f"sardonyx.spark needs Spark 4.3 or later; {pyspark.__file__} is {pyspark.__version__}. "
        f"Upgrade your cluster's Spark, or run: pip install '{'pyspark' if HAS_JVM else 'pyspark-client'}>=4.3,<5'"
    )

# PySpark warns about pandas 3 also where it does not use pandas: `lit` imports its test helpers, and
# `mapInArrow` calls `pandas_udf`. The warning still appears where a program converts frames, as with `toPandas`.
warnings.filterwarnings(
    "ignore", "PySpark does not yet fully support pandas", FutureWarning, r"pyspark\.(testing\.|sql\.pandas\.functions)"
)


def is_local(context: SparkContext) -> bool:
    """Whether the driver's JVM runs all tasks."""
    return str(context.master).partition("[")[0] == "local"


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


def require_java() -> None:
    """Raise `MissingExtraError` if the Java that PySpark would start is missing or too old."""
    if (problem := java.problem()) is not None:
        raise MissingExtraError(problem)


def binary_files(reader: Any, patterns: str | list[str], schema: str | None = None) -> DataFrame:
    """The files that a reader of a batch or stream lists. Raises `FileNotFoundError` if a pattern matches nothing."""
    try:
        files: DataFrame = reader.load(patterns, "binaryFile", schema)
        _ = files.schema  # Spark Connect looks for the files only now
    except AnalysisException as error:
        if "PATH_NOT_FOUND" in str(error):
            raise FileNotFoundError(str(error).partition("\n")[0]) from None
        raise
    return files


def empty_frame(spark: SparkSession, schema: StructType) -> DataFrame:
    """A DataFrame without rows, for which Spark starts no task."""
    with keeping_active_session(spark):  # `spark` may be a micro-batch's private session
        # Without the limit, classic Spark would start a Python task for each core of the cluster.
        return spark.createDataFrame([], schema).limit(0)


def from_arrow(spark: SparkSession, table: pa.Table, schema: StructType) -> DataFrame:
    """`SparkSession.createDataFrame` of an Arrow table that has exactly the types of `schema`."""
    # Spark reads no further than the first empty batch, and makes nothing of no batch at all.
    batches = [batch for batch in table.to_batches() if batch.num_rows]
    if not batches:
        return empty_frame(spark, schema)
    with keeping_active_session(spark):
        return spark.createDataFrame(pa.Table.from_batches(batches), schema)
