"""The child of `spark_column`. It uses only the public API, so that any release can run it.

For each folder and Arrow batch size that it reads from stdin, it matches the documents there and prints a line of JSON:
first a checksum of the notifications, later the CPU seconds of the job.
"""

from __future__ import annotations

import json
import os
import sys
from collections import Counter
from contextlib import suppress
from pathlib import Path

import pyarrow.parquet as pq
from pyspark.sql import functions as sf

from sardonyx.spark import matcher, notification_rows
from sardonyx.spark.session import local_session

KEEP_JIT_THREADS = {"spark.driver.defaultJavaOptions": "-XX:-UseDynamicNumberOfCompilerThreads"}
"""`cpu_seconds` can leave out only the compiler threads that still exist."""


def _stat(folder: Path) -> tuple[str, list[str]]:
    name, _, fields = (folder / "stat").read_text().partition("(")[2].rpartition(")")
    return name, fields.split()


def cpu_seconds() -> Counter[str]:
    """CPU time of this process and its descendants: `python`, and `jvm` without the JIT compiler's threads."""
    processes = {}
    for folder in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            processes[folder.name] = _stat(folder)
    ticks: Counter[str] = Counter()
    family = [str(os.getpid())]
    for pid in family:
        family += [child for child, (_, fields) in processes.items() if fields[1] == pid]
        name, fields = processes[pid]
        ticks["jvm" if name == "java" else "python"] += sum(map(int, fields[11:15]))
        for thread in Path("/proc", pid, "task").iterdir() if name == "java" else ():
            with suppress(OSError):
                title, times = _stat(thread)
                ticks["jvm"] -= sum(map(int, times[11:13])) if "CompilerThre" in title else 0
    return Counter({name: count / os.sysconf("SC_CLK_TCK") for name, count in ticks.items()})


def main() -> None:
    """Serve until stdin is closed."""
    spark, frames = local_session(cores=1, settings=KEEP_JIT_THREADS), {}
    for folder, batch_bytes in map(json.loads, sys.stdin):
        spark.conf.set("spark.sql.execution.arrow.maxBytesPerBatch", batch_bytes)
        if folder in frames:
            before = cpu_seconds()
            frames[folder].write.save(format="noop", mode="append")
            print(json.dumps(cpu_seconds() - before), flush=True)
        else:
            column = matcher(pq.read_table(f"{folder}/subscriptions"))("payload", document_id="id").alias("matches")
            frames[folder] = spark.read.parquet(f"{folder}/documents").select("id", column)
            checksum = notification_rows(frames[folder]).agg(sf.count("id"), sf.sum(sf.hash("id", "notification_id")))
            print(json.dumps(checksum.first()), flush=True)
    spark.stop()


if __name__ == "__main__":
    main()
