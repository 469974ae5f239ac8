"""The index reaches workers by Spark's own means: separate executors, and Spark Connect."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys

import pyarrow.parquet as pq
import pytest

from sardonyx.cli import codes
from sardonyx.spark import PipelineSettings, read_results, run_pipeline
from tests.spark.spark_support import drop
from tests.support.servers import spark_connect

PROGRAM = """
import json, os, sys
from datetime import UTC, datetime
import pyspark
from pyspark.sql import SparkSession, functions as sf
from sardonyx import Subscription
from sardonyx.spark import dead_letter_rows, join, local_session, match_each_batch, matcher, notification_rows
from sardonyx.spark import record_rows

builder = SparkSession.builder.config(map={"spark.sql.shuffle.partitions": "4", "spark.ui.enabled": "false"})
spark = local_session() if sys.argv[1] == "connect" else builder.master(sys.argv[1]).getOrCreate()
folders = sf.udf(lambda number: os.path.abspath(pyspark.SparkFiles.getRootDirectory()))
documents = spark.range(0, 40, 1, 4).selectExpr("id", "if(id % 10 = 9, '<a', concat('<a>', id, '</a>')) AS payload")
double = Subscription("double", "for $a in /a where $a > 37 return <r>{2 * $a}</r>", "xquery")
follows = Subscription("follows", "//a->x[text()->v] JOIN{v = w, INF} //a->y[text()->w]", "xscl")
silent = Subscription("silent", "/a[text()->v] NOT FOLLOWED BY{v = w, 10 s} /a[text()->w]", "xscl")
beats = spark.range(5).selectExpr("id", "concat('<a>', id % 2, '</a>') AS payload", "timestamp_seconds(id) AS time")
small, large = matcher([("small", "/a < 5")]), matcher([("large", "/a >= 35"), double])
typed = small("payload", document_id="id", fields={"a": ("/a", "decimal(4,1)")})
matched = documents.select("*", typed.alias("small"), large("payload", document_id="id").alias("large"))
matcher([("small", "/a < 5")]).register("small")  # an index that has been shipped before
if sys.argv[1] == "connect":
    here = os.getcwd()

    def subscribe(name):
        with open(f"{here}/rules.jsonl", "w") as file:
            print(json.dumps({"subscription_id": name, "query": "/a"}), file=file)
            print(json.dumps({"subscription_id": "follows", "query": follows.query, "language": "xscl"}), file=file)
            for number in range(1000):
                print(json.dumps({"subscription_id": number, "query": "/idle"}), file=file)

    def keep(rows, batch_id):
        with open(f"{here}/streamed", "a") as file:
            print(batch_id, *(row.subscription_id for row in rows.collect()), file=file)

    def write(matched, batch_id):
        keep(notification_rows(matched), batch_id)
        subscribe("second")

    subscribe("first")
    spark.range(0, 2, 1, 2).selectExpr("id", "'<a>1</a>' AS payload").write.json(f"{here}/in")
    each = match_each_batch(
        f"{here}/rules.jsonl", f"{here}/state", write, payload="payload", document_id="id", write_joined=keep
    )
    reader = spark.readStream.options(maxFilesPerTrigger=1, maxFileAge="36500d")
    stream = reader.json(f"{here}/in", "id long, payload string")
    writer = stream.writeStream.foreachBatch(each).option("checkpointLocation", f"{here}/state")
    writer.trigger(availableNow=True).start().awaitTermination()
    with open("dump.xml", "w") as file:
        file.write("<all><a>1</a><a>2</a></all>")
    dumps = spark.read.format("binaryFile").load(f"{here}/dump.xml").select("path")
    records = [bytes(row.payload).decode() for row in record_rows(dumps, "a").collect()]
    print(json.dumps({"records": records, "join_stats": each.join_stats, "problem": each.problem}))
print(json.dumps({
    "has_jvm": hasattr(pyspark, "SparkContext"),
    "sql": spark.sql("SELECT small('<a>1</a>', 1).notifications.subscription_id").first()[0],
    "small": [[row.id, str(row.a)] for row in notification_rows(matched, "small").orderBy("id").collect()],
    "large": [[row.id, row.result] for row in notification_rows(matched, "large").orderBy("id", "result").collect()],
    "joined": join(documents.selectExpr("id", "replace(payload, '3', '2') AS payload"), [follows],
                   payload="payload", document_id="id", timestamp="id").where("error IS NULL").count(),
    "silent": [row.document_id for row in join(beats, [silent], payload="payload", document_id="id", timestamp="time",
               until=datetime(1970, 1, 2, tzinfo=UTC)).orderBy("due").collect()],
    "errors": [row.id for row in dead_letter_rows(matched, "large").orderBy("id").collect()],
    "folders": [row[0] for row in documents.select(folders("id")).distinct().collect()],
    "driver": None if sys.argv[1] == "connect" else pyspark.SparkFiles.getRootDirectory(),
}))
spark.stop()
"""


CLASSIC_ONLY = """
import pkgutil, importlib, pytest
import sardonyx.spark
from sardonyx.errors import SettingsError
from sardonyx.spark import PipelineSettings, local_session, run_pipeline, skipped_files
from sardonyx.spark.sites.runner import SparkRunner

