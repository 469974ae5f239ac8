"""Ten filters and two typed fields on Spark: the column, `match_batch`, and Spark's own XML functions.

The documents are random draws of real alerts in Snappy Parquet. Times are CPU times of the process tree without the JIT
compiler, measured in turns.
"""

from __future__ import annotations

import random
import tempfile
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from statistics import median

import pyarrow as pa
import pyarrow.parquet as pq
from pyspark.sql import DataFrame
from pyspark.sql import functions as sf

from benchmarks.data import alerts
from benchmarks.measure import Figure, median_ratio
from benchmarks.spark_column_job import KEEP_JIT_THREADS, cpu_seconds
from sardonyx import Broker
from sardonyx.spark import matcher
from sardonyx.spark.session import local_session

__all__ = ["run"]

_TITLE = "Spark, ten filters and two fields"
_PACKETS = {f"s{number}": packet for number, packet in enumerate((46, 51, 61, 67, 83, 110, 111, 112, 128, 129))}
_FILTERS = {name: f"/*/What/Param[@name = 'Packet_Type'][@value = '{packet}']" for name, packet in _PACKETS.items()}
_FIELDS = {"sent": ("/*/Who/Date", "timestamp"), "packet": ("/*/What/Param[@name = 'Packet_Type']/@value", "int")}
_COLUMN, _TYPED, _BATCH = "the column without fields", "the column with fields", "match_batch without fields"


def run(full: bool) -> Iterator[Figure]:
    """Spark's own functions get a part of the documents, since they are slower. All three give the same rows on it."""
    spark = local_session(cores=1, settings=KEEP_JIT_THREADS)
    try:
        with tempfile.TemporaryDirectory(prefix="sardonyx-benchmark-") as folder:
            tables = {name: _write(Path(folder, name), size) for name, size in (("all", 120), ("some", 24), ("few", 3))}
            frames = {name: spark.read.parquet(str(Path(folder, name))) for name in tables}
            answers = [sorted(way(frames["few"]).collect()) for way in (_typed, _from_xml, _xpath)]
            assert answers[0] == answers[1] == answers[2], "the answers of the column and of Spark's functions differ"
            assert any(row.ids and row.sent for row in answers[0]), "no document matches"
            broker = Broker()
            broker.register_many(list(_FILTERS.items()))
            works = {
                _BATCH: ("all", partial(_match_batch, broker, tables["all"])),
                "a UDF that does nothing": ("all", partial(_job, _idle(frames["all"]))),
                _COLUMN: ("all", partial(_job, _column(frames["all"], None))),
                _TYPED: ("all", partial(_job, _column(frames["all"], _FIELDS))),
                "from_xml": ("some", partial(_job, _from_xml(frames["some"]))),
                "xpath_boolean and xpath_string": ("few", partial(_job, _xpath(frames["few"]))),
            }
            yield from _figures({name: (tables[data].nbytes, work) for name, (data, work) in works.items()}, full)
    finally:
        spark.stop()


def _figures(works: dict[str, tuple[int, Callable[[], float]]], full: bool) -> Iterator[Figure]:
    costs: dict[str, list[float]] = {name: [] for name in works}
    warm_up = 3
    for _ in range(warm_up + (15 if full else 5)):
        for name, (size, work) in works.items():
            costs[name].append(work() * 1e9 / size)
    costs = {name: each[warm_up:] for name, each in costs.items()}
    for name, each in costs.items():
        yield Figure(_TITLE, name, median(each), "CPU ms per MB")
    yield Figure(_TITLE, "two fields add", 100 * (median_ratio(costs[_TYPED], costs[_COLUMN]) - 1), "%", bar=25)
    yield Figure(_TITLE, "the column / match_batch", median_ratio(costs[_COLUMN], costs[_BATCH]), "times", bar=2.5)
    for name in list(works)[-2:]:
        yield Figure(_TITLE, f"{name} / {_TYPED}", median_ratio(costs[name], costs[_TYPED]), "times")


def _write(file: Path, megabytes: int) -> pa.Table:
    documents = alerts()
    count = megabytes * 10**6 * len(documents) // sum(map(len, documents))
    payloads = random.Random(1).choices(documents, k=count)
    table = pa.table({"id": [f"d{number}" for number in range(count)], "payload": payloads})
    # A dictionary would profit from the repetition. Pages have about 1 MB, as Spark writes them.
    pq.write_table(table, file, use_dictionary=False, write_batch_size=8, write_statistics=False)
    return table


def _match_batch(broker: Broker, table: pa.Table) -> float:
    began = time.process_time()
    broker.match_batch(table["payload"], threads=1)
    return time.process_time() - began


def _job(frame: DataFrame) -> float:
    before = cpu_seconds()
    frame.write.save(format="noop", mode="append")
    return sum((cpu_seconds() - before).values())


def _idle(documents: DataFrame) -> DataFrame:
    """What Spark spends on reading the payloads and bringing them to Python."""

    def nothing(batches: Iterator[pa.Array]) -> Iterator[pa.Array]:
        return (pa.nulls(len(batch), pa.int32()) for batch in batches)

    return documents.select("id", sf.arrow_udf(nothing, "int")("payload"))


def _column(documents: DataFrame, fields: dict[str, tuple[str, str]] | None) -> DataFrame:
    return documents.select(
        "id", matcher(list(_FILTERS.items()))("payload", document_id="id", fields=fields).alias("m")
    )


def _typed(documents: DataFrame) -> DataFrame:
    return _column(documents, _FIELDS).select(
        "id", sf.sort_array("m.notifications.subscription_id").alias("ids"), "m.fields.*"
    )


def _from_xml(documents: DataFrame) -> DataFrame:
    """One parse into the few elements that are needed, and the filters as SQL."""
    schema = "Who struct<Date: string>, What struct<Param: array<struct<_name: string, _value: string>>>"
    parsed = documents.select("id", sf.from_xml(sf.col("payload").cast("string"), schema).alias("x"))
    packets = parsed.selectExpr(
        "id", "x.Who.Date AS sent", "filter(x.What.Param, p -> p._name = 'Packet_Type')._value AS packets"
    )
    tests = {name: f"array_contains(packets, '{packet}')" for name, packet in _PACKETS.items()}
    return _rows(packets, tests, "sent", "get(packets, 0)")


def _xpath(documents: DataFrame) -> DataFrame:
    """The paths as they are. Each function parses the document."""
    tests = {name: f'xpath_boolean(xml, "{query}")' for name, query in _FILTERS.items()}
    sent, packet = (f'xpath_string(xml, "{path}")' for path, _ in _FIELDS.values())
    return _rows(documents.selectExpr("id", "cast(payload AS string) AS xml"), tests, sent, packet)


def _rows(documents: DataFrame, tests: dict[str, str], sent: str, packet: str) -> DataFrame:
    """The rows of `_typed`, from SQL expressions."""
    ids = ", ".join(f"if({test}, '{name}', NULL)" for name, test in tests.items())
    typed = (f"try_cast({sent} AS timestamp) AS sent", f"try_cast({packet} AS int) AS packet")
    return documents.selectExpr("id", f"array_compact(array({ids})) AS ids", *typed)
