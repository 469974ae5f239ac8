"""The Kafka examples of the Spark guides, as printed but for the addresses of the servers."""

import json
import os
import random
import re
import signal
import subprocess
import sys
import time
import uuid
from datetime import UTC, datetime
from pathlib import Path

import pyarrow.parquet as pq
import pytest
import yaml

from sardonyx import Subscription
from sardonyx.store import Store
from tests.routing.kafka_sites import FAST_JAVA, STARTED
from tests.support import manual
from tests.support.formats import alert
from tests.support.kafka_admin import Administrator
from tests.support.servers import kafka, postgresql

pytest.importorskip("pyspark")
pytestmark = [pytest.mark.spark, pytest.mark.soak, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    """A Kafka of its own: in the shared one, the pages' topic names are taken."""
    with kafka.running(tmp_path_factory.mktemp("kafka")) as found:
        yield found


def blocks(text, language, servers):
    return manual.code(text.replace("localhost:9092", servers), language)


def start(folder, *arguments):
    environment = {**FAST_JAVA, **os.environ, "PYSPARK_PYTHON": sys.executable, "SPARK_LOCAL_IP": "127.0.0.1"}
    with open(folder / "errors", "wb") as errors:
        process = subprocess.Popen(
            [sys.executable, *arguments], cwd=folder, env=environment, stderr=errors, start_new_session=True
        )
    STARTED.append(process)
    return process


def run_until(folder, step):
    """Run `pipeline.yaml` until `step` returns something. Steps send records, as a new stream starts at the end."""
    process = start(folder, "-m", "sardonyx", "run", "--config", "pipeline.yaml")
    while not (found := step()):
        assert process.poll() is None, (folder / "errors").read_text()[-3000:]
        time.sleep(1)
    process.send_signal(signal.SIGINT)
    process.wait(120)
    return found


def test_the_kafka_writer_replaces_write(servers, tmp_path):
    admin = Administrator(servers)
    admin.create("notifications")
    (followed,) = blocks(manual.read("guides/spark-streams.md", "Follow subscriptions that change"), "python", servers)
    (to_kafka,) = blocks(manual.read("guides/spark-streams.md", "Write results exactly once"), "python", servers)
    # The last line of the example reads the files of its own `write`.
    stream = followed[: followed.rindex("print(")].replace("\neach = ", f"\n{to_kafka}\neach = ")
    assert start(tmp_path, "-c", stream).wait() == 0, (tmp_path / "errors").read_text()[-3000:]
    (record,) = admin.read("notifications")
    row = json.loads(record.value())
    assert (Path(row["path"]).name, row["subscription_id"]) == ("o4.xml", "1")
    assert record.key().decode() == row["notification_id"]


def test_missing_replies_are_reported_once_from_dirty_topics(servers, tmp_path):
    admin = Administrator(servers)
    admin.create("orders", "confirmations", "alarms", partitions=2)
    section = manual.read("guides/spark-joins.md", "Report missing replies from Kafka")
    (tmp_path / "unconfirmed.yaml").write_text(blocks(section, "yaml", servers)[0])
    orders = [f'<order id="{number}" at="2026-05-04T09:{number:02}:00Z"/>' for number in range(40)]
    orders += [*orders[:12], "<order", '<order id="undated"/>']
    hours = {number: 11 if number == 7 else 9 for number in range(40) if number % 10}
    replies = [f'<confirmation order="{number}" at="2026-05-04T{hour:02}:50:00Z"/>' for number, hour in hours.items()]
    replies.append('<confirmation order="unknown" at="2026-05-04T12:00:00Z"/>')
    for topic, payloads in (("orders", orders), ("confirmations", replies)):
        random.Random(0).shuffle(payloads)
        admin.send(topic, [(str(number), payload) for number, payload in enumerate(payloads)])
    (program,) = blocks(section, "python", servers)
    process = start(tmp_path, "-c", program)
    while not (tmp_path / "alarm-state/commits/0").exists():
        assert process.poll() is None, (tmp_path / "errors").read_text()[-3000:]
        time.sleep(1)
    os.killpg(process.pid, signal.SIGKILL)
    process.wait()
    alarms = [json.loads(record.value()) for record in admin.read("alarms")]
    assert sorted(int(re.search(r'id="(\d+)"', alarm["result"])[1]) for alarm in alarms) == [0, 7, 10, 20, 30]
    assert {datetime.fromisoformat(alarm["due"]).astimezone(UTC).hour for alarm in alarms} == {10}
    assert pq.read_table(tmp_path / "broken")["kind"].to_pylist() == ["not_well_formed"]
    assert pq.read_table(tmp_path / "late-or-undated").num_rows == 1


def test_the_kafka_source_replaces_the_folder(servers, tmp_path):
    admin = Administrator(servers)
    admin.create("alerts")
    text = manual.read("guides/spark-pipelines.md", "Follow new documents", "Choose the source")
    whole, *_, source = map(yaml.safe_load, blocks(text, "yaml", servers))
    (tmp_path / "pipeline.yaml").write_text(yaml.safe_dump(whole | source))
    (tmp_path / "subscriptions.yaml").write_text("- {id: big, query: '/order[@total > 100]'}\n")

    def step():
        admin.send("alerts", [(None, "<order total='5'/>"), (None, "<order total='250'/>")])
        return [
            row for file in tmp_path.glob("results/batch_id=*/*.parquet") for row in pq.read_table(file).to_pylist()
        ]

    rows = run_until(tmp_path, step)
    assert {(row["subscription_id"], int(row["document_id"].rpartition("-")[2]) % 2) for row in rows} == {("big", 1)}


def test_the_prefilter(servers, tmp_path):
    admin = Administrator(servers)
    admin.create("all-alerts", "wanted")
    (pipeline,) = blocks(manual.read("guides/service-operations.md", "The prefilter"), "yaml", servers)

    def step():
        each = (alert(f"{kind}-{uuid.uuid4().hex}", "", severity=kind) for kind in ("Minor", "Severe"))
        admin.send("all-alerts", [(None, payload) for payload in each])
        return admin.read("wanted")

    with postgresql.running() as url:
        with Store(url) as store:
            store.register_many([Subscription("severe", "//*[local-name() = 'severity'][. = 'Severe']")])
        (tmp_path / "pipeline.yaml").write_text(pipeline.replace("postgresql://reader@db/sardonyx", url))
        records = run_until(tmp_path, step)
    assert {re.search(rb"<severity>(\w+)", record.value())[1] for record in records} == {b"Severe"}
