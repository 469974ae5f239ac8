"""Streams of the user's own into Delta Lake and Kafka, killed again and again: nothing is lost, nothing is doubled."""

from __future__ import annotations

import json
import os
import random
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

pytest.importorskip("pyspark")
from tests.spark.spark_support import drop, orders
from tests.support.servers import kafka

pytestmark = pytest.mark.spark

START = """
import sys
from pathlib import Path
from pyspark.sql import SparkSession
from sardonyx.spark import KafkaWriter, match_each_batch, notification_rows

folder, servers = sys.argv[1:]
builder = SparkSession.builder.master("local[2]").config("spark.ui.enabled", "false")
"""
DELTA = """
builder = (
    builder.config("spark.jars.packages", "io.delta:delta-spark_4.3_2.13:4.5.0")
    .config("spark.sql.extensions", "io.delta.sql.DeltaSparkSessionExtension")
    .config("spark.databricks.delta.snapshotPartitions", "2")
    .config("spark.sql.catalog.spark_catalog", "org.apache.spark.sql.delta.catalog.DeltaCatalog")
)
spark = builder.getOrCreate()

def write(matched, batch_id):
    writer = notification_rows(matched.drop("content")).write.format("delta").mode("append")
    writer.option("txnAppId", "alerts").option("txnVersion", batch_id).save(f"{folder}/out")
"""
KAFKA = """
spark = builder.getOrCreate()
writer = KafkaWriter(f"{folder}/state", "notifications", {"bootstrap.servers": servers})

def write(matched, batch_id):
    rows = notification_rows(matched.drop("content"))
    writer.write(rows.selectExpr("notification_id AS key", "to_json(struct(*)) AS value"), batch_id)
"""
RUN = """
files = spark.readStream.format("binaryFile").options(maxFilesPerTrigger=2, maxFileAge="36500d")
files = files.schema("path string, modificationTime timestamp, length long, content binary").load(f"{folder}/in")
each = match_each_batch(f"{folder}/subscriptions.txt", f"{folder}/state", write, payload="content", document_id="path")

def on_batch(batch, batch_id):
    each(batch, batch_id)
    Path(folder, "written").write_text(str(batch_id))  # and now Spark commits

query = files.writeStream.foreachBatch(on_batch).option("checkpointLocation", f"{folder}/state")
query.trigger(availableNow=True).start().awaitTermination()
print("done")
"""
READ = """
import json
rows = spark.read.format("delta").load(f"{folder}/out").collect()
print(json.dumps([[row.path, row.subscription_id] for row in rows]))
"""
FILES = 24


def _start(folder: Path, program: str, servers: str) -> subprocess.Popen[str]:
    environment = {**os.environ, "PYSPARK_PYTHON": sys.executable, "SPARK_LOCAL_IP": "127.0.0.1"}
    with open(folder / "errors", "ab") as errors:
        return subprocess.Popen(
            [sys.executable, "-c", START + program + RUN, str(folder), servers],
            stdout=subprocess.PIPE, stderr=errors, text=True, env=environment, start_new_session=True,
        )  # fmt: skip


def _killed_and_finished(folder: Path, program: str, servers: str = "") -> None:
    """Kill the driver right after a batch was written, and at any other moment, and let a last one finish."""
    orders(folder / "in", range(FILES))
    drop(folder, "subscriptions.txt", "/order\n/order[n mod 2 = 0]\n")
    for delay_s in (0.0, random.Random(7).random()):
        process = _start(folder, program, servers)
        written = folder / "written"
        before = written.read_text() if written.exists() else ""
        deadline = time.monotonic() + 200
        while process.poll() is None and (not written.exists() or written.read_text() in ("", before)):
            assert time.monotonic() < deadline, (folder / "errors").read_text()[-3000:]
            time.sleep(0.002)
        time.sleep(delay_s)
        assert process.poll() is None, (folder / "errors").read_text()[-3000:]
        os.killpg(process.pid, signal.SIGKILL)
        process.communicate()
    out, _ = _start(folder, program, servers).communicate(timeout=250)
    assert out.endswith("done\n"), (folder / "errors").read_text()[-3000:]


def _expected() -> list[tuple[str, str]]:
    return sorted((f"{n:03}.xml", s) for n in range(FILES) for s in ("1", "2") if s == "1" or n % 2 == 0)


@pytest.mark.soak
@pytest.mark.timeout(900)
def test_delta_lake_has_every_notification_once(tmp_path):
    _killed_and_finished(tmp_path, DELTA)
    program = START + DELTA + READ
    done = subprocess.run([sys.executable, "-c", program, str(tmp_path), ""], capture_output=True, text=True)
    rows = json.loads(done.stdout.splitlines()[-1])
    assert sorted((Path(path).name, subscription) for path, subscription in rows) == _expected()


