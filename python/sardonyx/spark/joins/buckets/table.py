"""Joins of a DataFrame on the executors."""

from __future__ import annotations

import warnings
from collections import Counter
from dataclasses import replace

from pyspark import StorageLevel
from pyspark.sql import DataFrame

from sardonyx import compat
from sardonyx.joins.output import JoinWarning, WarningLog
from sardonyx.joins.small_times import SmallTimes
from sardonyx.notification_ids import NotificationIds
from sardonyx.spark.column.task import WitnessTask
from sardonyx.spark.joins.buckets.results import (
    bucket_count,
    evaluate,
    hot_key_warning,
    latest_time,
    void_marks,
    warnings_of,
)
from sardonyx.spark.joins.buckets.task import PACKETS, BucketTask
from sardonyx.spark.portability import is_connect

__all__ = ["join_in_buckets"]


def join_in_buckets(
    documents: DataFrame, witnesses: WitnessTask, ids: NotificationIds, until_us: int | None, *, has_deadlines: bool
) -> tuple[DataFrame, int, int | None, Counter[JoinWarning]]:
    """Join documents that have the columns of `WitnessTask` at once, and fire what is due by `until_us`.

    Returns the rows, which the executors hold, the number of deadlines that are still open, the largest timestamp,
    and the warnings about uncertain rows.
    """
    advance_us = None if until_us is None else until_us + 1
    task = BucketTask(witnesses, bucket_count(documents.sparkSession), ids, advance_us=advance_us)
    # `applyInArrow` would do the same, but holds a whole bucket and its results in memory.
    grouped = documents.mapInArrow(task.route, PACKETS).repartition("label").sortWithinPartitions("label")
    rows, reports = evaluate(_held(grouped.mapInArrow(task.join_table, PACKETS)))
    if has_deadlines and (void := void_marks(reports)):
        # Dropping the rows of a duplicate is not enough, since it may have suppressed an absence or changed a total.
        rows, reports = evaluate(_held(grouped.mapInArrow(replace(task, skipped=void).join_table, PACKETS)))
    SmallTimes().see(latest_time(reports))
    WarningLog().add(warnings_of(reports))
    if warning := hot_key_warning(reports, task.buckets):
        warnings.warn(warning, stacklevel=compat.caller_level())
    still_open = sum(report["open_deadlines"] for report in reports)
    return rows, still_open, latest_time(reports), warnings_of(reports, "uncertain")


def _held(frame: DataFrame) -> DataFrame:
    """Cache a DataFrame until it is garbage. `persist` would last for the session, and follow changes of its source."""
    spark = frame.sparkSession
    if is_connect(spark):
        return frame.localCheckpoint() if spark.version >= "4" else frame.persist()
    # Unlike a local checkpoint, a persisted RDD survives the loss of an executor.
    rows = frame._jdf.javaRDD().persist(spark.sparkContext._getJavaStorageLevel(StorageLevel.DISK_ONLY))
    return DataFrame(spark._jsparkSession.createDataFrame(rows, frame._jdf.schema()), spark)
