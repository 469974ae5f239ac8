"""The index reaches workers by Spark's own means: separate executors, and Spark Connect."""

from __future__ import annotations

import json
import os
import subprocess
import sys

import pytest

pytest.importorskip("pyspark")

PROGRAM = """
import json, os, sys
from pyspark import SparkFiles
from pyspark.sql import SparkSession, functions as sf
from sardonyx import Subscription
from sardonyx.spark import dead_letter_rows, join, match_each_batch, matcher, notification_rows

builder = SparkSession.builder
builder = builder.remote("local[2]") if sys.argv[1] == "connect" else builder.master(sys.argv[1])
spark = builder.getOrCreate()
folders = sf.udf(lambda number: os.path.abspath(SparkFiles.getRootDirectory()))
documents = spark.range(0, 40, 1, 4).selectExpr("id", "if(id % 10 = 9, '<a', concat('<a>', id, '</a>')) AS payload")
double = Subscription("double", "for $a in /a where $a > 37 return <r>{2 * $a}</r>", "xquery")
follows = Subscription("follows", "//a->x[text()->v] JOIN{v = w, INF} //a->y[text()->w]", "xscl")
small, large = matcher([("small", "/a < 5")]), matcher([("large", "/a >= 35"), double])
matched = documents.select(
    "*", small("payload", document_id="id").alias("small"), large("payload", document_id="id").alias("large")
)
small.register("small")
if sys.argv[1] == "connect":
    here = os.getcwd()

    def subscribe(name):
        with open(f"{here}/rules.jsonl", "w") as file:
            print(json.dumps({"subscription_id": name, "query": "/a"}), file=file)
            print(json.dumps({"subscription_id": "follows", "query": follows.query, "language": "xscl"}), file=file)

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
    stream = spark.readStream.option("maxFilesPerTrigger", 1).json(f"{here}/in", "id long, payload string")
    writer = stream.writeStream.foreachBatch(each).option("checkpointLocation", f"{here}/state")
    writer.trigger(availableNow=True).start().awaitTermination()
print(json.dumps({
    "sql": spark.sql("SELECT small('<a>1</a>', 1).notifications.subscription_id").first()[0],
    "small": [row.id for row in notification_rows(matched, "small").orderBy("id").collect()],
    "large": [[row.id, row.result] for row in notification_rows(matched, "large").orderBy("id", "result").collect()],
    "joined": join(documents.selectExpr("id", "replace(payload, '3', '2') AS payload"), [follows],
                   payload="payload", document_id="id").where("error IS NULL").count(),
    "errors": [row.id for row in dead_letter_rows(matched, "large").orderBy("id").collect()],
    "folders": [row[0] for row in documents.select(folders("id")).distinct().collect()],
    "driver": None if sys.argv[1] == "connect" else SparkFiles.getRootDirectory(),
}))
spark.stop()
"""


@pytest.mark.slow
@pytest.mark.parametrize("master", ["local-cluster[2,1,1100]", "connect"])
def test_the_index_travels_with_the_session(tmp_path, master):
    environment = {**os.environ, "PYSPARK_PYTHON": sys.executable, "SPARK_LOCAL_IP": "127.0.0.1"}
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM, master],
        cwd=tmp_path,
        env=environment,
        capture_output=True,
        text=True,
        timeout=280,
    )
    assert done.returncode == 0, done.stderr[-3000:]
    said = json.loads(done.stdout.splitlines()[-1])
    assert said["small"] == [0, 1, 2, 3, 4]
    assert said["large"] == [[35, None], [36, None], [37, None], [38, None], [38, "<r>76</r>"]]
    # With every 3 a 2, these are equal: 2 and 3, 12 and 13, and 22, 23, 32 and 33 and others; each pair in both orders.
    texts = [str(number).replace("3", "2") for number in range(40) if number % 10 != 9]
    assert said["joined"] == sum(texts.count(text) - 1 for text in texts) > 10
    assert said["errors"] == [9, 19, 29, 39]
    assert said["sql"] == ["small"]
    if master == "connect":
        assert (tmp_path / "streamed").read_text().splitlines() == ["0 first", "0", "1 second", "1 follows follows"]
    else:
        assert len(said["folders"]) == 2, "each executor has a folder of its own"
        assert said["driver"] not in said["folders"]
