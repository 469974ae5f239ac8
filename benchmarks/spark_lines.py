"""Tables of invoices and their lines: the column beside `from_xml`, and how the cost grows with the lines.

Times on Spark are CPU times of the process tree without the JIT compiler, measured in turns.
"""

from __future__ import annotations

import random
import tempfile
import time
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
from sardonyx.spark import matcher
from sardonyx.spark.session import local_session

__all__ = ["run"]

_TITLE = "20 fields of an invoice and 8 of each line"
_TYPES = ("string", "decimal(12,2)", "date", "int")
_HEADER = {f"head{number}": _TYPES[number % 4] for number in range(20)}
_LINE = {f"part{number}": _TYPES[number % 4] for number in range(8)}
_FIELDS: dict[str, Any] = {name: (f"/invoice/{name}", kind) for name, kind in _HEADER.items()}
_FIELDS["line"] = {"each": "/invoice/line", "fields": {name: (name, kind) for name, kind in _LINE.items()}}


def run(full: bool) -> Iterator[Figure]:
    """Generated invoices, in which a tenth of the values is missing."""
    rounds = 9 if full else 3
    yield Figure(_TITLE, "10,000 lines / 1,000 lines", _growth(3 * rounds), "times", bar=11)
    spark = local_session(cores=1, settings=KEEP_JIT_THREADS)
    try:
        with tempfile.TemporaryDirectory(prefix="sardonyx-benchmark-") as folder:
            file = Path(folder, "invoices")
            pq.write_table(pa.table({"payload": _invoices(20_000, 10)}), file, use_dictionary=False)
            documents = spark.read.parquet(str(file))
            assert _column(documents.limit(200)).collect() == _from_xml(documents.limit(200)).collect()
            times = [[_job(way(documents)) for way in (_from_xml, _column)] for _ in range(4 + rounds)][4:]
            yield Figure(_TITLE, "from_xml / the column", median_ratio(*map(list, zip(*times, strict=True))), "times")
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


def _column(documents: DataFrame) -> DataFrame:
    return documents.select(matcher([])("payload", fields=_FIELDS).alias("m")).select("m.fields.*")


def _from_xml(documents: DataFrame) -> DataFrame:
    header, line = (", ".join(f"{name} {kind}" for name, kind in types.items()) for types in (_HEADER, _LINE))
    return documents.select(sf.from_xml("payload", f"{header}, line array<struct<{line}>>").alias("x")).select("x.*")


def _job(frame: DataFrame) -> float:
    before = cpu_seconds()
    frame.write.save(format="noop", mode="append")
    return sum((cpu_seconds() - before).values())
