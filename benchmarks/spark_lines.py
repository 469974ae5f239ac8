"""Tables of invoices and their lines: `field_reader` beside `from_xml` and Spark's XML reader.

Times on Spark are CPU times of the process tree without the JIT compiler, measured in turns.
"""

from __future__ import annotations

import statistics
import tempfile
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
from pyspark.sql import DataFrame
from pyspark.sql import functions as sf

from benchmarks.fields import FIELDS, HEADER, LINE, TITLE, make_invoices
from benchmarks.measure import Figure, median_ratio
from benchmarks.spark_column_job import KEEP_JIT_THREADS, cpu_seconds
from sardonyx.spark import field_reader, record_rows
from sardonyx.spark.session import local_session

__all__ = ["run"]

_INVOICES = 20_000
_SCHEMA = "{}, line array<struct<{}>>".format(
    *(", ".join(f"{name} {kind}" for name, kind in types.items()) for types in (HEADER, LINE))
)


def run(full: bool) -> Iterator[Figure]:
    """Generated invoices, in which a tenth of the values is missing."""
    rounds = 9 if full else 3
    spark = local_session(cores=1, settings=KEEP_JIT_THREADS)
    try:
        with tempfile.TemporaryDirectory(prefix="sardonyx-benchmark-") as folder:
            invoices, file, dump = make_invoices(_INVOICES, 10), Path(folder, "invoices"), Path(folder, "dump.xml")
            pq.write_table(pa.table({"payload": invoices}), file, use_dictionary=False)
            dump.write_text("<invoices>\n{}\n</invoices>".format("\n".join(invoices)), encoding="utf-8")
            documents = spark.read.parquet(str(file))
            parsed = documents.select(sf.from_xml("payload", _SCHEMA).alias("x")).select("x.*")
            yield from _compared("from_xml", parsed, _fields(documents), rounds, bar=5)
            records = record_rows(spark.read.format("binaryFile").load(str(dump)).select("path"), "invoice")
            read = spark.read.schema(_SCHEMA).xml(str(dump), rowTag="invoice")
            yield from _compared("a dump: the XML reader", read, _fields(records), rounds, bar=3)
    finally:
        spark.stop()


def _fields(documents: DataFrame) -> DataFrame:
    return documents.select(field_reader(FIELDS)("payload").alias("x")).select("x.fields.*")


def _compared(name: str, theirs: DataFrame, ours: DataFrame, rounds: int, bar: int) -> Iterator[Figure]:
    """Comparing all values, and two more rounds, warm up."""
    checksum = sf.sum(sf.xxhash64(sf.to_json(sf.struct("*"))).cast("decimal(38,0)"))
    assert theirs.select(sf.count("*"), checksum).collect() == ours.select(sf.count("*"), checksum).collect()
    times = [(_job(theirs), _job(ours)) for _ in range(2 + rounds)][2:]
    totals = [[sum(own.values()) for own in each] for each in zip(*times, strict=True)]
    yield Figure(TITLE, f"{name} / field_reader", median_ratio(*totals), "times", bar, at_least=True)
    for process in times[0][1]:
        seconds = statistics.median(own[process] for _, own in times)
        yield Figure(TITLE, f"{name}: field_reader's time in {process}", seconds * 1e6 / _INVOICES, "µs/document")


def _job(frame: DataFrame) -> Counter[str]:
    before = cpu_seconds()
    frame.write.save(format="noop", mode="append")
    return cpu_seconds() - before
