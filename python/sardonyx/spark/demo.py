"""What `sardonyx demo --tour` runs on Spark, written as a user would write it."""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
from pyspark.sql import DataFrame, Observation, SparkSession
from pyspark.sql import functions as sf

from sardonyx.errors import SettingsError
from sardonyx.model import DeadLetter
from sardonyx.settings import JoinSettings
from sardonyx.spark import dead_letter_rows, join, match_counts, matcher, notification_rows, prepare

__all__ = ["SENT", "Matched", "has_results", "match_alerts", "run"]

SENT = "/*/Who/Date"
"""Where an alert says when it was sent."""


@dataclass(frozen=True, slots=True)
class Matched:
    """What the demonstration shows."""

    counts: dict[str, Any]
    """Those of `match_counts`."""
    notifications: list[dict[str, Any]]
    """`document_id`, `subscription_id` and `result` of each, those of joins among them."""
    dead_letters: list[DeadLetter]
    """Refused subscriptions, and alerts that could not be read."""


def match_alerts(spark: SparkSession, folder: str, subscriptions: Any) -> DataFrame:
    """Alerts from files, with a column that says who wants them."""
    matches = matcher(subscriptions)
    files = spark.read.format("binaryFile").load(folder)
    alerts = files.select(sf.element_at(sf.split("path", "/"), -1).alias("alert"), "content")
    return alerts.select("*", matches("content", document_id="alert").alias("matches"))


def has_results(data: Path, results: Path) -> bool:
    """Whether `run` would replace results of its own; raises `SettingsError` if it would replace anything else."""
    alerts, found = set(os.listdir(data / "alerts")), False
    for name, column in (("matched", "alert"), ("joined", "document_id")):
        if os.path.lexists(table := results / name):
            if not table.is_dir() or not all(_is_result(file, column, alerts) for file in table.iterdir()):
                raise SettingsError(f"{table} exists, and is not the result of a demo: give --keep another folder")
            found = True
    return found


def _is_result(file: Path, column: str, alerts: set[str]) -> bool:
    """Whether a file is Spark's bookkeeping, or Parquet about the demo's alerts only."""
    if file.name == "_SUCCESS" or file.match(".*.crc"):
        return True
    try:
        return file.match("part-*.parquet") and set(pq.read_table(file, columns=[column])[column].to_pylist()) <= alerts
    except pa.ArrowException, OSError, TypeError:
        return False


def run(spark: SparkSession, data: Path, results: Path) -> Matched:
    """Match the alerts in `data`, and leave what came of it as Parquet in `results`."""
    subscriptions = prepare(data / "subscriptions.yaml")
    target = f"file:{results.absolute()}"  # whatever fs.defaultFS is
    counts = Observation()
    matched = match_alerts(spark, f"file:{data.absolute()}/alerts", subscriptions).observe(counts, *match_counts())
    matched.write.mode("overwrite").parquet(f"{target}/matched")
    matched = spark.read.parquet(f"{target}/matched")

    joined = join(
        matched,
        subscriptions,
        payload="content",
        document_id="alert",
        stream=sf.lit("alerts"),
        joins=JoinSettings(timestamps={"alerts": SENT}),
    ).where("error IS NULL")
    joined.write.mode("overwrite").parquet(f"{target}/joined")

    columns = ("document_id", "subscription_id", "result")
    found = notification_rows(matched).withColumnRenamed("alert", "document_id").select(*columns)
    found = found.union(spark.read.parquet(f"{target}/joined").select(*columns))
    letters = [
        DeadLetter(row.kind, row.message, row.alert, row.subscription_id, row.line, row.column)
        for row in dead_letter_rows(matched).collect()
    ]
    return Matched(counts.get, found.toArrow().to_pylist(), [*subscriptions.refused, *letters])
