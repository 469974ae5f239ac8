"""Writes the checkpoints of streams with plain windows and local times, whose subscriptions are in a table.

In the repository's root, with the Python of the release: `python -m tests.releases.writers.spark_pins FOLDER`.

The joins run on the driver and on the executors, with the same results. The table gains a filter after batch 0. Batches
1 and 2 have the documents of the last minute, and report its alarms. Batch 2 is written, but it is not committed.
"""

import json
import os
import shutil
import sys
import tempfile
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
from pyspark.sql import SparkSession

from sardonyx import Document
from sardonyx.spark import PipelineSettings, read_results, run_pipeline
from sardonyx.spark.joins.buckets.stream import STATE_STORE
from sardonyx.spark.session import local_session
from tests.releases.archives import extract, pack, write_lists
from tests.releases.writers.deadlines import LAST_MINUTE, LOCAL_TIMES, MINUTE_BATCHES, PLAIN_WINDOWS
from tests.releases.writers.spark import ROOT, START_S
from tests.releases.writers.spark_deadlines import COLUMNS, relocate

BATCHES = [MINUTE_BATCHES[0], LAST_MINUTE[:3], LAST_MINUTE[3:], LAST_MINUTE, MINUTE_BATCHES[2]]
"""After the upgrade, the last minute's documents are sent again."""


def put(folder: Path, number: int, documents: list[Document]) -> None:
    rows = ({"document_id": one.document_id, "payload": one.payload} for one in documents)
    (file := folder / "in" / f"{number}.json").parent.mkdir(exist_ok=True)
    file.write_text("\n".join(map(json.dumps, rows)))
    os.utime(file, (START_S + number,) * 2)


def put_table(folder: Path, **filters: str) -> None:
    """Replace the table by the joins and some filters."""
    rows = [{"subscription_id": name, "query": query, "language": "xscl"} for name, query in PLAIN_WINDOWS.items()]
    rows += [{"subscription_id": name, "query": query, "language": "xpath"} for name, query in filters.items()]
    shutil.rmtree(folder / "table", ignore_errors=True)
    (folder / "table").mkdir()
    pq.write_table(pa.Table.from_pylist(rows), folder / "table" / "part-0.parquet")


def run(spark: SparkSession, folder: Path, **more: Any) -> None:
    """The long grace keeps the machine's clock from firing a deadline."""
    columns, options = "document_id string, payload string", {"maxFilesPerTrigger": "1"}
    settings = PipelineSettings(
        source={"path": f"{folder}/in", "format": "json", "columns": columns, "stream": "shop", "options": options},
        subscriptions=f"table:parquet.`{folder}/table`",
        sink=f"{folder}/out",
        checkpoint=f"{folder}/checkpoint",
        joins={**LOCAL_TIMES, "grace": "1 h"},
        **more,
    )
    run_pipeline(settings, spark=spark)


def fill(spark: SparkSession, folder: Path, joins_on: str) -> None:
    put_table(folder, orders="/order")
    put(folder, 0, BATCHES[0])
    run(spark, folder, joins_on=joins_on)
    put_table(folder, orders="/order", beats="/beat")
    for number in (1, 2):
        put(folder, number, BATCHES[number])
        run(spark, folder, joins_on=joins_on)
    assert not (folder / "checkpoint/offsets/3").exists()
    for file in [folder / "checkpoint/commits/2", *folder.rglob(".*.crc")]:
        file.unlink()
    relocate(folder, folder, ROOT)
    shutil.rmtree(folder / "table")


def resume(spark: SparkSession, folder: Path) -> list[list[Any]]:
    """Run again in an extracted fixture, with other filters, which the pinned batch ignores. Returns all results."""
    relocate(folder, ROOT, folder)
    put_table(folder, shipments="/ship")
    for number in (3, 4):
        put(folder, number, BATCHES[number])
    run(spark, folder)
    rows = read_results(spark, folder / "out").selectExpr("batch_id", *COLUMNS, "error.kind").collect()
    return sorted(map(list, rows), key=str)


def main(target: Path) -> None:
    spark, results = local_session(cores=1), []
    for name, value in {**STATE_STORE, "spark.sql.shuffle.partitions": "2"}.items():
        spark.conf.set(name, value)
    for joins_on in ("driver", "executors"):
        with tempfile.TemporaryDirectory() as first, tempfile.TemporaryDirectory() as second:
            fill(spark, Path(first), joins_on)
            pack(Path(first), archive := target / f"{joins_on}.tar.xz")
            extract(archive, Path(second))
            results.append(resume(spark, Path(second)))
    write_lists({"results": results[0]}, target / "expected.json")
    assert results[0] == results[1], [row for row in results[1] if row not in results[0]]


if __name__ == "__main__":
    main(Path(sys.argv[1]).absolute())
