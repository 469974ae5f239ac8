"""A driver with deadlines, which kills itself as it is told. Its arguments are a folder, `joins_on` and how it ends."""

import json
import os
import signal
import sys
import threading
from pathlib import Path

from pyspark.sql import functions as sf

from sardonyx.spark import local_session, match_each_batch
from sardonyx.spark.joins.buckets.stream import STATE_STORE
from tests.spark.joins.deadline_support import COLUMNS, SCHEMA, SETTINGS, collected
from tests.spark.spark_support import wait_until


def main(folder, joins_on, ends):
    spark, has_reported = local_session(2, settings=STATE_STORE), threading.Event()

    def write_joined(joined, batch_id):
        rows = list(collected(joined).elements())
        with Path(folder, "results.jsonl").open("a") as file:
            print(json.dumps([batch_id, rows]), file=file)
        if rows and ends == "dies in an absence":
            os.killpg(0, signal.SIGKILL)
        if rows:
            has_reported.set()

    each = match_each_batch(
        f"{folder}/g", f"{folder}/state", lambda *_: None, **COLUMNS, timestamp=sf.timestamp_micros("timestamp"),
        write_joined=write_joined, joins=SETTINGS, joins_on=joins_on,
    )  # fmt: skip
    source = spark.readStream.schema(SCHEMA).options(maxFilesPerTrigger=1, maxFileAge="36500d")
    query = each.attach(source.parquet(f"{folder}/in")).start()
    if ends == "dies when idle":
        wait_until(Path(folder, "state/commits/0").exists, 600, "the first batch")
        os.killpg(0, signal.SIGKILL)
    wait_until(lambda: has_reported.is_set() or not query.isActive, 600, "the absences")
    query.processAllAvailable()
    spark.stop()


if __name__ == "__main__":
    main(*sys.argv[1:])
