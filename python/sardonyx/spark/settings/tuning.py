"""The settings of Spark with which a pipeline reads and writes, applied only to copies of the user's session."""

from __future__ import annotations

from pyspark.sql import SparkSession

from sardonyx.spark.jvm.sessions import cloned
from sardonyx.spark.portability import is_local
from sardonyx.spark.session import BATCH_SIZES
from sardonyx.spark.settings import PipelineSettings

__all__ = ["source_session", "sql_settings", "tuning"]

_SQL_SETTINGS = {
    "spark.sql.session.timeZone": "UTC",
    "spark.sql.timestampType": "TIMESTAMP_LTZ",
    "spark.sql.caseSensitive": "false",
    # A value that an expression cannot convert becomes null. Otherwise its batch would fail on every retry.
    "spark.sql.ansi.enabled": "false",
    "spark.sql.legacy.sizeOfNull": "false",
    "spark.sql.legacy.timeParserPolicy": "CORRECTED",
    "spark.sql.streaming.schemaInference": "true",
}
"""How the source and its SQL expressions are interpreted, unless `PipelineSettings.spark` says otherwise."""

_OPEN_COST = "spark.sql.files.openCostInBytes"
_LOCAL_DOCUMENT_BYTES = 16 * 1024
"""What opening a local document costs, as the bytes that take as long. Spark's 4 MiB give a task only 32 files."""
_FILE_BYTES = 256 * 1024
"""The same for a remote file, and for a file of a table."""

_LISTING_THRESHOLD = "spark.sql.sources.parallelPartitionDiscovery.threshold"
_LISTING_TASKS = "spark.sql.sources.parallelPartitionDiscovery.parallelism"
_LEAST_LISTING_TASKS = 32
"""A cluster with dynamic allocation may have no executors yet."""


def tuning(spark: SparkSession, settings: PipelineSettings, *, has_local_documents: bool = False) -> dict[str, str]:
    """Values for the settings that `spark` leaves at their defaults; `PipelineSettings.spark` overrides them."""
    context = spark.sparkContext
    wanted = {
        **{name: value for name, (value, _) in BATCH_SIZES.items()},
        _OPEN_COST: str(_LOCAL_DOCUMENT_BYTES if has_local_documents else _FILE_BYTES),
        # A micro-batch gets the status of each of its files again, by default in up to 10,000 tasks.
        _LISTING_TASKS: str(max(_LEAST_LISTING_TASKS, 2 * context.defaultParallelism)),
    }
    if has_local_documents and is_local(context):
        wanted[_LISTING_THRESHOLD] = str(2**31 - 1)  # tasks would ask the same disk as the driver
    defaults = {name: value for name, value in wanted.items() if spark.conf.get(name, None) is None}
    return defaults | {name: value for name, value in settings.spark.items() if name in wanted}


def sql_settings(settings: PipelineSettings) -> dict[str, str]:
    """The settings of Spark under which a pipeline's source and its expressions are interpreted."""
    return {name: settings.spark.get(name, value) for name, value in _SQL_SETTINGS.items()}


def source_session(spark: SparkSession, settings: PipelineSettings, *, has_local_documents: bool) -> SparkSession:
    """The private session that analyses a pipeline's source and its expressions."""
    return cloned(spark, sql_settings(settings) | tuning(spark, settings, has_local_documents=has_local_documents))
