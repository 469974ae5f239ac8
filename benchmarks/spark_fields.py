"""Ten filters and two typed fields on Spark: the column, `read`, `match_batch`, and Spark's own XML functions.

The documents are random draws from each corpus, in Snappy Parquet. Times are CPU times of the process tree without the
JIT compiler, measured in turns.
"""

from __future__ import annotations

import random
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median

import pyarrow as pa
import pyarrow.parquet as pq
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as sf

from benchmarks.data import CORPORA, REAL_CORPORA, corpus
from benchmarks.measure import Figure, median_ratio
from benchmarks.spark_column_job import KEEP_JIT_THREADS, cpu_seconds
from sardonyx import Broker, literal
from sardonyx.spark import matcher, notification_rows, read
from sardonyx.spark.session import local_session

__all__ = ["run"]

_TITLE = "Spark, ten filters and two fields"
_COLUMN, _TYPED, _BATCH = "the column without fields", "the column with fields", "match_batch without fields"
_IDLE, _FROM_XML, _XPATH = "a UDF that does nothing", "from_xml", "xpath_boolean and xpath_string"
_READ = "read"
_MEGABYTES = {"all": 120, "few": 3}
"""Only the slow `xpath_` functions get few documents. For `from_xml`, the fixed cost of a job would show."""


@dataclass(frozen=True)
class _Queries:
    """The same filters and fields as XPath, and as SQL on the struct `x` that `from_xml` gives for `schema`."""

    filters: dict[str, str]
    fields: dict[str, tuple[str, str]]
    schema: str
    keys: list[str]
    """The value that each filter looks for."""
    keys_sql: str
    """The array of values that the filters compare. Its first element is the field `key`."""
    other_sql: str
    """The field `other`."""

    @property
    def specs(self) -> dict[str, dict[str, str]]:
        """The `fields` as Sardonyx takes them. Some corpora have local times."""
        zones = {"timestamp": {"time_zone": "UTC"}}
        return {name: {"path": path, "type": kind, **zones.get(kind, {})} for name, (path, kind) in self.fields.items()}


_PACKET = "/*/What/Param[@name = 'Packet_Type']"
_PACKETS = ["46", "51", "61", "67", "83", "110", "111", "112", "128", "129"]
_ALERTS = _Queries(
    {f"s{number}": f"{_PACKET}[@value = '{packet}']" for number, packet in enumerate(_PACKETS)},
    {"key": (f"{_PACKET}/@value", "int"), "other": ("/*/Who/Date", "timestamp")},
    "Who struct<Date: string>, What struct<Param: array<struct<_name: string, _value: string>>>",
    _PACKETS,
    "filter(x.What.Param, p -> p._name = 'Packet_Type')._value",
    "x.Who.Date",
)
_HEADERS = {
    "NITF": ("body", "@class", "@dir", "int"),
    "ISO 20022": ("BkToCstmrDbtCdtNtfctn/GrpHdr", "MsgId", "CreDtTm", "timestamp"),
    "XRechnung": ("", "cbc:BuyerReference", "cbc:IssueDate", "date"),
    "news feeds": ("channel", "language", "ttl", "int"),
    "JATS": ("front/article-meta", "elocation-id", "volume", "int"),
    "NewsML-G2": ("", "@guid", "@version", "int"),
}
"""For the other corpora: a path below the root, its child that the filters compare, and another child with its type.
These queries read little, which favours `from_xml`: it skips what its schema does not name."""