for module in pkgutil.walk_packages(sardonyx.spark.__path__, "sardonyx.spark."):
    if module.name != "sardonyx.spark.jvm.broadcast":
        importlib.import_module(module.name)
settings = PipelineSettings(source="in", subscriptions="queries.txt")
calls = [
    lambda: run_pipeline(settings),  # before there is a session
    lambda: run_pipeline(settings, spark=local_session()),
    lambda: skipped_files(local_session().range(1)),
    lambda: SparkRunner(None, "state"),
]
for call in calls:
    with pytest.raises(SettingsError, match="needs the JVM of a classic Spark session, which Spark Connect does not"):
        call()
"""


READERS = """
import os, pytest
from sardonyx.errors import SettingsError
from sardonyx.spark import local_session, match_each_batch

spark, here = local_session(), os.getcwd()
as_records = "binary('<a/>') AS value", "'t' AS topic", "0 AS partition", "value AS offset", "timestamp"


def attach(reader):
    records = reader.load(f"{here}/in").selectExpr(*as_records)
    return match_each_batch(f"{here}/s.txt", f"{here}/state", lambda *_: None).attach(records)


def files(**options):
    return spark.readStream.format("json").schema("value long, timestamp timestamp").options(**options)


with pytest.raises(SettingsError, match="option maxFileAge"):
    attach(files())
like_kafka = {"maxFileAge": "7d", "kafka.bootstrap.servers": "unused"}
with pytest.raises(SettingsError, match="kafka.isolation.level=.* includeHeaders="):
    attach(files(**like_kafka))
stated = files(**like_kafka, includeHeaders=False).option("kafka.isolation.level", "read_committed")
attach(stated).trigger(availableNow=True).start().awaitTermination()
"""

RESULTS = """
import os, pytest
from sardonyx.errors import SettingsError
from sardonyx.spark import field_reader, local_session, read_results

spark, here = local_session(), os.getcwd()
for name in ("flat", "by_outcome"):
    print(read_results(spark, f"{here}/{name}").orderBy("document_id").collect())
for name, message in {"old": "copy that file to .*/old/_sardonyx-schema/fields.json", "in": "holds no results"}.items():
    with pytest.raises(SettingsError, match=message):
        read_results(spark, f"{here}/{name}")
field_reader({"n": ("/a", "int")}).register("read_a")
assert spark.sql("SELECT read_a('<a>7</a>').fields.n").first()[0] == 7
"""

READ = """
import pathlib, sys, pytest
sys.path.append(sys.argv[1])
from sardonyx.spark import field_reader, infer_fields, local_session, read
from tests.spark.reading.orders import FIELDS, SUBSCRIPTIONS, counted, expected, write_dump, write_inbox
from tests.support.storage import mount

spark, arguments = local_session(), {"record": "order", "explode": "lines", "subscriptions": SUBSCRIPTIONS}
write_dump(write_inbox(pathlib.Path("in"), 3) / "dump.xml", 3000)
stream = read("in", FIELDS, **arguments, streaming=True).writeStream.trigger(availableNow=True)
stream.start(format="memory", queryName="streamed").awaitTermination()
assert counted(spark.table("streamed").collect()) == expected("in", **arguments)
lake, options = mount(pathlib.Path.cwd())
remote = read(f"{lake}/in", FIELDS, options=options)
assert counted(remote.collect()) == expected(f"{pathlib.Path.cwd()}/in", shown_as=f"{lake}/in")
spark.conf.set("spark.sql.files.maxPartitionBytes", "20k")
assert counted(read("in", FIELDS, **arguments).collect()) == expected("in", **arguments)
for path in ("missing", f"{lake}/missing"):
    with pytest.raises(FileNotFoundError, match="missing"):
        read(path, FIELDS, options=options)

pathlib.Path("few.xml").write_text("<orders><order n='1'/><order n='2'/></orders>")
for path, given in (("few.xml", None), (f"{lake}/few.xml", options)):
    assert [row.order___n for row in read(path, options=given).collect()] == [1, 2]
column = spark.range(2).selectExpr("concat('<order><n>', id, '</n></order>') AS payload")
assert column.select(field_reader(infer_fields(column))("payload")["fields"]["n"]).collect() == [(0,), (1,)]
"""

SKIPPED = """
import logging.handlers, os, pathlib, queue
from sardonyx.spark import local_session, read
from sardonyx.spark.sources.skipped import checks

