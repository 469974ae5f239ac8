"""`once_per` in pipelines and in `match_each_batch`, on remote storage, on a cluster and on Spark Connect."""

import json
import os
import shutil
import subprocess
import sys
import time
from types import SimpleNamespace

import pytest

pytest.importorskip("pyspark")
from sardonyx.cli.run import counted
from sardonyx.errors import GenerationError
from sardonyx.spark import PipelineSettings, match_each_batch, notification_rows, read_results, run_pipeline
from sardonyx.spark.joins.buckets.stream import STATE_STORE
from sardonyx.spark.streams.once import order_column
from tests.spark.spark_support import configured, drop, pairs
from tests.support.servers import spark_connect
from tests.support.storage import mount

RULES = "id,query,once_per,once_per_seconds\nby-id,/a,/a/@id,\nbriefly,/a,/a/@kind,60\neach,/a,,\n"


def test_a_pipeline_over_dumps_with_a_remote_checkpoint(spark, tmp_path):
    uri, settings = mount(tmp_path)
    drop(tmp_path, "s.csv", RULES)
    given = {"source": {"path": f"{tmp_path}/in", "record": "a"}, "subscriptions": f"{tmp_path}/s.csv"}
    pipeline = PipelineSettings(**given, sink=f"{tmp_path}/out", checkpoint=f"{uri}/state")
    reports = []
    for name, ids in (("1.xml", "01234567899"), ("2.xml", "0xx")):
        drop(tmp_path / "in", name, f"<all>{''.join(f'<a id="{each}"/>' for each in ids)}</all>")
        with configured(spark, settings):
            run_pipeline(pipeline, reports.append, spark)
    found = {document for document, name in pairs(read_results(spark, f"{tmp_path}/out")) if name == "by-id"}
    assert found == {*(f"1.xml#{number}" for number in range(10)), "2.xml#1"}
    assert counted(reports[1].counts) == "3 documents, 3 matched, 7 notifications, 0 dead letters, 2 repeats suppressed"


@pytest.mark.soak
def test_keys_expire_and_the_earliest_document_of_a_batch_notifies(spark, tmp_path, monkeypatch):
    monkeypatch.setattr("sardonyx.spark.streams.once.suppression.TASK_SIZE", 30)
    monkeypatch.setattr("sardonyx.spark.streams.once.suppression.BROADCAST_CLAIMS", 0)
    clock = SimpleNamespace(now_ns=time.time_ns(), time_ns=lambda: clock.now_ns)
    monkeypatch.setattr("sardonyx.generations.time", clock)
    drop(tmp_path, "s.csv", RULES)
    found, schemas = {}, set()

    def write(matched, batch_id):
        schemas.add(matched.schema.json())
        rows = notification_rows(matched).select("subscription_id", "at").collect()
        found[batch_id] = sorted((name, at.second) for name, at in rows)

    def run(batch_id, *documents):
        rows = ", ".join(f"('same', '<a id=\"{n}\" kind=\"k\"/>', timestamp_seconds({at}))" for n, at in documents)
        options = {"payload": "payload", "document_id": "id", "timestamp": "at"}
        each = match_each_batch(tmp_path / "s.csv", tmp_path / "state [1]", write, **options)
        each(spark.sql(f"SELECT * FROM VALUES {rows} AS documents(id, payload, at)"), batch_id)

    run(0, (1, 2), (1, 1), (1, 1), (2, 3))
    assert found[0] == [("briefly", 1), ("by-id", 1), ("by-id", 3), *(("each", at) for at in (1, 1, 2, 3))]
    clock.now_ns += 60 * 10**9
    run(1, (1, 4))
    assert found[1] == [("briefly", 4), ("each", 4)]
    next((tmp_path / "state [1]/sardonyx-once/runs").glob("0-*/*.parquet")).unlink()
    with pytest.raises(GenerationError, match="keys of once_per"):
        run(1, (1, 4))
    shutil.rmtree(tmp_path / "state [1]/sardonyx-once")
    with pytest.raises(GenerationError, match="keys of once_per"):
        run(1, (1, 4))
    drop(tmp_path, "s.csv", "id,query\neach,/a\n")
    run(2, (1, 5))
    assert len(schemas) == 1, "once_per changes no column"


def test_dates_whole_numbers_and_texts_sort_as_times(spark):
    times = {
        "day": ("date'2026-01-09'", "date'2026-01-10'"),
        "milliseconds": ("999999999999", "1767916800000"),
        "text": ("'2026-01-09'", "'2026-01-10T12:00:00Z'"),
        "instant": ("timestamp_seconds(1)", "timestamp_seconds(2)"),
    }
    rows = ", ".join(f"({', '.join(values)})" for values in (*zip(*times.values(), strict=True), ["NULL"] * len(times)))
    documents = spark.sql(f"SELECT * FROM VALUES {rows} AS documents({', '.join(times)})")
    orders = documents.select(*(order_column("text", name)["time"] for name in times)).collect()
    assert [earlier < later < missing for earlier, later, missing in zip(*orders, strict=True)] == [True] * len(times)


