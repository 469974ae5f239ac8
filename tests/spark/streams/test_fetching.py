"""How `KafkaWriter` gets the rows of a DataFrame: in order, from one computation, in few jobs of a bounded size."""

import json
import uuid
from contextlib import contextmanager
from types import SimpleNamespace

import pytest

pytest.importorskip("pyspark")
from pyspark.sql import functions as sf

from sardonyx.errors import SettingsError
from sardonyx.spark import KafkaWriter
from sardonyx.spark.sinks import fetching
from tests.spark.spark_support import configured
from tests.support.kafka_admin import Administrator, until

BOUND = 64 * 1024


def fetch(rows, **options):
    with fetching.fetched(rows, **options) as spool:
        assert list(spool) == list(spool)
        return list(spool)


@contextmanager
def counted_jobs(spark):
    """Yields a list that gets the ids of the block's jobs."""
    context, group, jobs = spark.sparkContext, uuid.uuid4().hex, []
    context.setLocalProperty("spark.jobGroup.id", group)
    try:
        yield jobs
    finally:
        context.setLocalProperty("spark.jobGroup.id", None)
    context._jsc.sc().listenerBus().waitUntilEmpty()
    jobs += context.statusTracker().getJobIdsForGroup(group)


@pytest.fixture
def chunks(monkeypatch):
    """Lowers the bound, and gets the number of rows and the bytes of each piece that reaches the driver."""
    found, append = [], fetching.Spool.append

    def noting(spool, keys, values):
        found.append((len(keys), sum(len(each or b"") for each in (*keys, *values))))
        append(spool, keys, values)

    monkeypatch.setattr(fetching, "FETCH_BYTES", BOUND)
    monkeypatch.setattr(fetching.Spool, "append", noting)
    return found


@pytest.mark.parametrize(("is_adaptive", "job_count"), [("true", 4), ("false", 2)])
def test_a_small_batch_takes_few_jobs_and_leaves_no_cache(spark, is_adaptive, job_count):
    cached_before = set(spark.sparkContext._jsc.getPersistentRDDs())
    with configured(spark, {"spark.sql.adaptive.enabled": is_adaptive}), counted_jobs(spark) as jobs:
        found = fetch(spark.range(0, 10, 1, 64).selectExpr("string(id) AS key", "'v' AS value"))
    assert found == [(b"%d" % number, b"v") for number in range(10)]
    assert len(jobs) == job_count
    assert set(spark.sparkContext._jsc.getPersistentRDDs()) <= cached_before


@pytest.mark.parametrize("way", ["arrow", "Spark Connect"])
def test_strings_binaries_and_nulls(spark, monkeypatch, way):
    monkeypatch.setattr(fetching, "is_connect", lambda _: way == "Spark Connect")
    rows = spark.sql("SELECT * FROM VALUES ('é', X'ff00'), (NULL, X''), (string(X'61ff'), NULL) AS rows(KEY, Value)")
    expected = [("é".encode(), b"\xff\0"), (None, b""), ("a\ufffd".encode(), None)]
    assert fetch(rows) == expected
    assert {type(each) for row in fetch(rows) for each in row} == {bytes, type(None)}
    assert fetch(rows.selectExpr("key AS value", "value AS key")) == [row[::-1] for row in expected]
    for null in ("NULL", "int(NULL)"):
        assert fetch(rows.selectExpr(f"{null} AS key", "value")) == [(None, value) for _, value in expected]
    assert fetch(rows.where("false")) == []
    failing = spark.range(1).selectExpr("'k' AS key", "string(raise_error('computed')) AS value")
    assert fetch(failing, with_values=False) == [(b"k", None)]


def test_a_large_batch_is_computed_once_and_fetched_in_order_within_the_bound(spark, chunks):
    calls = spark.sparkContext.accumulator(0)

    def value_of(number):
        calls.add(1)
        return "x" * (5_000 if 100 <= number < 140 else 10)

    value = sf.udf(value_of, "string", useArrow=False)("id")
    rows = spark.range(0, 600, 1, 3).select(sf.col("id").cast("string").alias("key"), value.alias("value"))
    found = fetch(rows)
    assert calls.value == 600
    assert found == [(b"%d" % number, b"x" * (5_000 if 100 <= number < 140 else 10)) for number in range(600)]
    assert 4 <= len(chunks) <= 6
    assert max(size for _, size in chunks) <= BOUND


