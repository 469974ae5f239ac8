"""`sardonyx.spark.read` and tables that workers write, beside `match_batch`, Spark's XML reader and `from_xml`.

Times are CPU times of the process tree without the JIT compiler, on one core, measured in turns. They include listing
and planning. The answers are compared first.
"""

from __future__ import annotations

import json
import random
import shutil
import statistics
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as sf

from benchmarks import command_line, corpora, data
from benchmarks.fields import FIELDS, HEADER, LINE, make_invoices
from benchmarks.measure import Figure, median_ratio
from benchmarks.spark_column_job import KEEP_JIT_THREADS, cpu_seconds
from sardonyx import Broker
from sardonyx.spark import PipelineSettings, local_session, prepare, read, run_pipeline

__all__ = ["checksum", "compared", "discard", "orders_by_sardonyx", "orders_by_spark", "run"]

_HEAD = list(HEADER)[:4]
_LINE_FIELDS = {name: FIELDS[name] for name in (*_HEAD, "line")}
_LINE_SCHEMA = "{}, line array<struct<{}>>".format(
    ", ".join(f"{name} {HEADER[name]}" for name in _HEAD), ", ".join(f"{name} {kind}" for name, kind in LINE.items())
)
_ORDER_FIELDS = {name: (f"/order/{path}", kind) for name, (path, kind, _) in command_line._FIELDS.items()}


def run(full: bool) -> Iterator[Figure]:
    """With `full`, the inputs are four times as large, so that the fixed cost of a job counts less."""
    # With its default cost for opening a file, Spark's reader would start a task for every 32 files.
    spark = local_session(cores=1, settings={**KEEP_JIT_THREADS, "spark.sql.files.openCostInBytes": "16384"})
    try:
        for job in (_alerts, _small_files, _dump, _parquet_table):
            with tempfile.TemporaryDirectory(prefix="sardonyx-benchmark-") as folder:
                yield from job(spark, Path(folder), 4 if full else 1)
    finally:
        spark.stop()


def _alerts(_spark: SparkSession, folder: Path, scale: int) -> Iterator[Figure]:
    alerts, broker = data.alerts(), Broker()
    queries, namespaces = corpora.leaf_filters(alerts, 100_000)
    queries += [query.partition("[")[0] for query in queries[:2]]
    broker.register_many(
        data.table(queries).append_column("namespaces", pa.repeat(json.dumps(namespaces), len(queries)))
    )
    broker.compact()
    payloads, population = pa.array(random.Random(1).choices(alerts, k=25_000 * scale)), prepare(broker)
    path = _saved(folder, payloads)

    def ours() -> DataFrame:
        return read(path, subscriptions=population)

    matches = broker.match_batch(payloads).matches.to_pylist()
    expected = sorted((f"d{row['document']}", row["subscription_id"], None) for row in matches)
    assert sorted(ours().select("document_id", "subscription_id", "error").collect()) == expected != []
    ways = {"read": lambda: discard(ours()), "match_batch": lambda: broker.match_batch(payloads, threads=1)}
    yield from compared("100,000 filters on alerts in Parquet", len(payloads), ways, 2.3, at_least=False)


def _small_files(spark: SparkSession, folder: Path, scale: int) -> Iterator[Figure]:
    invoices = make_invoices(5000 * scale, 10)
    for number, invoice in enumerate(invoices):
        (folder / f"{number}.xml").write_text(invoice, encoding="utf-8")

    def theirs() -> DataFrame:
        return _lines(spark.read.schema(_LINE_SCHEMA).xml(str(folder), rowTag="invoice"))

    def ours() -> DataFrame:
        return read(folder, _LINE_FIELDS, explode="line")

    assert checksum(theirs()) == checksum(ours())
    ways = {"Spark's XML reader": lambda: discard(theirs()), "read": lambda: discard(ours())}
    yield from compared("small files to lines", len(invoices), ways, 10)