checks.CHECK_INTERVAL_S, checks._PAUSE_FACTOR = 1, 0
logging.getLogger("sardonyx").addHandler(logging.handlers.QueueHandler(log := queue.Queue()))
(inbox := pathlib.Path("in [1]")).mkdir()
for name in ("a.xml", "_b.xml"):
    (inbox / name).write_text("<a>1</a>stray<a>2</a>")
    os.utime(inbox / name, (1, 1))
spark = local_session()
rows = read(inbox, {"a": "/a"}, record="a", streaming=True)
assert "on Spark Connect, read cannot log what its tasks find" in log.get_nowait().message
assert "_b.xml" in log.get_nowait().message
assert "cannot see its checkpoint" in log.get_nowait().message
query = rows.writeStream.trigger(processingTime="1 second").start(format="memory", queryName="followed")
query.processAllAvailable()
assert spark.sql("SELECT error.kind FROM followed WHERE a IS NULL").collect() == [("warning",)]
(inbox / "a.xml").write_text("<a>3</a>")
assert "a.xml' in the source: they changed" in log.get(timeout=200).message
query.stop()
"""

TABLES = """
from pyspark import pipelines
from pyspark.sql import SparkSession
from sardonyx.spark import dead_letter_rows, field_reader, matcher, notification_rows

spark, fields = SparkSession.active(), {"n": ("/a", "int")}
matches = matcher([("all", "/a")])

@pipelines.temporary_view
def documents():
    return spark.range(0, 3, 1, 1).selectExpr("id", "array('<a>7</a>', '<a>x</a>', '<a')[id] AS payload")

@pipelines.materialized_view
def matched():
    column = matches("payload", document_id="id", fields=fields)
    return spark.read.table("documents").select("id", column.alias("matches"))

@pipelines.table
def told():
    return notification_rows(spark.readStream.table("matched"))

@pipelines.materialized_view
def letters():
    return dead_letter_rows(spark.read.table("documents").select("id", field_reader(fields)("payload").alias("a")), "a")
