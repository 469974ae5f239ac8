"""A driver for `mixed_stream` with joins on the executors, which kills itself and an executor as it is told.

Its argument is JSON. All that it keeps is below the URI `lake`, which is the local folder `home`.
"""

import json
import os
import signal
import sys
from pathlib import Path

from pyspark.sql import SparkSession
from pyspark.sql import functions as sf

from sardonyx import Broker
from sardonyx.generations import publish_generation
from sardonyx.spark import join, match_each_batch
from sardonyx.spark.joins.buckets.stream import STATE_STORE
from sardonyx.spark.sinks.rows import result_rows
from tests.support.generators.mixed_joins import SETTINGS, mixed_stream

SCHEMA = "payload string, document_id string, stream string, timestamp long"


def main(lake, home, settings, stream, executor_dies, driver_dies):
    spark = SparkSession.builder.config(map=STATE_STORE | settings).getOrCreate()
    columns = {name: name for name in ("payload", "document_id", "stream")}
    columns["timestamp"] = sf.timestamp_micros("timestamp")
    subscriptions, matched = [wanted for wanted, _ in mixed_stream(*stream)], {}

    def publish(number):
        broker = Broker()
        broker.register_many(subscriptions[min(number, len(subscriptions) - 1)])
        publish_generation(broker, f"{lake}/generations")

    def save(rows, name):
        def kill(partition):
            """The first task with results kills the executor that has cached them, after its state was committed."""
            for row in partition:
                if name in executor_dies and row.document_ids and not Path(home, f"killed-{name}").exists():
                    Path(home, f"killed-{name}").touch(exist_ok=False)
                    executor = Path(f"/proc/{os.getppid()}/stat").read_text().rpartition(")")[2].split()[1]
                    os.kill(int(executor), signal.SIGKILL)
                yield row

        found = (rows.rdd.mapPartitions(kill) if name in executor_dies else rows).collect()
        with Path(home, "results.jsonl").open("a") as file:
            print(json.dumps([name, [row.asDict(recursive=True) for row in found]]), file=file)

    def write_joined(joined, batch_id):
        save(result_rows(matched.pop(batch_id), joined), batch_id)
        publish(batch_id + 1)
        if batch_id == driver_dies:
            os.killpg(0, signal.SIGKILL)

    is_first = not Path(home, "generations").exists()
    if is_first:
        publish(0)
    each = match_each_batch(
        f"{lake}/generations",
        f"{lake}/checkpoint",
        lambda batch, batch_id: matched.update({batch_id: batch}),
        write_joined=write_joined,
        joins=SETTINGS,
        joins_on="executors" if is_first else None,
        **columns,
    )
    each._joins._backlog = None  # each file stands for a batch that arrives by itself
    documents = spark.readStream.schema(SCHEMA).options(maxFilesPerTrigger=1, maxFileAge="36500d").parquet(f"{lake}/in")
    each.attach(documents).trigger(availableNow=True).start().awaitTermination()
    save(join(spark.read.schema(SCHEMA).parquet(f"{lake}/in"), subscriptions[0], **columns), "table")
    spark.stop()


if __name__ == "__main__":
    main(**json.loads(sys.argv[1]))
