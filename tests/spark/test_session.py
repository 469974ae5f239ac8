"""The session is the user's: its master, settings and jobs stay, and results do not depend on them."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path
from unittest.mock import Mock

import pytest

pytest.importorskip("pyspark")
import pyspark
from pyspark.errors import PySparkRuntimeError

from sardonyx.spark import PipelineSettings, join, read_results, run_pipeline, session
from tests.spark.spark_support import configured, drop, orders, wait_until

UNUSUAL = {
    "spark.sql.session.timeZone": "Asia/Tokyo",
    "spark.sql.shuffle.partitions": "400",
    "spark.sql.adaptive.enabled": "true",
    "spark.sql.ansi.enabled": "true",
    "spark.sql.caseSensitive": "true",
    "spark.sql.timestampType": "TIMESTAMP_NTZ",
    "spark.sql.execution.arrow.useLargeVarTypes": "true",
    "spark.sql.sources.partitionOverwriteMode": "dynamic",
}
MIDNIGHT_S = int(datetime(2026, 5, 1, tzinfo=UTC).timestamp())


@pytest.mark.parametrize(
    ("timestamp", "own", "hours"),
    [("to_timestamp(at)", {}, 0), ("at", {}, 0), ("at", {"spark.sql.session.timeZone": "America/Lima"}, 5)],
)
def test_a_pipeline_neither_changes_nor_depends_on_the_session(spark, tmp_path, monkeypatch, timestamp, own, hours):
    monkeypatch.setattr(session, "_OWN", set())  # as if the user had started it
    lines = [{"key": key, "payload": "<a/>", "at": "2026-05-01 00:00:00"} for key in ("1", "no number")]
    drop(tmp_path / "in", "a.json", "\n".join(map(json.dumps, lines)))
    drop(tmp_path, "s.jsonl", '{"id": "j", "language": "xscl", "query": "//a->x"}\n{"id": "f", "query": "/a"}\n')
    settings = PipelineSettings(
        source={"path": str(tmp_path / "in"), "format": "json", "document_id": "int(KEY)", "timestamp": timestamp},
        subscriptions=str(tmp_path / "s.jsonl"),
        sink=str(tmp_path / "out"),
        checkpoint=(tmp_path / "state").as_uri(),
        spark=own,
    )
    seen = []
    with configured(spark, UNUSUAL):
        before = spark.conf.getAll, dict(os.environ)
        run_pipeline(settings, lambda report: seen.append((report.joins["watermark_us"], len(spark.streams.active))))
        assert (spark.conf.getAll, dict(os.environ)) == before
        assert type(spark).active().conf.getAll == before[0]
    assert seen == [((MIDNIGHT_S + 3600 * hours - 60) * 10**6, 1)]
    rows = read_results(spark, tmp_path / "out").select("document_id", "subscription_id", "error.kind").collect()
    assert set(map(tuple, rows)) == {("1", "f", None), ("1", "j", None), (None, None, "missing_document_id")}


def test_join_reads_timestamps_without_a_zone_in_that_of_the_session(spark):
    rows = [
        ("a", "<a><k>1</k></a>", "2026-05-01T00:00:00Z"),
        ("same instant", "<b><k>1</k></b>", "2026-05-01 09:00:00"),
        ("same digits", "<b><k>1</k></b>", "2026-05-01 00:00:00"),
        ("undated", "<b><k>1</k></b>", "soon"),
    ]
    subscriptions = [("j", "/a[k->x] JOIN{x = y, 1 h} /b[k->y]", "xscl")]
    with configured(spark, UNUSUAL | {"spark.sql.shuffle.partitions": "7"}):  # each partition costs Python tasks
        documents = spark.createDataFrame(rows, "id string, xml string, at string")
        joined = join(documents, subscriptions, payload="xml", document_id="id", timestamp="at").collect()
    assert [row.document_ids for row in joined if not row.error] == [["a", "same instant"]]
    assert [(row.document_id, row.error.kind) for row in joined if row.error] == [("undated", "timestamp")]


def test_a_pipeline_leaves_other_jobs_running(spark, tmp_path):
    orders(tmp_path / "in", [0])
    drop(tmp_path, "s.txt", "/order\n")

    def wait(number):
        import time

        (tmp_path / "started").touch()
        while not (tmp_path / "finish").exists():
            time.sleep(0.05)
        return number

    with ThreadPoolExecutor(1) as executor:
        other = executor.submit(spark.sparkContext.parallelize([7], 1).map(wait).collect)
        try:
            wait_until((tmp_path / "started").exists, 200, "the other job")
            places = {"source": str(tmp_path / "in"), "subscriptions": str(tmp_path / "s.txt")}
            run_pipeline(PipelineSettings(**places, sink=str(tmp_path / "out")), spark=spark)
        finally:
            (tmp_path / "finish").touch()
        assert other.result() == [7]


PARQUET_ROWS, ORC_ROWS = (f"spark.sql.{name}.columnarReaderBatchSize" for name in ("parquet", "orc"))


@pytest.mark.parametrize("file_format", ["parquet", "orc"])
def test_a_scan_holds_few_documents_at_a_time(spark, tmp_path, file_format):
    spark.range(320, numPartitions=1).write.format(file_format).save(path := str(tmp_path / "table"))
    rows = spark.read.format(file_format).schema("id long").load(path)
    assert len(rows.collect()) == 320
    to_rows = rows._jdf.queryExecution().executedPlan().child()
    assert to_rows.metrics().apply("numInputBatches").value() == 10


@pytest.mark.parametrize("way", ["local", "cluster", "spark-submit", "connect"])
@pytest.mark.parametrize("chosen_in", ["settings", "spark-defaults.conf"])
def test_every_new_session_gets_small_batches_unless_the_user_chose_a_size(monkeypatch, way, chosen_in):
    def start(settings):
        configuration.update(settings)
        return Mock(conf=Mock(get=configuration.get, set=configuration.__setitem__))

    configuration, settings = {}, {"spark.master": "yarn"} if way == "cluster" else {}
    (settings if chosen_in == "settings" else configuration)[ORC_ROWS] = "4096"
    monkeypatch.setattr(session, "SparkSession", Mock(active=Mock(side_effect=PySparkRuntimeError("no session"))))
    monkeypatch.setattr(session, "uses_connect", lambda: way == "connect")
    monkeypatch.setattr(session, "launched_settings", lambda **_: {} if way == "spark-submit" else None)
    monkeypatch.setattr(session, "is_local", lambda _: True)
    monkeypatch.setattr(session, "_start", start)
    monkeypatch.setattr(session, "_connect", start)
    session.local_session(settings=settings)
    assert (configuration[PARQUET_ROWS], configuration[ORC_ROWS]) == ("32", "4096")
    assert configuration["spark.sql.execution.arrow.pythonUDF.columnarInput.enabled"] == "false"


PROGRAM = """
import os
from sardonyx.cli.run import spark_failures
from sardonyx.spark import local_session