@pytest.mark.soak
@pytest.mark.parametrize("broadcast_size", [0, 10_000])
def test_the_documents_of_a_partition_keep_their_order(spark, tmp_path, monkeypatch, broadcast_size):
    monkeypatch.setattr("sardonyx.spark.streams.once.suppression.BROADCAST_SIZE", broadcast_size)
    drop(tmp_path, "s.csv", RULES)
    found = []

    def write(matched, _batch_id):
        found.extend(matched.selectExpr("id", "size(matches.notifications)").collect())

    each = match_each_batch(tmp_path / "s.csv", tmp_path / "state", write, payload="payload", document_id="id")
    documents = spark.range(0, 40, 1, 2).selectExpr("id", "concat('<a id=\"', id % 5, '\"/>') AS payload")
    settings = {"autoBroadcastJoinThreshold": "-1", "adaptive.enabled": "false", "shuffle.partitions": "3"}
    with configured(spark, {f"spark.sql.{name}": value for name, value in settings.items()}):
        each(documents, 0)
    by_partition = sorted(map(tuple, found), key=lambda row: row[0] // 20)
    assert by_partition == [(number, 3 if number < 5 else 2) for number in range(40)]


@pytest.mark.soak
@pytest.mark.parametrize("joins_on", ["driver", "executors"])
def test_a_pipeline_with_joins_and_fields(spark, tmp_path, joins_on):
    join = "/a[@id->x] FOLLOWED BY{x = y, 1 d} /a[@id->y] PUBLISH pairs"
    rows = [
        {"id": "by-id", "query": "/a", "once_per": "/a/@id"},
        {"id": "join", "query": join, "language": "xscl"},
        {"id": "of-pairs", "query": "/*", "stream": "pairs", "once_per": "(//@id)[1]"},
    ]
    drop(tmp_path, "s.jsonl", "\n".join(map(json.dumps, rows)))
    pipeline = PipelineSettings(
        source={"path": f"{tmp_path}/in", "stream": "s"}, subscriptions=f"{tmp_path}/s.jsonl", sink=f"{tmp_path}/out",
        checkpoint=f"{tmp_path}/state", fields={"key": "/a/@id"}, joins={"timestamps": {"s": "/a/@at"}},
        joins_on=joins_on,
    )  # fmt: skip
    for second in (1, 2):
        drop(tmp_path / "in", f"{second}.xml", f"<a id='k' at='2026-01-01T00:00:0{second}Z'/>")
        with configured(spark, STATE_STORE | {"spark.sql.shuffle.partitions": "2"}):
            run_pipeline(pipeline, spark=spark)
    found = read_results(spark, f"{tmp_path}/out").selectExpr("subscription_id", "key", "error.kind").collect()
    assert set(map(tuple, found)) == {
        ("by-id", "k", None), ("join", None, None), ("of-pairs", None, None), ("of-pairs", None, "once_per"),
    }  # fmt: skip
    assert len(found) == 4


PROGRAM = """
import os, sys
from pyspark.sql import SparkSession
from sardonyx.spark import match_each_batch, notification_rows

here = os.getcwd()
spark = (SparkSession.builder.master(sys.argv[1]) if sys.argv[1] else SparkSession.builder).getOrCreate()

def write(matched, batch_id):
    notification_rows(matched).write.mode("overwrite").parquet(f"{here}/out/batch={batch_id}")

for start in (0, 100):
    payload = "concat('<a id=\\"', id % 150 div 2, '\\"/>') AS payload"
    documents = spark.range(start, start + 100, 1, 2).selectExpr("id", payload)
    documents.write.mode("append").json(f"{here}/in")
    each = match_each_batch(f"{here}/s.csv", f"{here}/state", write, payload="payload", document_id="id")
    stream = spark.readStream.option("maxFileAge", "36500d").json(f"{here}/in", "id long, payload string")
    each.attach(stream).trigger(availableNow=True).start().awaitTermination()
print(sorted(row.id for row in spark.read.parquet(f"{here}/out").where("subscription_id = 'by-id'").collect()))
"""


def check_program(folder, master, variables):
    drop(folder, "s.csv", RULES)
    environment = os.environ | {"PYSPARK_PYTHON": sys.executable, "SPARK_LOCAL_IP": "127.0.0.1"} | variables
    command = [sys.executable, "-c", PROGRAM, master]
    done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, timeout=550)
    assert done.returncode == 0, done.stderr[-3000:]
    assert json.loads(done.stdout.splitlines()[-1]) == list(range(0, 150, 2))


@pytest.mark.spark
@pytest.mark.soak
def test_on_separate_executors(tmp_path):
    check_program(tmp_path, "local-cluster[2,1,1024]", {})


@pytest.mark.spark
@pytest.mark.soak
def test_on_spark_connect(tmp_path):
    with spark_connect.running(tmp_path) as address:
        check_program(tmp_path, "", {"SPARK_REMOTE": address})
