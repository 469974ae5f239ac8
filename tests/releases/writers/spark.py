"""Writes the Spark fixture of a release. Run it with that release's Python: `python -P spark.py FOLDER [JOINS_ON]`.

A stream of four batches, two files each. Order B is open in a join snapshot, order C only in the log of batch 2, and
order D in batch 3, whose results are written but which is not committed. `once` holds JSON results of the same files.
With JOINS_ON, all goes into `run.tar.xz`, and the open orders are in the driver's log or in the executors' buckets.
"""

import os
import shutil
import sys
import tarfile
import tempfile
from pathlib import Path

ROOT = "/FIXTURE"
"""Replaces the working directory in the files that name it."""
START_S = 1_700_000_000
SUBSCRIPTIONS = """\
{"subscription_id": "orders", "query": "/order"}
{"subscription_id": "label", "language": "xquery", "query": "for $s in /ship return <label>{string($s/sku)}</label>"}
{"subscription_id": "shipped", "language": "xscl", "query": "//order->o[sku->a] FOLLOWED BY{a=b,1 h} //ship->s[sku->b]"}
{"subscription_id": "billed", "language": "xscl", "query": "//bill->x[sku->a] JOIN{a=b,1 h} //order->o[sku->b]"}
{"subscription_id": "refused", "query": "/order["}
"""
DOCUMENTS = [
    "<order><sku>A</sku></order>",
    "<order><sku>B</sku></order>",
    "<ship><sku>A</sku></ship>",
    "<order",
    "<order><sku>C</sku></order>",
    "<bill><sku>A</sku></bill>",
    "<order><sku>D</sku></order>",
    "<ship><sku>B</sku></ship>",
]


def put(folder: Path, number: int, text: str) -> None:
    """Write a document whose timestamp is its number, in seconds after `START_S`."""
    folder.mkdir(exist_ok=True)
    file = folder / f"{number:02}.xml"
    file.write_text(text)
    os.utime(file, (START_S + number,) * 2)


def files_with_paths(folder: Path) -> list[Path]:
    """The files of Spark's own in a checkpoint that name the working directory."""
    return [*folder.glob("checkpoint/sources/*/[0-9]*"), *folder.glob("checkpoint/state/0/_metadata/v2/[0-9]*")]


def run(joins_on: str | None) -> None:
    from sardonyx import spark

    common = {"subscriptions": "subscriptions.jsonl", "cores": 1}
    if hasattr(spark, "PipelineSettings"):
        if joins_on is None:
            from sardonyx.spark import join_state

            join_state.SNAPSHOT_BATCHES = 2
        else:
            common |= {"joins_on": joins_on, "spark": {"spark.sql.shuffle.partitions": "2"}}
        common["source"] = {"path": "in", "options": {"maxFilesPerTrigger": "2"}}
        stream = spark.PipelineSettings(**common, sink="out", checkpoint="checkpoint")
        once = spark.PipelineSettings(**common, sink={"path": "once", "format": "json"})
    else:
        common |= {"source": spark.SourceConfig("files", "in", max_files_per_trigger=2), "snapshot_batches": 2}
        stream = spark.PipelineConfig(**common, sink=spark.SinkConfig("parquet", "out"), checkpoint="checkpoint")
        once = spark.PipelineConfig(**common, sink=spark.SinkConfig("jsonl", "once"))
    spark.run_pipeline(stream)
    spark.run_pipeline(once)


def main(target: Path, joins_on: str | None = None) -> None:
    with tempfile.TemporaryDirectory() as scratch:
        os.chdir(scratch)
        Path("subscriptions.jsonl").write_text(SUBSCRIPTIONS)
        for number, text in enumerate(DOCUMENTS):
            put(Path("in"), number, text)
        run(joins_on)
        Path("checkpoint/commits/3").unlink()  # Spark writes it last
        for file in [*files_with_paths(Path()), *Path().glob("checkpoint/*/users/*.json")]:
            file.write_text(file.read_text().replace(scratch, ROOT))
        for name in ("checkpoint", "out", "once"):
            # Hadoop's checksums begin with a dot; the others belong to the state store.
            shutil.copytree(name, Path("kept", name), ignore=shutil.ignore_patterns(".*.crc"))
        if joins_on is None:
            shutil.copytree("kept", target, dirs_exist_ok=True)
        else:
            target.mkdir(parents=True)
            with tarfile.open(target / "run.tar.xz", "w:xz") as archive:
                archive.add("kept", ".")


if __name__ == "__main__":
    main(Path(sys.argv[1]).absolute(), *sys.argv[2:])