def _dump(spark: SparkSession, folder: Path, scale: int) -> Iterator[Figure]:
    command_line.write_orders(path := folder / "orders.xml", count := 120_000 * scale)
    assert checksum(orders_by_spark(spark, path)) == checksum(orders_by_sardonyx(path))
    ways = {
        "Spark's XML reader": lambda: discard(orders_by_spark(spark, path)),
        "read": lambda: discard(orders_by_sardonyx(path)),
    }
    yield from compared("a dump to four columns", count, ways, 3)


def _parquet_table(spark: SparkSession, folder: Path, scale: int) -> Iterator[Figure]:
    path, sink = _saved(folder, pa.array(make_invoices(count := 20_000 * scale, 10))), folder / "ours"
    source = {"format": "parquet", "path": path}
    settings: dict[str, Any] = {"source": source, "fields": _LINE_FIELDS, "explode": "line", "sink": str(sink)}

    def theirs() -> None:
        documents = spark.read.schema("document_id string, payload string").parquet(path)
        invoices = documents.select(sf.from_xml("payload", _LINE_SCHEMA).alias("x")).select("x.*")
        _lines(invoices).write.parquet(str(folder / "theirs"), mode="overwrite")

    def ours() -> None:
        shutil.rmtree(sink, ignore_errors=True)
        run_pipeline(PipelineSettings(**settings), spark=spark)

    theirs()
    ours()
    assert checksum(spark.read.parquet(f"{folder}/theirs")) == checksum(spark.read.parquet(f"{sink}/documents"))
    yield from compared("invoices to a Parquet table of lines", count, {"from_xml": theirs, "run": ours}, 6)


def orders_by_spark(spark: SparkSession, dump: Path) -> DataFrame:
    """Four columns of a dump of orders, from Spark's XML reader."""
    reader = spark.read.schema("_id long, customer struct<name: string, city: string>, total double")
    return reader.xml(str(dump), rowTag="order").select("_id", "customer.*", "total").toDF(*_ORDER_FIELDS)


def orders_by_sardonyx(dump: Path) -> DataFrame:
    """The same columns from `read`, with ids and errors."""
    return read(dump, _ORDER_FIELDS, record="order")


def checksum(frame: DataFrame) -> tuple[Any, ...]:
    """The types, the number and a hash of the rows, without the columns that only Sardonyx has."""
    frame = frame.drop("document_id", "error")
    hashes = sf.xxhash64(sf.struct("*"), *map(sf.isnull, frame.columns)).cast("decimal(38,0)")
    return frame.dtypes, *frame.select(sf.count("*"), sf.sum(hashes)).collect()[0]


def discard(frame: DataFrame) -> None:
    """Compute all rows."""
    frame.write.save(format="noop", mode="append")


def _lines(invoices: DataFrame) -> DataFrame:
    return invoices.select(*_HEAD, sf.inline_outer("line"))


def _saved(folder: Path, payloads: pa.Array) -> str:
    """Snappy, without a dictionary, which would profit from repetition, and with pages of 1 MB, as Spark writes."""
    table = pa.table({"document_id": [f"d{number}" for number in range(len(payloads))], "payload": payloads})
    path = f"{folder}/documents.parquet"
    pq.write_table(table, path, use_dictionary=False, write_batch_size=8, write_statistics=False)
    return path


def compared(
    job: str, documents: int, ways: dict[str, Callable[[], object]], bar: float, *, at_least: bool = True
) -> Iterator[Figure]:
    """The times of two ways and their ratio, in five rounds after one that warms up."""
    title, rounds = f"Spark reads: {job}", [list(map(_seconds, ways.values())) for _ in range(6)][1:]
    times = list(zip(*rounds, strict=True))
    for name, seconds in zip(ways, times, strict=True):
        yield Figure(title, name, statistics.median(seconds) * 1e6 / documents, "µs/document")
    yield Figure(title, " / ".join(ways), median_ratio(*times), "times", bar, at_least)


def _seconds(way: Callable[[], object]) -> float:
    before = cpu_seconds()
    way()
    return (cpu_seconds() - before).total()
