"""Writes the checkpoints and sinks of jobs that read files, and the rows with which the release continues from them.

In the repository's root, with the Python of the release: `python -m tests.releases.writers.spark_files FOLDER`.

`read` is a stream of that function, with fields and subscriptions. `linked` is a pipeline that loads linked tables with
a saved draft. Each has committed batch 0. Batch 1 has written its rows, but is not committed. `once` loads the
same tables as a batch job, with ids from byte offsets, and replaces them in each run.
"""

import contextlib
import gzip
import json
import os
import shutil
import sys
import tempfile
import zipfile
from pathlib import Path
from typing import Any

from pyspark.sql import DataFrame, SparkSession

from sardonyx import read_tables
from sardonyx.spark import PipelineSettings, read, read_results, run_pipeline
from sardonyx.spark.session import local_session
from tests.releases.archives import extract, pack, write_lists
from tests.releases.writers.spark import ROOT, START_S
from tests.releases.writers.spark_deadlines import relocate

SUBSCRIPTIONS = [
    ("large", "/order[@total > 100]"),
    ("items", "for $o in /order return <items>{count($o/line)}</items>", "xquery"),
]
TABLES = ("documents", "line", "tag", "rescued", "dead_letters")


def order(number: int, more: str = "") -> str:
    lines = "".join(f"<line><item>Pen {line}</item><tag>blue</tag><tag>{number}.{line}</tag></line>" for line in (1, 2))
    return f"<order id='O-{number}' total='{number * 70 % 200}'>{lines}{more}</order>"


def put(folder: Path, batch: int) -> None:
    """Add the files of a batch: a document in a subfolder, a dump, a compressed dump, an archive, and a bad file."""
    first, inbox = 10 * batch, folder / "in"
    (inbox / "day 1").mkdir(parents=True, exist_ok=True)
    (inbox / f"day 1/{batch}.xml").write_text(order(first, "<gift>yes</gift>"))
    (inbox / f"{batch}-dump.xml").write_text(f"<orders>{order(first + 1)}\n{order(first + 2)}</orders>")
    (inbox / f"{batch}-dump.xml.gz").write_bytes(gzip.compress(f"<orders>{order(first + 3)}</orders>".encode()))
    with zipfile.ZipFile(inbox / f"{batch}.zip", "w") as archive:
        archive.writestr("a/order.xml", order(first + 4))
    (inbox / f"{batch}-broken.xml").write_text("<order")
    for file in inbox.rglob(f"{batch}*"):
        os.utime(file, (START_S + batch,) * 2)


def _values(rows: DataFrame) -> list[dict[str, Any]]:
    """Rows as JSON values, with only the kind of each error, since the wording of messages may change."""
    found = [row.asDict(recursive=True) for row in rows.collect()]
    for row in found:
        row.pop("message", None)
        if row.get("error"):
            row["error"] = row["error"]["kind"]
    return sorted(json.loads(json.dumps(found, default=str)), key=str)


def run_read(spark: SparkSession, folder: Path) -> dict[str, list[Any]]:
    """Run the stream until it has read all files. Returns the rows of each batch that it has run."""
    batches = {}
    with contextlib.chdir(folder):  # ids have the path as it is given
        rows = read("in", "draft.yaml", subscriptions=SUBSCRIPTIONS, streaming=True, spark=spark)
    writer = rows.writeStream.foreachBatch(lambda batch, number: batches.update({f"batch {number}": _values(batch)}))
    writer.trigger(availableNow=True).start(checkpointLocation=str(folder / "checkpoint")).awaitTermination()
    return batches


def run_linked(spark: SparkSession, folder: Path) -> None:
    paths = {"source": "in", "fields": "draft.yaml", "sink": "out", "checkpoint": "checkpoint"}
    run_pipeline(PipelineSettings(**{key: str(folder / name) for key, name in paths.items()}, linked=True), spark=spark)


def run_once(spark: SparkSession, folder: Path) -> None:
    source, sink = {"path": f"{folder}/in", "record_ids": "offset"}, {"path": f"{folder}/out", "overwrite": True}
    run_pipeline(PipelineSettings(source=source, fields=f"{folder}/draft.yaml", linked=True, sink=sink), spark=spark)


RUNS = {"read": run_read, "linked": run_linked, "once": run_once}


def fill(spark: SparkSession, folder: Path, name: str) -> None:
    read_tables(f"<orders>{order(1)}{order(2)}</orders>".encode(), record="order").save_fields(folder / "draft.yaml")
    for batch in (0, 1):
        put(folder, batch)
        RUNS[name](spark, folder)
    for file in [*folder.glob("checkpoint/commits/1"), *folder.rglob(".*.crc")]:
        file.unlink()
    relocate(folder, folder, ROOT)
    shutil.rmtree(folder / "in")


def resume(spark: SparkSession, folder: Path, name: str) -> dict[str, list[Any]]:
    """Run again in an extracted fixture, with the files of one more batch beside the earlier ones.

    Returns the rows of each batch that `read` has run, or all rows of each table.
    """
    relocate(folder, ROOT, folder)
    for batch in range(3):
        put(folder, batch)
    if name == "read":
        return run_read(spark, folder)
    RUNS[name](spark, folder)
    return {table: _values(read_results(spark, folder / "out" / table)) for table in TABLES}


def main(target: Path) -> None:
    spark = local_session(cores=1)
    for name in RUNS:
        with tempfile.TemporaryDirectory() as first, tempfile.TemporaryDirectory() as second:
            fill(spark, Path(first), name)
            pack(Path(first), archive := target / f"{name}.tar.xz")
            extract(archive, Path(second))
            write_lists(resume(spark, Path(second), name), target / f"{name}.json")


if __name__ == "__main__":
    main(Path(sys.argv[1]).absolute())