def run(full: bool) -> Iterator[Figure]:
    """The costs on each corpus, and the range of the ratios to `from_xml`."""
    spark, ratios = local_session(cores=1, settings=KEEP_JIT_THREADS), []
    ratios_to_read = []
    try:
        for name in CORPORA | REAL_CORPORA:
            with tempfile.TemporaryDirectory(prefix="sardonyx-benchmark-") as folder:
                works = _works(spark, name, Path(folder))
                costs = _costs(works, warm_up=1 if ratios else 3, rounds=15 if full else 5)
            ratios.append(median_ratio(costs[_FROM_XML], costs[_TYPED]))
            ratios_to_read.append(median_ratio(costs[_FROM_XML], costs[_READ]))
            yield from _figures(f"{_TITLE}, {name}", costs)
    finally:
        spark.stop()
    yield Figure(_TITLE, f"{_FROM_XML} / {_TYPED}, lowest", min(ratios), "times", bar=3, at_least=True)
    yield Figure(_TITLE, f"{_FROM_XML} / {_TYPED}, highest", max(ratios), "times")
    yield Figure(_TITLE, f"{_FROM_XML} / {_READ}, lowest", min(ratios_to_read), "times")
    yield Figure(_TITLE, f"{_FROM_XML} / {_READ}, highest", max(ratios_to_read), "times")


def _header_queries(name: str, documents: DataFrame) -> _Queries:
    """The queries of `_HEADERS`. The filters look for values of the corpus, as far as it has ten."""
    parent, key, other, other_type = _HEADERS[name]
    steps = parent.split("/") if parent else []

    def path(child: str) -> str:
        names = [*steps, child]
        if name in ("ISO 20022", "XRechnung"):  # these have namespaces, which `from_xml` does not resolve either
            names = [f"*[local-name() = '{step.rpartition(':')[2]}']" for step in names]
        return "/*/" + "/".join(names)

    members = [f"`{child.replace('@', '_')}`" for child in (key, other)]
    schema = f"struct<{members[0]}: string, {members[1]}: string>"
    for step in reversed(steps):
        schema = f"struct<`{step}`: {schema}>"
    key_sql, other_sql = (".".join(["x", *(f"`{step}`" for step in steps), member]) for member in members)
    found = {value for (value,) in _parsed(documents, schema).selectExpr(key_sql).collect() if value}
    keys = [*sorted(found), *(f"absent {number}" for number in range(10))][:10]
    filters = {f"s{number}": f"{path(key)}[. = {literal(value)}]" for number, value in enumerate(keys)}
    fields = {"key": (path(key), "string"), "other": (path(other), other_type)}
    return _Queries(filters, fields, schema, keys, f"array({key_sql})", other_sql)


def _works(spark: SparkSession, name: str, folder: Path) -> dict[str, tuple[int, Callable[[], float]]]:
    """Each way's input bytes, and a function that returns the CPU seconds of a run. Compares their answers first."""
    documents = corpus(name)
    files = {size: folder / f"{size}.parquet" for size in _MEGABYTES}
    tables = {size: _write(files[size], documents, megabytes) for size, megabytes in _MEGABYTES.items()}
    frames = {size: spark.read.parquet(str(files[size])) for size in tables}
    whole = spark.createDataFrame(pa.table({"id": list(map(str, range(len(documents)))), "payload": documents}))
    queries = _ALERTS if name == "VOEvent" else _header_queries(name, whole)
    ours = sorted(_typed(whole, queries).collect())
    assert any(row.ids and row.other for row in ours), f"no document of {name} matches"
    for way in (_from_xml, _xpath) if queries is _ALERTS else (_from_xml,):
        pairs = zip(ours, sorted(way(whole, queries).collect()), strict=True)
        different = [pair for pair in pairs if pair[0] != pair[1]]
        assert not different, f"the column and Spark's functions differ on {name}: {different}"
    of_column = notification_rows(_column(frames["few"], queries, queries.specs), "m")
    of_read = _read(files["few"], queries).where("error IS NULL").withColumnRenamed("document_id", "id")
    compared = [
        sorted(rows.select("id", "subscription_id", *queries.fields).collect()) for rows in (of_column, of_read)
    ]
    assert compared[0] == compared[1], f"the column and read differ on {name}"
    broker = Broker()
    broker.register_many(list(queries.filters.items()))
    works = {
        _BATCH: ("all", partial(_match_batch, broker, tables["all"])),
        _IDLE: ("all", partial(_job, _idle(frames["all"]))),
        _TYPED: ("all", partial(_job, _column(frames["all"], queries, queries.specs))),
        _READ: ("all", partial(_job, _read(files["all"], queries))),
        _FROM_XML: ("all", partial(_job, _from_xml(frames["all"], queries))),
    }
    if queries is _ALERTS:
        works[_COLUMN] = ("all", partial(_job, _column(frames["all"], queries, None)))
        works[_XPATH] = ("few", partial(_job, _xpath(frames["few"], queries)))
    return {way: (tables[size].nbytes, work) for way, (size, work) in works.items()}