@pytest.mark.parametrize("size", [BOUND * 2, BOUND * fetching.MOST_FETCHES], ids=["one fetch", "all fetches"])
@pytest.mark.usefixtures("chunks")
def test_sorted_rows_with_one_above_the_bound(spark, size):
    numbers = spark.range(0, 5, 1, 2).orderBy(sf.desc("id"))
    rows = numbers.selectExpr("string(id) AS key", f"repeat('x', if(id = 2, {size}, 1)) AS value")
    assert fetch(rows) == [(b"%d" % number, b"x" * (size if number == 2 else 1)) for number in (4, 3, 2, 1, 0)]


@pytest.mark.usefixtures("chunks")
def test_rows_of_two_computations_are_not_mixed_when_the_cache_is_lost(spark, monkeypatch):
    def stamped(batches):
        import pyarrow as pa

        stamp = uuid.uuid4().hex * 100
        for batch in batches:
            yield pa.record_batch([batch["id"].cast("string"), pa.array([stamp] * len(batch))], ["key", "value"])

    cached_before, fetch_range = set(spark.sparkContext._jsc.getPersistentRDDs()), fetching._fetch
    cached = set()

    def losing_the_cache(rows, spool):
        digest = fetch_range(rows, spool)
        cached.update(set(spark.sparkContext._jsc.getPersistentRDDs()) - cached_before)
        assert cached
        for number in cached:  # it removes the blocks, but the RDD keeps its storage level
            spark.sparkContext._jsc.sc().unpersistRDD(number, True)
        return digest

    monkeypatch.setattr(fetching, "_fetch", losing_the_cache)
    found = fetch(spark.range(0, 30, 1, 1).mapInArrow(stamped, "key string, value string"))
    assert [key for key, _ in found] == [b"%d" % number for number in range(30)]
    assert len({value for _, value in found}) == 1


@pytest.mark.parametrize(
    ("setting", "mebibytes"), [("1g", 32), ("0", 32), ("8m", 4), ("16MB", 8), ("2048k", 1), ("4194304", 2)]
)
def test_a_fetch_stays_below_the_drivers_limit_on_results(setting, mebibytes):
    session = SimpleNamespace(conf={"spark.driver.maxResultSize": setting})
    assert fetching._fetch_bytes(session) == mebibytes * 2**20


def test_a_stream_passes_a_large_row_and_its_replay_is_checked(spark, cluster, tmp_path):
    admin, topic, letters = Administrator(cluster[0]), uuid.uuid4().hex, uuid.uuid4().hex
    admin.create(topic, letters)
    rows = spark.range(0, 3, 1, 1).selectExpr("string(id) AS key", "repeat('x', if(id = 1, 1100000, 2)) AS value")
    rows.write.parquet(folder := str(tmp_path / "rows"))
    writer = KafkaWriter(tmp_path / "state", topic, admin.cluster, dead_letter_topic=letters)
    stream = spark.readStream.schema(rows.schema).parquet(folder).writeStream.foreachBatch(writer.write)
    stream.trigger(availableNow=True).start(checkpointLocation=str(tmp_path / "state")).awaitTermination()
    writer.write(rows, 0)
    writer.write(rows.limit(0), 0)
    with pytest.raises(SettingsError, match="with other keys"):
        writer.write(rows.where("key != '1'"), 0)
    until(lambda: admin.read(topic) and admin.read(letters), "the transaction")
    assert [(record.key(), record.value()) for record in admin.read(topic)] == [(b"0", b"xx"), (b"2", b"xx")]
    assert [json.loads(record.value())["key"] for record in admin.read(letters)] == ["1"]
    admin.delete(topic, letters)
