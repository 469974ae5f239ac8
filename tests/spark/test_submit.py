"""The wheel in `dist/`, installed outside the checkout, runs a pipeline on the executors of a submitted cluster."""

from __future__ import annotations

import json
import os
import shlex
import shutil
import subprocess
import sys
from collections import Counter
from importlib.metadata import version

import pyarrow.parquet as pq
import pytest

from sardonyx import BrokerSettings, Document
from sardonyx.broker import open_broker
from sardonyx.cli import codes
from tests.spark.spark_support import in_folder
from tests.support.loopback import LOG_VARIABLE

MASTER = "local-cluster[2,1,1024]"
JOINS = {"timestamps": {"alerts": "/*/Who/Date"}}
COLUMNS = ("document_id", "subscription_id", "notification_id", "result")
JOB = """
from pyspark.sql import SparkSession
from sardonyx.cli import main

try:
    main()
finally:
    context = SparkSession.active().sparkContext
    places = context.parallelize(range(8), 8).map(lambda _: __import__("sardonyx").__file__).collect()
    with open("imported", "w") as file:
        print(__import__("sardonyx").__file__, *places, sep="\\n", file=file)
    context.stop()
"""


@pytest.mark.spark
@pytest.mark.soak
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("executors", ["installed", "archive"])
def test_real_alerts_on_a_submitted_cluster_give_the_notifications_of_a_broker(repository, shared, tmp_path, executors):
    wheels = list(repository.glob("dist/sardonyx-*.whl"))
    assert len(wheels) == 1, "`make wheel` builds the wheel that this test installs"
    venv, alerts = tmp_path / "venv", shared / "data" / "docs" / "voevent"
    environment = {name: value for name, value in os.environ.items() if "SPARK" not in name}
    installing = {name: value for name, value in environment.items() if name != LOG_VARIABLE}
    subprocess.run([sys.executable, "-m", "venv", venv], check=True, env=installing)
    install = [venv / "bin" / "pip", "install", "--quiet", "--no-compile", "-c", repository / "constraints.txt"]
    subprocess.run([*install, f"{wheels[0]}[spark]", f"pyspark=={version('pyspark')}"], check=True, env=installing)

    subscriptions = shutil.copy(repository / "python" / "sardonyx" / "demo" / "subscriptions.yaml", tmp_path)
    source = {"path": str(alerts), "stream": "alerts", "timestamp": "null"}
    pipeline = {"source": source, "subscriptions": subscriptions, "sink": "out", "checkpoint": "state", "joins": JOINS}
    (tmp_path / "pipeline.yaml").write_text(json.dumps(pipeline))
    (tmp_path / "job.py").write_text(JOB)
    (tmp_path / "events").mkdir()
    configuration = {
        "ui.enabled": "false",
        "sql.session.timeZone": "Asia/Tokyo",
        "eventLog.enabled": "true",
        "eventLog.dir": tmp_path / "events",
        "eventLog.compress": "false",
        "eventLog.rolling.enabled": "false",
    }
    command = [venv / "bin" / "spark-submit", "--master", MASTER]
    if executors == "archive":
        packing = [venv / "bin" / "sardonyx", "archive", wheels[0]]
        advice = subprocess.run(packing, cwd=tmp_path, env=installing, check=True, stdout=subprocess.PIPE, text=True)
        command += shlex.split(advice.stdout)[1:-1]
        subprocess.run([sys.executable, "-m", "venv", "--without-pip", tmp_path / "bare"], check=True, env=installing)
        configuration["pyspark.python"] = tmp_path / "bare" / "bin" / "python"
        configuration["pyspark.driver.python"] = venv / "bin" / "python"
    command += [f"--conf=spark.{name}={value}" for name, value in configuration.items()]
    environment |= {"PATH": f"{venv / 'bin'}{os.pathsep}{os.environ['PATH']}", "SPARK_LOCAL_IP": "127.0.0.1"}
    command += ["job.py", "run", "--config", "pipeline.yaml"]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True)
    assert done.returncode == codes.REFUSED, done.stdout[-3000:] + done.stderr[-3000:]  # one subscription is

    on_driver, *on_executors = (tmp_path / "imported").read_text().splitlines()
    assert on_driver.startswith(str(venv))
    if executors == "archive":
        assert {place.endswith("/libraries/sardonyx/__init__.py") for place in on_executors} == {True}
    else:
        assert set(on_executors) == {on_driver}
    (log,) = (tmp_path / "events").glob("app-*")
    events = [json.loads(line) for line in log.read_text().splitlines()]
    properties = next(event["Spark Properties"] for event in events if "Spark Properties" in event)
    assert (properties["spark.master"], properties["spark.sql.session.timeZone"]) == (MASTER, "Asia/Tokyo")
    tasks = [event["Task Info"] for event in events if event["Event"] == "SparkListenerTaskEnd"]
    matching = [task for task in tasks if "data sent to Python workers" in {m["Name"] for m in task["Accumulables"]}]
    assert {task["Executor ID"] for task in matching} == {"0", "1"}

    broker, _ = open_broker(subscriptions, BrokerSettings(joins=JOINS))
    documents = [Document(str(file.relative_to(alerts)), file.read_bytes(), "alerts") for file in alerts.rglob("*.xml")]
    report = broker.publish_many([in_folder(alerts, each) for each in documents], together=True)
    rows = pq.read_table(tmp_path / "out").to_pylist()
    found = Counter(tuple(row[name] for name in COLUMNS) for row in rows if row["error"] is None)
    assert found == Counter(tuple(getattr(item, name) for name in COLUMNS) for item in report)
    errors = Counter((row["document_id"], row["subscription_id"], row["error"]["kind"]) for row in rows if row["error"])
    assert errors == Counter((item.document_id, item.subscription_id, item.kind) for item in report.dead_letters)
    assert found.total() > len(documents) > 700
    assert any(row["document_ids"] for row in rows)
