"""The job of examples/stream, under `spark-submit` on a standalone cluster, writes each result of `Broker` once."""

import json
import re
import runpy
import subprocess
import sys
import time
from pathlib import Path

import pyarrow.parquet as pq
import pytest

pytest.importorskip("pyspark")

from sardonyx import Broker, BrokerSettings, Document, JoinSettings
from tests.support.kafka_admin import Administrator
from tests.support.servers import kafka, spark_cluster

EXAMPLE = Path(__file__).parents[2] / "examples" / "stream"

pytestmark = [pytest.mark.spark, pytest.mark.soak, pytest.mark.timeout(1800)]


def test_the_program_prints_what_its_readme_says():
    done = subprocess.run([sys.executable, EXAMPLE / "run.py"], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr[-5000:]
    assert done.stdout == re.search(r"```text\n(.*?)```", (EXAMPLE / "README.md").read_text(), re.DOTALL)[1]


def delta_rows(table):
    """The rows of a table that has only appends, without a further JVM."""
    commits = sorted((table / "_delta_log").glob("[0-9]*[0-9].json"))
    actions = [json.loads(line) for commit in commits for line in commit.read_text().splitlines()]
    assert not any("remove" in action for action in actions)
    return [
        row for action in actions if "add" in action for row in pq.read_table(table / action["add"]["path"]).to_pylist()
    ]


def results(rows):
    return sorted(
        (row["notification_id"], row["subscription_id"], row["document_id"], row.get("result")) for row in rows
    )


def test_through_a_killed_worker_a_killed_driver_and_a_restart_of_kafka(tmp_path):
    example = runpy.run_path(str(EXAMPLE / "run.py"))
    messages = list(example["messages"](1000))
    joins = JoinSettings(timestamps={"orders": "/*/@at", "confirmations": "/*/@at"}, lateness="30 min")
    broker = Broker.open(EXAMPLE / "subscriptions.jsonl", settings=BrokerSettings(joins=joins))
    report = broker.publish_many([Document(name, xml, topic) for topic, name, xml in messages])
    expected = sorted((each.notification_id, each.subscription_id, each.document_id, each.result) for each in report)
    lake = tmp_path / "lake"

    with kafka.running_node(tmp_path) as (node, _), spark_cluster.running(tmp_path) as cluster:
        servers = f"127.0.0.1:{node.port}"
        admin = Administrator(servers)
        admin.create(*example["TOPICS"], partitions=2)
        workers = [cluster.add_worker(), cluster.add_worker()]
        drivers = [example["submit"](cluster, servers)]

        def wait_until(condition):
            """Restart a driver that has ended, as a supervisor does."""
            while not condition():
                if drivers[-1].poll() is not None:
                    assert len(drivers) < 4, (tmp_path / "driver.log").read_text()[-5000:]
                    drivers.append(example["submit"](cluster, servers))
                time.sleep(0.05)

        def commits():
            return len(list((lake / "notifications/_delta_log").glob("*.json")))

        def send_and_await_delta(start, end):
            """Return when a batch is in Delta Lake, and its other sinks are still to be written."""
            before = commits()
            example["send"](servers, messages[start:end])
            wait_until(lambda: commits() > before)

        send_and_await_delta(0, 400)
        spark_cluster.kill(workers[0])
        send_and_await_delta(400, 800)
        cluster.add_worker()
        spark_cluster.kill(drivers[-1])
        send_and_await_delta(800, 1400)
        node.kill()
        node.start()
        node.wait()
        example["send"](servers, messages[1400:])
        wait_until(lambda: time.sleep(2) or any(b'"order-990"' in record.value() for record in admin.read("alarms")))
        in_kafka = [json.loads(record.value()) for topic in ("notifications", "alarms") for record in admin.read(topic)]
        too_large = admin.read("too-large")

    alarms = delta_rows(lake / "alarms")
    assert results([*delta_rows(lake / "notifications"), *alarms]) == expected
    (large,) = [each for each in expected if len(each[3] or "") > 10**6]
    assert results(in_kafka) == [each for each in expected if each != large]
    assert [large[0].encode() in record.value() for record in too_large] == [True]
    assert len(alarms) == 100
    assert sorted(row["document_id"] for row in delta_rows(lake / "dead_letters")) == sorted(
        letter.document_id for letter in report.dead_letters
    )
    assert not (lake / "not_joined").exists()
