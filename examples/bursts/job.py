"""Loads alerts into a Delta table, and notifies once for each burst: python job.py backfill | follow."""

import sys
from pathlib import Path
from typing import Any

import yaml
from pyspark.sql import SparkSession
from pyspark.sql import functions as sf
from pyspark.sql.streaming import StreamingQuery

from sardonyx.spark import BatchReport, PipelineSettings, local_session, run_pipeline

REMEMBERED = "30 days"
"""How long after its notification a burst's further alerts are suppressed."""
INTERVAL_S = 5


def settings(**changes: Any) -> PipelineSettings:
    """The pipeline in the working directory."""
    return PipelineSettings(**yaml.safe_load(Path("pipeline.yaml").read_text(encoding="utf-8")) | changes)


def start_notifying(spark: SparkSession, **trigger: Any) -> StreamingQuery:
    """Copy one row for each subscription and burst from the table `alerts` to the table `notifications`."""
    alerts = spark.readStream.format("delta").load("alerts").where("error IS NULL")
    # Without the fallback, all alerts that lack a trigger number would count as one burst.
    burst = sf.coalesce(sf.concat("mission", sf.lit("#"), "trigger_id"), "document_id")
    # The watermark follows the time of processing. If it followed `sent`, Spark would drop old alerts as late.
    firsts = (
        alerts.withColumns({"burst": burst, "notified": sf.current_timestamp()})
        .withWatermark("notified", REMEMBERED)
        .dropDuplicatesWithinWatermark(["subscription_id", "burst"])
        .drop("result", "document_ids", "error")
    )
    # The backfill and the stream share this checkpoint, which holds the bursts that have been notified.
    writer = firsts.writeStream.format("delta").option("checkpointLocation", "checkpoints/notifications")
    return writer.trigger(**trigger).start("notifications")


def backfill(spark: SparkSession) -> None:
    """Process the files that are new since the last run, and return."""
    run_pipeline(settings(), lambda batch: print(batch.counts), spark)
    start_notifying(spark, availableNow=True).awaitTermination()


def follow(spark: SparkSession) -> None:
    """Process new files as they arrive, until Ctrl-C. The backfill must have created the table `alerts`."""
    notifying = start_notifying(spark, processingTime=f"{INTERVAL_S} seconds")

    def report(batch: BatchReport) -> None:
        print(batch.counts)
        if (failure := notifying.exception()) is not None:
            raise failure

    try:
        run_pipeline(settings(trigger=INTERVAL_S), report, spark)
    finally:
        notifying.stop()


if __name__ == "__main__":
    command = {"backfill": backfill, "follow": follow}.get(" ".join(sys.argv[1:])) or sys.exit(__doc__)
    try:
        command(local_session(settings=settings().spark))
    except KeyboardInterrupt:
        print("stopped; the next run resumes from here")