@pytest.mark.soak
@pytest.mark.timeout(900)
def test_kafka_has_every_notification_once(tmp_path):
    from confluent_kafka import Consumer, TopicPartition
    from confluent_kafka.admin import AdminClient, NewTopic

    (tmp_path / "kafka").mkdir()
    with kafka.running(tmp_path / "kafka") as servers:
        admin = AdminClient({"bootstrap.servers": servers})
        admin.create_topics([NewTopic("notifications", 1, 1)])["notifications"].result(30)
        _killed_and_finished(tmp_path, KAFKA, servers)
        reader = Consumer(
            {"bootstrap.servers": servers, "group.id": "test", "isolation.level": "read_committed",
             "enable.partition.eof": True}
        )  # fmt: skip
        reader.assign([TopicPartition("notifications", 0, 0)])
        rows = []
        while (message := reader.poll(30)) is not None and message.error() is None:
            rows.append(json.loads(message.value()))
        reader.close()
    assert sorted((Path(row["path"]).name, row["subscription_id"]) for row in rows) == _expected()


NEW_CHECKPOINT = """
from sardonyx.errors import SettingsError
from sardonyx.spark import PipelineSettings, run_pipeline

counted = []

def run(checkpoint, **more):
    sink = {"format": "delta", "path": f"{folder}/out"}
    places = {"source": f"{folder}/in", "subscriptions": f"{folder}/s.txt", "checkpoint": f"{folder}/{checkpoint}"}
    try:
        run_pipeline(PipelineSettings(sink=sink, **places, **more), lambda batch: counted.append(batch.counts))
    except SettingsError as error:
        return "has rows already" in str(error) and "refused"
    return spark.read.load(sink["path"], "delta").count()

first = run("first")
for commit in Path(folder, "first", "commits").iterdir():
    commit.unlink()
print(first, run("first"), run("second"), run("second", allow_state_loss=True), [c["documents"] for c in counted])
"""


@pytest.mark.soak
@pytest.mark.timeout(900)
def test_a_pipeline_appends_to_delta_again_only_if_asked(tmp_path):
    orders(tmp_path / "in", range(2))
    drop(tmp_path, "s.txt", "/order\n")
    environment = {**os.environ, "PYSPARK_PYTHON": sys.executable, "SPARK_LOCAL_IP": "127.0.0.1"}
    command = [sys.executable, "-c", START + DELTA + NEW_CHECKPOINT, str(tmp_path), ""]
    done = subprocess.run(command, capture_output=True, text=True, env=environment)
    assert done.stdout.endswith("2 2 refused 4 [2, 2, 2]\n"), done.stderr[-3000:]


LINKED_TABLES = """
from sardonyx.errors import SettingsError
from sardonyx.spark import PipelineSettings, run_pipeline

def run(**members):
    given = {"source": f"{folder}/in", "sink": {"format": "delta", "path": f"{folder}/out"}, "linked": True}
    run_pipeline(PipelineSettings(fields={"n": {"each": "//n", "fields": members}}, checkpoint=f"{folder}/c", **given))

run(a=".")
for commit in Path(folder, "c", "commits").iterdir():
    commit.unlink()
Path(folder, "in", "new").write_text("<n>7</n>")
run(a=".", b="name()")
try:
    run(a="..")
except SettingsError:
    print(sorted(map(tuple, spark.read.load(f"{folder}/out/n", "delta").collect())))
"""


@pytest.mark.soak
@pytest.mark.timeout(900)
def test_linked_delta_tables_skip_a_replay_and_gain_a_column_but_keep_their_paths(tmp_path):
    orders(tmp_path / "in", range(1))
    environment = {**os.environ, "PYSPARK_PYTHON": sys.executable, "SPARK_LOCAL_IP": "127.0.0.1"}
    command = [sys.executable, "-c", START + DELTA + LINKED_TABLES, str(tmp_path), ""]
    done = subprocess.run(command, capture_output=True, text=True, env=environment)
    assert done.stdout.endswith("[('000.xml', 0, '0', None), ('new', 0, '7', 'n')]\n"), done.stderr[-3000:]


RESTORED_CHECKPOINT = """
import shutil
from sardonyx.errors import SettingsError
from sardonyx.spark import PipelineSettings, run_pipeline

spark.conf.set("spark.databricks.delta.snapshotPartitions", "1")

def run(name, **more):
    Path(folder, "in", name).write_text("<order/>")
    places = {"source": f"{folder}/in", "subscriptions": f"{folder}/s.txt", "checkpoint": f"{folder}/state"}
    run_pipeline(PipelineSettings(sink={"format": "delta", "path": f"{folder}/out"}, **places, **more))
    Path(folder, "in", name).unlink()

run("a")
shutil.copytree(f"{folder}/state", f"{folder}/backup")
run("b")
shutil.rmtree(f"{folder}/state")
shutil.move(f"{folder}/backup", f"{folder}/state")
try:
    run("c")
except SettingsError as error:
    print(error)
    run("c", allow_state_loss=True)
run("d")
print(*sorted(row.document_id for row in spark.read.load(f"{folder}/out", "delta").collect()))
"""