def _costs(works: dict[str, tuple[int, Callable[[], float]]], warm_up: int, rounds: int) -> dict[str, list[float]]:
    """The CPU milliseconds per MB of each way in each round."""
    costs: dict[str, list[float]] = {name: [] for name in works}
    for _ in range(warm_up + rounds):
        for name, (size, work) in works.items():
            costs[name].append(work() * 1e9 / size)
    return {name: each[warm_up:] for name, each in costs.items()}


def _figures(title: str, costs: dict[str, list[float]]) -> Iterator[Figure]:
    for name, each in costs.items():
        yield Figure(title, name, median(each), "CPU ms per MB")
    if _COLUMN in costs:
        yield Figure(title, "two fields add", 100 * (median_ratio(costs[_TYPED], costs[_COLUMN]) - 1), "%", bar=25)
        yield Figure(title, "the column / match_batch", median_ratio(costs[_COLUMN], costs[_BATCH]), "times", bar=2.5)
    yield Figure(title, f"{_FROM_XML} / {_READ}", median_ratio(costs[_FROM_XML], costs[_READ]), "times")
    for name in (_FROM_XML, _XPATH):
        if name in costs:
            yield Figure(title, f"{name} / {_TYPED}", median_ratio(costs[name], costs[_TYPED]), "times")


def _write(file: Path, documents: list[bytes], megabytes: int) -> pa.Table:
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


def _column(documents: DataFrame, queries: _Queries, fields: dict[str, dict[str, str]] | None) -> DataFrame:
    return documents.select(
        "id", matcher(list(queries.filters.items()))("payload", document_id="id", fields=fields).alias("m")
    )


def _read(file: Path, queries: _Queries) -> DataFrame:
    return read(file, queries.specs, subscriptions=list(queries.filters.items()), document_id="id")


def _typed(documents: DataFrame, queries: _Queries) -> DataFrame:
    return _column(documents, queries, queries.specs).select(
        "id", sf.sort_array("m.notifications.subscription_id").alias("ids"), "m.fields.*"
    )


def _parsed(documents: DataFrame, schema: str) -> DataFrame:
    return documents.select("id", sf.from_xml(sf.col("payload").cast("string"), schema).alias("x"))


def _from_xml(documents: DataFrame, queries: _Queries) -> DataFrame:
    """One parse into the few elements that are needed, and the filters as SQL."""
    columns = (f"{queries.keys_sql} AS keys", f"{queries.other_sql} AS other")
    values = _parsed(documents, queries.schema).selectExpr("id", *columns)
    return _rows(values, queries, [f"array_contains(keys, '{key}')" for key in queries.keys], ["get(keys, 0)", "other"])


def _xpath(documents: DataFrame, queries: _Queries) -> DataFrame:
    """The paths as they are. Each function parses the document."""
    tests = [f'xpath_boolean(xml, "{query}")' for query in queries.filters.values()]
    texts = [f'xpath_string(xml, "{path}")' for path, _ in queries.fields.values()]
    return _rows(documents.selectExpr("id", "cast(payload AS string) AS xml"), queries, tests, texts)


def _rows(documents: DataFrame, queries: _Queries, tests: list[str], texts: list[str]) -> DataFrame:
    """The rows of `_typed`, from an SQL expression for each filter and each field."""
    ids = ", ".join(f"if({test}, '{name}', NULL)" for name, test in zip(queries.filters, tests, strict=True))
    fields = zip(texts, queries.fields.items(), strict=True)
    typed = (f"try_cast({text} AS {kind}) AS {name}" for text, (name, (_, kind)) in fields)
    return documents.selectExpr("id", f"array_compact(array({ids})) AS ids", *typed)