"""

CLIENTS = ["pyspark-client", pytest.param("pyspark", marks=pytest.mark.soak)]


@pytest.fixture(scope="module")
def warehouse(tmp_path_factory):
    return tmp_path_factory.mktemp("connect") / "spark-warehouse"


@pytest.fixture(scope="module")
def server(warehouse):
    with spark_connect.running(warehouse.parent) as address:
        yield address


def client_variables(client):
    path = [str(spark_connect.thin_client())] if client == "pyspark-client" else []
    return {"PYTHONPATH": os.pathsep.join([*path, os.environ.get("PYTHONPATH", "")])}


def python(folder, variables, *arguments):
    environment = {**os.environ, "PYSPARK_PYTHON": sys.executable, "SPARK_LOCAL_IP": "127.0.0.1", **variables}
    command = [sys.executable, *arguments]
    return subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, timeout=560)


def script(folder, text):
    """A file with the program. pyspark-client takes `python -c` for a run of its own doctests, and exits."""
    (folder / "program.py").write_text(text)
    return "program.py"


def answers(done):
    """What `PROGRAM` printed, after the checks that hold for every kind of session."""
    assert done.returncode == 0, done.stderr[-3000:]
    said = {}
    for line in done.stdout.splitlines():
        said |= json.loads(line) if line.startswith("{") else {}
    assert said["small"] == [[number, f"{number}.0"] for number in range(5)]
    assert said["large"] == [[35, None], [36, None], [37, None], [38, None], [38, "<r>76</r>"]]
    # With every 3 a 2, these are equal: 2 and 3, 12 and 13, and 22, 23, 32 and 33 and others; each pair in both orders.
    texts = [str(number).replace("3", "2") for number in range(40) if number % 10 != 9]
    assert said["joined"] == sum(texts.count(text) - 1 for text in texts) > 10
    assert said["silent"] == ["3", "4"]
    assert said["errors"] == [9, 19, 29, 39]
    assert said["sql"] == ["small"]
    return said


@pytest.mark.spark
@pytest.mark.soak
@pytest.mark.parametrize("executors", [1, 2])
def test_the_index_travels_to_separate_executors(tmp_path, executors):
    said = answers(python(tmp_path, {}, script(tmp_path, PROGRAM), f"local-cluster[{executors},1,1100]"))
    assert len(said["folders"]) == executors, "each executor has a folder of its own"
    assert said["driver"] not in said["folders"]


@pytest.mark.spark
@pytest.mark.parametrize("client", CLIENTS)
def test_the_index_travels_with_a_connect_session(tmp_path, server, client):
    variables = client_variables(client) | {"SPARK_REMOTE": server}
    said = answers(python(tmp_path, variables, script(tmp_path, PROGRAM), "connect"))
    assert said["has_jvm"] == (client == "pyspark")
    assert (tmp_path / "streamed").read_text().splitlines() == ["0 first", "0", "1 second", "1 follows follows"]
    assert len(list(tmp_path.glob("state/sardonyx-index/changes-*"))) == 1
    assert said["records"] == ["<a>1</a>", "<a>2</a>"]
    assert (said["join_stats"]["join_state_documents"], said["problem"]) == (2, None)


@pytest.mark.spark
@pytest.mark.parametrize("client", CLIENTS)
def test_what_connect_cannot_do_is_a_settings_error(tmp_path, server, client):
    done = python(tmp_path, client_variables(client) | {"SPARK_REMOTE": server}, script(tmp_path, CLASSIC_ONLY))
    assert done.returncode == 0, done.stderr[-3000:]


@pytest.mark.spark
def test_a_reader_on_connect_must_state_its_options(tmp_path, server):
    drop(tmp_path / "in", "a.json", '{"value": 1, "timestamp": "2026-05-04T09:00:00Z"}')
    drop(tmp_path, "s.txt", "/a\n")
    done = python(tmp_path, client_variables("pyspark-client") | {"SPARK_REMOTE": server}, script(tmp_path, READERS))
    assert done.returncode == 0, done.stderr[-3000:]
    assert (tmp_path / "state" / "commits" / "0").exists()


@pytest.mark.spark
@pytest.mark.soak
@pytest.mark.parametrize("program", [READ, SKIPPED], ids=["rows", "skipped"])
def test_files_are_read_on_connect(tmp_path, server, repository, program):
    variables = client_variables("pyspark-client") | {"SPARK_REMOTE": server}
    done = python(tmp_path, variables, script(tmp_path, program), repository)
    assert done.returncode == 0, done.stderr[-3000:]


def test_results_and_fields_on_connect(spark, tmp_path, server):
    drop(tmp_path / "in", "good", "<a>7</a>")
    drop(tmp_path / "in", "torn", "<a")
    drop(tmp_path, "s.txt", "/a\n")
    given = {"source": str(tmp_path / "in"), "subscriptions": str(tmp_path / "s.txt"), "fields": {"n": ["/a", "int"]}}
    for name, sink in {"flat": {"format": "json"}, "by_outcome": {"by_outcome": True}}.items():
        run_pipeline(PipelineSettings(**given, sink={"path": str(tmp_path / name), **sink}), spark=spark)
    shutil.copytree(tmp_path / "flat", tmp_path / "old")
    (tmp_path / "old/_sardonyx-schema/fields.json").rename(tmp_path / "old/_SARDONYX_FIELDS")
    flat, by_outcome, old = (
        read_results(spark, tmp_path / name).orderBy("document_id").collect() for name in ("flat", "by_outcome", "old")
    )
    assert ([row.n for row in flat], [row.n for row in by_outcome], old) == ([7, None], [7, None], flat)
    done = python(tmp_path, {"SPARK_REMOTE": server}, script(tmp_path, RESULTS))
    assert done.returncode == 0, done.stderr[-3000:]
    assert done.stdout.splitlines() == [str(flat), str(by_outcome)]


@pytest.mark.spark
def test_a_declarative_pipeline(tmp_path, server, warehouse):
    drop(tmp_path / "tables", "tables.py", TABLES)
    libraries = [{"glob": {"include": "tables/**"}}]
    specification = {"name": "orders", "storage": (tmp_path / "state").as_uri(), "libraries": libraries}
    drop(tmp_path, "spark-pipeline.yml", json.dumps(specification))
    done = python(tmp_path, {"SPARK_REMOTE": server}, "-m", "pyspark.pipelines.cli", "run")
    assert done.returncode == 0, done.stdout[-3000:] + done.stderr[-3000:]

    def table(name, *columns):
        rows = pq.read_table(warehouse / name, columns=list(columns)).sort_by("id").to_pylist()
        return [tuple(row.values()) for row in rows]

    assert table("told", "id", "subscription_id", "n") == [(0, "all", 7), (1, "all", None)]
    assert table("letters", "id", "kind", "field_value") == [(1, "cast", "x"), (2, "not_well_formed", None)]


def test_the_client_without_a_server_says_what_is_missing(tmp_path):
    variables = client_variables("pyspark-client")
    done = python(tmp_path, variables, "-m", "sardonyx", "run", "--source", "in", "-s", "queries.txt")
    assert done.returncode == codes.FAILED
    assert "with the package pyspark instead of pyspark-client" in done.stderr
    done = python(tmp_path, variables, script(tmp_path, "from sardonyx.spark import local_session; local_session()"))
    assert "SettingsError: pyspark-client cannot start Spark. Set SPARK_REMOTE" in done.stderr