@pytest.mark.soak
@pytest.mark.timeout(900)
def test_delta_skips_no_new_documents_after_an_older_checkpoint_is_restored(tmp_path):
    (tmp_path / "in").mkdir()
    drop(tmp_path, "s.txt", "/order\n")
    environment = {**os.environ, "PYSPARK_PYTHON": sys.executable, "SPARK_LOCAL_IP": "127.0.0.1"}
    command = [sys.executable, "-c", START + DELTA + RESTORED_CHECKPOINT, str(tmp_path), ""]
    done = subprocess.run(command, capture_output=True, text=True, env=environment)
    assert done.stdout.endswith("a b c d\n"), done.stderr[-3000:]
    assert "up to batch 1" in done.stdout


INTO_KAFKA = """
from pathlib import Path
from sardonyx.spark import PipelineSettings, run_pipeline
from sardonyx.spark.sites.runner import CONNECTOR

options = {"kafka.bootstrap.servers": servers}
sink = {"format": "kafka", "options": options | {"topic": "results"}}
places = {"source": f"{folder}/in", "subscriptions": f"{folder}/copy.xq", "checkpoint": f"{folder}/state"}
report = lambda batch: print("oversized", batch.counts["oversized_records"], "of", batch.counts["notifications"])
run_pipeline(PipelineSettings(sink=sink, spark=CONNECTOR, **places), report)
for record in SparkSession.active().read.format("kafka").options(**options, subscribe="results").load().collect():
    print(record.value.decode())
for commit in Path(folder, "state", "commits").iterdir():
    commit.unlink()
run_pipeline(PipelineSettings(sink=sink, spark=CONNECTOR, **places), report)
run_pipeline(PipelineSettings(sink=sink, spark=CONNECTOR, **places | {"checkpoint": None}), report)
"""


@pytest.mark.soak
@pytest.mark.timeout(900)
def test_a_result_too_large_for_kafka_is_a_dead_letter(tmp_path):
    from confluent_kafka.admin import AdminClient, NewTopic

    for name, size in (("fits", 2**20 - 400), ("large", 2**20)):
        drop(tmp_path / "in", name, f"<a>{'x' * size}</a>")
    drop(tmp_path, "copy.xq", "<r>{/a}</r>")
    (tmp_path / "kafka").mkdir()
    with kafka.running(tmp_path / "kafka") as servers:
        admin = AdminClient({"bootstrap.servers": servers})
        admin.create_topics([NewTopic("results", 1, 1)])["results"].result(30)
        command = [sys.executable, "-c", START + INTO_KAFKA, str(tmp_path), servers]
        done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr[-3000:]
    rows = [json.loads(line) for line in done.stdout.splitlines() if line.startswith("{")]
    found = sorted((row["document_id"], "result" in row, row.get("error", {}).get("kind")) for row in rows)
    assert found == [("fits", True, None), ("large", False, "limit")]
    assert "starts at batch 0" in done.stderr
    assert done.stdout.count("oversized 1 of 2") == 3, "the stream, its replay, and a single run"
    assert done.stderr.count("batch 0 is replayed, so the kafka sink may get its rows twice") == 1


OVERWRITTEN = """
from pyspark.errors import AnalysisException
from sardonyx.errors import SettingsError
from sardonyx.spark import PipelineSettings, run_pipeline

spark.conf.set("spark.databricks.delta.snapshotPartitions", "1")
table = f"{folder}/out"

def run(overwrite, **more):
    sink = {"format": "delta", "path": table, "overwrite": overwrite}
    try:
        run_pipeline(PipelineSettings(source=f"{folder}/in", subscriptions=f"{folder}/s.txt", sink=sink, **more))
    except (AnalysisException, SettingsError) as error:
        print(error)

run(False)
run(False)
run(True, fields={"n": ["/order/n", "int"]})
spark.sql(f"ALTER TABLE delta.`{table}` ALTER COLUMN n COMMENT 'mine'")
run(True, fields={"n": ["/order/n", "int"]})
assert spark.read.load(table, "delta").schema["n"].metadata["comment"] == "mine"
spark.sql(f"INSERT INTO delta.`{table}` (n) VALUES (99)")
run(True)
print(*sorted(row.n for row in spark.read.load(table, "delta").collect()))
"""


@pytest.mark.soak
@pytest.mark.timeout(900)
def test_a_rerun_replaces_a_delta_table_unless_it_has_rows_of_others(tmp_path):
    orders(tmp_path / "in", range(2))
    drop(tmp_path, "s.txt", "/order\n")
    environment = {**os.environ, "PYSPARK_PYTHON": sys.executable, "SPARK_LOCAL_IP": "127.0.0.1"}
    command = [sys.executable, "-c", START + DELTA + OVERWRITTEN, str(tmp_path), ""]
    done = subprocess.run(command, capture_output=True, text=True, env=environment)
    assert done.stdout.endswith("\n0 1 99\n"), done.stderr[-3000:]
    exists, refused, _ = done.stdout.splitlines()[-3:]
    assert "already exists: set sink.overwrite" in exists
    assert "no single run of a pipeline has written (WRITE in version 4)" in refused
    assert done.stderr.count("whose schema is replaced") == 1
