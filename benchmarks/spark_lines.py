"""Tables of invoices and their lines: `field_reader` beside `from_xml` and Spark's XML reader, and with more lines.

Times on Spark are CPU times of the process tree without the JIT compiler, measured in turns.
"""

from __future__ import annotations

import random
import statistics
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
from pyspark.sql import DataFrame
from pyspark.sql import functions as sf

from benchmarks.measure import Figure, median_ratio
from benchmarks.spark_column_job import KEEP_JIT_THREADS, cpu_seconds
from sardonyx import Broker, Fields
from sardonyx.spark import field_reader, record_rows
from sardonyx.spark.session import local_session

__all__ = ["run"]

_TITLE = "20 fields of an invoice and 8 of each line"
_INVOICES = 20_000
_TYPES = ("string", "decimal(12,2)", "date", "int")
_HEADER = {f"head{number}": _TYPES[number % 4] for number in range(20)}
_LINE = {f"part{number}": _TYPES[number % 4] for number in range(8)}
_FIELDS: dict[str, Any] = {name: (f"/invoice/{name}", kind) for name, kind in _HEADER.items()}
_FIELDS["line"] = {"each": "/invoice/line", "fields": {name: (name, kind) for name, kind in _LINE.items()}}
_SCHEMA = "{}, line array<struct<{}>>".format(
    *(", ".join(f"{name} {kind}" for name, kind in types.items()) for types in (_HEADER, _LINE))
)


def run(full: bool) -> Iterator[Figure]:
    """Generated invoices, in which a tenth of the values is missing."""
    rounds = 9 if full else 3
    yield Figure(_TITLE, "10,000 lines / 1,000 lines", _growth(3 * rounds), "times", bar=11)
    spark = local_session(cores=1, settings=KEEP_JIT_THREADS)
    try:
        with tempfile.TemporaryDirectory(prefix="sardonyx-benchmark-") as folder:
            invoices, file, dump = _invoices(_INVOICES, 10), Path(folder, "invoices"), Path(folder, "dump.xml")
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


def _invoices(count: int, lines: int) -> list[str]:
    chance = random.Random(1)

    def elements(types: dict[str, str]) -> str:
        number = chance.randrange(10**6)
        values = dict(zip(_TYPES, (f"Item {number}", number / 100, f"2026-05-1{number % 10}", number), strict=True))
        return "".join(f"<{name}>{values[kind]}</{name}>" for name, kind in types.items() if chance.random() < 0.9)

    return [
        f"<invoice>{elements(_HEADER)}{''.join(f'<line>{elements(_LINE)}</line>' for _ in range(lines))}</invoice>"
        for _ in range(count)
    ]


def _growth(rounds: int) -> float:
    """In a process. Each line also reads a value of its invoice."""
    lines = _FIELDS["line"] | {"fields": _FIELDS["line"]["fields"] | {"parent": "../head0"}}
    broker, fields = Broker(), Fields(_FIELDS | {"line": lines})

    def seconds(documents: list[str]) -> float:
        began = time.process_time()
        assert not broker.match_batch(documents, fields=fields, threads=1).dead_letters()
        return time.process_time() - began

    long, short = _invoices(8, 10_000), _invoices(8, 1000)
    times = [(seconds(long), seconds(short)) for _ in range(rounds)]
    return median_ratio(*map(list, zip(*times, strict=True)))


def _fields(documents: DataFrame) -> DataFrame:
    return documents.select(field_reader(_FIELDS)("payload").alias("x")).select("x.fields.*")


def _compared(name: str, theirs: DataFrame, ours: DataFrame, rounds: int, bar: int) -> Iterator[Figure]:
    """Comparing all values, and two more rounds, warm up."""
    checksum = sf.sum(sf.xxhash64(sf.to_json(sf.struct("*"))).cast("decimal(38,0)"))
    assert theirs.select(sf.count("*"), checksum).collect() == ours.select(sf.count("*"), checksum).collect()
    times = [(_job(theirs), _job(ours)) for _ in range(2 + rounds)][2:]
    totals = [[sum(own.values()) for own in each] for each in zip(*times, strict=True)]
    yield Figure(_TITLE, f"{name} / field_reader", median_ratio(*totals), "times", bar, at_least=True)
    for process in times[0][1]:
        seconds = statistics.median(own[process] for _, own in times)
        yield Figure(_TITLE, f"{name}: field_reader's time in {process}", seconds * 1e6 / _INVOICES, "µs/document")


def _job(frame: DataFrame) -> Counter[str]:
    before = cpu_seconds()
    frame.write.save(format="noop", mode="append")
    return cpu_seconds() - before