before = dict(os.environ)
spark = local_session(settings={"spark.sql.shuffle.partitions": "5", "spark.sql.caseSensitive": "true"})
names = ("session.timeZone", "shuffle.partitions", "caseSensitive")
changed = [name for name in os.environ if name not in before and name.startswith(("PYSPARK", "LC_"))]
print(spark.sparkContext.master, *(spark.conf.get(f"spark.sql.{name}") for name in names), changed)
with spark_failures():
    spark._jvm.java.util.ArrayList(2**30)
"""


@pytest.mark.spark
@pytest.mark.parametrize("launcher", ["spark-submit", pytest.param("python", marks=pytest.mark.soak)])
def test_the_submitted_master_and_configuration_apply(tmp_path, launcher):
    drop(tmp_path, "job.py", PROGRAM)
    arguments = "--master local[1] --conf spark.sql.session.timeZone=Asia/Tokyo --conf=spark.sql.shuffle.partitions=400"
    home = Path(pyspark.__file__).parent
    environment = {"SPARK_HOME": str(home), "PYSPARK_DRIVER_PYTHON": sys.executable, "SPARK_LOCAL_IP": "127.0.0.1"}
    command = [str(home / "bin" / "spark-submit"), *arguments.split(), "--conf", "spark.ui.enabled=false"]
    if launcher == "python":
        command, environment = [sys.executable], {"PYSPARK_SUBMIT_ARGS": f"{arguments} pyspark-shell"}
        environment["SPARK_SUBMIT_OPTS"] = "-Dusers.own=option"
    done = subprocess.run(
        [*command, "job.py"], cwd=tmp_path, env=os.environ | environment, capture_output=True, text=True, timeout=280
    )
    assert "local[1] Asia/Tokyo 400 true []\n" in done.stdout, done.stderr[-3000:]
    assert "not applied: spark.sql.shuffle.partitions\n" in done.stdout + done.stderr
    for cause in ("Terminating due to java.lang.OutOfMemoryError", "Spark's JVM ran out of memory"):
        assert (cause in done.stderr) == (launcher == "python"), "only a JVM that we start exits without memory"


LIMITED = """
import resource
from sardonyx.spark import local_session, matcher, notification_rows

spark = local_session(1, settings={"spark.executor.pyspark.memory": "1g"})
documents = spark.range(1).selectExpr("id", "concat('<a>', repeat('<b>some text</b>', 300000), '</a>') AS payload")
matched = documents.select("id", matcher([("five", "/a[count(b) > 5]")])("payload", document_id="id").alias("found"))
print(notification_rows(matched, "found").first().subscription_id)
print(spark.sparkContext.parallelize([0], 1).map(lambda _: resource.getrlimit(resource.RLIMIT_AS)[0] >> 20).first())
"""


@pytest.mark.spark
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux enforces the limit")
@pytest.mark.soak
def test_workers_run_under_a_limit_of_one_gigabyte(tmp_path):
    drop(tmp_path, "job.py", LIMITED)
    done = subprocess.run([sys.executable, "job.py"], cwd=tmp_path, capture_output=True, text=True, timeout=280)
    assert done.stdout.split() == ["five", "1024"], done.stderr[-3000:]
