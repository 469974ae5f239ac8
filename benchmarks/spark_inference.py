"""Inferring a schema and reading all its columns: `sardonyx.spark.read` beside Spark's XML reader.

Times are CPU times of the process tree without the JIT compiler, on one core, measured in turns. They include listing,
sampling and planning. The numbers of rows and the sums of an amount are compared first.
"""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Iterator
from decimal import Decimal
from itertools import cycle, islice
from pathlib import Path

from pyspark.sql import DataFrame, SparkSession

from benchmarks import data
from benchmarks.fields import make_invoices
from benchmarks.measure import Figure
from benchmarks.spark_column_job import KEEP_JIT_THREADS
from benchmarks.spark_read import compared, discard
from sardonyx.spark import local_session, read

__all__ = ["run"]

_BAR = 5


def run(full: bool) -> Iterator[Figure]:
    """With `full`, the inputs are four times as large, so that the sample and the fixed cost of a job count less."""
    # With its defaults, Spark's reader would start a task to list each file, and another for every 32 files.
    # Its inference takes a time that is quadratic in the files of one task: over ten minutes for 10,000.
    settings = {
        "spark.files.maxPartitionBytes": "524288",
        "spark.sql.files.openCostInBytes": "16384",
        "spark.sql.sources.parallelPartitionDiscovery.threshold": "1000000",
    }
    spark = local_session(cores=1, settings={**KEEP_JIT_THREADS, **settings})
    try:
        for job in (_invoice_files, _dump):
            with tempfile.TemporaryDirectory(prefix="sardonyx-benchmark-") as folder:
                yield from job(spark, Path(folder), 4 if full else 1)
    finally:
        spark.stop()


def _invoice_files(spark: SparkSession, folder: Path, scale: int) -> Iterator[Figure]:
    """The UBL invoices of XRechnung. A comment makes each copy a different document, as the sample needs."""
    root = "Invoice" if data.is_generated() else "ubl:Invoice"
    invoices = [each for each in data.corpus("XRechnung") if f"</{root}>".encode() in each]
    count = 2_500 * scale
    for number, invoice in enumerate(islice(cycle(invoices), count)):
        (folder / f"{number}.xml").write_bytes(invoice + b"<!--%d-->" % number)

    def theirs() -> DataFrame:
        return spark.read.xml(str(folder), rowTag=root)

    amounts = "`cac:LegalMonetaryTotal`.`cbc:PayableAmount`._VALUE", "LegalMonetaryTotal__PayableAmount"
    yield from _compared("invoices in files", count, theirs, lambda: read(folder), amounts)


def _dump(spark: SparkSession, folder: Path, scale: int) -> Iterator[Figure]:
    count = 40_000 * scale
    dump = folder / "dump.xml"
    dump.write_text("<invoices>\n{}\n</invoices>".format("\n".join(make_invoices(count, 10))), encoding="utf-8")

    def theirs() -> DataFrame:
        return spark.read.xml(str(dump), rowTag="invoice")

    yield from _compared("a dump of invoices", count, theirs, lambda: read(dump, record="invoice"), ("head1", "head1"))


def _compared(
    job: str, count: int, theirs: Callable[[], DataFrame], ours: Callable[[], DataFrame], amounts: tuple[str, str]
) -> Iterator[Figure]:
    assert _total(theirs(), amounts[0]) == _total(ours().where("error IS NULL"), amounts[1])
    ways = {"Spark's XML reader": lambda: discard(theirs()), "read": lambda: discard(ours())}
    yield from compared(f"inferring and reading {job}", count, ways, _BAR)


def _total(rows: DataFrame, amount: str) -> tuple[int, Decimal]:
    count, total = rows.selectExpr("count(*)", f"sum(CAST({amount} AS decimal(18,2)))").collect()[0]
    assert total
    return count, total
