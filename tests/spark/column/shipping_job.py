"""A stream whose subscriptions change with every batch; prints its answers and disk use as JSON.

Arguments: the master, the number of changes, and Spark settings as `name=value`. All of Spark's folders are below the
working directory. On a cluster, an executor is killed shortly before the end.
"""

from __future__ import annotations

import json
import os
import signal
import sys
import threading
from collections import Counter
from contextlib import suppress
from pathlib import Path

from pyspark.sql import SparkSession
from pyspark.sql import functions as sf

from sardonyx import Broker, Limits
from sardonyx.generations import clean, current, publish_generation
from sardonyx.spark import match_each_batch
from sardonyx.spark.column import shipping
from sardonyx.spark.jvm.slot import Slot


def disk_use(least: int) -> Counter[str]:
    """Bytes in files that could be an index, by executor's block manager; all others count as the driver's."""
    sizes: Counter[str] = Counter()
    for folder, _, names in os.walk("tmp"):
        owner = next((part for part in Path(folder).parts if part.startswith("blockmgr-")), "driver")
        for name in names:
            with suppress(FileNotFoundError):
                if ".so" not in name and (size := os.path.getsize(Path(folder, name))) >= least:
                    sizes[owner] += size
    return sizes


def main(master: str, changes: int, settings: dict[str, str]) -> None:
    shipping.RETIRED_INDEXES = int(settings.pop("retired", shipping.RETIRED_INDEXES))
    spark = SparkSession.builder.master(master).config(map=settings).getOrCreate()
    broker, slot, done, batches = Broker(), Slot(), threading.Event(), []
    broker.register_many((f"idle{number}", f"/b[c = {number}]") for number in range(3000))

    def change(number: int) -> None:
        broker.register(f"s{number}", "/a")
        publish_generation(broker, "generations")
        broker.unregister(f"s{number}")
        clean("generations")

    def planned_before(number: int) -> str:
        """The generation that a function of the streaming plan sees."""
        if number == 2 * (changes - 1) and "cluster" in master and not killed.exists():
            killed.touch()
            executor = Path(f"/proc/{os.getppid()}/stat").read_text().rpartition(")")[2].split()[1]
            os.kill(int(executor), signal.SIGKILL)
        return slot.value().index().content_hash

    def write(matched, batch_id: int) -> None:
        rows = matched.select("seen", "matches.notifications.subscription_id").collect()
        assert list(map(tuple, rows)) == [(each.matcher.generation.content_hash, [f"s{batch_id}"])] * 2, rows
        batches.append(disk_use(size // 4))
        change(batch_id + 1)

    def handle(batch, batch_id: int) -> None:
        if batch_id > changes:
            done.set()
            return
        index = shipping.ShippedIndex(current("generations"), Limits(), transient=True)
        slot.fill(index.reference())
        each(batch, batch_id)

    change(0)
    size, killed = os.path.getsize(current("generations").path), Path("killed").absolute()
    each = match_each_batch("generations", "state", write, payload="payload", document_id="value")
    numbers = spark.readStream.format("rate-micro-batch").options(rowsPerBatch=2, numPartitions=2).load()
    documents = numbers.select("value", sf.lit("<a/>").alias("payload"), sf.udf(planned_before)("value").alias("seen"))
    slot.bind(documents)
    query = documents.writeStream.foreachBatch(handle).option("checkpointLocation", "state").start()
    while not done.is_set():
        query.awaitTermination(1)
    query.stop()
    files = spark.sparkContext.listFiles
    print(json.dumps({"index_bytes": size, "batches": batches, "files": files}))
    spark.stop()


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), dict(each.split("=", 1) for each in sys.argv[3:]))
